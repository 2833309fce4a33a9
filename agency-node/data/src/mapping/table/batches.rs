//! Applies a mapping to dictionary-encoded batches. A rule is evaluated once per distinct cell, or per distinct
//! combination of its inputs.

use super::{MappedTable, write_mapped_cell};
use crate::error::DataError;
use crate::source::batch::EncodedColumn;
use crate::source::dictionary::Dictionary;
use crate::source::{Batch, Cell, Row};

/// State that is reused across batches.
#[derive(Default)]
pub(super) struct Batches {
    input: Batch,
    /// One entry for each selected column, and a last entry for the row filter's result.
    derived: Vec<DerivedColumn>,
    /// The row filter's results as an encoded column. `holds` stores the same results per dictionary code, and `keep`
    /// per row.
    verdicts: EncodedColumn,
    holds: Vec<bool>,
    keep: Vec<bool>,
}

/// A column that is derived from source columns.
enum DerivedColumn {
    /// Derived from one column, whose dictionary codes it reuses.
    Single(usize),
    /// Derived from several columns, or from none.
    Combined(Box<Combinations>),
}

/// A dictionary of the distinct combinations of input cells that a derived column has seen.
struct Combinations {
    /// The position of each input column, with that column's distinct cells, indexed by dictionary code.
    inputs: Vec<(usize, Row)>,
    dictionary: Dictionary,
    /// Scratch space: the current row's input codes. `row` and `positions` hold the corresponding cells.
    key: Vec<u8>,
    row: Row,
    positions: Vec<usize>,
}

impl MappedTable<'_> {
    /// As [`Table::next_batch`](crate::source::Table::next_batch).
    pub(super) fn map_batch(&mut self, batch: &mut Batch) -> Result<bool, DataError> {
        let mut input = std::mem::take(&mut self.batches.input);
        if !self.inner.next_batch(&mut input)? {
            return Ok(false);
        }
        input.transform_new_cells(|row, cells| self.prepare(row, cells));
        let Batches { derived, verdicts, holds, keep, .. } = &mut self.batches;
        let input_positions =
            || self.sources.iter().map(|source| &source.positions).chain([&self.filter_positions]);
        if derived.is_empty() {
            let width = input_positions().map(Vec::len).sum();
            derived.extend(input_positions().map(|positions| DerivedColumn::new(positions, width)));
        }
        batch.start(self.sources.len());
        (batch.rows, batch.defective) = (input.rows, input.defective);
        for ((source, derived), column) in
            self.sources.iter().zip(&mut *derived).zip(&mut batch.columns)
        {
            let has_single_reader = |position| {
                input_positions().flatten().filter(|read| *read == position).count() == 1
            };
            if let (None, [position]) = (source.rule, source.positions.as_slice())
                && let Some(input_column) =
                    input.columns.get_mut(*position).filter(|_| has_single_reader(position))
            {
                // The column is unchanged and nothing else reads it, so it can be moved instead of copied.
                std::mem::swap(column, input_column);
                continue;
            }
            derived.compute(&input, column, |row, positions, cell| {
                write_mapped_cell(source.rule, (row, positions), cell, |_| {})
            });
        }
        for card_column in &self.card_columns {
            if let Some(EncodedColumn { new_cells, .. }) =
                batch.columns.get_mut(card_column.position)
            {
                (0..new_cells.len()).for_each(|at| card_column.apply(new_cells, at));
            }
        }
        if let (Some(row_filter), Some(derived)) = (&self.mapping.row_filter, derived.last_mut()) {
            derived.compute(&input, verdicts, |row, positions, (verdicts, at)| {
                verdicts.set_integer(at, row_filter.holds(row, positions, &self.zone).into());
            });
            verdicts.update(holds, |at| verdicts.new_cells.cell(at) == Cell::Integer(1));
            keep.clear();
            keep.extend(verdicts.lookup_rows(holds, false));
            batch.retain(keep);
            self.filtered_rows += (input.rows - batch.rows) as u64;
        }
        self.batches.input = input;
        Ok(true)
    }
}

impl DerivedColumn {
    /// Creates a column derived from the given positions. `width` is the total number of inputs of all derived columns,
    /// which selects the dictionary's size limit.
    fn new(positions: &[usize], width: usize) -> Self {
        if let [position] = positions {
            return Self::Single(*position);
        }
        Self::Combined(Box::new(Combinations {
            inputs: positions.iter().map(|position| (*position, Row::default())).collect(),
            dictionary: Dictionary::new(width),
            key: Vec::new(),
            row: Row::default(),
            positions: (0..positions.len()).collect(),
        }))
    }

    /// Computes this column for a batch. `put` writes the cell that is derived from the given positions of a row.
    fn compute(
        &mut self,
        input: &Batch,
        column: &mut EncodedColumn,
        put: impl Fn(&Row, &[usize], (&mut Row, usize)),
    ) {
        match self {
            Self::Combined(combinations) => combinations.compute(input, column, put),
            Self::Single(position) => {
                let Some(input_column) = input.columns.get(*position) else { return };
                column.known_codes = input_column.known_codes;
                column.codes.clone_from(&input_column.codes);
                column.new_cells.start(0, input_column.new_cells.len());
                (0..input_column.new_cells.len()).for_each(|at| {
                    put(&input_column.new_cells, &[at], (&mut column.new_cells, at))
                });
            }
        }
    }
}

impl Combinations {
    fn compute(
        &mut self,
        input: &Batch,
        column: &mut EncodedColumn,
        put: impl Fn(&Row, &[usize], (&mut Row, usize)),
    ) {
        let Self { inputs, dictionary, key, row, positions } = self;
        let (mut codes, mut is_outdated) = (Vec::new(), false);
        for (position, cells) in inputs.iter_mut() {
            let Some(input_column) = input.columns.get(*position) else { continue };
            // If an input's dictionary was reset, its codes have new meanings, so the stored combinations of codes are
            // invalid.
            is_outdated |= input_column.known_codes < cells.len();
            cells.truncate(input_column.known_codes);
            for new_entry in 0..input_column.new_cells.len() {
                let at = cells.push();
                cells.copy(at, &input_column.new_cells, new_entry);
            }
            codes.push(input_column.codes.as_slice());
        }
        dictionary.start(column, is_outdated);
        for at in 0..input.rows {
            let row_codes = || codes.iter().map(|codes| codes.get(at).copied().unwrap_or(0));
            key.clear();
            row_codes().for_each(|code| key.extend_from_slice(&code.to_le_bytes()));
            let code = dictionary.code_of_text(
                (key, key.len()),
                &mut column.new_cells,
                |new_entry, at| {
                    row.start(0, inputs.len());
                    for (position, ((_, cells), code)) in inputs.iter().zip(row_codes()).enumerate()
                    {
                        row.copy(position, cells, code as usize);
                    }
                    put(row, positions, (new_entry, at));
                },
            );
            column.codes.push(code);
        }
    }
}
