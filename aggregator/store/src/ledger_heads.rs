//! Stores the last reported head of each agency's privacy budget ledger, in the `book` table.
//!
//! A head is an entry count and a *mark*, a digest of the last entry that only the agency can interpret.

use std::collections::BTreeMap;

use crate::Store;
use crate::model::StoreError;
use crate::sql::{Query, array, map_rows, query, query_as};

/// The head of an agency's budget ledger.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredLedgerHead {
    /// The agency.
    pub agency: String,
    /// Number of ledger entries.
    pub entries: u64,
    /// An opaque value by which the agency recognises the last entry.
    pub mark: [u8; 32],
}

impl Store {
    /// Stores ledger heads, replacing the previous heads of those agencies only.
    pub async fn put_ledger_heads(&self, heads: &[StoredLedgerHead]) -> Result<(), StoreError> {
        let mut tx = self.pool.begin().await?;
        for StoredLedgerHead { agency, entries, mark } in heads {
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
    pub async fn ledger_heads(&self) -> Result<Vec<StoredLedgerHead>, StoreError> {
        self.fetch_ledger_heads(query("SELECT agency, entries, mark FROM book ORDER BY agency"))
            .await
    }

    /// Returns one agency's ledger head.
    pub async fn ledger_head(&self, agency: &str) -> Result<Option<StoredLedgerHead>, StoreError> {
        let select = query("SELECT agency, entries, mark FROM book WHERE agency = $1");
        Ok(self.fetch_ledger_heads(select.bind(agency)).await?.pop())
    }

    async fn fetch_ledger_heads(&self, select: Query) -> Result<Vec<StoredLedgerHead>, StoreError> {
        map_rows(&select.fetch_all(&self.pool).await?, |(agency, entries, mark)| {
            Ok(StoredLedgerHead { agency, entries, mark: array(mark, "a budget ledger head")? })
        })
    }

    /// Records the time (Unix seconds) at which a node began refusing to connect because its ledger is an outdated
    /// copy, such as one from a backup. The time is stored in `away_since`. Passing `None` clears it, as does the next
    /// reported head.
    pub async fn set_ledger_outdated(
        &self,
        agency: &str,
        since: Option<i64>,
    ) -> Result<(), StoreError> {
        let update = query("UPDATE book SET away_since = $1 WHERE agency = $2");
        update.bind(since).bind(agency).execute(&self.pool).await?;
        Ok(())
    }

    /// Returns the agencies whose nodes refuse to connect because of an outdated ledger, and since when.
    pub async fn outdated_ledgers(&self) -> Result<BTreeMap<String, i64>, StoreError> {
        let select = "SELECT agency, away_since FROM book WHERE away_since IS NOT NULL";
        let rows: Vec<(String, i64)> = query_as(select).fetch_all(&self.pool).await?;
        Ok(rows.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn new_ledger_head_replaces_only_that_agencys_head() {
        crate::testing::on_sqlite_and_postgres(async |store| {
            let head = |agency: &str, entries| StoredLedgerHead {
                agency: agency.to_owned(),
                entries,
                mark: [entries as u8; 32],
            };
            store.put_ledger_heads(&[head("nasa", 5), head("nih", 9)]).await.unwrap();
            // A head with fewer entries also replaces the stored one, because an agency may decide to continue from a
            // shorter ledger.
            store.put_ledger_heads(&[head("nih", 7)]).await.unwrap();
            assert_eq!(store.ledger_heads().await.unwrap(), [head("nasa", 5), head("nih", 7)]);
            for agency in ["nasa", "nih"] {
                store.set_ledger_outdated(agency, Some(9)).await.unwrap();
            }
            store.put_ledger_heads(&[head("nih", 8)]).await.unwrap();
            assert_eq!(store.outdated_ledgers().await.unwrap(), [("nasa".to_owned(), 9)].into());
            store.set_ledger_outdated("nasa", None).await.unwrap();
            assert!(store.outdated_ledgers().await.unwrap().is_empty());
        })
        .await;
    }
}
