//! The store itself: opening it on a file or on a server.

#[cfg(test)]
mod file_tests;
#[cfg(test)]
mod server_tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use sqlx::sqlite::SqliteConnectOptions;

use crate::failure_cause::FailureCause;
use crate::model::StoreError;
use crate::objects::Objects;
use crate::piecewise::PIECE;
use crate::schema;
use crate::sql::postgres::{Connections, Server};
use crate::sql::{Pool, query, query_scalar, sqlite};

/// Everything the aggregator must not forget. Each call is one transaction: durable when it returns `Ok`, without effect
/// when it returns `Err`, but for [`StoreError::AnswerLost`].
#[derive(Debug, Clone)]
pub struct Store {
    pub(crate) pool: Pool,
    pub(crate) folder: PathBuf,
    /// Longest piece of a large value, bytes.
    pub(crate) piece: usize,
    /// Where large values are written, if not into the database.
    pub(crate) objects: Option<Objects>,
}

impl Store {
    /// Opens the file, makes it if absent, and brings its schema up to date.
    ///
    /// # Errors
    /// If the file cannot be opened or its schema is newer than this software.
    pub async fn open(path: &Path) -> Result<Self, StoreError> {
        Self::with(sqlite::options(path)).await
    }

    /// Opens the state that a server keeps for the federation with this public key, and brings its schema up to date.
    /// `folder` is for scratch files.
    ///
    /// # Errors
    /// If the server is away or refuses, or the database holds no state or that of another federation.
    pub async fn connect(
        server: &Server,
        folder: &Path,
        signing_key: &[u8; 32],
    ) -> Result<Self, StoreError> {
        Self::attach(server, folder, false).await?.of(signing_key).await
    }

    /// As [`Store::connect`]; an empty database becomes this federation's.
    ///
    /// # Errors
    /// If the server is away or refuses, or the database is another federation's.
    pub async fn create(
        server: &Server,
        folder: &Path,
        signing_key: &[u8; 32],
    ) -> Result<Self, StoreError> {
        let store = Self::attach(server, folder, true).await?;
        let claim =
            "INSERT INTO federation (one, signing_key) VALUES (1, $1) ON CONFLICT DO NOTHING";
        query(claim).bind(signing_key).execute(&store.pool).await?;
        store.of(signing_key).await
    }

    /// Looks whether [`Store::connect`] would find a state, and changes nothing.
    ///
    /// # Errors
    /// As [`Store::connect`].
    pub async fn look(server: &Server, signing_key: &[u8; 32]) -> Result<(), StoreError> {
        let store = Self::on(Connections::open(server, None, false).await?, Path::new(""));
        store.of(signing_key).await?.close().await;
        Ok(())
    }

    /// Whether other processes, on other machines too, can use the same state: true on a server.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        matches!(self.pool, Pool::Postgres(_))
    }

    /// The folder of the file, and of scratch files: what is wrong with that disk is wrong with the store.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The database, for people.
    #[must_use]
    pub fn name(&self) -> String {
        match &self.pool {
            Pool::Sqlite(pool) => pool.connect_options().get_filename().display().to_string(),
            Pool::Postgres(server) => server.name.to_string(),
        }
    }

    /// Why the server would take nothing now, as far as asking tells; `None` for a file.
    pub async fn server_problem(&self) -> Option<StoreError> {
        if !self.is_shared() {
            return None;
        }
        let select = query_scalar::<bool>("SELECT current_setting('transaction_read_only') = 'on'");
        let (database, cause) = (self.name(), FailureCause::ReadOnly);
        let read_only = StoreError::Server { database, cause, error: "it is read-only".to_owned() };
        select.fetch_one(&self.pool).await.map_or_else(Some, |is| is.then_some(read_only))
    }

    /// The database's clock, Unix milliseconds.
    pub async fn clock(&self) -> Result<i64, StoreError> {
        query_scalar(format!("SELECT {}", self.pool.clock())).fetch_one(&self.pool).await
    }

    /// Closes the connections; a file's log is checkpointed.
    pub async fn close(&self) {
        self.pool.close().await;
    }

    async fn with(options: SqliteConnectOptions) -> Result<Self, StoreError> {
        let folder = options.get_filename().parent().unwrap_or(Path::new("")).to_owned();
        let pool = sqlite::open(options).await?;
        schema::of_file().run(&pool).await?;
        Ok(Self { pool: Pool::Sqlite(pool), folder, piece: PIECE, objects: None })
    }

    /// Whatever the database holds. Its tables are made if `create`.
    pub(crate) async fn attach(
        server: &Server,
        folder: &Path,
        create: bool,
    ) -> Result<Self, StoreError> {
        Ok(Self::on(Connections::open(server, Some(schema::of_server()), create).await?, folder))
    }

    fn on(connections: Connections, folder: &Path) -> Self {
        let pool = Pool::Postgres(Arc::new(connections));
        Self { pool, folder: folder.to_owned(), piece: PIECE, objects: None }
    }

    /// Itself, if it is the state of this federation.
    async fn of(self, signing_key: &[u8; 32]) -> Result<Self, StoreError> {
        let known = query_scalar::<Vec<u8>>("SELECT signing_key FROM federation");
        let error = match known.fetch_optional(&self.pool).await? {
            Some(known) if known == signing_key => return Ok(self),
            Some(_) => StoreError::OtherFederation(self.name()),
            None => StoreError::NoState(self.name()),
        };
        self.close().await;
        Err(error)
    }
}
