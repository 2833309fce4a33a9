//! Access to a job's results: its answer or model, its quality and its row account. The portal, the command line and Python
//! all come through [`check_results`].

use tributary_daemon::process::ErrorCode;

use super::resolve;
use crate::error::OperationError;
use crate::jobs::StoredJob;
use crate::view::View;

/// Checks that the viewer may have the results of a job that `view` has returned.
///
/// Data stewards approve a job for the researcher who asks, so its results go only to its [`Audience`](crate::view::Audience).
/// A job that an operator submits under a researcher's study counts as that researcher's.
///
/// # Errors
/// [`OperationError::Denied`] for any other researcher, and from the store.
pub async fn check_results(view: &View, job: &StoredJob) -> Result<(), OperationError> {
    let project = view.store().project_of(&job.id).await?;
    if view.audience().includes(&job.submitter, project.as_deref()) {
        return Ok(());
    }
    if let Some(study) = job.spec().ok().and_then(|spec| spec.study.as_deref()) {
        match resolve(view, study).await {
            Ok(_) => return Ok(()),
            Err(error @ OperationError::Store(_)) => return Err(error),
            Err(_) => {}
        }
    }
    Err(OperationError::Denied(
        ErrorCode::NotAuthorised,
        format!(
            "the results of job {} go only to {}, who submitted it, and to operators and auditors: submit a job of your \
             own, or ask an operator for a project in which you share your work",
            job.id, job.submitter
        ),
    ))
}

/// Like [`check_results`], for a caller that shows the rest of a job without its results.
///
/// # Errors
/// From the store.
pub async fn may_have_results(view: &View, job: &StoredJob) -> Result<bool, OperationError> {
    match check_results(view, job).await {
        Err(OperationError::Denied(..)) => Ok(false),
        other => other.map(|()| true),
    }
}
