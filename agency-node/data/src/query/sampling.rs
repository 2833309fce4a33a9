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
use tributary_job::query::QuerySpec;

use super::account::{Counts, FilterCause, SqlAccount};
use super::cell_value::CellValue;
use super::persons::{CELL_BITS, PersonRow};
use super::sums::{RowMatch, Sums};
use crate::person_sample::{rank, splitmix};
use crate::prefetch::prefetch;

/// Number of persons whose slots are prefetched together for the row account.
const PREFETCHED_PERSONS: usize = 128;

/// The bits of a ranked entry that hold its result cell. The higher bits hold its rank.
const CELL_MASK: u64 = (1 << CELL_BITS) - 1;

/// The rank of non-matching rows, which is higher than that of any matching row.
const UNMATCHED_RANK: u64 = !CELL_MASK;

/// Every word of an unused slot. As a number, it is NaN.
const EMPTY: u64 = u64::MAX;

/// The rows currently sampled for each person.
pub(super) struct RowSampler {
    max_rows: usize,
    /// The state of each person, by person index.
    persons: Vec<PersonState>,
    /// If there are several tables, each person's number of matching rows in each of them.
    matches_by_table: Vec<u32>,
    /// If a row can fail the condition for several causes, the greatest cause among each person's rows.
    filter_causes: Option<Vec<FilterCause>>,
    /// The index of the person who stands for rows without an identifier.
    placeholder: Option<usize>,
    /// Number of slots allocated in each table.
    slot_count: usize,
    tables: Vec<TableSample>,
}

#[derive(Clone, Copy, Default)]
struct PersonState {
    first_slot: usize,
    /// Number of the person's rows read so far, whether sampled or not.
    rows: u32,
    /// Number of those that match at least one table.
    selected: u32,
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

/// The sampled rows of one table of sums, each in a slot of its person.
struct TableSample {
    /// The slots, each in consecutive words so that it costs one cache miss: the row's rank and result cell, packed as
    /// `CELL_MASK` describes; its values in `columns`, with NaN for missing ones; its changes, if the table has `checks`;
    /// and the person's number of rows in the cell, if the table `counts_persons`.
    words: Vec<u64>,
    /// Number of words in a slot.
    width: usize,
    /// Columns that the table sums.
    columns: Vec<usize>,
    /// The changes that the table can make to a row.
    checks: u64,
    counts_persons: bool,
}

/// A sampled row or, in a table that counts persons, all rows of the person in a sampled cell.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Sampled {
    is_cell: bool,
    rank: u64,
    rows: u64,
    changes: u64,
}

impl RowSampler {
    /// Creates a sampler for up to `max_rows` rows per person.
    pub(super) fn new(max_rows: u32, spec: &QuerySpec, sums: &Sums<'_>) -> Self {
        let tables = sums.summed_columns().zip(&spec.tables).enumerate();
        let tables = tables.map(|(table, (columns, tally))| {
            let (checks, counts_persons) = (sums.account.checks_of(table), tally.persons);
            let width = 1 + columns.len() + usize::from(checks != 0) + usize::from(counts_persons);
            TableSample { words: Vec::new(), width, columns, checks, counts_persons }
        });
        Self {
            max_rows: max_rows.max(1) as usize,
            persons: Vec::new(),
            matches_by_table: Vec::new(),
            filter_causes: sums.account.counts.has_doubts().then(Vec::new),
            placeholder: None,
            slot_count: 0,
            tables: tables.collect(),
        }
    }

    /// Prefetches the state and the slots of the persons with these numbers.
    pub(super) fn prefetch(&self, numbers: impl Iterator<Item = usize> + Clone) {
        let Some(last) = self.persons.len().checked_sub(1) else { return };
        prefetch(&self.persons, numbers.clone(), |state| state.rows.into());
        let counts = numbers.clone().map(|number| number * self.tables.len());
        prefetch(&self.matches_by_table, counts, |count| (*count).into());
        // Any other person's state will do for a new person, and avoids an unpredictable branch.
        let states = numbers.filter_map(|number| self.persons.get(number.min(last)));
        for TableSample { words, width, .. } in &self.tables {
            prefetch(words, states.clone().map(|state| state.first_slot * width), |word| *word);
            let ends = states.clone().map(|state| {
                let end = state.first_slot + capacity(state.rows, self.max_rows);
                (end * width).saturating_sub(1)
            });
            prefetch(words, ends, |word| *word);
        }
    }

    /// Ranks a person's next row in each table, and keeps it where its rank is among that person's lowest so far.
    #[inline]
    pub(super) fn offer(
        &mut self,
        row: PersonRow<'_>,
        matches: impl Iterator<Item = RowMatch>,
        counts: &mut Counts,
    ) {
        let (person, table_count) = (row.person.number as usize, self.tables.len());
        if !row.person.is_identified {
            self.placeholder = Some(person);
        }
        let state = self.register_row(person);
        let slots = state.first_slot..state.first_slot + capacity(state.rows, self.max_rows);
        let mut is_selected = false;
        for RowMatch { table, cell, once_per_person, holds } in matches {
            let ordinal = if once_per_person { cell as u64 } else { u64::from(state.rows) };
            // Clearing the top bit keeps the rank of every matching row below `UNMATCHED_RANK`.
            let random_bits = rank(row.person.seed, ordinal) >> 1;
            let rank = if holds { random_bits & !CELL_MASK } else { UNMATCHED_RANK };
            if let Some(table) = self.tables.get_mut(table) {
                table.offer(slots.clone(), rank | cell as u64, &row);
            }
            if let Some(count) = self.matches_by_table.get_mut(person * table_count + table) {
                *count = count.saturating_add(u32::from(holds));
            }
            is_selected |= holds;
        }
        if let Some(state) = self.persons.get_mut(person) {
            state.selected = state.selected.saturating_add(u32::from(is_selected));
        }
        let cause = counts.filter_cause(row.changes);
        counts.filter(cause, u64::from(row.person.is_identified & !is_selected), 0);
        if let Some(greatest) = self.filter_causes.as_mut().and_then(|all| all.get_mut(person)) {
            *greatest = cause.max(*greatest);
        }
    }

    /// Adds the sampled rows to the sums, and all rows to the account.
    pub(super) fn add_to(self, sums: &mut Sums<'_>, rng: &mut dyn CryptoRng) {
        let mut sampled = Vec::new();
        for first in (0..self.persons.len()).step_by(PREFETCHED_PERSONS) {
            let persons = first..self.persons.len().min(first + PREFETCHED_PERSONS);
            self.prefetch(persons.clone());
            for person in persons.filter(|person| Some(*person) != self.placeholder) {
                self.account_for(person, &mut sampled, &mut sums.account);
            }
        }
        for (table, TableSample { words, width, columns, counts_persons, .. }) in
            self.tables.iter().enumerate()
        {
            let mut row = vec![CellValue::Missing; columns.last().map_or(0, |last| last + 1)];
            // Unused slots are skipped, except where their number depends on how many rows match.
            let slots = words.chunks_exact(*width).filter_map(<[u64]>::split_first);
            for (ranked, numbers) in
                slots.filter(|(ranked, _)| *counts_persons || **ranked != EMPTY)
            {
                for (column, bits) in columns.iter().zip(numbers) {
                    if let Some(cell) = row.get_mut(*column) {
                        let number = f64::from_bits(*bits);
                        *cell = if number.is_nan() {
                            CellValue::Missing
                        } else {
                            CellValue::Number(number)
                        };
                    }
                }
                let cell = (ranked & CELL_MASK) as usize;
                sums.add_to_cell((table, cell), &row, *ranked < UNMATCHED_RANK, rng);
            }
        }
    }

    /// Registers the next row of a person, allocates more slots if needed, and returns the person's new state.
    #[inline]
    fn register_row(&mut self, person: usize) -> PersonState {
        if person >= self.persons.len() {
            self.persons.resize(person + 1, PersonState::default());
            self.filter_causes
                .iter_mut()
                .for_each(|all| all.resize(person + 1, FilterCause::default()));
            if self.tables.len() > 1 {
                self.matches_by_table.resize((person + 1) * self.tables.len(), 0);
            }
        }
        let Some(state) = self.persons.get_mut(person) else { return PersonState::default() };
        let old = state.first_slot..state.first_slot + capacity(state.rows, self.max_rows);
        state.rows = state.rows.saturating_add(1);
        let new_capacity = capacity(state.rows, self.max_rows);
        if new_capacity > old.len() {
            // The slots move to the end of the storage unless they are already there. If the dataset is sorted by
            // person, they therefore grow in place.
            if old.end != self.slot_count {
                state.first_slot = self.slot_count;
            }
            self.slot_count = state.first_slot + new_capacity;
            for table in &mut self.tables {
                table.grow(old.clone(), state.first_slot, self.slot_count);
            }
        }
        *state
    }

    /// Counts a person's rows. The limit has left out as many as the table that lost the most.
    fn account_for(&self, person: usize, sampled: &mut Vec<Sampled>, account: &mut SqlAccount) {
        let Some(state) = self.persons.get(person) else { return };
        let slots = state.first_slot..state.first_slot + capacity(state.rows, self.max_rows);
        let (selected, mut dropped) = (u64::from(state.selected), 0);
        sampled.clear();
        for (index, table) in self.tables.iter().enumerate() {
            let first = sampled.len();
            sampled.extend(table.sampled(slots.clone()));
            let kept = sampled.iter().skip(first).map(|one| one.rows).sum();
            let matches = self.matches_by_table.get(person * self.tables.len() + index);
            let matches = matches.map_or(selected, |count| u64::from(*count));
            dropped = dropped.max(matches.saturating_sub(kept));
        }
        // A row has the same rank in all tables.
        sampled.sort_unstable();
        sampled.dedup_by(|later, first| {
            let is_same = (later.is_cell, later.rank) == (first.is_cell, first.rank);
            first.changes |= later.changes * u64::from(is_same);
            is_same
        });
        let random = sampled.first().map_or(0, |first| splitmix(first.rank, 0));
        let (mut shares, mut used) = (account.counts.shares(selected, random), selected - dropped);
        for Sampled { rows, changes, .. } in sampled.iter() {
            let rows = used.min(*rows);
            account.keep(rows, *changes, &mut shares);
            used -= rows;
        }
        account.keep(used, 0, &mut shares);
        account.counts.limit(dropped, &mut shares);
        let cause = self.filter_causes.as_ref().and_then(|all| all.get(person));
        account.counts.filter(cause.copied().unwrap_or_default(), 0, u64::from(selected == 0));
    }
}

impl TableSample {
    /// Extends the storage to `end` slots, and moves a person's rows from the slots `old` to the slots that start at
    /// `first`.
    fn grow(&mut self, old: Range<usize>, first: usize, end: usize) {
        self.words.resize(end * self.width, EMPTY);
        if old.start != first {
            let words = old.start * self.width..old.end * self.width;
            words.zip(first * self.width..).for_each(|(from, to)| self.words.swap(from, to));
        }
    }

    /// Replaces the row with the largest rank in these slots if the new row has a smaller rank. In a table that counts
    /// persons, a row joins the slot of its cell, if there is one.
    #[inline]
    fn offer(&mut self, slots: Range<usize>, ranked: u64, row: &PersonRow<'_>) {
        let width = self.width;
        let Some(words) = self.words.get_mut(slots.start * width..slots.end * width) else {
            return;
        };
        let may_join = self.counts_persons & (ranked < UNMATCHED_RANK);
        let (mut at, mut highest, mut joins) = (0, 0, false);
        for (index, stored) in words.iter().enumerate().step_by(width) {
            let is_own_cell = may_join & (*stored == ranked);
            let is_better = !joins & (is_own_cell | (*stored >= highest));
            (at, highest) = if is_better { (index, *stored) } else { (at, highest) };
            joins |= is_own_cell;
        }
        let replaces = ranked < highest;
        let mut slot = words.iter_mut().skip(at);
        // Write unconditionally, so that timing does not depend on whether the new row replaces the stored one.
        let mut write = |new: u64, join: fn(u64, u64) -> u64| {
            if let Some(stored) = slot.next() {
                let kept = if joins { join(*stored, new) } else { *stored };
                *stored = if replaces { new } else { kept };
            }
        };
        write(ranked, |stored, _| stored);
        for column in &self.columns {
            let number = match row.cells.get(*column) {
                None | Some(CellValue::Missing) => f64::NAN,
                Some(CellValue::Number(number)) => *number,
                // For a text, the sums depend only on whether it is missing, so any number other than NaN can represent
                // it.
                Some(CellValue::Listed(_) | CellValue::Other) => 0.0,
            };
            write(number.to_bits(), |stored, _| stored);
        }
        if self.checks != 0 {
            write(row.changes & self.checks, |stored, new| stored | new);
        }
        if self.counts_persons {
            write(1, u64::saturating_add);
        }
    }

    /// Iterates over the matching rows in these slots.
    fn sampled(&self, slots: Range<usize>) -> impl Iterator<Item = Sampled> {
        let words = self.words.get(slots.start * self.width..slots.end * self.width);
        words.unwrap_or_default().chunks_exact(self.width).filter_map(|slot| {
            let ranked = slot.first().filter(|ranked| **ranked < UNMATCHED_RANK)?;
            let changes = slot.get(1 + self.columns.len()).filter(|_| self.checks != 0);
            Some(Sampled {
                is_cell: self.counts_persons,
                rank: ranked >> CELL_BITS,
                rows: slot.last().copied().filter(|_| self.counts_persons).unwrap_or(1),
                changes: changes.copied().unwrap_or(0),
            })
        })
    }
}

/// Returns the number of slots of a person with this many rows. It doubles as their rows arrive, whether or not the
/// rows match, so memory use does not reveal how many match.
#[inline]
fn capacity(rows: u32, max_rows: usize) -> usize {
    match rows as usize {
        0 => 0,
        rows => rows.min(max_rows).next_power_of_two().min(max_rows),
    }
}
