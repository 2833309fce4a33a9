//! Paged reads of the audit log, and the position up to which each notification target (such as a webhook) has received
//! it.

use std::collections::BTreeMap;

use crate::Store;
use crate::model::StoreError;
use crate::sql::{query, query_as, query_scalar};

impl Store {
    /// Returns the number of audit log entries.
    pub async fn audit_log_length(&self) -> Result<u64, StoreError> {
        let select = "SELECT coalesce(max(sequence), -1) + 1 FROM own_record";
        query_scalar(select).fetch_one(&self.pool).await
    }

    /// Returns up to `limit` audit log entries, starting at sequence number `first`.
    pub async fn audit_entries_from(
        &self,
        first: u64,
        limit: u32,
    ) -> Result<Vec<String>, StoreError> {
        let select = "SELECT line FROM own_record WHERE sequence >= $1 ORDER BY sequence LIMIT $2";
        query_scalar(select).bind(first).bind(limit).fetch_all(&self.pool).await
    }

    /// Returns each target's cursor: the sequence number of the next audit log entry to send to that target.
    pub async fn notification_cursors(&self) -> Result<BTreeMap<String, u64>, StoreError> {
        let select = query_as("SELECT target, place FROM follow_place");
        let rows: Vec<(String, u64)> = select.fetch_all(&self.pool).await?;
        Ok(rows.into_iter().collect())
    }

    /// Stores a target's cursor, or deletes it for `None`.
    pub async fn set_notification_cursor(
        &self,
        target: &str,
        cursor: Option<u64>,
    ) -> Result<(), StoreError> {
        let set = match cursor {
            None => query("DELETE FROM follow_place WHERE target = $1").bind(target),
            Some(cursor) => query(
                "INSERT INTO follow_place (target, place) VALUES ($1, $2)
                 ON CONFLICT (target) DO UPDATE SET place = excluded.place",
            )
            .bind(target)
            .bind(cursor),
        };
        set.execute(&self.pool).await.map(drop)
    }
}
