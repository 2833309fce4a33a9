//! Stops the two kinds of job that need an unchanged table when it changes.
//!
//! An analysis ends, because its result combines the sums of several rounds. A private job with held-out records under
//! manifest versions 12 to 15 is held: it charges a record for only one side of the split (`dp/src/budget/part.rs`), and an
//! edit can move the record to the other.
//!
//! Other parties see that a job stops, which reveals that a file's contents have changed. For a training job, a database
//! changes whenever it is read, whatever its rows are. Each charge in the budget ledger names the table that it read, so
//! that these rules also hold after a restore. This module does not charge the budget.

use rand_core::RngCore as _;
use tributary_job::Operation;
use tributary_secagg::{Identity, hash};
use tributary_wire::session::RefusalCode;

use super::{ActiveJob, resolve_participation};
use crate::budget_ledger::BudgetLedger;
use crate::engine::admission::deferral::{Deferral, Obstacle};
use crate::engine::loading::JobInput;
use crate::engine::{EngineSetup, exact};
use crate::policy::Refusal;

/// The `table` of a charge for which release 0.6.0 read no record.
const NO_TABLE: &str = "none";

/// Identifies the table of a job that needs an unchanged one.
#[derive(Debug, Default)]
pub(in crate::engine) struct TableDigests {
    /// The loaded table. `None` if the job's table may change.
    loaded: Option<String>,
    /// The table of the charges that name none, because release 0.5.0 or an earlier one wrote them.
    unnamed: Option<String>,
    /// Whether no later reading can have the digest `loaded`.
    is_single_reading: bool,
    /// What the charges of a job with a key name in place of a table.
    keyed_split: Option<String>,
}

impl ActiveJob {
    /// Whether all rounds of the job must read the same rows.
    pub(in crate::engine) fn needs_unchanged_table(&self) -> bool {
        self.plan().is_analysis || self.job.spec().needs_unchanged_tables(self.job.version())
    }

    /// Whether the job could not continue if it dropped the records that it has read.
    pub(in crate::engine) fn must_stay_loaded(&self) -> bool {
        let is_lost = self.obstacles.is_paused_for(&Deferral::table_changed(String::new()));
        self.tables.is_single_reading && !is_lost
    }

    /// Computes the digest of a table that has just been loaded.
    pub(super) fn identify_table(&mut self, setup: &EngineSetup) -> Result<(), Deferral> {
        if !self.needs_unchanged_table() {
            return Ok(());
        }
        // If this function fails, the table equals no other.
        self.tables.loaded = None;
        let (_, source) = resolve_participation(setup, &self.job)?;
        let version = self.dataset_version.content.as_bytes();
        let fingerprint = match &self.input {
            JobInput::Records { .. } if source.is_database => {
                self.tables.is_single_reading = true;
                let mut rng = (setup.randomness)()
                    .map_err(|error| Deferral::for_operator(Obstacle::Load, error.to_string()))?;
                let mut reading = [0; 32];
                rng.fill_bytes(&mut reading);
                hash("tributary/database-reading/v1", &[&reading])
            }
            // A file's version determines its split keys. They are hashed because the charges of running jobs have them.
            JobInput::Records { data, .. } => {
                hash("tributary/held-out/v1", &[version, &data.split_keys_hash()])
            }
            _ => hash("tributary/analysis-table/v1", &[version]),
        };
        self.tables.loaded =
            Some(exact::table_digest(&setup.identity, &self.job.hash(), &fingerprint.to_string()));
        Ok(())
    }

    /// Adopts the fingerprint that an earlier release stored beside the job instead of in its charges.
    pub(super) fn restore_pinned_table(&mut self, identity: &Identity, fingerprint: Option<&str>) {
        let digest = |fingerprint| exact::table_digest(identity, &self.job.hash(), fingerprint);
        self.tables.unnamed = fingerprint.map(digest);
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

    /// Refuses to continue a job that needs an unchanged table if an earlier round has read another. A job that is not
    /// loaded is checked once it is.
    pub(in crate::engine) fn check_table(&self, ledger: &BudgetLedger) -> Result<(), Deferral> {
        if !(self.needs_unchanged_table()
            && self.has_records()
            && self.has_read_other_table(ledger))
        {
            return Ok(());
        }
        let dataset = &self.manifest().spec.dataset;
        if self.plan().is_analysis {
            let local = format!(
                "the dataset {dataset} has changed since the job started. All rounds of an analysis must read the same \
                 rows, so the analysis ends; a new job reads the dataset as it is now"
            );
            return Err(Deferral { local, ..Refusal::new(RefusalCode::DatasetChanged, "").into() });
        }
        let (change, alternative) = if self.tables.is_single_reading {
            ("has been read from its database again", "")
        } else {
            ("has changed", ". The job also resumes if the earlier file is put back")
        };
        Err(Deferral::table_changed(format!(
            "the dataset {dataset} {change}, but the privacy cost of this job (manifest version {}) holds only for an \
             unchanged table. Ask its submitter to cancel it and run `tributary job continue`{alternative}",
            self.manifest().version
        )))
    }

    fn has_read_other_table(&self, ledger: &BudgetLedger) -> bool {
        let Some(loaded) = &self.tables.loaded else { return true };
        // The cost of a round on all records does not depend on the split.
        let matters = |kind: Operation| self.plan().is_analysis || !kind.part().is_all();
        let is_other = |table: &str| match table {
            NO_TABLE => false,
            "" => self.tables.unnamed.as_ref() != Some(loaded),
            named => named != loaded,
        };
        ledger
            .tables_read(&self.hash_hex())
            .into_iter()
            .any(|(kind, table)| matters(kind) && is_other(table))
    }
}
