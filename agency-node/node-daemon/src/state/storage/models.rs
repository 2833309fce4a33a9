//! Reads the stored models of running and finished jobs.

use tributary_job::Manifest;

use super::{Storage, StorageError};
use crate::engine::StoredJob;

/// A job that this node has accepted.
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

    /// Returns the hex hashes of all jobs and queries that this node has accepted.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn accepted_jobs(&self) -> Result<Vec<String>, StorageError> {
        Ok(sqlx::query_scalar("SELECT hash FROM job").fetch_all(&self.pool).await?)
    }

    /// Returns the accepted jobs that have several targets or a list of codes, the newest first.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn accepted_jobs_with_targets(&self) -> Result<Vec<ModelRow>, StorageError> {
        let select = "SELECT hash, manifest, outcome FROM job WHERE instr(manifest, '\"targets\"') > 0 ORDER BY rowid DESC";
        let rows = sqlx::query_as(select).fetch_all(&self.pool).await?;
        Ok(rows
            .into_iter()
            .map(|(job, manifest, outcome)| ModelRow { job, manifest, outcome })
            .collect())
    }

    /// Returns the manifest and outcome of an accepted job (hex hash).
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn accepted_job(&self, job: &str) -> Result<Option<ModelRow>, StorageError> {
        let select = sqlx::query_as("SELECT hash, manifest, outcome FROM job WHERE hash = ?");
        let row = select.bind(job).fetch_optional(&self.pool).await?;
        Ok(row.map(|(job, manifest, outcome)| ModelRow { job, manifest, outcome }))
    }

    /// Returns the identifier of the offered or accepted job with this hex hash.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn job_identifier(&self, job: &str) -> Result<Option<String>, StorageError> {
        let select = "SELECT manifest FROM request WHERE job = ? UNION ALL SELECT manifest FROM job WHERE hash = ?";
        let select = sqlx::query_scalar(select).bind(job).bind(job);
        let manifest: Option<String> = select.fetch_optional(&self.pool).await?;
        let manifest = manifest.and_then(|text| Manifest::from_canonical(&text).ok());
        Ok(manifest.map(|manifest| manifest.identifier().to_owned()))
    }

    /// Returns the certificate of the newest stored state of a job (hex hash).
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn state_certificate(&self, job: &str) -> Result<Option<Vec<u8>>, StorageError> {
        let select = sqlx::query_scalar("SELECT certificate FROM job WHERE hash = ?").bind(job);
        let certificate: Option<Option<Vec<u8>>> = select.fetch_optional(&self.pool).await?;
        Ok(certificate.flatten())
    }

    /// Returns the published sum of the latest evaluation of a job (hex hash).
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn evaluation_sum(&self, job: &str) -> Result<Option<Vec<u8>>, StorageError> {
        let select = sqlx::query_scalar("SELECT evaluation_sum FROM job WHERE hash = ?").bind(job);
        let sum: Option<Option<Vec<u8>>> = select.fetch_optional(&self.pool).await?;
        Ok(sum.flatten())
    }

    /// Returns the stored state of a job (hex hash), from which its model is built.
    ///
    /// # Errors
    /// Fails on database errors, or if the state's file cannot be read.
    pub async fn model(&self, job: &str) -> Result<Option<StoredJob>, StorageError> {
        Ok(self.jobs(Some(job)).await?.pop())
    }
}
