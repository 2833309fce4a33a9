//! Implements `--wait` for jobs, studies and projects: decides from a status whether the outcome is known.

use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use tributary_arguments::Wait;
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::projects;
use tributary_control_plane::studies::{AgencyDecision, ApprovalState};
use tributary_daemon::process::ErrorCode;
use tributary_daemon::waiting::{Progress, wait_until};
use tributary_messages::say;
use tributary_store::JobState;
use tributary_transport::TransportError;

use crate::client::Client;

/// How long polling retries after the aggregator has become unreachable, because jobs survive its restart.
const MAX_OUTAGE: Duration = Duration::from_secs(120);

/// The time since which calls to the aggregator have failed, if they do.
#[derive(Debug, Default)]
pub(super) struct Outage(Option<Instant>);

impl Outage {
    /// Returns the result of a call, or `None` if the call has failed and should be retried.
    ///
    /// # Errors
    /// If the failure is permanent or has lasted too long.
    pub(super) fn tolerate<T>(&mut self, result: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
        let error = match result {
            Ok(value) => {
                self.0 = None;
                return Ok(Some(value));
            }
            Err(error) => error,
        };
        let is_permanent =
            error.downcast_ref::<TransportError>().is_some_and(|e| !e.is_transient());
        if is_permanent || self.0.is_some_and(|began| began.elapsed() >= MAX_OUTAGE) {
            return Err(error);
        }
        if self.0.is_none() {
            say!("the aggregator does not answer; retrying for two minutes: {error:#}");
            self.0 = Some(Instant::now());
        }
        Ok(None)
    }
}

/// With `--wait`, waits until a job has ended, and fails unless the job is done.
pub(super) async fn for_job(client: &mut Client, job: &str, wait: Wait) -> anyhow::Result<()> {
    poll(wait, async || client.status(job).await, job_progress).await
}

/// With `--wait`, waits until every agency has decided on a study, and fails unless all have approved it.
pub(super) async fn for_study(client: &mut Client, study: &str, wait: Wait) -> anyhow::Result<()> {
    poll(
        wait,
        async || client.study(study).await,
        |status| {
            ensure!(
                !status.is_over,
                "study {} has ended: {}",
                status.short_hash(),
                status.summary()
            );
            approval_progress(status.agencies.iter(), "approved the study")
        },
    )
    .await
}

/// With `--wait`, waits until every agency has decided on a project, and fails unless all have joined it.
pub(super) async fn for_project(client: &mut Client, name: &str, wait: Wait) -> anyhow::Result<()> {
    poll(
        wait,
        async || client.projects().await,
        |all| {
            let status = projects::find_by_name(all, name)?;
            ensure!(!status.is_over, "project {name} has ended: {}", status.summary());
            let decisions = status.charters.iter().flat_map(|charter| &charter.agencies);
            approval_progress(decisions, "joined the project")
        },
    )
    .await
}

/// Fetches a status until `judge` finds an outcome. A failure of the first call, such as an unknown name, is final.
async fn poll<T>(
    wait: Wait,
    mut fetch: impl AsyncFnMut() -> anyhow::Result<T>,
    judge: impl Fn(&T) -> anyhow::Result<Progress>,
) -> anyhow::Result<()> {
    let mut outage = Outage::default();
    let mut is_first_call = true;
    wait_until(wait, async || {
        let result = fetch().await;
        let status = if std::mem::take(&mut is_first_call) {
            Some(result?)
        } else {
            outage.tolerate(result)?
        };
        match status {
            Some(status) => judge(&status),
            None => Ok(Progress::Pending("the aggregator does not answer".to_owned())),
        }
    })
    .await
}

fn job_progress(status: &JobStatus) -> anyhow::Result<Progress> {
    let JobStatus { id, reason, .. } = status;
    Ok(match status.state {
        JobState::Done => Progress::Done,
        JobState::Failed => {
            let recovery = status.recovery.as_ref().map(|way| format!(". {}", way.describe(id)));
            let code = status.error_code().unwrap_or(ErrorCode::JobFailed);
            bail!(code.error(format!("job {id} failed: {reason}{}", recovery.unwrap_or_default())))
        }
        JobState::Waiting if reason.is_empty() => Progress::Pending(format!("job {id} is queued")),
        JobState::Waiting => Progress::Pending(format!("job {id} is queued: {reason}")),
        JobState::Training => {
            Progress::Pending(format!("job {id} is at {}", status.summary().describe()))
        }
    })
}

/// Judges the agencies' decisions. `approval` completes the sentence "not all agencies have ...".
fn approval_progress<'a>(
    decisions: impl Iterator<Item = &'a AgencyDecision>,
    approval: &str,
) -> anyhow::Result<Progress> {
    let mut undecided = Vec::new();
    let mut refusals = Vec::new();
    for decision in decisions {
        if decision.standing.is_undecided() {
            undecided.push(decision.agency.as_str());
        } else if decision.standing != ApprovalState::Approved {
            refusals.push(format!("{}: {}", decision.agency, decision.describe()));
        }
    }
    if !undecided.is_empty() {
        return Ok(Progress::Pending(format!("no decision yet from {}", undecided.join(", "))));
    }
    ensure!(
        refusals.is_empty(),
        ErrorCode::Refused
            .error(format!("not all agencies have {approval}\n  {}", refusals.join("\n  ")))
    );
    Ok(Progress::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_fails_the_wait_once_all_agencies_have_decided() {
        let progress = |states: [ApprovalState; 2]| {
            let decisions = states.map(|standing| AgencyDecision {
                agency: format!("{standing:?}"),
                standing,
                until: None,
                since: None,
                message: None,
            });
            approval_progress(decisions.iter(), "approved").map_err(|error| error.to_string())
        };
        use ApprovalState::{Approved, Refused, Waits};
        assert_eq!(progress([Approved, Approved]), Ok(Progress::Done));
        assert!(
            matches!(progress([Refused, Waits]), Ok(Progress::Pending(text)) if text.ends_with("Waits"))
        );
        assert!(progress([Approved, Refused]).unwrap_err().contains("Refused: refused"));
    }
}
