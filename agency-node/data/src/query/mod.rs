//! Counting: what one agency's table adds to a question's sums.
//!
//! The table is read once, by rows or batches, and nothing but the sums stays (and, where persons are protected, those rows of
//! each that count so far). Every condition and every cell is worked out for every row, whatever the others gave, and a
//! row that does not count adds zeros in its place: so how long it takes does not tell how many rows match. A row that
//! cannot be read counts nowhere. What a row adds depends on that row alone, or on its person's own rows (`draw.rs`);
//! see [`QuerySpec::norm`] for how much that can be.
//!
//! Knows no noise and nobody to send anything to.

mod analysis_table;
#[cfg(test)]
mod analysis_tests;
mod batches;
mod cells;
mod condition;
mod draw;
mod persons;
mod profile;
pub mod pushdown;
mod sums;
pub mod survey;

use rand_core::{CryptoRng, RngCore};
use tributary_job::query::{Grid, Key, Moments, QuerySpec, Tally};

pub use self::analysis_table::read_analysis_table;
use self::cells::Cells;
use self::persons::Persons;
use self::sums::Sums;
use crate::error::DataError;
use crate::persons::Name;
use crate::source::{Row, Table};
use tributary_value::matching::fold;

/// What a table adds to a question. All of it depends on records and must not leave the agency without noise.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuerySums {
    /// The sums in steps of the grid, as the question's layout says.
    pub sums: Vec<i64>,
    /// Rows of the table.
    pub rows: u64,
    /// Rows that cannot be read, and with persons those that belong to nobody.
    pub unread: u64,
    /// Cells that should be numbers or days, are none and count as missing.
    pub bad_numbers: u64,
    /// Columns of whose numbers a notable share counts as a bound that it is beyond, with that share in percent.
    pub beyond: Vec<(String, u64)>,
}

/// Refuses a question that reads one of these columns, as if the table had none of that name. Names count as the same
/// where a table would take them for the same.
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

/// Whether a number beyond the column's bounds counts as the nearer one somewhere in the answer: in sums and bands it
/// does, while conditions see it as it is.
pub(crate) fn is_bounded(spec: &QuerySpec, column: &str) -> bool {
    let in_sums = |moments: &Moments| {
        let mut powers =
            moments.products.iter().flat_map(|powers| moments.columns.iter().zip(powers));
        powers.any(|(name, power)| name == column && *power > 0)
    };
    let in_bands = |key: &Key| matches!(key, Key::Bands { .. }) && key.column() == column;
    let of_table = |table: &Tally| {
        table.moments.iter().any(in_sums) || table.bands.as_ref().is_some_and(in_bands)
    };
    let in_analysis = spec
        .analysis
        .iter()
        .flat_map(|analysis| analysis.method().columns())
        .any(|name| name == column);
    in_analysis || spec.groups.iter().any(in_bands) || spec.tables.iter().any(of_table)
}

/// Reads a table to its end. `grid` is that of the question's release, and `rng` rounds values to it.
///
/// # Errors
/// As [`Table::select`] for the question's columns, or if the file cannot be read on. Neither depends on a cell.
pub fn count<R: RngCore + CryptoRng + ?Sized>(
    table: &mut dyn Table,
    spec: &QuerySpec,
    grid: Grid,
    mut rng: &mut R,
) -> Result<QuerySums, DataError> {
    scan(table, spec, grid, &mut rng)
}

/// Selects the question's columns, and behind them the person identifier, whose position it returns.
fn select_columns(table: &mut dyn Table, spec: &QuerySpec) -> Result<usize, DataError> {
    let sources = spec.columns.iter().map(|(name, column)| column.source(name).to_owned());
    let person = spec.person.iter().map(|person| person.column.clone());
    table.select(&sources.chain(person).collect::<Vec<_>>())?;
    Ok(spec.columns.len())
}

/// Not generic: its loops would be compiled with the caller's crate, and a daemon's is optimised for size.
fn scan(
    table: &mut dyn Table,
    spec: &QuerySpec,
    grid: Grid,
    rng: &mut dyn CryptoRng,
) -> Result<QuerySums, DataError> {
    let whose = select_columns(table, spec)?;
    let mut cells = Cells::of(spec, table.zone());
    let mut sums = Sums::of(spec, grid)
        .ok_or_else(|| DataError::Malformed("the question has nothing to sum".to_owned()))?;
    let persons = spec.person.as_ref();
    let mut persons = persons.map(|person| Persons::new(person, spec, &sums, rng));
    let (mut rows, mut unread) =
        batches::count(table, &mut cells, (&mut sums, persons.as_mut()), rng)?;
    let (mut row, mut scratch, mut matchings) = (Row::default(), Vec::new(), Vec::new());
    while table.next(&mut row)? {
        rows += 1;
        if row.defect().is_some() || !row.is_text() {
            unread += 1;
            continue;
        }
        let seen = cells.read(&row);
        let Some(persons) = &mut persons else {
            sums.add(seen, rng);
            continue;
        };
        let is_somebody = row.identifies(whose);
        unread += u64::from(!is_somebody);
        let who = persons.find(is_somebody.then(|| Name::of(row.cell(whose).text(&mut scratch))));
        matchings.clear();
        sums.show(seen, |matching| matchings.push(matching));
        persons.add(who, (seen, matchings.iter().copied()), &mut sums, rng);
    }
    if let Some(persons) = persons {
        persons.finish(&mut sums, rng);
    }
    let (bad_numbers, beyond) = (cells.bad_numbers, cells.beyond(spec));
    Ok(QuerySums { sums: sums.finish(), rows, unread, bad_numbers, beyond })
}

#[cfg(test)]
mod batch_tests;
#[cfg(test)]
mod draw_tests;
#[cfg(test)]
mod tests;
