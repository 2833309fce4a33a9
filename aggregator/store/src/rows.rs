//! From the database's rows to the store's.

use sqlx::FromRow;
use sqlx::sqlite::SqliteRow;

use crate::model::StoreError;

/// What `make` makes of each row's columns, which it takes as a tuple.
pub(crate) fn each<C: for<'r> FromRow<'r, SqliteRow>, T>(
    rows: &[SqliteRow],
    make: impl Fn(C) -> Result<T, StoreError>,
) -> Result<Vec<T>, StoreError> {
    rows.iter().map(|row| make(C::from_row(row)?)).collect()
}

/// A key, hash or signature in its length.
pub(crate) fn array<const N: usize>(
    bytes: Vec<u8>,
    column: &'static str,
) -> Result<[u8; N], StoreError> {
    bytes.try_into().map_err(|_| StoreError::Corrupt(column))
}
