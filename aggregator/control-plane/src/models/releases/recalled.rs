//! Refuses the use of a recalled model, and of every model that builds on it.

use std::collections::BTreeSet;

use tributary_daemon::process::ErrorCode;
use tributary_job::{Job, JobSpec};
use tributary_store::Store;

use super::registry::Registry;
use crate::error::OperationError;

/// Checks that no recalled model is among the weights of `job`, or among the bases and the compared model of `next`.
///
/// # Errors
/// [`OperationError::Denied`] with the reason for the recall, and from the store.
pub async fn check_not_recalled(
    store: &Store,
    job: Option<&Job>,
    next: Option<&JobSpec>,
) -> Result<(), OperationError> {
    let registry = Registry::load(store).await?;
    let mut hashes: BTreeSet<String> = job.map(find_earlier_jobs).unwrap_or_default();
    hashes.extend(job.map(|job| job.hash().to_string()));
    hashes
        .extend(next.iter().flat_map(|spec| &spec.base_stages).map(|stage| stage.job_hash.clone()));
    hashes.extend(next.and_then(|spec| spec.compared_with.as_ref()).map(|other| other.job.clone()));
    let Some(release) = registry.find_recalled(&hashes) else { return Ok(()) };
    Err(OperationError::Denied(
        ErrorCode::ModelRecalled,
        format!(
            "choose another model from `tributary model list`: {} is {}",
            release.address(),
            release.describe_state()
        ),
    ))
}

/// Returns the hashes of the jobs that, according to its manifest, a job's weights come from.
pub(super) fn find_earlier_jobs(job: &Job) -> BTreeSet<String> {
    let continued = job.manifest().start.as_ref().map(|start| start.job.clone());
    job.earlier_stages().into_iter().map(|stage| stage.job_hash).chain(continued).collect()
}
