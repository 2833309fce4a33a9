//! Closes a study early, so that no new job can use it.

use tributary_daemon::process::ErrorCode;
use tributary_messages::{Diagnostic, note};
use tributary_store::{JobState, Store};

use super::{StudyStatus, is_operator, status};
use crate::audit::{Actor, AuditEvent};
use crate::error::OperationError;
use crate::unix_now;
use crate::view::View;

/// Closes one of `submitter`'s studies, or any study if `submitter` is an operator. Returns the study's status from
/// before the closure, with notes for the user.
///
/// # Errors
/// [`OperationError::Refused`] if the study has ended, [`OperationError::Denied`] if it belongs to another user, and
/// any error of [`status`].
pub async fn close(
    store: &Store,
    hash: &str,
    submitter: &str,
    actor: &Actor,
) -> Result<(StudyStatus, Vec<Diagnostic>), OperationError> {
    let view = &View::for_submitter(store, submitter);
    let study = status(view, hash).await?;
    let short_hash = study.short_hash();
    if study.submitter != submitter && !is_operator(submitter) {
        let problem =
            format!("study {short_hash} belongs to {}: ask that user to close it", study.submitter);
        return Err(OperationError::Denied(ErrorCode::NotAuthorised, problem));
    }
    if study.is_over {
        let problem = format!("study {short_hash} has already ended: {}", study.summary());
        return Err(OperationError::Refused(problem));
    }
    let mut bytes = [0; 32];
    hex::decode_to_slice(&study.hash, &mut bytes)
        .map_err(|_| OperationError::Invalid(format!("not a study hash: {}", study.hash)))?;
    if store.close_study(&bytes, unix_now()).await? {
        tracing::info!(study = %study.hash, %submitter, "study closed");
        actor.log_event(store, AuditEvent::AccessClosed { study: study.hash.clone() }).await?;
    }
    let mut notes = Vec::new();
    let open = open_jobs(view, &study.hash).await?;
    if !open.is_empty() {
        let open = open.join(", ");
        notes.push(note!(
            "study",
            "these jobs of the study continue: {open}; `tributary job cancel` ends them"
        ));
    }
    Ok((study, notes))
}

/// Returns the identifiers of a study's waiting and running jobs.
async fn open_jobs(view: &View, hash: &str) -> Result<Vec<String>, OperationError> {
    let mut open = view.jobs_containing(hash).await?;
    open.retain(|job| {
        let is_open = matches!(job.state, JobState::Waiting | JobState::Training);
        is_open && job.spec().is_ok_and(|spec| spec.study.as_deref() == Some(hash))
    });
    Ok(open.iter().map(|job| job.id.clone()).collect())
}
