//! Accumulates a query's sums: finds the result cells into which a row falls, and the values that it adds to them.
//!
//! A query has one or more *tables of sums*, each a set of aggregates (*measures*) that share a filter. A *result cell*
//! is one `GROUP BY` group, subdivided into *bands* (histogram bins) if the table has them. Sums are fixed-point
//! integers, in steps of the *grid*: the value 1 is stored as `grid.steps()`.

mod by_code;
mod measures;
mod vectors;

use std::collections::BTreeSet;

use rand_core::CryptoRng;
use tributary_job::query::{Column, Grid, Key, Measure, QuerySpec, SqlBool, TableLayout, Tally};

pub(super) use self::by_code::Columns;
pub(super) use self::vectors::{BatchAccumulator, BatchMatches};
use super::account::{Counts, SqlAccount};
use super::cell_value::CellValue;
use super::condition::{Condition, UNLISTED, column_index, value_at};

/// The accumulator of a query's sums.
pub(super) struct Sums<'a> {
    matcher: RowMatcher<'a>,
    grid: Grid,
    sums: Vec<i64>,
    pub(super) account: SqlAccount,
    /// The match results of one row.
    matches: Vec<RowMatch>,
}

/// Filters rows and assigns them to result cells.
struct RowMatcher<'a> {
    filter: Condition,
    groups: Vec<GroupingKey<'a>>,
    tables: Vec<Table<'a>>,
}

/// The result of matching a row against one table of sums.
#[derive(Debug, Clone, Copy)]
pub(super) struct RowMatch {
    /// The index of the table.
    pub(super) table: usize,
    /// The row's result cell in that table.
    pub(super) cell: usize,
    /// Whether the table counts distinct persons, so that a person counts at most once per cell.
    pub(super) once_per_person: bool,
    /// Whether the row passes both the query's filter and the table's own filter.
    pub(super) holds: bool,
}

/// A grouping key, which assigns rows to result cells.
struct GroupingKey<'a> {
    column: usize,
    key: &'a Key,
    /// The number of result cells that this key distinguishes.
    cells: usize,
}

/// One table of sums.
struct Table<'a> {
    filter: Condition,
    bands: Option<GroupingKey<'a>>,
    counts_persons: bool,
    /// The integer factor by which every contribution to this table is multiplied. It is the same for all rows.
    weight: i64,
    layout: TableLayout,
    /// Total number of sums that all tables together have for one `GROUP BY` group.
    width: usize,
    terms: Vec<Term>,
}

/// A row's contribution to one sum.
enum Term {
    /// If `missing` is true, counts the rows that lack a value in at least one of these columns. Otherwise counts the
    /// rows that have a value in all of them.
    Count { columns: Vec<usize>, missing: bool },
    /// The product of these factors, or 0 if any is missing.
    Product(Vec<Factor>),
}

/// `scaled^power`, where `scaled` is a column's value, mapped linearly from the column's bounds to `[-1, 1]`.
#[derive(Clone, Copy)]
struct Factor {
    column: usize,
    middle: f64,
    half_range: f64,
    power: u8,
}

impl<'a> Sums<'a> {
    /// Creates zeroed sums, or returns `None` if the query has no sums or more than `MAX_SUMS`.
    pub(super) fn new(spec: &'a QuerySpec, grid: Grid) -> Option<Self> {
        let layout = spec.layout()?;
        let tables = spec.tables.iter().zip(&layout.tables);
        let matcher = RowMatcher {
            filter: Condition::from_filter(spec.filter.as_ref(), spec),
            groups: spec.groups.iter().map(|key| GroupingKey::new(key, spec)).collect(),
            tables: tables
                .map(|(tally, table_layout)| Table::new(tally, *table_layout, layout.width, spec))
                .collect(),
        };
        let (sums, account) = (vec![0; layout.len()], SqlAccount::new(spec, grid));
        Some(Self { matcher, grid, sums, account, matches: Vec::new() })
    }

    /// Adds a row that passes the query's filter to each table whose own filter it also passes.
    pub(super) fn add(&mut self, row: &[CellValue], changes: u64, rng: &mut dyn CryptoRng) {
        self.matches.clear();
        for (table, row_match) in self.matcher.matching(row) {
            table.add(row_match.cell, row, row_match.holds, self.grid, rng, &mut self.sums);
            self.matches.push(row_match);
        }
        self.account.add_rows(self.matches.iter().copied(), changes, 1);
    }

    /// Calls `visit` with the row's match result for each table, without changing the sums.
    pub(super) fn for_each_match(&self, row: &[CellValue], visit: impl FnMut(RowMatch)) {
        self.matcher.matching(row).map(|(_, matching)| matching).for_each(visit);
    }

    /// Adds a row to a cell of one table if `is_counted` is true. Only the table's [summed columns](Self::summed_columns)
    /// are read.
    pub(super) fn add_to_cell(
        &mut self,
        (table, cell): (usize, usize),
        row: &[CellValue],
        is_counted: bool,
        rng: &mut dyn CryptoRng,
    ) {
        if let Some(table) = self.matcher.tables.get(table) {
            table.add(cell, row, is_counted, self.grid, rng, &mut self.sums);
        }
    }

    /// Returns, for each table of sums, the indices of the columns that its measures read.
    pub(super) fn summed_columns(&self) -> impl Iterator<Item = Vec<usize>> {
        self.matcher.tables.iter().map(|table| {
            let columns: BTreeSet<usize> = table.terms.iter().flat_map(Term::columns).collect();
            columns.into_iter().filter(|column| *column != UNLISTED).collect()
        })
    }

    /// Returns the sums in grid steps, ordered by the query's layout, and the counts of the rows.
    pub(super) fn finish(self) -> (Vec<i64>, Counts) {
        (self.sums, self.account.finish())
    }
}

impl<'a> RowMatcher<'a> {
    /// Matches a row against each table.
    fn matching(&self, row: &[CellValue]) -> impl Iterator<Item = (&Table<'a>, RowMatch)> {
        let query_filter_result = self.filter.evaluate(row);
        let group = self.groups.iter().fold(0, |group, key| group * key.cells + key.cell(row));
        self.tables.iter().enumerate().map(move |(index, table)| {
            // The minimum of two `SqlBool` values is their SQL `AND`.
            let holds = query_filter_result.min(table.filter.evaluate(row)) == SqlBool::Yes;
            let band = table.bands.as_ref().map_or(0, |key| key.cell(row));
            let cell = group * table.layout.bands + band;
            (table, RowMatch { table: index, cell, once_per_person: table.counts_persons, holds })
        })
    }
}

impl<'a> GroupingKey<'a> {
    fn new(key: &'a Key, spec: &QuerySpec) -> Self {
        Self { column: column_index(key.column(), spec), key, cells: key.cells(&spec.columns) }
    }

    fn cell(&self, row: &[CellValue]) -> usize {
        // The last result cell is for missing values, and the one before it for unlisted values.
        let missing = self.cells.saturating_sub(1);
        let unlisted_cell = missing.saturating_sub(1);
        match value_at(row, self.column) {
            CellValue::Missing => missing,
            CellValue::Number(number) => self.key.cell_for_number(number).unwrap_or(unlisted_cell),
            CellValue::Listed(value) => value,
            CellValue::Other => unlisted_cell,
        }
    }
}

impl<'a> Table<'a> {
    fn new(tally: &'a Tally, table_layout: TableLayout, width: usize, spec: &QuerySpec) -> Self {
        Self {
            filter: Condition::from_filter(tally.filter.as_ref(), spec),
            bands: tally.bands.as_ref().map(|key| GroupingKey::new(key, spec)),
            counts_persons: tally.persons,
            weight: i64::from(tally.weight.max(1)),
            layout: table_layout,
            width,
            terms: tally.measures().map(|measure| Term::from_measure(measure, spec)).collect(),
        }
    }

    fn add(
        &self,
        cell: usize,
        row: &[CellValue],
        is_counted: bool,
        grid: Grid,
        rng: &mut dyn CryptoRng,
        sums: &mut [i64],
    ) {
        let TableLayout { offset, bands, measures } = self.layout;
        let (group, band) = (cell / bands.max(1), cell % bands.max(1));
        let first = group * self.width + offset + band * measures;
        for (at, term) in (first..).zip(&self.terms) {
            let value = term.value(row, grid, rng);
            if let Some(sum) = sums.get_mut(at) {
                *sum = sum.saturating_add(value * self.weight * i64::from(is_counted));
            }
        }
    }
}

impl Term {
    fn from_measure(measure: Measure<'_>, spec: &QuerySpec) -> Self {
        let column_indices =
            |columns: &[String]| columns.iter().map(|name| column_index(name, spec)).collect();
        match measure {
            Measure::Rows => Self::Count { columns: Vec::new(), missing: false },
            Measure::Missing(columns) => {
                Self::Count { columns: column_indices(columns), missing: true }
            }
            Measure::Product(columns, [0, 0]) => {
                Self::Count { columns: column_indices(columns), missing: false }
            }
            Measure::Product(columns, powers) => {
                let factors = columns.iter().zip(powers);
                Self::Product(factors.map(|(name, power)| Factor::new(name, power, spec)).collect())
            }
        }
    }

    fn columns(&self) -> Vec<usize> {
        match self {
            Self::Count { columns, .. } => columns.clone(),
            Self::Product(factors) => factors.iter().map(|factor| factor.column).collect(),
        }
    }

    /// Returns the row's contribution in grid steps. The amount of randomness consumed is independent of the row.
    fn value(&self, row: &[CellValue], grid: Grid, rng: &mut dyn CryptoRng) -> i64 {
        match self {
            Self::Count { columns, missing } => {
                let any =
                    |any, column: &usize| any | (value_at(row, *column) == CellValue::Missing);
                grid.steps() * i64::from(columns.iter().fold(false, any) == *missing)
            }
            Self::Product(factors) => {
                let values = factors.iter().map(|factor| factor.value(row));
                // A missing value makes the product NaN, which is rounded to 0.
                grid.round(values.product(), rng)
            }
        }
    }
}

impl Factor {
    fn new(name: &str, power: u8, spec: &QuerySpec) -> Self {
        let (middle, half_range) = match spec.columns.get(name).and_then(Column::bounds) {
            Some((min, max)) => (f64::midpoint(min, max), (max - min) / 2.0),
            None => (0.0, f64::INFINITY),
        };
        Self { column: column_index(name, spec), middle, half_range, power }
    }

    /// Returns the factor's value, or NaN if the row has no number in the column, even for a power of 0.
    #[inline]
    fn value(&self, row: &[CellValue]) -> f64 {
        match value_at(row, self.column) {
            CellValue::Number(number) => {
                let scaled = ((number - self.middle) / self.half_range).clamp(-1.0, 1.0);
                // `powi` would cost a function call per cell.
                (0..self.power).fold(1.0, |product, _| product * scaled)
            }
            _ => f64::NAN,
        }
    }
}
