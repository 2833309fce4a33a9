//! What goes together in a job's encoder, and with its data.
//!
//! Must not know tensors.

use super::Encoder;
use crate::spec::{DataSpec, SpecError, TextSpec, TokenizerSpec, check_sha256, require};

/// Bounds of the share of tokens that are hidden.
const MASKING: std::ops::RangeInclusive<f64> = 0.01..=0.5;

impl Encoder {
    /// Whether the parts of an encoder go together.
    pub(super) fn check_parts(&self) -> Result<(), SpecError> {
        match (&self.base, &self.lora) {
            (Some(base), Some(lora)) => {
                check_sha256("model.base", base)?;
                lora.validate(self.layers)?;
            }
            (None, None) if !self.kind.is_bert() || self.origin.is_some() => {
                let problem = "is missing: without a base an encoder is of BERT's kind";
                return Err(SpecError::new("model.base", problem));
            }
            (None, None) => {}
            (Some(_), None) => {
                let problem = "is missing: of a model with a base only adapters are trained";
                return Err(SpecError::new("model.lora", problem));
            }
            (None, Some(_)) => {
                let problem = "is missing: adapters need the model that they adapt; leave out both to \
                               train all of an encoder";
                return Err(SpecError::new("model.base", problem));
            }
        }
        if let Some(origin) = &self.origin {
            origin.check()?;
        }
        let problem = "texts are compared by adapters on a base: one block at least";
        require(!self.pairs || self.trains_adapters(), "model.lora.layers", problem)?;
        match self.masking {
            Some(share) if !MASKING.contains(&share) => {
                let problem = format!("{share}: between {} and {}", MASKING.start(), MASKING.end());
                Err(SpecError::new("model.masking", problem))
            }
            Some(_) if self.base.is_some() => {
                let problem =
                    "adapters on a base learn labels: leave out masking, or base and lora";
                Err(SpecError::new("model.masking", problem))
            }
            _ => Ok(()),
        }
    }

    /// Whether the data have what the encoder is to learn.
    pub(super) fn check_task(&self, text: &TextSpec, data: &DataSpec) -> Result<(), SpecError> {
        let refuse = |field: &str, problem: &str| Err(SpecError::new(field, problem));
        if self.pairs != text.pair.is_some() {
            return refuse("model.pairs", "goes with data.text.pair, which names the other text");
        }
        match (data.is_language_model(), self.masking) {
            (true, _) if self.base.is_some() => {
                refuse("data.label", "adapters learn labels: texts need one")
            }
            (true, None) => refuse(
                "model.masking",
                "is missing: without a label an encoder learns hidden tokens; say which share of them is \
                 hidden (0.15 is usual)",
            ),
            (true, Some(_)) if !text.masked => {
                refuse("data.text.masked", "must be true: hidden tokens need a mask token")
            }
            (false, Some(_)) => refuse(
                "model.masking",
                "hidden tokens are learned where there is no label: leave one of the two out",
            ),
            _ => Ok(()),
        }
    }

    /// Whether the encoder has vectors for the tokenizer's tokens.
    pub(super) fn check_vocabulary(&self, text: &TextSpec) -> Result<(), SpecError> {
        let (vocabulary, tokens) = (self.vocabulary, text.vocabulary());
        if matches!(text.tokenizer, TokenizerSpec::File { .. }) {
            if tokens <= vocabulary {
                return Ok(());
            }
            let problem = format!("{tokens} tokens, the model has vectors for {vocabulary}");
            return Err(SpecError::new("data.text.tokenizer.vocabulary", problem));
        }
        // One that has learned hidden tokens has a vector for the mask too.
        if vocabulary == tokens || (!text.masked && vocabulary == tokens.saturating_add(1)) {
            return Ok(());
        }
        let problem = format!(
            "{vocabulary}: these bytes or characters are {tokens} tokens{}; a base that was made with a \
             tokenizer of its own needs that one: kind = \"file\"",
            if text.masked { " with the mask" } else { "" }
        );
        Err(SpecError::new("model.vocabulary", problem))
    }
}
