//! Stores the budget ledger's entries in the database, and updates the head file after each entry. That file holds the
//! ledger's length and last hash, which reveals a rollback of the database. The `book` table holds the entries, and the
//! `anchor` table holds the sequence number of the first entry for which the head file was updated.

use sqlx::sqlite::SqliteConnection;
use tributary_files::Flush;
use tributary_ledger::Entry;

use super::{Storage, StorageError, to_sql_integer};
use crate::state::ledger_head::{self, LedgerHeadFile};

impl Storage {
    /// Checks the budget ledger against its head file.
    ///
    /// # Errors
    /// [`StorageError::LedgerHead`] if the two disagree. Its message includes the remedy.
    pub async fn check_ledger_head(&self) -> Result<(), StorageError> {
        let head = self.ledger_head.read()?;
        // `since` is the sequence number of the first entry whose head was written to the head file.
        let select = sqlx::query_scalar("SELECT since FROM anchor");
        let since: Option<i64> = select.fetch_optional(&self.pool).await?;
        let since = since.map(u64::try_from).transpose();
        let since = since.map_err(|_| StorageError::Corrupt("anchor".into()))?;
        Ok(self.ledger_head.check(head, &self.ledger_entries().await?, since)?)
    }

    /// Returns the budget ledger's head file.
    pub fn ledger_head(&self) -> &LedgerHeadFile {
        &self.ledger_head
    }

    /// Advances the head file. Call this after committing the database transaction that inserts `entry`, and before any
    /// action that depends on the entry.
    pub(super) fn advance_head(
        &self,
        entry: Option<&Entry>,
        flush: Flush,
    ) -> Result<(), StorageError> {
        match entry {
            Some(entry) => Ok(self.ledger_head.advance(&ledger_head::head_after(entry), flush)?),
            None => Ok(()),
        }
    }

    /// Appends entries atomically and sets the head file to the last one. CLI commands use this to change or repair the
    /// ledger.
    ///
    /// # Errors
    /// Fails on database or file system errors.
    pub async fn append_all(&self, entries: &[Entry]) -> Result<(), StorageError> {
        let mut transaction = self.pool.begin().await?;
        for entry in entries {
            insert_entry(&mut transaction, entry).await?;
        }
        transaction.commit().await?;
        match entries.last() {
            Some(last) => Ok(self.ledger_head.set(&ledger_head::head_after(last))?),
            None => Ok(()),
        }
    }

    /// Returns the budget ledger's lines in order.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn ledger_lines(&self) -> Result<Vec<String>, StorageError> {
        Ok(sqlx::query_scalar("SELECT line FROM book ORDER BY sequence")
            .fetch_all(&self.pool)
            .await?)
    }

    /// Returns the budget ledger's entries in order.
    ///
    /// # Errors
    /// Fails on database errors, or if a line cannot be parsed as an [`Entry`].
    pub async fn ledger_entries(&self) -> Result<Vec<Entry>, StorageError> {
        let lines = self.ledger_lines().await?;
        let parse = |(i, line): (usize, &String)| {
            serde_json::from_str(line)
                .map_err(|e| StorageError::Corrupt(format!("budget ledger entry {i}: {e}")))
        };
        lines.iter().enumerate().map(parse).collect()
    }
}

/// Inserts an entry within a transaction. Call [`Storage::advance_head`] after the commit.
pub(super) async fn insert_entry(
    connection: &mut SqliteConnection,
    entry: &Entry,
) -> Result<(), StorageError> {
    let sequence = to_sql_integer(entry.sequence, "budget ledger sequence")?;
    let line = entry.to_line().map_err(|e| StorageError::Corrupt(e.to_string()))?;
    sqlx::query("INSERT INTO book (sequence, line) VALUES (?, ?)")
        .bind(sequence)
        .bind(line)
        .execute(&mut *connection)
        .await?;
    sqlx::query("INSERT OR IGNORE INTO anchor (id, since) VALUES (1, ?)")
        .bind(sequence)
        .execute(connection)
        .await?;
    Ok(())
}
