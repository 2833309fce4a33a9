//! Adds the rows of a batch to the sums, a few measures at a time.
//!
//! Each sum gets the same numbers in the same order as from rows one by one, and each rounding the same randomness. As
//! there, a row that does not count adds zeros in its place.

use rand_core::CryptoRng;
use tributary_job::query::Truth;

use super::by_code::{ByCode, Columns, Test};
use super::measures::Measures;
use super::{Division, Matching, Rows, Sums, Table};
use crate::query::condition::UNLISTED;

/// Measures that are added in one pass over the rows: a row waits for the one before it in its cell once for all of them.
const TOGETHER: usize = 4;

/// What is kept by code for the [`Sums`] of one question, and buffers.
pub(in crate::query) struct Vectors {
    places: Places,
    measures: Measures,
    steps: [Vec<i64>; TOGETHER],
    /// Rows so far.
    seen: i64,
}

/// [`Rows`], by code.
struct Places {
    filter: Test,
    groups: Vec<ByCode<u32>>,
    /// The condition and the bands of each table.
    tables: Vec<(Test, ByCode<u32>)>,
}

/// The rows of a batch in front of one table.
pub(in crate::query) struct Placed {
    table: usize,
    once: bool,
    /// Of each row: its cell, or the first sum of that. No place among the sums needs 32 bits.
    cells: Vec<u32>,
    holds: Vec<bool>,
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
        let places = Places {
            filter: Test::of(filter),
            groups: groups.iter().map(|key| ByCode::new(key.column)).collect(),
            tables: tables.iter().map(of_table).collect(),
        };
        Self { places, measures, steps: Default::default(), seen: 0 }
    }

    /// Adds a batch to the sums that this was made for.
    pub(in crate::query) fn add(
        &mut self,
        columns: &Columns<'_>,
        Sums { rows, grid, sums }: &mut Sums<'_>,
        rng: &mut dyn CryptoRng,
    ) {
        let Self { places, measures, steps, seen } = self;
        *seen += columns.batch.rows as i64;
        measures.draw(columns.batch.rows, rng);
        measures.update(columns);
        let placed = places.of(rows, columns, |table| (table.width, table.place.measures));
        for (table, Placed { cells: first, holds, .. }) in rows.tables.iter().zip(placed) {
            let is_divided = !rows.groups.is_empty() || table.bands.is_some();
            // No row adds more than a count does.
            let may_overflow = seen.checked_mul(grid.steps() * table.weight).is_none();
            for (at, adds) in (table.place.at..).step_by(TOGETHER).zip(table.adds.chunks(TOGETHER))
            {
                for (add, steps) in adds.iter().zip(&mut *steps) {
                    measures.steps(add, (holds.as_slice(), table.weight), *grid, steps);
                }
                let (sums, [a, b, c, d]) = (sums.get_mut(at..).unwrap_or_default(), &*steps);
                match adds.len() {
                    used if may_overflow => {
                        for (at, steps) in steps.iter().take(used).enumerate() {
                            for (first, steps) in first.iter().zip(steps) {
                                let sum = sums.get_mut(*first as usize + at);
                                sum.into_iter().for_each(|sum| *sum = sum.saturating_add(*steps));
                            }
                        }
                    }
                    used if !is_divided => {
                        let all = sums.iter_mut().zip(&*steps).take(used);
                        all.for_each(|(sum, steps)| *sum += steps.iter().sum::<i64>());
                    }
                    1 => add_up(sums, &first, [a]),
                    2 => add_up(sums, &first, [a, b]),
                    3 => add_up(sums, &first, [a, b, c]),
                    _ => add_up(sums, &first, [a, b, c, d]),
                }
            }
        }
    }

    /// Shows a batch to each table, and adds it nowhere.
    pub(in crate::query) fn show(&mut self, columns: &Columns<'_>, sums: &Sums<'_>) -> Vec<Placed> {
        self.places.of(&sums.rows, columns, |table| (table.place.bands, 1))
    }
}

impl Places {
    /// `apart` says how far the numbers of a table's groups are from each other, and those of its bands.
    #[inline(never)]
    fn of(
        &mut self,
        rows: &Rows<'_>,
        columns: &Columns<'_>,
        apart: fn(&Table<'_>) -> (usize, usize),
    ) -> Vec<Placed> {
        let asked = self.filter.holds(columns);
        let mut groups = vec![0; asked.len()];
        for (key, cells) in rows.groups.iter().zip(&mut self.groups) {
            divide(&mut groups, (key.cells, 1), (key, cells), columns);
        }
        let mut placed = Vec::new();
        for (table, (filter, bands)) in rows.tables.iter().zip(&mut self.tables) {
            let own = filter.holds(columns);
            let both =
                |(asked, own): (&Truth, &Truth)| (*asked == Truth::Yes) & (*own == Truth::Yes);
            let holds = asked.iter().zip(&own).map(both).collect();
            let (mut cells, (outer, inner)) = (groups.clone(), apart(table));
            match &table.bands {
                Some(key) => divide(&mut cells, (outer, inner), (key, bands), columns),
                None => cells.iter_mut().for_each(|cell| *cell = cell.wrapping_mul(outer as u32)),
            }
            placed.push(Placed { table: placed.len(), once: table.persons, cells, holds });
        }
        placed
    }
}

impl Placed {
    /// One of the rows.
    #[inline]
    pub(in crate::query) fn row(&self, at: usize) -> Matching {
        let cell = self.cells.get(at).map_or(0, |cell| *cell as usize);
        let holds = self.holds.get(at).is_some_and(|holds| *holds);
        Matching { table: self.table, cell, once: self.once, holds }
    }
}

/// Adds each row's steps to sums that stand side by side, from its `first` on, and cannot overflow.
#[inline(never)]
fn add_up<const N: usize>(sums: &mut [i64], first: &[u32], steps: [&[i64]; N]) {
    // Said once, it is not asked for each row.
    if steps.iter().any(|steps| steps.len() != first.len()) {
        return;
    }
    for (row, first) in first.iter().enumerate() {
        if let Some(sums) = sums.get_mut(*first as usize..*first as usize + N) {
            for (sum, steps) in sums.iter_mut().zip(steps) {
                *sum += steps.get(row).copied().unwrap_or(0);
            }
        }
    }
}

/// Makes each row's number `outer` times as large, and adds `inner` times its cell by a key.
fn divide(
    numbers: &mut [u32],
    (outer, inner): (usize, usize),
    (key, cells): (&Division<'_>, &mut ByCode<u32>),
    columns: &Columns<'_>,
) {
    let cells = cells.update(columns, |row| (key.cell(row) * inner) as u32);
    for (number, cell) in numbers.iter_mut().zip(cells) {
        *number = number.wrapping_mul(outer as u32).wrapping_add(*cell);
    }
}
