//! `tributary predict`: applies a released model to the rows of a table.

use anyhow::Result;
use tributary_inference::prediction::STANDARD_OUTPUT;
use tributary_messages::{note, warning};

use super::experiment::with_progress;
use crate::cli::WithTraining;
use crate::released::{self, PredictOptions};

/// Writes the predictions and prints the row account and any warnings.
pub fn run(WithTraining { options, training }: &WithTraining<PredictOptions>) -> Result<()> {
    let report = with_progress(training, |trainer, on_status| {
        on_status("reading and predicting");
        released::predict(options, trainer)
    })?;
    report.notes(None).iter().for_each(|text| note!("predicted", "{text}").emit());
    report.warnings.iter().for_each(|text| warning!("prediction", "{text}").emit());
    let out = &options.request.out;
    if out.as_os_str() != STANDARD_OUTPUT {
        println!("results    {}", out.display());
    }
    Ok(())
}
