//! The default backend: one SQLite file in WAL mode, with every commit synced to disk.
//!
//! The daemon and the operator's command-line processes may open the same file concurrently. SQLite's own locks
//! serialise their writes.

use std::path::Path;
use std::time::Duration;

use sqlx::sqlite::{
    SqliteConnectOptions, SqliteConnection, SqliteJournalMode, SqlitePool, SqlitePoolOptions,
    SqliteRow, SqliteSynchronous,
};
use sqlx::{AssertSqlSafe, Connection as _, Row as _, TypeInfo as _, ValueRef as _};
use tributary_daemon::database::{create_private, space};

use super::{Row, Statement, StatementResult, Value};

/// Maximum wait for another process's write. A commit that stores a round of the largest supported model writes several
/// gigabytes.
const BUSY_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) fn options(path: &Path) -> SqliteConnectOptions {
    space::vacuum_incrementally_if_new(SqliteConnectOptions::new().filename(path))
        .create_if_missing(true)
        .journal_mode(SqliteJournalMode::Wal)
        .synchronous(SqliteSynchronous::Full)
        .foreign_keys(true)
        .busy_timeout(BUSY_TIMEOUT)
}

pub(crate) async fn open(options: SqliteConnectOptions) -> Result<SqlitePool, sqlx::Error> {
    create_private(options.get_filename())?;
    let pool = SqlitePoolOptions::new().max_connections(4).after_release(|connection, _| {
        Box::pin(async move {
            // Discard a connection that sqlx still considers to be in a transaction. On a full disk SQLite rolls back
            // by itself, but sqlx would treat the transaction as open forever.
            connection.ping().await?;
            Ok(!connection.is_in_transaction())
        })
    });
    // Skip the liveness test: an idle SQLite connection does not break, and each test costs two thread switches.
    pool.test_before_acquire(false).connect_with(options).await
}

/// Opens a file that one task fills and that is discarded after any failure, so it needs neither syncs nor a journal on
/// disk. Foreign keys are not checked, so that a backup written to this file can include the rows of a damaged job.
pub(crate) async fn open_scratch(path: &Path) -> Result<SqlitePool, sqlx::Error> {
    create_private(path)?;
    let options = options(path)
        .journal_mode(SqliteJournalMode::Memory)
        .synchronous(SqliteSynchronous::Off)
        .foreign_keys(false);
    SqlitePoolOptions::new().max_connections(1).connect_with(options).await
}

pub(super) async fn run(
    connection: &mut SqliteConnection,
    statement: Statement,
) -> Result<StatementResult, sqlx::Error> {
    let mut query = sqlx::query(AssertSqlSafe(statement.text));
    for value in statement.values {
        query = match value {
            Value::Integer(integer) => query.bind(integer),
            Value::Text(text) => query.bind(text),
            Value::Bytes(bytes) => query.bind(bytes),
        };
    }
    let mut result = StatementResult::default();
    if statement.wants_rows {
        result.rows = query.fetch_all(connection).await?.into_iter().map(Row::Sqlite).collect();
    } else {
        result.changed = query.execute(connection).await?.rows_affected();
    }
    Ok(result)
}

/// Decodes a column. NULL takes the column's declared type.
pub(super) fn value(row: &SqliteRow, index: usize) -> Result<Value, sqlx::Error> {
    let kind = row.try_get_raw(index)?.type_info().into_owned();
    Ok(match kind.name() {
        "TEXT" => Value::Text(row.try_get(index)?),
        "BLOB" => Value::Bytes(row.try_get(index)?),
        _ => Value::Integer(row.try_get(index)?),
    })
}
