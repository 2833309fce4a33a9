//! Adds the rows of a batch to the sums, a few measures at a time.
//!
//! Each sum receives the same values in the same order as in row-by-row execution, and each rounding uses the same
//! randomness. A non-matching row likewise adds zeros.

use rand_core::CryptoRng;
use tributary_job::query::Truth;

use super::by_code::{ByCode, Columns, Test};
use super::measures::Measures;
use super::{Division, Matching, Rows, Sums, Table};
use crate::query::condition::UNLISTED;

/// Number of measures added in one pass, so that the dependency between consecutive rows of a cell stalls once for all
/// of them.
const TOGETHER: usize = 4;

/// The per-code caches and buffers for adding batches to the [`Sums`] of one query.
pub(in crate::query) struct Vectors {
    places: Places,
    measures: Measures,
    steps: [Vec<i64>; TOGETHER],
    /// Rows so far.
    seen: i64,
}

/// The batch counterpart of [`Rows`], cached by code.
struct Places {
    filter: Test,
    groups: Vec<ByCode<u32>>,
    /// The condition and the bands of each table.
    tables: Vec<(Test, ByCode<u32>)>,
}

/// The results of matching a batch against one table.
pub(in crate::query) struct Placed {
    table: usize,
    once: bool,
    /// For each row, the index of its result cell or of that cell's first sum. Every index fits in 32 bits.
    cells: Vec<u32>,
    holds: Vec<bool>,
}

impl Vectors {
    /// Creates empty caches for these sums.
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

    /// Adds a batch. The sums must be those for which this accumulator was created.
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
            // No row adds more to any sum than it adds to a count.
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

    /// Matches a batch against each table, without changing the sums.
    pub(in crate::query) fn show(&mut self, columns: &Columns<'_>, sums: &Sums<'_>) -> Vec<Placed> {
        self.places.of(&sums.rows, columns, |table| (table.place.bands, 1))
    }
}

impl Places {
    /// Computes each row's cell index and match flag for each table. `strides` returns a table's index stride for
    /// groups and for bands.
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
    /// Returns the match result of one row.
    #[inline]
    pub(in crate::query) fn row(&self, at: usize) -> Matching {
        let cell = self.cells.get(at).map_or(0, |cell| *cell as usize);
        let holds = self.holds.get(at).is_some_and(|holds| *holds);
        Matching { table: self.table, cell, once: self.once, holds }
    }
}

/// Adds each row's steps to `N` consecutive sums, starting at its index in `first`. The caller ensures that they cannot
/// overflow.
#[inline(never)]
fn add_up<const N: usize>(sums: &mut [i64], first: &[u32], steps: [&[i64]; N]) {
    // Checking the lengths once removes the per-row bounds checks.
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

/// Multiplies each row's index by `outer`, and adds `inner` times its cell under `key`.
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
