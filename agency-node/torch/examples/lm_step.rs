//! Times one training step of a decoder with and without per-record clipping, and prints one line of JSON per model.
//!
//! ```sh
//! cargo run --release -p tributary-torch --example lm_step [-- REPEATS [MODEL [MICROBATCH]]]
//! ```
//!
//! A private step runs the forward and backward passes and sums the clipped gradients of a batch, in which each token
//! window is one privacy unit. A non-private step sums the gradients without clipping. Both use two threads.
//! `cargo xtask bench train` compares this benchmark with PyTorch and Opacus.

use std::num::NonZeroUsize;
use std::time::Instant;

use tributary_job::family::{Decoder, Family as _, NormKind};
use tributary_torch::{LanguageTrainer, with_threads};
use tributary_training::{Batch, Rows, Trainer, TrainerError};

const VOCABULARY_SIZE: usize = 256;
const CONTEXT: usize = 128;
const THREADS: NonZeroUsize = NonZeroUsize::MIN.saturating_add(1);

/// Each model's name (its approximate parameter count), layers, embedding width, attention heads, feed-forward width
/// and token windows per batch.
const MODELS: [(&str, u32, u32, u32, u32, usize); 2] =
    [("1m", 5, 128, 4, 344, 64), ("25m", 8, 512, 8, 1376, 16)];

fn main() -> Result<(), TrainerError> {
    with_threads(THREADS, measure)
}

fn measure() -> Result<(), TrainerError> {
    let mut arguments = std::env::args().skip(1);
    let repeats = arguments.next().and_then(|n| n.parse().ok()).unwrap_or(7usize).max(3);
    let model_filter = arguments.next();
    let microbatch = arguments.next().and_then(|n| n.parse().ok());
    for (name, layers, width, heads, hidden, windows) in MODELS {
        if model_filter.as_deref().is_some_and(|model_filter| model_filter != name) {
            continue;
        }
        let model = Decoder {
            layers,
            width,
            heads,
            hidden,
            norm: NormKind::Rms,
            rotary_base: 1e4,
            // Make at least one microbatch per thread, because the threads process microbatches in parallel.
            microbatch: microbatch.unwrap_or(16.min(windows as u32 / 2)),
        };
        let parameters = model.layout(CONTEXT + 1, VOCABULARY_SIZE).initial_parameters(1);
        let mut trainer = LanguageTrainer::new(&model, CONTEXT + 1, VOCABULARY_SIZE)?;
        // Arbitrary deterministic tokens.
        let token = |i: usize| ((i * i * 31 + 7 * i) % VOCABULARY_SIZE) as f32;
        let values: Vec<f32> = (0..windows * (CONTEXT + 1)).map(token).collect();
        let labels = vec![0.0; windows];
        let batch = Batch::new(Rows::new(&values, CONTEXT + 1)?, &labels)?;
        let private_seconds = median_seconds(repeats, || {
            trainer.clipped_gradient_sum(&parameters, &batch, 1.0).map(|sum| sum.unclipped)
        })?;
        let non_private_seconds =
            median_seconds(repeats, || trainer.gradient_sum(&parameters, &batch).map(|s| s.len()))?;
        println!(
            "{{\"bench\":\"lm_step\",\"model\":\"{name}\",\"parameters\":{},\"windows\":{windows},\
             \"context\":{CONTEXT},\"threads\":{THREADS},\"private_tokens_per_second\":{:.1},\
             \"plain_tokens_per_second\":{:.1}}}",
            parameters.len(),
            (windows * CONTEXT) as f64 / private_seconds,
            (windows * CONTEXT) as f64 / non_private_seconds,
        );
    }
    Ok(())
}

/// Returns the median duration of `step` in seconds. An untimed warm-up step comes first, in which the trainer also
/// checks that one row's gradient does not depend on other rows.
fn median_seconds(
    repeats: usize,
    mut step: impl FnMut() -> Result<usize, TrainerError>,
) -> Result<f64, TrainerError> {
    let mut durations = Vec::with_capacity(repeats);
    for i in 0..=repeats {
        let start = Instant::now();
        std::hint::black_box(step()?);
        if i > 0 {
            durations.push(start.elapsed().as_secs_f64());
        }
    }
    durations.sort_by(f64::total_cmp);
    Ok(durations[durations.len() / 2])
}
