//! `simulate predict`: applies a released model to the rows of a table.

use anyhow::Result;
use tributary_inference::prediction;

use super::experiment::watched;
use crate::cli::Trained;

/// Writes the predictions and prints any warnings.
pub fn run(Trained { options, training }: &Trained<prediction::Options>) -> Result<()> {
    let notes = watched(training, |trainer, tell| {
        tell("reading and predicting");
        prediction::run(options, trainer)
    })?;
    notes.iter().for_each(|note| eprintln!("warning: {note}"));
    println!("results    {}", options.out.display());
    Ok(())
}
