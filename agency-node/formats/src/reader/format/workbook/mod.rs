//! One worksheet of an Excel workbook (`.xlsx`, `.xlsm`) as a table.
//!
//! Every cell has its own type in the file, so the way a cell is read never depends on other cells. The sheet and the
//! position of its header are detected when the dataset is registered, and are saved with that registration. Rows are
//! streamed; only the workbook's distinct texts and styles are held in memory.

mod cell;
mod declarations;
mod header;
mod merged;
mod repair;
mod sheet;

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;

use self::cell::Value;
use self::declarations::{DeclaredTable, Summarised};
use self::sheet::SheetRow;
pub(crate) use self::sheet::default_sheet;
use super::container::io_error;
use crate::background::Background;
use crate::error::DataError;
use crate::names::Names;
use crate::reader::table::Declared;
use crate::row::{Defect, Row};
use crate::{CsvDialect, Notes, ReadOptions, SkippedRows, Structure, Table, WholeRow};

/// The message for a formula that a library wrote and no spreadsheet program has calculated.
const UNCALCULATED: &str = "a formula has no stored result, or a placeholder, because it was never calculated: open the workbook in Excel or \
     LibreOffice, recalculate it and save it";

/// The message for a row whose cells are not all kept in memory.
const TOO_LARGE: &str = "the row is larger than 64 MiB: shorten it";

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
    /// The declared table that has this header, if there is one.
    declared_table: Option<DeclaredTable>,
    skips_declared_rows: bool,
    trusts_table_range: bool,
    skipped: Option<SkippedRows>,
    /// For each sheet column with a formula, whether every result so far was 0. It is `None` if the workbook does not
    /// ask to be calculated.
    only_zero_results: Option<BTreeMap<u32, bool>>,
    /// The sheet columns in which the results of formulas are known to be placeholders.
    uncalculated: Vec<u32>,
    /// The last row that was returned, unless it was empty.
    last: Option<SheetRow>,
    /// The count of empty rows between data rows, and the one-based row number of the first such empty row.
    blank_rows: Option<(u64, u64)>,
    /// The last row of the first merged range in each column that has one below the header, by the column's name.
    merged_rows: BTreeMap<String, u32>,
}

impl WorkbookTable {
    /// Opens the sheet that `options` names (by default the only sheet with data), and reads its header.
    pub(crate) fn open(path: &Path, options: &ReadOptions) -> Result<Self, DataError> {
        let (batches, declarations) = sheet::stream(path, options.part.sheet.as_deref())?;
        let keeps_all_rows = options.part.skip_rows.as_ref().is_some_and(|rules| rules.is_none());
        let mut table = Self {
            batches,
            pending: VecDeque::new(),
            columns: Vec::new(),
            selected: Vec::new(),
            rows_above_header: 0,
            next_index: 0,
            keeps_blank_rows: options.keeps_blank_rows,
            declared_table: None,
            skips_declared_rows: options.skips_declared_rows && !keeps_all_rows,
            trusts_table_range: options.trusts_table_range,
            skipped: None,
            only_zero_results: declarations.needs_calculation.then(BTreeMap::new),
            uncalculated: Vec::new(),
            last: None,
            blank_rows: None,
            merged_rows: BTreeMap::new(),
        };
        let above = match options.part.lines_above.or(options.csv.lines_above) {
            Some(above) => above,
            None => {
                while table.pending.len() <= header::SAMPLE_ROWS && table.receive(path)? {}
                header::detect(table.pending.make_contiguous(), &declarations.tables)? as usize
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
        let mut tables = declarations.tables.into_iter();
        table.declared_table = tables.find(|declared| header::is_header_of(&header, declared));
        let uncalculated =
            table.columns.iter().filter(|(name, _)| options.uncalculated.contains(name));
        table.uncalculated = uncalculated.map(|(_, column)| *column).collect();
        if options.finds_merged_cells {
            merged::visit_tall_ranges(path, &declarations.part, &mut |column, rows| {
                let own = table.columns.iter().find(|(_, own)| *own == column);
                if let Some((name, _)) = own.filter(|_| *rows.start() > header.index) {
                    let last = table.merged_rows.entry(name.clone()).or_insert(*rows.end());
                    *last = (*last).min(*rows.end());
                }
            });
        }
        Ok(table)
    }

    /// Returns what the row's own formulas, or the range of the declared table, say that the row is.
    fn declared(&self, row: &SheetRow) -> Option<Declared> {
        let is_of_own_column = |(at, summarised): &(u32, Summarised)| {
            let own = self.columns.iter().find(|(_, column)| column == at);
            own.is_some_and(|(own_name, _)| match summarised {
                Summarised::Position(column) => column == at,
                Summarised::Name(name) => *name == own_name.replace('\'', ""),
            })
        };
        if row.summaries.iter().any(is_of_own_column) {
            return Some(Declared::Summary);
        }
        let table = self.declared_table.as_ref().filter(|table| row.index >= *table.rows.end())?;
        let cells: Vec<&Value> = self.columns.iter().filter_map(|(_, at)| row.get(*at)).collect();
        let has_gaps = cells.len() < self.columns.len();
        // Libraries add rows without extending the table's range, so a row that looks like a record stays one.
        if row.index == *table.rows.end() {
            let is_total = table.has_totals_row && (has_gaps || !row.formulas.is_empty());
            return is_total.then_some(Declared::TotalsRow);
        }
        let is_text = cells.iter().all(|value| matches!(value, Value::Text(_)));
        (is_text && 2 * cells.len() <= self.columns.len()).then_some(Declared::BelowTable)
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
                return Ok(false);
            };
            // A note beside the table is not a record.
            if !self.columns.iter().any(|(_, column)| source.get(*column).is_some()) {
                continue;
            }
            let is_trusted = |declared| declared == Declared::Summary || self.trusts_table_range;
            if self.skips_declared_rows && self.declared(&source).is_some_and(is_trusted) {
                SkippedRows::count(&mut self.skipped, u64::from(source.index) + 1);
                self.next_index = source.index.saturating_add(1);
                continue;
            }
            let (gap, line) = (source.index.saturating_sub(self.next_index), self.next_index);
            if gap > 0 && self.keeps_blank_rows {
                self.pending.push_front(source);
                (self.next_index, self.last) = (self.next_index + 1, None);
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
                    Some(Value::TooLarge) => row.set_defect(Defect::Malformed(TOO_LARGE)),
                    Some(Value::Uncalculated) => row.set_defect(Defect::Malformed(UNCALCULATED)),
                    Some(_)
                        if self.uncalculated.contains(column)
                            && source.formulas.contains(column) =>
                    {
                        row.set_defect(Defect::Malformed(UNCALCULATED));
                    }
                    Some(value) => value.put(row, at),
                    None => {}
                }
            }
            if let Some(only_zeros) = &mut self.only_zero_results {
                for column in &source.formulas {
                    *only_zeros.entry(*column).or_insert(true) &=
                        source.get(*column).is_some_and(Value::is_zero);
                }
            }
            self.last = Some(source);
            return Ok(true);
        }
    }

    fn whole_row(&self, whole: &mut WholeRow) {
        let Some(source) = &self.last else { return };
        whole.cells.start(u64::from(source.index) + 1, self.columns.len());
        for (at, (_, column)) in self.columns.iter().enumerate() {
            source.get(*column).into_iter().for_each(|value| value.put(&mut whole.cells, at));
        }
        whole.declared = self.declared(source);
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
        let has_only_zeros =
            |column| self.only_zero_results.as_ref().and_then(|all| all.get(column)) == Some(&true);
        let uncalculated = self.columns.iter().filter(|(_, column)| has_only_zeros(column));
        // A range below the last record belongs to a note.
        let merged = self.merged_rows.iter().filter(|(_, last)| **last < self.next_index);
        let structure = Structure {
            merged_columns: merged.map(|(name, _)| name.clone()).collect(),
            skips_declared_rows: self.skips_declared_rows,
            uncalculated_columns: uncalculated.map(|(name, _)| name.clone()).collect(),
            ..Structure::default()
        };
        Notes {
            dialect: Some(dialect),
            structure,
            blank_rows: self.blank_rows,
            non_records: self.skipped,
            ..Notes::default()
        }
    }
}
