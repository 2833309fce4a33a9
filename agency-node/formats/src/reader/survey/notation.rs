//! The storable result of a survey: how a table writes its numbers and dates.
//!
//! This module reads no table.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::column_format::ColumnFormat;
use crate::column_key;

/// How a table writes its numbers and dates. Unlike a mapping, it also states the usual formats, such as a decimal point,
/// so that "usual" differs from "unknown".
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Notation {
    /// The decimal mark of the columns that have none of their own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decimal: Option<char>,
    /// The formats by [`column_key`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub columns: BTreeMap<String, ColumnFormat>,
}

impl Notation {
    /// Collects the formats of columns, by their keys. A decimal mark on which they agree becomes that of the whole table.
    pub(super) fn new(mut columns: BTreeMap<String, ColumnFormat>) -> Self {
        let mut marks = columns.values().filter_map(|format| format.decimal);
        let decimal = marks.next().filter(|first| marks.all(|mark| mark == *first));
        columns.retain(|_, format| {
            format.decimal = format.decimal.filter(|_| decimal.is_none());
            *format != ColumnFormat::default()
        });
        Self { decimal, columns }
    }

    /// Validates a notation that was read from a file.
    ///
    /// # Errors
    /// A description of the invalid setting.
    pub fn check(&self) -> Result<(), String> {
        ColumnFormat { decimal: self.decimal, ..ColumnFormat::default() }.check()?;
        self.columns.values().try_for_each(ColumnFormat::check)
    }

    /// Keeps only the columns whose keys `is_kept` selects.
    #[must_use]
    pub fn retaining(mut self, is_kept: impl Fn(&str) -> bool) -> Self {
        self.columns.retain(|key, _| is_kept(key));
        self
    }

    /// Whether any column has a date pattern.
    pub fn has_date_patterns(&self) -> bool {
        self.columns.values().any(|format| format.date.is_some())
    }

    /// Returns what is known about a column.
    pub(super) fn format_of(&self, column: &str) -> ColumnFormat {
        let own = self.columns.get(&column_key(column)).cloned().unwrap_or_default();
        ColumnFormat { decimal: own.decimal.or(self.decimal), ..own }
    }
}
