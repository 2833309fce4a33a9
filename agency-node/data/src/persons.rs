//! Grouping of records by person.
//!
//! While a table is read, persons are distinguished by [their identifier](crate::identifier). Only indices and hashes stay in
//! memory afterwards. The grouping is independent of features and labels, and must never be sent or logged.

use std::borrow::Cow;
use std::collections::HashMap;
use std::ops::Range;

use tributary_job::spec::DataSpec;

use crate::chunked::ChunkedRows;
use crate::holdout::Spellings;
use crate::identifier::{IdentifierRule, PersonKey};
use crate::person_sample::{
    MAX_ROWS, move_fixed_sample_to_front, move_sample_to_front, replaced_position,
};

/// The records of each person, grouped. Persons are numbered in the order of their first record.
pub struct Persons {
    /// Indices into the retained records, grouped by person. A group is in file order unless it is sampled.
    rows: Vec<u32>,
    /// The offset of each person's records in `rows`, followed by the length of `rows`.
    starts: Vec<u32>,
    /// The number of records that a training round draws from a person who has more, at most `MAX_ROWS`. It is `None`
    /// without a row account, when a long text contributes its first `MAX_ROWS` windows instead.
    sample_size: Option<usize>,
    pub(crate) spellings: Spellings,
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

    /// Returns the number of persons whose rows write the identifier in several ways.
    pub fn count_respelled(&self) -> usize {
        self.spellings.count_respelled()
    }

    /// Returns all of a person's records, of which there is at least one.
    ///
    /// # Panics
    /// If there is no such person (which would be a bug, because person indices come from this process's own sampler).
    pub fn all_rows_of(&self, person: u32) -> &[u32] {
        &self.rows[self.range_of(person)]
    }

    /// Returns a person's records, or a fixed sample of `MAX_RECORDS_PER_PERSON` of them if there are more.
    ///
    /// # Panics
    /// As [`Persons::all_rows_of`].
    pub fn rows_of(&self, person: u32) -> &[u32] {
        let rows = self.all_rows_of(person);
        rows.get(..MAX_ROWS).unwrap_or(rows)
    }

    /// Returns the records that a training round uses: all of a person's, or a new sample that is drawn with the uniform
    /// numbers from `random`.
    ///
    /// # Panics
    /// As [`Persons::all_rows_of`].
    pub fn draw_rows(&self, person: u32, random: impl FnMut() -> u64) -> Cow<'_, [u32]> {
        if self.sample_size.is_none_or(|size| self.range_of(person).len() <= size) {
            return Cow::Borrowed(self.rows_of(person));
        }
        Cow::Owned(self.draw_from(self.all_rows_of(person).to_vec(), random))
    }

    /// Reduces some records of one person to a random sample of at most [`Persons::max_drawn_rows`].
    pub fn draw_from(&self, mut rows: Vec<u32>, random: impl FnMut() -> u64) -> Vec<u32> {
        let size = self.max_drawn_rows();
        if rows.len() > size {
            move_sample_to_front(&mut rows, size, random);
            rows.truncate(size);
        }
        rows
    }

    /// Returns the maximum number of a person's records that a training round uses.
    pub fn max_drawn_rows(&self) -> usize {
        self.sample_size.unwrap_or(MAX_ROWS)
    }

    /// Returns the number of records above which a training round uses a random sample of a person's, if it does.
    pub(crate) fn sample_size(&self) -> Option<usize> {
        self.sample_size
    }

    /// Returns the positions of a person's records in the grouped order. For texts, these are the records' indices.
    pub(crate) fn range_of(&self, person: u32) -> Range<usize> {
        self.starts[person as usize] as usize..self.starts[person as usize + 1] as usize
    }

    /// Chooses the fixed samples, and sets the size of a training round's samples. `seed` receives one of a person's records,
    /// and must depend on no other person.
    pub(crate) fn choose_samples(&mut self, sample_size: usize, seed: impl Fn(u32) -> u32) {
        self.sample_size = Some(sample_size.clamp(1, MAX_ROWS));
        for person in 0..self.len() as u32 {
            let range = self.range_of(person);
            let rows = &mut self.rows[range];
            if rows.len() > MAX_ROWS {
                let seed = seed(rows[0]);
                move_fixed_sample_to_front(rows, seed);
            }
        }
    }
}

impl std::fmt::Debug for Persons {
    /// Prints no fields, because even the number of persons is private.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Persons { .. }")
    }
}

/// Incrementally groups rows by person, and applies the job's limit on rows per person.
pub(crate) struct Grouping {
    limit: u32,
    /// Whether a person's retained rows are a uniform sample. Without a row account, they are the first ones.
    samples: bool,
    rule: IdentifierRule,
    indices: HashMap<PersonKey, u32>,
    spellings: Spellings,
    /// The person index of each admitted record.
    record_persons: ChunkedRows<u32>,
    /// The admitted records that replace an earlier one, each with the position in its person's sample that it takes.
    replacements: Vec<(u32, u32)>,
    /// The number of rows of each person, including those beyond the limit.
    counts: Vec<u32>,
    admitted: u32,
}

/// The result of a [`Grouping`].
pub(crate) struct Groups {
    /// The retained records, numbered without the replaced ones.
    pub persons: Persons,
    /// Whether each admitted record is retained; `None` if all are.
    pub is_retained: Option<Vec<bool>>,
    /// The number of each person's rows that exceed the limit.
    pub excess: Vec<u32>,
}

impl Grouping {
    /// Creates the grouping of a job, or returns `None` if the job has no person column.
    pub(crate) fn from_spec(spec: &DataSpec, rule: IdentifierRule) -> Option<Self> {
        let limit = spec.person_limit().unwrap_or(u32::MAX);
        let (samples, spellings) = (spec.row_account, Spellings::from_spec(spec));
        spec.person_column.as_ref().map(|_| Self { samples, spellings, ..Self::new(limit, rule) })
    }

    /// Creates a grouping that keeps the first `limit` records of each person.
    pub(crate) fn new(limit: u32, rule: IdentifierRule) -> Self {
        Self {
            limit,
            samples: false,
            rule,
            indices: HashMap::new(),
            spellings: Spellings::default(),
            record_persons: ChunkedRows::new(1),
            replacements: Vec::new(),
            counts: Vec::new(),
            admitted: 0,
        }
    }

    /// Registers the next row, whose person identifier is `cell`, and returns whether it is admitted. Beyond the limit, an
    /// admitted row replaces an earlier one.
    pub(crate) fn admit(&mut self, cell: &[u8]) -> bool {
        let person = self.register(cell);
        let count = &mut self.counts[person as usize];
        *count = count.saturating_add(1);
        if *count > self.limit {
            let position = replaced_position(cell, *count, self.limit);
            let Some(position) = position.filter(|_| self.samples) else {
                return false;
            };
            self.replacements.push((self.admitted, position));
        }
        self.record_persons.push([person]);
        self.admitted += 1;
        true
    }

    /// Takes note of a spelling of an identifier, and returns the index of its person, who must get a row.
    pub(crate) fn register(&mut self, cell: &[u8]) -> u32 {
        let next = self.counts.len() as u32;
        let person = *self.indices.entry(self.rule.key(cell)).or_insert(next);
        if person == next {
            self.counts.push(0);
        }
        self.spellings.observe(person, cell);
        person
    }

    /// Returns the index of a person who has a row.
    pub(crate) fn index_of(&self, person: &PersonKey) -> Option<u32> {
        self.indices.get(person).copied()
    }

    /// Number of persons so far.
    pub(crate) fn len(&self) -> usize {
        self.counts.len()
    }

    /// Builds the groups after the last row.
    pub(crate) fn finish(self) -> Groups {
        let Self {
            limit, indices, record_persons, replacements, counts, admitted, spellings, ..
        } = self;
        // Free the largest structure before allocating more.
        drop(indices);
        let spellings = spellings.finish();
        let mut starts = vec![0];
        counts.iter().fold(0, |start, count| {
            starts.push(start + limit.min(*count));
            start + limit.min(*count)
        });
        let mut rows = vec![0; starts.last().copied().unwrap_or(0) as usize];
        let (mut filled, mut replacing) = (vec![0; counts.len()], replacements.iter().peekable());
        for (record, person) in (0..).zip(record_persons.values()) {
            let person = person as usize;
            let position =
                replacing.next_if(|(at, _)| *at == record).map(|(_, position)| *position);
            rows[(starts[person] + position.unwrap_or(filled[person])) as usize] = record;
            filled[person] += 1;
        }
        let is_retained = (!replacements.is_empty()).then(|| renumber(&mut rows, admitted));
        if is_retained.is_some() {
            starts
                .windows(2)
                .for_each(|ends| rows[ends[0] as usize..ends[1] as usize].sort_unstable());
        }
        let excess = counts.into_iter().map(|count| count.saturating_sub(limit)).collect();
        let persons = Persons { rows, starts, sample_size: None, spellings };
        Groups { persons, is_retained, excess }
    }
}

/// Renumbers `rows`, a subset of the first `admitted` records, from 0 in their order. Returns which records they are.
fn renumber(rows: &mut [u32], admitted: u32) -> Vec<bool> {
    let mut is_retained = vec![false; admitted as usize];
    rows.iter().for_each(|row| is_retained[*row as usize] = true);
    let numbers = is_retained.iter().scan(0, |next, is_retained| {
        Some(std::mem::replace(next, *next + u32::from(*is_retained)))
    });
    let numbers: Vec<u32> = numbers.collect();
    rows.iter_mut().for_each(|row| *row = numbers[*row as usize]);
    is_retained
}

/// Incrementally groups token windows by source text. The windows of one text are consecutive.
#[derive(Default)]
pub(crate) struct WindowGrouping {
    windows: u32,
    starts: Vec<u32>,
}

impl WindowGrouping {
    /// Adds a window. `continues_text` is true if it belongs to the same text as the previous window.
    pub(crate) fn push(&mut self, continues_text: bool) {
        if !continues_text || self.starts.is_empty() {
            self.starts.push(self.windows);
        }
        self.windows += 1;
    }

    /// Builds the groups after the last window. Each text counts as one person in the result.
    pub(crate) fn finish(mut self) -> Persons {
        self.starts.push(self.windows);
        let (rows, spellings) = ((0..self.windows).collect(), Spellings::default());
        Persons { rows, starts: self.starts, sample_size: None, spellings }
    }
}

#[cfg(test)]
mod tests {
    use tributary_job::spec::MAX_RECORDS_PER_PERSON;

    use super::*;
    use proptest::prelude::*;

    #[test]
    fn records_are_grouped_in_file_order_and_capped() {
        let mut grouping = Grouping::new(2, IdentifierRule::Exact);
        let kept: Vec<bool> = ["b", "a", "b", "B", "b", "a", "a"]
            .iter()
            .map(|cell| grouping.admit(cell.as_bytes()))
            .collect();
        assert_eq!(kept, [true, true, true, true, false, true, false]);
        let persons = grouping.finish().persons;
        let all: Vec<&[u32]> = (0..persons.len() as u32).map(|i| persons.rows_of(i)).collect();
        assert_eq!(all, [&[0, 2][..], &[1, 4], &[3]]);
        assert_eq!(format!("{persons:?}"), "Persons { .. }");
        assert!(Grouping::new(3, IdentifierRule::Exact).finish().persons.is_empty());
    }

    #[test]
    fn identifiers_of_any_length_are_distinguished() {
        let long = "a name that is longer than what is kept of it";
        let mut names: Vec<String> = (0..long.len()).map(|end| long[..end].to_owned()).collect();
        names.extend(["a\0".into(), "a\0\0".into(), format!("{long}."), format!("{long},")]);
        let mut grouping = Grouping::new(9, IdentifierRule::Exact);
        for _ in 0..2 {
            assert!(names.iter().all(|name| grouping.admit(name.as_bytes())));
        }
        let persons = grouping.finish().persons;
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
    fn without_sampling_a_text_contributes_its_first_windows() {
        let mut texts = WindowGrouping::default();
        // Window 0 is one text. Windows 1 to 299 form a second text, which exceeds `MAX_RECORDS_PER_PERSON`.
        for row in 0..300 {
            texts.push(row > 1);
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
                let mut grouping = Grouping { samples: true, ..Grouping::new(3, IdentifierRule::Canonical) };
                cells.iter().map(|c| grouping.admit(&[*c])).collect::<Vec<_>>()
            };
            let rest: Vec<u8> = cells.iter().copied().filter(|c| *c != other).collect();
            let all = run(&cells).into_iter().zip(&cells).filter(|(_, c)| **c != other);
            prop_assert_eq!(all.map(|(kept, _)| kept).collect::<Vec<_>>(), run(&rest));
        }
    }
}
