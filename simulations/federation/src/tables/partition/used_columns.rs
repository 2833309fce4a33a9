//! The columns that a simulation copies from the user's tables. Other columns, such as names, stay out of its results.

use std::collections::BTreeSet;

use tributary_data::source::column_key;
use tributary_job::spec::DataSpec;

/// A set of columns, whose names match as the names of a header do.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct UsedColumns(BTreeSet<String>);

impl UsedColumns {
    /// Returns the columns that a job reads.
    #[must_use]
    pub fn of(data: &DataSpec) -> Self {
        let names = data.columns_read().into_iter().flat_map(|column| column.names());
        Self(names.map(|name| column_key(&name)).collect())
    }

    /// Adds columns.
    #[must_use]
    pub fn with<'a>(mut self, names: impl IntoIterator<Item = &'a String>) -> Self {
        self.0.extend(names.into_iter().map(|name| column_key(name)));
        self
    }

    /// Returns the columns that `other` lacks.
    #[must_use]
    pub fn beyond(&self, other: &Self) -> Vec<String> {
        self.0.difference(&other.0).cloned().collect()
    }

    /// Returns those of a table's columns that are in the set, in the table's order.
    pub(crate) fn select<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
        names.into_iter().filter(|name| self.0.contains(&column_key(name))).collect()
    }
}
