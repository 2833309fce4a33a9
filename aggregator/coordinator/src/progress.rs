//! A job's progress, as `status` shows it.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use tributary_wire::reasons::{AgencyRefusal, PauseReason, ignore_unknown};

/// Coarse phase of a job.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum JobPhase {
    /// The aggregator has offered the job and is waiting for the agencies to accept it.
    #[default]
    Offering,
    /// Agencies are agreeing on the pairwise keys of a key epoch.
    Keying,
    /// A secure aggregation round is in progress.
    Round,
    /// The job is paused between two attempts, for the reason in [`Progress::pause`].
    Waiting,
    /// The job has ended.
    Ended,
}

/// A snapshot of progress.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Progress {
    /// The current phase.
    pub phase: JobPhase,
    /// The current protocol step (not a training step), as text for display.
    pub step: String,
    /// Why no round runs. `None` during a key agreement or a round, after the end, and in progress stored by older
    /// versions.
    #[serde(default, deserialize_with = "ignore_unknown", skip_serializing_if = "Option::is_none")]
    pub pause: Option<PauseReason>,
    /// When a time limit passed and the job was held, in Unix seconds. The value stays the same for one stoppage, even
    /// while a round that keeps failing is tried again; [`Self::is_held`] tells whether the job stands still now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_since: Option<i64>,
    /// The number of certified rounds.
    pub round: u32,
    /// The total number of planned rounds.
    pub rounds: u32,
    /// Attempt of the running round, from 0.
    pub attempt: u16,
    /// Agencies that the current step is waiting for.
    pub waiting_for: Vec<String>,
    /// Agencies whose nodes are not connected.
    pub missing: Vec<String>,
    /// The agencies whose weight the job lacks, if it could go on without them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missing_weight: Option<MissingWeight>,
    /// Agencies that were sent the job offer and have not answered.
    #[serde(default)]
    pub asked: Vec<String>,
    /// Agencies that are connected and take no part at the moment, each with the reason.
    #[serde(default)]
    pub sits_out: BTreeMap<String, String>,
    /// Agencies that have deferred the job, for example to await approval, each with the reason. `None` in progress
    /// stored by older versions, which list them only in `step`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deferrals: Option<Vec<AgencyRefusal>>,
    /// Survivors of the last certified round.
    pub survivors_last: Vec<String>,
    /// The mean duration of the recent rounds; see [`Pace`](crate::Pace).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round_millis: Option<u64>,
    /// The agency for which the recent rounds have mostly waited, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slowest: Option<String>,
    /// Whether the rounds have waited for that agency's transfers more than for its computing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub slowest_is_link: bool,
    /// Whether the current step moves vectors. Only [`Pace`](crate::Pace) reads this.
    #[serde(skip)]
    pub is_transferring: bool,
    /// For each agency whose vector is missing from certified rounds, the number of those rounds.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub missed_rounds: BTreeMap<String, u32>,
}

/// The agencies without which a job has too little of its weight, or no labels for a target.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct MissingWeight {
    /// Their names.
    pub agencies: Vec<String>,
    /// The share of the weight that the other agencies have, from 0 to 1.
    pub available_share: f64,
    /// The share that a round needs.
    pub required_share: f64,
    /// The targets that none of the other agencies offers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub targets: Vec<String>,
}

impl fmt::Display for MissingWeight {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lacks = Vec::new();
        if self.targets.is_empty() || self.available_share < self.required_share {
            lacks.push(format!(
                "the agencies have {:.1} % of the job's weight, and a round needs {:.1} %",
                100.0 * self.available_share,
                100.0 * self.required_share
            ));
        }
        if !self.targets.is_empty() {
            let targets = tributary_job::spec::printable(&self.targets.join(", "));
            lacks.push(format!("no agency offers labels for {targets}"));
        }
        write!(f, "without {}, {}", self.agencies.join(", "), lacks.join("; "))
    }
}

impl Progress {
    /// Whether the job is held: a user has asked for it, or a time limit has passed and the job still waits for agencies.
    pub fn is_held(&self) -> bool {
        is_held(self.pause.as_ref(), self.held_since)
    }
}

/// See [`Progress::is_held`].
pub(crate) fn is_held(pause: Option<&PauseReason>, held_since: Option<i64>) -> bool {
    match pause {
        Some(
            PauseReason::Held
            | PauseReason::EmptyRounds
            | PauseReason::Dropouts
            | PauseReason::RecordCount
            | PauseReason::MisreadRows
            | PauseReason::CutAnswers,
        ) => true,
        Some(
            PauseReason::NotAccepted { .. }
            | PauseReason::AgenciesBusy { .. }
            | PauseReason::TooFewAgencies { .. }
            | PauseReason::NextAttempt,
        ) => held_since.is_some(),
        _ => false,
    }
}
