//! Typed reasons: why a job waits, why it ended and why an agency refused it.
//!
//! Each reason accompanies a human-readable message, in the aggregator's store and in the JSON of a job's status.
//! Programs branch on the reason and only display the message. [`stored`] parses reasons from stored messages that
//! have no code.

pub mod stored;
#[cfg(test)]
mod tests;

use std::fmt;

use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize};

use crate::session::{RefusalCode, RefusalDetail};

/// Why a job in the queue has not begun.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "code", rename_all = "kebab-case")]
pub enum WaitReason {
    /// A user has put the job on hold.
    Held,
    /// Agencies are disconnected or do not offer the job's dataset.
    AgenciesMissing {
        /// The agencies' names.
        agencies: Vec<String>,
    },
    /// Agencies must upgrade their nodes to the aggregator's release.
    AgenciesOutdated {
        /// The agencies' names.
        agencies: Vec<String>,
    },
    /// Agencies have not joined the job's project.
    ProjectNotJoined {
        /// The agencies' names.
        agencies: Vec<String>,
    },
    /// All of the job's agencies are connected, but other jobs occupy the required slots.
    NoCapacity,
    /// An input of the job, such as the model that it continues, cannot be read from the aggregator's storage.
    Damaged,
}

/// Why a started job is not currently running a round.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "code", rename_all = "kebab-case")]
pub enum PauseReason {
    /// The job is ready, but is waiting for its turn because its agencies are running another job.
    Turn,
    /// Agencies have not accepted the job yet.
    NotAccepted {
        /// The agencies' names.
        agencies: Vec<String>,
    },
    /// The listed agencies have no free job slot. All others have accepted the job.
    AgenciesBusy {
        /// The agencies' names.
        agencies: Vec<String>,
    },
    /// Fewer agencies can take part than a round needs.
    TooFewAgencies {
        /// Those of the job's agencies that currently cannot take part.
        agencies: Vec<String>,
    },
    /// A user has put the job on hold.
    Held,
    /// Too many rounds have stayed empty, and the job is held until a user resumes it.
    EmptyRounds,
    /// Several paid rounds have lost too much weight to failed uploads, and the job is held until a user resumes it.
    Dropouts,
    /// The noisy count of usable records has collapsed, and the job is held until a user resumes it.
    RecordCount,
    /// The noisy count shows that most answers exceed the context, and the job is held until a user resumes it.
    CutAnswers,
    /// The noisy count shows so many misread rows that the model would be wrong, and the job is held until a user resumes it.
    MisreadRows,
    /// Enough agencies take part, and the next attempt begins after a short delay.
    NextAttempt,
    /// The aggregator process that runs the job is stopping, or handing the job over to another process.
    Handover,
    /// The job must not continue until an operator has acted, such as after the restore of an older backup.
    Halted,
    /// The aggregator's disk, database or object store is unavailable.
    StoreUnavailable,
    /// The job's stored state cannot be read.
    Damaged,
}

impl PauseReason {
    /// Returns the `code` tag of this reason's JSON form, for use as a metric label.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Turn => "turn",
            Self::NotAccepted { .. } => "not-accepted",
            Self::AgenciesBusy { .. } => "agencies-busy",
            Self::TooFewAgencies { .. } => "too-few-agencies",
            Self::Held => "held",
            Self::EmptyRounds => "empty-rounds",
            Self::Dropouts => "dropouts",
            Self::RecordCount => "record-count",
            Self::CutAnswers => "cut-answers",
            Self::MisreadRows => "misread-rows",
            Self::NextAttempt => "next-attempt",
            Self::Handover => "handover",
            Self::Halted => "halted",
            Self::StoreUnavailable => "store-unavailable",
            Self::Damaged => "damaged",
        }
    }
}

/// Why a job has put itself on hold until a user resumes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HoldCause {
    /// See [`PauseReason::EmptyRounds`].
    EmptyRounds,
    /// See [`PauseReason::Dropouts`].
    Dropouts,
    /// See [`PauseReason::RecordCount`].
    RecordCount,
    /// See [`PauseReason::CutAnswers`].
    CutAnswers,
    /// See [`PauseReason::MisreadRows`].
    MisreadRows,
}

impl From<HoldCause> for PauseReason {
    fn from(cause: HoldCause) -> Self {
        match cause {
            HoldCause::EmptyRounds => Self::EmptyRounds,
            HoldCause::Dropouts => Self::Dropouts,
            HoldCause::RecordCount => Self::RecordCount,
            HoldCause::CutAnswers => Self::CutAnswers,
            HoldCause::MisreadRows => Self::MisreadRows,
        }
    }
}

/// Why a job ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "code", rename_all = "kebab-case")]
pub enum EndReason {
    /// The job produced its result.
    Completed,
    /// A user cancelled the job, closed the job's project, or removed the job's submitter from the project.
    Cancelled,
    /// An agency refused the job before the first round.
    Refused(AgencyRefusal),
    /// Agencies did not accept the job before the deadline.
    NotAccepted {
        /// The agencies' names.
        agencies: Vec<String>,
    },
    /// Too few agencies reconnected before the deadline.
    AgenciesLost {
        /// The agencies that were not connected.
        agencies: Vec<String>,
    },
    /// The job was unfinished when the aggregator was upgraded to another manifest version.
    AggregatorUpgraded,
    /// Any other failure, which only the accompanying message describes.
    Other,
}

/// A node's reason for not accepting a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusalReason {
    /// The node's refusal code, or `None` if it is unknown to this version or cannot be parsed from an older version's
    /// message.
    #[serde(rename = "refusal", default, deserialize_with = "ignore_unknown")]
    pub code: Option<RefusalCode>,
    /// The special case of that code, if any.
    #[serde(default, deserialize_with = "ignore_unknown", skip_serializing_if = "Option::is_none")]
    pub detail: Option<RefusalDetail>,
    /// The message for display. Any numbers in it are public, such as policy limits.
    pub text: String,
}

/// A refusal and the agency that sent it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgencyRefusal {
    /// The agency's name.
    pub agency: String,
    /// The reason that the agency's node gave.
    #[serde(flatten)]
    pub reason: RefusalReason,
}

impl RefusalReason {
    /// Returns the code if it describes the cause, and `None` if the detail [replaces
    /// it](RefusalDetail::replaces_code).
    pub fn cause(&self) -> Option<RefusalCode> {
        self.code.filter(|_| !self.detail.is_some_and(RefusalDetail::replaces_code))
    }
}

impl fmt::Display for RefusalReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Deserialises an optional reason, and treats an unknown one from newer software as absent. Use it with serde's
/// `deserialize_with`.
///
/// # Errors
/// Only if the input itself is malformed.
pub fn ignore_unknown<'de, D, T>(deserializer: D) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Parsed<T> {
        Known(T),
        Unknown(IgnoredAny),
    }

    Ok(match Parsed::deserialize(deserializer)? {
        Parsed::Known(value) => Some(value),
        Parsed::Unknown(_) => None,
    })
}
