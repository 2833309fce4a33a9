//! Stores the list of releases as one text, which this module does not parse.

use crate::Store;
use crate::model::StoreError;
use crate::sql::{query, query_as, query_scalar};

impl Store {
    /// Returns the list's revision and text, if a list was ever stored.
    pub async fn release_list(&self) -> Result<Option<(String, String)>, StoreError> {
        query_as("SELECT revision, text FROM release_list").fetch_optional(&self.pool).await
    }

    /// Returns only the list's revision.
    pub async fn release_list_revision(&self) -> Result<Option<String>, StoreError> {
        query_scalar("SELECT revision FROM release_list").fetch_optional(&self.pool).await
    }

    /// Stores a list, unless a revision other than `previous` is stored. Returns whether this call stored it.
    pub async fn replace_release_list(
        &self,
        previous: &str,
        revision: &str,
        text: &str,
    ) -> Result<bool, StoreError> {
        let upsert = "INSERT INTO release_list (id, revision, text) VALUES (1, $1, $2)
             ON CONFLICT (id) DO UPDATE SET revision = $1, text = $2 WHERE release_list.revision = $3";
        let result =
            query(upsert).bind(revision).bind(text).bind(previous).execute(&self.pool).await?;
        Ok(result.rows_affected() > 0)
    }

    /// Returns the ended jobs that have not been considered for the list, and those with a waiver, oldest first. Each
    /// comes with whether it has been considered.
    pub async fn release_candidates(&self) -> Result<Vec<(String, bool)>, StoreError> {
        let select = "SELECT id, release_checked FROM job WHERE state IN ('done', 'failed')
             AND id IN (SELECT id FROM job WHERE release_checked = 0 UNION SELECT job FROM waiver)
             ORDER BY submitted_at, id";
        query_as(select).fetch_all(&self.pool).await
    }

    /// Records that a job has been considered for the list.
    pub async fn mark_release_checked(&self, job: &str) -> Result<(), StoreError> {
        query("UPDATE job SET release_checked = 1 WHERE id = $1")
            .bind(job)
            .execute(&self.pool)
            .await?;
        Ok(())
    }
}
