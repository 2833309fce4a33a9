//! An index of column names for matching against the columns that a job reads. Lookups must be fast: a study may name
//! thousands of columns, and nodes repeat the matching before every round.

use std::collections::{BTreeMap, BTreeSet};

use tributary_value::matching::fold;

use tributary_job::spec::{ColumnRead, numbered};

/// A set of column names, normalised like table headers. Each [`ColumnRead`] of a job is either a single column or a
/// block of numbered columns, such as `px0` to `px783`.
#[derive(Debug, Default)]
pub(crate) struct ColumnNames {
    /// The names, normalised by [`fold`].
    keys: BTreeSet<String>,
    /// The numeric suffixes of numbered names, by prefix.
    numbers: BTreeMap<String, Suffixes>,
}

/// The numeric suffixes that occur after one prefix.
#[derive(Debug, Default)]
struct Suffixes {
    smallest: u32,
    /// The largest `n` for which all suffixes in `0..n` occur.
    consecutive_count: u32,
}

impl ColumnNames {
    /// Indexes the given names.
    pub(crate) fn new<'a>(names: impl IntoIterator<Item = &'a String>) -> Self {
        let keys: BTreeSet<String> = names.into_iter().map(|name| fold(name)).collect();
        let mut suffixes_by_prefix: BTreeMap<&str, Vec<u32>> = BTreeMap::new();
        for (name, number) in keys.iter().flat_map(|key| numbered(key)) {
            suffixes_by_prefix.entry(name).or_default().push(number);
        }
        let numbers = suffixes_by_prefix.into_iter().map(|(name, mut numbers)| {
            numbers.sort_unstable();
            let consecutive_count =
                (0..).zip(&numbers).take_while(|(position, number)| position == *number).count();
            let consecutive_count = u32::try_from(consecutive_count).unwrap_or(u32::MAX);
            let smallest = numbers.first().copied().unwrap_or(u32::MAX);
            (name.to_owned(), Suffixes { smallest, consecutive_count })
        });
        let numbers = numbers.collect();
        Self { keys, numbers }
    }

    /// Whether the set contains any column of `read`.
    pub(crate) fn has_any_of(&self, read: &ColumnRead<'_>) -> bool {
        match read.block() {
            None => self.keys.contains(&read.key()),
            Some((name, count)) => {
                self.numbers.get(&name).is_some_and(|numbers| numbers.smallest < count)
            }
        }
    }

    /// Whether the set contains all columns of `read`.
    pub(crate) fn has_all_of(&self, read: &ColumnRead<'_>) -> bool {
        match read.block() {
            None => self.keys.contains(&read.key()),
            Some((name, count)) => {
                self.numbers.get(&name).map_or(0, |numbers| numbers.consecutive_count) >= count
            }
        }
    }
}
