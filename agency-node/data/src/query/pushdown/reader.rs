//! Interprets individual database rows for a query, and tracks the database columns behind each query column.

use std::cell::RefCell;
use std::rc::Rc;

use tributary_job::query::{Column, QuerySpec};
use tributary_value::calendar::Moment;
use tributary_value::number;

use super::request::CellType;
use crate::error::DataError;
use crate::mapping::{Mapped, Mapping};
use crate::query::cells::{CellValue, Cells};
use crate::source::{Names, Row, Table, Zone};

/// Converts database cells to query values through the mapping.
pub(super) struct Reader<'a> {
    /// The selected database columns, in the order in which rows must provide them.
    pub(super) chosen: Vec<usize>,
    /// The source of each query column.
    pub(super) sources: Vec<Source>,
    /// The database columns that the mapping's row filter reads.
    pub(super) filtered_by: Vec<usize>,
    pub(super) zone: Zone,
    slot: Rc<RefCell<Held>>,
    table: Mapped<'a>,
    cells: Cells,
    row: Row,
    seen: Vec<CellValue>,
}

/// The source of a query column.
pub(super) struct Source {
    /// Columns of the database.
    pub(super) inputs: Vec<usize>,
    /// Set if the column is one unchanged database column of the type that the query expects.
    pub(super) typed: Option<Typed>,
}

/// A column whose numbers or timestamps mean the same to the database and to the query.
pub(super) struct Typed {
    pub(super) column: usize,
    pub(super) cell_type: CellType,
    /// The numbers, or Unix seconds, that may be missing-value codes of the mapping.
    pub(super) codes: Vec<f64>,
}

/// An interpreted row.
pub(super) struct Read<'a> {
    pub(super) cells: &'a [CellValue],
    /// Number of cells that are invalid numbers or dates.
    pub(super) bad_numbers: u64,
}

impl<'a> Reader<'a> {
    pub(super) fn new(
        columns: &[(String, CellType)],
        mapping: &'a Mapping,
        spec: &QuerySpec,
    ) -> Result<Self, DataError> {
        let person = spec.person.as_ref().map(|person| person.column.as_str());
        let slot = Rc::new(RefCell::new(Held::default()));
        let names = columns.iter().map(|(name, _)| name.clone()).collect();
        let table = Mapped::new(Box::new(Slot { names, held: slot.clone() }), mapping);
        let mut table = table.of_persons(person);
        let asked = spec.columns.iter().map(|(name, column)| column.source(name));
        table.select(&asked.chain(person).map(str::to_owned).collect::<Vec<_>>())?;
        let names = Names::of(columns.iter().map(|(name, _)| name.as_bytes()));
        let places = |inputs: &[String]| -> Result<Vec<usize>, DataError> {
            inputs.iter().map(|input| names.find(input)).collect()
        };
        let mut sources = Vec::new();
        for (name, column) in &spec.columns {
            let inputs = places(&mapping.inputs(column.source(name)))?;
            let codes = mapping.codes_if_unchanged(column.source(name));
            let typed = inputs.first().zip(codes).and_then(|(place, codes)| {
                Typed::of(column, *place, columns.get(*place)?.1, &codes)
            });
            sources.push(Source { inputs, typed });
        }
        let (chosen, zone) = (slot.borrow().chosen.clone(), table.zone());
        let (filtered_by, cells) = (places(mapping.filtered_by())?, Cells::of(spec, zone.clone()));
        let (row, seen) = Default::default();
        Ok(Self { chosen, sources, filtered_by, zone, slot, table, cells, row, seen })
    }

    /// Reads a row that begins with the selected columns; `None` if the mapping drops it.
    pub(super) fn read(&mut self, row: &Row) -> Result<Option<Read<'_>>, DataError> {
        {
            let mut held = self.slot.borrow_mut();
            held.row.start(row.line(), self.chosen.len());
            (0..self.chosen.len()).for_each(|at| held.row.copy(at, row, at));
            held.is_new = true;
        }
        if !self.table.next(&mut self.row)? {
            return Ok(None);
        }
        let before = self.cells.bad_numbers;
        self.seen.clear();
        self.seen.extend_from_slice(self.cells.read(&self.row));
        Ok(Some(Read { cells: &self.seen, bad_numbers: self.cells.bad_numbers - before }))
    }
}

impl Typed {
    fn of(asked: &Column, column: usize, cell_type: CellType, codes: &[String]) -> Option<Self> {
        let codes = match (asked, cell_type) {
            // `Infinity` stands for every number that is too large.
            _ if codes.iter().any(|code| code.parse().is_ok_and(f64::is_infinite)) => return None,
            (Column::Number { .. }, CellType::Integer | CellType::Real) => {
                codes.iter().filter_map(|code| number::parse(code.as_bytes())).collect()
            }
            (Column::Time { .. }, CellType::Moment | CellType::Instant) => {
                let moments = codes.iter().filter_map(|code| Moment::parse_date(code));
                moments.map(|moment| super::cuts::seconds(moment) as f64).collect()
            }
            _ => return None,
        };
        Some(Self { column, cell_type, codes })
    }
}

/// A table that yields only the most recently stored row.
struct Slot {
    names: Vec<String>,
    held: Rc<RefCell<Held>>,
}

#[derive(Default)]
struct Held {
    chosen: Vec<usize>,
    row: Row,
    is_new: bool,
}

impl Table for Slot {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        let names = Names::of(self.names.iter().map(String::as_bytes));
        let places: Result<_, _> = columns.iter().map(|column| names.find(column)).collect();
        self.held.borrow_mut().chosen = places?;
        Ok(())
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        let mut held = self.held.borrow_mut();
        std::mem::swap(row, &mut held.row);
        Ok(std::mem::take(&mut held.is_new))
    }

    fn names(&self) -> Option<Vec<String>> {
        Some(self.names.clone())
    }
}
