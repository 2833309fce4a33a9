//! The embedded default: one SQLite file in WAL mode, every commit synced.
//!
//! The daemon and the operator's command line open the same file at the same time; SQLite's own locks order them.

use std::path::Path;
use std::time::Duration;

use sqlx::sqlite::{
    SqliteConnectOptions, SqliteConnection, SqliteJournalMode, SqlitePool, SqlitePoolOptions,
    SqliteRow, SqliteSynchronous,
};
use sqlx::{AssertSqlSafe, Connection as _, Row as _, TypeInfo as _, ValueRef as _};

use super::{Row, Statement, StatementResult, Value};

/// Maximum wait for another process's write. One step of the largest model writes several gigabytes.
const BUSY_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) fn options(path: &Path) -> SqliteConnectOptions {
    SqliteConnectOptions::new()
        .filename(path)
        .create_if_missing(true)
        .journal_mode(SqliteJournalMode::Wal)
        .synchronous(SqliteSynchronous::Full)
        .foreign_keys(true)
        .busy_timeout(BUSY_TIMEOUT)
}

pub(crate) async fn open(options: SqliteConnectOptions) -> Result<SqlitePool, sqlx::Error> {
    let pool = SqlitePoolOptions::new().max_connections(4).after_release(|connection, _| {
        Box::pin(async move {
            // On a full disk SQLite rolls back by itself, but sqlx would treat the transaction as open forever.
            connection.ping().await?;
            Ok(!connection.is_in_transaction())
        })
    });
    pool.connect_with(options).await
}

/// Opens a file that one task fills and that is discarded after any failure, so it needs neither syncs nor a journal on
/// disk. Foreign keys are not checked: a backup also keeps the rows of a damaged job.
pub(crate) async fn open_scratch(path: &Path) -> Result<SqlitePool, sqlx::Error> {
    let options = options(path)
        .journal_mode(SqliteJournalMode::Memory)
        .synchronous(SqliteSynchronous::Off)
        .foreign_keys(false);
    SqlitePoolOptions::new().max_connections(1).connect_with(options).await
}

pub(super) async fn run(
    on: &mut SqliteConnection,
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
    let mut answer = StatementResult::default();
    if statement.wants_rows {
        answer.rows = query.fetch_all(on).await?.into_iter().map(Row::Sqlite).collect();
    } else {
        answer.changed = query.execute(on).await?.rows_affected();
    }
    Ok(answer)
}

/// Decodes a column. NULL takes the column's declared type.
pub(super) fn value(row: &SqliteRow, number: usize) -> Result<Value, sqlx::Error> {
    let kind = row.try_get_raw(number)?.type_info().into_owned();
    Ok(match kind.name() {
        "TEXT" => Value::Text(row.try_get(number)?),
        "BLOB" => Value::Bytes(row.try_get(number)?),
        _ => Value::Integer(row.try_get(number)?),
    })
}
