//! Finds the columns of a table that a model cannot use, so that its predictions would ignore them.
//!
//! The whole table is judged, and not a batch. Empty cells are usable, and so are the rare values that a draft has left out.

use tributary_data::source::{Notes, column_key};
use tributary_job::RowChecks;
use tributary_job::account::{Change, RowAccount};
use tributary_job::spec::{BoundsFrom, DataSpec, FeatureSpec};

use super::labelled::{NumberRange, TableObservations};
use super::warnings::{CellCounts, list_unknown_values};

/// A column is unusable from this share of its cells with a value, and from this number of cells.
const MIN_SHARE: f64 = 0.25;
const MIN_CELLS: f64 = 20.0;

/// What is known about the rows that were read.
#[derive(Clone, Copy)]
pub(super) struct Evidence<'a> {
    pub spec: &'a DataSpec,
    pub account: &'a RowAccount,
    pub cells: &'a CellCounts,
    pub observed: &'a TableObservations,
    pub notes: &'a Notes,
}

impl Evidence<'_> {
    /// Returns a doubt, with its remedy, for each unusable column.
    pub(super) fn doubts(self) -> Vec<String> {
        let (mut ranges, mut categories) =
            (self.observed.ranges.iter(), self.cells.categories.iter());
        let mut doubts = Vec::new();
        for (at, feature) in self.spec.features.iter().enumerate() {
            let name = feature.name();
            let numbers: Vec<NumberRange> =
                ranges.by_ref().take(feature.columns().count()).copied().collect();
            let (unread, unmapped) =
                (self.count(Change::Unparsable, name), self.count_unmapped(name));
            let (unusable, all, problem) = match feature {
                FeatureSpec::Category { .. } => {
                    let all = categories.next().copied().unwrap_or_default() as f64;
                    let problem = "are none of the model's values. Spell them as the training data did, or train a model that knows them";
                    (self.count_unknown(name, all) + unmapped, all + unmapped, problem)
                }
                FeatureSpec::Numeric { .. } | FeatureSpec::Block { .. } => {
                    // Values just beyond the range belong to another population or a later time, and are no other unit. A draft
                    // cuts off the tails, so with its bounds only distant values count.
                    let far: u64 = numbers.iter().map(|range| range.far).sum();
                    let clamped = if self.spec.date_part(name).is_some() {
                        0
                    } else if far == 0 || self.spec.bounds_from == BoundsFrom::Table {
                        far
                    } else {
                        self.cells.clamped.get(at).copied().unwrap_or_default()
                    };
                    let all: u64 = numbers.iter().map(|range| range.count).sum();
                    let problem = "cannot be read, or are beyond the model's range. Check their notation and their unit";
                    (unread + unmapped + clamped as f64, all as f64 + unread + unmapped, problem)
                }
                FeatureSpec::Words { terms, .. } if terms.are_codes() => {
                    let empty = self.cells.missing.get(at).copied().unwrap_or_default() as f64;
                    let problem = "have codes that the model's card does not allow. Use the coding system of the training data";
                    (unread, (self.observed.records as f64 - empty).max(unread), problem)
                }
                FeatureSpec::Words { .. }
                | FeatureSpec::Vector { .. }
                | FeatureSpec::Array { .. } => continue,
            };
            // An invalid code is no rare value, so a few rows can show another coding system.
            let is_other_system = feature.words().is_some() && unusable > 0.0 && unusable >= all;
            if is_other_system || unusable >= MIN_CELLS.max(MIN_SHARE * all) {
                let column = self.spec.source_column(name);
                doubts.push(format!("The model cannot use column {column:?}: {unusable} of its {all} values {problem}"));
            }
        }
        // The parts of one date are unreadable together.
        doubts.dedup();
        doubts
    }

    fn count(self, change: Change, column: &str) -> f64 {
        let entries = self.account.changed.iter();
        let found = entries
            .filter(|entry| entry.reason == change && entry.column.as_deref() == Some(column));
        found.map(|entry| entry.rows.count).sum()
    }

    /// Returns the number of cells that a mapping has read as missing, because it lacks their codes.
    fn count_unmapped(self, column: &str) -> f64 {
        let found =
            self.notes.unmapped.iter().filter(|codes| {
                codes.are_dropped && column_key(&codes.column) == column_key(column)
            });
        found.map(|codes| codes.cells as f64).sum()
    }

    /// Returns the number of a category's unlisted cells, of `all` that have a value, which are not known to be rare. A model
    /// does not name the values that its draft has left out, because they could identify persons.
    fn count_unknown(self, column: &str, all: f64) -> f64 {
        let unlisted = self.count(Change::Unlisted, column);
        if RowChecks(self.spec)
            .deliberately_unlisted_share(column)
            .is_none_or(|share| unlisted >= share * all)
        {
            return unlisted;
        }
        list_unknown_values(self.spec, column, self.observed)
            .iter()
            .map(|value| value.cells as f64)
            .sum()
    }
}
