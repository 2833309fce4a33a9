//! Interprets individual database rows for a query, and tracks the database columns from which each query column is
//! derived.

use std::cell::RefCell;
use std::rc::Rc;

use tributary_job::query::{Column, QuerySpec};
use tributary_value::calendar::Moment;
use tributary_value::number;

use super::request::CellType;
use crate::error::DataError;
use crate::mapping::{MappedTable, Mapping};
use crate::query::cell_value::CellValue;
use crate::query::cells::CellDecoder;
use crate::source::{Names, Row, Table, Zone};

/// Converts database cells to query values through the dataset's mapping, which translates the agency's column names,
/// codes and units to the federation's.
pub(super) struct Reader<'a> {
    /// The selected database columns, in the order in which rows must provide them.
    pub(super) selected: Vec<usize>,
    /// The source of each query column.
    pub(super) sources: Vec<Source>,
    /// The database columns that the mapping's row filter reads.
    pub(super) filter_columns: Vec<usize>,
    pub(super) zone: Zone,
    pending_row: Rc<RefCell<PendingRow>>,
    table: MappedTable<'a>,
    cells: CellDecoder,
    row: Row,
}

/// The source of a query column.
pub(super) struct Source {
    /// The indices of the database columns from which the query column is derived. A derived variable has none,
    /// so no condition on it is pushed down.
    pub(super) inputs: Vec<usize>,
    /// Set if the query column is a single database column whose values the mapping does not transform, and whose type
    /// is the one that the query expects.
    pub(super) typed: Option<TypedColumn>,
}

/// A column whose numbers or timestamps mean the same to the database and to the query.
pub(super) struct TypedColumn {
    pub(super) column: usize,
    pub(super) cell_type: CellType,
    /// The values that the mapping may treat as missing, such as -99. Dates are given in Unix seconds.
    pub(super) codes: Vec<f64>,
}

/// An interpreted row.
pub(super) struct DecodedRow<'a> {
    pub(super) cells: &'a [CellValue],
    /// Number of cells that are invalid numbers or dates.
    pub(super) bad_numbers: u64,
    /// The changes that the query makes to the cells.
    pub(super) changes: u64,
}

impl<'a> Reader<'a> {
    pub(super) fn new(
        columns: &[(String, CellType)],
        mapping: &'a Mapping,
        spec: &QuerySpec,
    ) -> Result<Self, DataError> {
        let person = spec.person.as_ref().map(|person| person.column.as_str());
        let pending_row = Rc::new(RefCell::new(PendingRow::default()));
        let names = columns.iter().map(|(name, _)| name.clone()).collect();
        let table = MappedTable::new(
            Box::new(SingleRowTable { names, pending: pending_row.clone() }),
            mapping,
        );
        let mut table = table.with_person_column(person);
        let requested = spec.stored_columns().map(|(name, column)| column.source(name));
        table.select(&requested.chain(person).map(str::to_owned).collect::<Vec<_>>())?;
        let names = Names::new(columns.iter().map(|(name, _)| name.as_bytes()));
        let positions = |inputs: &[String]| -> Result<Vec<usize>, DataError> {
            inputs.iter().map(|input| names.find(input)).collect()
        };
        let mut sources = Vec::new();
        for (name, column) in &spec.columns {
            if spec.is_derived(name) {
                sources.push(Source { inputs: Vec::new(), typed: None });
                continue;
            }
            let inputs = positions(&mapping.inputs(column.source(name)))?;
            let codes = mapping.codes_if_unchanged(column.source(name));
            let typed = inputs.first().zip(codes).and_then(|(position, codes)| {
                TypedColumn::new(column, *position, columns.get(*position)?.1, &codes)
            });
            sources.push(Source { inputs, typed });
        }
        let (selected, zone) = (pending_row.borrow().selected.clone(), table.zone());
        let (filter_columns, cells) =
            (positions(mapping.filter_columns())?, CellDecoder::new(spec, zone.clone())?);
        let row = Row::default();
        Ok(Self { selected, sources, filter_columns, zone, pending_row, table, cells, row })
    }

    /// Decodes a row that begins with the selected columns. Returns `None` if the mapping's row filter excludes it.
    pub(super) fn read(&mut self, row: &Row) -> Result<Option<DecodedRow<'_>>, DataError> {
        {
            let mut pending = self.pending_row.borrow_mut();
            pending.row.start(row.line(), self.selected.len());
            (0..self.selected.len()).for_each(|at| pending.row.copy(at, row, at));
            pending.is_new = true;
        }
        if !self.table.next(&mut self.row)? {
            return Ok(None);
        }
        let previous_bad_numbers = self.cells.bad_numbers;
        self.cells.read(&self.row);
        Ok(Some(DecodedRow {
            cells: self.cells.values(),
            changes: self.cells.changes(),
            bad_numbers: self.cells.bad_numbers - previous_bad_numbers,
        }))
    }
}

impl TypedColumn {
    fn new(
        requested: &Column,
        column: usize,
        cell_type: CellType,
        codes: &[String],
    ) -> Option<Self> {
        let codes = match (requested, cell_type) {
            // The generated SQL converts every overflowing number to `Infinity`, which could not be told apart from an
            // infinite missing-value code. A column with such a code is therefore not treated as typed.
            _ if codes.iter().any(|code| code.parse().is_ok_and(f64::is_infinite)) => return None,
            (Column::Number { .. }, CellType::Integer | CellType::Real) => {
                codes.iter().filter_map(|code| number::parse(code.as_bytes())).collect()
            }
            (Column::Time { .. }, CellType::Moment | CellType::Instant) => {
                let moments = codes.iter().filter_map(|code| Moment::parse_date(code));
                moments.map(|moment| super::cut_points::unix_seconds(moment) as f64).collect()
            }
            _ => return None,
        };
        Some(Self { column, cell_type, codes })
    }
}

/// A table that yields only the row that [`Reader::read`] last put into `pending`, and yields it once.
struct SingleRowTable {
    names: Vec<String>,
    pending: Rc<RefCell<PendingRow>>,
}

/// The next row of a `SingleRowTable`, and the indices of the database columns that were selected.
#[derive(Default)]
struct PendingRow {
    selected: Vec<usize>,
    row: Row,
    /// Whether `row` has not been read yet.
    is_new: bool,
}

impl Table for SingleRowTable {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        let names = Names::new(self.names.iter().map(String::as_bytes));
        let positions: Result<_, _> = columns.iter().map(|column| names.find(column)).collect();
        self.pending.borrow_mut().selected = positions?;
        Ok(())
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        let mut pending = self.pending.borrow_mut();
        std::mem::swap(row, &mut pending.row);
        Ok(std::mem::take(&mut pending.is_new))
    }

    fn names(&self) -> Option<Vec<String>> {
        Some(self.names.clone())
    }
}
