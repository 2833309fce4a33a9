//! The reason why a job cannot run now, with a public part for the aggregator and a private part for the node's
//! operator. This module is independent of the engine.

use std::fmt;

use serde::{Deserialize, Serialize};
use time::{Duration, OffsetDateTime};
use tributary_wire::Text;
use tributary_wire::session::{JobDecision, RefusalCode, RefusalDetail};

use crate::engine::SourceVersion;
use crate::policy::Refusal;

/// The failed attempts in a row after which a job counts as waiting for the operator.
const MIN_FAILED_ATTEMPTS: u32 = 2;

/// What the node's operator has to remove before a job can go on. The aggregator learns only a coarser [`RefusalDetail`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Obstacle {
    /// The table cannot be read, or no longer fits the job.
    Table,
    /// The store of prepared records has failed, and the records do not fit into memory.
    Store,
    /// The list that keeps each privacy unit in its first period has failed.
    FirstPeriods,
    /// The trainer is missing, or cannot load or run the model.
    Trainer,
    /// The trainer cannot compute the job's largest batch.
    Memory,
    /// The job cannot be loaded for another reason.
    Load,
    /// A file of the model is missing, and the operator has to fetch it.
    Model,
    /// A file of the model is missing, which the node fetches. The operator has to act only if that fails.
    Download,
    /// The policy file is missing or invalid.
    InvalidPolicy,
    /// The policy no longer allows a job in progress.
    StricterPolicy,
    /// The key of another agency in the job is not pinned.
    UnpinnedKey,
    /// The record key may hold out other records than when training began.
    Key,
    /// A stored job cannot be resumed.
    StoredJob,
    /// Training keeps failing.
    Rounds,
}

impl Obstacle {
    /// Returns what the aggregator is told about a job that is deferred for this reason.
    fn detail(self) -> RefusalDetail {
        match self {
            Self::Table
            | Self::Store
            | Self::FirstPeriods
            | Self::Trainer
            | Self::Memory
            | Self::Load
            | Self::Key
            | Self::Rounds => RefusalDetail::DatasetUnreadable,
            Self::Model | Self::Download => RefusalDetail::ModelMissing,
            Self::InvalidPolicy => RefusalDetail::PolicyInvalid,
            Self::StricterPolicy | Self::UnpinnedKey => RefusalDetail::PolicyChanged,
            Self::StoredJob => RefusalDetail::NotResumed,
        }
    }
}

/// The conditions that block a job in progress.
#[derive(Debug, Default)]
pub(crate) struct BlockingConditions {
    /// The reason why the job is paused.
    pub(crate) paused: Option<Deferral>,
    /// The reason why the node's current policy refuses the job, if it does.
    pub(crate) policy_violation: Option<String>,
    /// The approved version of the job's dataset, if reading that version failed.
    pub(crate) unreadable: Option<UnreadableVersion>,
    pub(crate) failed_training: FailedTraining,
}

/// The latest attempts in which training has failed, in one round or in successive ones.
#[derive(Debug, Default)]
pub(crate) struct FailedTraining {
    attempts: u32,
    last_round: u32,
    error: String,
}

impl FailedTraining {
    pub(crate) fn record(&mut self, round: u32, error: &str) {
        let earlier = if self.is_recent(round) { self.attempts } else { 0 };
        *self = Self {
            attempts: earlier.saturating_add(1),
            last_round: round,
            error: error.to_owned(),
        };
    }

    /// Returns the last error if training keeps failing in a job that has reached this round.
    pub(crate) fn persistent_error(&self, round: u32) -> Option<&str> {
        (self.attempts >= MIN_FAILED_ATTEMPTS && self.is_recent(round)).then_some(&self.error)
    }

    /// The other agencies may have completed the failed round without this one.
    fn is_recent(&self, round: u32) -> bool {
        round <= self.last_round.saturating_add(1)
    }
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
    /// What the operator has to remove, if the job waits for that.
    pub(crate) obstacle: Option<Obstacle>,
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
        Self { code, detail, local: public.clone(), public, needs_steward: false, obstacle: None }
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
    fn with_detail(detail: RefusalDetail, local: String) -> Self {
        Self { local, ..Refusal::with_detail(RefusalCode::NotApproved, detail).into() }
    }

    /// Defers a job until the operator has removed an obstacle.
    pub(crate) fn for_operator(obstacle: Obstacle, local: String) -> Self {
        Self { obstacle: Some(obstacle), ..Self::with_detail(obstacle.detail(), local) }
    }

    /// Defers a job until the node has read the approved version of its dataset, which it does by itself.
    pub(crate) fn reloading(local: String) -> Self {
        Self::with_detail(RefusalDetail::DatasetUnreadable, local)
    }

    /// Defers a job whose dataset is unreadable.
    pub(crate) fn unreadable(local: String) -> Self {
        Self::for_operator(Obstacle::Table, local)
    }

    /// Defers a job until its records are prepared.
    pub(crate) fn preparing(dataset: &str) -> Self {
        Self::with_detail(
            RefusalDetail::Preparing,
            format!("the node is preparing the records of the dataset {dataset}"),
        )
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn training_counts_as_failing_only_while_its_failures_follow_each_other() {
        let mut failures = FailedTraining::default();
        for round in [0, 5] {
            failures.record(round, "out of memory");
            assert_eq!(failures.persistent_error(round), None);
        }
        failures.record(6, "out of memory");
        let shown = [6, 7, 8].map(|round| failures.persistent_error(round).is_some());
        assert_eq!(shown, [true, true, false]);
    }
}
