//! Clips the norm of each privacy unit's contribution to a round, and sums the clipped contributions.

mod blocks;

use blocks::Blocks;

use crate::linear_algebra::sum_squares;
use crate::{Table, Unit};

/// Number of privacy units that are summed before their subtotal is added to the total. Short chains of additions keep
/// one unit's effect on the rounding of the other units' contributions within the plan's allowance for floating-point
/// error.
const GROUP_SIZE: usize = 4096;

/// The factor that makes the computed norm an upper bound. The margin of 1e-8 exceeds the relative rounding error of a
/// sum of 2^24 squares.
const NORM_MARGIN: f64 = 1.0 + 1e-8;

/// Computes one privacy unit's contribution to a round.
pub trait RoundProgram {
    /// Writes the unit's contribution into `out`, which is all zeros. If the sums receive noise, the contribution's L2
    /// norm should be at most 1; `sum_units` scales a larger contribution down. The method takes `&self`, so that no
    /// unit can affect another's contribution.
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution);
}

/// Whether the contributions to a sum are clipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sensitivity {
    /// Every contribution has an L2 norm of at most 1.
    One,
    /// Contributions are added as they are. This is only for sums without noise.
    Unbounded,
}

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
    clipped_rows: u64,
    blocks: Blocks,
}

/// An agency's sum in one round.
#[derive(Debug, Clone, PartialEq)]
pub struct RoundSum {
    /// The vector, without noise.
    pub values: Vec<f64>,
    /// The exact number of rows whose contributions the method scaled down. It must not leave the agency.
    pub clipped_rows: u64,
}

impl Contribution {
    fn new(length: usize) -> Self {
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
    pub fn dense(&mut self, length: usize, scratch_length: usize) -> (&mut [f64], &mut [f64]) {
        let length = length.min(self.values.len());
        self.dense_length = self.dense_length.max(length);
        self.scratch.clear();
        self.scratch.resize(scratch_length, 0.0);
        (self.values.get_mut(..length).unwrap_or_default(), &mut self.scratch)
    }

    /// Adds to one value. An index beyond the vector is ignored.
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

    /// Notes for the exact row account that the method has scaled down the contributions of this many of the unit's rows.
    pub fn note_clipped(&mut self, rows: u64) {
        self.clipped_rows = rows;
    }

    /// Adds the clipped contribution to `sum` and resets the contribution to zeros. A contribution that is not finite
    /// adds nothing.
    fn move_into(&mut self, sum: &mut [f64], sensitivity: Sensitivity) {
        // The blocks may cover the same indices as the other values, so the two norms are added and not their squares.
        let factor = clip_factor(self.measure() + self.blocks.measure(sensitivity), sensitivity);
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
        let dense = self.values.get(..self.dense_length).unwrap_or_default();
        let sparse_squares: f64 = self.sparse.iter().map(|(_, value)| value * value).sum();
        (sum_squares(dense) + sparse_squares).sqrt()
    }

    /// Adds `factor` times the values that [`Self::measure`] has measured to `sum`, and resets them to zeros.
    #[inline]
    fn drain_into(&mut self, sum: &mut [f64], factor: Option<f64>) {
        let dense =
            self.values.get_mut(..std::mem::take(&mut self.dense_length)).unwrap_or_default();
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

/// Returns the factor that clips a vector with this norm, or `None` if the vector is not finite.
#[inline]
fn clip_factor(norm: f64, sensitivity: Sensitivity) -> Option<f64> {
    let norm = norm * NORM_MARGIN;
    let is_clipped = sensitivity == Sensitivity::One && norm > 1.0;
    norm.is_finite().then_some(if is_clipped { 1.0 / norm } else { 1.0 })
}

/// Returns the sum of all units' contributions, which has `length` values.
pub fn sum_units(
    program: &dyn RoundProgram,
    table: &Table,
    length: usize,
    sensitivity: Sensitivity,
) -> Vec<f64> {
    sum_and_count(program, table, length, sensitivity).values
}

/// Returns an agency's sum for a round, which has `length` values: the sum of all units' contributions, and then the
/// table's row account.
pub fn sum_round(
    program: &dyn RoundProgram,
    table: &Table,
    length: usize,
    sensitivity: Sensitivity,
) -> RoundSum {
    let length = length.saturating_sub(table.account.len());
    let RoundSum { values, clipped_rows } = sum_and_count(program, table, length, sensitivity);
    RoundSum {
        values: values.into_iter().chain(table.account.iter().copied()).collect(),
        clipped_rows,
    }
}

fn sum_and_count(
    program: &dyn RoundProgram,
    table: &Table,
    length: usize,
    sensitivity: Sensitivity,
) -> RoundSum {
    let mut clipped_rows = 0;
    let (mut total, mut group) = (vec![0.0; length], vec![0.0; length]);
    let (mut contribution, mut discarded) = (Contribution::new(length), vec![0.0; length]);
    let mut flush = |group: &mut [f64]| {
        for (total, value) in total.iter_mut().zip(group) {
            *total += std::mem::take(value);
        }
    };
    for (index, unit) in table.units().enumerate() {
        program.contribute(unit, &mut contribution);
        contribution
            .move_into(if unit.is_discarded { &mut discarded } else { &mut group }, sensitivity);
        clipped_rows +=
            std::mem::take(&mut contribution.clipped_rows) * u64::from(!unit.is_discarded);
        if (index + 1) % GROUP_SIZE == 0 {
            flush(&mut group);
        }
    }
    flush(&mut group);
    // Discarded units are those that fail the analysis' row filter. Keep the compiler from skipping them, so that the
    // running time does not depend on the filter.
    std::hint::black_box(discarded);
    RoundSum { values: total, clipped_rows }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds a row's first cell at index 1 of the dense prefix. Adds its second cell twice at index 0, twice at index 3,
    /// and once at an index that is out of range.
    struct UnboundedProgram;

    impl RoundProgram for UnboundedProgram {
        fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
            for row in unit.rows() {
                out.dense(2, 0).0[1] += row[0];
                for index in [0, 3, 0, 3, 99] {
                    out.add(index, row[1]);
                }
            }
        }
    }

    fn sum(units: &[&[f64]], sensitivity: Sensitivity) -> Vec<f64> {
        let mut table = Table::new(0, 2);
        units.iter().for_each(|unit| table.push_unit(unit));
        sum_units(&UnboundedProgram, &table, 4, sensitivity)
    }

    #[test]
    fn small_contributions_are_added_unchanged() {
        let units = vec![[0.5, 0.125].as_slice(); 5000];
        assert_eq!(sum(&units, Sensitivity::One), [1250.0, 2500.0, 0.0, 1250.0]);
    }

    #[test]
    fn no_unit_moves_the_sum_by_more_than_one() {
        let usual = [0.5, 0.125].as_slice();
        let before = sum(&[usual, usual], Sensitivity::One);
        let many_rows = [0.4; 200];
        for extreme in [
            &[1e9, -1e9],
            &[0.0, 0.5],
            &[1e300, 1.0],
            &[f64::NAN, 1.0],
            &[1.0, f64::INFINITY],
            many_rows.as_slice(),
        ] {
            let after = sum(&[usual, extreme, usual], Sensitivity::One);
            let squares: f64 = after.iter().zip(&before).map(|(a, b)| (a - b) * (a - b)).sum();
            assert!(squares <= 1.0, "{extreme:?} moved the sum by {}", squares.sqrt());
        }
    }

    #[test]
    fn a_discarded_unit_adds_nothing() {
        let mut table = Table::new(0, 2);
        table.push_discarded_unit(&[0.5, 0.25]);
        table.push_unit(&[0.25, 0.0]);
        assert_eq!(
            sum_units(&UnboundedProgram, &table, 4, Sensitivity::One),
            [0.0, 0.25, 0.0, 0.0]
        );
    }

    #[test]
    fn contributions_to_noise_free_sums_are_not_clipped() {
        assert_eq!(sum(&[&[30.0, 2.0]], Sensitivity::Unbounded), [4.0, 30.0, 0.0, 4.0]);
    }
}
