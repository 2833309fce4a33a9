//! Runs a round's program on each privacy unit of a table, in the accumulator that clips its contribution.

pub use tributary_dp::sum::Contribution;
use tributary_dp::sum::{Accumulator, Bound, BoundedSum};

use crate::{Table, Unit};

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

/// An agency's sum in one round.
#[derive(Debug, Clone, PartialEq)]
pub struct RoundSum {
    /// The vector, without noise.
    pub sum: BoundedSum,
    /// The exact number of rows whose contributions the method scaled down. It must not leave the agency.
    pub clipped_rows: u64,
}

/// Returns the sum of all units' contributions, which has `length` values.
pub fn sum_units(
    program: &dyn RoundProgram,
    table: &Table,
    length: usize,
    sensitivity: Sensitivity,
) -> Vec<f64> {
    accumulate(program, table, length, sensitivity).finish().into_values()
}

/// Returns an agency's sum for a round, which has `length` values: the sum of all units' contributions, and then the
/// table's row account.
pub fn sum_round(
    program: &dyn RoundProgram,
    table: &Table,
    length: usize,
    sensitivity: Sensitivity,
) -> RoundSum {
    let length = length.saturating_sub(table.account.values().len());
    let units = accumulate(program, table, length, sensitivity);
    RoundSum { clipped_rows: units.clipped_rows(), sum: units.finish().followed_by(&table.account) }
}

fn accumulate(
    program: &dyn RoundProgram,
    table: &Table,
    length: usize,
    sensitivity: Sensitivity,
) -> Accumulator {
    let bound = match sensitivity {
        Sensitivity::One => Bound::ANALYSIS,
        Sensitivity::Unbounded => Bound::NONE,
    };
    let mut sum = Accumulator::new(length, bound);
    for unit in table.units() {
        sum.add_if(!unit.is_discarded, |out| program.contribute(unit, out));
    }
    sum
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
