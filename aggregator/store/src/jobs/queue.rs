//! The job queue. The `arrangement` table stores manual holds, priorities and retirement (hiding a finished job from
//! lists).
//!
//! This module does not determine why a job is waiting or which agencies are connected.

use crate::Store;
use crate::model::{JobState, StoreError};
use crate::sql::{map_rows, query, query_scalar};

/// Selects unfinished jobs in queue order. The `state` condition must match the partial index `job_open`; otherwise
/// each poll reads every job.
const SELECT_QUEUE: &str =
    "SELECT job.id, job.state, coalesce(arrangement.held, 0), coalesce(arrangement.place, 0),
         job.submitter, job.submitted_at
     FROM job LEFT JOIN arrangement ON arrangement.job = job.id
     WHERE job.state IN ('waiting', 'training')
     ORDER BY coalesce(arrangement.place, 0), job.submitted_at, job.id";

pub(super) const SET_HELD: &str = "INSERT INTO arrangement (job, held)
     SELECT id, $1 FROM job WHERE id = $2 AND state IN ('waiting', 'training')
     ON CONFLICT (job) DO UPDATE SET held = excluded.held";

/// An unfinished job in the queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueuedJob {
    /// The job's identifier.
    pub id: String,
    /// Waiting or training.
    pub state: JobState,
    /// Whether a user has put the job on hold.
    pub held: bool,
    /// Whether the job was moved to the front of the queue.
    pub is_prioritised: bool,
    /// The submitter as `role/name`, or `local` for a command that was run on the aggregator's machine.
    pub submitter: String,
    /// The queue sort key: 0 by default, and negative for a job that was moved to the front. Lower values come first.
    pub position: i64,
    /// Submission time, in Unix seconds.
    pub submitted_at: i64,
}

impl Store {
    /// Returns the unfinished jobs in queue order. This is cheap enough to poll.
    pub async fn queue(&self) -> Result<Vec<QueuedJob>, StoreError> {
        let rows = query(SELECT_QUEUE).fetch_all(&self.pool).await?;
        map_rows(
            &rows,
            |(id, state, held, place, submitter, submitted_at): (_, String, _, i64, _, _)| {
                let (state, is_prioritised) = (state.parse()?, place < 0);
                Ok(QueuedJob {
                    id,
                    state,
                    held,
                    is_prioritised,
                    submitter,
                    position: place,
                    submitted_at,
                })
            },
        )
    }

    /// Puts an unfinished job on hold, or releases the hold. Returns false if no such job has this identifier.
    pub async fn hold(&self, job: &str, held: bool) -> Result<bool, StoreError> {
        let result = query(SET_HELD).bind(held).bind(job).execute(&self.pool).await?;
        Ok(result.rows_affected() > 0)
    }

    /// Puts an unfinished job on hold and detaches it from its submitter, who has lost access. Returns false if the job
    /// has ended.
    pub async fn hold_and_detach(
        &self,
        job: &str,
        submitter: &str,
        now: i64,
    ) -> Result<bool, StoreError> {
        let mut tx = self.pool.begin().await?;
        let rename =
            "UPDATE job SET submitter = $1 WHERE id = $2 AND state IN ('waiting', 'training')";
        let name = crate::access::revoked_members::detached_name(submitter, now);
        query(rename).bind(&name).bind(job).execute(&mut tx).await?;
        let held = query(SET_HELD).bind(true).bind(job).execute(&mut tx).await?;
        tx.commit().await?;
        Ok(held.rows_affected() > 0)
    }

    /// Releases a job's hold, and accepts the loss of records that showed after `round` rounds. Returns false if the job has
    /// never been held.
    pub async fn accept_loss(&self, job: &str, round: u32) -> Result<bool, StoreError> {
        let update = "UPDATE arrangement SET held = 0, accepted_loss_round = $1 WHERE job = $2";
        let result = query(update).bind(i64::from(round)).bind(job).execute(&self.pool).await?;
        Ok(result.rows_affected() > 0)
    }

    /// Returns the round of the latest [`Self::accept_loss`].
    pub async fn accepted_loss(&self, job: &str) -> Result<Option<u32>, StoreError> {
        let select = "SELECT accepted_loss_round FROM arrangement WHERE job = $1 AND accepted_loss_round IS NOT NULL";
        let round: Option<i64> = query_scalar(select).bind(job).fetch_optional(&self.pool).await?;
        Ok(round.and_then(|round| u32::try_from(round).ok()))
    }

    /// Moves a waiting job to the front of the queue. Returns false if no such job is waiting.
    pub async fn put_first(&self, job: &str) -> Result<bool, StoreError> {
        let result = query(
            "INSERT INTO arrangement (job, place)
             SELECT id, (SELECT coalesce(min(place), 0) - 1 FROM arrangement)
             FROM job WHERE id = $1 AND state = 'waiting'
             ON CONFLICT (job) DO UPDATE SET place = excluded.place",
        )
        .bind(job)
        .execute(&self.pool)
        .await?;
        Ok(result.rows_affected() > 0)
    }

    /// Hides a completed or failed job from lists without deleting anything. Returns false if there is no such finished
    /// job.
    pub async fn retire(&self, job: &str, now: i64) -> Result<bool, StoreError> {
        let result = query(
            "INSERT INTO arrangement (job, retired_at)
             SELECT id, $1 FROM job WHERE id = $2 AND state IN ('done', 'failed')
             ON CONFLICT (job) DO UPDATE SET retired_at = excluded.retired_at",
        )
        .bind(now)
        .bind(job)
        .execute(&self.pool)
        .await?;
        Ok(result.rows_affected() > 0)
    }

    /// Returns the identifiers of retired jobs.
    pub async fn retired_jobs(&self) -> Result<Vec<String>, StoreError> {
        query_scalar("SELECT job FROM arrangement WHERE retired_at IS NOT NULL")
            .fetch_all(&self.pool)
            .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Commit, Store};

    #[tokio::test]
    async fn queue_order_persists_and_only_unfinished_jobs_can_be_held() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.db");
        let store = Store::open(&path).await.unwrap();
        for (id, at) in [("a", 1), ("b", 2), ("c", 3)] {
            store.submit(id, "toy", "spec", "local", at, None).await.unwrap();
        }
        assert!(store.put_first("b").await.unwrap());
        assert!(store.put_first("c").await.unwrap());
        assert!(store.hold("a", true).await.unwrap());
        assert!(!store.retire("a", 9).await.unwrap(), "an unfinished job cannot be retired");
        for unknown in [store.hold("x", true).await, store.put_first("x").await] {
            assert!(!unknown.unwrap());
        }
        store.close().await;

        let store = Store::open(&path).await.unwrap();
        let order = async || {
            let queue = store.queue().await.unwrap();
            queue.into_iter().map(|job| (job.id, job.held)).collect::<Vec<_>>()
        };
        let job = |id: &str, held| (id.to_owned(), held);
        assert_eq!(order().await, [job("c", false), job("b", false), job("a", true)]);
        let queue = store.queue().await.unwrap();
        assert!(
            queue
                .iter()
                .all(|job| job.is_prioritised != (job.id == "a") && job.submitter == "local")
        );
        assert!(store.hold("a", false).await.unwrap());
        let state = Some((JobState::Failed, "cancelled".to_owned()));
        store.commit("c", &Commit { state, ..Commit::default() }).await.unwrap();
        assert_eq!(order().await, [job("b", false), job("a", false)]);
        assert!(!store.hold("c", true).await.unwrap(), "an ended job cannot be held");
        assert!(store.retire("c", 9).await.unwrap());
        assert_eq!(store.retired_jobs().await.unwrap(), ["c"]);
        assert!(store.job("c").await.unwrap().is_some(), "nothing is deleted");
    }

    #[tokio::test]
    async fn sql_that_reads_the_queue_uses_the_index_of_unfinished_jobs() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        let plan = query(format!("EXPLAIN QUERY PLAN {SELECT_QUEUE}"));
        let steps = plan.fetch_all(&store.pool).await.unwrap();
        let steps: Vec<String> = steps.iter().map(|step| step.try_get("detail").unwrap()).collect();
        assert!(steps.iter().any(|step| step.contains("USING INDEX job_open")), "{steps:?}");
    }
}
