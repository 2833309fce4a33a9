//! Adds up and ranks the effects that records have on a fairness gap.

use std::collections::BTreeMap;

use serde::Serialize;

use super::ColumnCategories;

/// The effect of one category of records.
#[derive(Debug, Serialize)]
pub struct CategoryEffect {
    /// The category's description: the name and value of each grouping column.
    pub is: Vec<String>,
    /// The number of records in the category.
    pub records: u64,
    /// The gap without these records minus the gap with them.
    pub change: f64,
    /// The change divided by the sum of all categories' absolute changes.
    pub share: f64,
}

/// The effect of one record.
#[derive(Debug, Serialize)]
pub struct RecordEffect {
    /// The record's line number in the table.
    pub line: u64,
    /// The name and value of each grouping column.
    pub is: Vec<String>,
    /// The gap without this record minus the gap with it.
    pub change: f64,
}

impl CategoryEffect {
    /// Sums the records' effects by category. `effects` has each record's index and its effect on the gap.
    pub fn aggregate(columns: &[ColumnCategories], effects: &[(u32, f64)]) -> Vec<Self> {
        let mut by_category: BTreeMap<Vec<u32>, (u64, f64)> = BTreeMap::new();
        for (record, effect) in effects {
            let category = columns.iter().map(|column| column.category(*record)).collect();
            let (records, change) = by_category.entry(category).or_default();
            *records += 1;
            *change += effect;
        }
        let total_absolute_change: f64 = by_category.values().map(|(_, change)| change.abs()).sum();
        let category = |(category, (records, change)): (Vec<u32>, (u64, f64))| Self {
            is: columns
                .iter()
                .zip(category)
                .map(|(column, category)| column.label(category))
                .collect(),
            records,
            change,
            share: if total_absolute_change > 0.0 { change / total_absolute_change } else { 0.0 },
        };
        let mut categories: Vec<Self> = by_category.into_iter().map(category).collect();
        categories.sort_by(|one, other| one.change.total_cmp(&other.change));
        categories
    }
}

impl RecordEffect {
    /// Returns the `count` records that widen the gap most. `lines` gives each record's line number.
    pub fn top(
        count: usize,
        columns: &[ColumnCategories],
        effects: &[(u32, f64)],
        lines: &[u64],
    ) -> Vec<Self> {
        let mut effects: Vec<&(u32, f64)> =
            if count == 0 { Vec::new() } else { effects.iter().collect() };
        effects.sort_by(|one, other| one.1.total_cmp(&other.1));
        let record_effect = |(record, change): &(u32, f64)| Self {
            line: lines.get(*record as usize).copied().unwrap_or_default(),
            is: columns.iter().map(|column| column.label(column.category(*record))).collect(),
            change: *change,
        };
        effects.into_iter().take(count).map(record_effect).collect()
    }
}
