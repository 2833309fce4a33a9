//! Computes the contribution of each row of a batch to a *measure* (one summed count or product), in steps of the
//! fixed-point grid.

use std::collections::BTreeMap;

use pulp::Arch;
use rand_core::CryptoRng;
use tributary_job::query::Grid;

use super::by_code::{ByCode, Columns};
use super::{Factor, Term};
use crate::query::cell_value::CellValue;
use crate::query::condition::value_at;

/// The caches and buffers for all measures of a query.
#[derive(Default)]
pub(super) struct Measures {
    /// Missing-value flags, by column.
    missing: BTreeMap<usize, ByCode<bool>>,
    /// The values of the factors of product measures, by column and exponent.
    factors: BTreeMap<(usize, u8), (Factor, ByCode<f64>)>,
    /// Number of stochastic roundings per row.
    roundings: usize,
    /// Four random bytes for each stochastic rounding of each row, in row-major order.
    random: Vec<u8>,
    /// Number of roundings per row that have been done for the current batch.
    used: usize,
    /// Per-row scratch buffers for the current measure.
    any_missing: Vec<bool>,
    products: Vec<f64>,
    row_randomness: Vec<u32>,
}

impl Measures {
    /// Registers the columns and factors that a measure reads.
    pub(super) fn register(&mut self, term: &Term) {
        match term {
            Term::Count { columns, .. } => {
                self.missing.extend(columns.iter().map(|column| (*column, ByCode::new(*column))));
            }
            Term::Product(factors) => {
                self.roundings += 1;
                for factor in factors {
                    let entry = (*factor, ByCode::new(factor.column));
                    self.factors.insert((factor.column, factor.power), entry);
                }
            }
        }
    }

    /// Draws the randomness for a batch, in the same order as row-by-row execution.
    pub(super) fn draw_randomness(&mut self, rows: usize, rng: &mut dyn CryptoRng) {
        self.random.resize(rows * self.roundings * size_of::<u32>(), 0);
        rng.fill_bytes(&mut self.random);
        self.used = 0;
    }

    /// Updates the missing-value flags and factor values for a batch. Columns are dictionary-encoded, and only cell
    /// values that are new in a dictionary are evaluated.
    pub(super) fn update(&mut self, columns: &Columns<'_>) {
        for (column, missing) in &mut self.missing {
            missing.update(columns, |row| value_at(row, *column) == CellValue::Missing);
        }
        for (factor, values) in self.factors.values_mut() {
            values.update(columns, |row| factor.value(row));
        }
    }

    /// Writes each row's [`Term::value`] times `weight` into `steps`, or 0 if `holds` shows that the row does not meet
    /// the condition. For each batch, this must be called once per measure, in the query's order, because each product
    /// uses the next of a row's random numbers.
    #[inline(never)]
    pub(super) fn compute_steps(
        &mut self,
        term: &Term,
        (holds, weight): (&[bool], i64),
        grid: Grid,
        steps: &mut Vec<i64>,
    ) {
        let Self {
            missing,
            factors,
            roundings,
            random,
            used,
            any_missing,
            products,
            row_randomness,
        } = self;
        let rows = holds.len();
        steps.resize(rows, 0);
        let steps_and_matches = steps.iter_mut().zip(holds);
        // A mask of all ones or all zeros avoids a data-dependent branch.
        let mask = |is_included: bool| -i64::from(is_included);
        // The closure is compiled for each instruction set, because newer instruction sets have rounding instructions
        // and wider vectors.
        Arch::new().dispatch(
            #[inline(always)]
            || match term {
                Term::Count { columns, missing: counts_missing } => {
                    any_missing.clear();
                    any_missing.resize(rows, false);
                    for missing in columns.iter().filter_map(|column| missing.get(column)) {
                        for (any, is_missing) in any_missing.iter_mut().zip(&missing.rows) {
                            *any |= is_missing;
                        }
                    }
                    let (steps_per_count, counts_missing) =
                        (grid.steps() * weight, *counts_missing);
                    for ((steps, holds), any) in steps_and_matches.zip(&*any_missing) {
                        *steps = steps_per_count & mask(holds & (*any == counts_missing));
                    }
                }
                Term::Product(term_factors) => {
                    products.clear();
                    products.resize(rows, 1.0);
                    for (_, values) in term_factors.iter().filter_map(|term_factor| {
                        factors.get(&(term_factor.column, term_factor.power))
                    }) {
                        for (product, value) in products.iter_mut().zip(&values.rows) {
                            *product *= value;
                        }
                    }
                    row_randomness.resize(rows, 0);
                    let (rounding_index, grid_steps, weight) = (*used, grid.steps() as f64, weight);
                    for (row_randomness, row) in
                        row_randomness.iter_mut().zip(random.as_chunks().0.chunks_exact(*roundings))
                    {
                        *row_randomness = u32::from_le_bytes(
                            row.get(rounding_index).copied().unwrap_or_default(),
                        );
                    }
                    *used += 1;
                    for (((steps, holds), product), row_randomness) in
                        steps_and_matches.zip(&*products).zip(&*row_randomness)
                    {
                        *steps = (round_to_grid(*product, grid_steps, *row_randomness) * weight)
                            & mask(*holds);
                    }
                }
            },
        );
    }
}

/// [`Grid::round`] without the float-to-integer cast, which does not vectorise.
#[inline(always)]
fn round_to_grid(value: f64, steps: f64, random: u32) -> i64 {
    /// Adding this constant moves an integer of up to 51 bits into the low bits of the mantissa.
    const SHIFT: f64 = (3_u64 << 51) as f64;
    // Dividing by 2^32 gives a uniform value in `[0, 1)`.
    let uniform = f64::from(random) / 4_294_967_296.0;
    let exact = if value.is_nan() { 0.0 } else { value.clamp(-1.0, 1.0) * steps };
    let below = exact.floor();
    let floor_steps = (below + SHIFT).to_bits().wrapping_sub(SHIFT.to_bits()).cast_signed();
    floor_steps + i64::from(uniform < exact - below)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rand_core::impls;

    use super::*;

    struct FixedRng(u32);

    impl rand_core::RngCore for FixedRng {
        fn next_u32(&mut self) -> u32 {
            self.0
        }

        fn next_u64(&mut self) -> u64 {
            impls::next_u64_via_u32(self)
        }

        fn fill_bytes(&mut self, bytes: &mut [u8]) {
            impls::fill_bytes_via_next(self, bytes);
        }
    }

    proptest! {
        #[test]
        fn values_are_rounded_as_the_grid_does(
            within in -1.0..1.0_f64, bits in any::<u64>(), random in any::<u32>(), coarse in 0..63_u32,
        ) {
            let grid = Grid::finest(1 << coarse);
            let edge_cases = [0.0, 1e-300, 1.0_f64.next_down(), 1.0, f64::INFINITY, f64::NAN];
            for value in edge_cases.into_iter().chain([within, f64::from_bits(bits)]).flat_map(|x| [x, -x]) {
                for random in [0, random, u32::MAX] {
                    let expected = grid.round(value, &mut FixedRng(random));
                    prop_assert_eq!(round_to_grid(value, grid.steps() as f64, random), expected);
                }
            }
        }
    }
}
