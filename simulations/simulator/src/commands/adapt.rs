//! `tributary model adapt`: adapts a classifier or a tuned language model to one agency's records, and prints its scores.

use anyhow::Result;
use tributary_arguments::Output;
use tributary_messages::warning;

use super::experiment::with_progress;
use crate::cli::WithTraining;
use crate::released::{self, AdaptOptions};

/// Writes the adapted model, and prints its card as JSON or in brief.
pub fn run(
    WithTraining { options, training }: &WithTraining<AdaptOptions>,
    output: Output,
) -> Result<()> {
    let card =
        with_progress(training, |trainer, on_status| released::adapt(options, trainer, on_status))?;
    card.warnings().iter().for_each(|warning| warning!("adaptation", "{warning}").emit());
    print!("{}", card.format(options.request.folder(), output.is_json())?);
    Ok(())
}
