//! Stores the halt: the reason why the node refuses to connect, such as an outdated budget ledger. The halt is one
//! database row that survives further connection attempts and restarts.
//!
//! Also stores the heads of absorbed budget ledgers: other copies whose charges have been merged into this node's
//! ledger. Those heads are in the table `counted`, and cause no halt if the aggregator reports them.

use sqlx::Row;
use tributary_ledger::{Entry, Head};

use super::{Storage, StorageError};
use crate::state::halt::Halt;
use crate::state::ledger_head::head_after;

impl Storage {
    /// Returns the stored halt, even if the node's administrator has resolved it. Normally there is none.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn halt(&self) -> Result<Option<Halt>, StorageError> {
        let select = sqlx::query("SELECT why, entries, mark FROM halt");
        let Some(row) = select.fetch_optional(&self.pool).await? else { return Ok(None) };
        let corrupt = || StorageError::Corrupt("halt reason".into());
        let (entries, mark): (Option<i64>, Option<Vec<u8>>) = (row.try_get(1)?, row.try_get(2)?);
        Ok(Some(Halt {
            why: row.try_get(0)?,
            entries: entries.map(u64::try_from).transpose().map_err(|_| corrupt())?,
            mark: mark.map(TryInto::try_into).transpose().map_err(|_| corrupt())?,
        }))
    }

    /// Replaces the halt. `None` clears it.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn set_halt(&self, halt: Option<&Halt>) -> Result<(), StorageError> {
        let query = match halt {
            None => sqlx::query("DELETE FROM halt"),
            Some(Halt { why, entries, mark }) => {
                let insert =
                    "INSERT OR REPLACE INTO halt (id, why, entries, mark) VALUES (1, ?, ?, ?)";
                sqlx::query(insert)
                    .bind(why)
                    .bind(entries.map(|entries| i64::try_from(entries).unwrap_or(i64::MAX)))
                    .bind(mark.map(|mark| mark.to_vec()))
            }
        };
        query.execute(&self.pool).await?;
        self.copy_decisions().await
    }

    /// Stores the head (length and last hash) that an absorbed budget ledger had after each of its entries.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn store_absorbed_heads(&self, ledger: &[Entry]) -> Result<(), StorageError> {
        let mut transaction = self.pool.begin().await?;
        for Head { length, hash } in ledger.iter().map(head_after) {
            sqlx::query("INSERT OR IGNORE INTO counted (length, hash) VALUES (?, ?)")
                .bind(i64::try_from(length).unwrap_or(i64::MAX))
                .bind(hash)
                .execute(&mut *transaction)
                .await?;
        }
        Ok(transaction.commit().await?)
    }

    /// Returns the heads that this node's ledger and all absorbed ledgers had after their first `length` entries.
    ///
    /// # Errors
    /// As [`Storage::ledger_head_at`].
    pub async fn heads_at(&self, length: u64) -> Result<Vec<Head>, StorageError> {
        let select = sqlx::query_scalar("SELECT hash FROM counted WHERE length = ?");
        let absorbed = select.bind(i64::try_from(length).unwrap_or(i64::MAX));
        let absorbed: Vec<String> = absorbed.fetch_all(&self.pool).await?;
        let absorbed = absorbed.into_iter().map(|hash| Head { length, hash });
        Ok(absorbed.chain(self.ledger_head_at(length).await?).collect())
    }

    /// Returns the head of this node's ledger after its first `length` entries, or `None` if `length` is 0 or the
    /// ledger has fewer entries.
    ///
    /// # Errors
    /// Fails on database errors, or if the stored JSON line is not a valid ledger entry.
    pub async fn ledger_head_at(&self, length: u64) -> Result<Option<Head>, StorageError> {
        let Some(sequence) =
            length.checked_sub(1).and_then(|sequence| i64::try_from(sequence).ok())
        else {
            return Ok(None);
        };
        let select = sqlx::query("SELECT line FROM book WHERE sequence = ?").bind(sequence);
        let Some(row) = select.fetch_optional(&self.pool).await? else { return Ok(None) };
        let entry: Entry = serde_json::from_str(&row.try_get::<String, _>(0)?)
            .map_err(|e| StorageError::Corrupt(format!("budget ledger entry {sequence}: {e}")))?;
        Ok(Some(head_after(&entry)))
    }
}
