//! Lets several programs write one privacy unit's contribution, each into its own block of the round's vector.
//!
//! Each block is first clipped as if its program ran alone, and then multiplied by its scale. The blocks have no index
//! in common, so their squared norms add up, and the unit's total is clipped like any other contribution.

use super::{Bound, Contribution};

/// A unit's rows count as clipped if its total is scaled by less than this. Rounding alone gives larger factors.
const MAX_CLIPPING_FACTOR: f64 = 1.0 - 1e-6;

/// The blocks of a contribution. Block `i` begins at `i` times their common length.
#[derive(Debug, Default)]
pub(super) struct Blocks {
    /// The length of a block, which the first use fixes.
    length: usize,
    blocks: Vec<Contribution>,
    written: Vec<Written>,
    /// The block for work whose result is discarded, and the sum to which it is added.
    spare: Option<Box<(Contribution, Vec<f64>)>>,
}

/// A block that the current unit has written.
#[derive(Debug)]
struct Written {
    index: usize,
    rows: u64,
    /// The block's scale and, once it has been measured, its own clipping; `None` if the block is not finite.
    factor: Option<f64>,
}

impl Contribution {
    /// Writes `program`'s contribution for `rows` rows, times `scale`, into the block with this index and length.
    pub fn write_block(
        &mut self,
        (index, length): (usize, usize),
        scale: f64,
        rows: usize,
        program: impl Fn(&mut Self),
    ) {
        let Blocks { length: fixed_length, blocks, written, .. } = &mut self.blocks;
        if blocks.is_empty() {
            *fixed_length = length;
            blocks.resize_with(self.values.len() / length.max(1), || Self::new(length));
        }
        let Some(block) = blocks.get_mut(index) else { return };
        program(block);
        if written.iter().all(|earlier| earlier.index != index) {
            written.push(Written { index, rows: rows as u64, factor: Some(scale) });
        }
    }

    /// Does the work of [`Self::write_block`] and discards the result.
    pub fn discard_block(&mut self, length: usize, program: impl Fn(&mut Self)) {
        let spare = &mut self.blocks.spare;
        let (block, sum) =
            &mut **spare.get_or_insert_with(|| Box::new((Self::new(length), vec![0.0; length])));
        program(block);
        block.move_into(sum, Bound::ANALYSIS);
        std::hint::black_box(sum);
    }

    /// Returns the numbers of dense and of intermediate values that a program uses.
    /// Two programs of one kind with equal footprints do the same arithmetic for a row.
    pub fn footprint(length: usize, program: impl Fn(&mut Self)) -> [usize; 2] {
        let mut probe = Self::new(length);
        program(&mut probe);
        [probe.dense_length, probe.scratch.len()]
    }
}

impl Blocks {
    /// Clips each written block, and returns the norm of all of them together.
    #[inline]
    pub(super) fn measure(&mut self, bound: Bound) -> f64 {
        let mut squares = 0.0_f64;
        for Written { index, rows, factor } in &mut self.written {
            let norm = self.blocks[*index].measure();
            *factor = factor.zip(bound.factor(norm)).map(|(scale, clip)| scale * clip);
            *rows *= u64::from(norm > 0.0);
            squares += factor.map_or(0.0, |factor| (factor * norm) * (factor * norm));
        }
        squares.sqrt()
    }

    /// Adds `total_factor` times the measured blocks to `sum`, and resets them. Returns the number of clipped rows.
    #[inline]
    pub(super) fn drain_into(&mut self, sum: &mut [f64], total_factor: Option<f64>) -> u64 {
        let is_clipped = total_factor.is_some_and(|factor| factor < MAX_CLIPPING_FACTOR);
        let mut clipped_rows = 0;
        for Written { index, rows, factor } in self.written.drain(..) {
            let block = &mut self.blocks[index];
            // A record may choose the block, so an index beyond the sum must not fail.
            let part = sum.get_mut(index * self.length..).unwrap_or_default();
            block.drain_into(part, factor.zip(total_factor).map(|(own, total)| own * total));
            let clipped_by_program = std::mem::take(&mut block.clipped_rows);
            clipped_rows += if is_clipped { rows } else { clipped_by_program };
        }
        clipped_rows
    }
}
