//! `tributary model compare`: compares a shared model with training alone, and prints the scores.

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
    let comparison = with_progress(training, |trainer, on_status| {
        released::compare(options, trainer, on_status)
    })?;
    comparison.warnings.iter().for_each(|warning| warning!("model_comparison", "{warning}").emit());
    print!("{}", comparison.format(output.is_json()));
    Ok(())
}
