//! Adds the rows of a batch to the sums, a measure at a time.
//!
//! Each sum gets the same numbers in the same order as from rows one by one, and each rounding the same randomness. As
//! there, a row that does not count adds zeros in its place.

use std::collections::BTreeMap;

use pulp::Arch;
use rand_core::{CryptoRng, RngCore, impls};
use tributary_job::query::{Grid, TableLayout, Truth};

use super::by_code::{ByCode, Columns, Test};
use super::{Add, Division, Factor, Rows, Sums, Table};
use crate::query::cells::CellValue;
use crate::query::condition::{UNLISTED, seen};
use crate::source::Batch;
use crate::source::batch::Coded;

/// What is kept by code for the [`Sums`] of one question, and buffers.
pub(in crate::query) struct Vectors {
    filter: Test,
    groups: Vec<ByCode<u32>>,
    /// The condition and the bands of each table.
    tables: Vec<(Test, ByCode<u32>)>,
    measures: Measures,
    unlisted: Coded,
    /// Four bytes for each rounding, row after row.
    random: Vec<u8>,
    /// Of each row: its group, the first sum of its cell in one table, and what counts there, which may be 0.
    group: Vec<u32>,
    first: Vec<u32>,
    weights: Vec<i64>,
}

/// What rows add.
#[derive(Default)]
struct Measures {
    /// By column.
    missing: BTreeMap<usize, ByCode<bool>>,
    /// By column and power.
    factors: BTreeMap<(usize, i32), (Factor, ByCode<f64>)>,
    /// Roundings of one row.
    roundings: usize,
    /// Of each row, for one measure.
    any_missing: Vec<bool>,
    products: Vec<f64>,
    steps: Vec<i64>,
}

/// The randomness of one rounding, which was drawn before.
struct Drawn(u32);

impl Vectors {
    /// Before the first batch.
    pub(in crate::query) fn of(sums: &Sums<'_>) -> Self {
        let Rows { filter, groups, tables } = &sums.rows;
        let of_table = |table: &Table<'_>| {
            let bands = table.bands.as_ref().map_or(UNLISTED, |bands| bands.column);
            (Test::of(&table.filter), ByCode::new(bands))
        };
        let mut measures = Measures::default();
        tables.iter().flat_map(|table| &table.adds).for_each(|add| measures.list(add));
        Self {
            filter: Test::of(filter),
            groups: groups.iter().map(|key| ByCode::new(key.column)).collect(),
            tables: tables.iter().map(of_table).collect(),
            measures,
            unlisted: Coded::default(),
            random: Vec::new(),
            group: Vec::new(),
            first: Vec::new(),
            weights: Vec::new(),
        }
    }

    /// Adds a batch, whose cells are these by column and code, to the sums that this was made for.
    pub(in crate::query) fn add<R: RngCore + CryptoRng + ?Sized>(
        &mut self,
        batch: &Batch,
        values: &[Vec<CellValue>],
        sums: &mut Sums<'_>,
        rng: &mut R,
    ) {
        self.random.resize(batch.rows * self.measures.roundings * size_of::<u32>(), 0);
        rng.fill_bytes(&mut self.random);
        // With instructions that round, and that take many rows at a time, where the processor has them.
        Arch::new().dispatch(
            #[inline(always)]
            || self.add_drawn(batch, values, sums),
        );
    }

    #[inline(always)]
    fn add_drawn(&mut self, batch: &Batch, values: &[Vec<CellValue>], sums: &mut Sums<'_>) {
        let Self { filter, groups, tables, measures, unlisted, random, group, first, weights } =
            self;
        let columns = &Columns::of(batch, values, unlisted);
        measures.update(columns);
        let asked = filter.holds(columns);
        group.clear();
        group.resize(batch.rows, 0);
        for (key, cells) in sums.rows.groups.iter().zip(groups) {
            divide(group, (key.cells, 1), (key, cells), columns);
        }
        let mut random = random.as_chunks().0;
        for (table, (filter, bands)) in sums.rows.tables.iter().zip(tables) {
            let holds = filter.holds(columns);
            weights.resize(batch.rows, 0);
            for (weight, (asked, holds)) in weights.iter_mut().zip(asked.iter().zip(&holds)) {
                *weight = table.weight.wrapping_mul(i64::from(*asked.min(holds) == Truth::Yes));
            }
            let TableLayout { at, measures: per_band, .. } = table.place;
            first.clone_from(group);
            if let Some(key) = &table.bands {
                divide(first, (table.width, per_band), (key, bands), columns);
            } else {
                first.iter_mut().for_each(|first| *first = first.wrapping_mul(table.width as u32));
            }
            for (at, add) in (at..).zip(&table.adds) {
                let steps = measures.steps(add, (columns, batch.rows), sums.grid, &mut random);
                let sums = sums.sums.get_mut(at..).unwrap_or_default();
                for ((first, steps), weight) in first.iter().zip(steps).zip(&*weights) {
                    if let Some(sum) = sums.get_mut(*first as usize) {
                        *sum = sum.saturating_add(steps * weight);
                    }
                }
            }
        }
    }
}

/// Makes each row's number `outer` times as large, and adds `inner` times its cell by a key. No place among the sums
/// needs 32 bits.
#[inline(always)]
fn divide(
    numbers: &mut [u32],
    (outer, inner): (usize, usize),
    (key, cells): (&Division<'_>, &mut ByCode<u32>),
    columns: &Columns<'_>,
) {
    cells.update(columns, |row| (key.cell(row) * inner) as u32);
    for (number, cell) in numbers.iter_mut().zip(cells.each(columns, 0)) {
        *number = number.wrapping_mul(outer as u32).wrapping_add(cell);
    }
}

impl Measures {
    /// Makes room for what a measure reads.
    fn list(&mut self, add: &Add) {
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

    fn update(&mut self, columns: &Columns<'_>) {
        for (column, missing) in &mut self.missing {
            missing.update(columns, |row| seen(row, *column) == CellValue::Missing);
        }
        for (factor, values) in self.factors.values_mut() {
            values.update(columns, |row| factor.value(row));
        }
    }

    /// [`Add::value`] of each row. `random` begins with what the first row's next rounding takes.
    #[inline(always)]
    fn steps(
        &mut self,
        add: &Add,
        (columns, rows): (&Columns<'_>, usize),
        grid: Grid,
        random: &mut &[[u8; 4]],
    ) -> &[i64] {
        let Self { missing, factors, roundings, any_missing, products, steps } = self;
        steps.resize(rows, 0);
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
                let rows = steps.iter_mut().zip(&*products).zip(random.chunks(*roundings));
                for ((steps, product), drawn) in rows {
                    let drawn = drawn.first().copied().unwrap_or_default();
                    *steps = grid.round(*product, &mut Drawn(u32::from_le_bytes(drawn)));
                }
                *random = random.get(1..).unwrap_or_default();
            }
        }
        steps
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
