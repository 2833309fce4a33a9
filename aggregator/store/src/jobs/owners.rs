//! Process leases and job ownership.
//!
//! Leases use the database's clock, and a process's jobs may be claimed once its lease expires. Only liveness depends
//! on clocks: claiming a job increments its term, a fencing token against which [`Commit::term`](crate::Commit::term)
//! is checked.

use std::time::Duration;

use crate::Store;
use crate::model::StoreError;
use crate::sql::{Query, map_rows, query, query_scalar};

/// A process of the aggregator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Process {
    /// The process's name: `cluster.address` if configured, and otherwise `HOST:DATA_DIR`. It is stable across
    /// restarts.
    pub name: String,
    /// An identifier that changes with each start.
    pub run_id: i64,
    /// Whether the process runs without `[cluster]`, and so cannot relay node sessions to other processes.
    pub is_standalone: bool,
    /// The process's start time, in Unix seconds.
    pub since: i64,
    /// Version of its software.
    pub software: String,
    /// Fingerprint of the certificate authorities that the process trusts.
    pub authority: String,
    /// Fingerprint of the key with which the process signs model releases; empty if it has none.
    pub release_key: String,
}

/// The owner of an unfinished job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ownership {
    /// The job.
    pub job: String,
    /// Whether the job has started.
    pub has_started: bool,
    /// The process that last claimed the job, or `None` if the job was never claimed or its owner gave it up. The
    /// owner's lease may have expired.
    pub owner: Option<String>,
    /// The fencing token, incremented with each change of owner.
    pub term: i64,
}

impl Store {
    /// Grants a process a lease, replacing any earlier process of the same name.
    pub async fn acquire_lease(
        &self,
        process: &Process,
        lease: Duration,
    ) -> Result<(), StoreError> {
        self.upsert_lease(process, lease, "").await.map(drop)
    }

    /// Extends a lease, even an expired one. Returns false if another process has since acquired the lease under the
    /// same name.
    pub async fn renew_lease(
        &self,
        process: &Process,
        lease: Duration,
    ) -> Result<bool, StoreError> {
        self.upsert_lease(process, lease, "WHERE process.run = excluded.run").await
    }

    /// Releases a lease, so that other processes can claim the jobs immediately.
    pub async fn release_lease(&self, process: &Process) -> Result<(), StoreError> {
        let delete = query("DELETE FROM process WHERE name = $1 AND run = $2");
        self.execute_without_write_lock(delete.bind(&process.name).bind(process.run_id))
            .await
            .map(drop)
    }

    /// Returns the processes with a valid lease, ordered by name.
    pub async fn processes(&self) -> Result<Vec<Process>, StoreError> {
        let select = format!(
            "SELECT name, run, is_alone, since, software, authority, release_key FROM process
             WHERE until > {} ORDER BY name",
            self.pool.clock()
        );
        let rows = query(select).fetch_all(&self.pool).await?;
        map_rows(&rows, |(name, run, is_alone, since, software, authority, release_key)| {
            Ok(Process {
                name,
                run_id: run,
                is_standalone: is_alone,
                since,
                software,
                authority,
                release_key,
            })
        })
    }

    /// Returns the ownership of all unfinished jobs, oldest first. This is cheap enough to poll.
    pub async fn owners(&self) -> Result<Vec<Ownership>, StoreError> {
        let select = "SELECT id, state, owner, term FROM job WHERE state IN ('waiting', 'training')
                      ORDER BY submitted_at, id";
        let rows = query(select).fetch_all(&self.pool).await?;
        map_rows(&rows, |(job, state, owner, term): (_, String, _, _)| {
            Ok(Ownership { job, has_started: state == "training", owner, term })
        })
    }

    /// Claims a job and returns its new term. Returns `None` if the job's term is no longer `ownership.term`, another
    /// owner's lease is valid, or another transaction has locked the job's row to commit progress. It never waits for a
    /// row lock, which a frozen process may hold.
    pub async fn claim_job(
        &self,
        ownership: &Ownership,
        process_name: &str,
    ) -> Result<Option<i64>, StoreError> {
        let skip_locked = if self.is_shared() { "FOR UPDATE SKIP LOCKED" } else { "" };
        let claim = format!(
            "UPDATE job SET owner = $1, term = term + 1
             WHERE id = (SELECT id FROM job WHERE id = $2 {skip_locked}) AND term = $3 AND NOT EXISTS (
                 SELECT 1 FROM process WHERE name = job.owner AND name <> $1 AND until > {})
             RETURNING term",
            self.pool.clock()
        );
        let claim =
            query_scalar(claim).bind(process_name).bind(&ownership.job).bind(ownership.term);
        let mut tx = self.pool.begin_with_row_locks().await?;
        let term = claim.fetch_optional(&mut tx).await?;
        tx.commit().await.map(|()| term)
    }

    /// Gives up the ownership of a job if its fencing token is still `term`.
    pub async fn release_job(&self, job: &str, term: i64) -> Result<(), StoreError> {
        let update = "UPDATE job SET owner = NULL, term = term + 1 WHERE id = $1 AND term = $2";
        self.execute_without_write_lock(query(update).bind(job).bind(term)).await.map(drop)
    }

    /// Executes a statement and returns whether a row changed. It does not take the store-wide write lock, which a
    /// frozen process may hold for as long as a lease lasts.
    pub(super) async fn execute_without_write_lock(
        &self,
        statement: Query,
    ) -> Result<bool, StoreError> {
        let mut tx = self.pool.begin_with_row_locks().await?;
        let result = statement.execute(&mut tx).await?;
        tx.commit().await.map(|()| result.rows_affected() > 0)
    }

    async fn upsert_lease(
        &self,
        process: &Process,
        lease: Duration,
        condition: &str,
    ) -> Result<bool, StoreError> {
        let upsert = format!(
            "INSERT INTO process (name, run, is_alone, since, software, authority, release_key, until)
             VALUES ($1, $2, $3, $4, $5, $6, $7, {} + $8)
             ON CONFLICT (name) DO UPDATE SET run = excluded.run, is_alone = excluded.is_alone,
                 since = excluded.since, software = excluded.software, authority = excluded.authority,
                 release_key = excluded.release_key, until = excluded.until {condition}",
            self.pool.clock()
        );
        let upsert =
            query(upsert).bind(&process.name).bind(process.run_id).bind(process.is_standalone);
        let upsert = upsert.bind(process.since).bind(&process.software).bind(&process.authority);
        let millis = i64::try_from(lease.as_millis()).unwrap_or(i64::MAX);
        self.execute_without_write_lock(upsert.bind(&process.release_key).bind(millis)).await
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::testing::on_sqlite_and_postgres;
    use crate::{Commit, JobState};

    pub(crate) const LONG_LEASE: Duration = Duration::from_secs(600);

    pub(crate) fn process(name: &str) -> Process {
        let (name, text) = (name.to_owned(), String::new);
        let (software, authority, release_key) = (text(), text(), text());
        Process {
            name,
            run_id: 1,
            is_standalone: false,
            since: 5,
            software,
            authority,
            release_key,
        }
    }

    #[tokio::test]
    async fn commit_with_a_stale_term_is_rejected() {
        on_sqlite_and_postgres(async |store| {
            store.submit("j", "n", "spec", "local", 1, None).await.unwrap();
            let ownership = async || store.owners().await.unwrap().remove(0);
            let step = |term, line: &str| Commit {
                term: Some(term),
                log_entries: vec![(0, line.to_owned())],
                state: Some((JobState::Training, line.to_owned())),
                ..Commit::default()
            };
            store.acquire_lease(&process("a"), LONG_LEASE).await.unwrap();
            assert_eq!(store.claim_job(&ownership().await, "a").await.unwrap(), Some(1));
            assert_eq!(
                store.claim_job(&ownership().await, "b").await.unwrap(),
                None,
                "the owner's lease is still valid"
            );
            assert!(store.renew_lease(&process("a"), Duration::ZERO).await.unwrap());
            assert_eq!(store.claim_job(&ownership().await, "b").await.unwrap(), Some(2));
            // Process `a` renews its lease, but `b` now owns the job.
            assert!(store.renew_lease(&process("a"), LONG_LEASE).await.unwrap());
            let stale_commit = store.commit("j", &step(1, "late")).await;
            assert!(matches!(stale_commit, Err(StoreError::NotOwner(_))), "{stale_commit:?}");
            // Releasing the job with the stale term has no effect.
            store.release_job("j", 1).await.unwrap();
            store.commit("j", &step(2, "new")).await.unwrap();
            assert_eq!(store.job_log("j").await.unwrap(), ["new"]);
            assert_eq!(ownership().await.owner.as_deref(), Some("b"));
            store.release_job("j", 2).await.unwrap();
            assert!(
                store.commit("j", &Commit { term: Some(2), ..Commit::default() }).await.is_err()
            );
        })
        .await;
    }

    #[tokio::test]
    async fn leases_do_not_wait_for_the_write_lock() {
        on_sqlite_and_postgres(async |store| {
            if store.is_shared() {
                let frozen = store.pool.begin().await.unwrap();
                store.acquire_lease(&process("a"), LONG_LEASE).await.unwrap();
                // If `acquire_lease` had waited for the write lock, the server would have aborted the idle transaction
                // `frozen`, and this commit would fail.
                frozen.commit().await.unwrap();
            }
        })
        .await;
    }

    #[tokio::test]
    async fn exactly_one_concurrent_claim_succeeds() {
        on_sqlite_and_postgres(async |store| {
            store.submit("j", "n", "spec", "local", 1, None).await.unwrap();
            let mut claimants = tokio::task::JoinSet::new();
            let ownership = store.owners().await.unwrap().remove(0);
            for name in 0..40 {
                let (store, ownership) = (store.clone(), ownership.clone());
                claimants.spawn(async move {
                    store.claim_job(&ownership, &name.to_string()).await.unwrap()
                });
            }
            assert_eq!(claimants.join_all().await.into_iter().flatten().collect::<Vec<_>>(), [1]);
        })
        .await;
    }

    #[tokio::test]
    async fn restarted_process_replaces_its_previous_lease() {
        on_sqlite_and_postgres(async |store| {
            let (first_run, second_run) = (process("a"), Process { run_id: 2, ..process("a") });
            for process in [&first_run, &second_run] {
                store.acquire_lease(process, LONG_LEASE).await.unwrap();
            }
            assert!(!store.renew_lease(&first_run, LONG_LEASE).await.unwrap());
            store.release_lease(&first_run).await.unwrap();
            assert_eq!(store.processes().await.unwrap(), std::slice::from_ref(&second_run));
            store.release_lease(&second_run).await.unwrap();
            assert_eq!(store.processes().await.unwrap(), []);
        })
        .await;
    }
}
