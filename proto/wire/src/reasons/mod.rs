//! Typed reasons: why a job waits, why it ended and why an agency refused it.
//!
//! Each travels beside a sentence for people, in the aggregator's store and in the JSON of a job's status. Programs branch
//! on the reason and only display the sentence. [`released`] derives reasons where there is only a sentence.

pub mod released;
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
    /// Agencies are not connected with the job's dataset.
    AgenciesMissing {
        /// The agencies' names.
        agencies: Vec<String>,
    },
    /// Agencies run software that is too old for the job.
    AgenciesOutdated {
        /// The agencies' names.
        agencies: Vec<String>,
    },
    /// Agencies have not joined the job's project.
    ProjectNotJoined {
        /// The agencies' names.
        agencies: Vec<String>,
    },
    /// All agencies are connected, but other jobs occupy the required slots.
    NoCapacity,
    /// An input of the job, such as the model that it continues, cannot be read from the aggregator's state.
    Damaged,
}

/// Why a job that has begun runs no round at the moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "code", rename_all = "kebab-case")]
pub enum PauseReason {
    /// The job is ready, but another job has the turn at its agencies.
    Turn,
    /// Agencies have not accepted it yet.
    NotAccepted {
        /// The agencies' names.
        agencies: Vec<String>,
    },
    /// All other agencies have accepted the job, and these have no free slot.
    AgenciesBusy {
        /// The agencies' names.
        agencies: Vec<String>,
    },
    /// Fewer agencies can take part than a round needs.
    TooFewAgencies {
        /// The agencies that take no part.
        agencies: Vec<String>,
    },
    /// Enough agencies take part, and the next attempt begins after a short delay.
    NextAttempt,
    /// The process that runs it is stopping, or handing it over to another one.
    Handover,
    /// The job must not continue until an operator has acted, such as after the restore of an older backup.
    Halted,
    /// The aggregator's disk, database or object store is unavailable.
    StoreUnavailable,
    /// Its stored state cannot be read.
    Damaged,
}

impl PauseReason {
    /// The value of `code` in its JSON, for labels of metrics.
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Turn => "turn",
            Self::NotAccepted { .. } => "not-accepted",
            Self::AgenciesBusy { .. } => "agencies-busy",
            Self::TooFewAgencies { .. } => "too-few-agencies",
            Self::NextAttempt => "next-attempt",
            Self::Handover => "handover",
            Self::Halted => "halted",
            Self::StoreUnavailable => "store-unavailable",
            Self::Damaged => "damaged",
        }
    }
}

/// Why a job ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "code", rename_all = "kebab-case")]
pub enum EndReason {
    /// The job produced its result.
    Completed,
    /// A user cancelled the job, closed its project or removed its submitter from the project.
    Cancelled,
    /// An agency refused it before the first round.
    Refused(AgencyRefusal),
    /// Agencies did not accept it before the deadline.
    NotAccepted {
        /// The agencies' names.
        agencies: Vec<String>,
    },
    /// Too few agencies came back before the deadline.
    AgenciesLost {
        /// The agencies that were not connected.
        agencies: Vec<String>,
    },
    /// Any other failure, which only the sentence describes.
    Other,
}

/// A node's reason for not accepting a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusalReason {
    /// The node's code; `None` if this software does not know it or an old sentence does not name it.
    #[serde(rename = "refusal", default, deserialize_with = "ignore_unknown")]
    pub code: Option<RefusalCode>,
    /// The special case of that code, if any.
    #[serde(default, deserialize_with = "ignore_unknown", skip_serializing_if = "Option::is_none")]
    pub detail: Option<RefusalDetail>,
    /// The message for display, with the node's public numbers.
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
    /// The code, unless the detail [replaces it](RefusalDetail::replaces_code).
    pub fn cause(&self) -> Option<RefusalCode> {
        self.code.filter(|_| !self.detail.is_some_and(RefusalDetail::replaces_code))
    }
}

impl fmt::Display for RefusalReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// Reads an optional reason and treats one that only newer software knows as absent. For `deserialize_with`.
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
