//! The fingerprints of trained models, which are opaque to the store.

use crate::Store;
use crate::model::StoreError;
use crate::sql::{query, query_scalar};

impl Store {
    /// Stores or replaces the fingerprint of an ended job's model.
    pub async fn put_fingerprint(&self, job: &str, hashes: &[u8]) -> Result<(), StoreError> {
        let insert = "INSERT INTO model_fingerprint (job, hashes) VALUES ($1, $2) \
             ON CONFLICT (job) DO UPDATE SET hashes = excluded.hashes";
        query(insert).bind(job).bind(hashes.to_vec()).execute(&self.pool).await?;
        Ok(())
    }

    /// Returns the fingerprint of a job's model, if one has been stored.
    pub async fn fingerprint(&self, job: &str) -> Result<Option<Vec<u8>>, StoreError> {
        let select = "SELECT hashes FROM model_fingerprint WHERE job = $1";
        query_scalar(select).bind(job).fetch_optional(&self.pool).await
    }
}
