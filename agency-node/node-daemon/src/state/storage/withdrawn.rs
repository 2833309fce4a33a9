//! Stores the list of datasets that the agency has withdrawn permanently. Each database row is written with its audit
//! event and never changes.

use std::collections::BTreeMap;

use sqlx::Row;
use sqlx::sqlite::SqliteRow;
use tributary_value::calendar::format_utc;
use tributary_wire::DatasetName;
use tributary_wire::session::Withdrawal;

use super::{Storage, StorageError};

/// A withdrawn dataset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WithdrawnRow {
    /// The signed withdrawal that is sent to the aggregator.
    pub withdrawal: Withdrawal,
    /// The reason, which stays at the agency.
    pub reason: String,
}

impl WithdrawnRow {
    /// Returns the time of withdrawal, in RFC 3339 format.
    pub fn since(&self) -> String {
        format_utc(self.withdrawal.unix_seconds)
    }
}

impl Storage {
    /// Withdrawn datasets by name.
    ///
    /// # Errors
    /// Fails on database errors, or if a row has a malformed dataset name, time or signature.
    pub async fn withdrawn(&self) -> Result<BTreeMap<String, WithdrawnRow>, StorageError> {
        let select = "SELECT dataset, unix_seconds, signature, reason FROM withdrawal";
        let rows = sqlx::query(select).fetch_all(&self.pool).await?;
        rows.iter().map(parse_withdrawal).collect()
    }
}

fn parse_withdrawal(row: &SqliteRow) -> Result<(String, WithdrawnRow), StorageError> {
    let corrupt = || StorageError::Corrupt("withdrawal of a dataset".into());
    let name: String = row.try_get(0)?;
    let signature: Vec<u8> = row.try_get(2)?;
    let withdrawal = Withdrawal {
        dataset: DatasetName::new(name.as_str()).map_err(|_| corrupt())?,
        unix_seconds: u64::try_from(row.try_get::<i64, _>(1)?).map_err(|_| corrupt())?,
        signature: signature.try_into().map_err(|_| corrupt())?,
    };
    Ok((name, WithdrawnRow { withdrawal, reason: row.try_get(3)? }))
}
