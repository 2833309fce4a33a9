//! The reason why a job cannot run now, with a public part for the aggregator and a private part for the node's
//! operator. This module is independent of the engine.

use std::fmt;

use time::{Duration, OffsetDateTime};
use tributary_wire::Text;
use tributary_wire::session::{JobDecision, RefusalCode, RefusalDetail};

use crate::engine::SourceVersion;
use crate::policy::Refusal;

/// The conditions that block a job in progress.
#[derive(Debug, Default)]
pub(crate) struct BlockingConditions {
    /// The reason why the job is paused.
    pub(crate) paused: Option<Deferral>,
    /// The reason why the node's current policy refuses the job, if it does.
    pub(crate) policy_violation: Option<String>,
    /// The approved version of the job's dataset, if reading that version failed.
    pub(crate) unreadable: Option<UnreadableVersion>,
}

impl BlockingConditions {
    /// Returns whether the job is already paused for this reason.
    pub(crate) fn is_paused_for(&self, deferral: &Deferral) -> bool {
        self.paused.as_ref().is_some_and(|paused| deferral.is_equivalent_to(paused))
    }
}

/// A refusal or deferral: a code and public text for the aggregator, and a local message for the operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Deferral {
    pub(crate) code: RefusalCode,
    pub(crate) detail: Option<RefusalDetail>,
    pub(crate) public: String,
    pub(crate) local: String,
    /// Whether the job waits for a data steward's decision.
    pub(crate) needs_steward: bool,
}

/// A version of the dataset that could not be read.
#[derive(Debug)]
pub(crate) struct UnreadableVersion {
    /// `None` after a failure at start-up, which is retried as soon as the dataset has a version.
    pub(crate) version: Option<SourceVersion>,
    pub(crate) deferral: Deferral,
    pub(crate) retry_delay: Duration,
    /// Time of the next retry. It is `None` until the engine first checks whether a retry is due. `retry_delay` is
    /// measured from that check, because the failed read may itself have taken longer than the delay.
    pub(crate) retry_at: Option<OffsetDateTime>,
}

impl From<Refusal> for Deferral {
    fn from(refusal: Refusal) -> Self {
        let Refusal { code, detail, text: public } = refusal;
        Self { code, detail, local: public.clone(), public, needs_steward: false }
    }
}

/// Formats the message for the operator.
impl fmt::Display for Deferral {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Omit a code that would wrongly blame a missing approval or a schema mismatch.
        if !self.detail.is_some_and(RefusalDetail::replaces_code) {
            write!(f, "{}: ", self.code)?;
        }
        f.write_str(&self.local)
    }
}

impl Deferral {
    /// Defers a job for the cause in `detail`. The code `NotApproved` makes the aggregator wait, and the detail shows
    /// that no data steward has to act.
    pub(crate) fn with_detail(detail: RefusalDetail, local: String) -> Self {
        Self { local, ..Refusal::with_detail(RefusalCode::NotApproved, detail).into() }
    }

    /// Defers a job whose dataset is unreadable.
    pub(crate) fn unreadable(local: String) -> Self {
        Self::with_detail(RefusalDetail::DatasetUnreadable, local)
    }

    /// Defers a job until its records are prepared.
    pub(crate) fn preparing(dataset: &str) -> Self {
        Self::with_detail(
            RefusalDetail::Preparing,
            format!("the node is preparing the records of the dataset {dataset}"),
        )
    }

    /// Defers a job that needs the table with which it began.
    pub(crate) fn table_changed(local: String) -> Self {
        Self::with_detail(RefusalDetail::TableChanged, local)
    }

    /// Defers a job until the operator has fetched a public file that the job needs, such as a base model.
    pub(crate) fn model_missing(local: String) -> Self {
        Self::with_detail(RefusalDetail::ModelMissing, local)
    }

    /// Returns whether the reason is that the dataset itself cannot currently be read, whichever job uses it.
    pub(crate) fn is_unreadable(&self) -> bool {
        self.detail == Some(RefusalDetail::DatasetUnreadable)
    }

    /// Whether the reason is temporary, such as a pending approval or a wait for permitted hours.
    pub(crate) fn is_temporary(&self) -> bool {
        self.code.is_temporary()
    }

    /// Returns whether this is equivalent to `other`: the aggregator gets the same reply, and the same people must act.
    pub(crate) fn is_equivalent_to(&self, other: &Self) -> bool {
        let key = (self.code, &self.public, self.needs_steward);
        key == (other.code, &other.public, other.needs_steward)
    }

    pub(crate) fn to_job_decision(&self) -> JobDecision {
        JobDecision::Refused {
            code: self.code,
            detail: self.detail,
            text: Text::clipped(&self.public),
        }
    }
}

/// Returns the public refusal for a missing or hidden column.
pub(crate) fn schema_mismatch() -> Refusal {
    Refusal::new(RefusalCode::SchemaMismatch, "the dataset does not fit the job's schema")
}
