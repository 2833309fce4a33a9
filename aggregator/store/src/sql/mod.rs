//! A thin layer that runs the same SQL on SQLite and PostgreSQL.
//!
//! Statements use `$1` placeholders, `ON CONFLICT`, and integers for flags. The PostgreSQL schema emulates SQLite's
//! `instr` function, and gives the tables `job` and `study` a `rowid` column like SQLite's. On PostgreSQL, the sum of a
//! column needs `CAST(.. AS BIGINT)`, and a failed statement aborts its transaction. Values are integers, text and
//! bytes.
//!
//! This module is independent of the schema.

mod pool;
pub(crate) mod postgres;
mod row;
pub(crate) mod sqlite;
mod value;

use std::borrow::Cow;
use std::pin::Pin;

pub(crate) use pool::{Pool, QueryTarget, Transaction};
pub(crate) use row::{FromRow, Row, array, map_rows};
pub(crate) use value::{FromValue, ToValue, Value};

use crate::model::StoreError;

/// The boxed future of a database operation.
pub(crate) type DbFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, StoreError>> + Send + 'a>>;

/// A statement with its bound values, whose result rows are decoded as `T`.
#[must_use]
pub(crate) struct Query<T = Row> {
    statement: Statement,
    decode_row: fn(Row) -> Result<T, StoreError>,
}

/// The number of rows that a statement changed.
pub(crate) struct RowsAffected(u64);

/// SQL text with its bound values.
struct Statement {
    /// The SQL, which must never contain external input.
    text: Cow<'static, str>,
    values: Vec<Value>,
    wants_rows: bool,
}

/// A statement's result: its rows if requested, and otherwise the number of changed rows.
#[derive(Default)]
struct StatementResult {
    rows: Vec<Row>,
    changed: u64,
}

/// Creates a query that returns raw rows.
pub(crate) fn query(text: impl Into<Cow<'static, str>>) -> Query {
    Query::new(text.into(), Ok)
}

/// Creates a query that returns each row's first column.
pub(crate) fn query_scalar<T: FromValue>(text: impl Into<Cow<'static, str>>) -> Query<T> {
    Query::new(text.into(), |row| row.try_get(0))
}

/// Creates a query that returns rows as tuples.
pub(crate) fn query_as<T: FromRow>(text: impl Into<Cow<'static, str>>) -> Query<T> {
    Query::new(text.into(), |row| T::from_row(&row))
}

impl<T> Query<T> {
    fn new(text: Cow<'static, str>, decode_row: fn(Row) -> Result<T, StoreError>) -> Self {
        Self { statement: Statement { text, values: Vec::new(), wants_rows: true }, decode_row }
    }

    /// Binds the next `$n` placeholder.
    pub(crate) fn bind(mut self, value: impl ToValue) -> Self {
        self.statement.values.push(value.into_value());
        self
    }

    /// Binds the next placeholders in order.
    pub(crate) fn bind_all(mut self, values: Vec<Value>) -> Self {
        self.statement.values.extend(values);
        self
    }
}

impl<T: Send + 'static> Query<T> {
    pub(crate) fn execute<'a>(
        self,
        target: impl Into<QueryTarget<'a>>,
    ) -> DbFuture<'a, RowsAffected> {
        let result = target.into().run(Statement { wants_rows: false, ..self.statement });
        Box::pin(async move { Ok(RowsAffected(result.await?.changed)) })
    }

    pub(crate) fn fetch_all<'a>(self, target: impl Into<QueryTarget<'a>>) -> DbFuture<'a, Vec<T>> {
        let (result, decode_row) = (target.into().run(self.statement), self.decode_row);
        Box::pin(async move { result.await?.rows.into_iter().map(decode_row).collect() })
    }

    /// Returns the first row, if any. All rows are fetched, so use this method only for a statement that returns few
    /// rows.
    pub(crate) fn fetch_optional<'a>(
        self,
        target: impl Into<QueryTarget<'a>>,
    ) -> DbFuture<'a, Option<T>> {
        let rows = self.fetch_all(target);
        Box::pin(async move { Ok(rows.await?.into_iter().next()) })
    }

    pub(crate) fn fetch_one<'a>(self, target: impl Into<QueryTarget<'a>>) -> DbFuture<'a, T> {
        let row = self.fetch_optional(target);
        Box::pin(async move { row.await?.ok_or(StoreError::Database(sqlx::Error::RowNotFound)) })
    }
}

impl RowsAffected {
    pub(crate) fn rows_affected(&self) -> u64 {
        self.0
    }
}
