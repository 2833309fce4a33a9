//! One agency's records in memory, as numbers, grouped by privacy unit.

use std::slice::ChunksExact;

use tributary_dp::sum::BoundedSum;

/// An agency's records. A row has one cell for each of [`Context::variables`](crate::Context::variables).
#[derive(Debug, Clone, PartialEq)]
pub struct Table {
    agency: usize,
    width: usize,
    /// Row-major; the rows of one unit are adjacent.
    cells: Vec<f64>,
    /// For each unit, the index in `cells` after its last row, and whether its contribution is discarded.
    unit_ends: Vec<(usize, bool)>,
    /// The agency's part of the row account, which follows the sums of every round.
    pub(crate) account: BoundedSum,
}

/// A privacy unit: one record, or those records of one person that are within the per-person limit.
#[derive(Debug, Clone, Copy)]
pub struct Unit<'a> {
    /// The index of the unit's agency in [`Context::agencies`](crate::Context::agencies).
    pub agency: usize,
    pub(crate) is_discarded: bool,
    width: usize,
    cells: &'a [f64],
}

impl Table {
    /// Creates an empty table for the agency with this index, with `width` cells in a row.
    pub fn new(agency: usize, width: usize) -> Self {
        Self {
            agency,
            width: width.max(1),
            cells: Vec::new(),
            unit_ends: Vec::new(),
            account: BoundedSum::zeros(0),
        }
    }

    /// Appends a unit from the cells of its rows, row-major. An incomplete last row is ignored.
    pub fn push_unit(&mut self, cells: &[f64]) {
        self.push(cells, false);
    }

    /// Appends a unit that fails the analysis' row filter. Its contribution is computed and then discarded, so that the
    /// running time does not depend on the filter.
    pub fn push_discarded_unit(&mut self, cells: &[f64]) {
        self.push(cells, true);
    }

    /// Returns the table with its agency index replaced by `agency`.
    #[must_use]
    pub fn at_agency(self, agency: usize) -> Self {
        Self { agency, ..self }
    }

    /// Returns the table with its row account, already weighted for the vector.
    #[must_use]
    pub fn with_account(self, account: BoundedSum) -> Self {
        Self { account, ..self }
    }

    fn push(&mut self, cells: &[f64], is_discarded: bool) {
        let cells_in_whole_rows = cells.len() - cells.len() % self.width;
        self.cells.extend(cells.iter().take(cells_in_whole_rows));
        self.unit_ends.push((self.cells.len(), is_discarded));
    }

    /// Iterates over the units.
    pub fn units(&self) -> impl ExactSizeIterator<Item = Unit<'_>> {
        let mut start = 0;
        self.unit_ends.iter().map(move |&(end, is_discarded)| {
            let cells = self.cells.get(start..end).unwrap_or_default();
            start = end;
            Unit { agency: self.agency, is_discarded, width: self.width, cells }
        })
    }
}

impl<'a> Unit<'a> {
    /// Iterates over the unit's rows.
    pub fn rows(&self) -> ChunksExact<'a, f64> {
        self.cells.chunks_exact(self.width)
    }

    /// Returns the unit with other rows, which `cells` holds row-major.
    pub(crate) fn with_cells<'b>(&self, cells: &'b [f64]) -> Unit<'b> {
        Unit { agency: self.agency, is_discarded: self.is_discarded, width: self.width, cells }
    }
}
