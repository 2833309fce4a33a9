//! The vector into which a program writes one privacy unit's contribution, and which is clipped as a whole.

mod blocks;

use self::blocks::Blocks;
use super::Bound;

/// The vector that one privacy unit adds to a round: a dense prefix, followed by sparse entries.
#[derive(Debug)]
pub struct Contribution {
    values: Vec<f64>,
    dense_length: usize,
    /// Indices that `add` has changed. An index is repeated if its value returned to 0 and was then changed again.
    touched: Vec<usize>,
    /// The sparse entries after the dense prefix, as (index, value). No index is repeated.
    sparse: Vec<(usize, f64)>,
    scratch: Vec<f64>,
    pub(super) clipped_rows: u64,
    blocks: Blocks,
}

impl Contribution {
    pub(super) fn new(length: usize) -> Self {
        let values = vec![0.0; length];
        Self {
            values,
            dense_length: 0,
            touched: Vec::new(),
            sparse: Vec::new(),
            scratch: Vec::new(),
            clipped_rows: 0,
            blocks: Blocks::default(),
        }
    }

    /// Returns the first `length` values (all values if the vector is shorter), and `scratch_length` zeros for
    /// intermediate results.
    #[inline]
    pub fn dense(&mut self, length: usize, scratch_length: usize) -> (&mut [f64], &mut [f64]) {
        let length = length.min(self.values.len());
        self.dense_length = self.dense_length.max(length);
        self.scratch.clear();
        self.scratch.resize(scratch_length, 0.0);
        (&mut self.values[..length], &mut self.scratch)
    }

    /// Adds to one value. An index beyond the vector is ignored.
    #[inline]
    pub fn add(&mut self, index: usize, amount: f64) {
        if let Some(value) = self.values.get_mut(index) {
            // Record an index only when its value becomes nonzero, so that the list does not grow with a person's
            // number of rows.
            if *value == 0.0 && amount != 0.0 {
                self.touched.push(index);
            }
            *value += amount;
        }
    }

    /// Adds `amounts` to the first values.
    #[inline]
    pub fn add_all(&mut self, amounts: &[f64]) {
        let (values, _) = self.dense(amounts.len(), 0);
        values.iter_mut().zip(amounts).for_each(|(value, amount)| *value += amount);
    }

    /// Notes for the exact row account that the method has scaled down the contributions of this many of the unit's rows.
    #[inline]
    pub fn note_clipped(&mut self, rows: u64) {
        self.clipped_rows = rows;
    }

    /// Adds the clipped contribution to `sum` and resets the contribution to zeros. A contribution that is not finite
    /// adds nothing.
    #[inline]
    pub(super) fn move_into(&mut self, sum: &mut [f64], bound: Bound) {
        // The blocks may cover the same indices as the other values, so the two norms are added and not their squares.
        let factor = bound.factor(self.measure() + self.blocks.measure(bound));
        self.clipped_rows += self.blocks.drain_into(sum, factor);
        self.drain_into(sum, factor);
    }

    /// Collects the sparse entries, and returns the norm of the values outside the blocks.
    #[inline]
    fn measure(&mut self) -> f64 {
        for index in self.touched.drain(..).filter(|index| *index >= self.dense_length) {
            if let Some(value) = self.values.get_mut(index).filter(|value| **value != 0.0) {
                self.sparse.push((index, std::mem::take(value)));
            }
        }
        let dense = &self.values[..self.dense_length];
        let sparse_squares: f64 = self.sparse.iter().map(|(_, value)| value * value).sum();
        (sum_squares(dense) + sparse_squares).sqrt()
    }

    /// Adds `factor` times the values that [`Self::measure`] has measured to `sum`, and resets them to zeros.
    #[inline]
    fn drain_into(&mut self, sum: &mut [f64], factor: Option<f64>) {
        let dense = &mut self.values[..std::mem::take(&mut self.dense_length)];
        if let Some(factor) = factor {
            for (total, value) in sum.iter_mut().zip(dense.iter()) {
                *total += factor * value;
            }
            for (index, value) in &self.sparse {
                if let Some(total) = sum.get_mut(*index) {
                    *total += factor * value;
                }
            }
        }
        dense.fill(0.0);
        self.sparse.clear();
    }
}

/// Returns a vector's squared norm, for the loops that run once per record. Eight partial sums let the compiler
/// vectorise it.
#[inline]
pub fn sum_squares(values: &[f64]) -> f64 {
    let (chunks, rest) = values.as_chunks::<8>();
    let mut partial = [0.0; 8];
    for chunk in chunks {
        for (sum, value) in partial.iter_mut().zip(chunk) {
            *sum += value * value;
        }
    }
    partial.iter().sum::<f64>() + rest.iter().map(|value| value * value).sum::<f64>()
}
