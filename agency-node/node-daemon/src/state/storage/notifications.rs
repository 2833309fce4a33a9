//! Tracks which approval requests need a data steward's decision (the `asked` column), and for which of them the hook,
//! the configured command that notifies stewards, has run (the `told` column).

use std::collections::BTreeSet;

use hex::FromHex as _;
use tributary_wire::limits::MAX_WAITING_JOBS;

use super::{Storage, StorageError};

impl Storage {
    /// Marks a job or study (hex hash) as needing a steward's decision, and returns whether it was unmarked before. A
    /// decision clears the mark, so this returns `true` again after an approval expires, and the hook runs again.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn mark_steward_asked(&self, hash: &str) -> Result<bool, StorageError> {
        let job = "UPDATE request SET asked = 1, told = 0 WHERE job = ? AND asked = 0";
        let study = "UPDATE study SET asked = 1, told = 0 WHERE hash = ? AND asked = 0";
        self.update_job_or_study([job, study], hash).await
    }

    /// Marks a job or study (hex hash) as needing no decision, and returns whether that is a change.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn mark_steward_not_asked(&self, hash: &str) -> Result<bool, StorageError> {
        let job = "UPDATE request SET asked = 0 WHERE job = ? AND asked = 1";
        let study = "UPDATE study SET asked = 0 WHERE hash = ? AND asked = 1";
        self.update_job_or_study([job, study], hash).await
    }

    /// Runs both `updates` (one for jobs, one for studies) with this hash as their parameter, and returns whether a row
    /// changed.
    async fn update_job_or_study(
        &self,
        updates: [&'static str; 2],
        hash: &str,
    ) -> Result<bool, StorageError> {
        let mut has_changed = false;
        for update in updates {
            let result = sqlx::query(update).bind(hash).execute(&self.pool).await?;
            has_changed |= result.rows_affected() > 0;
        }
        Ok(has_changed)
    }

    /// Hashes of the jobs and studies that wait for a data steward.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn waiting_for_steward(&self) -> Result<Vec<String>, StorageError> {
        let select = "SELECT job FROM request WHERE asked = 1 AND outcome IS NULL \
                      UNION ALL SELECT hash FROM waiting_study";
        Ok(sqlx::query_scalar(select).fetch_all(&self.pool).await?)
    }

    /// Returns the hash and manifest of each job that waits for a data steward and for which the hook has not run,
    /// oldest first.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn jobs_not_notified(&self) -> Result<Vec<(String, String)>, StorageError> {
        let select = "SELECT job, manifest FROM request WHERE asked = 1 AND told = 0 AND outcome IS NULL \
                      ORDER BY first_seen, job";
        Ok(sqlx::query_as(select).fetch_all(&self.pool).await?)
    }

    /// Records that the hook has run for a job or study.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn mark_notified(&self, hash: &str) -> Result<(), StorageError> {
        let job = "UPDATE request SET told = 1 WHERE job = ?";
        let study = "UPDATE study SET told = 1 WHERE hash = ?";
        self.update_job_or_study([job, study], hash).await.map(drop)
    }

    /// How many jobs wait for a data steward.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn count_pending_jobs(&self) -> Result<u64, StorageError> {
        let select = "SELECT count(*) FROM request WHERE asked = 1 AND outcome IS NULL";
        Ok(sqlx::query_scalar(select).fetch_one(&self.pool).await?)
    }

    /// Returns the hashes of the newest jobs that the aggregator has offered, that this node has not accepted, and that
    /// have not ended. The hello frame that opens a session holds at most `MAX_WAITING_JOBS` of them.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn waiting_jobs(&self) -> Result<Vec<[u8; 32]>, StorageError> {
        let select = "SELECT job FROM request WHERE outcome IS NULL AND job NOT IN (SELECT hash FROM job) \
                      ORDER BY first_seen DESC, job LIMIT ?";
        let limit = i64::try_from(MAX_WAITING_JOBS).unwrap_or(i64::MAX);
        let rows = sqlx::query_scalar(select).bind(limit).fetch_all(&self.pool).await?;
        let hash = |text: String| {
            let corrupt = |_| StorageError::Corrupt(format!("hash of a request: {text}"));
            <[u8; 32]>::from_hex(&text).map_err(corrupt)
        };
        rows.into_iter().map(hash).collect()
    }

    /// Returns the hex hashes of the jobs that are in progress or waiting.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn unfinished_jobs(&self) -> Result<BTreeSet<String>, StorageError> {
        let select = sqlx::query_scalar("SELECT hash FROM job WHERE outcome IS NULL");
        let open: Vec<String> = select.fetch_all(&self.pool).await?;
        let waiting = self.waiting_jobs().await?;
        Ok(waiting.into_iter().map(hex::encode).chain(open).collect())
    }
}

#[cfg(test)]
mod tests {
    use tributary_ledger::Chain;

    use super::*;
    use crate::consent::Decision;
    use crate::engine::StateChange;
    use crate::state::storage::{Change, DurableStore as _, consent};

    #[tokio::test]
    async fn a_steward_is_asked_once_for_each_request() {
        let dir = tempfile::tempdir().unwrap();
        let storage = Storage::open(dir.path()).await.unwrap();
        let requested =
            || StateChange::Requested { job: "j".into(), manifest: "{}".into(), at: "now".into() };
        storage.persist(&requested()).await.unwrap();
        assert_eq!(
            storage.count_pending_jobs().await.unwrap(),
            0,
            "an open request alone needs no steward: the job might just be waiting for the policy's allowed hours"
        );
        assert_eq!(storage.jobs_not_notified().await.unwrap(), []);
        assert!(storage.mark_steward_asked("j").await.unwrap());
        assert_eq!(storage.jobs_not_notified().await.unwrap(), [("j".to_owned(), "{}".to_owned())]);
        storage.mark_notified("j").await.unwrap();
        // The aggregator offers the job again in the next session.
        storage.persist(&requested()).await.unwrap();
        assert!(
            !storage.mark_steward_asked("j").await.unwrap()
                && !storage.mark_steward_asked("other").await.unwrap()
        );
        assert_eq!(
            storage.jobs_not_notified().await.unwrap(),
            [],
            "the hook runs once per request"
        );
        assert_eq!(storage.count_pending_jobs().await.unwrap(), 1);
        let closed = StateChange::RequestClosed { job: "j".into(), outcome: "cancelled".into() };
        storage.persist(&closed).await.unwrap();
        assert_eq!(storage.count_pending_jobs().await.unwrap(), 0);
    }

    #[tokio::test]
    async fn steward_is_asked_again_when_a_running_jobs_approval_is_no_longer_valid() {
        let dir = tempfile::tempdir().unwrap();
        let storage = Storage::open(dir.path()).await.unwrap();
        let (job, manifest) = ("j".to_owned(), "{}".to_owned());
        let (at, reason) = (String::new(), String::new());
        let requested = StateChange::Requested { job, manifest, at: at.clone() };
        storage.persist(&requested).await.unwrap();
        storage.mark_steward_asked("j").await.unwrap();
        storage.mark_notified("j").await.unwrap();
        // Any decision clears the pending mark; a denial is used here.
        let decision = Decision::Denied { by: "joe".into(), at, reason, message: None };
        let mut connection = storage.pool.acquire().await.unwrap();
        let change = Change::Decide { job: "j", decision: &decision };
        consent::apply(&mut connection, change).await.unwrap();
        drop(connection);
        assert_eq!(storage.count_pending_jobs().await.unwrap(), 0);
        let accepted =
            StateChange::Accepted { entry: None, job: "j".into(), manifest: "{}".into() };
        storage.persist(&accepted).await.unwrap();
        // The node re-evaluates the job and finds that the decision is no longer valid.
        storage.persist(&requested).await.unwrap();
        assert!(storage.mark_steward_asked("j").await.unwrap());
        assert_eq!(storage.jobs_not_notified().await.unwrap().len(), 1);
        assert_eq!(storage.waiting_for_steward().await.unwrap(), ["j"]);
        // The policy changes, and the job no longer needs approval.
        assert!(storage.mark_steward_not_asked("j").await.unwrap());
        assert_eq!(storage.count_pending_jobs().await.unwrap(), 0);
    }

    /// After the commit, the node writes the budget ledger's head file. The node may be killed before that write, or
    /// the write may fail, and the request must be closed nevertheless.
    #[tokio::test]
    async fn ending_a_job_closes_its_request_in_the_same_transaction() {
        let dir = tempfile::tempdir().unwrap();
        let storage = Storage::open(dir.path()).await.unwrap();
        let (job, manifest, at) = ("j".to_owned(), "{}".to_owned(), "now".to_owned());
        let requested = StateChange::Requested { job: job.clone(), manifest: manifest.clone(), at };
        let accepted = StateChange::Accepted { entry: None, job: job.clone(), manifest };
        for change in [accepted, requested] {
            storage.persist(&change).await.unwrap();
        }
        // The job's approval expires, and then the job ends.
        storage.mark_steward_asked(&job).await.unwrap();
        assert_eq!(storage.waiting_for_steward().await.unwrap(), [job.as_str()]);
        let entry = Chain::new().append("now", "test", serde_json::Value::Null, |_| [0; 64]);
        // A directory in place of the head file makes the write fail.
        std::fs::create_dir(storage.ledger_head().path()).unwrap();
        let (entry, outcome) = (Some(entry.unwrap()), "revoked".to_owned());
        let ended = StateChange::Ended { entry, job, outcome, keeps_tensors: false };
        storage.persist(&ended).await.unwrap_err();
        assert!(storage.open_jobs().await.unwrap().is_empty());
        assert_eq!(storage.waiting_for_steward().await.unwrap(), [""; 0]);
        let request = storage.requests().await.unwrap().remove(0);
        assert_eq!(request.outcome.as_deref(), Some("revoked"));
    }

    #[tokio::test]
    async fn waiting_jobs_excludes_accepted_and_closed_requests() {
        let dir = tempfile::tempdir().unwrap();
        let storage = Storage::open(dir.path()).await.unwrap();
        for byte in 1..=4_u8 {
            let (job, at) = (hex::encode([byte; 32]), format!("2026-01-0{byte}T00:00:00Z"));
            let requested = StateChange::Requested { job, manifest: "{}".into(), at };
            storage.persist(&requested).await.unwrap();
        }
        let job = |byte: u8| hex::encode([byte; 32]);
        let closed = StateChange::RequestClosed { job: job(2), outcome: "cancelled".into() };
        storage.persist(&closed).await.unwrap();
        let accepted = StateChange::Accepted { entry: None, job: job(3), manifest: "{}".into() };
        storage.persist(&accepted).await.unwrap();
        assert_eq!(storage.waiting_jobs().await.unwrap(), [[4_u8; 32], [1; 32]]);
    }
}
