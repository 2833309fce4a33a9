//! The last reported head of each agency's budget ledger.
//!
//! Marks are opaque here: only the agency can interpret them.

use std::collections::BTreeMap;

use crate::Store;
use crate::model::StoreError;
use crate::sql::{Query, array, each, query, query_as};

/// The head of an agency's budget ledger.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredBook {
    /// The agency.
    pub agency: String,
    /// Number of ledger entries.
    pub entries: u64,
    /// An opaque value by which the agency recognises the last entry.
    pub mark: [u8; 32],
}

impl Store {
    /// Stores ledger heads, replacing the agencies' previous ones.
    pub async fn put_books(&self, books: &[StoredBook]) -> Result<(), StoreError> {
        let mut tx = self.pool.begin().await?;
        for StoredBook { agency, entries, mark } in books {
            query("INSERT INTO book (agency, entries, mark) VALUES ($1, $2, $3)
                 ON CONFLICT (agency) DO UPDATE SET entries = excluded.entries, mark = excluded.mark,
                     away_since = NULL")
                .bind(agency)
                .bind(entries)
                .bind(mark)
                .execute(&mut tx)
                .await?;
        }
        tx.commit().await
    }

    /// Returns all ledger heads, ordered by agency.
    pub async fn books(&self) -> Result<Vec<StoredBook>, StoreError> {
        self.books_by(query("SELECT agency, entries, mark FROM book ORDER BY agency")).await
    }

    /// Returns one agency's ledger head.
    pub async fn book(&self, agency: &str) -> Result<Option<StoredBook>, StoreError> {
        let select = query("SELECT agency, entries, mark FROM book WHERE agency = $1");
        Ok(self.books_by(select.bind(agency)).await?.pop())
    }

    async fn books_by(&self, select: Query) -> Result<Vec<StoredBook>, StoreError> {
        each(&select.fetch_all(&self.pool).await?, |(agency, entries, mark)| {
            Ok(StoredBook { agency, entries, mark: array(mark, "a budget ledger head")? })
        })
    }

    /// Records since when (Unix seconds) a node has refused to connect because its ledger is outdated. `None`, or the
    /// next reported head, clears this.
    pub async fn put_away(&self, agency: &str, since: Option<i64>) -> Result<(), StoreError> {
        let update = query("UPDATE book SET away_since = $1 WHERE agency = $2");
        update.bind(since).bind(agency).execute(&self.pool).await?;
        Ok(())
    }

    /// Returns the agencies whose nodes refuse to connect because of an outdated ledger, and since when.
    pub async fn away(&self) -> Result<BTreeMap<String, i64>, StoreError> {
        let select = "SELECT agency, away_since FROM book WHERE away_since IS NOT NULL";
        let rows: Vec<(String, i64)> = query_as(select).fetch_all(&self.pool).await?;
        Ok(rows.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_newest_word_of_an_agency_counts_and_others_stay() {
        crate::testing::on_both(async |store| {
            let book = |agency: &str, entries| StoredBook {
                agency: agency.to_owned(),
                entries,
                mark: [entries as u8; 32],
            };
            store.put_books(&[book("nasa", 5), book("nih", 9)]).await.unwrap();
            // A shorter ledger is stored too, because the agency has accepted it.
            store.put_books(&[book("nih", 7)]).await.unwrap();
            assert_eq!(store.books().await.unwrap(), [book("nasa", 5), book("nih", 7)]);
            for agency in ["nasa", "nih"] {
                store.put_away(agency, Some(9)).await.unwrap();
            }
            store.put_books(&[book("nih", 8)]).await.unwrap();
            assert_eq!(store.away().await.unwrap(), [("nasa".to_owned(), 9)].into());
            store.put_away("nasa", None).await.unwrap();
            assert!(store.away().await.unwrap().is_empty());
        })
        .await;
    }
}
