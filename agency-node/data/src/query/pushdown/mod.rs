//! Query pushdown: a database groups the rows that a query cannot distinguish, and sums the numeric columns within each
//! group.
//!
//! The database never interprets a cell. It returns representative cells for each group, and the node reads them like
//! any row: through the mapping, with tolerant text matching, and against every condition. A condition that is pushed
//! down to use an index therefore only has to keep every row that may match.
//!
//! If the privacy unit is a person, rows are sampled at the node, so the database sends individual rows with the
//! required columns. It does the same for a query with derived variables, which only the node computes.
//!
//! This module is independent of SQL and of the database connection.

mod classes;
mod cut_points;
mod reader;
mod request;
mod selection;
mod totals;

use rand_core::{CryptoRng, RngCore};
use tributary_job::query::{Grid, QuerySpec};

use self::reader::Reader;
pub use self::request::{
    CellType, Classes, Database, FIXED_POINT_SCALE, Factor, Periods, ResultShape, Selection,
};
use self::totals::Totals;
use super::{QuerySums, compute_sums};
use crate::error::DataError;
use crate::mapping::{MappedTable, Mapping};
use crate::source::{Row, Table};

/// Maximum number of products of column values (such as `x * y`) that a database sums. The database computes each
/// product separately, so summing more products would be slower than sending rows.
const MAX_PRODUCTS: usize = 32;

/// A table's contribution to a query, with information on how many rows were read.
#[derive(Debug, Clone, PartialEq)]
pub struct QueryOutcome {
    /// The sums.
    pub sums: QuerySums,
    /// Whether the counts of rows and of invalid or clamped values in `sums` cover the whole table, because the
    /// database skipped no row.
    pub covers_all_rows: bool,
    /// Number of groups or rows that the database returned, or `None` if the table was scanned without pushdown.
    pub received: Option<u64>,
}

/// Like [`compute_sums`], for a mapped database table. Each sum is rounded to the fixed-point grid once, rather than
/// row by row.
///
/// # Errors
/// As [`compute_sums`], and those of the database.
pub fn compute_sums_in_database<R: RngCore + CryptoRng + ?Sized>(
    database: &mut dyn Database,
    mapping: &Mapping,
    spec: &QuerySpec,
    grid: Grid,
    rng: &mut R,
) -> Result<QueryOutcome, DataError> {
    let columns = database.columns();
    let mut reader = Reader::new(&columns, mapping, spec)?;
    let selection = if database.may_skip_rows() {
        selection::for_query(database, Reader::new(&columns, &mapping.unfiltered(), spec)?, spec)?
    } else {
        Selection::ALL_ROWS
    };
    let covers_all_rows = selection == Selection::ALL_ROWS;
    let classes = classes::column_classes(&reader, spec);
    let mut totals = Totals::new(spec, grid, classes::summed_columns(&reader, &classes))?;
    let person = spec.person.as_ref().map(|person| person.column.as_str());
    if person.is_some() || !spec.derived.is_empty() || totals.products.len() > MAX_PRODUCTS {
        database.begin(&selection, &ResultShape::Rows(reader.selected.clone()))?;
        let names = columns.into_iter().map(|(name, _)| name).collect();
        let rows = Box::new(ResultRows { database, names });
        let mut table = MappedTable::new(rows, mapping).with_person_column(person);
        let sums = compute_sums(&mut table, spec, grid, rng)?;
        let received = Some(sums.rows + table.notes().filtered);
        return Ok(QueryOutcome { sums, covers_all_rows, received });
    }
    let products = totals.products.clone();
    database.begin(&selection, &ResultShape::Groups { columns: classes, products })?;
    let (mut group, mut received, width) = (Row::default(), 0, reader.selected.len());
    while database.next(&mut group)? {
        received += 1;
        if let Some(decoded_group) = reader.read(&group)? {
            totals.add(&decoded_group, &group, width)?;
        }
    }
    Ok(QueryOutcome { sums: totals.finish(rng), covers_all_rows, received: Some(received) })
}

/// A table adapter over the rows that the database is returning. The request's columns were already selected through
/// the same mapping and query.
struct ResultRows<'a> {
    database: &'a mut dyn Database,
    names: Vec<String>,
}

impl Table for ResultRows<'_> {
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
