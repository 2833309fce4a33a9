//! Reads the stored checkpoints, which are the aggregator's signatures on the heads of job logs. All are kept as
//! received, including conflicting checkpoints and those of ended jobs.

use sqlx::Row;
use sqlx::sqlite::SqliteRow;

use super::{Storage, StorageError};
use crate::engine::StoredCheckpoint;

impl Storage {
    /// Returns the checkpoints of the job whose hash in hex is `job`, in the order of their arrival.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn checkpoints(&self, job: &str) -> Result<Vec<StoredCheckpoint>, StorageError> {
        let select =
            "SELECT length, head, signature, conflict FROM checkpoint WHERE job = ? ORDER BY rowid";
        let rows = sqlx::query(select).bind(job).fetch_all(&self.pool).await?;
        rows.iter().map(parse_checkpoint).collect()
    }

    /// Returns the hashes of the jobs that have checkpoints.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn checkpointed_jobs(&self) -> Result<Vec<String>, StorageError> {
        Ok(sqlx::query_scalar("SELECT job FROM checkpoint GROUP BY job ORDER BY min(rowid)")
            .fetch_all(&self.pool)
            .await?)
    }
}

fn parse_checkpoint(row: &SqliteRow) -> Result<StoredCheckpoint, StorageError> {
    let corrupt = || StorageError::Corrupt("checkpoint".into());
    let (head, signature): (Vec<u8>, Vec<u8>) = (row.try_get(1)?, row.try_get(2)?);
    Ok(StoredCheckpoint {
        length: u64::try_from(row.try_get::<i64, _>(0)?).map_err(|_| corrupt())?,
        head: head.try_into().map_err(|_| corrupt())?,
        signature: signature.try_into().map_err(|_| corrupt())?,
        conflict: row.try_get(3)?,
    })
}
