//! Stores the budget ledger's entries in the database, and updates the copy and the head file after each entry. The head file holds the
//! ledger's length and last hash, which reveals a rollback of the database. The `book` table holds the entries, and the
//! `anchor` table holds the sequence number of the first entry for which the head file was updated.

use std::sync::Arc;

use sqlx::sqlite::SqliteConnection;
use tributary_files::Flush;
use tributary_ledger::Entry;
use tributary_messages::warning;

use super::{Storage, StorageError, to_sql_integer};
use crate::state::ledger_copy::{CopyProblem, Header, LedgerCopy, first_rewritten};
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

    /// Sets the copy that follows the ledger.
    #[must_use]
    pub fn with_copy(self, copy: Option<Arc<LedgerCopy>>) -> Self {
        Self { copy, ..self }
    }

    /// Makes every write fail whose ledger entries cannot be copied. The daemon needs this. A command only warns,
    /// because it sends nothing, and the daemon updates the copy before it continues.
    #[must_use]
    pub fn requiring_copy(self) -> Self {
        Self { requires_copy: true, ..self }
    }

    /// Returns the ledger's copy, if the node keeps one.
    pub fn copy(&self) -> Option<&LedgerCopy> {
        self.copy.as_deref()
    }

    /// Writes the entries and decisions that the copy lacks. The caller must hold the ledger's lock.
    ///
    /// # Errors
    /// Fails if the copy cannot be reached, and as [`Storage::check_copy`].
    pub async fn update_copy(&self) -> Result<(), StorageError> {
        let Some(copy) = &self.copy else { return Ok(()) };
        self.copy_entries().await?;
        Box::pin(self.sync_decisions(copy, false)).await
    }

    async fn copy_entries(&self) -> Result<(), StorageError> {
        let Some(copy) = &self.copy else { return Ok(()) };
        let identity = self.signer.as_ref().ok_or(StorageError::NoSigner)?;
        let copied = copy.read_newest().await?;
        self.check_copy(copy, &copied.header).await?;
        let first = to_sql_integer(first_rewritten(copied.header.head.length), "ledger length")?;
        let select =
            sqlx::query_scalar("SELECT line FROM book WHERE sequence >= ? ORDER BY sequence");
        let lines: Vec<String> = select.bind(first).fetch_all(&self.pool).await?;
        let is_current = lines == copied.lines
            && first.unsigned_abs() + lines.len() as u64 == copied.header.head.length
            && copied.header.key == identity.verifying_key();
        if !is_current {
            copy.write(&lines, identity, false).await?;
        }
        Ok(())
    }

    /// Checks that a copy with this header is in use and is a beginning of this ledger.
    ///
    /// # Errors
    /// [`StorageError::Copy`] otherwise. Such a copy may be the only record of a charge, so it must not be overwritten.
    pub async fn check_copy(&self, copy: &LedgerCopy, header: &Header) -> Result<(), StorageError> {
        let Header { key, head, is_closed } = header;
        let is_own_key = self.signer.as_ref().is_some_and(|signer| signer.verifying_key() == *key);
        // A shared head identifies the ledger even after the node has replaced its signing key.
        let is_beginning = match self.ledger_head_at(head.length).await? {
            Some(own) => own == *head,
            None => head.length == 0 && is_own_key,
        };
        let problem = if is_beginning && !is_closed {
            return Ok(());
        } else if is_beginning {
            CopyProblem::Closed
        } else if !is_own_key {
            CopyProblem::Foreign(key.fingerprint())
        } else {
            let (copied, own) = (copy.read_all().await?.lines, self.ledger_lines().await?);
            if copied.starts_with(&own) {
                CopyProblem::Ahead { copied: head.length, own: own.len() as u64 }
            } else {
                CopyProblem::Forked
            }
        };
        Err(copy.error(problem).into())
    }

    /// Updates the copy after a commit. This precedes the update of the head file, so that an outage of the copy leaves
    /// no head that a restore from the copy would fail to reach.
    async fn copy_new_entries(&self) -> Result<(), StorageError> {
        self.tolerate_copy_error(self.copy_entries().await)
    }

    /// Turns a failure of the copy into a warning, except in the daemon.
    pub(super) fn tolerate_copy_error(
        &self,
        result: Result<(), StorageError>,
    ) -> Result<(), StorageError> {
        match result {
            Err(error @ StorageError::Copy(_)) if !self.requires_copy => {
                warning!("ledger_copy", "{error}. Until then, a restore would lose this change")
                    .emit();
                Ok(())
            }
            result => result,
        }
    }

    /// Updates the copy and advances the head file. Call this after committing the database transaction that inserts
    /// `entry`, and before any action that depends on the entry.
    pub(super) async fn advance_head(
        &self,
        entry: Option<&Entry>,
        flush: Flush,
    ) -> Result<(), StorageError> {
        let Some(entry) = entry else { return Ok(()) };
        self.copy_new_entries().await?;
        Ok(self.ledger_head.advance(&ledger_head::head_after(entry), flush)?)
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
            super::first_months::note_gap(&mut transaction, entry).await?;
        }
        transaction.commit().await?;
        let Some(last) = entries.last() else { return Ok(()) };
        self.copy_new_entries().await?;
        Ok(self.ledger_head.set(&ledger_head::head_after(last))?)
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
