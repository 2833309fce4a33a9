//! Reads the columns of a table into profiles: their counts, ranges and distinct values.
//!
//! Profiling is only for users who may see every record. Bounds and values that are read from records would themselves
//! leak data, so a query to real agencies takes its bounds and values from public knowledge. This module decides
//! nothing, and reads cells as the table provides them.

mod dates;
mod profiler;

use std::collections::{BTreeMap, BTreeSet, HashSet};

use tributary_catalogue::{ArrayCard, ColumnCard, MAX_VALUES, VectorCard};
use tributary_data::DataError;
use tributary_data::source::{Row, Table};
use tributary_job::spec::MAX_INPUTS;

pub(crate) use self::dates::Dates;
pub use self::profiler::Profiler;
use crate::lengths::TextLengths;
use crate::numbers::Numbers;

/// The shortest lists that are proposed as vectors. A pair of numbers is usually a position or a range, which would lose
/// its meaning if it were scaled.
const MIN_VECTOR_LENGTH: usize = 3;

/// Limits on the distinct values that a proposal lists. A column that exceeds its limit gets no list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DistinctLimits {
    /// The limit that applies separately to numbers and to dates.
    pub numbers: usize,
    /// The limit for texts.
    pub texts: usize,
}

/// The profile of a table.
#[derive(Debug, Clone)]
pub struct Survey {
    /// Number of rows, including malformed rows, which are not profiled.
    pub rows: u64,
    /// The profiles of the requested columns, in order.
    pub columns: Vec<Profile>,
}

/// The statistics of one column, in one table or in several.
#[derive(Debug, Clone)]
pub struct Profile {
    pub(crate) limits: DistinctLimits,
    /// Number of empty cells.
    pub(crate) blanks: u64,
    /// The conventional missing-value markers, such as `NA`, with their numbers of cells.
    pub(crate) markers: BTreeMap<String, u64>,
    /// Number of cells that are neither empty nor markers.
    pub(crate) cells: u64,
    pub(crate) numbers: Numbers,
    /// The distinct numbers as bit patterns. Each table adds at most one more than the limit.
    pub(crate) distinct_numbers: HashSet<u64>,
    pub(crate) dates: Dates,
    /// Numbers such as `20130210`, as long as all numbers are such dates.
    pub(crate) numeric_dates: Dates,
    /// The first distinct texts that are neither numbers nor dates, with their numbers of cells.
    pub(crate) words: BTreeMap<String, u64>,
    /// Number of cells that hold a JSON list of objects, as a conversation does.
    pub(crate) message_lists: u64,
    /// The lengths of those lists, and of the texts that are neither numbers nor dates.
    pub(crate) lengths: TextLengths,
    /// Number of cells that hold an array of numbers, by its shape and whether all its elements are finite.
    pub(crate) shapes: BTreeMap<(Vec<u32>, bool), u64>,
    /// The smallest and the largest finite element of those arrays.
    pub(crate) element_range: (f32, f32),
    /// Number of those cells that are arrays of the file format. They count as blanks, whereas texts count as cells.
    pub(crate) vector_arrays: u64,
    /// Number of cells that are lists of texts in the file format. They count as blanks too.
    pub(crate) text_lists: u64,
    /// Whether one of the tables has nothing but dates in the column.
    pub(crate) has_date_only_table: bool,
    /// Whether any number is written like an identifier rather than a quantity, such as `007`.
    pub(crate) has_numeric_codes: bool,
    /// Whether the card has turned limits such as `90+` into numbers, which shows that these are quantities.
    pub(crate) has_coded_numbers: bool,
    /// The currencies of monetary amounts.
    pub(crate) currencies: BTreeSet<String>,
    /// The distinct texts of each table in ascending order, without markers, or `None` if there are too many or one is
    /// too long.
    pub(crate) texts: Option<Vec<Vec<String>>>,
}

impl DistinctLimits {
    /// The limits of a dataset card.
    pub const CARD: Self = Self { numbers: MAX_VALUES, texts: MAX_VALUES };
}

/// Scans the whole table and profiles the given columns.
///
/// # Errors
/// As [`Table::select`], or if reading the file fails.
pub fn survey(
    table: &mut dyn Table,
    columns: &[String],
    limits: DistinctLimits,
) -> Result<Survey, DataError> {
    table.select(columns)?;
    let mut profilers = vec![Profiler::new(limits, columns.len(), table); columns.len()];
    let (mut rows, mut row) = (0, Row::default());
    while table.next(&mut row)? {
        rows += 1;
        if row.defect().is_none() && row.is_utf8() {
            profilers.iter_mut().enumerate().for_each(|(at, profiler)| profiler.observe(&row, at));
        }
    }
    Ok(Survey { rows, columns: profilers.into_iter().map(Profiler::finish).collect() })
}

impl Profile {
    /// Creates the profile of no table.
    pub fn new(limits: DistinctLimits) -> Self {
        Self {
            limits,
            blanks: 0,
            markers: BTreeMap::new(),
            cells: 0,
            numbers: Numbers::new(),
            distinct_numbers: HashSet::new(),
            dates: Dates::new(limits.numbers),
            numeric_dates: Dates::new(limits.numbers),
            words: BTreeMap::new(),
            message_lists: 0,
            lengths: TextLengths::default(),
            shapes: BTreeMap::new(),
            element_range: (f32::INFINITY, f32::NEG_INFINITY),
            vector_arrays: 0,
            text_lists: 0,
            has_date_only_table: false,
            has_numeric_codes: false,
            has_coded_numbers: false,
            currencies: BTreeSet::new(),
            texts: Some(Vec::new()),
        }
    }

    /// Adds the profile of the same column in another table.
    pub fn merge(&mut self, other: Self) {
        self.blanks += other.blanks;
        self.cells += other.cells;
        self.message_lists += other.message_lists;
        self.lengths.merge(&other.lengths);
        self.vector_arrays += other.vector_arrays;
        self.text_lists += other.text_lists;
        for (shape, cells) in other.shapes {
            *self.shapes.entry(shape).or_default() += cells;
        }
        let ((min, max), (other_min, other_max)) = (self.element_range, other.element_range);
        self.element_range = (min.min(other_min), max.max(other_max));
        self.has_date_only_table |= other.has_date_only_table;
        self.has_numeric_codes |= other.has_numeric_codes;
        self.currencies.extend(other.currencies);
        self.numbers.merge(&other.numbers);
        if self.distinct_numbers.len() <= self.limits.numbers {
            self.distinct_numbers.extend(other.distinct_numbers);
        }
        self.dates.merge(other.dates);
        self.numeric_dates.merge(other.numeric_dates);
        for (all, own) in [(&mut self.markers, other.markers), (&mut self.words, other.words)] {
            own.into_iter().for_each(|(text, rows)| *all.entry(text).or_default() += rows);
        }
        self.texts = self.texts.take().zip(other.texts).map(|(mut all, own)| {
            all.extend(own);
            all
        });
    }

    /// Describes the column as vectors, if its usual values are lists of finite numbers, or else as arrays.
    pub(crate) fn wide_card(&self) -> Option<ColumnCard> {
        let array = self.array()?;
        let complete = self.shapes.get(&(array.shape.clone(), true));
        match array.shape[..] {
            [length]
                if length as usize <= MAX_INPUTS && complete.is_some_and(|n| self.is_usual(*n)) =>
            {
                let vector = Some(VectorCard { length, ..VectorCard::default() });
                (length as usize >= MIN_VECTOR_LENGTH)
                    .then(|| ColumnCard { vector, ..ColumnCard::default() })
            }
            _ => Some(ColumnCard { array: Some(array), ..ColumnCard::default() }),
        }
    }

    /// Describes the column as arrays, if its usual values have one shape.
    pub(crate) fn array(&self) -> Option<ArrayCard> {
        let ((shape, _), _) = self.shapes.iter().max_by_key(|(_, cells)| **cells)?;
        let cells = self.shapes.iter().filter(|((other, _), _)| other == shape).map(|(_, n)| n);
        // The shortest decimal form keeps 0.1 from becoming 0.10000000149.
        let widen = |bound: f32| bound.to_string().parse().ok().filter(|_| bound.is_finite());
        let (min, max): (f64, f64) = (widen(self.element_range.0)?, widen(self.element_range.1)?);
        let max = if max > min { max } else { min + min.abs().max(1.0) };
        self.is_usual(cells.sum()).then(|| ArrayCard { shape: shape.clone(), min, max })
    }

    /// Whether most values are lists of texts in the file format, which a job can read only as lists of codes.
    pub(crate) fn holds_text_lists(&self) -> bool {
        self.text_lists > self.cells + self.message_lists + self.vector_arrays
    }

    /// Whether this many cells are at least three quarters of the column's values.
    fn is_usual(&self, cells: u64) -> bool {
        4 * cells >= 3 * (self.cells + self.vector_arrays)
    }

    /// Whether the column has dates, and none of them has a time of day.
    pub fn lacks_times(&self) -> bool {
        self.dates.count > 0 && !self.dates.has_times
    }

    /// Returns the distinct texts of each merged table, in the order of merging, unless a table has too many.
    pub fn texts_by_table(&self) -> Option<&[Vec<String>]> {
        self.texts.as_deref()
    }

    /// Returns the distinct numbers that were kept, in ascending order. They are complete if they do not exceed the limit.
    pub(crate) fn sorted_numbers(&self) -> Vec<f64> {
        let mut numbers: Vec<f64> =
            self.distinct_numbers.iter().copied().map(f64::from_bits).collect();
        numbers.sort_unstable_by(f64::total_cmp);
        numbers
    }
}
