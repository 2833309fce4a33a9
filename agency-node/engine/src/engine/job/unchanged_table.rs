//! Ends an analysis when its table changes, because its result combines the sums of several rounds.
//!
//! Other parties see that the analysis stops, which reveals that a file's contents have changed. Each charge in the budget ledger
//! names the table that it read, so that this rule also holds after a restore. This module does not charge the budget.

use tributary_secagg::hash;
use tributary_wire::session::RefusalCode;

use super::ActiveJob;
use crate::budget_ledger::BudgetLedger;
use crate::engine::admission::deferral::Deferral;
use crate::engine::{EngineSetup, exact};
use crate::policy::Refusal;

/// Identifies the table of a job that needs an unchanged one.
#[derive(Debug, Default)]
pub(in crate::engine) struct TableDigests {
    /// The loaded table. `None` if the job's table may change.
    loaded: Option<String>,
    /// What the charges of a job with a key name in place of a table.
    keyed_split: Option<String>,
}

impl ActiveJob {
    /// Computes the digest of an analysis's table that has just been loaded.
    pub(super) fn identify_table(&mut self, setup: &EngineSetup) {
        let version = self.dataset_version.content.as_bytes();
        let fingerprint = hash("tributary/analysis-table/v1", &[version]).to_string();
        let digest = exact::table_digest(&setup.identity, &self.job.hash(), &fingerprint);
        self.tables.loaded = self.plan().is_analysis.then_some(digest);
    }

    /// Returns the `table` of the job's next charge.
    pub(super) fn table_of_charge(&self) -> String {
        self.tables
            .loaded
            .as_ref()
            .or(self.tables.keyed_split.as_ref())
            .cloned()
            .unwrap_or_default()
    }

    /// Sets the identifier of the split by key under which the next attempt runs.
    pub(in crate::engine) fn set_keyed_split(&mut self, split: Option<String>) {
        self.tables.keyed_split = split;
    }

    /// Refuses to continue an analysis if an earlier round has read another table. A job that is not loaded is checked once it
    /// is.
    pub(in crate::engine) fn check_table(&self, ledger: &BudgetLedger) -> Result<(), Deferral> {
        if !(self.plan().is_analysis && self.has_records() && self.has_read_other_table(ledger)) {
            return Ok(());
        }
        let local = format!(
            "the dataset {} has changed since the job started. All rounds of an analysis must read the same rows, so the \
             analysis ends; a new job reads the dataset as it is now",
            self.manifest().spec.dataset
        );
        Err(Deferral { local, ..Refusal::new(RefusalCode::DatasetChanged, "").into() })
    }

    fn has_read_other_table(&self, ledger: &BudgetLedger) -> bool {
        let Some(loaded) = &self.tables.loaded else { return true };
        ledger.tables_read(&self.hash_hex()).into_iter().any(|(_, table)| table != loaded)
    }
}
