//! Rows that are not records: totals, notes, repeated headers and rows of labels, in every file format.
//!
//! The module has two halves. [`examine`] compares rows with each other to find such rows, and proposes a value of the
//! setting [`SkipRows`]. Its result never changes how a row is read. Only the setting does, and each of its rules is
//! decided by one row and the header, so that adding or removing a record never affects another.

mod aggregates;
mod excerpt;
mod findings;
mod footer;
mod leading;
mod proposal;
mod rules;
mod scan;
mod shape;
mod skipping;
mod sums;
mod texts;
mod totals;
mod view;
mod words;

use std::path::Path;

pub use self::findings::NonRecords;
pub use self::rules::SkipRows;
use self::scan::Rows;
pub(super) use self::skipping::{AllColumns, SkippingTable};
use super::{ReadOptions, SkippedRows, Table};
use crate::error::DataError;

/// How much of a table is examined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Depth {
    /// Every row.
    AllRows,
    /// Every row of a small table or a workbook. Of a large table only the first and last rows are read, unless one of
    /// them is suspicious.
    Bounded,
}

/// The result of [`examine`], for the table's owner only.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Examination {
    /// Rows that would be read as records but do not look like records.
    pub found: Option<NonRecords>,
    /// The rows that are already skipped, by the setting or because a workbook declares that they are not records.
    pub skipped: Option<SkippedRows>,
    /// The columns of a workbook whose formulas have only placeholders as results.
    pub uncalculated: Vec<String>,
    /// The columns of a workbook in which a cell is merged over several records.
    pub merged: Vec<String>,
}

impl Examination {
    /// Returns the warning about merged cells, if there are any.
    pub fn merged_cells_warning(&self) -> Option<String> {
        let names: Vec<String> = self.merged.iter().map(|name| format!("{name:?}")).collect();
        (!names.is_empty()).then(|| {
            format!(
                "column {} has cells that are merged over several rows. Only the first of those rows has the value, and \
                 it is missing in the others: unmerge the cells and repeat the value (in pandas, use merge_cells=False)",
                names.join(", ")
            )
        })
    }
}

/// A function that hides the rows of a table that its owner excludes by other means.
pub type RowFilter<'a> = &'a dyn Fn(Box<dyn Table>) -> Box<dyn Table + 'a>;

/// Looks for rows that are not records, among those that pass `filter`.
///
/// # Errors
/// If the table cannot be read.
pub fn examine(
    path: &Path,
    options: &ReadOptions,
    filter: RowFilter<'_>,
    depth: Depth,
) -> Result<Examination, DataError> {
    // A pipe can be read only once.
    let is_readable_twice = path.is_file() || path.is_dir();
    if !options.format.may_have_totals() || !is_readable_twice {
        return Ok(Examination::default());
    }
    let options =
        ReadOptions { keeps_blank_rows: false, needs_whole_rows: true, ..options.clone() };
    let declared = options.part.skip_rows.clone().unwrap_or_default();
    // Counting the rows that rules skip takes a whole pass.
    if depth == Depth::Bounded && !declared.has_rules() && excerpt::is_clear(path, &options)? {
        return Ok(Examination::default());
    }
    let open = || Rows::new(filter(super::open(path, options.clone())?));
    let first_pass = ReadOptions { finds_merged_cells: true, ..options.clone() };
    let mut rows = Rows::new(filter(super::open(path, first_pass)?))?;
    let mut scan = scan::scan(&mut rows)?;
    let notes = rows.notes();
    if !scan.aggregates.is_empty() && !declared.keeps_other_rows() {
        scan.locate_aggregates(&mut open()?)?;
    }
    let has_suspects = !scan.suspects.is_empty() && !declared.keeps_other_rows();
    let found = has_suspects.then(|| proposal::propose(&scan, &declared, &open)).transpose()?;
    Ok(Examination {
        found,
        skipped: notes.non_records,
        uncalculated: notes.structure.uncalculated_columns,
        merged: notes.structure.merged_columns,
    })
}
