//! What each row of a batch adds to a sum, in steps of the grid, whether it counts or not.

use std::collections::BTreeMap;

use rand_core::{CryptoRng, RngCore, impls};
use tributary_job::query::Grid;

use super::by_code::{ByCode, Columns};
use super::{Add, Factor};
use crate::query::cells::CellValue;
use crate::query::condition::seen;

/// The measures of all tables of a question.
#[derive(Default)]
pub(super) struct Measures {
    /// By column.
    missing: BTreeMap<usize, ByCode<bool>>,
    /// By column and power.
    factors: BTreeMap<(usize, i32), (Factor, ByCode<f64>)>,
    /// Roundings of one row.
    roundings: usize,
    /// Four bytes for each rounding, row after row, and how many of each row's are used up.
    random: Vec<u8>,
    used: usize,
    /// Of each row, for one measure.
    any_missing: Vec<bool>,
    products: Vec<f64>,
    drawn: Vec<u32>,
}

/// The randomness of one rounding, which was drawn before.
struct Drawn(u32);

impl Measures {
    /// Makes room for what a measure reads.
    pub(super) fn list(&mut self, add: &Add) {
        match add {
            Add::Count { columns, .. } => {
                self.missing.extend(columns.iter().map(|column| (*column, ByCode::new(*column))));
            }
            Add::Product(factors) => {
                self.roundings += 1;
                for factor in factors {
                    let kept = (*factor, ByCode::new(factor.column));
                    self.factors.insert((factor.column, factor.power), kept);
                }
            }
        }
    }

    /// Draws the randomness of a batch, in the order in which its rows would.
    pub(super) fn draw<R: RngCore + CryptoRng + ?Sized>(&mut self, rows: usize, rng: &mut R) {
        self.random.resize(rows * self.roundings * size_of::<u32>(), 0);
        rng.fill_bytes(&mut self.random);
        self.used = 0;
    }

    /// Works out what the fresh cells of a batch add.
    pub(super) fn update(&mut self, columns: &Columns<'_>) {
        for (column, missing) in &mut self.missing {
            missing.update(columns, |row| seen(row, *column) == CellValue::Missing);
        }
        for (factor, values) in self.factors.values_mut() {
            values.update(columns, |row| factor.value(row));
        }
    }

    /// Writes [`Add::value`] of each row. Is called for all measures in their order.
    #[inline(always)]
    pub(super) fn steps(
        &mut self,
        add: &Add,
        columns: &Columns<'_>,
        grid: Grid,
        steps: &mut [i64],
    ) {
        let Self { missing, factors, roundings, random, used, any_missing, products, drawn } = self;
        let rows = steps.len();
        match add {
            Add::Count { columns: read, missing: wanted } => {
                any_missing.clear();
                any_missing.resize(rows, false);
                for missing in read.iter().filter_map(|column| missing.get(column)) {
                    for (any, is) in any_missing.iter_mut().zip(missing.each(columns, true)) {
                        *any |= is;
                    }
                }
                for (steps, any) in steps.iter_mut().zip(&*any_missing) {
                    *steps = grid.steps().wrapping_mul(i64::from(any == wanted));
                }
            }
            Add::Product(read) => {
                products.clear();
                products.resize(rows, 1.0);
                for (_, values) in read.iter().filter_map(|of| factors.get(&(of.column, of.power)))
                {
                    for (product, value) in products.iter_mut().zip(values.each(columns, f64::NAN))
                    {
                        *product *= value;
                    }
                }
                drawn.resize(rows, 0);
                for (drawn, row) in
                    drawn.iter_mut().zip(random.as_chunks().0.chunks_exact(*roundings))
                {
                    *drawn = u32::from_le_bytes(row.get(*used).copied().unwrap_or_default());
                }
                *used += 1;
                for ((steps, product), drawn) in steps.iter_mut().zip(&*products).zip(&*drawn) {
                    *steps = grid.round(*product, &mut Drawn(*drawn));
                }
            }
        }
    }
}

impl RngCore for Drawn {
    #[inline(always)]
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
