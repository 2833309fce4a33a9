//! What the book's entries say. Public parameters only: a withdrawal leaks nothing.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tributary_job::Operation;
use tributary_ledger::Head;

use super::grant::{DeltaCost, Grant};
use super::limits::BudgetLimit;

/// One entry. Books live for years: a kind of entry that was ever written is read for good.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "entry", rename_all = "snake_case", deny_unknown_fields)]
pub enum BookEntry {
    /// A dataset gets an account of its own.
    Registered {
        /// The dataset.
        dataset: String,
        /// Its terms.
        limit: BudgetLimit,
    },
    /// An account's limit is lower from here on. It is never raised.
    Tightened {
        /// The dataset.
        dataset: String,
        /// The new limit.
        epsilon: f64,
    },
    /// What another book of this agency has spent on a dataset counts here, too: of a copy of this directory that ran
    /// beside it, or of an earlier enrolment.
    Absorbed {
        /// The dataset.
        dataset: String,
        /// Renyi divergence at the account's order.
        rdp: f64,
        /// `mu^2` of Gaussian differential privacy. Absent where this account does not count it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        gaussian: Option<f64>,
        /// What its jobs deducted from delta besides their noise.
        delta: DeltaCost,
        /// Its jobs without differential privacy.
        unprotected: Vec<String>,
        /// Where the other book ended.
        until: Head,
        /// What of it jobs have committed that name a study or a project, by its key.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        studies: BTreeMap<String, StudyCost>,
    },
    /// A dataset pays from the account of another: the same people may be in both.
    Shared {
        /// The dataset.
        dataset: String,
        /// The dataset whose account it is.
        with: String,
    },
    /// Two accounts are one from here on: the same people turned out to be in both.
    Joined {
        /// A dataset of the one that goes.
        dataset: String,
        /// A dataset of the one that stays, with what both have spent.
        with: String,
        /// The terms from here on.
        limit: BudgetLimit,
    },
    /// A job may spend this much.
    Granted {
        /// The dataset.
        dataset: String,
        /// The job's hash, hex.
        job: String,
        /// On which terms.
        grant: Grant,
        /// The study that it names, by its hash, hex.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        study: Option<String>,
        /// The project that it names.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        project: Option<String>,
    },
    /// A job may spend this much. Version 0.1 wrote these; now there are grants.
    Reserved {
        /// The dataset.
        dataset: String,
        /// The job's hash, hex.
        job: String,
        /// Renyi divergence at the account's order.
        rdp: f64,
        /// Statistics attempts that this pays for.
        statistics: u32,
        /// Training attempts that this pays for.
        training: u32,
    },
    /// A job without differential privacy (mode `none`) was accepted: exact sums may leave, and no
    /// epsilon bounds what the dataset has given away from here on.
    Unprotected {
        /// The dataset.
        dataset: String,
        /// The job's hash, hex.
        job: String,
    },
    /// An attempt is paid for. Durable before its first byte leaves.
    Charged {
        /// The dataset.
        dataset: String,
        /// Renyi divergence at the account's order; 0 in mode `none`.
        rdp: f64,
        /// Which attempt.
        charge: ChargeEntry,
    },
    /// A paid attempt has left in full. Where this is missing (a crash, a cut) the attempt is paid
    /// for all the same.
    Sent {
        /// The dataset.
        dataset: String,
        /// The job's hash, hex.
        job: String,
        /// Secure round.
        round: u32,
        /// Attempt.
        attempt: u16,
        /// Hash of the masked vector, hex, as it was charged.
        payload: String,
    },
    /// A job is over, for good; what it did not use is free again.
    Closed {
        /// The dataset.
        dataset: String,
        /// The job's hash, hex.
        job: String,
    },
    /// A job that has charged nothing gives its reservation back. It is not over, and may reserve again.
    Released {
        /// The dataset.
        dataset: String,
        /// The job's hash, hex.
        job: String,
    },
    /// Newer entries of this book are lost for good: every account counts as spent in full, for
    /// nobody knows what the lost entries charged.
    WrittenOff {
        /// The newest head that is known of the lost entries.
        lost: Head,
    },
}

/// The attempt that is paid for.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChargeEntry {
    /// The job's hash, hex.
    pub job: String,
    /// Secure round.
    pub round: u32,
    /// Attempt.
    pub attempt: u16,
    /// What is released. (Named `operation` in books of version 0.1.)
    #[serde(alias = "operation")]
    pub kind: Operation,
    /// Hash of the round's parameters (mechanism, noise, thresholds), hex. Empty in books of
    /// version 0.1, whose context covers it.
    #[serde(default)]
    pub params: String,
    /// Context of the attempt, hex.
    pub ctx: String,
    /// Hash of the masked vector, hex. Never of the vector itself.
    pub payload: String,
    /// In mode `none` a keyed name of the vector, by which a repeated round is known to have the same one. Empty
    /// in others, and in jobs of the first version of the manifest.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub vector: String,
    /// Whether the attempt is an empty one: its vector is all zeros, so it costs nothing and uses no reserved release.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub empty: bool,
}

impl BookEntry {
    /// Kind in the record.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Registered { .. } => "budget-registered",
            Self::Tightened { .. } => "budget-tightened",
            Self::Absorbed { .. } => "budget-absorbed",
            Self::Shared { .. } => "budget-shared",
            Self::Joined { .. } => "budget-joined",
            Self::Granted { .. } => "budget-granted",
            Self::Reserved { .. } => "budget-reserved",
            Self::Unprotected { .. } => "budget-unprotected",
            Self::Charged { .. } => CHARGED,
            Self::Sent { .. } => SENT,
            Self::Closed { .. } => "budget-closed",
            Self::Released { .. } => "budget-released",
            Self::WrittenOff { .. } => "budget-written-off",
        }
    }

    /// As the body of a record entry.
    pub(super) fn to_body(&self) -> Result<serde_json::Value, serde_json::Error> {
        serde_json::to_value(self)
    }

    /// From the body of a record entry.
    ///
    /// # Errors
    /// What does not fit, in words.
    pub fn from_body(body: &serde_json::Value) -> Result<Self, serde_json::Error> {
        serde_json::from_value(body.clone())
    }
}

/// Kind of a charge in the record.
pub const CHARGED: &str = "budget-charged";

/// Kind of the entry that an attempt has left in full.
pub const SENT: &str = "budget-sent";

/// What jobs of one study have committed in another book.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StudyCost {
    /// Renyi divergence at the account's order.
    pub rdp: f64,
    /// `mu^2` of Gaussian differential privacy. Absent where this account does not count it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gaussian: Option<f64>,
}
