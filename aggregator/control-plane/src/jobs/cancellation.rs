//! Cancels a waiting or running job.

use std::time::{Duration, Instant};

use tributary_coordinator::record::KIND_END;
use tributary_daemon::process::ErrorCode;
use tributary_store::{Commit, JobState, Store, StoreError};
use tributary_transport::Member;
use tributary_wire::reasons::{EndReason, stored};

use crate::audit::{Actor, AuditEvent};
use crate::error::OperationError;
use crate::jobs::job_names::resolve_job;
use crate::jobs::reasons;
use crate::jobs::status::JobStatus;
use crate::view::View;

/// The longest wait for the end of a job's log. It never ends if no process runs the job.
const MAX_END_WAIT: Duration = Duration::from_secs(5);

/// Interval for reading the job's log during that wait.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Cancels a waiting or running job. `who` names the user or cause in the job's end reason. If `required_owner` is set,
/// that member must have submitted the job.
///
/// # Errors
/// [`OperationError::Refused`] if the job has ended, and [`OperationError::Denied`] if it is not `required_owner`'s.
pub async fn cancel(
    store: &Store,
    id: &str,
    who: &str,
    required_owner: Option<&Member>,
    actor: &Actor,
) -> Result<(), OperationError> {
    let job = resolve_job(&View::for_caller(store, required_owner), id).await?;
    let id = job.id.as_str();
    if required_owner.is_some_and(|member| job.submitter != member.to_string()) {
        return Err(OperationError::Denied(
            ErrorCode::NotAuthorised,
            format!(
                "job {id} was submitted by {}; ask them or an operator to cancel it",
                job.submitter
            ),
        ));
    }
    if matches!(job.state, JobState::Done | JobState::Failed) {
        let problem = format!(
            "job {} has already ended ({})",
            job.id,
            JobStatus::from_job(&job).state_word()
        );
        return Err(OperationError::Refused(problem));
    }
    let state = Some((JobState::Failed, stored::cancellation_text(who)));
    let reason_code = reasons::encode(&EndReason::Cancelled);
    store.commit(&job.id, &Commit { state, reason_code, ..Commit::default() }).await?;
    tracing::info!(job = %id, %who, "job cancelled");
    Ok(actor.log_event(store, AuditEvent::JobCancelled { job: job.id.clone() }).await?)
}

/// Cancels a job, and waits until its model is final, so that the user can continue or export it at once.
///
/// # Errors
/// As for [`cancel`].
pub async fn cancel_and_wait(
    store: &Store,
    id: &str,
    who: &str,
    required_owner: Option<&Member>,
    actor: &Actor,
) -> Result<(), OperationError> {
    let job = resolve_job(&View::for_caller(store, required_owner), id).await?;
    cancel(store, &job.id, who, required_owner, actor).await?;
    if !job.is_known_query() {
        wait_for_last_round(store, &job.id).await?;
    }
    Ok(())
}

/// Waits until a cancelled job's model is final. Its task may certify rounds until it sees the cancellation.
pub(crate) async fn wait_for_last_round(store: &Store, id: &str) -> Result<(), StoreError> {
    let deadline = Instant::now() + MAX_END_WAIT;
    loop {
        let length = store.job_log_length(id).await?;
        let line = store.job_log_range(id, length.saturating_sub(1)..length).await?.concat();
        let is_open = serde_json::from_str::<serde_json::Value>(&line)
            .is_ok_and(|entry| entry.get("kind").is_some_and(|kind| kind != KIND_END));
        if !is_open || Instant::now() >= deadline {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tributary_secagg::Identity;

    use super::*;
    use crate::view::LOCAL;

    const JOB: &str = include_str!("../../../../simulations/scenarios/toy-job.toml");

    #[tokio::test]
    async fn job_is_resolved_by_a_unique_hash_prefix() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        // Two of the jobs share a manifest, and therefore a hash.
        for (id, manifest) in [("toy-1", "one"), ("toy-2", "two"), ("toy-3", "two")] {
            store.submit(id, "toy", JOB, LOCAL, 1, None).await.unwrap();
            let manifest = Some(manifest.to_owned());
            store.commit(id, &Commit { manifest, ..Commit::default() }).await.unwrap();
        }
        store.submit("toy-4", "toy", JOB, LOCAL, 1, None).await.unwrap();
        let hash = |text: &[u8]| tributary_job::JobHash::from_canonical(text).to_string();
        let (unique_hash, shared_hash) = (hash(b"one"), hash(b"two"));
        // A hash prefix needs at least 8 digits.
        for name in ["toy-1", &unique_hash, &unique_hash[..12], &unique_hash[..8].to_uppercase()] {
            assert_eq!(
                resolve_job(&View::unrestricted(&store), name).await.unwrap().id,
                "toy-1",
                "{name}"
            );
        }
        for (name, expected_text) in [
            (&unique_hash[..7], "no job"),
            ("toy-", "no job"),
            (&shared_hash[..12], "give more digits"),
        ] {
            let error =
                resolve_job(&View::unrestricted(&store), name).await.unwrap_err().to_string();
            assert!(error.contains(expected_text), "{error}");
        }

        let actor = Actor::new(Arc::new(Identity::generate().unwrap()), "test");
        cancel(&store, &unique_hash[..12], "ada", None, &actor).await.unwrap();
        assert_eq!(store.job("toy-1").await.unwrap().unwrap().state, JobState::Failed);
    }

    #[tokio::test]
    async fn cancellation_returns_after_the_jobs_task_has_ended_its_log() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        store.submit("toy-1", "toy", JOB, LOCAL, 1, None).await.unwrap();
        let append = async |number: u64, kind: &str| {
            let log_entries = vec![(number, serde_json::json!({ "kind": kind }).to_string())];
            store.commit("toy-1", &Commit { log_entries, ..Commit::default() }).await.unwrap();
        };
        append(0, "round").await;
        let actor = Actor::new(Arc::new(Identity::generate().unwrap()), "test");
        let user = async {
            cancel_and_wait(&store, "toy-1", "ada", None, &actor).await.unwrap();
            assert_eq!(store.job_log_length("toy-1").await.unwrap(), 3);
        };
        let task = async {
            for (number, kind) in [(1, "round"), (2, KIND_END)] {
                tokio::time::sleep(2 * POLL_INTERVAL).await;
                append(number, kind).await;
            }
        };
        tokio::join!(user, task);
    }
}
