//! Interprets the cells of a row according to a query's column types.

use std::collections::HashMap;

use tributary_job::query::{Column, QuerySpec, TimePart};
use tributary_value::matching::{ValueIndex, is_missing};

use super::account::CellChecks;
use super::cell_value::CellValue;
use super::derived::DerivedCells;
use super::{NOTABLE_FRACTION, is_clamped};
use crate::error::DataError;
use crate::source::batch::MAX_BATCH_ROWS;
use crate::source::{Cell, Number, Row, Zone};

/// Maximum distinct texts per column whose interpretation is cached.
const MAX_CACHED_TEXTS: usize = 10_000;

/// Maximum length of a cached text in bytes. Free text would otherwise exhaust memory.
const MAX_CACHED_TEXT_BYTES: usize = 256;

/// Four 16-bit cell counters for one column, packed so that one addition updates all. One `Counts` must count fewer
/// than 2^16 cells, or a counter would overflow into the next.
#[derive(Debug, Clone, Copy)]
pub(super) struct Counts(u64);

/// Interprets rows whose cells are in the order of the query's stored columns, and computes its derived columns.
pub(super) struct CellDecoder {
    columns: Vec<Cast>,
    /// The position of each column's cell in a row, or `None` for a derived column.
    positions: Vec<Option<usize>>,
    derived: Option<DerivedCells>,
    pub(super) checks: Vec<CellChecks>,
    /// The cells of the last row, and their counter increments.
    values: Vec<CellValue>,
    counts: Vec<Counts>,
    /// Number of invalid numbers and dates so far.
    pub(super) bad_numbers: u64,
    zone: Zone,
    scratch: Vec<u8>,
}

/// The type to which a column's cells are cast.
enum Cast {
    Numbers(Numbers),
    Texts(Texts),
    Times(TimeColumn),
}

/// A column of numbers.
struct Numbers {
    min: f64,
    max: f64,
    /// Count of valid numbers read so far, including those out of bounds.
    count: u64,
    /// Count of out-of-bounds numbers read so far.
    out_of_bounds: u64,
}

/// A column of dates or timestamps.
struct TimeColumn {
    part: TimePart,
    numbers: Numbers,
    cache: HashMap<Box<[u8]>, Number>,
}

/// A column of texts.
struct Texts {
    listed: ValueIndex,
    cache: HashMap<Box<[u8]>, CellValue>,
}

impl CellDecoder {
    /// Creates the decoder for a query. Timestamps with a UTC offset are converted to `zone`.
    pub(super) fn new(spec: &QuerySpec, zone: Zone) -> Result<Self, DataError> {
        let numbers =
            |min: &f64, max: &f64| Numbers { min: *min, max: *max, count: 0, out_of_bounds: 0 };
        let cast = |column: &Column| match column {
            Column::Number { min, max } => Cast::Numbers(numbers(min, max)),
            Column::Time { part, min, max, .. } => {
                let (part, numbers, cache) = (*part, numbers(min, max), HashMap::new());
                Cast::Times(TimeColumn { part, numbers, cache })
            }
            Column::Text { values } => {
                let listed = ValueIndex::new((0..).zip(values.iter().map(String::as_str)));
                Cast::Texts(Texts { listed, cache: HashMap::new() })
            }
        };
        let columns = spec.columns.values().map(cast).collect();
        let (checks, values, counts) = (CellChecks::for_query(spec), Vec::new(), Vec::new());
        let mut stored = 0..;
        let positions = spec
            .columns
            .keys()
            .map(|name| if spec.is_derived(name) { None } else { stored.next() });
        let (positions, derived, scratch) =
            (positions.collect(), DerivedCells::new(spec)?, Vec::new());
        Ok(Self {
            columns,
            positions,
            derived,
            checks,
            values,
            counts,
            bad_numbers: 0,
            zone,
            scratch,
        })
    }

    /// Number of columns.
    pub(super) fn len(&self) -> usize {
        self.columns.len()
    }

    /// Interprets a row's cells and updates the counters.
    pub(super) fn read(&mut self, row: &Row) -> &[CellValue] {
        self.values.clear();
        self.counts.clear();
        for at in 0..self.columns.len() {
            let (value, counts) = match self.positions.get(at).copied().flatten() {
                Some(position) => self.cell(at, row, position),
                None => (CellValue::Missing, Counts::NONE),
            };
            self.values.push(value);
            self.counts.push(counts);
            self.add_counts(at, counts);
        }
        if let Some(derived) = &mut self.derived {
            derived.compute(&mut self.values, |at| {
                self.counts.get(at).is_some_and(|counts| counts.has_bad())
            });
            for (at, counts) in self.counts.iter_mut().enumerate() {
                *counts = counts.plus(Counts(Counts::BAD.0 * u64::from(derived.is_undefined(at))));
            }
        }
        &self.values
    }

    /// Returns the cells of the row that was read last.
    pub(super) fn values(&self) -> &[CellValue] {
        &self.values
    }

    /// Whether a cell of that row is an invalid number or date, or an undefined value of a derived column.
    pub(super) fn is_unparsable(&self, column: usize) -> bool {
        self.counts.get(column).is_some_and(|counts| counts.has_bad())
    }

    /// Whether the expression of a derived column clamped a number in that row.
    pub(super) fn is_clamped_by_expression(&self, column: usize) -> bool {
        self.derived.as_ref().is_some_and(|derived| derived.is_clamped(column))
    }

    /// Returns the changes that an SQL query makes to that row.
    pub(super) fn changes(&self) -> u64 {
        let cells = self.checks.iter().zip(&self.values).zip(&self.counts).enumerate();
        cells.fold(0, |all, (at, ((checks, value), counts))| {
            let clamped = checks.out_of_bounds * u64::from(self.is_clamped_by_expression(at));
            all | checks.changes(*value, counts.has_bad()) | clamped
        })
    }

    /// Interprets cell `at` of `row` as a value of `column`. Also returns the counter increments, which the caller adds
    /// once for each row that contains this cell.
    #[inline(always)]
    pub(super) fn cell(&mut self, column: usize, row: &Row, at: usize) -> (CellValue, Counts) {
        let Self { columns, zone, scratch, .. } = self;
        match columns.get_mut(column) {
            None => (CellValue::Missing, Counts::NONE),
            Some(Cast::Texts(texts)) => {
                let cell = row.cell(at);
                let value = match (
                    texts.find(cell.text(scratch), cell.is_invalid()),
                    row.number_override(at),
                ) {
                    // An unlisted text is looked up again by its numeric value, so that `1,5` in a column with a
                    // decimal comma matches `1.5`.
                    (CellValue::Other, Some(Number::Finite(number))) => {
                        texts.find(Cell::Real(number).text(scratch), false)
                    }
                    (value, _) => value,
                };
                (value, Counts::NONE)
            }
            Some(Cast::Numbers(column)) => column.classify(row.number(at)),
            Some(Cast::Times(column)) => {
                let cell = row.cell(at);
                let number = if cell.is_invalid() {
                    Number::Invalid
                } else {
                    column.find(cell.text(scratch), zone)
                };
                column.numbers.classify(number)
            }
        }
    }

    /// Adds `counts` to a column's counters.
    #[inline]
    pub(super) fn add_counts(&mut self, column: usize, counts: Counts) {
        self.bad_numbers += counts.extract(Counts::BAD);
        if let Some(Cast::Numbers(numbers) | Cast::Times(TimeColumn { numbers, .. })) =
            self.columns.get_mut(column)
        {
            numbers.count += counts.extract(Counts::NUMBER);
            numbers.out_of_bounds += counts.extract(Counts::OUT_OF_BOUNDS);
        }
    }

    /// Returns the columns in which at least `NOTABLE_FRACTION` of the values were clamped, each with the percentage
    /// that was clamped.
    pub(super) fn clamped_columns(&self, spec: &QuerySpec) -> Vec<(String, u64)> {
        let share = |(name, column): (&String, &Cast)| match column {
            Cast::Numbers(Numbers { count: number_count, out_of_bounds, .. })
            | Cast::Times(TimeColumn {
                numbers: Numbers { count: number_count, out_of_bounds, .. },
                ..
            }) if is_clamped(spec, name) => {
                let share = *out_of_bounds as f64 / (*number_count).max(1) as f64;
                (share >= NOTABLE_FRACTION).then(|| (name.clone(), (100.0 * share).round() as u64))
            }
            _ => None,
        };
        spec.columns.keys().zip(&self.columns).filter_map(share).collect()
    }
}

impl Counts {
    pub(super) const NONE: Self = Self(0);
    const NUMBER: Self = Self(1);
    /// A number beyond the bounds.
    const OUT_OF_BOUNDS: Self = Self(1 << 16);
    /// An invalid number or date.
    const BAD: Self = Self(1 << 32);
    /// A text that is not UTF-8.
    pub(super) const NOT_UTF8: Self = Self(1 << 48);

    /// Adds two sets of counters.
    #[inline]
    pub(super) fn plus(self, other: Self) -> Self {
        const { assert!(MAX_BATCH_ROWS < 1 << 16) };
        Self(self.0.wrapping_add(other.0))
    }

    /// Whether some cell is an invalid number or date.
    #[inline]
    pub(super) fn has_bad(self) -> bool {
        self.extract(Self::BAD) > 0
    }

    /// Whether some cell is not UTF-8.
    #[inline]
    pub(super) fn has_non_utf8(self) -> bool {
        self.extract(Self::NOT_UTF8) > 0
    }

    /// Extracts the counter of one kind.
    #[inline]
    fn extract(self, kind: Self) -> u64 {
        (self.0 / kind.0) & 0xffff
    }
}

impl Numbers {
    #[inline]
    fn classify(&self, number: Number) -> (CellValue, Counts) {
        match number {
            Number::Finite(number) => {
                let is_out_of_bounds = !(self.min..=self.max).contains(&number);
                let out_of_bounds = Counts(Counts::OUT_OF_BOUNDS.0 * u64::from(is_out_of_bounds));
                (CellValue::Number(number), Counts::NUMBER.plus(out_of_bounds))
            }
            Number::Missing => (CellValue::Missing, Counts::NONE),
            Number::Invalid => (CellValue::Missing, Counts::BAD),
        }
    }
}

impl TimeColumn {
    fn find(&mut self, text: &[u8], zone: &Zone) -> Number {
        if let Some(number) = self.cache.get(text) {
            return *number;
        }
        let is_time_of_day_part =
            matches!(self.part, TimePart::Field(_)) && !self.part.is_date_part();
        let moment = if is_time_of_day_part {
            zone.parse_moment_or_time(text)
        } else {
            zone.parse_moment(text)
        };
        let number = match moment {
            Some(moment) => Number::Finite(self.part.extract(moment) as f64),
            None if text.is_empty() || is_missing(text) => Number::Missing,
            None => Number::Invalid,
        };
        if text.len() <= MAX_CACHED_TEXT_BYTES && self.cache.len() < MAX_CACHED_TEXTS {
            self.cache.insert(text.into(), number);
        }
        number
    }
}

impl Texts {
    fn find(&mut self, text: &[u8], is_invalid: bool) -> CellValue {
        if text.is_empty() {
            return CellValue::Missing;
        }
        // An invalid result of a mapping expression has the same text as a cell that literally contains, say, `NaN`,
        // but the two are interpreted differently. If they shared a cache entry, one row could change how others are
        // read.
        let is_cacheable = !is_invalid && text.len() <= MAX_CACHED_TEXT_BYTES;
        if let Some(value) = self.cache.get(text).filter(|_| is_cacheable) {
            return *value;
        }
        // A text that the query lists for this column counts as present even if it looks like a missing-value marker.
        let value = match self.listed.find(text) {
            Some(number) => CellValue::Listed(number as usize),
            None if is_missing(text) && !is_invalid => CellValue::Missing,
            None => CellValue::Other,
        };
        if is_cacheable && self.cache.len() < MAX_CACHED_TEXTS {
            self.cache.insert(text.into(), value);
        }
        value
    }
}
