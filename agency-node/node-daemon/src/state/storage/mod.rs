//! A node's durable state: one SQLite file in WAL mode with every commit synced, a file for each large model state, and
//! the head files of the budget ledger and audit log. A head is the number of entries and the hash of the last entry.
//!
//! This module stores lines and bytes without interpreting them. A failed write, such as on a full or read-only disk,
//! stops the node before anything is sent.

mod audit;
mod cards;
mod checkpoints;
mod consent;
mod cursors;
mod datasets;
mod decisions;
mod first_months;
mod halt;
mod ledger;
mod model_states;
mod models;
mod notifications;
mod people;
mod retired;
mod snapshot;
mod state_changes;
mod studies;
mod withdrawn;
mod write;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use sqlx::Row;
use sqlx::sqlite::{
    SqliteConnectOptions, SqliteConnection, SqliteJournalMode, SqlitePool, SqlitePoolOptions,
    SqliteSynchronous,
};
use tributary_daemon::database::{self, files, pieces};
use tributary_secagg::Identity;

use crate::engine::StoredJob;
use crate::state::audit::head::{HeadError, HeadFile};
use crate::state::ledger_copy::{CopyError, LedgerCopy};
use crate::state::ledger_head::{LedgerHeadError, LedgerHeadFile};
use crate::state::schema;
pub use crate::state::schema::FILE;

pub use consent::Change;
pub use datasets::{DatasetRow, Source};
pub use first_months::FirstMonthList;
pub use models::ModelRow;
pub use people::PasskeyRow;
pub use studies::StudyRow;
pub use withdrawn::WithdrawnRow;
pub use write::{DurableStore, Write};

/// Names of the values that are stored in chunks: the certified state, the initial state and the client state.
const STATE: &str = "state";
const START: &str = "start";
const CLIENT_STATE: &str = "own";

/// The node's state database.
#[derive(Debug, Clone)]
pub struct Storage {
    pool: SqlitePool,
    data_dir: PathBuf,
    ledger_head: LedgerHeadFile,
    audit_head: HeadFile,
    /// Signs entries of the audit log.
    signer: Option<Arc<Identity>>,
    /// The copy of the budget ledger, if the node keeps one.
    copy: Option<Arc<LedgerCopy>>,
    /// Whether a write fails if its ledger entries cannot be copied.
    requires_copy: bool,
    /// Maximum chunk size of a large value, in bytes.
    chunk_bytes: usize,
    /// The size from which a model state is kept in a file, in bytes.
    min_file_bytes: usize,
}

/// A failure of the durable state.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// A database error.
    #[error(
        "state database: {0}; the node has sent nothing that it did not store first. {advice}",
        advice = advice(.0)
    )]
    Database(sqlx::Error),
    /// The schema is from a newer version or was tampered with.
    #[error("state database: {0}; was it written by a newer version?")]
    Migration(sqlx::migrate::MigrateError),
    /// A stored value is not what this software writes.
    #[error("state database: corrupt {0}; restore the database from a backup")]
    Corrupt(String),
    /// The file for a model state cannot be written.
    #[error(
        "a model state of {bytes} bytes cannot be written to {folder}: {error}; the node has sent nothing that it did \
         not store first. Free disk space for the state and the budget ledger's reserve, or fix the permissions: a \
         running node then resumes automatically",
        folder = folder.display()
    )]
    StateNotWritten {
        /// The data directory.
        folder: PathBuf,
        /// The state's size.
        bytes: usize,
        /// The cause.
        error: std::io::Error,
    },
    /// The file of a model state is missing, damaged or unreadable.
    #[error(
        "the model state of job {job} cannot be read from {path}: {error}. The node fetches the state of a running job \
         again by itself. For a job that has ended, put that file back, or restore a backup (`tributary node backup restore`)",
        path = path.display()
    )]
    StateLost {
        /// The job's hash, hex.
        job: String,
        /// The file.
        path: PathBuf,
        /// The cause.
        error: std::io::Error,
    },
    /// The budget ledger in the database does not reach the head recorded in its head file, or that file cannot be
    /// written.
    #[error(transparent)]
    LedgerHead(#[from] LedgerHeadError),
    /// The budget ledger cannot be copied.
    #[error("{}", .0.explain())]
    Copy(CopyError),
    /// The policy in the ledger's copy cannot be put in force.
    #[error("the ledger's copy has a later policy than {path}, which cannot be replaced: {1}. Make its folder writable for the node's user, or save the current policy there", path = .0.display())]
    Policy(PathBuf, std::io::Error),
    /// The audit log in the database does not reach the head recorded in its head file, or that file cannot be written.
    #[error(transparent)]
    AuditHead(#[from] HeadError),
    /// Recovery was requested although the audit log has no missing entries.
    #[error("the audit log is complete: there is nothing to recover")]
    AuditLogComplete,
    /// An audit event cannot be written without the node's signing key.
    #[error("an entry of the audit log needs the node's signing key, but the key cannot be read")]
    NoSigner,
}

// No `#[from]`: the message already includes the error, so a source would repeat it.
impl From<sqlx::Error> for StorageError {
    fn from(error: sqlx::Error) -> Self {
        Self::Database(error)
    }
}

impl From<CopyError> for StorageError {
    fn from(error: CopyError) -> Self {
        Self::Copy(error)
    }
}

impl From<sqlx::migrate::MigrateError> for StorageError {
    fn from(error: sqlx::migrate::MigrateError) -> Self {
        Self::Migration(error)
    }
}

/// Returns the remedy for an error, depending on whether the database file is damaged, is locked, or cannot be written
/// for another reason.
fn advice(error: &sqlx::Error) -> &'static str {
    let code = match error {
        sqlx::Error::Database(error) => error.code().and_then(|code| code.parse::<u32>().ok()),
        _ => None,
    };
    // https://www.sqlite.org/rescode.html: the low byte is the primary code.
    match code.map(|code| code & 0xff) {
        // `SQLITE_CORRUPT` or `SQLITE_NOTADB`.
        Some(11 | 26) => {
            "Move the file aside and keep it, restore a backup (`tributary node backup restore`), then start the node again"
        }
        // `SQLITE_BUSY` or `SQLITE_LOCKED`.
        Some(5 | 6) => "Stop the program that has locked the file, then start the node again",
        _ => "Free disk space or fix the permissions: a running node then resumes automatically",
    }
}

impl Storage {
    /// Opens the database in the data directory, creates it if absent, and brings its schema up to date.
    /// [`Storage::check_ledger_head`] must be called separately to check the budget ledger against its head file.
    ///
    /// # Errors
    /// Fails if the database cannot be opened or written, or its schema is newer than this software.
    pub async fn open(data_dir: &Path) -> Result<Self, StorageError> {
        let path = data_dir.join(FILE);
        database::create_private(&path).map_err(|e| StorageError::Database(sqlx::Error::Io(e)))?;
        let options = SqliteConnectOptions::new()
            .filename(&path)
            .create_if_missing(true)
            .journal_mode(SqliteJournalMode::Wal)
            .synchronous(SqliteSynchronous::Full)
            .busy_timeout(Duration::from_secs(20));
        let options = database::space::vacuum_incrementally_if_new(options);
        // Keep one permanent connection, because SQLite's change counter, `PRAGMA data_version`, is only comparable
        // within a connection.
        let pool =
            SqlitePoolOptions::new().max_connections(1).max_lifetime(None).idle_timeout(None);
        // Skip the liveness test: an idle SQLite connection does not break, and each test costs two thread switches.
        let pool = pool.test_before_acquire(false).connect_with(options).await?;
        database::migrator(schema::STEPS).run(&pool).await?;
        let (ledger_head_file, audit_head) =
            (LedgerHeadFile::in_dir(data_dir), HeadFile::in_dir(data_dir));
        Ok(Self {
            pool,
            data_dir: data_dir.to_owned(),
            ledger_head: ledger_head_file,
            audit_head,
            signer: None,
            copy: None,
            requires_copy: false,
            chunk_bytes: pieces::MAX_PIECE_BYTES,
            min_file_bytes: files::MIN_FILE_BYTES,
        })
    }

    /// Sets the key that signs audit events.
    #[must_use]
    pub fn with_signer(self, signer: Option<Arc<Identity>>) -> Self {
        Self { signer, ..self }
    }

    /// The data directory.
    pub fn dir(&self) -> &Path {
        self.ledger_head.path().parent().unwrap_or(Path::new("."))
    }

    /// Returns the space of deleted values to the file system, or keeps it for new values if the database was created
    /// without incremental vacuuming.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn reclaim_space(&self) -> Result<(), StorageError> {
        Ok(database::space::reclaim(&self.pool).await.map(drop)?)
    }

    /// Checkpoints the write-ahead log and closes the database.
    pub async fn close(&self) {
        // If the checkpoint fails, the log remains and is replayed at the next open.
        let _ = sqlx::query("PRAGMA wal_checkpoint(TRUNCATE)").execute(&self.pool).await;
        self.pool.close().await;
    }

    /// The jobs in progress, the newest last. A model state whose file cannot be read is returned empty, which no job
    /// accepts, so that the other jobs run and this one can be abandoned. [`Storage::model`] gives the reason.
    ///
    /// # Errors
    /// Fails on database errors.
    pub async fn open_jobs(&self) -> Result<Vec<StoredJob>, StorageError> {
        self.jobs(None).await
    }

    /// Loads the job with this hex hash, or all jobs in progress if `hash` is `None`.
    async fn jobs(&self, hash: Option<&str>) -> Result<Vec<StoredJob>, StorageError> {
        let _pin = self.pin_state_files()?;
        let unless_listing = |read| match read {
            Err(StorageError::StateLost { .. }) if hash.is_none() => Ok(Some(Vec::new())),
            read => read,
        };
        // Read from one snapshot, because a running daemon may be writing a job's next training state.
        let mut transaction = self.pool.begin().await?;
        let select = "SELECT manifest, epoch, state, certificate, answered_epoch, answered_restart, own, hash, start \
                      FROM job WHERE coalesce(hash = ?, outcome IS NULL) ORDER BY rowid";
        let rows = sqlx::query(select).bind(hash).fetch_all(&mut *transaction).await?;
        let mut jobs = Vec::with_capacity(rows.len());
        for row in rows {
            let job: String = row.try_get(7)?;
            let state = self.read_state(&mut transaction, (&job, STATE), row.try_get(2)?).await;
            let start = self.read_state(&mut transaction, (&job, START), row.try_get(8)?).await;
            let certificate: Option<Vec<u8>> = row.try_get(3)?;
            let (epoch, restart): (Option<i64>, Option<i64>) = (row.try_get(4)?, row.try_get(5)?);
            // `answered` is the number and restart count of the latest key epoch whose start message this node
            // answered.
            let answered = match (epoch.map(u32::try_from), restart.map(u8::try_from)) {
                (Some(Ok(epoch)), Some(Ok(restart))) => Some((epoch, restart)),
                (None, None) => None,
                _ => return Err(StorageError::Corrupt("key epoch number".into())),
            };
            jobs.push(StoredJob {
                manifest: row.try_get(0)?,
                epoch: row.try_get(1)?,
                start: unless_listing(start)?,
                state: unless_listing(state)?.zip(certificate),
                answered,
                client_state: read_chunked(&mut transaction, (&job, CLIENT_STATE), row.try_get(6)?)
                    .await?,
            });
        }
        Ok(jobs)
    }
}

/// Converts a number to SQLite's signed integer type.
fn to_sql_integer(number: u64, field_name: &str) -> Result<i64, StorageError> {
    i64::try_from(number).map_err(|_| StorageError::Corrupt(field_name.to_owned()))
}

/// Reads a chunked value, given its first chunk.
async fn read_chunked(
    connection: &mut SqliteConnection,
    key: (&str, &str),
    first: Option<Vec<u8>>,
) -> Result<Option<Vec<u8>>, sqlx::Error> {
    match first {
        Some(first) => pieces::read(connection, key, first).await.map(Some),
        None => Ok(None),
    }
}

#[cfg(test)]
mod tests;
