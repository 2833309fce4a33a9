//! The interface that all table formats implement: rows of the selected columns, and notes collected while reading.

use std::collections::BTreeMap;

use crate::ColumnType;
use crate::batch::Batch;
use crate::error::DataError;
use crate::identifier::IdentifierRule;
use crate::reader::format::csv::{CsvDialect, QuoteEvidence};
use crate::row::Row;
use crate::zone::Zone;

/// A table that is read once, from the first row to the last.
pub trait Table {
    /// Selects columns, so that cell `i` of every row belongs to `columns[i]`. Called once, before [`Table::next`]. A
    /// column may be selected twice, and an empty selection can be used to count rows.
    ///
    /// # Errors
    /// [`DataError::MissingColumn`] (or [`DataError::HeaderBelow`]), [`DataError::AmbiguousColumn`] or
    /// [`DataError::ColumnType`]. Whether an error occurs depends only on the header or schema.
    fn select(&mut self, columns: &[String]) -> Result<(), DataError>;

    /// Reads the next row. Returns `false` after the last one.
    ///
    /// # Errors
    /// [`DataError`] if reading the file fails. A defective row is not an error: see [`Row::defect`].
    fn next(&mut self, row: &mut Row) -> Result<bool, DataError>;

    /// Reads the next rows as a column batch, which is an optional fast path. Returns `false` when there are no more
    /// batches. Only then may the caller switch to [`Table::next`], which returns any remaining rows. Of the table's
    /// [`Notes`], only the counts of filtered and blank rows include the rows that were read in batches.
    ///
    /// # Errors
    /// As [`Table::next`].
    fn next_batch(&mut self, _batch: &mut Batch) -> Result<bool, DataError> {
        Ok(false)
    }

    /// Returns the table that this adapter wraps. The default metadata methods delegate to it.
    fn wrapped(&self) -> Option<&dyn Table> {
        None
    }

    /// Returns all column names in order, or `None` if the format has no fixed columns (JSON lines).
    fn names(&self) -> Option<Vec<String>> {
        self.wrapped()?.names()
    }

    /// Reads the next row of a table without fixed columns, and calls the callback with each column name and text.
    /// Returns whether the whole row was readable, or `None` after the last row and for tables with fixed columns.
    ///
    /// # Errors
    /// As [`Table::next`].
    fn next_texts(
        &mut self,
        _on_text: &mut dyn FnMut(&str, &[u8]),
    ) -> Result<Option<bool>, DataError> {
        Ok(None)
    }

    /// Fills the empty `whole` with all cells of the row that was last read, whichever columns are selected and even
    /// if the row is defective. Sources that cannot have rows other than records leave it empty.
    fn whole_row(&self, whole: &mut WholeRow) {
        self.wrapped().into_iter().for_each(|table| table.whole_row(whole));
    }

    /// Returns the path, within the table's folder, of the file from which the last row was read.
    fn file_path(&self) -> Option<&str> {
        self.wrapped()?.file_path()
    }

    /// Returns whether the format distinguishes texts from numbers. If so, the texts `1E2` and `007` are not numbers.
    fn has_typed_texts(&self) -> bool {
        self.wrapped().is_some_and(Table::has_typed_texts)
    }

    /// Returns the time zone to which timestamps with a UTC offset are converted.
    fn zone(&self) -> Zone {
        self.wrapped().map(Table::zone).unwrap_or_default()
    }

    /// Returns the rule by which the identifiers of persons and records are compared.
    fn identifier_rule(&self) -> IdentifierRule {
        self.wrapped().map(Table::identifier_rule).unwrap_or_default()
    }

    /// Returns the observations made while reading, for the local data report.
    fn notes(&self) -> Notes {
        self.wrapped().map(Table::notes).unwrap_or_default()
    }
}

/// All cells of a row, from which it is decided whether the row is a record.
#[derive(Debug, Clone, Default)]
pub struct WholeRow {
    pub(crate) cells: Row,
    /// The name of each cell, in a format without fixed columns.
    pub(crate) keys: Vec<String>,
    /// Whether the cells do not correspond to the table's columns.
    pub(crate) is_ragged: bool,
    pub(crate) declared: Option<Declared>,
}

impl WholeRow {
    pub(crate) fn clear(&mut self) {
        self.cells.start(0, 0);
        self.keys.clear();
        (self.is_ragged, self.declared) = (false, None);
    }

    /// Makes this a line of text that is not divided into the table's columns.
    pub(crate) fn set_undivided(&mut self, line: u64, text: &[u8]) {
        self.cells.start(line, 1);
        self.cells.set_text(0, text);
        self.is_ragged = true;
    }
}

/// What a workbook declares a row to be, if not a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Declared {
    /// A formula of the row summarises its own column.
    Summary,
    /// The row is at the position of a declared table's totals row. Libraries insert and delete rows without updating
    /// a table's range, so other rows can move a record to this position or the next.
    TotalsRow,
    /// The row is text below a declared table.
    BelowTable,
}

/// The rows that were skipped because they are not records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SkippedRows {
    /// Their number.
    pub rows: u64,
    /// The line of the first.
    pub first_line: u64,
}

impl SkippedRows {
    pub(crate) fn count(skipped: &mut Option<Self>, line: u64) {
        skipped.get_or_insert(Self { rows: 0, first_line: line }).rows += 1;
    }
}

impl std::fmt::Display for SkippedRows {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match *self {
            Self { rows: 1, first_line } => {
                write!(f, "1 row is skipped as a total, note or header, at line {first_line}")
            }
            Self { rows, first_line } => write!(
                f,
                "{rows} rows are skipped as totals, notes or headers, the first at line {first_line}"
            ),
        }
    }
}

/// Observations made while a table is read, for the data's owner only.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Notes {
    /// The dialect of a CSV file, as detected so far.
    pub dialect: Option<CsvDialect>,
    /// Other detected properties of the file's structure.
    pub structure: Structure,
    /// CSV rows with a multi-line cell whose lines the dialect's `TextRule` cannot distinguish from separate rows, as
    /// (number of such rows, line number of the first).
    pub misread_multiline_rows: Option<(u64, u64)>,
    /// All-empty CSV rows between other rows, as (number of such rows, line number of the first). They are skipped.
    pub blank_rows: Option<(u64, u64)>,
    /// The rows that were skipped because they are not records.
    pub non_records: Option<SkippedRows>,
    /// The selected columns that are typed as UTC timestamps.
    pub instants: Vec<String>,
    /// The types of the selected columns, if the format has a schema.
    pub types: BTreeMap<String, ColumnType>,
    /// Number of rows that the mapping's filter dropped.
    pub filtered: u64,
    /// Cells whose code is in no code table, per mapped column.
    pub unmapped: Vec<UnmappedCodes>,
}

impl Notes {
    /// Returns the number of rows that were skipped because they are not records.
    pub fn non_record_count(&self) -> u64 {
        self.non_records.map_or(0, |skipped| skipped.rows)
    }
}

/// Properties of a file's structure whose detection can depend on its data rows. Registering a dataset stores these
/// properties or asks the operator to set them, so that they are not detected again at reading time.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Structure {
    /// How the rows of a CSV file use quotation marks.
    pub quotes: QuoteEvidence,
    /// An alternative number of lines above a CSV file's header, if removing a single row would make header detection
    /// choose that number.
    pub other_lines_above: Option<usize>,
    /// The encoding of JSON lines or fixed-width text. These formats have no header, so the encoding is detected from a
    /// data row.
    pub encoding: Option<&'static encoding_rs::Encoding>,
    /// Whether a JSON file is one array of records.
    pub is_json_array: bool,
    /// The columns of a folder of Parquet files.
    pub columns: Option<Vec<String>>,
    /// The columns of a Parquet folder that are one row short of being present in a majority of rows, so that a single
    /// row could change the folder's schema.
    pub tied_columns: Vec<String>,
    /// Whether the file is a workbook whose declared totals and notes are skipped.
    pub skips_declared_rows: bool,
    /// The columns of a workbook that asks to be calculated in which every formula has the result 0.
    pub uncalculated_columns: Vec<String>,
    /// The columns of a workbook in which a cell is merged over several records, if the options ask for them.
    pub merged_columns: Vec<String>,
    /// The unit of a fixed-width layout's positions, if it was inferred.
    pub positions: Option<crate::Positions>,
}

/// Codes of one column that its code table does not list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnmappedCodes {
    /// The column's name after mapping, which jobs use.
    pub column: String,
    /// Number of cells with an unlisted code.
    pub cells: u64,
    /// Whether those cells became missing. Otherwise they were kept, or got the rule's default.
    pub are_dropped: bool,
    /// The first 200 distinct unlisted codes, each with its number of cells. Empty unless the table was read with
    /// `recording_unlisted_codes`.
    pub codes: Vec<(String, u64)>,
}
