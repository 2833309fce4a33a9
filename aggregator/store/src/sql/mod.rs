//! Statements that are written once and run on SQLite or on PostgreSQL.
//!
//! They say `$1`, `ON CONFLICT` and flags as integers. `instr` is there on both, and `rowid` in `job` and `study`. A sum
//! of a column needs `CAST(.. AS BIGINT)`, and an error ends its transaction. Values are integers, texts and bytes.
//!
//! Must not know: any table.

mod pool;
pub(crate) mod postgres;
mod row;
pub(crate) mod sqlite;
mod value;

use std::borrow::Cow;
use std::pin::Pin;

pub(crate) use pool::{On, Pool, Transaction};
pub(crate) use row::{FromRow, Row, array, each};
pub(crate) use value::{FromValue, ToValue, Value};

use crate::model::StoreError;

/// What the database will answer.
pub(crate) type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, StoreError>> + Send + 'a>>;

/// A statement with its values, whose rows become `T`.
#[must_use]
pub(crate) struct Query<T = Row> {
    statement: Statement,
    read: fn(Row) -> Result<T, StoreError>,
}

/// What a statement has changed.
pub(crate) struct Done(u64);

/// What goes to the database.
struct Statement {
    /// Never with anything from outside in it.
    text: Cow<'static, str>,
    values: Vec<Value>,
    wants_rows: bool,
}

/// What comes back: rows if they are wanted, else how many were changed.
#[derive(Default)]
struct Answer {
    rows: Vec<Row>,
    changed: u64,
}

/// A statement whose rows stay as they are.
pub(crate) fn query(text: impl Into<Cow<'static, str>>) -> Query {
    Query::new(text.into(), Ok)
}

/// A statement of whose rows the first column is wanted.
pub(crate) fn query_scalar<T: FromValue>(text: impl Into<Cow<'static, str>>) -> Query<T> {
    Query::new(text.into(), |row| row.try_get(0))
}

/// A statement whose rows become tuples.
pub(crate) fn query_as<T: FromRow>(text: impl Into<Cow<'static, str>>) -> Query<T> {
    Query::new(text.into(), |row| T::from_row(&row))
}

impl<T> Query<T> {
    fn new(text: Cow<'static, str>, read: fn(Row) -> Result<T, StoreError>) -> Self {
        Self { statement: Statement { text, values: Vec::new(), wants_rows: true }, read }
    }

    /// With the value of the next `$n`.
    pub(crate) fn bind(mut self, value: impl ToValue) -> Self {
        self.statement.values.push(value.into_value());
        self
    }

    /// With the values of the next ones.
    pub(crate) fn bind_all(mut self, values: Vec<Value>) -> Self {
        self.statement.values.extend(values);
        self
    }
}

impl<T: Send + 'static> Query<T> {
    pub(crate) fn execute<'a>(self, on: impl Into<On<'a>>) -> Pending<'a, Done> {
        let answer = on.into().run(Statement { wants_rows: false, ..self.statement });
        Box::pin(async move { Ok(Done(answer.await?.changed)) })
    }

    pub(crate) fn fetch_all<'a>(self, on: impl Into<On<'a>>) -> Pending<'a, Vec<T>> {
        let (answer, read) = (on.into().run(self.statement), self.read);
        Box::pin(async move { answer.await?.rows.into_iter().map(read).collect() })
    }

    /// The first row of a statement that has few.
    pub(crate) fn fetch_optional<'a>(self, on: impl Into<On<'a>>) -> Pending<'a, Option<T>> {
        let rows = self.fetch_all(on);
        Box::pin(async move { Ok(rows.await?.into_iter().next()) })
    }

    pub(crate) fn fetch_one<'a>(self, on: impl Into<On<'a>>) -> Pending<'a, T> {
        let row = self.fetch_optional(on);
        Box::pin(async move { row.await?.ok_or(StoreError::Database(sqlx::Error::RowNotFound)) })
    }
}

impl Done {
    pub(crate) fn rows_affected(&self) -> u64 {
        self.0
    }
}
