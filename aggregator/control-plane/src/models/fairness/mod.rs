//! Jobs that compare groups of people: what is known of them, and whether their models may leave.
//!
//! The same for commands, pages and calls from elsewhere. What follows from the certified sums is for `tributary-job` to
//! say, and how it reads for `tributary-model-files`.

pub mod gate;
mod models_tried;
pub mod repair;
#[cfg(test)]
mod tests;

use tokio::sync::Semaphore;
use tributary_job::Plan;
use tributary_model_files::card::Fairness;
use tributary_store::{CertifiedState, JobState, Store, StoreError};
use tributary_transport::Member;

use crate::error::OperationError;
use crate::jobs::status::JobStatus;
use crate::jobs::{StoredJob, arrange, job_names, older_software};
use crate::models::{lineage, published_sums};
use crate::studies;
use crate::view::View;

/// Jobs that are looked at at a time: their plans are derived and equations solved, and rounds that run meanwhile need the
/// machine, too.
static LOOKS: Semaphore = Semaphore::const_new(2);

/// What a job has found out about groups, and who let its model out; `None` of one that compares none. The job's state, which
/// may have gigabytes, is read only where it is small and has what the sums do not say.
///
/// # Errors
/// From the store.
pub async fn of(
    store: &Store,
    id: &str,
    job: &tributary_job::Job,
) -> Result<Option<Fairness>, StoreError> {
    if job.spec().fairness.is_none() {
        return Ok(None);
    }
    let plan = job.plan();
    let sums = published_sums::fairness_sums(store, id, plan).await?;
    let mut state = published_sums::outline(plan, plan.rounds, &[], &sums);
    if job.attributes_by_clip_norm() {
        state.clip_factor = clip_factor(store, id, plan).await?;
    }
    let Some(found) = Fairness::of(job, &state) else { return Ok(None) };
    gate::with_stated(store, id, job.spec(), found).await.map(Some)
}

/// How far training has moved a job's clip norm.
async fn clip_factor(store: &Store, id: &str, plan: &Plan) -> Result<Option<f64>, StoreError> {
    let Some(CertifiedState { bytes, .. }) = store.state(id).await? else { return Ok(None) };
    let state = plan.read_state(&bytes).map_err(|_| StoreError::Corrupt("state.bytes"))?;
    Ok(state.clip_factor)
}

/// The same as far as somebody may know it: the results of a study are for whoever asked for it, as its model is. `None`
/// also as long as groups are still to be compared.
///
/// # Errors
/// If what is stored cannot be read, or from the store.
pub async fn known_to(
    store: &Store,
    job: &StoredJob,
    member: Option<&Member>,
) -> Result<Option<Fairness>, OperationError> {
    // The status of a damaged job is still shown. Its model is held back by the gate, which reads the manifest.
    if job.archive.is_some() || !job.spec().is_ok_and(|spec| spec.fairness.is_some()) {
        return Ok(None);
    }
    if let Some(member) = member {
        match studies::check_results(store, job, member).await {
            Err(OperationError::Refused(_)) => return Ok(None),
            other => other?,
        }
    }
    let found = if job.manifest.is_some() {
        // Nobody closes it: an error cannot be.
        let _turn = LOOKS.acquire().await;
        match of(store, &job.id, &lineage::planned(job)?).await {
            // The job's status names the loss.
            Err(StoreError::BadObject { .. }) => None,
            found => found?,
        }
    } else {
        Some(Fairness::default())
    };
    let is_over = matches!(job.state, JobState::Done | JobState::Failed);
    Ok(found.filter(|found| is_over || found.checked.is_some()))
}

/// Where a job stands; with what it has found out about groups and its file, once it is over.
///
/// # Errors
/// As [`named`](crate::jobs::job_names::named) and [`known_to`].
pub async fn status(
    store: &Store,
    id: &str,
    member: Option<&Member>,
) -> Result<JobStatus, OperationError> {
    let view = &View::of_caller(store, member);
    let job = job_names::named(view, id).await?;
    let mut status = arrange::status_of(view, &job).await?;
    if matches!(status.state, JobState::Done | JobState::Failed)
        && let Some(found) = known_to(store, &job, member).await?
    {
        status.fairness = serde_json::to_value(found).ok();
        status.specification = Some(older_software::specification_as_run(&job));
    }
    Ok(status)
}
