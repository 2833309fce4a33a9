//! Reads the stored models of running and finished jobs.

use super::{Storage, StorageError};
use crate::engine::StoredJob;

/// A job for which this node stores a certified state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ModelRow {
    /// The job's hash, hex.
    pub job: String,
    /// Canonical manifest.
    pub manifest: String,
    /// The job's outcome, or `None` while it is running.
    pub outcome: Option<String>,
}

impl Storage {
    /// Returns the jobs that have a stored model, newest last.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn models(&self) -> Result<Vec<ModelRow>, StorageError> {
        let select =
            "SELECT hash, manifest, outcome FROM job WHERE state IS NOT NULL ORDER BY rowid";
        let rows = sqlx::query_as(select).fetch_all(&self.pool).await?;
        let row = |(job, manifest, outcome)| ModelRow { job, manifest, outcome };
        Ok(rows.into_iter().map(row).collect())
    }

    /// Returns the stored state of a job (hex hash), from which its model is built.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn model(&self, job: &str) -> Result<Option<StoredJob>, StorageError> {
        Ok(self.jobs(Some(job)).await?.pop())
    }
}
