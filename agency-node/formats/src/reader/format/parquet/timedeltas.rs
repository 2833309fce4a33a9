//! Columns of time spans, such as pandas' `timedelta64`. Parquet stores them as whole numbers of seconds, milliseconds,
//! microseconds or nanoseconds, as the writer chooses, and only the file's Arrow schema says which.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::str::FromStr;

use ::parquet::file::reader::FileReader as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ParquetTable;
use super::arrow_schema::ArrowSchema;
use crate::column_key;

/// The unit in which time spans are read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Timedeltas {
    /// The unit of each file.
    #[default]
    Stored,
    /// Days with a fraction, as in data frames and workbooks.
    Days,
    /// The `unit` that the dataset card states for each column. A node stores this setting when it registers a table.
    Card,
}

/// The units in which the time spans of a table are read, in seconds. A column without one keeps its stored numbers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SpanUnits {
    /// The unit of all columns.
    pub all: Option<u32>,
    /// The units of single columns, by [`column_key`].
    pub by_column: BTreeMap<String, u32>,
}

impl SpanUnits {
    /// Returns the unit of a column.
    pub fn seconds_of(&self, column: &str) -> Option<u32> {
        self.all.or_else(|| self.by_column.get(&column_key(column)).copied())
    }
}

impl FromStr for Timedeltas {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "stored" => Ok(Self::Stored),
            "days" => Ok(Self::Days),
            "card" => Ok(Self::Card),
            _ => Err("expected `days`, `card` or `stored`"),
        }
    }
}

/// Returns the columns of time spans in the files of a table, each with the units in which they are stored, as ticks in a second.
/// A file has none if it is not Parquet or is unreadable, which the reader of its rows reports.
pub fn timedelta_columns(files: &[PathBuf]) -> BTreeMap<String, BTreeSet<i64>> {
    let mut columns = BTreeMap::<String, BTreeSet<i64>>::new();
    for table in files.iter().filter_map(|path| ParquetTable::open_if_parquet(path)) {
        let schema = ArrowSchema::from_metadata(table.reader.metadata().file_metadata());
        for (name, unit) in schema.durations() {
            columns.entry(name).or_default().insert(unit);
        }
    }
    columns
}
