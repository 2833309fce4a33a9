//! Decodes rows from SQLite or PostgreSQL.

use sqlx::postgres::PgRow;
use sqlx::sqlite::SqliteRow;
use sqlx::{Column as _, Row as _};

use super::{FromValue, Value, postgres, sqlite};
use crate::model::StoreError;

/// A row of either database.
pub(crate) enum Row {
    Sqlite(SqliteRow),
    Postgres(PgRow),
}

/// A column selector: a 0-based index or a name.
pub(crate) trait Column {
    fn index(self, row: &Row) -> Result<usize, sqlx::Error>;
}

/// A tuple that can be decoded from a row's leading columns.
pub(crate) trait FromRow: Sized {
    fn from_row(row: &Row) -> Result<Self, StoreError>;
}

impl Row {
    pub(crate) fn try_get<T: FromValue, C: Column>(&self, column: C) -> Result<T, StoreError> {
        let index = column.index(self)?;
        T::from_value(self.value(index)?).ok_or_else(|| {
            let source = format!("the value is not of type {}", std::any::type_name::<T>()).into();
            sqlx::Error::ColumnDecode { index: index.to_string(), source }.into()
        })
    }

    /// Returns a column's value, of any type.
    pub(crate) fn value(&self, index: usize) -> Result<Value, StoreError> {
        Ok(match self {
            Self::Sqlite(row) => sqlite::value(row, index)?,
            Self::Postgres(row) => postgres::value(row, index)?,
        })
    }
}

impl Column for usize {
    fn index(self, _: &Row) -> Result<usize, sqlx::Error> {
        Ok(self)
    }
}

impl Column for &str {
    fn index(self, row: &Row) -> Result<usize, sqlx::Error> {
        Ok(match row {
            Row::Sqlite(row) => row.try_column(self)?.ordinal(),
            Row::Postgres(row) => row.try_column(self)?.ordinal(),
        })
    }
}

/// Implements `FromRow` for the tuple of these types and all shorter ones.
macro_rules! from_row {
    () => {};
    ($first:ident $($others:ident)*) => {
        impl<$first: FromValue, $($others: FromValue),*> FromRow for ($first, $($others,)*) {
            fn from_row(row: &Row) -> Result<Self, StoreError> {
                let mut numbers = 0_usize..;
                let mut next = || numbers.next().unwrap_or_default();
                Ok((row.try_get::<$first, _>(next())?, $(row.try_get::<$others, _>(next())?,)*))
            }
        }
        from_row!($($others)*);
    };
}

from_row!(A B C D E F G H I J K L);

/// Decodes each row as a tuple and maps it with `make`.
pub(crate) fn map_rows<C: FromRow, T>(
    rows: &[Row],
    make: impl Fn(C) -> Result<T, StoreError>,
) -> Result<Vec<T>, StoreError> {
    rows.iter().map(|row| make(C::from_row(row)?)).collect()
}

/// Converts a cryptographic key, hash or signature to a fixed-size array.
pub(crate) fn array<const N: usize>(
    bytes: Vec<u8>,
    column: &'static str,
) -> Result<[u8; N], StoreError> {
    bytes.try_into().map_err(|_| StoreError::Corrupt(column))
}
