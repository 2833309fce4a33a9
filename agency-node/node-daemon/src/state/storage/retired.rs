//! Stores the retired datasets, which no new job may use.

use std::collections::BTreeMap;

use super::{Storage, StorageError};

impl Storage {
    /// Returns the retired datasets with their retirement times, in RFC 3339 format.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn retired(&self) -> Result<BTreeMap<String, String>, StorageError> {
        let rows: Vec<(String, String)> =
            sqlx::query_as("SELECT dataset, since FROM retired").fetch_all(&self.pool).await?;
        Ok(rows.into_iter().collect())
    }

    /// Retires a dataset, or reinstates it if `since` is `None`. The call is idempotent.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn retire(&self, dataset: &str, since: Option<&str>) -> Result<(), StorageError> {
        let query = match since {
            Some(since) => {
                let insert = "INSERT OR IGNORE INTO retired (dataset, since) VALUES (?, ?)";
                sqlx::query(insert).bind(dataset).bind(since)
            }
            None => sqlx::query("DELETE FROM retired WHERE dataset = ?").bind(dataset),
        };
        query.execute(&self.pool).await?;
        self.copy_decisions().await
    }
}
