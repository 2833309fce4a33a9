//! The category values that a dataset card lists. Such a value belongs to a record, so only a rule that names it skips it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tributary_value::matching::canonical_key;

use crate::column_key;

/// The listed values of each column of a file, in any spelling.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListedValues(Arc<BTreeMap<String, BTreeSet<String>>>);

impl ListedValues {
    /// Collects pairs of a column's name and a value, both as the file writes them.
    pub fn new<'a>(values: impl Iterator<Item = (&'a str, &'a str)>) -> Self {
        let mut columns: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for (column, value) in values {
            columns.entry(column_key(column)).or_default().insert(canonical_key(value.trim()));
        }
        Self(Arc::new(columns))
    }

    pub(super) fn contains(&self, column: &str, value: &str) -> bool {
        self.0.get(&column_key(column)).is_some_and(|all| all.contains(&canonical_key(value)))
    }
}
