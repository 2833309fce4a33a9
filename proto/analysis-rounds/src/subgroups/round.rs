//! A round in which each row is handed to the program of its group.
//!
//! The running time must not reveal the rows' groups, so work that would differ is done anyway and discarded:
//!
//! - A row in no group is computed like any other.
//! - The groups' programs may differ in size, as histograms of times do. Every row is computed by one program of each
//!   size. The costly rounds of a Cox model are padded to one size instead.
//! - A person's rows are computed in one batch for each group. The numbers of batches and of rows are padded to values
//!   that depend only on the person's number of rows.

use crate::descriptive::GroupReader;
use crate::{Context, Contribution, RoundProgram, Table, Unit};

/// The computation of one block of the vector.
pub(super) struct Block<'a> {
    pub program: Box<dyn RoundProgram + 'a>,
    pub scale: f64,
}

/// The round's program.
pub(super) struct GroupRound<'a> {
    groups: GroupReader<'a>,
    /// One block for each group, or a single block that all groups share.
    blocks: Vec<Block<'a>>,
    block_length: usize,
    /// For each block, the first block whose program has the same size.
    first_of_size: Vec<usize>,
    /// The distinct values of `first_of_size`.
    sizes: Vec<usize>,
}

impl<'a> GroupRound<'a> {
    pub fn new(
        groups: GroupReader<'a>,
        blocks: Vec<Block<'a>>,
        block_length: usize,
        context: &Context,
    ) -> Self {
        // Sums without noise publish the size of every group, so their running time has nothing to hide.
        let footprint = |block: &Block<'_>| {
            (!context.is_exact)
                .then(|| footprint(&*block.program, block_length, context.variables.len()))
        };
        let footprints: Vec<_> = blocks.iter().map(footprint).collect();
        let first = |own| footprints.iter().position(|other| other == own).unwrap_or(0);
        let first_of_size: Vec<usize> = footprints.iter().map(first).collect();
        let sizes = (0..blocks.len()).filter(|block| first_of_size[*block] == *block).collect();
        Self { groups, blocks, block_length, first_of_size, sizes }
    }

    /// Returns the index of a row's block, or the number of blocks for a row in no group.
    fn block_of(&self, row: &[f64]) -> usize {
        let count = self.blocks.len();
        self.groups.group(row).map_or(count, |group| group.min(count - 1))
    }

    /// Computes a batch of rows that belong to one block. If there is no such block, the result is discarded.
    fn compute(&self, own: usize, batch: Unit<'_>, out: &mut Contribution) {
        for first in &self.sizes {
            if self.first_of_size.get(own) == Some(first) {
                let Block { program, scale } = &self.blocks[own];
                out.write_block((own, self.block_length), *scale, batch.rows().len(), |out| {
                    program.contribute(batch, out)
                });
            } else {
                out.discard_block(self.block_length, |out| {
                    self.blocks[*first].program.contribute(batch, out)
                });
            }
        }
    }

    /// Computes a unit of `n > 1` rows in `m + 1` batches of `n + m` rows in all, where `m` is the largest number of
    /// batches that `n` rows could need.
    fn compute_person(&self, unit: Unit<'_>, out: &mut Contribution) {
        let (rows, nowhere) = (unit.rows().len(), self.blocks.len());
        let width = unit.rows().next().map_or(0, <[f64]>::len);
        let blocks: Vec<usize> = unit.rows().map(|row| self.block_of(row)).collect();
        // A counting sort, which keeps the order of each block's rows. `ends` first holds where each batch starts.
        let mut ends = vec![0; nowhere + 2];
        blocks.iter().for_each(|block| ends[block + 1] += width);
        (1..ends.len()).for_each(|block| ends[block] += ends[block - 1]);
        let mut cells = vec![0.0; rows * width];
        for (row, block) in unit.rows().zip(blocks) {
            cells[ends[block]..][..width].copy_from_slice(row);
            ends[block] += width;
        }
        let (mut start, mut batches) = (0, 0);
        for (block, end) in ends.into_iter().enumerate().take(nowhere + 1) {
            if end > start {
                self.compute(block, unit.with_cells(&cells[start..end]), out);
                (start, batches) = (end, batches + 1);
            }
        }
        for _ in batches..rows.min(nowhere + 1) {
            self.compute(nowhere, unit.with_cells(&cells[..width]), out);
        }
        self.compute(nowhere, unit.with_cells(&cells[..batches * width]), out);
    }
}

impl RoundProgram for GroupRound<'_> {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        match unit.rows().next() {
            Some(row) if unit.rows().len() == 1 => self.compute(self.block_of(row), unit, out),
            Some(_) => self.compute_person(unit, out),
            None => {}
        }
    }
}

/// Returns a program's [`Contribution::footprint`] for a row of `width` missing cells.
fn footprint(program: &dyn RoundProgram, length: usize, width: usize) -> [usize; 2] {
    let mut table = Table::new(0, width);
    table.push_unit(&vec![f64::NAN; width]);
    Contribution::footprint(length, |out| {
        table.units().for_each(|unit| program.contribute(unit, out))
    })
}
