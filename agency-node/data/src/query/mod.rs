//! Query execution: computes one agency's contribution to a query's sums.
//!
//! The table is read once, by rows or batches. Only the sums are retained, plus each person's currently sampled rows if
//! the privacy unit is a person. Every condition and cell is evaluated for every row without short-circuiting, and a
//! non-matching row adds zeros, so the running time does not reveal how many rows match. Unreadable rows are only counted. A
//! row's contribution depends only on that row, or on its person's rows (`sampling.rs`); [`QuerySpec::norm`] bounds it.
//!
//! This module neither adds noise nor sends anything.

mod account;
mod analysis_rows;
mod analysis_table;
#[cfg(test)]
mod analysis_tests;
mod batches;
mod cell_value;
mod cells;
mod condition;
mod derived;
mod person_index;
mod persons;
pub mod pushdown;
mod sampling;
mod sums;

use rand_core::{CryptoRng, RngCore};
use tributary_job::account::{Omission, RowAccount};
use tributary_job::query::{Grid, Key, Moments, QuerySpec, Tally};

pub use self::analysis_table::read_analysis_table;
use self::cells::CellDecoder;
use self::person_index::key_of_cell;
use self::persons::{PersonRow, Persons};
use self::sums::Sums;
use crate::error::DataError;
use crate::source::{Row, Table};
use tributary_value::matching::fold;

/// A problem is reported if it affects at least this fraction of the rows, or of a column's cells.
pub(crate) const NOTABLE_FRACTION: f64 = 0.05;

/// A table's contribution to a query. Every field depends on records and must not leave the agency without noise.
#[derive(Debug, Clone, PartialEq)]
pub struct QuerySums {
    /// The sums as fixed-point integers (multiples of the grid step), ordered by the query's layout and followed by the
    /// row account.
    pub sums: Vec<i64>,
    /// Number of rows in the table.
    pub rows: u64,
    /// Number of rows that are unreadable or lack a required person identifier.
    pub skipped_rows: u64,
    /// Number of invalid numbers and dates, which are treated as missing.
    pub bad_numbers: u64,
    /// Columns in which at least `NOTABLE_FRACTION` of the values were clamped to the bounds, each with its percentage
    /// of clamped values.
    pub clamped_columns: Vec<(String, u64)>,
    /// The exact row account.
    pub account: RowAccount,
}

/// The numbers of rows that a scan has read, and has skipped.
#[derive(Default)]
struct RowsRead {
    all: u64,
    unreadable: u64,
    unidentified: u64,
}

/// Rejects a query that reads a column that the agency hides, with the same error as if the column did not exist. Names
/// are normalised in the same way as when a table looks up a column.
///
/// # Errors
/// [`DataError::MissingColumn`].
pub fn check_hidden(spec: &QuerySpec, hidden: &[String]) -> Result<(), DataError> {
    let hidden: Vec<String> = hidden.iter().map(|column| fold(column)).collect();
    match spec.sources().into_iter().find(|column| hidden.contains(&fold(column))) {
        Some(column) => Err(DataError::MissingColumn { column: column.to_owned(), nearest: None }),
        None => Ok(()),
    }
}

/// Returns whether the query clamps this column to its bounds in at least one of the places where it uses the column.
/// Sums and bands (histogram bins) clamp, whereas conditions test the unclamped value.
pub(crate) fn is_clamped(spec: &QuerySpec, column: &str) -> bool {
    let in_sums = |moments: &Moments| {
        let mut powers =
            moments.products.iter().flat_map(|powers| moments.columns.iter().zip(powers));
        powers.any(|(name, power)| name == column && *power > 0)
    };
    let in_bands = |key: &Key| matches!(key, Key::Bands { .. }) && key.column() == column;
    let in_table = |table: &Tally| {
        table.moments.iter().any(in_sums) || table.bands.as_ref().is_some_and(in_bands)
    };
    let in_analysis = spec
        .analysis
        .iter()
        .flat_map(|analysis| analysis.method().columns())
        .any(|name| name == column);
    in_analysis || spec.groups.iter().any(in_bands) || spec.tables.iter().any(in_table)
}

/// Scans the whole table and computes the query's sums. `grid` is the fixed-point grid in which the sums are encoded,
/// and `rng` drives stochastic rounding to that grid.
///
/// # Errors
/// As [`Table::select`] for the query's columns, or if reading the file fails. Neither error depends on a cell's value.
pub fn compute_sums<R: RngCore + CryptoRng + ?Sized>(
    table: &mut dyn Table,
    spec: &QuerySpec,
    grid: Grid,
    mut rng: &mut R,
) -> Result<QuerySums, DataError> {
    scan(table, spec, grid, &mut rng)
}

/// Selects the query's stored columns followed by the person identifier, and returns the identifier's position among the
/// selected columns.
fn select_columns(table: &mut dyn Table, spec: &QuerySpec) -> Result<usize, DataError> {
    let sources = spec.stored_columns().map(|(name, column)| column.source(name).to_owned());
    let person = spec.person.iter().map(|person| person.column.clone());
    table.select(&sources.chain(person).collect::<Vec<_>>())?;
    Ok(spec.stored_columns().count())
}

/// The scan loop. It is not generic, because a generic function would be compiled in the caller's crate, and the
/// daemons' crates are optimised for size rather than speed.
fn scan(
    table: &mut dyn Table,
    spec: &QuerySpec,
    grid: Grid,
    rng: &mut dyn CryptoRng,
) -> Result<QuerySums, DataError> {
    let person_column = select_columns(table, spec)?;
    let mut cells = CellDecoder::new(spec, table.zone())?;
    let mut sums = Sums::new(spec, grid)
        .ok_or_else(|| DataError::Malformed("the query has nothing to sum".to_owned()))?;
    let persons = spec.person.as_ref();
    let mut persons = persons.map(|person| Persons::new(person, spec, &sums, rng));
    // A table that does not support batches yields none here, and is read by the row loop below. So is every table of
    // a query with derived columns, because a batch interprets each column on its own.
    let mut read = if spec.derived.is_empty() {
        batches::scan_batches(table, &mut cells, (&mut sums, persons.as_mut()), rng)?
    } else {
        RowsRead::default()
    };
    let (mut row, mut scratch) = (Row::default(), Vec::new());
    let rule = table.identifier_rule();
    let (mut row_matches, mut found) = (Vec::new(), Vec::new());
    while table.next(&mut row)? {
        read.all += 1;
        if row.defect().is_some() || !row.is_utf8() {
            read.unreadable += 1;
            continue;
        }
        cells.read(&row);
        let (values, changes) = (cells.values(), cells.changes());
        let Some(persons) = &mut persons else {
            sums.add(values, changes, rng);
            continue;
        };
        let is_identified = row.is_valid_identifier(person_column);
        read.unidentified += u64::from(!is_identified);
        let key = is_identified.then(|| key_of_cell(rule, row.cell(person_column), &mut scratch));
        persons.find(std::iter::once(key), &mut found);
        row_matches.clear();
        sums.for_each_match(values, |row_match| row_matches.push(row_match));
        for person in &found {
            let row = PersonRow { person: *person, cells: values, changes };
            persons.add(row, row_matches.iter().copied(), &mut sums, rng);
        }
    }
    if let Some(persons) = persons {
        persons.finish(&mut sums, rng);
    }
    let (mut sums, mut counts) = sums.finish();
    let person = spec.person.as_ref().map(|person| person.column.as_str());
    counts.skip(Omission::Unreadable, None, read.unreadable);
    counts.skip(Omission::NoPerson, person, read.unidentified);
    sums.extend(counts.vector());
    Ok(QuerySums {
        sums,
        rows: read.all,
        skipped_rows: read.unreadable + read.unidentified,
        bad_numbers: cells.bad_numbers,
        clamped_columns: cells.clamped_columns(spec),
        account: counts.exact(read.all).with_non_records(table.notes().non_record_count()),
    })
}

#[cfg(test)]
mod batch_tests;
#[cfg(test)]
mod derived_tests;
#[cfg(test)]
mod sampling_tests;
#[cfg(test)]
mod tests;
