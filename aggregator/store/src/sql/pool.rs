//! Connections to either database, and who waits for whom.
//!
//! SQLite has one writer at a time. On PostgreSQL a *write lock* does the same for all processes: [`Pool::begin`] takes
//! it, and so does every statement outside a transaction that is no `SELECT`. So what reads and then writes is as safe
//! there. Only [`Pool::begin_rows`] goes past it.

use std::sync::Arc;

use sqlx::{Sqlite, SqlitePool};

use super::postgres::{self, Begin};
use super::{Answer, Pending, Statement, sqlite};
use crate::model::StoreError;

/// The connections of one process.
#[derive(Debug, Clone)]
pub(crate) enum Pool {
    Sqlite(SqlitePool),
    Postgres(Arc<postgres::Connections>),
}

/// Taken back when it is dropped. A server ends one that is left alone for ten seconds.
pub(crate) enum Transaction {
    Sqlite(sqlx::Transaction<'static, Sqlite>),
    Postgres(postgres::Lent),
}

/// Where a statement runs.
pub(crate) enum On<'a> {
    Pool(&'a Pool),
    Transaction(&'a mut Transaction),
}

impl Pool {
    /// A transaction that has the write lock from its start, so that it cannot fail halfway for it.
    pub(crate) fn begin(&self) -> Pending<'_, Transaction> {
        self.begin_as(Begin::Locked)
    }

    /// A transaction that writes, and on a server waits only for those that change the same rows. It begins with an
    /// `UPDATE` of the row that stands for all it does, as a step does with its job's: that row is locked until the
    /// end, which for a large model is many seconds away.
    pub(crate) fn begin_rows(&self) -> Pending<'_, Transaction> {
        self.begin_as(Begin::Rows)
    }

    /// A transaction whose statements all see one moment, and for which nobody waits.
    pub(crate) fn begin_reading(&self) -> Pending<'_, Transaction> {
        self.begin_as(Begin::Reading)
    }

    /// An expression for the database's clock, Unix milliseconds: the same for all processes.
    pub(crate) fn clock(&self) -> &'static str {
        match self {
            Self::Sqlite(_) => "CAST(unixepoch('subsec') * 1000 AS BIGINT)",
            Self::Postgres(_) => "CAST(extract(epoch FROM clock_timestamp()) * 1000 AS BIGINT)",
        }
    }

    /// A statement that has a row if there is a table of the name `$1`.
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

    fn begin_as(&self, how: Begin) -> Pending<'_, Transaction> {
        Box::pin(async move {
            Ok(match (self, how) {
                (Self::Sqlite(pool), Begin::Reading) => Transaction::Sqlite(pool.begin().await?),
                (Self::Sqlite(pool), _) => {
                    Transaction::Sqlite(pool.begin_with("BEGIN IMMEDIATE").await?)
                }
                (Self::Postgres(server), _) => Transaction::Postgres(server.begin(how).await?),
            })
        })
    }
}

impl Transaction {
    /// # Errors
    /// [`StoreError::AnswerLost`] is the one after which it may have been stored.
    pub(crate) fn commit(self) -> Pending<'static, ()> {
        Box::pin(async move {
            match self {
                Self::Sqlite(tx) => tx.commit().await.map_err(StoreError::from),
                Self::Postgres(tx) => tx.commit().await,
            }
        })
    }
}

impl<'a> On<'a> {
    pub(super) fn run(self, statement: Statement) -> Pending<'a, Answer> {
        Box::pin(async move {
            match self {
                On::Pool(Pool::Sqlite(pool)) => {
                    let mut connection = pool.acquire().await?;
                    Ok(sqlite::run(&mut connection, statement).await?)
                }
                On::Pool(Pool::Postgres(server)) => server.run(statement).await,
                On::Transaction(Transaction::Sqlite(tx)) => Ok(sqlite::run(tx, statement).await?),
                On::Transaction(Transaction::Postgres(tx)) => tx.run(statement).await,
            }
        })
    }
}

impl<'a> From<&'a Pool> for On<'a> {
    fn from(pool: &'a Pool) -> Self {
        Self::Pool(pool)
    }
}

impl<'a> From<&'a mut Transaction> for On<'a> {
    fn from(tx: &'a mut Transaction) -> Self {
        Self::Transaction(tx)
    }
}
