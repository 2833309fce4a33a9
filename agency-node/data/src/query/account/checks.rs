//! Finds the changes that an SQL query, or an analysis' condition, makes to a cell. A row's changes are one word,
//! with a bit for each of [`QuerySpec::column_checks`].

use tributary_job::account::Change;
use tributary_job::query::{Column, Key, QuerySpec, TimePart, TimeUnit};

use crate::query::cell_value::CellValue;

/// The checks of one column. Each field has the bits of its checks, or is 0 if the query does not make that change.
#[derive(Clone, Default)]
pub(in crate::query) struct CellChecks {
    pub(in crate::query) out_of_bounds: u64,
    unlisted: u64,
    unparsable: u64,
    skipped: u64,
    bounds: Option<(f64, f64)>,
    /// The grouping key that lists the column's numbers.
    listed_numbers: Option<Key>,
}

impl CellChecks {
    /// Returns the checks of each of a query's columns.
    pub(in crate::query) fn for_query(spec: &QuerySpec) -> Vec<Self> {
        let bands = spec.tables.iter().filter_map(|tally| tally.bands.as_ref());
        let lists =
            spec.groups.iter().chain(bands).filter(|key| matches!(key, Key::Numbers { .. }));
        let columns = spec.columns.iter().map(|(name, column)| Self {
            bounds: valid_range(column),
            listed_numbers: lists.clone().find(|key| key.column() == name).cloned(),
            ..Self::default()
        });
        let mut columns: Vec<Self> = columns.collect();
        for (index, check) in spec.column_checks().into_iter().enumerate() {
            let Some(column) = columns.get_mut(check.column) else { continue };
            let bit = match check.change {
                Change::Clamped | Change::OutOfBounds => &mut column.out_of_bounds,
                Change::Unlisted => &mut column.unlisted,
                Change::Unparsable => &mut column.unparsable,
                _ => &mut column.skipped,
            };
            *bit |= 1 << index;
        }
        columns
    }

    /// Whether the query can change the column's cells.
    pub(in crate::query) fn is_checked(&self) -> bool {
        self.out_of_bounds | self.unlisted | self.unparsable | self.skipped != 0
    }

    /// Returns the changes to a cell.
    #[inline]
    pub(in crate::query) fn changes(&self, value: CellValue, is_unparsable: bool) -> u64 {
        match value {
            CellValue::Missing if is_unparsable => self.unparsable,
            CellValue::Missing => self.skipped,
            CellValue::Listed(_) => 0,
            CellValue::Other => self.unlisted,
            CellValue::Number(number) => {
                let is_outside =
                    self.bounds.is_some_and(|(min, max)| (number < min) | (number > max));
                let mut lists = self.listed_numbers.iter();
                let is_unlisted = lists.any(|key| key.cell_for_number(number).is_none());
                (self.out_of_bounds * u64::from(is_outside))
                    | (self.unlisted * u64::from(is_unlisted))
            }
        }
    }
}

/// Returns the range in which a column's values count as within its bounds. A card bounds timestamps by days, and the
/// whole of its last day is valid.
pub(in crate::query) fn valid_range(column: &Column) -> Option<(f64, f64)> {
    let (min, max) = column.bounds()?;
    let units_per_day = match column {
        Column::Time { part: TimePart::Unit(TimeUnit::Second), .. } => 86_400.0,
        Column::Time { part: TimePart::Unit(TimeUnit::Minute), .. } => 1440.0,
        Column::Time { part: TimePart::Unit(TimeUnit::Hour), .. } => 24.0,
        _ => return Some((min, max)),
    };
    Some((min, ((max / units_per_day).floor() + 1.0) * units_per_day - 1.0))
}
