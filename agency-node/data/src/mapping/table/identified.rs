//! Reads the identifier of each row, for [the rules about privacy units](crate::mapping::identities). Both passes over a table
//! read it here, so neither a job's columns nor its choice of a person column can change it.

use super::{ColumnSource, MappedTable, NeededColumns, write_mapped_cell};
use crate::error::{DataError, MappingError};
use crate::holdout::ContentHash;
use crate::mapping::card_rules::CellRule;
use crate::mapping::identities::{Meaning, ScannedColumns, ScannedRow};
use crate::mapping::periods::{DateRule, Month};
use crate::mapping::{Mapping, Unmapped};
use crate::source::batch::CellLayout;
use crate::source::{Row, Table};

/// The identifier's column.
pub(super) struct IdentifierReader<'a> {
    source: ColumnSource<'a>,
    card_rule: Option<&'a CellRule>,
    cell: Row,
    scratch: Vec<u8>,
}

/// Tells the rows of one record apart, by their file and their line within it. A count of rows would not do, because a fault
/// in a column that only one pass reads can make an earlier row malformed, or end a file.
#[derive(Default)]
pub(super) struct Locator {
    path: String,
    offset: u32,
}

impl Locator {
    /// Must be called for every row of the source.
    pub(super) fn locate(&mut self, path: Option<&str>, line: u64) -> u32 {
        if let Some(path) = path.filter(|path| *path != self.path) {
            path.clone_into(&mut self.path);
            self.offset = ContentHash::digest(path.as_bytes()).wrapping_sub(line as u32);
        }
        self.offset.wrapping_add(line as u32)
    }
}

impl IdentifierReader<'_> {
    /// Returns the positions of its inputs in a source row.
    pub(super) fn positions(&self) -> &[usize] {
        &self.source.positions
    }

    fn read(&mut self, input: &Row) -> Option<&[u8]> {
        self.cell.start(input.line(), 1);
        write_mapped_cell(
            self.source.rule,
            (input, &self.source.positions),
            (&mut self.cell, 0),
            |_| {},
        );
        self.card_rule.into_iter().for_each(|rule| rule.apply_to_person(&mut self.cell, 0));
        let text = self.cell.cell(0).text(&mut self.scratch);
        self.cell.is_valid_identifier(0).then_some(text)
    }
}

impl Mapping {
    /// Visits every row of a table, whatever its period, its version and the row filter.
    pub(in crate::mapping) fn scan(
        &self,
        table: Box<dyn Table>,
        columns: ScannedColumns<'_>,
        visit: &mut dyn FnMut(ScannedRow<'_>),
    ) -> Result<(), DataError> {
        // The order's column may be one that jobs cannot use.
        let unmapped = if columns.order.is_some() { Unmapped::Keep } else { self.unmapped };
        let mapping = Self { periods: None, admitted: None, unmapped, ..self.clone() };
        let mut table = MappedTable::new(table, &mapping);
        table.identifier_column = columns.identifier.map(str::to_owned);
        let selected = columns.order.into_iter().chain(columns.date.and_then(DateRule::column));
        table.select(&selected.map(str::to_owned).collect::<Vec<_>>())?;
        // A new card must not change a date or the order.
        table.card_columns.clear();
        let (mut input, mut row) = (Row::default(), Row::default());
        while table.inner.next(&mut input)? {
            let line = input.line();
            let location = table.locator.locate(table.inner.file_path(), line);
            if super::is_malformed(&input) {
                visit(ScannedRow {
                    line,
                    verdict: Some(true),
                    is_malformed: true,
                    ..ScannedRow::default()
                });
                continue;
            }
            table.prepare(&mut input, CellLayout::Row);
            table.write_row(&input, &mut row);
            let (verdict, path) = (table.apply_filter(&input), table.inner.file_path());
            visit(ScannedRow {
                line,
                location,
                path,
                identifier: table.identifier.as_mut().and_then(|reader| reader.read(&input)),
                month: columns.date.and_then(|date| date.read(&row, path, &table.zone)),
                order: columns.order.map(|_| (&row, 0)),
                verdict,
                is_malformed: false,
            });
        }
        Ok(())
    }

    /// Returns the line and the month of each dated row, without any row filter.
    pub(crate) fn months(
        &self,
        date: &DateRule,
        table: Box<dyn Table>,
    ) -> Result<Vec<(u64, Month)>, DataError> {
        let (columns, mut months) =
            (ScannedColumns { date: Some(date), ..ScannedColumns::default() }, Vec::new());
        self.scan(table, columns, &mut |row| {
            months.extend(row.month.map(|month| (row.line, month)))
        })?;
        Ok(months)
    }
}

impl MappedTable<'_> {
    /// Adds the identifier's inputs to the columns that are read.
    pub(super) fn select_identifier(
        &mut self,
        needed: &mut NeededColumns,
    ) -> Result<(), DataError> {
        let Some(column) = self.identifier_column.clone() else { return Ok(()) };
        let meaning = self.mapping.admitted.as_ref().map(|units| units.identifier.meaning);
        if meaning == Some(Meaning::Person)
            && *self.person_column.get_or_insert_with(|| column.clone()) != column
        {
            let problem =
                "the dataset's periods identify persons by this column, so a job must use it too";
            return Err(MappingError::new(format!("columns.{column}"), problem).into());
        }
        self.identifier = Some(IdentifierReader {
            source: self.source(&column, needed)?,
            card_rule: self.card_column(0, &column).map(|column| column.rule),
            cell: Row::default(),
            scratch: Vec::new(),
        });
        Ok(())
    }

    /// Whether a prepared source row belongs to a unit that is read, and is its last version.
    pub(super) fn is_admitted(&mut self, input: &Row, location: u32) -> bool {
        let Some(units) = &self.mapping.admitted else { return true };
        let identifier = self.identifier.as_mut().and_then(|reader| reader.read(input));
        identifier.is_some_and(|identifier| units.admits(identifier, location, &mut self.pass))
    }
}
