//! Archives a finished (done or failed) job by removing its job log, round sums and model. The job's row stays, with a
//! summary that is opaque to the store.

use crate::Store;
use crate::model::StoreError;
use crate::sql::{query, query_scalar};

/// The tables with a job's data, each with the columns that identify a row within the job and the rows that one
/// transaction deletes. A deletion first grows SQLite's write-ahead log, and has to succeed on a nearly full disk.
const JOB_DATA: [(&str, &str, u32); 6] = [
    ("piece", "what, number", 16),
    ("published_sum", "round", 16),
    ("tensor_piece", "number", 16),
    ("state", "round", 1),
    ("object", "what, number", 256),
    ("record", "sequence", 64),
];

impl Store {
    /// Returns the unarchived jobs that continue training from this job's model. Verifying those jobs requires that
    /// model.
    pub async fn successors(&self, job: &str) -> Result<Vec<String>, StoreError> {
        let select = "SELECT id FROM job WHERE from_job = $1 AND archive IS NULL ORDER BY id";
        query_scalar(select).bind(job).fetch_all(&self.pool).await
    }

    /// Gives a finished job its summary and hides it from lists, by setting `retired_at` in the table `arrangement`.
    /// [`Store::clear_archived`] then deletes its data.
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
        let retire = query(
            "INSERT INTO arrangement (job, retired_at) VALUES ($1, $2)
             ON CONFLICT (job) DO UPDATE SET retired_at = excluded.retired_at",
        );
        retire.bind(job).bind(now).execute(&mut tx).await?;
        tx.commit().await.map(|()| true)
    }

    /// Deletes an archived job's data, or the remains of an interrupted restoration, in many small transactions. Its
    /// objects are deleted from the object store a day later. [`Store::commit`] can then restore the data.
    ///
    /// Returns the job's new term, which fences off an earlier deletion or restoration. Returns `None` if the job is
    /// not archived, or a later one has taken over.
    pub async fn clear_archived(&self, job: &str) -> Result<Option<i64>, StoreError> {
        let mut tx = self.pool.begin_with_row_locks().await?;
        let claim =
            "UPDATE job SET term = term + 1 WHERE id = $1 AND archive IS NOT NULL RETURNING term";
        let term: Option<i64> = query_scalar(claim).bind(job).fetch_optional(&mut tx).await?;
        tx.commit().await?;
        let Some(term) = term else { return Ok(None) };
        for (table, key, rows) in JOB_DATA {
            let delete = format!(
                "DELETE FROM {table} WHERE job = $1 AND ({key}) IN (SELECT {key} FROM {table} WHERE job = $1 LIMIT {rows})"
            );
            let mut deleted = u64::from(rows);
            while deleted == u64::from(rows) {
                let mut tx = self.pool.begin_with_row_locks().await?;
                let lock = query("UPDATE job SET term = term WHERE id = $1 AND term = $2");
                if lock.bind(job).bind(term).execute(&mut tx).await?.rows_affected() == 0 {
                    return Ok(None);
                }
                deleted = query(delete.clone()).bind(job).execute(&mut tx).await?.rows_affected();
                tx.commit().await?;
                self.recycle_log().await?;
            }
        }
        Ok(Some(term))
    }

    /// Clears every archived job that still has data.
    pub(super) async fn clear_all_archived(&self) -> Result<(), StoreError> {
        let has_rows = JOB_DATA.map(|(table, ..)| {
            format!("EXISTS (SELECT 1 FROM {table} WHERE {table}.job = job.id)")
        });
        let select =
            format!("SELECT id FROM job WHERE archive IS NOT NULL AND ({})", has_rows.join(" OR "));
        for job in query_scalar::<String>(select).fetch_all(&self.pool).await? {
            self.clear_archived(&job).await?;
        }
        Ok(())
    }

    /// Marks a job whose data has been restored as no longer archived, so that lists show it again. Returns false and
    /// changes nothing if the job was cleared again after the [`Store::clear_archived`] that returned `term`.
    pub async fn finish_unarchive(&self, job: &str, term: i64) -> Result<bool, StoreError> {
        let mut tx = self.pool.begin().await?;
        let update = query("UPDATE job SET archive = NULL WHERE id = $1 AND term = $2");
        if update.bind(job).bind(term).execute(&mut tx).await?.rows_affected() == 0 {
            return Ok(false);
        }
        let show = query("UPDATE arrangement SET retired_at = NULL WHERE job = $1");
        show.bind(job).execute(&mut tx).await?;
        tx.commit().await.map(|()| true)
    }
}

#[cfg(test)]
mod tests {
    use crate::{CertifiedState, Commit, JobState};

    #[tokio::test]
    async fn only_a_finished_unchanged_job_without_successors_is_archived() {
        crate::testing::on_sqlite_and_postgres(async |store| {
            let step = Commit {
                log_entries: (0..100).map(|number| (number, "line".to_owned())).collect(),
                sum: Some((0, vec![1])),
                certified: Some(CertifiedState { round: 0, bytes: vec![2], certificate: vec![3] }),
                ..Commit::default()
            };
            let end = Commit { state: Some((JobState::Done, String::new())), ..Commit::default() };
            let archive = async |job, lines| store.archive_job(job, lines, "{}", 5).await.unwrap();
            store.submit("a", "toy", "spec", "local", 1, None).await.unwrap();
            store.commit("a", &step).await.unwrap();
            assert!(!archive("a", 100).await, "the job is unfinished");
            store.commit("a", &end).await.unwrap();
            assert!(!archive("a", 0).await, "the job log has grown");
            store.submit("b", "toy", "spec", "local", 2, Some("a")).await.unwrap();
            store.commit("b", &end).await.unwrap();
            assert!(!archive("a", 100).await, "the job has a successor");
            assert_eq!(store.clear_archived("a").await.unwrap(), None);
            assert_eq!(store.sum("a", 0).await.unwrap(), Some(vec![1]));

            assert!(archive("b", 0).await && archive("a", 100).await);
            assert_eq!(store.job("a").await.unwrap().unwrap().archive.as_deref(), Some("{}"));
            // As after an interruption, nothing has deleted the data yet.
            store.compact().await.unwrap();
            assert_eq!(store.sum("a", 0).await.unwrap(), None);
            assert_eq!(store.job_log_length("a").await.unwrap(), 0);
            assert_eq!(store.state("a").await.unwrap(), None);
            assert_eq!(store.retired_jobs().await.unwrap().len(), 2);

            // Run the restoration twice, as if the first one had been interrupted.
            let mut terms = [0; 2];
            for term in &mut terms {
                *term = store.clear_archived("a").await.unwrap().unwrap();
                store.commit("a", &step).await.unwrap();
            }
            assert!(!store.finish_unarchive("a", terms[0]).await.unwrap());
            assert!(store.finish_unarchive("a", terms[1]).await.unwrap());
            assert_eq!(store.job("a").await.unwrap().unwrap().archive, None);
            assert_eq!(store.retired_jobs().await.unwrap(), ["b"]);
        })
        .await;
    }
}
