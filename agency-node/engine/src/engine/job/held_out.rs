//! Keeps a job's privacy cost valid when its table changes.
//!
//! By parallel composition, a job with held-out records costs the larger of its privacy losses on the training set and on
//! the held-out set, not their sum (`dp/src/budget/part.rs`). A privacy unit is assigned to a set according to its data,
//! so a changed table may move it to the other set. A round on one set therefore reads records only if every earlier
//! round on the other set has read the same table. Otherwise the node *withholds* its records, and sends only its share
//! of the noise. Either both sets are then read from one table, or only one set is ever read.
//!
//! An analysis ends if its table changes, because its result combines the sums of several rounds.
//!
//! Each charge in the budget ledger names the table that it read, so that these rules also hold after a restore. This
//! module does not charge the budget.

use tributary_dp::Part;
use tributary_job::Operation;
use tributary_job::source::Withheld;
use tributary_secagg::Identity;
use tributary_wire::session::RefusalCode;

use super::ActiveJob;
use crate::budget_ledger::BudgetLedger;
use crate::engine::admission::deferral::Deferral;
use crate::engine::exact;
use crate::engine::input::JobInput;
use crate::policy::Refusal;

/// The `table` of a charge whose round read no record.
const NO_TABLE: &str = "none";

/// Identifies the tables of a job whose privacy cost or result depends on which table a round reads.
#[derive(Debug, Default)]
pub(in crate::engine) struct TableDigests {
    /// The loaded table. `None` if it does not matter which table a round reads.
    loaded: Option<String>,
    /// The table of the charges that name none, because release 0.5.0 or an earlier one wrote them.
    unnamed: Option<String>,
}

impl ActiveJob {
    /// Computes the digest of a table that has just been loaded.
    pub(super) fn identify_table(&mut self, identity: &Identity) {
        let depends_on_split = self.planned_parts().any(|part| !part.is_all());
        let version = self.dataset_version.as_bytes();
        // A database has one version whatever its rows are, so the records themselves are hashed too.
        let fingerprint = match &self.input {
            JobInput::Records { data, .. } if depends_on_split => Some(tributary_secagg::hash(
                "tributary/held-out/v1",
                &[version, &data.split_keys_hash()],
            )),
            JobInput::Rows(_) => {
                Some(tributary_secagg::hash("tributary/analysis-table/v1", &[version]))
            }
            JobInput::Records { .. } | JobInput::Sums(_) | JobInput::Unloaded => None,
        };
        self.tables.loaded = fingerprint.map(|fingerprint| {
            exact::table_digest(identity, &self.job.hash(), &fingerprint.to_string())
        });
    }

    /// Adopts the fingerprint that an earlier release stored beside the job instead of in its charges.
    pub(super) fn restore_pinned_table(&mut self, identity: &Identity, fingerprint: Option<&str>) {
        let digest = |fingerprint| exact::table_digest(identity, &self.job.hash(), fingerprint);
        self.tables.unnamed = fingerprint.map(digest);
    }

    /// Returns whether a round of this kind must not read any record.
    pub(super) fn withholds_records(&self, ledger: &BudgetLedger, kind: Operation) -> bool {
        self.withholds_part(ledger, self.part_of(kind))
    }

    /// Returns the rounds from which the node withholds its records while this table is loaded.
    pub(in crate::engine) fn withheld(&self, ledger: &BudgetLedger) -> Option<Withheld> {
        if self.withholds_part(ledger, Part::Trained) {
            return Some(Withheld::FromAllRounds);
        }
        self.withholds_part(ledger, Part::HeldOut).then_some(Withheld::FromEvaluations)
    }

    /// Returns the `table` of the charge for a round of this kind.
    pub(super) fn table_of_charge(&self, ledger: &BudgetLedger, kind: Operation) -> String {
        if self.withholds_records(ledger, kind) {
            return NO_TABLE.to_owned();
        }
        self.tables.loaded.clone().unwrap_or_default()
    }

    /// Refuses to continue an analysis whose table has changed.
    pub(in crate::engine) fn check_table(&self, ledger: &BudgetLedger) -> Result<(), Deferral> {
        if !self.plan().is_analysis || self.kinds_on_other_tables(ledger).is_empty() {
            return Ok(());
        }
        let local = format!(
            "the dataset {} has changed since the job started. All rounds of an analysis must read the same rows, so \
             the analysis ends; a new job reads the dataset as it is now",
            self.manifest().spec.dataset
        );
        Err(Deferral { local, ..Refusal::new(RefusalCode::DatasetChanged, "").into() })
    }

    fn withholds_part(&self, ledger: &BudgetLedger, part: Part) -> bool {
        let kinds = self.kinds_on_other_tables(ledger);
        kinds.into_iter().any(|earlier| !part.overlaps(self.part_of(earlier)))
    }

    /// Returns the kinds of the charged rounds that have read, or may have read, a table other than the loaded one.
    fn kinds_on_other_tables(&self, ledger: &BudgetLedger) -> Vec<Operation> {
        let TableDigests { loaded: Some(loaded), unnamed } = &self.tables else {
            return Vec::new();
        };
        let is_other = |table: &str| match table {
            NO_TABLE => false,
            "" => unnamed.as_ref() != Some(loaded),
            named => named != loaded,
        };
        let read = ledger.tables_read(&self.hash_hex());
        read.into_iter().filter(|(_, table)| is_other(table)).map(|(kind, _)| kind).collect()
    }

    /// Returns the privacy units for which a round of this kind is charged.
    fn part_of(&self, kind: Operation) -> Part {
        let planned = self.cost.as_ref().and_then(|cost| cost.releases.get(&kind));
        planned.map_or(Part::All, |planned| planned.part)
    }

    fn planned_parts(&self) -> impl Iterator<Item = Part> {
        self.cost.iter().flat_map(|cost| cost.releases.values()).map(|planned| planned.part)
    }
}
