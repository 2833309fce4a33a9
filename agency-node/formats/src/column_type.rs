//! The column types that are stored when a dataset is registered.
//!
//! Exporting programs give a column one type, and a single cell can change it: an invalid date turns all dates into
//! texts, and a missing identifier turns integers into decimals. The stored type ensures that the other cells are still
//! read as before.

use std::collections::BTreeMap;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::Deserialize;

use super::column_key;

/// The type of a column at registration. It is stored so that the cells are read in the same way if a later export
/// changes the column's type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ColumnType {
    /// Whole numbers.
    Whole,
    /// Numbers that may have a fractional part.
    Numbers,
    /// Dates or timestamps.
    Dates,
}

impl ColumnType {
    /// Returns the type's name as written in a dataset's mapping (its rules for reading columns).
    pub fn name(self) -> &'static str {
        match self {
            Self::Whole => "whole",
            Self::Numbers => "numbers",
            Self::Dates => "dates",
        }
    }

    /// Returns the common type of a column in two files of one table, or `None` if the types are incompatible.
    pub(super) fn unify(self, other: Self) -> Option<Self> {
        match (self, other) {
            (Self::Dates, Self::Dates) => Some(Self::Dates),
            (Self::Dates, _) | (_, Self::Dates) => None,
            (Self::Whole, Self::Whole) => Some(Self::Whole),
            _ => Some(Self::Numbers),
        }
    }
}

/// The stored types of a table, by column.
#[derive(Debug, Clone, Default)]
pub struct ColumnTypes(Arc<BTreeMap<String, ColumnType>>);

impl ColumnTypes {
    /// Creates the lookup from column names as the file spells them.
    pub fn new(types: &BTreeMap<String, ColumnType>) -> Self {
        Self(Arc::new(types.iter().map(|(name, kind)| (column_key(name), *kind)).collect()))
    }

    /// Returns a column's stored type, if it has one.
    pub fn get(&self, column: &str) -> Option<ColumnType> {
        if self.0.is_empty() {
            return None;
        }
        self.0.get(&column_key(column)).copied()
    }

    /// Returns whether no types are stored.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
