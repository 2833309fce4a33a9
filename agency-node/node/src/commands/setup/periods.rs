//! The step of `tributary node setup` that declares the codebook's date of first entry and opens its calendar's periods.
//!
//! Neither can be undone, so the step changes nothing without the steward's declaration.

use anyhow::{Context, ensure};
use tributary_messages::note;
use tributary_process::shell::quoted;

use super::Steps;
use crate::budget_ledger::BudgetLedger;
use crate::commands::dataset::card::codebook;
use crate::commands::dataset::period::PeriodAction;
use crate::data_dir::DataDir;

impl Steps {
    /// Divides a dataset into periods, if its codebook has a calendar.
    pub(super) async fn open_periods(&self, dir: &DataDir, name: &str) -> anyhow::Result<()> {
        let answers = &self.answers;
        let received = codebook::received(dir, name).filter(|_| !answers.no_codebook);
        if received.is_none_or(|codebook| codebook.calendar.is_none()) {
            ensure!(
                !answers.confirm_date || answers.paths.len() > 1,
                "--confirm-date: {name} has no codebook with a calendar; `tributary node dataset period` takes a date and \
                 periods of your own"
            );
            return Ok(());
        }
        let entries = dir.storage_unchecked().await?.ledger_entries().await?;
        if BudgetLedger::replay(&entries)?.date_rule(name).is_some() && !answers.confirm_date {
            return Ok(());
        }
        let action = PeriodAction::for_calendar(answers.confirm_date);
        match action.run(dir, name, self.terminal).await {
            Err(error) if !answers.confirm_date => {
                note!(
                    "periods",
                    "{name} has no periods yet: {error:#}. After the set-up, run `tributary node dataset period {name} \
                     --open-due --confirm --data-dir {}`",
                    quoted(dir.path())
                )
                .emit();
                Ok(())
            }
            outcome => outcome.context("--confirm-date"),
        }
    }
}
