//! Partial reads of logs and of the job list.
//!
//! The table `record` holds the job logs, and `own_record` holds the audit log. Log entries and specifications are
//! opaque to this module.

use std::ops::Range;

use crate::Store;
use crate::jobs::job_from_row;
use crate::model::{Job, StoreError};
use crate::sql::{query, query_scalar};

impl Store {
    /// Returns the number of entries in a job log.
    pub async fn job_log_length(&self, job: &str) -> Result<u64, StoreError> {
        let select = "SELECT max(sequence) FROM record WHERE job = $1";
        let last: Option<i64> = query_scalar(select).bind(job).fetch_one(&self.pool).await?;
        Ok(last.map_or(0, |last| last.unsigned_abs() + 1))
    }

    /// Returns the job log entries in this range of sequence numbers, in order.
    pub async fn job_log_range(
        &self,
        job: &str,
        numbers: Range<u64>,
    ) -> Result<Vec<String>, StoreError> {
        let select = "SELECT line FROM record WHERE job = $1 AND sequence >= $2 AND sequence < $3 ORDER BY sequence";
        query_scalar(select)
            .bind(job)
            .bind(numbers.start)
            .bind(numbers.end)
            .fetch_all(&self.pool)
            .await
    }

    /// Returns the audit log entries that contain `text`, in order.
    pub async fn search_audit_log(&self, text: &str) -> Result<Vec<String>, StoreError> {
        let select = "SELECT line FROM own_record WHERE instr(line, $1) > 0 ORDER BY sequence";
        query_scalar(select).bind(text).fetch_all(&self.pool).await
    }

    /// Returns the jobs whose specification contains `text`, oldest first.
    pub async fn search_jobs(&self, text: &str) -> Result<Vec<Job>, StoreError> {
        let select =
            "SELECT * FROM job WHERE instr(specification, $1) > 0 ORDER BY submitted_at, id";
        let rows = query(select).bind(text).fetch_all(&self.pool).await?;
        rows.iter().map(job_from_row).collect()
    }
}

#[cfg(test)]
mod tests {
    use crate::Commit;

    #[tokio::test]
    async fn searches_and_ranges_return_only_matching_rows() {
        crate::testing::on_sqlite_and_postgres(async |store| {
            for (id, text, at) in [("a", "study = 7%", 3), ("b", "study = 78", 2), ("c", "7%", 1)] {
                store.submit(id, "toy", text, "researcher/ada", at, None).await.unwrap();
            }
            let found = store.search_jobs("7%").await.unwrap();
            assert_eq!(found.iter().map(|job| &job.id).collect::<Vec<_>>(), ["c", "a"]);

            let log_entries = (0..5).map(|number| (number, format!("line {number}"))).collect();
            store.commit("a", &Commit { log_entries, ..Commit::default() }).await.unwrap();
            assert_eq!(store.job_log_length("a").await.unwrap(), 5);
            assert_eq!(store.job_log_length("b").await.unwrap(), 0);
            assert_eq!(store.job_log_range("a", 1..3).await.unwrap(), ["line 1", "line 2"]);
            assert_eq!(store.job_log_range("a", 4..u64::MAX).await.unwrap(), ["line 4"]);
            assert!(store.job_log_range("b", 0..9).await.unwrap().is_empty());

            for (number, line) in [(0, "of a"), (1, "of b"), (2, "of a again")] {
                store.append_audit_entry(None, |_| Ok((number, line.to_owned()))).await.unwrap();
            }
            assert_eq!(store.search_audit_log("of a").await.unwrap(), ["of a", "of a again"]);
        })
        .await;
    }
}
