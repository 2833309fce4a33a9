//! Query pushdown: a database groups the rows that a query cannot distinguish, and sums their numbers.
//!
//! The database never interprets a cell. It returns representative cells for each group, and the node reads them like
//! any row: through the mapping, with tolerant text matching, and against every condition. A condition that is pushed
//! down to use an index therefore only has to keep every row that may match.
//!
//! If the privacy unit is a person, rows are sampled at the node, so the database sends individual rows with the
//! required columns.
//!
//! This module is independent of SQL and of the database connection.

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

/// Maximum number of products that a database sums. It computes each from scratch, so more would be slower than sending
/// rows.
const PRODUCTS: usize = 32;

/// A table's contribution to a query, with execution statistics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Counted {
    /// The sums.
    pub sums: QuerySums,
    /// Whether the row and cell counts cover the whole table, because the database skipped no row.
    pub is_whole: bool,
    /// Number of groups or rows that the database returned, or `None` if the table was scanned without pushdown.
    pub received: Option<u64>,
}

/// Like [`count`], for a mapped database table. Each sum is rounded to the grid once, rather than row by row.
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
    let classes = classes::of(&reader, spec);
    let mut totals = Totals::new(spec, grid, classes::summed(&reader, &classes))?;
    let person = spec.person.as_ref().map(|person| person.column.as_str());
    if person.is_some() || totals.products.len() > PRODUCTS {
        database.begin(&selection, &Wanted::Rows(reader.chosen.clone()))?;
        let names = columns.into_iter().map(|(name, _)| name).collect();
        let rows = Box::new(Begun { database, names });
        let mut table = Mapped::new(rows, mapping).of_persons(person);
        let sums = count(&mut table, spec, grid, rng)?;
        let received = Some(sums.rows + table.notes().filtered);
        return Ok(Counted { sums, is_whole, received });
    }
    let products = totals.products.clone();
    database.begin(&selection, &Wanted::Groups { columns: classes, products })?;
    let (mut group, mut received, width) = (Row::default(), 0, reader.chosen.len());
    while database.next(&mut group)? {
        received += 1;
        if let Some(read) = reader.read(&group)? {
            totals.add(&read, &group, width)?;
        }
    }
    Ok(Counted { sums: totals.finish(rng), is_whole, received: Some(received) })
}

/// The rows of a running request. Its columns were already selected through the same mapping and query.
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
