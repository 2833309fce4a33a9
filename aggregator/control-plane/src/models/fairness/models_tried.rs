//! Counts the models that were trained before one passed the fairness gate, because with enough tries one passes by
//! chance.

use crate::jobs::StoredJob;
use tributary_job::JobSpec;
use tributary_store::{Store, StoreError};

/// Counts the jobs that were submitted before the job `id`, have started, and specify a fairness evaluation on the same
/// label and dataset as `spec`. Jobs of other projects are excluded, because every viewer of this job sees the count.
///
/// # Errors
/// From the store.
pub(super) async fn count_earlier_jobs(
    store: &Store,
    id: &str,
    spec: &JobSpec,
) -> Result<u32, StoreError> {
    let is_comparable_spec = |other: &JobSpec| {
        let same_target = other.dataset == spec.dataset && other.data.label == spec.data.label;
        let is_visible = other.project.is_none() || other.project == spec.project;
        same_target && is_visible && other.fairness.is_some()
    };
    let is_comparable_job =
        |job: &&StoredJob| job.manifest.is_some() && job.spec().is_ok_and(is_comparable_spec);
    let submitted_at = store.job(id).await?.map_or(i64::MAX, |job| job.submitted_at);
    let is_earlier = |job: &&StoredJob| (job.submitted_at, job.id.as_str()) < (submitted_at, id);
    let jobs: Vec<_> =
        store.search_jobs("fairness").await?.into_iter().map(StoredJob::new).collect();
    Ok(jobs.iter().take_while(is_earlier).filter(is_comparable_job).count() as u32)
}
