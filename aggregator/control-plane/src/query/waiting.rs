//! Progress messages for a waiting query, derived from its job status.

use std::collections::BTreeSet;
use std::time::Duration;

use tributary_daemon::process::ErrorCode;
use tributary_store::JobState;
use tributary_wire::reasons::{AgencyRefusal, EndReason, WaitReason};
use tributary_wire::session::RefusalCode;

use crate::jobs::status::JobStatus;

/// Length of the initial part of a wait, during which only deferrals by agencies are reported.
const QUIET_PERIOD: Duration = Duration::from_secs(3);

/// The agencies that prevent a job from starting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MissingAgencies {
    /// The agencies.
    pub agencies: Vec<String>,
    /// The reason, for display.
    pub reason: String,
    /// The code of the error if the job cannot do without them.
    pub code: ErrorCode,
}

impl MissingAgencies {
    /// Returns the agencies that a job is waiting for because they are disconnected, do not offer the dataset or run
    /// outdated software.
    pub fn from_status(status: &JobStatus) -> Option<Self> {
        let (agencies, why) = match status.wait_reason.as_ref()? {
            WaitReason::AgenciesMissing { agencies } => {
                (agencies, "it is not connected, or does not offer this dataset")
            }
            WaitReason::AgenciesOutdated { agencies } => {
                (agencies, "its software is too old for this query, and needs an update")
            }
            WaitReason::Held
            | WaitReason::ProjectNotJoined { .. }
            | WaitReason::NoCapacity
            | WaitReason::Damaged => {
                return None;
            }
        };
        Some(Self::new(agencies, why))
    }

    /// Returns the agencies that did not accept a job before the deadline for accepting it, if the job ended for that
    /// reason.
    pub fn from_timeout(status: &JobStatus) -> Option<Self> {
        let Some(EndReason::NotAccepted { agencies }) = &status.end_reason else { return None };
        let why = if agencies.iter().all(|agency| status.missing.contains(agency)) {
            "its node has disconnected"
        } else {
            "it did not answer in time, or its data steward has not reviewed the query"
        };
        Some(Self { code: status.error_code()?, ..Self::new(agencies, why) })
    }

    fn new(agencies: &[String], why: &str) -> Self {
        Self {
            agencies: agencies.to_vec(),
            reason: why.to_owned(),
            code: ErrorCode::TooFewAgencies,
        }
    }
}

/// The progress lines reported so far, so that none is repeated.
#[derive(Debug, Default)]
pub struct ProgressMessages(BTreeSet<String>);

impl ProgressMessages {
    /// Returns the lines that have not been reported yet, after a wait of `elapsed`.
    pub fn new_lines(&mut self, status: &JobStatus, elapsed: Duration) -> Vec<String> {
        let mut lines = describe_deferrals(status);
        // Deferrals already explain the wait.
        if elapsed >= QUIET_PERIOD && lines.is_empty() {
            lines.extend(describe_other_wait(status));
        }
        if elapsed >= QUIET_PERIOD && status.state == JobState::Training {
            let describe = |agency: &String| format!("{agency} is not connected");
            lines.extend(status.missing.iter().map(describe));
        }
        lines.retain(|line| self.0.insert(line.clone()));
        lines
    }
}

/// Describes each agency that defers the query, for example until a steward approves it or until the agency's operating
/// hours begin.
fn describe_deferrals(status: &JobStatus) -> Vec<String> {
    let describe = |AgencyRefusal { agency, reason: why }: &AgencyRefusal| match why.cause() {
        Some(RefusalCode::NotApproved) => {
            format!("{agency} is waiting for approval: its data steward must review the query")
        }
        Some(RefusalCode::OutsideHours) => {
            format!("{agency} accepts queries only during certain hours ({why})")
        }
        _ => format!("{agency} has deferred the query: {why}"),
    };
    status.deferrals.iter().map(describe).collect()
}

/// Describes any other cause of the wait.
fn describe_other_wait(status: &JobStatus) -> Option<String> {
    if status.state == JobState::Waiting {
        let reason = Some(status.reason.as_str()).filter(|reason| !reason.is_empty());
        return Some(format!("waiting: {}", reason.unwrap_or("in the queue")));
    }
    let pending_agencies =
        if status.asked.is_empty() { &status.waiting_for } else { &status.asked };
    (!pending_agencies.is_empty())
        .then(|| format!("waiting for {} ({})", pending_agencies.join(", "), status.step))
}
