//! Stores the list of releases as one text, which this module does not parse.

use crate::Store;
use crate::model::StoreError;
use crate::sql::{map_rows, query, query_as, query_scalar};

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

    /// Returns the ended jobs that have not been considered for the list, and those with a waiver, oldest first.
    pub async fn release_candidates(&self) -> Result<Vec<String>, StoreError> {
        let select = "SELECT submitted_at, id FROM job WHERE release_checked = 0 AND state IN ('done', 'failed')
             UNION SELECT at, job FROM waiver ORDER BY 1, 2";
        let rows = query(select).fetch_all(&self.pool).await?;
        map_rows(&rows, |(_, id): (i64, String)| Ok(id))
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
