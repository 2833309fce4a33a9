//! Rows of the `job` table: submitting jobs, and reading them with their lifecycle state.

mod archive;
pub(crate) mod commit;
pub(crate) mod excerpts;
mod fingerprints;
pub mod origins;
pub(crate) mod outages;
pub(crate) mod owners;
mod process_settings;
pub(crate) mod prune;
pub mod queue;
mod release_list;
pub mod topics;
mod waiting;
mod weight;

use crate::Store;
use crate::model::{Job, JobState, StoreError};
use crate::sql::{Row, query};

impl Store {
    /// Queues a job, optionally continuing from another job's model. Fails if the submitter is revoked.
    pub async fn submit(
        &self,
        id: &str,
        name: &str,
        specification: &str,
        submitter: &str,
        now: i64,
        from_job: Option<&str>,
    ) -> Result<(), StoreError> {
        let result = query(
            "INSERT INTO job (id, name, specification, submitter, submitted_at, from_job, state)
             SELECT $1, $2, $3, $4, $5, $6, 'waiting'
             WHERE NOT EXISTS (SELECT 1 FROM person WHERE member = $4 AND revoked_at IS NOT NULL)",
        )
        .bind(id)
        .bind(name)
        .bind(specification)
        .bind(submitter)
        .bind(now)
        .bind(from_job)
        .execute(&self.pool)
        .await?;
        match result.rows_affected() {
            0 => Err(StoreError::MemberRevoked(submitter.to_owned())),
            _ => Ok(()),
        }
    }

    /// Stores the tensor file of a job that is about to be queued, or restored from its archive.
    pub async fn put_tensors(&self, job: &str, bytes: &[u8]) -> Result<(), StoreError> {
        let mut tx = self.pool.begin_with_row_locks().await?;
        for (number, piece) in (0_i64..).zip(bytes.chunks(self.piece_size)) {
            let insert = query("INSERT INTO tensor_piece (job, number, bytes) VALUES ($1, $2, $3)");
            insert.bind(job).bind(number).bind(piece.to_vec()).execute(&mut tx).await?;
        }
        tx.commit().await
    }

    /// All jobs, oldest first.
    pub async fn jobs(&self) -> Result<Vec<Job>, StoreError> {
        let rows =
            query("SELECT * FROM job ORDER BY submitted_at, id").fetch_all(&self.pool).await?;
        rows.iter().map(job_from_row).collect()
    }

    /// Returns a job's state and the reason for that state, or `None` for an unknown job. Reads no large column.
    pub async fn job_state(&self, id: &str) -> Result<Option<(JobState, String)>, StoreError> {
        let row = query("SELECT state, reason FROM job WHERE id = $1")
            .bind(id)
            .fetch_optional(&self.pool)
            .await?;
        row.map(|row| Ok((row.try_get::<String, _>(0)?.parse()?, row.try_get(1)?))).transpose()
    }

    /// Returns the job with this identifier, if it exists.
    pub async fn job(&self, id: &str) -> Result<Option<Job>, StoreError> {
        let row =
            query("SELECT * FROM job WHERE id = $1").bind(id).fetch_optional(&self.pool).await?;
        row.as_ref().map(job_from_row).transpose()
    }
}

pub(crate) fn job_from_row(row: &Row) -> Result<Job, StoreError> {
    Ok(Job {
        id: row.try_get("id")?,
        name: row.try_get("name")?,
        specification: row.try_get("specification")?,
        submitted_at: row.try_get("submitted_at")?,
        submitter: row.try_get("submitter")?,
        from_job: row.try_get("from_job")?,
        state: row.try_get::<String, _>("state")?.parse::<JobState>()?,
        reason: row.try_get("reason")?,
        reason_code: row.try_get("reason_code")?,
        progress: row.try_get("progress")?,
        manifest: row.try_get("manifest")?,
        snapshot: row.try_get("snapshot")?,
        archive: row.try_get("archive")?,
    })
}
