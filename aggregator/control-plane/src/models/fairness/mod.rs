//! The fairness results of stored jobs, and the fairness gate, which blocks the export of a model whose metrics differ
//! too much between groups.
//!
//! Commands, the portal and remote calls share this code. `tributary-job` computes the metrics from the certified sums,
//! and `tributary-model-files` formats them.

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
use crate::jobs::StoredJob;
use crate::models::{lineage, published_sums};
use crate::studies;
use crate::view::View;

/// Limits concurrent computations of fairness results. They are CPU-intensive, and must not starve running rounds.
static COMPUTATION_PERMITS: Semaphore = Semaphore::const_new(2);

/// Loads a job's fairness results and any waiver of its fairness gate, or returns `None` if the job has no fairness
/// evaluation. The model state may be gigabytes, so it is loaded only if attribution (each agency's estimated influence
/// on the gap between groups) needs the adaptive clip norm. Only models without hidden layers can need that clip norm.
///
/// # Errors
/// From the store.
pub async fn load_results(
    store: &Store,
    id: &str,
    job: &tributary_job::Job,
) -> Result<Option<Fairness>, StoreError> {
    if job.spec().fairness.is_none() {
        return Ok(None);
    }
    let plan = job.plan();
    let sums = published_sums::fairness_sums(store, id, plan).await?;
    let mut state = published_sums::state_without_parameters(plan, plan.rounds, &[], &sums);
    if job.attributes_by_clip_norm() {
        state.clip_factor = clip_factor(store, id, plan).await?;
    }
    let Some(results) = Fairness::from_state(job, &state) else { return Ok(None) };
    gate::with_stored_facts(store, id, job.spec(), results).await.map(Some)
}

/// Loads the factor by which adaptive clipping has changed a job's clip norm.
async fn clip_factor(store: &Store, id: &str, plan: &Plan) -> Result<Option<f64>, StoreError> {
    let Some(CertifiedState { bytes, .. }) = store.state(id).await? else { return Ok(None) };
    let state = plan.read_state(&bytes).map_err(|_| StoreError::Corrupt("state.bytes"))?;
    Ok(state.clip_factor)
}

/// Loads the fairness results if `member` may see them. Returns `None` for hidden results,
/// and while an unfinished job has not run its fairness evaluation yet.
///
/// # Errors
/// If the stored job cannot be read, or the store fails.
pub async fn results_visible_to(
    store: &Store,
    job: &StoredJob,
    member: Option<&Member>,
) -> Result<Option<Fairness>, OperationError> {
    // Return no results for a job that is archived or whose job file cannot be parsed, instead of failing, so that its
    // status can be shown. The gate still blocks the export of the job's model, because the gate reads the manifest
    // instead of the job file.
    if job.archive.is_some() || !job.spec().is_ok_and(|spec| spec.fairness.is_some()) {
        return Ok(None);
    }
    if !studies::may_have_results(&View::for_caller(store, member), job).await? {
        return Ok(None);
    }
    let results = if job.manifest.is_some() {
        // The semaphore is never closed, so this cannot fail.
        let _permit = COMPUTATION_PERMITS.acquire().await;
        match load_results(store, &job.id, &lineage::planned_job(job)?).await {
            // Omit the fairness results if a stored sum or state is missing or corrupted. The job's status reports the
            // missing or corrupted value separately.
            Err(StoreError::BadObject { .. }) => None,
            results => results?,
        }
    } else {
        Some(Fairness::default())
    };
    let is_finished = matches!(job.state, JobState::Done | JobState::Failed);
    Ok(results.filter(|results| is_finished || results.checked.is_some()))
}
