//! Rows that are not records: totals, notes, repeated headers and rows of labels, in every file format.
//!
//! The module has two halves. [`examine`] compares rows with each other to find such rows, and proposes a value of the
//! setting [`SkipRows`]. Its result never changes how a row is read. Only the setting does, and each of its rules is
//! decided by one row, the header and the card, so that adding or removing a record never affects another.

mod aggregates;
mod excerpt;
mod findings;
mod listed;
mod proposal;
mod rules;
mod scan;
mod shape;
mod skipping;
mod texts;
mod totals;
mod view;
mod words;

use std::path::Path;

use self::findings::Kind;
pub use self::findings::NonRecords;
pub use self::listed::ListedValues;
pub use self::rules::SkipRows;
use self::scan::{Rows, Scan};
pub(crate) use self::skipping::{AllColumns, SkippingTable};
use crate::error::DataError;
use crate::{ReadOptions, SkippedRows, Table, part_files};

/// The number of skipped rows from which they are checked to be no records, which takes further passes.
const MIN_CHECKED_ROWS: u64 = 5;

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
    /// Those of the skipped rows that look like records.
    pub skipped_records: Option<SkippedRows>,
    /// The columns of a workbook whose formulas have only placeholders as results.
    pub uncalculated: Vec<String>,
    /// The columns of a workbook in which a cell is merged over several records.
    pub merged: Vec<String>,
}

impl Examination {
    /// Returns the warning that the rules skip rows that look like records, if they do.
    pub fn skipped_records_warning(&self) -> Option<String> {
        self.skipped_records.map(|SkippedRows { rows, first_line }| {
            format!(
                "{rows} of the rows that --skip-rows skips in this table look like records, the first at line \
                 {first_line}. Narrow the rule with &COLUMN=TEXT, or confirm it by adding no-others"
            )
        })
    }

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
    let open = |options: &ReadOptions| Rows::new(filter(crate::open(path, options.clone())?));
    let mut rows = open(&ReadOptions { finds_merged_cells: true, ..options.clone() })?;
    let mut scan = scan::scan(&mut rows)?;
    let notes = rows.notes();
    let (mut found, mut skipped_records) = (None, None);
    if !declared.keeps_other_rows() {
        if !scan.aggregates.is_empty() {
            scan.locate_aggregates(&mut open(&options)?)?;
        }
        add_totals_of_parts(&mut scan, path, &options, filter);
        if !scan.suspects.is_empty() {
            found = Some(proposal::propose(&scan, &declared, &options.listed, &|| open(&options))?);
        } else if notes.non_records.is_some_and(|skipped| skipped.rows >= MIN_CHECKED_ROWS) {
            let mut unskipped = options.clone();
            unskipped.part.skip_rows = None;
            let mut scan = scan_with_aggregates(&|| open(&unskipped))?;
            add_totals_of_parts(&mut scan, path, &unskipped, filter);
            skipped_records = count_records(&declared, &options.listed, &scan, open(&unskipped)?)?;
        }
    }
    Ok(Examination {
        found,
        skipped: notes.non_records,
        skipped_records,
        uncalculated: notes.structure.uncalculated_columns,
        merged: notes.structure.merged_columns,
    })
}

/// Scans the table that `open` opens, and locates the rows of its aggregates.
fn scan_with_aggregates<'a>(
    open: &dyn Fn() -> Result<Rows<'a>, DataError>,
) -> Result<Scan, DataError> {
    let mut scan = scan::scan(&mut open()?)?;
    if !scan.aggregates.is_empty() {
        scan.locate_aggregates(&mut open()?)?;
    }
    Ok(scan)
}

/// Adds the rows that are totals within their own file to the scan of a table in parts.
fn add_totals_of_parts(scan: &mut Scan, root: &Path, options: &ReadOptions, filter: RowFilter<'_>) {
    for part in part_files(root, options) {
        let open = || Rows::new(filter(crate::open(&part.path, options.clone())?));
        // The inventory reports a part that cannot be read.
        let Ok(own) = scan_with_aggregates(&open) else { continue };
        let totals = own.suspects.into_iter().filter(|(_, kind)| *kind == Kind::Total);
        scan.suspects.extend(totals.map(|(line, kind)| (part.line_offset + line, kind)));
        scan.undecided.extend(own.undecided.into_iter().map(|line| part.line_offset + line));
    }
}

/// Counts the rows that `rules` skip although they look like records. `scan` and `rows` are of the table without the rules.
fn count_records(
    rules: &SkipRows,
    listed: &ListedValues,
    scan: &Scan,
    mut rows: Rows<'_>,
) -> Result<Option<SkippedRows>, DataError> {
    let mut records = None;
    while rows.advance()? {
        let row = &rows.view;
        if scan.is_record(row.line()) && !row.is_note && rules.matches(row, &rows.header, listed) {
            SkippedRows::count(&mut records, row.line());
        }
    }
    Ok(records)
}
