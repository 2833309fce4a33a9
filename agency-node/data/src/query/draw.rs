//! Draws the rows of a person that count, while the table is read once.
//!
//! Each row has a rank in each table of sums, and of a person's rows that match, those with the lowest ranks count. The
//! rank follows from a key, which is drawn for each count, from the person's name, and from which row of that person it
//! is; where persons are counted it follows from the row's cell instead, so that all rows in one cell are one. For
//! whoever does not know the key, ranks are independent of each other and of what is in the rows. So every choice of so
//! many rows (or cells) is equally likely, wherever they stand in the table.
//!
//! **One person more changes nothing about the others.** Neither the key nor a rank depends on anybody else's rows, on
//! their number or on where in the table a row stands. So for every key, and not on average alone, the sums with and
//! without a person differ by what the person's own rows add, of which no more than `most` are in any table: this is
//! what [`QuerySpec::norm`](tributary_job::query::QuerySpec::norm) counts on. The key is no secret that privacy rests on.
//!
//! A row that may still be replaced is not added to the sums but kept: its cell, and the numbers that its table sums. What
//! is kept at the end is added then. A row that does not match takes a place, too, until one that does needs it, and adds
//! zeros if none does: so neither memory nor time tells how many rows match.

use std::ops::Range;

use rand_core::CryptoRng;

use super::cells::CellValue;
use super::persons::CELL;
use super::sums::{Matching, Sums};

/// The part of a ranked row that is its cell; above it is its rank.
const CELLS: u64 = (1 << CELL) - 1;

/// The rank of rows that do not match. All others have a lower one.
const LAST: u64 = !CELLS;

/// A place that no row has taken yet.
const FREE: u64 = u64::MAX;

/// The rows that count so far.
pub(super) struct Draw {
    most: usize,
    /// By their numbers.
    persons: Vec<Own>,
    /// Places in each table.
    places: usize,
    tables: Vec<Drawn>,
}

/// What is known of a person. The place is in bytes, so that nothing is filled up: of millions of persons each one counts.
#[derive(Clone, Default)]
struct Own {
    first: [u8; size_of::<usize>()],
    rows: u32,
}

/// A person.
#[derive(Clone, Copy)]
pub(super) struct Who {
    pub(super) number: u32,
    /// Rows without a name are kept as those of one person, and count nowhere.
    pub(super) is_somebody: bool,
    /// Follows from name and key, and not from the number, which depends on others.
    pub(super) seed: u64,
}

/// A row's person.
pub(super) struct Whose {
    /// Where the person's rows are kept.
    places: Range<usize>,
    seed: u64,
    /// The row's number among the person's own.
    row: u64,
}

/// The rows that one table keeps, each at a place of its person.
struct Drawn {
    ranked: Vec<u64>,
    /// Columns that the table sums.
    columns: Vec<usize>,
    /// Their numbers, row by row; NaN is a missing one.
    numbers: Vec<f64>,
}

impl Draw {
    /// Of each person up to `most` rows, in tables that sum these columns.
    pub(super) fn new(most: u32, summed: impl Iterator<Item = Vec<usize>>) -> Self {
        let tables =
            summed.map(|columns| Drawn { ranked: Vec::new(), columns, numbers: Vec::new() });
        let most = most.max(1) as usize;
        Self { most, persons: Vec::new(), places: 0, tables: tables.collect() }
    }

    /// Brings what is kept of some persons into the cache: in so short a loop the processor waits for many at once.
    pub(super) fn prefetch(&self, persons: &[Who]) {
        for Drawn { ranked, columns, numbers } in &self.tables {
            for own in persons.iter().filter_map(|who| self.persons.get(who.number as usize)) {
                let first = usize::from_ne_bytes(own.first);
                let kept = (ranked.get(first), numbers.get(first * columns.len()));
                std::hint::black_box((kept.0.copied(), kept.1.copied()));
            }
        }
    }

    /// The person of the next row, with room for it.
    pub(super) fn person(&mut self, Who { number, seed, .. }: Who) -> Whose {
        let most = self.most;
        // Twice as much each time, whether rows match or not.
        let room = |rows: u32| match rows as usize {
            0 => 0,
            rows => rows.min(most).next_power_of_two().min(most),
        };
        self.persons.resize(self.persons.len().max(number as usize + 1), Own::default());
        let Some(own) = self.persons.get_mut(number as usize) else {
            return Whose { places: 0..0, seed, row: 0 };
        };
        let before = room(own.rows);
        own.rows = own.rows.saturating_add(1);
        let (mut first, now) = (usize::from_ne_bytes(own.first), room(own.rows));
        if now > before {
            let old = first..first + before;
            // Where a table is sorted by persons, nobody has to move.
            if old.end != self.places {
                first = self.places;
            }
            self.places = first + now;
            own.first = first.to_ne_bytes();
            self.tables.iter_mut().for_each(|table| table.grow(old.clone(), first, self.places));
        }
        Whose { places: first..first + now, seed, row: u64::from(own.rows) }
    }

    /// Shows one of a person's rows to a table.
    pub(super) fn take(&mut self, whose: &Whose, matching: Matching, row: &[CellValue]) {
        let Matching { table, cell, once, holds } = matching;
        let drawn = mixed(whose.seed, if once { cell as u64 } else { whose.row }) >> 1;
        let rank = if holds { drawn & !CELLS } else { LAST };
        if let Some(table) = self.tables.get_mut(table) {
            table.take(whose.places.clone(), rank | cell as u64, row);
        }
    }

    /// Adds the rows that count.
    pub(super) fn add_to(self, sums: &mut Sums<'_>, rng: &mut dyn CryptoRng) {
        for (table, Drawn { ranked, columns, numbers }) in self.tables.into_iter().enumerate() {
            let mut row = vec![CellValue::Missing; columns.last().map_or(0, |last| last + 1)];
            let mut numbers = numbers.into_iter();
            for ranked in ranked {
                for (column, number) in columns.iter().zip(&mut numbers) {
                    if let Some(cell) = row.get_mut(*column) {
                        let is_missing = number.is_nan();
                        *cell =
                            if is_missing { CellValue::Missing } else { CellValue::Number(number) };
                    }
                }
                let cell = (ranked & CELLS) as usize;
                sums.put((table, cell), &row, ranked < LAST, rng);
            }
        }
    }
}

impl Drawn {
    /// Makes room up to a place, and moves a person's rows to `first`.
    fn grow(&mut self, old: Range<usize>, first: usize, end: usize) {
        let columns = self.columns.len();
        self.ranked.resize(end, FREE);
        self.numbers.resize(end * columns, f64::NAN);
        if old.start != first {
            let numbers = old.start * columns..old.end * columns;
            numbers.zip(first * columns..).for_each(|(from, to)| self.numbers.swap(from, to));
            old.zip(first..).for_each(|(from, to)| self.ranked.swap(from, to));
        }
    }

    /// Keeps a row if its rank is lower than the highest one at these places, and gives up the row there.
    fn take(&mut self, places: Range<usize>, ranked: u64, row: &[CellValue]) {
        let first = places.start;
        let Some(kept) = self.ranked.get_mut(places) else { return };
        let is_there = kept.iter().fold(false, |any, kept| any | (*kept == ranked));
        let highest = |(at, highest): (usize, u64), (other, kept): (usize, &u64)| {
            if *kept >= highest { (other, *kept) } else { (at, highest) }
        };
        let (at, highest) = kept.iter().enumerate().fold((0, 0), highest);
        let takes = !is_there & (ranked < highest);
        // Written in any case, so that it takes as long.
        if let Some(kept) = kept.get_mut(at) {
            *kept = if takes { ranked } else { highest };
        }
        let numbers = self.numbers.iter_mut().skip((first + at) * self.columns.len());
        for (kept, column) in numbers.zip(&self.columns) {
            let number = match row.get(*column) {
                None | Some(CellValue::Missing) => f64::NAN,
                Some(CellValue::Number(number)) => *number,
                // Of texts it is counted whether they are there.
                Some(CellValue::Listed(_) | CellValue::Other) => 0.0,
            };
            *kept = if takes { number } else { *kept };
        }
    }
}

/// A number that looks drawn and follows from two others (the steps of splitmix64).
pub(super) fn mixed(seed: u64, number: u64) -> u64 {
    let z = (seed ^ number).wrapping_add(0x9e37_79b9_7f4a_7c15);
    let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
