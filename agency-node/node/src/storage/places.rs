//! How far each target of `[[follow]]` has been told of the audit record.

use std::collections::BTreeMap;

use super::{Storage, StorageError};

impl Storage {
    /// How many entries the audit record has.
    ///
    /// # Errors
    /// From the database.
    pub async fn audit_length(&self) -> Result<u64, StorageError> {
        let select = sqlx::query_scalar("SELECT coalesce(max(sequence), -1) + 1 FROM audit");
        Ok(select.fetch_one(&self.pool).await?)
    }

    /// The number of the next entry for each target.
    ///
    /// # Errors
    /// From the database.
    pub async fn follow_places(&self) -> Result<BTreeMap<String, u64>, StorageError> {
        let select = sqlx::query_as("SELECT target, place FROM follow_place");
        let rows: Vec<(String, u64)> = select.fetch_all(&self.pool).await?;
        Ok(rows.into_iter().collect())
    }

    /// Keeps a target's place, or forgets it.
    ///
    /// # Errors
    /// From the database.
    pub async fn set_follow_place(
        &self,
        target: &str,
        place: Option<u64>,
    ) -> Result<(), StorageError> {
        let set = match place {
            None => sqlx::query("DELETE FROM follow_place WHERE target = ?").bind(target),
            Some(place) => {
                sqlx::query("INSERT OR REPLACE INTO follow_place (target, place) VALUES (?, ?)")
                    .bind(target)
                    .bind(i64::try_from(place).unwrap_or(i64::MAX))
            }
        };
        set.execute(&self.pool).await?;
        Ok(())
    }
}
