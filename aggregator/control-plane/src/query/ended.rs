//! The outcome of waiting for a query: an answer, or the agencies that prevent one.

use std::time::Duration;

use anyhow::{Context, bail};
use tributary_store::JobState;

use super::refusals::restarted;
use super::{Missing, Refused};
use crate::jobs::status::JobStatus;

/// The time that a query waits for a newly disconnected agency before it is resubmitted without it.
pub const PATIENCE: Duration = Duration::from_secs(2);

/// The outcome of waiting for a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ended {
    /// The answer is available.
    Done,
    /// An agency refused the query.
    Refused(Refused),
    /// The query cannot start because agencies are missing.
    Missing(Missing),
    /// The query timed out before it started.
    Late(Missing),
}

impl Ended {
    /// Derives the outcome from a job's status, or returns `None` to keep waiting. `is_late` states that the caller no
    /// longer waits for missing agencies.
    ///
    /// # Errors
    /// If the job failed for a reason that omitting agencies cannot fix.
    pub fn of(status: &JobStatus, is_late: bool) -> anyhow::Result<Option<Self>> {
        match status.state {
            JobState::Done => Ok(Some(Self::Done)),
            JobState::Failed => {
                if let Some(agency) = restarted(status) {
                    bail!("no answer: {agency} restarted while the query was waiting: ask again");
                }
                let refused = Refused::of(status).map(Self::Refused);
                let late = || Missing::until_the_end(status).map(Self::Late);
                let ended = refused.or_else(late);
                ended.map(Some).with_context(|| format!("no answer: {}", status.reason))
            }
            JobState::Waiting | JobState::Training => {
                Ok(Missing::of(status).filter(|_| is_late).map(Self::Missing))
            }
        }
    }

    /// Returns the agencies that prevented an answer, with the reason, or `None` on success.
    pub fn without(&self) -> Option<(Vec<String>, String)> {
        match self {
            Self::Done => None,
            Self::Refused(refused) => Some((vec![refused.agency.clone()], refused.to_string())),
            Self::Missing(missing) | Self::Late(missing) => {
                Some((missing.agencies.clone(), missing.why.clone()))
            }
        }
    }
}
