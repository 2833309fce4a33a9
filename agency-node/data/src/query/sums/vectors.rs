//! Adds the rows of a batch to the sums, a few measures at a time.
//!
//! Each sum gets the same numbers in the same order as from rows one by one, and each rounding the same randomness. As
//! there, a row that does not count adds zeros in its place.

use pulp::{Arch, Simd, WithSimd};
use rand_core::{CryptoRng, RngCore};
use tributary_job::query::{TableLayout, Truth};

use super::by_code::{ByCode, Columns, Test};
use super::measures::Measures;
use super::{Division, Rows, Sums, Table};
use crate::query::cells::CellValue;
use crate::query::condition::UNLISTED;
use crate::source::Batch;
use crate::source::batch::Coded;

/// Measures that are added in one pass over the rows: a row waits for the one before it in its cell once for all of them.
const TOGETHER: usize = 4;

/// What is kept by code for the [`Sums`] of one question, and buffers.
pub(in crate::query) struct Vectors {
    filter: Test,
    groups: Vec<ByCode<u32>>,
    /// The condition and the bands of each table.
    tables: Vec<(Test, ByCode<u32>)>,
    measures: Measures,
    unlisted: Coded,
    /// Of each row: its group, the first sum of its cell in one table, and what counts there, which may be 0.
    group: Vec<u32>,
    first: Vec<u32>,
    weights: Vec<i64>,
    steps: [Vec<i64>; TOGETHER],
}

/// [`Vectors::add`] behind its randomness, compiled for each set of instructions: newer ones round, and take many rows
/// at a time.
struct Adding<'a, 'b> {
    vectors: &'a mut Vectors,
    batch: &'a Batch,
    values: &'a [Vec<CellValue>],
    sums: &'a mut Sums<'b>,
}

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
            group: Vec::new(),
            first: Vec::new(),
            weights: Vec::new(),
            steps: Default::default(),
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
        self.measures.draw(batch.rows, rng);
        Arch::new().dispatch(Adding { vectors: self, batch, values, sums });
    }
}

impl WithSimd for Adding<'_, '_> {
    type Output = ();

    #[inline(always)]
    fn with_simd<S: Simd>(self, _: S) {
        let Self { vectors, batch, values, sums } = self;
        let Vectors { filter, groups, tables, measures, unlisted, group, first, weights, steps } =
            vectors;
        let columns = &Columns::of(batch, values, unlisted);
        measures.update(columns);
        let asked = filter.holds(columns);
        group.clear();
        group.resize(batch.rows, 0);
        for (key, cells) in sums.rows.groups.iter().zip(groups) {
            divide(group, (key.cells, 1), (key, cells), columns);
        }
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
            let is_divided = !sums.rows.groups.is_empty() || table.bands.is_some();
            let first = is_divided.then_some(first.as_slice());
            for (at, adds) in (at..).step_by(TOGETHER).zip(table.adds.chunks(TOGETHER)) {
                for (add, steps) in adds.iter().zip(&mut *steps) {
                    steps.resize(batch.rows, 0);
                    measures.steps(add, columns, sums.grid, steps);
                    steps.iter_mut().zip(&*weights).for_each(|(steps, weight)| *steps *= weight);
                }
                let (sums, [a, b, c, d]) = (sums.sums.get_mut(at..).unwrap_or_default(), &*steps);
                match adds.len() {
                    1 => add_up(sums, first, [a]),
                    2 => add_up(sums, first, [a, b]),
                    3 => add_up(sums, first, [a, b, c]),
                    _ => add_up(sums, first, [a, b, c, d]),
                }
            }
        }
    }
}

/// Adds each row's steps to sums that stand side by side, from its `first` on; without these all rows have the same.
#[inline(never)]
fn add_up<const N: usize>(sums: &mut [i64], first: Option<&[u32]>, steps: [&[i64]; N]) {
    let add = |sums: &mut [i64; N], row: usize| {
        for (sum, steps) in sums.iter_mut().zip(steps) {
            *sum = sum.saturating_add(steps.get(row).copied().unwrap_or(0));
        }
    };
    if let Some(first) = first {
        for (row, first) in first.iter().enumerate() {
            if let Some(sums) = sums.get_mut(*first as usize..).and_then(<[i64]>::first_chunk_mut) {
                add(sums, row);
            }
        }
    } else if let Some(sums) = sums.first_chunk_mut() {
        // A copy stays in registers.
        let mut copy = *sums;
        (0..steps.first().map_or(0, |steps| steps.len())).for_each(|row| add(&mut copy, row));
        *sums = copy;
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
