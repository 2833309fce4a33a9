//! Divides texts among training, validation and testing, so that no model is scored on a text that it has learned.
//!
//! A *group* stays on one side: all texts of a person or, without a person column, all copies of a text. This module reads
//! no files.

use std::collections::{HashMap, HashSet};

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore as _, SeedableRng as _};
use tributary_data::{Dataset, Persons};

use crate::learning::hash_content;

/// The numbers of token windows at which the held-out sides stop growing. Validation is scored many times.
pub(super) const MAX_VALIDATION_WINDOWS: usize = 500;
pub(super) const MAX_TEST_WINDOWS: usize = 2000;

/// A held-out side gets one group in this many.
const HELD_OUT_DIVISOR: usize = 10;

/// Minimum numbers of groups on a side.
const MIN_TRAINING_GROUPS: usize = 10;
const MIN_HELD_OUT_GROUPS: usize = 5;

/// A record, or a document with all its windows.
#[derive(Debug)]
pub(super) struct Text {
    /// Its rows in the dataset.
    windows: Vec<u32>,
    /// A hash of its tokens.
    content: u64,
}

pub(super) type Group = Vec<Text>;

/// The texts on one side of the split.
#[derive(Debug)]
pub(super) struct Side {
    /// The dataset's rows of each group.
    pub groups: Vec<Vec<u32>>,
    /// The number of texts.
    pub texts: usize,
}

impl Side {
    pub fn from_groups(groups: &[Group]) -> Self {
        let rows = |group: &Group| group.iter().flat_map(|text| &text.windows).copied().collect();
        Self { groups: groups.iter().map(rows).collect(), texts: groups.iter().map(Vec::len).sum() }
    }
}

/// Returns the number of groups that a table needs if `held_out_sides` are taken from it.
pub(super) fn count_needed_groups(held_out_sides: usize) -> usize {
    MIN_TRAINING_GROUPS + held_out_sides * MIN_HELD_OUT_GROUPS
}

/// Returns a dataset's groups in random order. Those that are larger than a held-out side come last, because one of them
/// would decide that side's score.
pub(super) fn group_texts(dataset: &Dataset, seed: u64) -> Vec<Group> {
    let read_text = |windows: &[u32]| Text {
        windows: windows.to_vec(),
        content: hash_content(dataset, windows),
    };
    let mut groups: Vec<Group> = Vec::new();
    for rows in dataset.persons().into_iter().flat_map(rows_of_each) {
        groups.push(rows.chunks(1).map(read_text).collect());
    }
    // A language model's dataset has either persons or texts.
    let mut positions = HashMap::new();
    for text in dataset.texts().into_iter().flat_map(rows_of_each).map(read_text) {
        let position = *positions.entry(text.content).or_insert(groups.len());
        match groups.get_mut(position) {
            Some(copies) => copies.push(text),
            None => groups.push(vec![text]),
        }
    }
    let mut rng = ChaCha20Rng::seed_from_u64(seed);
    let is_large = |group: &Group| count_windows(group) * HELD_OUT_DIVISOR > dataset.len();
    groups.sort_by_cached_key(|group| (is_large(group), rng.next_u64()));
    groups
}

/// Removes and returns the groups of one held-out side. `total` is the table's number of groups.
pub(super) fn hold_out(groups: &mut Vec<Group>, total: usize, max_windows: usize) -> Vec<Group> {
    let (mut count, mut windows) = (0, 0);
    for group in groups.iter() {
        let is_full = count >= total / HELD_OUT_DIVISOR || windows >= max_windows;
        if is_full && count >= MIN_HELD_OUT_GROUPS {
            break;
        }
        (count, windows) = (count + 1, windows + count_windows(group));
    }
    groups.drain(..count).collect()
}

/// Removes and returns test groups all of whose rows are `held_out`. Any that are spare come first, for validation. Returns
/// `None` if too few are held out, or too few would remain for the training and the `other_sides`.
pub(super) fn take_held_out(
    groups: &mut Vec<Group>,
    held_out: &[bool],
    other_sides: usize,
) -> Option<Vec<Group>> {
    let is_unseen = |group: &Group| {
        group
            .iter()
            .flat_map(|text| &text.windows)
            .all(|row| held_out.get(*row as usize) == Some(&true))
    };
    let spare = groups.len().saturating_sub(count_needed_groups(other_sides));
    let count = groups.iter().filter(|group| is_unseen(group)).count().min(spare);
    (count >= MIN_HELD_OUT_GROUPS).then(|| {
        groups.sort_by_key(|group| !is_unseen(group));
        hold_out(groups, count * HELD_OUT_DIVISOR, MAX_TEST_WINDOWS)
    })
}

/// Returns the hashes of the groups' texts.
pub(super) fn contents(groups: &[Group]) -> HashSet<u64> {
    groups.iter().flatten().map(|text| text.content).collect()
}

/// Counts the texts whose hash is among `seen`.
pub(super) fn count_repeated(groups: &[Group], seen: &HashSet<u64>) -> usize {
    groups.iter().flatten().filter(|text| seen.contains(&text.content)).count()
}

/// Removes the texts whose hash is among `seen`. Different persons may have equal texts, and one frequent text would join
/// most persons into a single group.
pub(super) fn remove_repeated(groups: &mut Vec<Group>, seen: &HashSet<u64>) {
    groups.iter_mut().for_each(|group| group.retain(|text| !seen.contains(&text.content)));
    groups.retain(|group| !group.is_empty());
}

fn rows_of_each(units: &Persons) -> impl Iterator<Item = &[u32]> {
    (0..units.len() as u32).map(|unit| units.all_rows_of(unit))
}

fn count_windows(group: &Group) -> usize {
    group.iter().map(|text| text.windows.len()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads rows of a person and a text, in windows of eight bytes.
    fn read(rows: impl Iterator<Item = String>, settings: &str) -> Dataset {
        let text = "text.column = 't'\ntext.context = 8\ntext.tokenizer.kind = 'bytes'";
        let spec = format!("row_account = true\n{text}\n{settings}");
        let table = format!("p,t\n{}", rows.map(|row| row + "\n").collect::<String>());
        Dataset::read_csv(table.as_bytes(), &toml::from_str(&spec).unwrap()).unwrap()
    }

    #[test]
    fn copies_and_windows_of_a_document_stay_on_one_side() {
        // Each of 60 documents has three windows, and occurs twice.
        let dataset = read((0..120).map(|row| format!("x,document number {:03}", row % 60)), "");
        assert_eq!(dataset.len(), 360);
        let held_out = |seed| {
            let mut groups = group_texts(&dataset, seed);
            let test = hold_out(&mut groups, 60, MAX_TEST_WINDOWS);
            assert_eq!((groups.len(), count_repeated(&test, &contents(&groups))), (54, 0));
            Side::from_groups(&test)
        };
        let test = held_out(1);
        assert_eq!(test.texts, 12);
        for rows in &test.groups {
            assert_eq!(*rows, [0, 1, 2, 180, 181, 182].map(|offset| rows[0] + offset));
        }
        assert_eq!(test.groups, held_out(1).groups);
        assert_ne!(test.groups, held_out(2).groups);
    }

    #[test]
    fn a_held_out_side_is_capped_and_lacks_a_dominant_text() {
        let text = |row| if row < 200 { format!("x,{row}") } else { "x,none".to_owned() };
        let dataset = read((0..300).map(text), "");
        for seed in 0..50 {
            let mut groups = group_texts(&dataset, seed);
            assert_eq!(Side::from_groups(&hold_out(&mut groups, 201, 1000)).texts, 20);
            assert_eq!(hold_out(&mut groups, 201, 12).len(), 12);
            assert_eq!(hold_out(&mut groups, 201, 1).len(), MIN_HELD_OUT_GROUPS);
        }
    }

    #[test]
    fn a_text_is_tested_only_if_the_job_held_out_all_its_copies() {
        let dataset = read((0..80).map(|row| format!("x,{}", row % 40)), "");
        let take = |second_copies: usize| {
            let held_out: Vec<bool> =
                (0..80).map(|row| row < 10 || (40..40 + second_copies).contains(&row)).collect();
            let mut groups = group_texts(&dataset, 1);
            let mut rows =
                Side::from_groups(&take_held_out(&mut groups, &held_out, 1)?).groups.concat();
            rows.sort_unstable();
            Some((rows, groups.len()))
        };
        assert_eq!(take(6), Some(((0..6).chain(40..46).collect(), 34)));
        assert_eq!(take(4), None);
    }

    #[test]
    fn a_person_stays_on_one_side_without_the_texts_of_others() {
        // Each of 50 persons has two answers of their own, and one that all have.
        let row = |row| format!("{},{}", row % 50, if row < 100 { row } else { 999 });
        let dataset = read((0..150).map(row), "person_column = \"p\"\ntext.prompt = \"a\"");
        let mut groups = group_texts(&dataset, 1);
        let (mut test, seen) = (hold_out(&mut groups, 50, 1000), contents(&groups));
        assert_eq!((groups.len(), count_repeated(&test, &seen)), (45, 5));
        remove_repeated(&mut test, &seen);
        assert_eq!(test.len(), 5);
        for rows in Side::from_groups(&test).groups {
            assert_eq!(rows, [rows[0], rows[0] + 50]);
        }
    }
}
