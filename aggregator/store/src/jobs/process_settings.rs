//! Stores digests of the settings of each process in a cluster. The store treats the digests as opaque text.

use crate::Store;
use crate::model::StoreError;
use crate::sql::{query, query_as};

impl Store {
    /// Records the digests of the settings of a process that is about to take a lease.
    pub async fn set_process_settings(&self, name: &str, digests: &str) -> Result<(), StoreError> {
        let upsert = query(
            "INSERT INTO process_settings (name, digests) VALUES ($1, $2)
             ON CONFLICT (name) DO UPDATE SET digests = excluded.digests",
        );
        upsert.bind(name).bind(digests).execute(&self.pool).await.map(drop)
    }

    /// Returns the name and settings digests of every process with a valid lease.
    pub async fn process_settings(&self) -> Result<Vec<(String, String)>, StoreError> {
        // A database with an older schema lacks this table.
        if !self.has_table("process_settings").await? {
            return Ok(Vec::new());
        }
        let select = format!(
            "SELECT name, digests FROM process_settings JOIN process USING (name) WHERE until > {} ORDER BY name",
            self.pool.clock()
        );
        query_as(select).fetch_all(&self.pool).await
    }
}
