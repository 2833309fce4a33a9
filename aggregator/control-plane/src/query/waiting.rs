//! What a question waits for, in words, as long as it waits.
//!
//! Reads what `aggregator job status` shows.

use std::collections::BTreeSet;
use std::time::Duration;

use tributary_store::JobState;
use tributary_wire::reasons::{AgencyRefusal, EndReason, WaitReason};
use tributary_wire::session::RefusalCode;

use crate::jobs::status::JobStatus;

/// How long nothing has to be said about what is usual.
const USUAL: Duration = Duration::from_secs(3);

/// Agencies for which a job cannot begin, and what the aggregator says of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Missing {
    /// The agencies.
    pub agencies: Vec<String>,
    /// Why.
    pub why: String,
}

impl Missing {
    /// Whom a waiting job lacks; `None` if it lacks nobody.
    pub fn of(status: &JobStatus) -> Option<Self> {
        let (agencies, why) = match status.wait_reason.as_ref()? {
            WaitReason::AgenciesMissing { agencies } => {
                (agencies, "it is not there with this dataset")
            }
            WaitReason::AgenciesOutdated { agencies } => {
                (agencies, "its software is too old for this question, and needs an update")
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

    /// Whose answer a job has waited for until its time was over, by the reason for which it ended.
    pub fn until_the_end(status: &JobStatus) -> Option<Self> {
        let Some(EndReason::NotAccepted { agencies }) = &status.end_reason else { return None };
        Some(Self::new(agencies, "it did not answer in time, or nobody there has decided about it"))
    }

    fn new(agencies: &[String], why: &str) -> Self {
        Self { agencies: agencies.to_vec(), why: why.to_owned() }
    }
}

/// What was said about a question that waits, so that nothing is said twice.
#[derive(Debug, Default)]
pub struct Words(BTreeSet<String>);

impl Words {
    /// What is new to say after so much time.
    pub fn new_lines(&mut self, status: &JobStatus, since: Duration) -> Vec<String> {
        let mut lines = people(status);
        // Who waits for a person is named already.
        if since >= USUAL && lines.is_empty() {
            lines.extend(others(status));
        }
        lines.retain(|line| self.0.insert(line.clone()));
        lines
    }
}

/// Agencies that wait for a person or for the hour.
fn people(status: &JobStatus) -> Vec<String> {
    let words = |AgencyRefusal { agency, reason: why }: &AgencyRefusal| match why.cause() {
        Some(RefusalCode::NotApproved) => {
            format!("{agency} waits for a person: a data steward there decides about the question")
        }
        Some(RefusalCode::OutsideHours) => {
            format!("{agency} answers at certain hours only ({why})")
        }
        _ => format!("{agency} waits: {why}"),
    };
    status.deferrals.iter().map(words).collect()
}

/// What else keeps it.
fn others(status: &JobStatus) -> Option<String> {
    if status.state == JobState::Waiting {
        let reason = Some(status.reason.as_str()).filter(|reason| !reason.is_empty());
        return Some(format!("waiting: {}", reason.unwrap_or("its turn comes")));
    }
    let late = if status.asked.is_empty() { &status.waiting_for } else { &status.asked };
    (!late.is_empty()).then(|| format!("waiting for {} ({})", late.join(", "), status.step))
}
