//! Creates user notifications from ended jobs (done, failed or cancelled) and from agencies' decisions on studies, with
//! the same wording as the status commands.

use tributary_store::notifications::{Event, Notification};
use tributary_store::{JobState, Store, StoreError};
use tributary_wire::session::StudyAnswer;

use super::{has_access, recipient};
use crate::config::Config;
use crate::error::OperationError;
use crate::jobs::recovery::Recovery;
use crate::jobs::status::JobStatus;
use crate::studies::{self, ApprovalState};
use crate::unix_now;
use crate::view::View;

/// No mail is sent about a query that finishes within this many seconds, because its author is still waiting for it.
const QUICK_QUERY_SECONDS: i64 = 60;

/// The agency responses that decide a study: approval, refusal, or a conflict with the dataset's terms of use.
const DECISIONS: [StudyAnswer; 3] =
    [StudyAnswer::Approved, StudyAnswer::Refused, StudyAnswer::Terms];

/// Handles a batch of new events.
pub(super) async fn collect(store: &Store, config: &Config) -> Result<(), StoreError> {
    for event in store.unnotified_events().await? {
        let (Event::JobEnded { submitter, .. } | Event::StudyAnswered { submitter, .. }) = &event;
        let view = View::for_submitter(store, submitter);
        let draft = match &event {
            _ if !has_access(store, config, submitter).await? => None,
            Event::JobEnded { job, .. } => job_notification(&view, job).await?,
            Event::StudyAnswered { study, agency, answer, .. } => {
                study_notification(&view, &hex::encode(study), agency, answer).await?
            }
        };
        let notification = draft.map(|draft| {
            let at = unix_now();
            let parts = [draft.subject.as_bytes(), draft.text.as_bytes(), &at.to_be_bytes()];
            let id = tributary_secagg::hash("tributary/notification/v1", &parts).to_string();
            let mail_due = draft.mail_due && config.mail.is_some();
            Notification { id, member: recipient(submitter).to_owned(), at, mail_due, ..draft }
        });
        store.notify(&event, notification.as_ref()).await?;
    }
    Ok(())
}

async fn job_notification(view: &View, id: &str) -> Result<Option<Notification>, StoreError> {
    let Some(job) = view.job(id).await? else { return Ok(None) };
    let (status, is_query) = (JobStatus::from_job(&job), job.is_known_query());
    let noun = if is_query { "query" } else { "job" };
    // Redact the job's end reason, because it may name a job of another project.
    let reason = view.job_visibility().await?.redact(&status.reason);
    let recovery = Recovery::load(view.store(), &job).await?;
    let advice = recovery.map(|kept| format!(". {}", kept.describe(id))).unwrap_or_default();
    let (kind, outcome) = match status.state {
        JobState::Done => ("job-done", "is done".to_owned()),
        _ if status.is_cancelled() => ("job-cancelled", format!("was {reason}")),
        _ => ("job-failed", format!("has failed: {reason}")),
    };
    Ok(Some(Notification {
        kind: kind.to_owned(),
        subject: id.to_owned(),
        project: view.store().project_of(id).await?.unwrap_or_default(),
        text: format!("Your {noun} {id} {outcome}{advice}"),
        dataset: status.dataset,
        mail_due: !is_query || unix_now() - job.submitted_at > QUICK_QUERY_SECONDS,
        ..Notification::default()
    }))
}

async fn study_notification(
    view: &View,
    hash: &str,
    agency: &str,
    answer: &str,
) -> Result<Option<Notification>, StoreError> {
    if !DECISIONS.iter().any(|decision| decision.as_str() == answer) {
        return Ok(None);
    }
    let status = match studies::status(view, hash).await {
        Ok(status) if !status.is_over => status,
        Err(OperationError::Store(error)) => return Err(error),
        // The study has ended, is hidden by project isolation, or is a project's charter (the request that agencies
        // approve to join the project).
        _ => return Ok(None),
    };
    let Some(agency_decision) = status.agencies.iter().find(|one| one.agency == agency) else {
        return Ok(None);
    };
    let kind = match agency_decision.standing {
        ApprovalState::Approved => "study-approved",
        ApprovalState::Refused | ApprovalState::Terms => "study-refused",
        _ => return Ok(None),
    };
    let (short_hash, title) = (status.short_hash(), &status.study.title);
    Ok(Some(Notification {
        kind: kind.to_owned(),
        subject: hash.to_owned(),
        project: status.study.project.clone().unwrap_or_default(),
        agency: agency.to_owned(),
        dataset: status.study.dataset.clone(),
        text: format!(
            "Your study {short_hash} at {agency}: {}. The study: {title} ({})",
            agency_decision.describe(),
            status.summary()
        ),
        mail_due: true,
        ..Notification::default()
    }))
}
