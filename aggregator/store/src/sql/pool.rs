//! Connection pools and locking for SQLite and PostgreSQL.
//!
//! SQLite has one writer at a time. On PostgreSQL a *write lock* gives the same guarantee across processes:
//! [`Pool::begin`] takes it, as does every statement outside a transaction other than `SELECT`. Read-then-write
//! transactions are therefore equally safe on both. Only [`Pool::begin_with_row_locks`] allows writes without the write
//! lock.

use std::sync::Arc;

use sqlx::{Sqlite, SqlitePool};

use super::postgres::{self, TransactionMode};
use super::{DbFuture, Statement, StatementResult, sqlite};
use crate::model::StoreError;

/// The connections of one process.
#[derive(Debug, Clone)]
pub(crate) enum Pool {
    Sqlite(SqlitePool),
    Postgres(Arc<postgres::Connections>),
}

/// A transaction, rolled back when dropped. PostgreSQL aborts a write transaction that is idle for ten seconds.
pub(crate) enum Transaction {
    Sqlite(sqlx::Transaction<'static, Sqlite>),
    Postgres(postgres::ConnectionGuard),
}

/// The pool or transaction on which a statement runs.
pub(crate) enum QueryTarget<'a> {
    Pool(&'a Pool),
    Transaction(&'a mut Transaction),
}

impl Pool {
    /// Begins a transaction that takes the write lock immediately, so that none of its later statements can fail to
    /// acquire that lock.
    pub(crate) fn begin(&self) -> DbFuture<'_, Transaction> {
        self.begin_as(TransactionMode::WriteLock)
    }

    /// Begins a write transaction that uses only row locks on PostgreSQL. It must start with an `UPDATE` of the row
    /// that guards its changes, such as a job's row when the transaction stores that job's progress. That row stays
    /// locked until the transaction ends, which takes many seconds if the transaction stores a large model.
    pub(crate) fn begin_with_row_locks(&self) -> DbFuture<'_, Transaction> {
        self.begin_as(TransactionMode::RowLocks)
    }

    /// Begins a read-only snapshot transaction, which blocks no writer.
    pub(crate) fn begin_reading(&self) -> DbFuture<'_, Transaction> {
        self.begin_as(TransactionMode::ReadOnly)
    }

    /// Returns an SQL expression for the database's clock in Unix milliseconds, which all processes share.
    pub(crate) fn clock(&self) -> &'static str {
        match self {
            Self::Sqlite(_) => "CAST(unixepoch('subsec') * 1000 AS BIGINT)",
            Self::Postgres(_) => "CAST(extract(epoch FROM clock_timestamp()) * 1000 AS BIGINT)",
        }
    }

    /// Returns a statement that yields a row if a table named `$1` exists.
    pub(crate) fn find_table(&self) -> &'static str {
        match self {
            Self::Sqlite(_) => "SELECT 1 FROM sqlite_schema WHERE type = 'table' AND name = $1",
            Self::Postgres(_) => "SELECT 1 WHERE to_regclass($1) IS NOT NULL",
        }
    }

    pub(crate) async fn close(&self) {
        match self {
            Self::Sqlite(pool) => pool.close().await,
            Self::Postgres(server) => server.close().await,
        }
    }

    fn begin_as(&self, mode: TransactionMode) -> DbFuture<'_, Transaction> {
        Box::pin(async move {
            Ok(match (self, mode) {
                (Self::Sqlite(pool), TransactionMode::ReadOnly) => {
                    Transaction::Sqlite(pool.begin().await?)
                }
                (Self::Sqlite(pool), _) => {
                    Transaction::Sqlite(pool.begin_with("BEGIN IMMEDIATE").await?)
                }
                (Self::Postgres(server), _) => Transaction::Postgres(server.begin(mode).await?),
            })
        })
    }
}

impl Transaction {
    /// Commits the transaction.
    ///
    /// # Errors
    /// After [`StoreError::CommitUnconfirmed`], the outcome is unknown. After any other error, nothing was committed.
    pub(crate) fn commit(self) -> DbFuture<'static, ()> {
        Box::pin(async move {
            match self {
                Self::Sqlite(tx) => tx.commit().await.map_err(StoreError::from),
                Self::Postgres(tx) => tx.commit().await,
            }
        })
    }
}

impl<'a> QueryTarget<'a> {
    pub(super) fn run(self, statement: Statement) -> DbFuture<'a, StatementResult> {
        Box::pin(async move {
            match self {
                QueryTarget::Pool(Pool::Sqlite(pool)) => {
                    let mut connection = pool.acquire().await?;
                    Ok(sqlite::run(&mut connection, statement).await?)
                }
                QueryTarget::Pool(Pool::Postgres(server)) => server.run(statement).await,
                QueryTarget::Transaction(Transaction::Sqlite(tx)) => {
                    Ok(sqlite::run(tx, statement).await?)
                }
                QueryTarget::Transaction(Transaction::Postgres(tx)) => tx.run(statement).await,
            }
        })
    }
}

impl<'a> From<&'a Pool> for QueryTarget<'a> {
    fn from(pool: &'a Pool) -> Self {
        Self::Pool(pool)
    }
}

impl<'a> From<&'a mut Transaction> for QueryTarget<'a> {
    fn from(tx: &'a mut Transaction) -> Self {
        Self::Transaction(tx)
    }
}
