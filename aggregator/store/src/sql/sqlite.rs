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
use tributary_daemon::database;

use super::{Answer, Row, Statement, Value};
use crate::model::StoreError;

/// How long a write waits for another program's: a step of the largest model has some gigabytes.
const PATIENCE: Duration = Duration::from_secs(120);

pub(crate) fn options(path: &Path) -> SqliteConnectOptions {
    SqliteConnectOptions::new()
        .filename(path)
        .create_if_missing(true)
        .journal_mode(SqliteJournalMode::Wal)
        .synchronous(SqliteSynchronous::Full)
        .foreign_keys(true)
        .busy_timeout(PATIENCE)
}

pub(crate) async fn open(options: SqliteConnectOptions) -> Result<SqlitePool, sqlx::Error> {
    let pool = SqlitePoolOptions::new().max_connections(4).after_release(|connection, _| {
        Box::pin(async move {
            // On a full disk SQLite takes a transaction back by itself, and sqlx believes to be in it for ever.
            connection.ping().await?;
            Ok(!connection.is_in_transaction())
        })
    });
    pool.connect_with(options).await
}

/// Writes a consistent copy into a new file, and checks it.
pub(crate) async fn snapshot(pool: &SqlitePool, path: &Path) -> Result<(), StoreError> {
    database::copy(pool, path).await?;
    let copy = SqliteConnectOptions::new().filename(path).read_only(true);
    let pool = SqlitePoolOptions::new().max_connections(1).connect_with(copy).await?;
    let is_whole = database::is_whole(&pool).await?;
    pool.close().await;
    if is_whole { Ok(()) } else { Err(StoreError::Corrupt("the copy that was made")) }
}

pub(super) async fn run(
    on: &mut SqliteConnection,
    statement: Statement,
) -> Result<Answer, sqlx::Error> {
    let mut query = sqlx::query(AssertSqlSafe(statement.text));
    for value in statement.values {
        query = match value {
            Value::Integer(integer) => query.bind(integer),
            Value::Text(text) => query.bind(text),
            Value::Bytes(bytes) => query.bind(bytes),
        };
    }
    let mut answer = Answer::default();
    if statement.wants_rows {
        answer.rows = query.fetch_all(on).await?.into_iter().map(Row::Sqlite).collect();
    } else {
        answer.changed = query.execute(on).await?.rows_affected();
    }
    Ok(answer)
}

/// NULL has the kind that its column was declared with.
pub(super) fn value(row: &SqliteRow, number: usize) -> Result<Value, sqlx::Error> {
    let kind = row.try_get_raw(number)?.type_info().into_owned();
    Ok(match kind.name() {
        "TEXT" => Value::Text(row.try_get(number)?),
        "BLOB" => Value::Bytes(row.try_get(number)?),
        _ => Value::Integer(row.try_get(number)?),
    })
}
