//! Grouping of records by person.
//!
//! While a table is read, persons are distinguished by the exact text of their identifier. Only indices stay in memory
//! afterwards. The grouping is independent of features and labels, and must never be sent or logged.

use std::collections::HashMap;

use aws_lc_rs::digest::{SHA256, digest};
use tributary_job::spec::MAX_RECORDS_PER_PERSON;

use crate::dataset::chunked::ChunkedRows;

/// The records of each person, grouped. Persons are numbered in the order of their first record.
pub struct Persons {
    /// Indices into the retained records, grouped by person and in file order within each group.
    rows: Vec<u32>,
    /// The offset of each person's records in `rows`, followed by the length of `rows`.
    starts: Vec<u32>,
}

impl Persons {
    /// Number of persons.
    pub fn len(&self) -> usize {
        self.starts.len() - 1
    }

    /// Whether there are no persons.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns a person's records in file order: at least one, and at most the limit on records per person.
    ///
    /// # Panics
    /// If there is no such person (which would be a bug, because person indices come from this process's own sampler).
    pub fn rows_of(&self, person: u32) -> &[u32] {
        let person = person as usize;
        &self.rows[self.starts[person] as usize..self.starts[person + 1] as usize]
    }
}

impl std::fmt::Debug for Persons {
    /// Prints no fields, because even the number of persons is private.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Persons { .. }")
    }
}

/// Size in bytes of a person's key.
const KEY_BYTES: usize = 20;

/// A fixed-size key for a person identifier: the length and the text itself if it fits, and otherwise a SHA-256 prefix
/// that is long enough to be collision resistant.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct PersonKey([u8; KEY_BYTES]);

impl PersonKey {
    pub(crate) fn new(text: &[u8]) -> Self {
        let mut key_bytes = [0; KEY_BYTES];
        let [length, rest @ ..] = &mut key_bytes;
        match rest.get_mut(..text.len()) {
            Some(inline_bytes) => {
                inline_bytes.copy_from_slice(text);
                *length = text.len() as u8;
            }
            None => {
                let hash = digest(&SHA256, text);
                rest.iter_mut().zip(hash.as_ref()).for_each(|(to, from)| *to = *from);
                *length = u8::MAX;
            }
        }
        Self(key_bytes)
    }

    /// Returns the key as 64-bit words.
    pub(crate) fn words(&self) -> impl Iterator<Item = u64> {
        let to_word =
            |bytes: &[u8]| bytes.iter().fold(0, |all, byte| (all << 8) | u64::from(*byte));
        self.0.chunks(8).map(to_word)
    }
}

/// Incrementally groups rows by person.
pub(crate) struct Grouping {
    max_records: u32,
    indices: HashMap<PersonKey, u32>,
    /// The person index of each retained record.
    record_persons: ChunkedRows<u32>,
    /// The number of retained records of each person.
    counts: Vec<u32>,
}

impl Grouping {
    /// Creates a grouping that keeps at most `max_records` records per person.
    pub(crate) fn new(max_records: u32) -> Self {
        Self {
            max_records,
            indices: HashMap::new(),
            record_persons: ChunkedRows::new(1),
            counts: Vec::new(),
        }
    }

    /// Registers the next row, whose person identifier is `cell`, and returns whether it is kept. The decision depends
    /// only on the same person's earlier rows.
    pub(crate) fn admit(&mut self, cell: &[u8]) -> bool {
        let next = self.counts.len() as u32;
        let person = *self.indices.entry(PersonKey::new(cell)).or_insert(next);
        if person == next {
            self.counts.push(0);
        }
        let count = &mut self.counts[person as usize];
        if *count >= self.max_records {
            return false;
        }
        *count += 1;
        self.record_persons.push([person]);
        true
    }

    /// Builds the groups after the last row.
    pub(crate) fn finish(self) -> Persons {
        let Self {
            indices: person_indices,
            record_persons: person_of_record,
            counts: mut remaining,
            ..
        } = self;
        // Free the largest structure before allocating more.
        drop(person_indices);
        let mut starts = Vec::with_capacity(remaining.len() + 1);
        let mut next = 0;
        starts.push(next);
        for count in &remaining {
            next += count;
            starts.push(next);
        }
        let mut rows = vec![0; person_of_record.count()];
        for (record, person) in (0..).zip(person_of_record.values()) {
            let person = person as usize;
            rows[(starts[person + 1] - remaining[person]) as usize] = record;
            remaining[person] -= 1;
        }
        Persons { rows, starts }
    }
}

/// Incrementally groups token windows by source text. The windows of one text are consecutive.
#[derive(Default)]
pub(crate) struct WindowGrouping {
    rows: Vec<u32>,
    starts: Vec<u32>,
}

impl WindowGrouping {
    /// Adds a window. `continues_text` is true if it belongs to the same text as the previous window.
    pub(crate) fn push(&mut self, row: u32, continues_text: bool) {
        if !continues_text || self.starts.is_empty() {
            self.starts.push(self.rows.len() as u32);
        }
        let start = self.starts.last().copied().unwrap_or_default() as usize;
        if self.rows.len() - start < MAX_RECORDS_PER_PERSON as usize {
            self.rows.push(row);
        }
    }

    /// Builds the groups after the last window. Each text counts as one person in the result.
    pub(crate) fn finish(mut self) -> Persons {
        self.starts.push(self.rows.len() as u32);
        Persons { rows: self.rows, starts: self.starts }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn records_are_grouped_in_file_order_and_capped() {
        let mut grouping = Grouping::new(2);
        let kept: Vec<bool> = ["b", "a", "b", "B", "b", "a", "a"]
            .iter()
            .map(|cell| grouping.admit(cell.as_bytes()))
            .collect();
        assert_eq!(kept, [true, true, true, true, false, true, false]);
        let persons = grouping.finish();
        let all: Vec<&[u32]> = (0..persons.len() as u32).map(|i| persons.rows_of(i)).collect();
        assert_eq!(all, [&[0, 2][..], &[1, 4], &[3]]);
        assert_eq!(format!("{persons:?}"), "Persons { .. }");
        assert!(Grouping::new(3).finish().is_empty());
    }

    #[test]
    fn identifiers_of_any_length_are_distinguished() {
        let long = "a name that is longer than what is kept of it";
        let mut names: Vec<String> = (0..long.len()).map(|end| long[..end].to_owned()).collect();
        names.extend(["a\0".into(), "a\0\0".into(), format!("{long}."), format!("{long},")]);
        let mut grouping = Grouping::new(9);
        for _ in 0..2 {
            assert!(names.iter().all(|name| grouping.admit(name.as_bytes())));
        }
        let persons = grouping.finish();
        assert_eq!(persons.len(), names.len());
        let person_count = names.len() as u32;
        assert!((0..person_count).all(|i| persons.rows_of(i) == [i, i + person_count]));
    }

    #[test]
    fn max_records_per_person_fit_in_a_microbatch() {
        let max_records = MAX_RECORDS_PER_PERSON as usize;
        assert!(max_records <= crate::sums::MICROBATCH);
    }

    #[test]
    fn window_grouping_keeps_only_the_first_windows_of_a_text() {
        let mut texts = WindowGrouping::default();
        // Window 0 is one text. Windows 1 to 299 form a second text, which exceeds `MAX_RECORDS_PER_PERSON`.
        for row in 0..300 {
            texts.push(row, row > 1);
        }
        let texts = texts.finish();
        assert_eq!((texts.len(), texts.rows_of(0)), (2, &[0][..]));
        assert_eq!(texts.rows_of(1), (1..=MAX_RECORDS_PER_PERSON).collect::<Vec<_>>());
        assert!(WindowGrouping::default().finish().is_empty());
    }

    proptest! {
        #[test]
        fn a_persons_retained_rows_are_independent_of_other_persons(cells in
            proptest::collection::vec(0u8..5, 0..60), other in 0u8..5) {
            let run = |cells: &[u8]| {
                let mut grouping = Grouping::new(3);
                cells.iter().map(|c| grouping.admit(&[*c])).collect::<Vec<_>>()
            };
            let rest: Vec<u8> = cells.iter().copied().filter(|c| *c != other).collect();
            let all = run(&cells).into_iter().zip(&cells).filter(|(_, c)| **c != other);
            prop_assert_eq!(all.map(|(kept, _)| kept).collect::<Vec<_>>(), run(&rest));
        }
    }
}
