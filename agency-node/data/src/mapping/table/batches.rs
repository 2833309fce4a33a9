//! Applies a mapping to dictionary-encoded batches. A rule is evaluated once per distinct cell, or per distinct
//! combination of its inputs.

use super::{Mapped, put};
use crate::error::DataError;
use crate::source::batch::Coded;
use crate::source::dictionary::Dictionary;
use crate::source::{Batch, Cell, Row};

/// State that is reused across batches.
#[derive(Default)]
pub(super) struct Batches {
    input: Batch,
    /// The selected columns, followed by the row filter.
    made: Vec<Derived>,
    /// The filter's results as an encoded column. `holds` has them by code, and `keep` by row.
    verdicts: Coded,
    holds: Vec<bool>,
    keep: Vec<bool>,
}

/// A column that is derived from source columns.
enum Derived {
    /// Derived from one column, whose dictionary codes it reuses.
    OfOne(usize),
    /// Derived from several columns, or from none.
    OfMany(Box<Combinations>),
}

struct Combinations {
    /// The position of each input column, with its cells by code.
    inputs: Vec<(usize, Row)>,
    dictionary: Dictionary,
    /// Scratch space: the current row's input codes. `row` and `positions` hold the corresponding cells.
    key: Vec<u8>,
    row: Row,
    places: Vec<usize>,
}

impl Mapped<'_> {
    /// As [`Table::next_batch`](crate::source::Table::next_batch).
    pub(super) fn map_batch(&mut self, batch: &mut Batch) -> Result<bool, DataError> {
        let mut input = std::mem::take(&mut self.batches.input);
        if !self.inner.next_batch(&mut input)? {
            return Ok(false);
        }
        input.change(|row, cells| self.prepare(row, cells));
        let Batches { made, verdicts, holds, keep, .. } = &mut self.batches;
        let reads = || self.sources.iter().map(|source| &source.places).chain([&self.filter]);
        if made.is_empty() {
            let width = reads().map(Vec::len).sum();
            made.extend(reads().map(|places| Derived::of(places, width)));
        }
        batch.start(self.sources.len());
        (batch.rows, batch.defective) = (input.rows, input.defective);
        for ((source, made), column) in self.sources.iter().zip(&mut *made).zip(&mut batch.columns)
        {
            let is_only = |place| reads().flatten().filter(|read| *read == place).count() == 1;
            if let (None, [place]) = (source.rule, source.places.as_slice())
                && let Some(taken) = input.columns.get_mut(*place).filter(|_| is_only(place))
            {
                // The column is unchanged and has no other reader, so it can be moved.
                std::mem::swap(column, taken);
                continue;
            }
            made.make(&input, column, |row, places, cell| {
                put(source.rule, (row, places), cell, |_| {})
            });
        }
        if let (Some(rows), Some(made)) = (&self.mapping.rows, made.last_mut()) {
            made.make(&input, verdicts, |row, places, (verdicts, at)| {
                verdicts.set_integer(at, rows.holds(row, places, &self.zone).into());
            });
            verdicts.update(holds, |at| verdicts.fresh.cell(at) == Cell::Integer(1));
            keep.clear();
            keep.extend(verdicts.each(holds, false));
            batch.retain(keep);
            self.filtered += (input.rows - batch.rows) as u64;
        }
        self.batches.input = input;
        Ok(true)
    }
}

impl Derived {
    /// Creates a column derived from the given positions. `width` is the total number of inputs of all derived columns.
    fn of(places: &[usize], width: usize) -> Self {
        if let [place] = places {
            return Self::OfOne(*place);
        }
        Self::OfMany(Box::new(Combinations {
            inputs: places.iter().map(|place| (*place, Row::default())).collect(),
            dictionary: Dictionary::new(width),
            key: Vec::new(),
            row: Row::default(),
            places: (0..places.len()).collect(),
        }))
    }

    /// Computes this column for a batch. `put` writes the cell that is derived from the given positions of a row.
    fn make(
        &mut self,
        input: &Batch,
        column: &mut Coded,
        put: impl Fn(&Row, &[usize], (&mut Row, usize)),
    ) {
        match self {
            Self::OfMany(combinations) => combinations.make(input, column, put),
            Self::OfOne(place) => {
                let Some(from) = input.columns.get(*place) else { return };
                column.known = from.known;
                column.codes.clone_from(&from.codes);
                column.fresh.start(0, from.fresh.len());
                (0..from.fresh.len())
                    .for_each(|at| put(&from.fresh, &[at], (&mut column.fresh, at)));
            }
        }
    }
}

impl Combinations {
    fn make(
        &mut self,
        input: &Batch,
        column: &mut Coded,
        put: impl Fn(&Row, &[usize], (&mut Row, usize)),
    ) {
        let Self { inputs, dictionary, key, row, places } = self;
        let (mut codes, mut is_outdated) = (Vec::new(), false);
        for (place, cells) in inputs.iter_mut() {
            let Some(from) = input.columns.get(*place) else { continue };
            is_outdated |= from.known < cells.len();
            cells.truncate(from.known);
            for fresh in 0..from.fresh.len() {
                let at = cells.push();
                cells.copy(at, &from.fresh, fresh);
            }
            codes.push(from.codes.as_slice());
        }
        dictionary.start(column, is_outdated);
        for at in 0..input.rows {
            let of_row = || codes.iter().map(|codes| codes.get(at).copied().unwrap_or(0));
            key.clear();
            of_row().for_each(|code| key.extend_from_slice(&code.to_le_bytes()));
            let code = dictionary.code_of_text((key, key.len()), &mut column.fresh, |fresh, at| {
                row.start(0, inputs.len());
                for (place, ((_, cells), code)) in inputs.iter().zip(of_row()).enumerate() {
                    row.copy(place, cells, code as usize);
                }
                put(row, places, (fresh, at));
            });
            column.codes.push(code);
        }
    }
}
