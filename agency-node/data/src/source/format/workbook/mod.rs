//! One worksheet of an Excel workbook (`.xlsx`, `.xlsm`) as a table.
//!
//! Every cell has its own type in the file, so the way a cell is read never depends on other cells. The sheet and the
//! position of its header are detected when the dataset is registered, and are saved with that registration. Rows are
//! streamed; only the workbook's distinct texts and styles are held in memory.

mod cell;
mod header;
mod sheet;

use std::collections::VecDeque;
use std::path::Path;

use self::cell::Value;
use self::sheet::SheetRow;
pub(crate) use self::sheet::default_sheet;
use super::container::io_error;
use crate::error::DataError;
use crate::source::background::Background;
use crate::source::names::Names;
use crate::source::row::{Defect, Row};
use crate::source::{CsvDialect, Notes, ReadOptions, Table};

/// The message for a formula that a library wrote and no spreadsheet program has calculated.
const UNCALCULATED: &str =
    "a formula has no stored result: open the workbook in Excel or LibreOffice and save it";

/// A worksheet.
pub(crate) struct WorkbookTable {
    batches: Background<Vec<SheetRow>>,
    /// Rows that were received from `batches` and that `next` has not yet returned. Empty rows are left out.
    pending: VecDeque<SheetRow>,
    /// Name and sheet column of each column that has a header cell.
    columns: Vec<(String, u32)>,
    /// The position in the sheet of each selected column.
    selected: Vec<u32>,
    /// The number of rows above the header.
    rows_above_header: u32,
    /// Index of the row after the last one that was returned.
    next_index: u32,
    keeps_blank_rows: bool,
    /// Whether a trailing total or footnote row is an error. This is false for a registered dataset, where no row may
    /// make a job fail, and for prediction, which covers every row.
    checks_last_row: bool,
    /// The last row that was returned, and whether empty rows came directly before it.
    last: Option<(SheetRow, bool)>,
    /// The count of empty rows between data rows, and the one-based row number of the first such empty row.
    blank_rows: Option<(u64, u64)>,
}

impl WorkbookTable {
    /// Opens the sheet that `options` names (by default the only sheet with data), and reads its header.
    pub(crate) fn open(path: &Path, options: &ReadOptions) -> Result<Self, DataError> {
        let mut table = Self {
            batches: sheet::stream(path, options.part.sheet.as_deref())?,
            pending: VecDeque::new(),
            columns: Vec::new(),
            selected: Vec::new(),
            rows_above_header: 0,
            next_index: 0,
            keeps_blank_rows: options.keeps_blank_rows,
            // `csv.lines_above` is always `Some` for a registered dataset.
            checks_last_row: options.csv.lines_above.is_none() && !options.keeps_blank_rows,
            last: None,
            blank_rows: None,
        };
        let above = match options.part.lines_above.or(options.csv.lines_above) {
            Some(above) => above,
            None => {
                while table.pending.len() < header::SAMPLE_ROWS && table.receive(path)? {}
                header::detect(table.pending.make_contiguous())? as usize
            }
        };
        let header = loop {
            match table.pending.pop_front() {
                Some(row) if row.index as usize >= above => break row,
                None if !table.receive(path)? => return Err(DataError::Empty),
                _ => {}
            }
        };
        (table.rows_above_header, table.next_index) =
            (header.index, header.index.saturating_add(1));
        let names = header.cells.iter().map(|(column, value)| (value.to_name(), *column));
        table.columns = names.collect();
        Ok(table)
    }

    /// Adds the next batch to the pending rows; `false` after the last one.
    fn receive(&mut self, path: &Path) -> Result<bool, DataError> {
        let batch = self.batches.next().map_err(io_error(path))?;
        Ok(batch.map(|rows| self.pending.extend(rows)).is_some())
    }
}

impl Table for WorkbookTable {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        let names = Names::new(self.columns.iter().map(|(name, _)| name.as_bytes()));
        let positions: Result<Vec<usize>, _> =
            columns.iter().map(|name| names.find(name)).collect();
        let found = positions?.into_iter().filter_map(|at| self.columns.get(at));
        self.selected = found.map(|(_, column)| *column).collect();
        Ok(())
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        loop {
            let Some(source) = self.pending.pop_front() else {
                if self.receive(Path::new(""))? {
                    continue;
                }
                if let Some((last, follows_gap)) =
                    self.last.as_ref().filter(|_| self.checks_last_row)
                {
                    header::check_last_row(last, self.columns.len(), *follows_gap)?;
                }
                return Ok(false);
            };
            // A note beside the table is not a record.
            if !self.columns.iter().any(|(_, column)| source.get(*column).is_some()) {
                continue;
            }
            let (gap, line) = (source.index.saturating_sub(self.next_index), self.next_index);
            if gap > 0 && self.keeps_blank_rows {
                self.pending.push_front(source);
                self.next_index += 1;
                row.start(u64::from(line) + 1, self.selected.len());
                return Ok(true);
            }
            if gap > 0 {
                self.blank_rows.get_or_insert((0, u64::from(line) + 1)).0 += u64::from(gap);
            }
            self.next_index = source.index.saturating_add(1);
            row.start(u64::from(source.index) + 1, self.selected.len());
            for (at, column) in self.selected.iter().enumerate() {
                match source.get(*column) {
                    Some(Value::Uncalculated) => row.set_defect(Defect::Malformed(UNCALCULATED)),
                    Some(value) => value.put(row, at),
                    None => {}
                }
            }
            self.last = Some((source, gap > 0));
            return Ok(true);
        }
    }

    fn names(&self) -> Option<Vec<String>> {
        Some(self.columns.iter().map(|(name, _)| name.clone()).collect())
    }

    fn has_typed_texts(&self) -> bool {
        true
    }

    fn notes(&self) -> Notes {
        let above = Some(self.rows_above_header as usize);
        let dialect =
            CsvDialect { lines_above: above, multiline: Some(false), ..CsvDialect::default() };
        Notes { dialect: Some(dialect), blank_rows: self.blank_rows, ..Notes::default() }
    }
}
