//! Model lineage: source statements, dataset withdrawals, fairness waivers and model exports.
//!
//! This module does not parse statements, verify signatures or check permissions.

use crate::Store;
use crate::model::{StoreError, StoredSource};
use crate::sql::{Query, array, map_rows, query, query_as};

/// A dataset that its agency has withdrawn.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredWithdrawal {
    /// The agency.
    pub agency: String,
    /// The dataset's name.
    pub dataset: String,
    /// Time of the withdrawal, in Unix seconds.
    pub at: i64,
    /// The agency's signature.
    pub signature: [u8; 64],
}

/// An export of a model file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ModelExport {
    /// The job.
    pub job: String,
    /// Hash of the file.
    pub sha256: [u8; 32],
    /// The recipient as `role/name`, or `local` for a command that was run on the aggregator's machine.
    pub member: String,
    /// Time of the export, in Unix seconds.
    pub at: i64,
}

/// An operator's waiver of the fairness gate (the limit on metric differences between groups) for a job's model.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredWaiver {
    /// The job.
    pub job: String,
    /// The member who granted the waiver.
    pub member: String,
    /// The stated justification.
    pub reason: String,
    /// Time of the waiver, in Unix seconds.
    pub at: i64,
}

impl Store {
    /// Returns a job's source statements, oldest first. A statement that repeats its agency's previous one is omitted.
    /// Statements are stored through [`Commit::sources`](crate::Commit::sources).
    pub async fn sources(&self, job: &str) -> Result<Vec<StoredSource>, StoreError> {
        let select = "SELECT agency, text FROM source WHERE job = $1 ORDER BY sequence";
        let rows = query(select).bind(job).fetch_all(&self.pool).await?;
        map_rows(&rows, |(agency, text)| Ok(StoredSource { agency, text }))
    }

    /// Stores a withdrawal unless the dataset already has one. Returns whether this call stored it.
    pub async fn put_withdrawal(&self, withdrawal: &StoredWithdrawal) -> Result<bool, StoreError> {
        let insert =
            "INSERT INTO withdrawal (agency, dataset, at, signature) VALUES ($1, $2, $3, $4)
             ON CONFLICT DO NOTHING";
        let result = query(insert)
            .bind(&withdrawal.agency)
            .bind(&withdrawal.dataset)
            .bind(withdrawal.at)
            .bind(withdrawal.signature)
            .execute(&self.pool)
            .await?;
        Ok(result.rows_affected() > 0)
    }

    /// Returns all withdrawals, sorted by agency and dataset.
    pub async fn withdrawals(&self) -> Result<Vec<StoredWithdrawal>, StoreError> {
        let select =
            "SELECT agency, dataset, at, signature FROM withdrawal ORDER BY agency, dataset";
        let rows = query(select).fetch_all(&self.pool).await?;
        map_rows(&rows, |(agency, dataset, at, signature)| {
            let signature = array(signature, "withdrawal.signature")?;
            Ok(StoredWithdrawal { agency, dataset, at, signature })
        })
    }

    /// Stores a waiver unless the job already has one. Returns whether this call stored it.
    pub async fn put_waiver(&self, waiver: &StoredWaiver) -> Result<bool, StoreError> {
        let insert = "INSERT INTO waiver (job, member, reason, at) VALUES ($1, $2, $3, $4)
             ON CONFLICT (job) DO NOTHING";
        let result = query(insert)
            .bind(&waiver.job)
            .bind(&waiver.member)
            .bind(&waiver.reason)
            .bind(waiver.at)
            .execute(&self.pool)
            .await?;
        Ok(result.rows_affected() > 0)
    }

    /// The waiver of a job.
    pub async fn waiver(&self, job: &str) -> Result<Option<StoredWaiver>, StoreError> {
        let select = "SELECT job, member, reason, at FROM waiver WHERE job = $1";
        let row = query_as(select).bind(job).fetch_optional(&self.pool).await?;
        Ok(row.map(|(job, member, reason, at)| StoredWaiver { job, member, reason, at }))
    }

    /// Records a model export.
    pub async fn put_export(&self, export: &ModelExport) -> Result<(), StoreError> {
        let insert = "INSERT INTO released (job, sha256, member, at) VALUES ($1, $2, $3, $4)";
        query(insert)
            .bind(&export.job)
            .bind(export.sha256)
            .bind(&export.member)
            .bind(export.at)
            .execute(&self.pool)
            .await?;
        Ok(())
    }

    /// Returns the exports of one job or of all jobs, oldest first.
    pub async fn exports(&self, job: Option<&str>) -> Result<Vec<ModelExport>, StoreError> {
        let select = "SELECT job, sha256, member, at FROM released WHERE $1 IS NULL OR job = $1 ORDER BY sequence";
        let rows = query(select).bind(job).fetch_all(&self.pool).await?;
        map_rows(&rows, |(job, hash, member, at)| {
            Ok(ModelExport { job, sha256: array(hash, "released.sha256")?, member, at })
        })
    }
}

/// Builds the SQL that inserts a source statement, unless it repeats the agency's latest statement for this job.
pub(crate) fn insert(job: &str, source: &StoredSource) -> Query {
    let insert = "INSERT INTO source (job, agency, text) SELECT $1, $2, $3
         WHERE $3 IS DISTINCT FROM (SELECT text FROM source WHERE job = $1 AND agency = $2
                          ORDER BY sequence DESC LIMIT 1)";
    query(insert).bind(job).bind(&source.agency).bind(&source.text)
}
