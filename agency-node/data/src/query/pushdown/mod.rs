//! Counting in a database: it puts rows together that a question cannot tell apart, and sums their numbers.
//!
//! The database is never told what a cell means. For each group it gives cells that stand for all of its rows, and the node
//! reads these as it reads any row: through the mapping, with its tolerant comparison of texts, against every condition.
//! So a condition that the database gets, for its indexes, only has to let through every row that may count.
//!
//! Where persons are protected their rows are drawn here, and travel with the columns that the question needs.
//!
//! Knows no SQL and no connection.

mod classes;
mod cuts;
mod reader;
mod request;
mod selection;
mod totals;

use rand_core::{CryptoRng, RngCore};
use tributary_job::query::{Grid, QuerySpec};

use self::reader::Reader;
pub use self::request::{CellType, Classes, Database, FINE, Factor, Periods, Selection, Wanted};
use self::totals::Totals;
use super::{QuerySums, count};
use crate::error::DataError;
use crate::mapping::{Mapped, Mapping};
use crate::source::{Row, Table};

/// What a table adds to a question, and how that was found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Counted {
    /// The sums.
    pub sums: QuerySums,
    /// Whether the numbers of rows and cells beside the sums are those of the whole table: no row was skipped.
    pub is_whole: bool,
    /// Rows that came from a database for the question, each a group unless persons are protected; `None` if the table was
    /// read as for any job.
    pub received: Option<u64>,
}

/// As [`count`] of the database's table behind a mapping. Sums of values are rounded to the grid once and not row by row.
///
/// # Errors
/// As [`count`], and those of the database.
pub fn count_in<R: RngCore + CryptoRng + ?Sized>(
    database: &mut dyn Database,
    mapping: &Mapping,
    spec: &QuerySpec,
    grid: Grid,
    rng: &mut R,
) -> Result<Counted, DataError> {
    let columns = database.columns();
    let mut reader = Reader::new(&columns, mapping, spec)?;
    let selection = match database.selects() {
        true => selection::of(database, Reader::new(&columns, &mapping.unfiltered(), spec)?, spec)?,
        false => Selection::EVERY,
    };
    let is_whole = selection == Selection::EVERY;
    if let Some(person) = &spec.person {
        database.begin(&selection, &Wanted::Rows(reader.chosen.clone()))?;
        let names = columns.into_iter().map(|(name, _)| name).collect();
        let rows = Box::new(Begun { database, names });
        let mut table = Mapped::new(rows, mapping).of_persons(Some(&person.column));
        let sums = count(&mut table, spec, grid, rng)?;
        let received = Some(sums.rows + table.notes().filtered);
        return Ok(Counted { sums, is_whole, received });
    }
    let columns = classes::of(&reader, spec);
    let mut totals = Totals::new(spec, grid, classes::summed(&reader, &columns))?;
    database.begin(&selection, &Wanted::Groups { columns, products: totals.products.clone() })?;
    let (mut group, mut received, width) = (Row::default(), 0, reader.chosen.len());
    while database.next(&mut group)? {
        received += 1;
        if let Some(read) = reader.read(&group)? {
            totals.add(&read, &group, width)?;
        }
    }
    Ok(Counted { sums: totals.finish(rng), is_whole, received: Some(received) })
}

/// Rows whose columns were chosen beforehand, as the same mapping does for the same question.
struct Begun<'a> {
    database: &'a mut dyn Database,
    names: Vec<String>,
}

impl Table for Begun<'_> {
    fn select(&mut self, _columns: &[String]) -> Result<(), DataError> {
        Ok(())
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        self.database.next(row)
    }

    fn names(&self) -> Option<Vec<String>> {
        Some(self.names.clone())
    }
}
