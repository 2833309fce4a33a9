//! Stores dataset cards as text, which `tributary_catalogue` interprets.

use std::collections::BTreeMap;

use sqlx::Row;

use super::{Storage, StorageError};

impl Storage {
    /// Returns the text of each published card, by dataset name.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn cards(&self) -> Result<BTreeMap<String, String>, StorageError> {
        let select = "SELECT dataset, text FROM card WHERE text IS NOT NULL";
        let rows: Vec<(String, String)> = sqlx::query_as(select).fetch_all(&self.pool).await?;
        Ok(rows.into_iter().collect())
    }

    /// Returns the text of each card that was withdrawn and has not been replaced, by dataset name.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn withdrawn_cards(&self) -> Result<BTreeMap<String, String>, StorageError> {
        let select = "SELECT dataset, withdrawn_text FROM card WHERE withdrawn_text IS NOT NULL";
        let rows: Vec<(String, String)> = sqlx::query_as(select).fetch_all(&self.pool).await?;
        Ok(rows.into_iter().collect())
    }

    /// Returns the text of a dataset's newest card, even if that card was withdrawn, or an empty string.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn newest_card(&self, dataset: &str) -> Result<String, StorageError> {
        let select = "SELECT coalesce(text, withdrawn_text, '') FROM card WHERE dataset = ?";
        let text = sqlx::query_scalar(select).bind(dataset).fetch_optional(&self.pool).await?;
        Ok(text.unwrap_or_default())
    }

    /// Returns the version of a dataset's newest card, even if that card was withdrawn, or 0 if the dataset never had a
    /// card.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn newest_card_version(&self, dataset: &str) -> Result<u32, StorageError> {
        let select = "SELECT version FROM card WHERE dataset = ?";
        let row = sqlx::query(select).bind(dataset).fetch_optional(&self.pool).await?;
        let version = row.map(|row| row.try_get::<i64, _>(0)).transpose()?.unwrap_or(0);
        u32::try_from(version).map_err(|_| StorageError::Corrupt("dataset card version".into()))
    }

    /// Publishes a dataset card, replacing the previous one.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn publish_card(
        &self,
        dataset: &str,
        version: u32,
        text: &str,
    ) -> Result<(), StorageError> {
        let insert = "INSERT INTO card (dataset, version, text) VALUES (?, ?, ?) \
                      ON CONFLICT (dataset) DO UPDATE SET version = excluded.version, text = excluded.text, \
                      withdrawn_text = NULL";
        let insert = sqlx::query(insert).bind(dataset).bind(i64::from(version)).bind(text);
        insert.execute(&self.pool).await?;
        self.copy_decisions().await
    }

    /// Withdraws a card, and returns whether there was one.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn withdraw_card(&self, dataset: &str) -> Result<bool, StorageError> {
        let update = "UPDATE card SET withdrawn_text = text, text = NULL WHERE dataset = ? AND text IS NOT NULL";
        let result = sqlx::query(update).bind(dataset).execute(&self.pool).await?;
        self.copy_decisions().await?;
        Ok(result.rows_affected() > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn newest_card_replaces_the_last_and_versions_are_never_reused() {
        let dir = tempfile::tempdir().unwrap();
        let storage = Storage::open(dir.path()).await.unwrap();
        assert_eq!(storage.newest_card_version("d").await.unwrap(), 0);
        assert!(!storage.withdraw_card("d").await.unwrap());
        storage.publish_card("d", 1, "one").await.unwrap();
        storage.publish_card("d", 2, "two").await.unwrap();
        storage.publish_card("e", 1, "other").await.unwrap();
        let cards = storage.cards().await.unwrap();
        assert_eq!((cards["d"].as_str(), cards["e"].as_str()), ("two", "other"));
        assert!(storage.withdraw_card("d").await.unwrap());
        assert!(!storage.withdraw_card("d").await.unwrap());
        assert_eq!(storage.cards().await.unwrap().len(), 1);
        assert_eq!(storage.newest_card("d").await.unwrap(), "two");
        assert_eq!(
            storage.newest_card_version("d").await.unwrap(),
            2,
            "other parties may still hold the withdrawn version"
        );
    }
}
