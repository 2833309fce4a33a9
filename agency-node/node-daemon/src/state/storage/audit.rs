//! Appends to the audit log, atomically with the change that each event describes.
//!
//! The daemon and the node's CLI commands write to the same audit log from separate processes. An entry is therefore
//! chained to the database's last line under the audit log's file lock, and the head file is written before that lock
//! is released. The head file holds the log's length and last hash outside the database, so that a truncated log can be
//! detected.

use sqlx::QueryBuilder;
use sqlx::sqlite::SqliteConnection;
use tributary_files::Flush;
use tributary_ledger::{Chain, Entry, Head};
use tributary_secagg::Identity;

use super::consent::{Change, apply};
use super::{Storage, StorageError, to_sql_integer};
use crate::state::audit::Event;
use crate::state::audit::head::{HeadError, HeadFile};
use crate::state::ledger_head::head_after;

impl Storage {
    /// Appends an audit event, and applies `change` to the database in the same transaction. The event's timestamp is
    /// the later of `at` and the latest time that the node has observed.
    ///
    /// # Errors
    /// Fails if the write fails, the log does not match its head file, or there is no signing key.
    pub async fn record(
        &self,
        at: &str,
        event: &Event,
        change: Change<'_>,
    ) -> Result<(), StorageError> {
        let mut appender = Appender::lock(self).await?;
        let mut transaction = self.pool.begin_with("BEGIN IMMEDIATE").await?;
        appender.append(&mut transaction, at, event).await?;
        apply(&mut transaction, change).await?;
        transaction.commit().await?;
        appender.finish(Flush::Now)?;
        self.copy_decisions().await
    }

    /// Returns the audit log's lines in order.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn audit_lines(&self) -> Result<Vec<String>, StorageError> {
        let select = "SELECT line FROM audit ORDER BY sequence";
        Ok(sqlx::query_scalar(select).fetch_all(&self.pool).await?)
    }

    /// Returns, in order, the lines that contain any of `texts` or are not valid JSON. The database does the search.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn audit_lines_with(&self, texts: &[&str]) -> Result<Vec<String>, StorageError> {
        let mut select = QueryBuilder::new("SELECT line FROM audit WHERE NOT json_valid(line)");
        for text in texts {
            select.push(" OR instr(line, ").push_bind(*text).push(") > 0");
        }
        Ok(select.push(" ORDER BY sequence").build_query_scalar().fetch_all(&self.pool).await?)
    }

    /// Returns the sequence number of the last event of a `dataset` command.
    pub(crate) async fn last_dataset_command(&self) -> Result<Option<i64>, StorageError> {
        let select = "SELECT sequence FROM audit WHERE instr(line, '\"command\":\"dataset ') > 0 \
                      ORDER BY sequence DESC LIMIT 1";
        Ok(sqlx::query_scalar(select).fetch_optional(&self.pool).await?)
    }

    /// Returns up to `limit` numbered lines, starting at sequence number `first`.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn audit_range(
        &self,
        first: i64,
        limit: u32,
    ) -> Result<Vec<(i64, String)>, StorageError> {
        let select =
            "SELECT sequence, line FROM audit WHERE sequence >= ? ORDER BY sequence LIMIT ?";
        Ok(sqlx::query_as(select).bind(first).bind(limit).fetch_all(&self.pool).await?)
    }

    /// Returns up to `limit` numbered lines before sequence number `end`, newest first.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn audit_before(
        &self,
        end: i64,
        limit: u32,
    ) -> Result<Vec<(i64, String)>, StorageError> {
        let select =
            "SELECT sequence, line FROM audit WHERE sequence < ? ORDER BY sequence DESC LIMIT ?";
        Ok(sqlx::query_as(select).bind(end).bind(limit).fetch_all(&self.pool).await?)
    }

    /// Returns the latest lines of the audit log, newest last.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn audit_tail(&self, limit: u32) -> Result<Vec<String>, StorageError> {
        let select = "SELECT line FROM audit ORDER BY sequence DESC LIMIT ?";
        let rows = sqlx::query_scalar(select).bind(limit).fetch_all(&self.pool).await?;
        Ok(rows.into_iter().rev().collect())
    }

    /// Checks the audit log against its head file.
    ///
    /// # Errors
    /// Fails if the two disagree or cannot be read. The message includes the remedy.
    pub async fn check_audit(&self) -> Result<(), StorageError> {
        let _lock = acquire_lock(&self.audit_head).await?;
        let mut connection = self.pool.acquire().await?;
        checked_head(&mut connection, &self.audit_head).await.map(drop)
    }

    /// Records a gap in a log with lost entries, so that appending can resume. Returns the head from before the loss,
    /// or the head of an empty log if the head file is missing.
    ///
    /// # Errors
    /// Fails if the log has lost no entries, or the gap event cannot be written.
    pub async fn record_gap(&self, at: &str, reason: &str, by: &str) -> Result<Head, StorageError> {
        let mut appender = Appender::lock(self).await?;
        let mut transaction = self.pool.begin_with("BEGIN IMMEDIATE").await?;
        let lost = match checked_head(&mut transaction, &self.audit_head).await {
            Ok(_) => return Err(StorageError::AuditLogComplete),
            Err(StorageError::AuditHead(HeadError::Behind { head, .. })) => head,
            Err(StorageError::AuditHead(HeadError::Missing { .. })) => Head::default(),
            Err(other) => return Err(other),
        };
        appender.chain = Some(Chain::resume(log_head(&mut transaction).await?));
        let (reason, by) = (reason.to_owned(), by.to_owned());
        let gap = Event::RecordGap { lost: lost.clone(), reason, by };
        appender.append(&mut transaction, at, &gap).await?;
        // The head file keeps the lost head until the gap event is committed. If a failure or crash precedes that
        // commit, the loss therefore stays visible and the recovery can be repeated.
        transaction.commit().await?;
        appender.finish(Flush::Now)?;
        Ok(lost)
    }
}

/// Holds the audit log's file lock while entries are appended in one transaction.
pub(super) struct Appender<'a> {
    signer: &'a Identity,
    file: &'a HeadFile,
    /// The chain after this transaction's latest entry.
    chain: Option<Chain>,
    _lock: std::fs::File,
}

impl<'a> Appender<'a> {
    /// Takes the audit log's file lock. Call this before the transaction begins.
    pub(super) async fn lock(storage: &'a Storage) -> Result<Self, StorageError> {
        let signer = storage.signer.as_deref().ok_or(StorageError::NoSigner)?;
        let file = &storage.audit_head;
        Ok(Self { signer, file, chain: None, _lock: acquire_lock(file).await? })
    }

    pub(super) async fn append(
        &mut self,
        connection: &mut SqliteConnection,
        at: &str,
        event: &Event,
    ) -> Result<(), StorageError> {
        let chain = match &mut self.chain {
            Some(chain) => chain,
            none => none.insert(Chain::resume(checked_head(connection, self.file).await?)),
        };
        let at = monotonic_time(connection, at).await?;
        let body = event.to_body().map_err(|error| StorageError::Corrupt(error.to_string()))?;
        let entry = chain.append(&at, &event.kind(), body, |bytes| self.signer.sign(bytes));
        insert(connection, &entry.map_err(|e| StorageError::Corrupt(e.to_string()))?).await
    }

    /// Writes the head file. Call this after the transaction commits.
    pub(super) fn finish(self, flush: Flush) -> Result<(), StorageError> {
        self.chain.map_or(Ok(()), |chain| Ok(self.file.write(chain.head(), flush)?))
    }
}

/// Takes the audit log's file lock. Waiting happens on another thread, because the task that holds the lock may need
/// the current thread to make progress.
async fn acquire_lock(head: &HeadFile) -> Result<std::fs::File, StorageError> {
    if let Some(lock) = head.try_lock() {
        return Ok(lock);
    }
    let head = head.clone();
    match tokio::task::spawn_blocking(move || head.lock()).await {
        Ok(lock) => Ok(lock?),
        Err(error) => Err(StorageError::Corrupt(error.to_string())),
    }
}

/// Returns the head of the log in the database, without consulting the head file.
pub(super) async fn log_head(connection: &mut SqliteConnection) -> Result<Head, StorageError> {
    let select = "SELECT line FROM audit ORDER BY sequence DESC LIMIT 1";
    let last_line = sqlx::query_scalar(select).fetch_optional(connection).await?;
    Ok(head_after_line(last_line)?.unwrap_or_default())
}

/// Returns the log's head after checking it against the head file.
async fn checked_head(
    connection: &mut SqliteConnection,
    file: &HeadFile,
) -> Result<Head, StorageError> {
    let head = log_head(connection).await?;
    let stored = file.read()?;
    let hash_at_stored_length = match &stored {
        Some(stored) if *stored == head => Some(stored.hash.clone()),
        Some(stored) => hash_at(connection, stored.length).await?,
        None => None,
    };
    file.check(stored, head.length, hash_at_stored_length.as_deref())?;
    Ok(head)
}

pub(super) async fn hash_at(
    connection: &mut SqliteConnection,
    length: u64,
) -> Result<Option<String>, StorageError> {
    let Some(sequence) = length.checked_sub(1).and_then(|at| i64::try_from(at).ok()) else {
        return Ok(None);
    };
    let select = sqlx::query_scalar("SELECT line FROM audit WHERE sequence = ?").bind(sequence);
    Ok(head_after_line(select.fetch_optional(connection).await?)?.map(|head| head.hash))
}

/// Returns the head of a log that ends with `line`.
fn head_after_line(line: Option<String>) -> Result<Option<Head>, StorageError> {
    let entry = line.map(|line| serde_json::from_str(&line)).transpose();
    let entry = entry.map_err(|e| StorageError::Corrupt(format!("audit log: {e}")))?;
    Ok(entry.as_ref().map(head_after))
}

async fn insert(connection: &mut SqliteConnection, entry: &Entry) -> Result<(), StorageError> {
    let line = entry.to_line().map_err(|e| StorageError::Corrupt(e.to_string()))?;
    let insert = sqlx::query("INSERT INTO audit (sequence, line) VALUES (?, ?)");
    insert
        .bind(to_sql_integer(entry.sequence, "audit sequence")?)
        .bind(line)
        .execute(connection)
        .await?;
    Ok(())
}

/// Returns the later of `at` and the latest time that the node has observed, which the table `clock` stores. Both have
/// the same RFC 3339 format, so they compare as text.
async fn monotonic_time(
    connection: &mut SqliteConnection,
    at: &str,
) -> Result<String, StorageError> {
    super::consent::advance_clock(connection, at).await?;
    Ok(sqlx::query_scalar("SELECT highest FROM clock").fetch_one(connection).await?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::enrolled_data_dir;
    use crate::state::audit;

    const AT: &str = "2026-01-01T00:00:00Z";

    fn event(n: u32) -> Event {
        Event::RoundCertified { job: "ab".into(), round: n, attempt: 0, survivors: Vec::new() }
    }

    async fn delete(storage: &Storage, sequence: i64) {
        let delete = sqlx::query("DELETE FROM audit WHERE sequence = ?").bind(sequence);
        delete.execute(&storage.pool).await.unwrap();
    }

    #[tokio::test]
    async fn truncated_log_blocks_appends_until_a_gap_is_recorded() {
        let (_root, dir) = enrolled_data_dir();
        let storage = dir.storage().await.unwrap();
        for n in 0..4 {
            storage.record(AT, &event(n), Change::None).await.unwrap();
        }
        assert!(
            storage.record_gap(AT, "nothing", "root").await.is_err(),
            "a complete log has no gap to record"
        );
        delete(&storage, 3).await;
        let error = storage.check_audit().await.unwrap_err().to_string();
        assert!(error.contains("entries at its end are missing"), "{error}");
        assert!(storage.record(AT, &event(9), Change::None).await.is_err());
        let lost = storage.record_gap(AT, "the disk was full", "root").await.unwrap();
        assert_eq!(lost.length, 4);
        storage.record(AT, &event(5), Change::None).await.unwrap();
        storage.check_audit().await.unwrap();
        let key = dir.identity().unwrap().verifying_key();
        let lines = storage.audit_lines().await.unwrap();
        let checked = audit::verify_log(&lines, &key, storage.audit_head.read().unwrap().as_ref());
        assert_eq!(checked.unwrap().gaps, 1);
        // A head recorded before the truncation is no longer in the log.
        assert!(audit::verify_log(&lines, &key, Some(&lost)).is_err());
        // A missing head file is an error too, because truncation could not be detected without that file.
        std::fs::remove_file(storage.audit_head.path()).unwrap();
        let error = storage.check_audit().await.unwrap_err().to_string();
        assert!(error.contains("audit recover"), "{error}");
        storage.record_gap(AT, "audit.head was deleted", "root").await.unwrap();
        storage.check_audit().await.unwrap();
    }

    #[tokio::test]
    async fn a_failure_to_record_the_gap_does_not_hide_the_truncation() {
        let (_root, dir) = enrolled_data_dir();
        let storage = dir.storage().await.unwrap();
        for n in 0..4 {
            storage.record(AT, &event(n), Change::None).await.unwrap();
        }
        delete(&storage, 3).await;
        let fail_inserts = "CREATE TRIGGER disk_full BEFORE INSERT ON audit BEGIN SELECT RAISE(ABORT, 'full'); END";
        sqlx::query(fail_inserts).execute(&storage.pool).await.unwrap();
        storage.record_gap(AT, "a restore", "root").await.unwrap_err();
        storage.check_audit().await.unwrap_err();
        sqlx::query("DROP TRIGGER disk_full").execute(&storage.pool).await.unwrap();
        assert_eq!(storage.record_gap(AT, "a restore", "root").await.unwrap().length, 4);
    }

    #[tokio::test]
    async fn a_crash_between_database_and_head_file_loses_nothing() {
        let (_root, dir) = enrolled_data_dir();
        let storage = dir.storage().await.unwrap();
        storage.record(AT, &event(0), Change::None).await.unwrap();
        let before = storage.audit_head.read().unwrap().unwrap();
        storage.record(AT, &event(1), Change::None).await.unwrap();
        storage.audit_head.set(&before).unwrap();
        storage.check_audit().await.unwrap();
        storage.record(AT, &event(2), Change::None).await.unwrap();
        assert_eq!(storage.audit_head.read().unwrap().unwrap().length, 3);
    }

    #[tokio::test]
    async fn daemon_and_commands_append_to_one_chain() {
        let (_root, dir) = enrolled_data_dir();
        // Enrolment creates the database without concurrent writers.
        dir.storage().await.unwrap().close().await;
        let write = |from: u32| {
            let dir = dir.clone();
            async move {
                let storage = dir.storage().await.unwrap();
                for n in from..from + 15 {
                    storage.record(AT, &event(n), Change::None).await.unwrap();
                }
            }
        };
        tokio::join!(write(0), write(100), write(200));
        let storage = dir.storage().await.unwrap();
        let lines = storage.audit_lines().await.unwrap();
        assert_eq!(lines.len(), 45);
        let key = dir.identity().unwrap().verifying_key();
        audit::verify_log(&lines, &key, storage.audit_head.read().unwrap().as_ref()).unwrap();
    }

    #[tokio::test]
    async fn timestamps_are_monotonic_and_a_failed_change_leaves_no_entry() {
        let (_root, dir) = enrolled_data_dir();
        let storage = dir.storage().await.unwrap();
        storage.record("2026-05-01T00:00:00Z", &event(0), Change::None).await.unwrap();
        storage.record(AT, &event(1), Change::None).await.unwrap();
        let last = storage.audit_tail(1).await.unwrap().pop().unwrap();
        assert!(last.contains("2026-05-01T00:00:00Z"), "{last}");
        let highest = storage.latest_observed_time().await.unwrap();
        assert_eq!(highest.as_deref(), Some("2026-05-01T00:00:00Z"));
        let row = crate::consent::PeerRow {
            agency: "b".into(),
            fingerprint: "f".into(),
            origin: "operator".into(),
            added: AT.into(),
        };
        storage.record(AT, &event(2), Change::Pin(&row)).await.unwrap();
        assert!(
            storage.record(AT, &event(3), Change::Pin(&row)).await.is_err(),
            "pinning a key twice must fail"
        );
        assert_eq!(storage.audit_lines().await.unwrap().len(), 3);
        storage.check_audit().await.unwrap();
    }

    #[tokio::test]
    async fn dataset_versions_are_found_without_loading_round_events() {
        let (_root, dir) = enrolled_data_dir();
        let storage = dir.storage().await.unwrap();
        for n in 0..6 {
            let (dataset, was, is) = ("d".to_owned(), n.to_string(), (n + 1).to_string());
            let next =
                if n % 3 == 1 { Event::DatasetChanged { dataset, was, is } } else { event(n) };
            storage.record(AT, &next, Change::None).await.unwrap();
        }
        let lines = storage.audit_lines_with(&[audit::DATASET_EVENT_MARKER]).await.unwrap();
        // Events 1 and 4 change the dataset, and event 4 sets its version to "5".
        assert_eq!((lines.len(), &audit::dataset_versions(&lines).unwrap()["d"][..]), (2, "5"));
        let search_texts = [audit::DATASET_EVENT_MARKER, "\"round\":3"];
        assert_eq!(storage.audit_lines_with(&search_texts).await.unwrap().len(), 3);
        sqlx::query("UPDATE audit SET line = 'cut' WHERE sequence = 0")
            .execute(&storage.pool)
            .await
            .unwrap();
        let lines = storage.audit_lines_with(&[audit::DATASET_EVENT_MARKER]).await.unwrap();
        assert!(
            audit::dataset_versions(&lines).is_err(),
            "a corrupt line could have been a dataset event"
        );
    }

    #[tokio::test]
    async fn each_signature_is_verified_once_and_later_tampering_is_detected() {
        let (_root, dir) = enrolled_data_dir();
        let (storage, key) =
            (dir.storage().await.unwrap(), dir.identity().unwrap().verifying_key());
        let record = async |rounds: std::ops::Range<u32>| {
            for n in rounds {
                storage.record(AT, &event(n), Change::None).await.unwrap();
            }
        };
        let mut verifier = audit::verifier::AuditVerifier::default();
        for (rounds, length) in [(0..7, 7), (7..7, 7), (7..9, 9)] {
            record(rounds).await;
            let checked = verifier.update(&storage, &key).await.unwrap();
            assert_eq!(
                checked,
                audit::verify_log(&storage.audit_lines().await.unwrap(), &key, None).unwrap()
            );
            assert_eq!((checked.head.length, verifier.signatures), (length, length));
        }
        let other = Identity::generate().unwrap().verifying_key();
        assert!(verifier.update(&storage, &other).await.is_err());
        verifier.update(&storage, &key).await.unwrap();
        delete(&storage, 8).await;
        assert_eq!(verifier.update(&storage, &key).await.unwrap().head.length, 8);
        let change = "UPDATE audit SET line = replace(line, '\"round\":4', '\"round\":5')";
        sqlx::query(change).execute(&storage.pool).await.unwrap();
        for _ in 0..2 {
            let error = verifier.update(&storage, &key).await.unwrap_err().to_string();
            assert!(error.contains("line 5: content does not match"), "{error}");
        }
    }
}
