//! Microbatch limits and memory estimates shared by the transformer families.
//!
//! A window is one input sequence of `context` tokens.

use crate::data::DataSpec;
use crate::validation::SpecError;

/// Default number of windows per microbatch.
pub(super) const DEFAULT_MICROBATCH: u32 = 16;

/// Maximum positions per microbatch (windows times context).
const MAX_MICROBATCH_POSITIONS: u64 = 1 << 16;

/// Maximum logits per microbatch: one gigabyte in f32.
const MAX_MICROBATCH_LOGITS: u64 = 1 << 28;

/// Checks a microbatch's size before anything is allocated. `logits` is the number of logits per position.
pub(super) fn check_memory(microbatch: u32, context: u32, logits: u32) -> Result<(), SpecError> {
    let positions = u64::from(microbatch) * u64::from(context);
    let problem = if positions > MAX_MICROBATCH_POSITIONS {
        format!(
            "{microbatch} windows of {context} tokens exceed the limit of {MAX_MICROBATCH_POSITIONS} \
             positions"
        )
    } else if positions * u64::from(logits) > MAX_MICROBATCH_LOGITS {
        format!(
            "{positions} positions with {logits} logits each exceed the limit of \
             {MAX_MICROBATCH_LOGITS} values"
        )
    } else {
        return Ok(());
    };
    Err(SpecError::new("model.microbatch", problem))
}

/// Estimates one thread's activation bytes for a microbatch: ten vectors of model width and four of feed-forward width
/// per position and block, three logit vectors per predicted position, all doubled to cover the gradients. This matches
/// measurements of a decoder with a million parameters, for microbatches of 1 to 32 windows.
/// `predicted_fraction` is the fraction of positions for which logits are computed.
pub(super) fn microbatch_bytes(
    [layers, width, hidden, microbatch]: [u32; 4],
    predicted_fraction: f64,
    data: &DataSpec,
) -> u64 {
    let Some(text) = &data.text else { return 0 };
    let [layers, width, hidden, microbatch, context, vocabulary] =
        [layers, width, hidden, microbatch, text.context, text.tokenizer.vocabulary()]
            .map(u64::from);
    let logits = (3.0 * predicted_fraction * vocabulary as f64).ceil() as u64;
    let values = layers * (10 * width + 4 * hidden) + logits;
    // The factor 2 covers the gradients, and each value takes 4 bytes.
    (2 * 4 * microbatch * context).saturating_mul(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_microbatch_has_bounded_memory() {
        assert!(check_memory(16, 128, 256).is_ok());
        assert!(check_memory(256, 257, 2).unwrap_err().problem.contains("positions"));
        assert!(check_memory(16, 129, 1 << 20).unwrap_err().problem.contains("logits"));
    }
}
