//! Ends a job that an earlier release has begun, because this release runs only its own manifest version.

use anyhow::Context as _;
use tributary_control_plane::audit::AuditEvent;
use tributary_control_plane::unix_now;
use tributary_coordinator::{ALL_CERTIFIED, Snapshot};
use tributary_job::{Job, RunnableJob};
use tributary_store::StoreError;
use tributary_wire::reasons::EndReason;

use super::effects::commit_from_update;
use super::messages::Context;
use crate::blocking;

/// Ends the stored job if it cannot run, and returns whether it did. The hub then tells the job's agencies, which release
/// their reservations.
pub(super) async fn end_if_outdated(
    context: &Context,
    row: &tributary_store::Job,
) -> anyhow::Result<bool> {
    let parsed = blocking(|| row.manifest.as_deref().map(Job::from_canonical));
    let is_outdated = |job: &Job| RunnableJob::check(job).is_err();
    let Some(job) = parsed.and_then(Result::ok).filter(is_outdated) else { return Ok(false) };
    let snapshot = serde_json::from_slice(row.snapshot.as_deref().unwrap_or_default());
    let snapshot: Snapshot = snapshot.context(StoreError::Corrupt("job.snapshot"))?;
    let (end, reason) = describe_end(row, &job, snapshot.completed);
    let (id, writer, complete) = (&row.id, &context.writer, end == EndReason::Completed);
    tracing::warn!(job = %id, %reason, "job is over");
    let update =
        snapshot.end((end, reason.clone()), job.plan().rounds, &writer.identity, unix_now())?;
    writer.commit(id, commit_from_update(update)?).await?;
    writer.audit(AuditEvent::JobEnded { job: id.clone(), complete, reason }).await?;
    Ok(true)
}

/// Returns why a job with `completed` certified rounds ends, with what its submitter can do.
fn describe_end(row: &tributary_store::Job, job: &Job, completed: u32) -> (EndReason, String) {
    let (spec, plan) = (job.spec(), job.plan());
    // Only the end of the job was not stored, and its result is paid for.
    if completed >= plan.rounds {
        return (EndReason::Completed, ALL_CERTIFIED.to_owned());
    }
    let trains = !spec.is_query() && !spec.only_evaluates();
    let to_continue = if trains && completed > plan.first_round {
        Some(&row.id)
    } else {
        row.from_job.as_ref().filter(|_| spec.continuation.is_some())
    };
    let remedy = match to_continue {
        Some(id) => format!("`tributary job continue {id}` trains the remaining rounds"),
        None => "submit it again".to_owned(),
    };
    let reason = format!(
        "the aggregator was upgraded, and cannot run a job of manifest version {}: {remedy}",
        job.manifest().version
    );
    (EndReason::AggregatorUpgraded, reason)
}
