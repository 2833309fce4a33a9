//! A PostgreSQL database that several processes use at once.
//!
//! Locks and settings last for one transaction, so PostgreSQL releases them when a frozen aggregator process's
//! transaction times out.

mod address;
mod connection_guard;
mod dialer;
mod errors;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use sqlx::migrate::{MigrateError, Migrator};
use sqlx::pool::PoolConnection;
use sqlx::postgres::{PgPool, PgPoolOptions, PgRow};
use sqlx::{AssertSqlSafe, Column as _, Connection as _, Postgres, Row as _, TypeInfo as _};
use tokio::sync::Mutex;
use tokio::time::timeout;

pub(crate) use address::APPLICATION;
pub use address::Server;
pub(crate) use connection_guard::ConnectionGuard;

use self::dialer::{Dialer, expect_writable};
use super::{Statement, StatementResult, Value};
use crate::model::StoreError;

/// Maximum connections per process, which limits how many jobs commit concurrently.
const MAX_CONNECTIONS: u32 = 16;

/// Timeout for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for a statement's response. It exceeds `lock_timeout` in `BEGIN_WRITE`.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(60);

/// Begins a write transaction that commits durably regardless of the server's default, with timeouts that limit
/// blocking.
const BEGIN_WRITE: &str = "BEGIN ISOLATION LEVEL READ COMMITTED;
    SET LOCAL idle_in_transaction_session_timeout = '10s'; SET LOCAL lock_timeout = '45s';
    SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'";

/// Takes the write lock, an advisory lock that serialises writers across processes. Its key is "tributar" in ASCII.
const WRITE_LOCK: &str = "SELECT pg_advisory_xact_lock(8390884927342928242)";

/// Begins a read-only snapshot. The idle timeout is long because a reader may be copying to slow storage. That is
/// acceptable because a reader blocks only migrations.
const BEGIN_READ: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY;
    SET LOCAL idle_in_transaction_session_timeout = '10min'";

/// The escape character, U+0001. PostgreSQL text cannot contain NUL, so NUL is stored as U+0001 U+0001, and U+0001 as
/// U+0001 U+0002.
const ESCAPE: char = '\u{1}';

/// The transaction mode: with the global write lock, with row locks only, or read-only. See [`Pool`](super::Pool).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TransactionMode {
    WriteLock,
    RowLocks,
    ReadOnly,
}

/// The connections of one process.
pub(crate) struct Connections {
    pool: PgPool,
    dialer: Dialer,
    /// Ensures that only one caller at a time searches for another host while the pool has `MAX_CONNECTIONS`
    /// connections.
    host_search: Mutex<()>,
    /// The database's display name.
    pub(crate) name: Arc<str>,
    /// Lets one connection at a time request the write lock. Otherwise each waiting connection of a frozen process
    /// would get the lock in turn, and block other processes until its own timeout.
    write_gate: Arc<Mutex<()>>,
}

impl Connections {
    /// Connects and checks the database's encoding, without modifying the database.
    pub(crate) async fn open(server: &Server) -> Result<Self, StoreError> {
        let (name, dialer) = (Arc::<str>::from(server.to_string()), Dialer::new(server));
        let convert_error = |error| errors::to_store_error(&name, error);
        let (mut test_connection, options) = dialer.connect().await?;
        let encoding = sqlx::query_scalar("SELECT current_setting('server_encoding')");
        let encoding: String =
            encoding.fetch_one(&mut test_connection).await.map_err(convert_error)?;
        test_connection.close().await.map_err(convert_error)?;
        if encoding != "UTF8" {
            let problem = format!(
                "the database encoding is {encoding}; create a database with ENCODING 'UTF8'"
            );
            return Err(StoreError::Unsuitable { database: name.to_string(), problem });
        }
        let mut pool = PgPoolOptions::new()
            .max_connections(MAX_CONNECTIONS)
            .acquire_timeout(CONNECT_TIMEOUT)
            .idle_timeout(Duration::from_secs(60));
        if server.has_several_hosts() {
            // Check that each new connection accepts writes, because the chosen primary may since have become a
            // standby.
            pool = pool.after_connect(|connection, _| Box::pin(expect_writable(connection)));
        }
        Ok(Self {
            pool: pool.connect_lazy_with(options),
            dialer,
            host_search: Mutex::default(),
            name,
            write_gate: Arc::default(),
        })
    }

    /// Runs the migrations under the write lock.
    pub(crate) async fn migrate(&self, mut migrator: Migrator) -> Result<(), StoreError> {
        let convert_error = |error| errors::to_store_error(&self.name, error);
        let mut migration_connection = self.acquire().await?.detach();
        let begin =
            format!("{BEGIN_WRITE}; SET LOCAL client_min_messages = 'warning'; {WRITE_LOCK}");
        let mut tx =
            migration_connection.begin_with(AssertSqlSafe(begin)).await.map_err(convert_error)?;
        // Disable sqlx's own migration lock. It lasts for the whole connection, so a frozen process would keep it even
        // after its transaction timed out.
        migrator.set_locking(false);
        migrator.run_direct(None, &mut *tx, false).await.map_err(|error| match error {
            MigrateError::Execute(error) | MigrateError::ExecuteMigration(error, _) => {
                convert_error(error)
            }
            other => other.into(),
        })?;
        tx.commit().await.map_err(convert_error)?;
        migration_connection.close().await.map_err(convert_error)
    }

    pub(super) async fn begin(&self, mode: TransactionMode) -> Result<ConnectionGuard, StoreError> {
        let (write_permit, begin) = match mode {
            TransactionMode::WriteLock => {
                let write_permit =
                    timeout(STATEMENT_TIMEOUT, self.write_gate.clone().lock_owned()).await;
                let write_permit = write_permit
                    .map_err(|_| errors::to_store_error(&self.name, errors::timeout_error()))?;
                (Some(write_permit), format!("{BEGIN_WRITE}; {WRITE_LOCK}"))
            }
            TransactionMode::RowLocks => (None, BEGIN_WRITE.to_owned()),
            TransactionMode::ReadOnly => (None, BEGIN_READ.to_owned()),
        };
        let mut connection = self.check_out().await?;
        connection.begin(begin, write_permit).await?;
        Ok(connection)
    }

    /// Runs a single statement: a `SELECT` directly, and any other in its own transaction under the write lock.
    pub(super) async fn run(&self, statement: Statement) -> Result<StatementResult, StoreError> {
        if statement.text.trim_start().starts_with("SELECT") {
            return self.check_out().await?.run(statement).await;
        }
        let mut tx = self.begin(TransactionMode::WriteLock).await?;
        let result = tx.run(statement).await?;
        tx.commit().await?;
        Ok(result)
    }

    /// Closes the pool, waiting at most two seconds for an unresponsive server.
    pub(super) async fn close(&self) {
        let _ = timeout(Duration::from_secs(2), self.pool.close()).await;
    }

    async fn check_out(&self) -> Result<ConnectionGuard, StoreError> {
        Ok(ConnectionGuard::new(self.acquire().await?, self.name.clone()))
    }

    async fn acquire(&self) -> Result<PoolConnection<Postgres>, StoreError> {
        let convert_error = |error| errors::to_store_error(&self.name, error);
        let first_attempt = tokio::select! {
            connection = self.pool.acquire() => connection,
            Some(error) = self.diagnose_connection() => return Err(error),
        };
        match first_attempt {
            Err(sqlx::Error::PoolTimedOut | sqlx::Error::PoolClosed) | Ok(_) => {
                first_attempt.map_err(convert_error)
            }
            // The password may have been rotated, or another host may have become the primary.
            Err(_) => {
                self.renew_options().await?;
                self.pool.acquire().await.map_err(convert_error)
            }
        }
    }

    /// Diagnoses a slow connection attempt. The pool would keep retrying and then time out without reporting the cause.
    async fn diagnose_connection(&self) -> Option<StoreError> {
        tokio::time::sleep(Duration::from_millis(500)).await;
        if self.pool.size() < MAX_CONNECTIONS {
            return self.renew_options().await.err();
        }
        // A full pool is either busy or waiting for an unreachable host. One caller at a time checks which.
        if self.dialer.has_several_hosts()
            && let Ok(_searching) = self.host_search.try_lock()
        {
            let _ = self.renew_options().await;
        }
        None
    }

    /// Finds connection options that currently work, and configures the pool with them.
    async fn renew_options(&self) -> Result<(), StoreError> {
        let (connection, options) = self.dialer.connect().await?;
        self.pool.set_connect_options(options);
        // The test connection is no longer needed, so a failure to close it is ignored.
        let _ = timeout(CONNECT_TIMEOUT, connection.close()).await;
        Ok(())
    }
}

// The pool is omitted because it holds the password.
impl fmt::Debug for Connections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

pub(super) fn value(row: &PgRow, number: usize) -> Result<Value, sqlx::Error> {
    Ok(match row.try_column(number)?.type_info().name() {
        "INT8" => Value::Integer(row.try_get(number)?),
        "INT4" => Value::Integer(row.try_get::<Option<i32>, _>(number)?.map(i64::from)),
        "BOOL" => Value::Integer(row.try_get::<Option<bool>, _>(number)?.map(i64::from)),
        "BYTEA" => Value::Bytes(row.try_get(number)?),
        _ => Value::Text(row.try_get::<Option<String>, _>(number)?.map(unescape_nul)),
    })
}

/// Escapes NUL characters, preserving the sort order.
fn escape_nul(text: String) -> String {
    if !text.contains(['\0', ESCAPE]) {
        return text;
    }
    text.replace(ESCAPE, "\u{1}\u{2}").replace('\0', "\u{1}\u{1}")
}

fn unescape_nul(text: String) -> String {
    if !text.contains(ESCAPE) {
        return text;
    }
    let mut characters = text.chars();
    let next = || match characters.next()? {
        ESCAPE if characters.next() == Some(ESCAPE) => Some('\0'),
        other => Some(other),
    };
    std::iter::from_fn(next).collect()
}

#[cfg(test)]
mod tests;
