//! Durable state of a node: one SQLite file in WAL mode, every commit synced, and the heads of the
//! budget book and of the audit record in files beside it.
//!
//! Opaque to meaning: it keeps lines and bytes. A write that fails (disk full, read-only) is an
//! error that stops the node before anything is sent.

mod advice;
mod audit;
mod book;
mod cards;
mod checkpoints;
mod consent;
mod datasets;
mod halt;
mod models;
mod notifications;
mod people;
mod places;
mod record;
mod retired;
mod snapshot;
mod studies;
mod withdrawn;
mod write;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use sqlx::Row;
use sqlx::sqlite::{
    SqliteConnectOptions, SqliteConnection, SqliteJournalMode, SqlitePool, SqlitePoolOptions,
    SqliteSynchronous,
};
use tributary_daemon::database::{self, pieces};
use tributary_secagg::Identity;

use crate::engine::StoredJob;
use crate::state::anchor::{Anchor, AnchorError};
use crate::state::audit::head::{HeadError, HeadFile};
use crate::state::schema;
pub use crate::state::schema::FILE;

pub use consent::Change;
pub use datasets::{DatasetRow, Source};
pub use models::ModelRow;
pub use people::PasskeyRow;
pub use studies::StudyRow;
pub use withdrawn::WithdrawnRow;
pub use write::{Durable, Write};

/// Values in pieces: a certified state, the state that a job begins with, and what this agency keeps for itself.
const STATE: &str = "state";
const START: &str = "start";
const OWN: &str = "own";

/// Durable state.
#[derive(Debug, Clone)]
pub struct Storage {
    pool: SqlitePool,
    anchor: Anchor,
    audit_head: HeadFile,
    /// Signs entries of the audit record.
    signer: Option<Arc<Identity>>,
    /// Longest piece of a large value, bytes.
    piece: usize,
}

/// The database refused or failed.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// The database.
    #[error(
        "state database: {0}; nothing was sent that is not recorded. {advice}",
        advice = advice::advice(.0)
    )]
    Database(sqlx::Error),
    /// The schema is from a newer version or was tampered with.
    #[error("state database: {0}; was it written by a newer version?")]
    Migration(sqlx::migrate::MigrateError),
    /// A stored value is not what this software writes.
    #[error("state database: corrupt {0}; restore it from a backup")]
    Corrupt(String),
    /// The budget book is not the newest, or its head cannot be written down.
    #[error(transparent)]
    Anchor(#[from] AnchorError),
    /// The audit record is not the newest, or its head cannot be written down.
    #[error(transparent)]
    AuditHead(#[from] HeadError),
    /// A gap where there is none.
    #[error("the audit record is whole: there is nothing to recover")]
    AuditWhole,
    /// An entry of the audit record without the node's signing key.
    #[error("an entry of the audit record needs the node's signing key, and it cannot be read")]
    NoSigner,
}

// Said in full by the message: a source beside it would be said a second time.
impl From<sqlx::Error> for StorageError {
    fn from(error: sqlx::Error) -> Self {
        Self::Database(error)
    }
}

impl From<sqlx::migrate::MigrateError> for StorageError {
    fn from(error: sqlx::migrate::MigrateError) -> Self {
        Self::Migration(error)
    }
}

impl Storage {
    /// Opens the file in the data directory, makes it if absent, and brings its schema up to date.
    /// Whether its book is the newest is [`Storage::check_anchor`]'s to say.
    ///
    /// # Errors
    /// If it cannot be opened or written, or its schema is newer than this software.
    pub async fn open(data_dir: &Path) -> Result<Self, StorageError> {
        let path = data_dir.join(FILE);
        // Before SQLite does, so that its owner alone can read it.
        tributary_files::open_private(&path)
            .map_err(|e| StorageError::Database(sqlx::Error::Io(e)))?;
        let options = SqliteConnectOptions::new()
            .filename(&path)
            .create_if_missing(true)
            .journal_mode(SqliteJournalMode::Wal)
            .synchronous(SqliteSynchronous::Full)
            .busy_timeout(Duration::from_secs(20));
        // One connection for good: `data_version` compares what one and the same connection has seen.
        let pool =
            SqlitePoolOptions::new().max_connections(1).max_lifetime(None).idle_timeout(None);
        // A file's connection does not break while it rests, and each test of it is two switches of threads.
        let pool = pool.test_before_acquire(false).connect_with(options).await?;
        database::migrator(schema::STEPS).run(&pool).await?;
        let (anchor, audit_head) = (Anchor::in_dir(data_dir), HeadFile::in_dir(data_dir));
        Ok(Self { pool, anchor, audit_head, signer: None, piece: pieces::PIECE })
    }

    /// With the key that signs entries of the audit record.
    #[must_use]
    pub fn with_signer(self, signer: Option<Arc<Identity>>) -> Self {
        Self { signer, ..self }
    }

    /// The data directory.
    pub fn dir(&self) -> &Path {
        self.anchor.path().parent().unwrap_or(Path::new("."))
    }

    /// Closes the file, with all that was written in it and nothing beside it.
    pub async fn close(&self) {
        // What cannot be moved now stays where it is and is read again.
        let _ = sqlx::query("PRAGMA wal_checkpoint(TRUNCATE)").execute(&self.pool).await;
        self.pool.close().await;
    }

    /// The jobs in progress, the newest last.
    ///
    /// # Errors
    /// From the database.
    pub async fn open_jobs(&self) -> Result<Vec<StoredJob>, StorageError> {
        self.jobs(None).await
    }

    /// The job with this hash, hex; without one, those in progress.
    async fn jobs(&self, hash: Option<&str>) -> Result<Vec<StoredJob>, StorageError> {
        // One moment, also beside a daemon that writes the next state.
        let mut all = self.pool.begin().await?;
        let select = "SELECT manifest, epoch, state, certificate, answered_epoch, answered_restart, own, hash, start, \
                      held_out FROM job WHERE coalesce(hash = ?, outcome IS NULL) ORDER BY rowid";
        let rows = sqlx::query(select).bind(hash).fetch_all(&mut *all).await?;
        let mut jobs = Vec::with_capacity(rows.len());
        for row in rows {
            let job: String = row.try_get(7)?;
            let state = whole(&mut all, (&job, STATE), row.try_get(2)?).await?;
            let certificate: Option<Vec<u8>> = row.try_get(3)?;
            let (epoch, restart): (Option<i64>, Option<i64>) = (row.try_get(4)?, row.try_get(5)?);
            let answered = match (epoch.map(u32::try_from), restart.map(u8::try_from)) {
                (Some(Ok(epoch)), Some(Ok(restart))) => Some((epoch, restart)),
                (None, None) => None,
                _ => return Err(StorageError::Corrupt("answered epoch".into())),
            };
            jobs.push(StoredJob {
                manifest: row.try_get(0)?,
                epoch: row.try_get(1)?,
                start: whole(&mut all, (&job, START), row.try_get(8)?).await?,
                state: state.zip(certificate),
                answered,
                client_state: whole(&mut all, (&job, OWN), row.try_get(6)?).await?,
                held_out: row.try_get(9)?,
            });
        }
        Ok(jobs)
    }
}

/// A number as SQLite takes it.
fn signed(number: u64, what: &str) -> Result<i64, StorageError> {
    i64::try_from(number).map_err(|_| StorageError::Corrupt(what.to_owned()))
}

/// The value behind a first piece, if there is one.
async fn whole(
    from: &mut SqliteConnection,
    of: (&str, &str),
    first: Option<Vec<u8>>,
) -> Result<Option<Vec<u8>>, sqlx::Error> {
    match first {
        Some(first) => pieces::read(from, of, first).await.map(Some),
        None => Ok(None),
    }
}

#[cfg(test)]
mod kill;

#[cfg(test)]
mod tests;
