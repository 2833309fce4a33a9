//! Resolves an identifier or hash prefix to a job that the user may see.

use tributary_daemon::process::ErrorCode;
use tributary_job::JobHash;
use tributary_store::Job;

use crate::error::OperationError;
use crate::jobs::StoredJob;
use crate::view::View;

/// Minimum length of a hash prefix. A shorter prefix is too likely to match the wrong job.
const MIN_HASH_DIGITS: usize = 8;

/// Returns the job with this identifier.
///
/// # Errors
/// [`OperationError::Unknown`].
pub async fn find_by_id(view: &View, id: &str) -> Result<StoredJob, OperationError> {
    let unknown_job_error = || {
        OperationError::Unknown(
            ErrorCode::UnknownJob,
            format!("no job {id}; see `tributary job list`"),
        )
    };
    view.job(id).await?.ok_or_else(unknown_job_error)
}

/// Returns the job with this identifier or hash prefix. Agencies identify jobs by hash.
///
/// # Errors
/// [`OperationError::Unknown`], or [`OperationError::Invalid`] if the prefix is ambiguous.
pub async fn resolve_job(view: &View, name: &str) -> Result<StoredJob, OperationError> {
    let is_hash = name.len() >= MIN_HASH_DIGITS && name.bytes().all(|b| b.is_ascii_hexdigit());
    let unknown_job_error = match find_by_id(view, name).await {
        Err(unknown_job_error @ OperationError::Unknown(..)) if is_hash => unknown_job_error,
        other => return other,
    };
    let prefix = name.to_ascii_lowercase();
    let has_prefix = |job: &StoredJob| hash_of(job).is_some_and(|hash| hash.starts_with(&prefix));
    let mut found = view.jobs().await?.into_iter().filter(has_prefix);
    match (found.next(), found.next()) {
        (Some(job), None) => Ok(job),
        (None, _) => Err(unknown_job_error),
        (Some(_), Some(_)) => {
            let problem = format!("the hashes of several jobs begin with {name}: give more digits");
            Err(OperationError::Invalid(problem))
        }
    }
}

/// Returns the manifest hash by which agencies identify a job, in hex, or `None` if the job has no manifest yet.
pub fn hash_of(job: &Job) -> Option<String> {
    job.manifest.as_deref().map(|text| JobHash::from_canonical(text.as_bytes()).to_string())
}
