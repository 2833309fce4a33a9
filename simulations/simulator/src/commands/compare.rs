//! `tributary model compare`: compares a shared model with training alone or with other versions, and prints the scores.

use anyhow::Result;
use tributary_arguments::Output;
use tributary_messages::warning;

use super::experiment::with_progress;
use crate::cli::WithTraining;
use crate::released::{self, CompareOptions};

/// Prints the comparison as JSON or as text.
pub fn run(
    WithTraining { options, training }: &WithTraining<CompareOptions>,
    output: Output,
) -> Result<()> {
    let (results, warnings) = with_progress(training, |trainer, on_status| {
        released::compare(options, (trainer, output.is_json()), on_status)
    })?;
    warnings.iter().for_each(|warning| warning!("model_comparison", "{warning}").emit());
    print!("{results}");
    Ok(())
}
