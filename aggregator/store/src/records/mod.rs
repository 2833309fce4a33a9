//! The hash-chained logs: the job logs (table `record`) and the aggregator's audit log (table `own_record`).
//!
//! Entries are opaque to this module.

pub(crate) mod cursors;
pub mod pending_events;

use std::time::Duration;

use crate::Store;
use crate::model::StoreError;
use crate::records::pending_events::PendingEvent;
use crate::sql::{query, query_scalar};

/// Maximum number of attempts, one second apart, to read an entry back after the database did not confirm its commit.
const MAX_COMMIT_CHECKS: u32 = 10;

impl Store {
    /// Returns a job log's entries in order.
    pub async fn job_log(&self, job: &str) -> Result<Vec<String>, StoreError> {
        let select = "SELECT line FROM record WHERE job = $1 ORDER BY sequence";
        query_scalar(select).bind(job).fetch_all(&self.pool).await
    }

    /// Appends an entry to the audit log under the write lock, unless `event` is already logged. `build_entry` receives
    /// the last entry and returns the next with its sequence number.
    pub async fn append_audit_entry(
        &self,
        event: Option<&PendingEvent>,
        build_entry: impl FnOnce(Option<&str>) -> Result<(u64, String), StoreError> + Send,
    ) -> Result<(), StoreError> {
        self.append(event, build_entry).await.map_err(|error| error.in_folder(&self.folder))
    }

    /// Returns the audit log's entries in order.
    pub async fn audit_log(&self) -> Result<Vec<String>, StoreError> {
        query_scalar("SELECT line FROM own_record ORDER BY sequence").fetch_all(&self.pool).await
    }

    async fn append(
        &self,
        event: Option<&PendingEvent>,
        build_entry: impl FnOnce(Option<&str>) -> Result<(u64, String), StoreError> + Send,
    ) -> Result<(), StoreError> {
        let mut tx = self.pool.begin().await?;
        if let Some(event) = event
            && !event.mark_logged(&mut tx).await?
        {
            return tx.commit().await;
        }
        let last = query_scalar("SELECT line FROM own_record ORDER BY sequence DESC LIMIT 1");
        let last: Option<String> = last.fetch_optional(&mut tx).await?;
        let (sequence, line) = build_entry(last.as_deref())?;
        let sequence = i64::try_from(sequence).map_err(|_| StoreError::Corrupt("own_record"))?;
        let insert = query("INSERT INTO own_record (sequence, line) VALUES ($1, $2)");
        insert.bind(sequence).bind(&line).execute(&mut tx).await?;
        let commit_result = tx.commit().await;
        // Check whether an unconfirmed commit took effect. If it did, a retry would log the event twice.
        if matches!(commit_result, Err(StoreError::CommitUnconfirmed { .. })) {
            for _ in 0..MAX_COMMIT_CHECKS {
                match self.audit_entry(sequence).await {
                    Ok(found) if found.as_ref() == Some(&line) => return Ok(()),
                    Ok(_) => break,
                    Err(_) => tokio::time::sleep(Duration::from_secs(1)).await,
                }
            }
        }
        commit_result
    }

    /// Reads an audit log entry after any concurrent writer has finished.
    async fn audit_entry(&self, sequence: i64) -> Result<Option<String>, StoreError> {
        let mut tx = self.pool.begin().await?;
        let select = query_scalar("SELECT line FROM own_record WHERE sequence = $1");
        select.bind(sequence).fetch_optional(&mut tx).await
    }
}
