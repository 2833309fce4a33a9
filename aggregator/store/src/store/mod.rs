//! Opens the store on an SQLite file or a PostgreSQL server.
//!
//! `tributary aggregator store copy` leaves a *moved mark* in the source database, which prevents that stale copy from
//! being opened.

mod admission;
#[cfg(test)]
mod file_tests;
#[cfg(test)]
mod server_tests;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;
use tributary_daemon::data_dir::disk::{self, DiskCause};

use self::admission::ExpectedFederation;
use crate::failure_cause::FailureCause;
use crate::model::StoreError;
use crate::objects::{ObjectHash, Objects};
use crate::sql::postgres::{Connections, Server};
use crate::sql::{Pool, query, query_scalar, sqlite};

/// Maximum size in bytes of a piece of a large value. Three copies of a piece are in memory while it is written.
pub(crate) const MAX_PIECE_BYTES: usize = 512 << 10;

/// The aggregator's durable state. Each call is one transaction: durable when it returns `Ok`, and without effect when
/// it returns `Err`, except for [`StoreError::CommitUnconfirmed`].
#[derive(Debug, Clone)]
pub struct Store {
    pub(crate) pool: Pool,
    pub(crate) folder: PathBuf,
    /// Maximum size of one piece of a large value, in bytes.
    pub(crate) piece_size: usize,
    /// The object store for large values. Without one, they are stored beside an SQLite file, or in PostgreSQL.
    pub(crate) objects: Option<Objects>,
    /// The local objects that this store or a clone has yet to delete.
    pub(crate) postponed_deletions: Arc<Mutex<Vec<ObjectHash>>>,
    /// Notified when this store or a clone has committed a job's new state.
    pub(crate) state_changes: Arc<Notify>,
}

impl Store {
    /// Opens an SQLite file, creating it if necessary, and brings its schema up to date.
    ///
    /// # Errors
    /// If the file cannot be opened, its schema is newer than this software, it has a moved mark, or it needs a
    /// migration while an older version of the aggregator is using it.
    pub async fn open(path: &Path) -> Result<Self, StoreError> {
        let migrated =
            Self::open_unchecked(path).await?.check_and_migrate(ExpectedFederation::Any).await?;
        // Reconnect, because a connection that saw the old schema would expand `SELECT *` to the old columns.
        let reopened = Self::open_unchecked(path).await;
        migrated.close().await;
        reopened
    }

    /// Opens the state that a PostgreSQL server keeps for the federation with this public key, and brings its schema up
    /// to date. `folder` is for scratch files.
    ///
    /// # Errors
    /// If the server is unreachable or refuses the connection, the database holds no state or that of another
    /// federation, the database has a moved mark, or the database needs a migration while an older version of the
    /// aggregator is using it. In all these cases, the database is left unchanged.
    pub async fn connect(
        server: &Server,
        folder: &Path,
        signing_key: &[u8; 32],
    ) -> Result<Self, StoreError> {
        Self::connect_unchecked(server, folder)
            .await?
            .check_and_migrate(ExpectedFederation::Own(signing_key))
            .await
    }

    /// Connects like [`Store::connect`], and also initialises an empty database for this federation.
    ///
    /// # Errors
    /// If the server is unreachable or refuses the connection, or the database is another federation's.
    pub async fn create(
        server: &Server,
        folder: &Path,
        signing_key: &[u8; 32],
    ) -> Result<Self, StoreError> {
        let store = Self::connect_unchecked(server, folder).await?;
        let store = store.check_and_migrate(ExpectedFederation::OwnOrNone(signing_key)).await?;
        let claim =
            "INSERT INTO federation (one, signing_key) VALUES (1, $1) ON CONFLICT DO NOTHING";
        query(claim).bind(signing_key).execute(&store.pool).await?;
        // Another federation may have claimed the database first.
        store.check_federation(ExpectedFederation::Own(signing_key)).await?;
        Ok(store)
    }

    /// Checks whether [`Store::connect`] would find this federation's data in the database, without changing anything.
    ///
    /// # Errors
    /// As [`Store::connect`].
    pub async fn check_server(server: &Server, signing_key: &[u8; 32]) -> Result<(), StoreError> {
        let store = Self::connect_unchecked(server, Path::new("")).await?;
        let checked = store.check(ExpectedFederation::Own(signing_key)).await;
        store.close().await;
        checked
    }

    /// Runs the checks of [`Store::check_server`] and [`Store::check_objects`]. Returns the object store's warning, if
    /// any, and each live process's name and settings digests ([`Store::process_settings`]).
    ///
    /// # Errors
    /// Returns the error of either check.
    pub async fn check_server_and_objects(
        server: &Server,
        signing_key: &[u8; 32],
        objects: Option<Objects>,
    ) -> Result<(Option<String>, Vec<(String, String)>), StoreError> {
        let store = Self::connect_unchecked(server, Path::new("")).await?;
        let checked = async {
            store.check(ExpectedFederation::Own(signing_key)).await?;
            Ok((store.clone().inspect_objects(objects).await?, store.process_settings().await?))
        };
        let checked = checked.await;
        store.close().await;
        checked
    }

    /// Clears the moved mark of an SQLite database, and returns the destination of the copy, which the mark recorded.
    ///
    /// # Errors
    /// Returns any database error.
    pub async fn reopen_file(path: &Path) -> Result<Option<String>, StoreError> {
        Self::open_unchecked(path).await?.unmark_moved(ExpectedFederation::Any).await
    }

    /// Clears the moved mark of a PostgreSQL database, and returns the destination of the copy, which the mark
    /// recorded.
    ///
    /// # Errors
    /// If the server is unreachable or refuses the connection, or the database holds no state of this federation.
    pub async fn reopen(
        server: &Server,
        signing_key: &[u8; 32],
    ) -> Result<Option<String>, StoreError> {
        Self::connect_unchecked(server, Path::new(""))
            .await?
            .unmark_moved(ExpectedFederation::Own(signing_key))
            .await
    }

    /// Returns whether processes on other machines can share this state, which is true for PostgreSQL.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        matches!(self.pool, Pool::Postgres(_))
    }

    /// Returns the directory of the SQLite file and scratch files. If that directory's disk is full or failing, the
    /// store counts as unable to write.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns the database's display name.
    #[must_use]
    pub fn name(&self) -> String {
        match &self.pool {
            Pool::Sqlite(pool) => pool.connect_options().get_filename().display().to_string(),
            Pool::Postgres(server) => server.name.to_string(),
        }
    }

    /// Returns an error if the PostgreSQL server is unreachable or read-only. Always `None` with SQLite.
    pub async fn server_problem(&self) -> Option<StoreError> {
        if !self.is_shared() {
            return None;
        }
        let select = query_scalar::<bool>("SELECT current_setting('transaction_read_only') = 'on'");
        let (database, cause) = (self.name(), FailureCause::ReadOnly);
        let read_only =
            StoreError::Server { database, cause, error: "the database is read-only".to_owned() };
        select
            .fetch_one(&self.pool)
            .await
            .map_or_else(Some, |is_read_only| is_read_only.then_some(read_only))
    }

    /// Returns why the database rejects writes, in words that any agency or user may see because they contain no paths
    /// or addresses. The database is tested directly, because a process that cannot write to it also cannot report an
    /// [`Outage`](crate::Outage).
    pub(crate) async fn write_obstacle(&self) -> Option<String> {
        let disk = if self.is_shared() { None } else { disk::find_write_problem(&self.folder) };
        let disk = disk.map(|problem| problem.cause);
        // Ignore a permission error, because a CLI command may run as an operating system user who lacks the service's
        // write permissions.
        if let Some(cause) = disk.filter(|cause| *cause != DiskCause::Denied) {
            return Some(cause.to_string());
        }
        let description = match self.server_problem().await.map(|problem| problem.failure_cause()) {
            Some(FailureCause::ReadOnly) => "its database is read-only",
            Some(_) => "its database does not answer",
            None => return None,
        };
        Some(description.to_owned())
    }

    /// Returns the database's clock in Unix milliseconds.
    pub async fn clock(&self) -> Result<i64, StoreError> {
        query_scalar(format!("SELECT {}", self.pool.clock())).fetch_one(&self.pool).await
    }

    /// Closes the connections. With SQLite, this checkpoints the write-ahead log.
    pub async fn close(&self) {
        self.pool.close().await;
    }

    /// Connects to a PostgreSQL database that holds no federation's state yet, and creates the tables.
    pub(crate) async fn connect_empty(server: &Server, folder: &Path) -> Result<Self, StoreError> {
        Self::connect_unchecked(server, folder)
            .await?
            .check_and_migrate(ExpectedFederation::Empty)
            .await
    }

    /// Opens an SQLite file without checks or migrations.
    pub(crate) async fn open_unchecked(path: &Path) -> Result<Self, StoreError> {
        let folder = path.parent().unwrap_or(Path::new("")).to_owned();
        let pool = Pool::Sqlite(sqlite::open(sqlite::options(path)).await?);
        Ok(Self {
            pool,
            folder,
            piece_size: MAX_PIECE_BYTES,
            objects: None,
            postponed_deletions: Arc::default(),
            state_changes: Arc::default(),
        })
    }

    /// Connects to PostgreSQL without checks or migrations.
    async fn connect_unchecked(server: &Server, folder: &Path) -> Result<Self, StoreError> {
        let pool = Pool::Postgres(Arc::new(Connections::open(server).await?));
        Ok(Self {
            pool,
            folder: folder.to_owned(),
            piece_size: MAX_PIECE_BYTES,
            objects: None,
            postponed_deletions: Arc::default(),
            state_changes: Arc::default(),
        })
    }
}
