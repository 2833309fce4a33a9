//! A job's status together with its results: its version, fairness, the row account and their warnings.

use tributary_store::{JobState, Store};
use tributary_transport::Member;

use crate::error::OperationError;
use crate::jobs::queue;
use crate::jobs::recovery::Recovery;
use crate::jobs::status::{JobStatus, ListedModel};
use crate::models::fairness::results_visible_to;
use crate::models::lineage::table_versions::TableVersions;
use crate::models::{lineage, published_sums};
use crate::studies;
use crate::view::View;

/// Returns a job's status, with its results if `member` may have them. For a completed or failed job with fairness results,
/// these include the job file.
///
/// # Errors
/// As [`resolve_job`](crate::jobs::job_names::resolve_job) and [`results_visible_to`].
pub async fn status(
    store: &Store,
    id: &str,
    member: Option<&Member>,
) -> Result<JobStatus, OperationError> {
    let view = &View::for_caller(store, member);
    let job = super::releases::resolve_job(view, id).await?;
    let mut status = queue::status_of(view, &job).await?;
    if matches!(status.state, JobState::Done | JobState::Failed) && !job.is_known_query() {
        let listed =
            Box::pin(super::releases::list(view, member, &job.id)).await.unwrap_or_default();
        status.release = listed.into_iter().next().map(|release| ListedModel {
            model: release.address(),
            state: release.state().to_owned(),
            description: release.describe_state(),
            quality: release.quality,
        });
    }
    if !studies::may_have_results(view, &job).await? {
        return Ok(status);
    }
    status.recovery = Recovery::load(store, &job).await?.map(|kept| kept.for_viewer(&job, member));
    if matches!(status.state, JobState::Done | JobState::Failed)
        && let Some(results) = results_visible_to(store, &job, member).await?
    {
        status.fairness = serde_json::to_value(results).ok();
        status.specification = Some(job.specification.clone());
    }
    if !matches!(status.state, JobState::Waiting | JobState::Training)
        && let Ok(spec) = job.spec()
    {
        status.outputs_hash = spec.data.label.outputs_hash();
        status.split = spec
            .evaluation
            .map(|_| crate::jobs::status::Split { key_column: spec.data.key_column.clone() });
    }
    // Deriving a plan takes too long for a status that clients poll, so a running job shows its rows only in the portal.
    if matches!(status.state, JobState::Done | JobState::Failed)
        && job.spec().is_ok_and(|spec| spec.counts_rows() || spec.training.recount.is_some())
        && let Some(Ok(planned)) = job.manifest.as_deref().map(tributary_job::Job::from_canonical)
        // The status must remain readable if the sum is lost or archived.
        && let Ok(rows) = published_sums::counted_rows(store, &job.id, &planned).await
    {
        status.row_note = rows.account.as_ref().and(planned.row_account_note()).map(str::to_owned);
        (status.row_account, status.row_warnings) = (rows.account, rows.warnings);
        let clipping = published_sums::mean_warning(store, &job.id, &planned).await;
        status.row_warnings.extend(clipping.ok().flatten());
    }
    if status.state == JobState::Done
        && let Ok(spec) = job.spec()
    {
        status.row_note = spec.uncounted_rows_note().map(str::to_owned).or(status.row_note);
        status.row_warnings.extend(spec.first_rows_warning());
        if spec.scores_start() {
            let card = super::export::card(store, &job).await.ok();
            status.worse_than_start = card.and_then(|card| card.worse_than_start());
        }
    }
    if matches!(status.state, JobState::Done | JobState::Failed) {
        // The status must remain readable if the job's records are archived.
        let withheld = lineage::sources::withheld_warnings(store, &job).await;
        status.row_warnings.extend(withheld.unwrap_or_default());
        let manifest = job.manifest.as_deref().filter(|_| !job.is_known_query());
        if let Some(Ok(manifest)) = manifest.map(tributary_job::Manifest::from_canonical) {
            let share = lineage::mean_weight_share(store, &job.id, &manifest).await;
            status.mean_weight_share = share.ok().flatten();
            let missing = lineage::missing_targets_warning(store, &job.id, &manifest).await;
            status.row_warnings.extend(missing.ok().flatten());
        }
    }
    if status.state == JobState::Done
        && job.spec().is_ok_and(|spec| spec.data.label.has_targets())
        && let Some(Ok(planned)) = job.manifest.as_deref().map(tributary_job::Job::from_canonical)
        && let Ok(sources) = lineage::sources::load_statements(store, &job.id).await
        && let Ok(Some(tasks)) = published_sums::tasks(store, &job.id, &planned, &sources).await
    {
        status.tasks = tasks.lines();
    }
    if status.state == JobState::Done {
        let versions = TableVersions::load(store, &job.id).await;
        status.tables_hash = versions.ok().and_then(|versions| versions.digest());
    }
    Ok(status)
}
