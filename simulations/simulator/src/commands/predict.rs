//! `tributary predict`: applies a released model to the rows of a table.

use anyhow::Result;
use tributary_inference::prediction::STANDARD_OUTPUT;
use tributary_messages::warning;

use super::experiment::with_progress;
use crate::cli::WithTraining;
use crate::released::{self, PredictOptions};

/// Writes the predictions and prints any warnings.
pub fn run(WithTraining { options, training }: &WithTraining<PredictOptions>) -> Result<()> {
    let notes = with_progress(training, |trainer, on_status| {
        on_status("reading and predicting");
        released::predict(options, trainer)
    })?;
    notes.iter().for_each(|note| warning!("prediction", "{note}").emit());
    let out = &options.request.out;
    if out.as_os_str() != STANDARD_OUTPUT {
        println!("results    {}", out.display());
    }
    Ok(())
}
