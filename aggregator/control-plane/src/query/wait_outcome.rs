//! The outcome of waiting for a query: an answer, or the agencies that prevent one.

use std::time::Duration;

use anyhow::bail;
use tributary_daemon::process::ErrorCode;
use tributary_store::JobState;

use super::refusals::restarted_agency;
use super::{MissingAgencies, QueryRefusal};
use crate::jobs::status::JobStatus;
use crate::planning::selection::OmittedAgency;

/// How long a query waits for a newly disconnected agency. After that, the query is resubmitted without the agency.
pub const RECONNECT_GRACE: Duration = Duration::from_secs(2);

/// The outcome of waiting for a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WaitOutcome {
    /// The answer is available.
    Done,
    /// An agency refused the query.
    Refused(QueryRefusal),
    /// The query cannot start because agencies are missing.
    Missing(MissingAgencies),
    /// The query timed out before it started.
    TimedOut(MissingAgencies),
}

impl WaitOutcome {
    /// Derives the outcome from a job's status, or returns `None` to keep waiting. `has_stopped_waiting` is true once the caller
    /// has stopped waiting for missing agencies.
    ///
    /// # Errors
    /// If the job failed for a reason that omitting agencies cannot fix.
    pub fn from_status(
        status: &JobStatus,
        has_stopped_waiting: bool,
    ) -> anyhow::Result<Option<Self>> {
        match status.state {
            JobState::Done => Ok(Some(Self::Done)),
            JobState::Failed => {
                if let Some(agency) = restarted_agency(status) {
                    bail!(ErrorCode::JobFailed.error(format!(
                        "no answer: {agency} restarted while the query was waiting: ask again"
                    )));
                }
                let refused = QueryRefusal::from_status(status).map(Self::Refused);
                let timed_out = || MissingAgencies::from_timeout(status).map(Self::TimedOut);
                let outcome = refused.or_else(timed_out);
                let code = status.error_code().unwrap_or(ErrorCode::JobFailed);
                Ok(Some(
                    outcome.ok_or_else(|| code.error(format!("no answer: {}", status.reason)))?,
                ))
            }
            JobState::Waiting | JobState::Training => Ok(MissingAgencies::from_status(status)
                .filter(|_| has_stopped_waiting)
                .map(Self::Missing)),
        }
    }

    /// Leaves out the agencies that prevented the answer of a query of `asked` agencies.
    pub(super) fn omissions(&self, asked: usize) -> Vec<OmittedAgency> {
        match self {
            Self::Done => Vec::new(),
            Self::Refused(refusal) => vec![refusal.to_omission(asked)],
            Self::Missing(missing) | Self::TimedOut(missing) => {
                let omit = |agency: &String| {
                    OmittedAgency::new(agency, missing.reason.as_str()).with_code(missing.code)
                };
                missing.agencies.iter().map(omit).collect()
            }
        }
    }

    /// Returns the code of the error for an outcome without an answer.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::Done => ErrorCode::Failed,
            Self::Refused(refusal) => ErrorCode::from_refusal(&refusal.reason),
            Self::Missing(missing) | Self::TimedOut(missing) => missing.code,
        }
    }

    /// Returns the agencies that prevented an answer, with the reason, or `None` on success.
    pub fn blocking_agencies(&self) -> Option<(Vec<String>, String)> {
        match self {
            Self::Done => None,
            Self::Refused(refused) => Some((vec![refused.agency.clone()], refused.to_string())),
            Self::Missing(missing) | Self::TimedOut(missing) => {
                Some((missing.agencies.clone(), missing.reason.clone()))
            }
        }
    }
}
