//! `tributary model adapt`: trains a tuned language model further on one agency's texts, and prints its scores.

use anyhow::Result;
use tributary_arguments::Output;
use tributary_inference::adapt;

use super::experiment::with_progress;
use crate::cli::WithTraining;

/// Writes the adapted model, and prints its card as JSON or in brief.
pub fn run(
    WithTraining { options, training }: &WithTraining<adapt::Options>,
    output: Output,
) -> Result<()> {
    let card =
        with_progress(training, |trainer, on_status| adapt::run(options, trainer, on_status))?;
    let report = &card.report;
    report.warnings.iter().for_each(|warning| eprintln!("warning: {warning}"));
    if output.is_json() {
        print!("{}", card.to_json()?);
        return Ok(());
    }
    report.row_account.iter().for_each(|account| println!("{}", account.summary()));
    println!("{}\n\n{}\n", report.texts, report.scores.table().lines().join("\n"));
    println!("{}\n{}\nresults    {}", card.caveat, card.warning, options.out.display());
    Ok(())
}
