//! Contribution bounding: samples a limited number of rows per person in a single pass.
//!
//! Each row gets a rank in each table of sums (a set of aggregates that share a filter), and among a person's rows that
//! match the table's filter, those with the lowest ranks are kept. The rank is derived from the person's identifier,
//! the row's ordinal among that person's rows, and a random key that is drawn anew for each scan of the dataset. When
//! distinct persons are counted, the row's result cell (the place in the table of sums to which the row is added)
//! replaces the ordinal, so that all rows in one cell count as one. Without knowledge of the key, ranks are independent
//! of each other and of the rows' content. Every subset of rows (or cells) of the allowed size is therefore equally
//! likely, regardless of position in the dataset.
//!
//! **Adding a person does not affect any other person.** Neither the key nor a rank depends on other persons' rows,
//! their number, or a row's position in the dataset. So for every key, not only on average, the sums with and without a
//! person differ by that person's own rows, at most `max_rows` in each table of sums.
//! [`QuerySpec::norm`](tributary_job::query::QuerySpec::norm) relies on this. Privacy does not depend on the key being
//! secret.
//!
//! Because a later row of the same person may still replace a sampled row, each sampled row's result cell and summed
//! values are buffered, and added to the sums at the end. A non-matching row also occupies a buffer slot until a
//! matching row replaces it. If it is never replaced, it adds zeros. Neither memory nor time therefore reveals how many
//! rows match.

use std::ops::Range;

use rand_core::CryptoRng;

use super::cells::CellValue;
use super::persons::CELL_BITS;
use super::sums::{RowMatch, Sums};

/// The bits of a ranked entry that hold its result cell. The higher bits hold its rank.
const CELL_MASK: u64 = (1 << CELL_BITS) - 1;

/// The rank of non-matching rows, which is higher than that of any matching row.
const UNMATCHED_RANK: u64 = !CELL_MASK;

/// The marker of an unused slot.
const EMPTY_SLOT: u64 = u64::MAX;

/// The rows currently sampled for each person.
pub(super) struct RowSampler {
    max_rows: usize,
    /// The state of each person, by person index.
    persons: Vec<PersonState>,
    /// Number of slots allocated in each table.
    slot_count: usize,
    tables: Vec<TableSample>,
}

/// A person's first buffer slot and the number of their rows read so far, whether sampled or not. The slot index is
/// stored as bytes to avoid padding, which matters with millions of persons.
#[derive(Clone, Default)]
struct PersonState {
    first_slot: [u8; size_of::<usize>()],
    rows: u32,
}

/// A reference to a person within one scan.
#[derive(Clone, Copy)]
pub(super) struct PersonRef {
    /// The person's index, in order of first appearance.
    pub(super) number: u32,
    /// False for rows without an identifier. They are processed as one person but contribute nothing.
    pub(super) is_identified: bool,
    /// The seed of the person's row ranks. It is derived from the identifier and the sampling key, never from the
    /// person's index, which depends on other persons.
    pub(super) seed: u64,
}

/// The slots and ranking inputs for one row of a person.
pub(super) struct PersonRow {
    /// The slots that hold the person's sampled rows.
    slots: Range<usize>,
    seed: u64,
    /// The row's ordinal among the person's rows.
    row: u64,
}

/// The sampled rows of one table of sums, each in a slot of its person.
struct TableSample {
    /// One entry per slot: the row's rank and result cell, packed as `CELL_MASK` describes.
    ranked_entries: Vec<u64>,
    /// Columns that the table sums.
    columns: Vec<usize>,
    /// The sampled rows' values in `columns`, row major. NaN means missing.
    numbers: Vec<f64>,
}

impl RowSampler {
    /// Creates a sampler for up to `max_rows` rows per person. `summed` gives the columns that each table sums.
    pub(super) fn new(max_rows: u32, summed: impl Iterator<Item = Vec<usize>>) -> Self {
        let tables = summed.map(|columns| TableSample {
            ranked_entries: Vec::new(),
            columns,
            numbers: Vec::new(),
        });
        let max_rows = max_rows.max(1) as usize;
        Self { max_rows, persons: Vec::new(), slot_count: 0, tables: tables.collect() }
    }

    /// Prefetches these persons' slots. The loop is short enough for the processor to overlap many cache misses.
    pub(super) fn prefetch(&self, persons: &[PersonRef]) {
        for TableSample { ranked_entries: ranked, columns, numbers } in &self.tables {
            for state in
                persons.iter().filter_map(|person| self.persons.get(person.number as usize))
            {
                let first = usize::from_ne_bytes(state.first_slot);
                let stored = (ranked.get(first), numbers.get(first * columns.len()));
                std::hint::black_box((stored.0.copied(), stored.1.copied()));
            }
        }
    }

    /// Registers the next row of a person and allocates more slots if needed.
    pub(super) fn register_row(&mut self, PersonRef { number, seed, .. }: PersonRef) -> PersonRow {
        let max_rows = self.max_rows;
        // A person's number of slots doubles as their rows arrive, whether or not the rows match, so memory use does
        // not reveal how many match.
        let capacity = |rows: u32| match rows as usize {
            0 => 0,
            rows => rows.min(max_rows).next_power_of_two().min(max_rows),
        };
        self.persons.resize(self.persons.len().max(number as usize + 1), PersonState::default());
        let Some(state) = self.persons.get_mut(number as usize) else {
            return PersonRow { slots: 0..0, seed, row: 0 };
        };
        let old_capacity = capacity(state.rows);
        state.rows = state.rows.saturating_add(1);
        let (mut first, new_capacity) =
            (usize::from_ne_bytes(state.first_slot), capacity(state.rows));
        if new_capacity > old_capacity {
            let old = first..first + old_capacity;
            // The slots move to the end of the storage unless they are already there. If the dataset is sorted by
            // person, they therefore grow in place.
            if old.end != self.slot_count {
                first = self.slot_count;
            }
            self.slot_count = first + new_capacity;
            state.first_slot = first.to_ne_bytes();
            self.tables
                .iter_mut()
                .for_each(|table| table.grow(old.clone(), first, self.slot_count));
        }
        PersonRow { slots: first..first + new_capacity, seed, row: u64::from(state.rows) }
    }

    /// Ranks one of a person's rows, and keeps it in the table's sample if its rank is among that person's lowest so
    /// far.
    pub(super) fn offer(&mut self, person_row: &PersonRow, row_match: RowMatch, row: &[CellValue]) {
        let RowMatch { table, cell, once_per_person, holds } = row_match;
        // Clearing the top bit keeps the rank of every matching row below `UNMATCHED_RANK`.
        let random_bits =
            splitmix(person_row.seed, if once_per_person { cell as u64 } else { person_row.row })
                >> 1;
        let rank = if holds { random_bits & !CELL_MASK } else { UNMATCHED_RANK };
        if let Some(table) = self.tables.get_mut(table) {
            table.offer(person_row.slots.clone(), rank | cell as u64, row);
        }
    }

    /// Adds the sampled rows to the sums.
    pub(super) fn add_to(self, sums: &mut Sums<'_>, rng: &mut dyn CryptoRng) {
        for (table, TableSample { ranked_entries: ranked, columns, numbers }) in
            self.tables.into_iter().enumerate()
        {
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
                let cell = (ranked & CELL_MASK) as usize;
                sums.add_to_cell((table, cell), &row, ranked < UNMATCHED_RANK, rng);
            }
        }
    }
}

impl TableSample {
    /// Extends the storage to `end` slots, and moves a person's rows from the slots `old` to the slots that start at
    /// `first`.
    fn grow(&mut self, old: Range<usize>, first: usize, end: usize) {
        let columns = self.columns.len();
        self.ranked_entries.resize(end, EMPTY_SLOT);
        self.numbers.resize(end * columns, f64::NAN);
        if old.start != first {
            let numbers = old.start * columns..old.end * columns;
            numbers.zip(first * columns..).for_each(|(from, to)| self.numbers.swap(from, to));
            old.zip(first..).for_each(|(from, to)| self.ranked_entries.swap(from, to));
        }
    }

    /// Replaces the row with the largest rank in these slots if the new row has a smaller rank and is not already
    /// present.
    fn offer(&mut self, slots: Range<usize>, ranked: u64, row: &[CellValue]) {
        let first = slots.start;
        let Some(stored) = self.ranked_entries.get_mut(slots) else { return };
        let is_present = stored.iter().fold(false, |any, stored| any | (*stored == ranked));
        let highest = |(at, highest): (usize, u64), (other, stored): (usize, &u64)| {
            if *stored >= highest { (other, *stored) } else { (at, highest) }
        };
        let (at, highest) = stored.iter().enumerate().fold((0, 0), highest);
        let replaces = !is_present & (ranked < highest);
        // Write unconditionally, so that timing does not depend on whether the new row replaces the stored one.
        if let Some(stored) = stored.get_mut(at) {
            *stored = if replaces { ranked } else { highest };
        }
        let numbers = self.numbers.iter_mut().skip((first + at) * self.columns.len());
        for (stored, column) in numbers.zip(&self.columns) {
            let number = match row.get(*column) {
                None | Some(CellValue::Missing) => f64::NAN,
                Some(CellValue::Number(number)) => *number,
                // For a text, the sums depend only on whether it is missing, so any number other than NaN can represent
                // it.
                Some(CellValue::Listed(_) | CellValue::Other) => 0.0,
            };
            *stored = if replaces { number } else { *stored };
        }
    }
}

/// Mixes two numbers into a pseudorandom one with the steps of splitmix64.
pub(super) fn splitmix(seed: u64, number: u64) -> u64 {
    let z = (seed ^ number).wrapping_add(0x9e37_79b9_7f4a_7c15);
    let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
