//! The entries of the privacy budget ledger. They contain only public parameters, so a node that withdraws from a job
//! for lack of budget reveals nothing about its data. An *account* holds the budget of one or more datasets, and
//! measures Renyi divergence at one order, `BudgetLimit::order`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tributary_data::periods::DateRule;
use tributary_job::Operation;
use tributary_job::period::Period;
use tributary_ledger::Head;

use super::grant::{DeltaCost, Grant};
use super::limits::BudgetLimit;
use super::unit::ProtectedUnit;

/// A budget ledger entry. Ledgers are kept for years, so every kind that was ever written must stay readable.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "entry", rename_all = "snake_case", deny_unknown_fields)]
pub enum BudgetEntry {
    /// A dataset gets an account of its own.
    Registered {
        /// The dataset.
        dataset: String,
        /// The account's limit, Renyi order and privacy unit.
        limit: BudgetLimit,
    },
    /// An account's limit is lowered. It is never raised.
    Tightened {
        /// The dataset.
        dataset: String,
        /// The new epsilon limit.
        epsilon: f64,
    },
    /// An account gets another privacy unit. If it has been used, the change is from the record to the person.
    UnitChanged {
        /// A dataset of the account.
        dataset: String,
        /// The new privacy unit.
        unit: ProtectedUnit,
    },
    /// Spending from another ledger of this agency is added to this ledger. The other ledger is that of a concurrently
    /// running copy of the node directory, or of an earlier enrolment.
    Absorbed {
        /// The account.
        dataset: String,
        /// Renyi divergence at the account's order.
        rdp: f64,
        /// The cost as `mu^2` of Gaussian differential privacy. Absent if the account uses only Renyi accounting.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        gaussian: Option<f64>,
        /// The delta that the other ledger's jobs consumed in addition to the delta of their noise mechanism.
        delta: DeltaCost,
        /// The hashes of the other ledger's jobs without differential privacy.
        unprotected: Vec<String>,
        /// The head (length and last hash) of the other ledger, up to which its spending is absorbed.
        until: Head,
        /// The part of this spending that belongs to each study or project, keyed by the study's hash or by the result
        /// of `project_key`.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        studies: BTreeMap<String, StudyCost>,
    },
    /// A dataset shares another dataset's account, because both may contain the same people.
    Shared {
        /// The dataset.
        dataset: String,
        /// The dataset that owns the account.
        with: String,
    },
    /// Two accounts are merged, because they turned out to cover the same people.
    Joined {
        /// A dataset of the account that is removed.
        dataset: String,
        /// A dataset that identifies the account that remains after the merge. That account takes over the spending of
        /// both accounts.
        with: String,
        /// The merged account's limit, Renyi order and privacy unit.
        limit: BudgetLimit,
    },
    /// The agency states that a dataset's people and records are in no dataset with another budget.
    Separate {
        /// The dataset.
        dataset: String,
        /// Who made the statement.
        by: String,
    },
    /// A data steward declares the date of first entry, which never changes. Later jobs read only open periods.
    DateDeclared {
        /// The dataset.
        dataset: String,
        /// How a row's date is found.
        rule: DateRule,
        /// Who made the declaration.
        by: String,
    },
    /// A period of a budget gets an account.
    PeriodOpened {
        /// A dataset of the budget.
        dataset: String,
        /// The period.
        period: Period,
    },
    /// Budget is reserved for a job.
    Granted {
        /// The dataset.
        dataset: String,
        /// The job's hash, hex.
        job: String,
        /// The releases (noisy sums) that the job may make, and their privacy costs.
        grant: Grant,
        /// The hex hash of the study that the job names.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        study: Option<String>,
        /// The project that the job names.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        project: Option<String>,
        /// Whether a data steward approved the job or its study. Such a job does not count towards the yearly limit for
        /// automatic approval. Releases before 0.6.0 did not record this, so all their jobs count.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        by_steward: bool,
        /// The periods to which this entry and the job's later ones apply. Empty if the job reads rows of any date.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        periods: Vec<Period>,
    },
    /// An open job continues under another study. Its whole cost counts towards both the earlier study and this one.
    Reassigned {
        /// The dataset.
        dataset: String,
        /// The job's hash, hex.
        job: String,
        /// The new study's hash, hex.
        study: String,
    },
    /// A reservation as version 0.1 wrote it. Later versions write `Granted`.
    Reserved {
        /// The dataset.
        dataset: String,
        /// The job's hash, hex.
        job: String,
        /// Renyi divergence at the account's order.
        rdp: f64,
        /// Number of statistics attempts that the reservation covers.
        statistics: u32,
        /// Number of training attempts that the reservation covers.
        training: u32,
    },
    /// A job without differential privacy (mode `none`) was accepted. Exact sums may be released, so no epsilon bounds
    /// the dataset's privacy loss after this entry.
    Unprotected {
        /// The dataset.
        dataset: String,
        /// The job's hash, hex.
        job: String,
        /// The periods to which this entry and the job's later ones apply. Empty if the job reads rows of any date.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        periods: Vec<Period>,
    },
    /// An attempt is charged. The entry is durable before the first byte of the attempt's masked vector is sent.
    Charged {
        /// The dataset.
        dataset: String,
        /// Renyi divergence at the account's order; 0 in mode `none`.
        rdp: f64,
        /// The charged attempt.
        charge: ChargeEntry,
    },
    /// The masked vector of a charged attempt was sent completely. If this entry is missing after a crash or
    /// disconnection, the attempt remains charged.
    Sent {
        /// The dataset.
        dataset: String,
        /// The job's hash, hex.
        job: String,
        /// The number of the secure aggregation round.
        round: u32,
        /// The attempt number within the round.
        attempt: u16,
        /// Hash of the masked vector, hex. It equals the hash in the attempt's `Charged` entry.
        payload: String,
    },
    /// A job has ended permanently, and its unused reservation is freed.
    Closed {
        /// The dataset.
        dataset: String,
        /// The job's hash, hex.
        job: String,
    },
    /// A job has ended permanently, and its whole reservation counts as charged, because ledger entries with further
    /// charges may have been lost.
    Forfeited {
        /// The dataset.
        dataset: String,
        /// The job's hash, hex.
        job: String,
    },
    /// The reservation of a job without charges is freed. The job has not ended and may reserve budget again.
    Released {
        /// The dataset.
        dataset: String,
        /// The job's hash, hex.
        job: String,
    },
    /// Newer entries of this ledger are permanently lost. Their charges are unknown, so every account is treated as
    /// fully spent.
    WrittenOff {
        /// The latest head that the ledger is known to have had before the entries were lost.
        lost: Head,
    },
}

/// Identifies a charged attempt.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChargeEntry {
    /// The job's hash, hex.
    pub job: String,
    /// The number of the secure aggregation round.
    pub round: u32,
    /// The attempt number within the round.
    pub attempt: u16,
    /// The kind of release. Named `operation` in ledgers of version 0.1.
    #[serde(alias = "operation")]
    pub kind: Operation,
    /// Hash of the round's parameters (mechanism, noise, thresholds), hex. Empty in ledgers of version 0.1, where only
    /// `ctx` covers the parameters.
    #[serde(default)]
    pub params: String,
    /// The attempt's context: the hash of everything that the attempt depends on, hex.
    pub ctx: String,
    /// Hash of the masked vector, hex. It is never a hash of the unmasked vector.
    pub payload: String,
    /// A keyed digest of the unmasked vector, if a repeated round must send the same vector: in mode `none` from
    /// manifest version 2 on, and in an analysis with noise from version 14 on. Otherwise it is empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub vector: String,
    /// A keyed digest of the table that the attempt read, or `none` if it read no record. It is empty in releases up to
    /// 0.5.0, and in jobs that are neither analyses nor charged separately for held-out records.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub table: String,
    /// Whether the attempt is an empty one: its vector is all zeros, so it costs nothing and uses no reserved release.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub empty: bool,
}

impl BudgetEntry {
    /// Returns the kind under which the entry is stored.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Registered { .. } => "budget-registered",
            Self::Tightened { .. } => "budget-tightened",
            Self::UnitChanged { .. } => "budget-unit-changed",
            Self::Absorbed { .. } => "budget-absorbed",
            Self::Shared { .. } => "budget-shared",
            Self::Joined { .. } => "budget-joined",
            Self::Separate { .. } => "budget-separate",
            Self::DateDeclared { .. } => "budget-date-declared",
            Self::PeriodOpened { .. } => "budget-period-opened",
            Self::Granted { .. } => "budget-granted",
            Self::Reassigned { .. } => "budget-reassigned",
            Self::Reserved { .. } => "budget-reserved",
            Self::Unprotected { .. } => "budget-unprotected",
            Self::Charged { .. } => CHARGED,
            Self::Sent { .. } => SENT,
            Self::Closed { .. } => "budget-closed",
            Self::Forfeited { .. } => "budget-forfeited",
            Self::Released { .. } => "budget-released",
            Self::WrittenOff { .. } => "budget-written-off",
        }
    }

    /// Serialises the entry as the body of a hash chain entry.
    pub(super) fn to_body(&self) -> Result<serde_json::Value, serde_json::Error> {
        serde_json::to_value(self)
    }

    /// Parses the body of a hash chain entry.
    ///
    /// # Errors
    /// Fails if the body is not a valid budget ledger entry.
    pub fn from_body(body: &serde_json::Value) -> Result<Self, serde_json::Error> {
        serde_json::from_value(body.clone())
    }
}

/// Entry kind of a charge.
pub const CHARGED: &str = "budget-charged";

/// Entry kind that marks an attempt's masked vector as completely sent.
pub const SENT: &str = "budget-sent";

/// The budget that one study's jobs have spent or reserved in another ledger.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StudyCost {
    /// Renyi divergence at the account's order.
    pub rdp: f64,
    /// The cost as `mu^2` of Gaussian differential privacy. Absent if the account uses only Renyi accounting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gaussian: Option<f64>,
}
