//! Which agencies are connected, so that commands beside the service can say it.
//!
//! True only while a service runs: whoever reads it has to know whether one does.

use crate::Store;
use crate::model::StoreError;
use crate::sql::{each, query};

/// An agency with an open session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Connected {
    /// The agency.
    pub agency: String,
    /// Since when, Unix seconds.
    pub since: i64,
    /// Version of its software, in its own words.
    pub software: String,
}

impl Store {
    /// Replaces all of it.
    pub async fn put_connected(&self, all: &[Connected]) -> Result<(), StoreError> {
        let mut tx = self.pool.begin().await?;
        query("DELETE FROM session").execute(&mut tx).await?;
        for Connected { agency, since, software } in all {
            query("INSERT INTO session (agency, since, software) VALUES ($1, $2, $3)")
                .bind(agency)
                .bind(since)
                .bind(software)
                .execute(&mut tx)
                .await?;
        }
        tx.commit().await
    }

    /// Who is connected, by name.
    pub async fn connected(&self) -> Result<Vec<Connected>, StoreError> {
        let rows = query("SELECT agency, since, software FROM session ORDER BY agency")
            .fetch_all(&self.pool)
            .await?;
        each(&rows, |(agency, since, software)| Ok(Connected { agency, since, software }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_newest_word_replaces_the_one_before() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        let session = |agency: &str, since| Connected {
            agency: agency.to_owned(),
            since,
            software: "0.1.0".to_owned(),
        };
        let both = [session("nasa", 5), session("nih", 7)];
        store.put_connected(&both).await.unwrap();
        assert_eq!(store.connected().await.unwrap(), both);
        store.put_connected(&both[1..]).await.unwrap();
        assert_eq!(store.connected().await.unwrap(), both[1..]);
    }
}
