//! Archives a finished (done or failed) job by removing its job log, round sums and model. The job's row stays, with a
//! summary that is opaque to the store.

use crate::Store;
use crate::model::StoreError;
use crate::sql::{Transaction, query, query_scalar};

impl Store {
    /// Returns the unarchived jobs that continue training from this job's model. Verifying those jobs requires that
    /// model.
    pub async fn successors(&self, job: &str) -> Result<Vec<String>, StoreError> {
        let select = "SELECT id FROM job WHERE from_job = $1 AND archive IS NULL ORDER BY id";
        query_scalar(select).bind(job).fetch_all(&self.pool).await
    }

    /// Replaces a finished job's data by a summary and hides the job from lists, by setting `retired_at` in the table
    /// `arrangement`. The job's objects are deleted from the object store a day later.
    ///
    /// Returns false and changes nothing if the job is unfinished, is archived already, has a successor, or its job log
    /// no longer has `log_length` lines.
    pub async fn archive_job(
        &self,
        job: &str,
        log_length: u64,
        summary: &str,
        now: i64,
    ) -> Result<bool, StoreError> {
        let mut tx = self.pool.begin_with_row_locks().await?;
        let update = query(
            "UPDATE job SET archive = $2, snapshot = NULL, term = term + 1
             WHERE id = $1 AND state IN ('done', 'failed') AND archive IS NULL
                 AND NOT EXISTS (SELECT 1 FROM job AS next WHERE next.from_job = $1 AND next.archive IS NULL)",
        );
        let updated = update.bind(job).bind(summary).execute(&mut tx).await?.rows_affected();
        let length = "SELECT coalesce(max(sequence), -1) + 1 FROM record WHERE job = $1";
        let length: u64 = query_scalar(length).bind(job).fetch_one(&mut tx).await?;
        if updated == 0 || length != log_length {
            return Ok(false);
        }
        delete_data(&mut tx, job).await?;
        let retire = query(
            "INSERT INTO arrangement (job, retired_at) VALUES ($1, $2)
             ON CONFLICT (job) DO UPDATE SET retired_at = excluded.retired_at",
        );
        retire.bind(job).bind(now).execute(&mut tx).await?;
        tx.commit().await.map(|()| true)
    }

    /// Prepares an archived job for the restoration of its data through [`Store::commit`], by deleting any remains of
    /// an interrupted restoration. Returns false if the job is not archived.
    pub async fn begin_unarchive(&self, job: &str) -> Result<bool, StoreError> {
        let mut tx = self.pool.begin_with_row_locks().await?;
        // The update locks the job's row. `term` is the fencing token of the aggregator process that runs the job.
        let lock = query("UPDATE job SET term = term + 1 WHERE id = $1 AND archive IS NOT NULL");
        if lock.bind(job).execute(&mut tx).await?.rows_affected() == 0 {
            return Ok(false);
        }
        delete_data(&mut tx, job).await?;
        tx.commit().await.map(|()| true)
    }

    /// Marks a job whose data has been restored as no longer archived, so that lists show it again.
    pub async fn finish_unarchive(&self, job: &str) -> Result<(), StoreError> {
        let mut tx = self.pool.begin().await?;
        for update in [
            "UPDATE job SET archive = NULL WHERE id = $1",
            "UPDATE arrangement SET retired_at = NULL WHERE job = $1",
        ] {
            query(update).bind(job).execute(&mut tx).await?;
        }
        tx.commit().await
    }
}

async fn delete_data(tx: &mut Transaction, job: &str) -> Result<(), StoreError> {
    for table in ["record", "published_sum", "state", "piece", "object", "tensor_piece"] {
        query(format!("DELETE FROM {table} WHERE job = $1")).bind(job).execute(&mut *tx).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::{CertifiedState, Commit, JobState};

    #[tokio::test]
    async fn only_a_finished_unchanged_job_without_successors_is_archived() {
        crate::testing::on_sqlite_and_postgres(async |store| {
            let step = Commit {
                log_entries: vec![(0, "line".to_owned())],
                sum: Some((0, vec![1])),
                certified: Some(CertifiedState { round: 0, bytes: vec![2], certificate: vec![3] }),
                ..Commit::default()
            };
            let end = Commit { state: Some((JobState::Done, String::new())), ..Commit::default() };
            let archive = async |job, lines| store.archive_job(job, lines, "{}", 5).await.unwrap();
            store.submit("a", "toy", "spec", "local", 1, None).await.unwrap();
            store.commit("a", &step).await.unwrap();
            assert!(!archive("a", 1).await, "the job is unfinished");
            store.commit("a", &end).await.unwrap();
            assert!(!archive("a", 0).await, "the job log has grown");
            store.submit("b", "toy", "spec", "local", 2, Some("a")).await.unwrap();
            store.commit("b", &end).await.unwrap();
            assert!(!archive("a", 1).await, "the job has a successor");
            assert!(!store.begin_unarchive("a").await.unwrap());
            assert_eq!(store.sum("a", 0).await.unwrap(), Some(vec![1]));

            assert!(archive("b", 0).await && archive("a", 1).await);
            assert_eq!(store.job("a").await.unwrap().unwrap().archive.as_deref(), Some("{}"));
            assert_eq!(store.job_log_length("a").await.unwrap(), 0);
            assert_eq!(store.state("a").await.unwrap(), None);
            assert_eq!(store.retired_jobs().await.unwrap().len(), 2);

            // Run the restoration twice, as if the first one had been interrupted.
            for _ in 0..2 {
                assert!(store.begin_unarchive("a").await.unwrap());
                store.commit("a", &step).await.unwrap();
            }
            store.finish_unarchive("a").await.unwrap();
            assert_eq!(store.job("a").await.unwrap().unwrap().archive, None);
            assert_eq!(store.retired_jobs().await.unwrap(), ["b"]);
        })
        .await;
    }
}
