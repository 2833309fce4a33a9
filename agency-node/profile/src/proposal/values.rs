//! Derives from a profile the facts that the rules need: its distinct values, and what kinds of cells it mixes.

use std::collections::BTreeMap;

use tributary_value::matching::{canonical_key, exact_number};
use tributary_value::spellings::merge_value_lists;

use crate::rules::codes::{are_decimal_codes, is_zero_padded};
use crate::rules::missing_markers::is_real_value;
use crate::rules::words::{FEW_NUMBERS, FEW_WORDS, Mix, Word};
use crate::survey::{Dates, Profile};

/// A word is common if at least one cell in this many has it, but within these bounds on the number of cells.
const CELLS_PER_COMMON_WORD: u64 = 1000;
const COMMON_WORD_CELLS: (u64, u64) = (3, 10);

impl Profile {
    /// Returns the distinct values in ascending order, or `None` if there are too many. Different spellings of one value
    /// are listed once, and markers such as `None` only if they are real values.
    pub(super) fn values(&self) -> Option<Vec<String>> {
        let merged = self.merged_texts()?;
        let markers = merge_value_lists(self.real_markers().into_iter().map(|marker| [marker]));
        let mut values: Vec<String> =
            merged.into_iter().chain(markers).map(str::to_owned).collect();
        values.sort_unstable();
        (values.len() <= self.limits.texts).then_some(values)
    }

    /// Returns the missing-value markers that the column's other texts show to be real values.
    pub(super) fn real_markers(&self) -> Vec<&str> {
        // Only a listed marker can be read as a value.
        let Some(tables) = self.listable_texts() else { return Vec::new() };
        let is_numeric = self.numbers.count > 0 && self.mix().is_mostly_numeric();
        let is_real = |marker: &&str| {
            !is_numeric && is_real_value(marker, tables.iter().flatten().map(String::as_str))
        };
        self.markers.keys().map(String::as_str).filter(is_real).collect()
    }

    /// Whether the values are `true` and `false`, to which the tables' different words for yes and no also merge.
    pub(super) fn is_boolean(&self) -> bool {
        let is_truth =
            |text: &&str| ["true", "false"].iter().any(|word| text.eq_ignore_ascii_case(word));
        let is_short =
            |tables: &[Vec<String>]| tables.iter().all(|texts| texts.len() <= FEW_NUMBERS);
        self.texts.as_deref().is_some_and(is_short)
            && self.merged_texts().is_some_and(|texts| texts.iter().all(is_truth))
    }

    /// Whether the numbers are codes such as `038.9` and `345.10`.
    pub(crate) fn has_decimal_codes(&self) -> bool {
        let is_in_range =
            self.numbers.count > 0 && self.numbers.min() >= 0.0 && self.numbers.max() < 1000.0;
        is_in_range && self.texts.iter().flatten().any(|texts| are_decimal_codes(texts))
    }

    /// Returns the codes that equal another code as numbers, as `345.1` and `345.10` or `01` and `1` do.
    pub fn numerically_equal_codes(&self) -> Vec<String> {
        let mut by_number: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for value in self.values().into_iter().flatten().filter(|text| exact_number(text).is_some())
        {
            by_number.entry(canonical_key(&value)).or_default().push(value);
        }
        let has_decimal_codes = self.has_decimal_codes();
        let are_codes = |texts: &Vec<String>| {
            has_decimal_codes || texts.iter().any(|text| is_zero_padded(text))
        };
        by_number
            .into_values()
            .filter(|texts| texts.len() > 1 && are_codes(texts))
            .flatten()
            .collect()
    }

    /// Returns the dates. In a column with dates, numbers count as dates if all of them are valid dates.
    pub(super) fn all_dates(&self) -> Dates {
        let mut dates = self.dates.clone();
        if dates.count > 0 && self.numeric_dates.count == self.numbers.count {
            dates.merge(self.numeric_dates.clone());
        }
        dates
    }

    /// Whether the column has many distinct dates, and a few words such as `ongoing`.
    pub(super) fn has_few_words_among_dates(&self, dates: &Dates) -> bool {
        self.words.len() <= FEW_WORDS
            && dates.sorted().is_none_or(|dates| dates.len() > FEW_NUMBERS)
    }

    /// Returns the numbers and words.
    pub(super) fn mix(&self) -> Mix<'_> {
        let (least, most) = COMMON_WORD_CELLS;
        let min_rows = (self.cells / CELLS_PER_COMMON_WORD).clamp(least, most);
        let words = self.words.iter().map(|(text, rows)| Word {
            text,
            rows: *rows,
            is_common: *rows >= min_rows,
        });
        let numbers =
            self.distinct_numbers.iter().take(FEW_NUMBERS + 1).copied().map(f64::from_bits);
        let counted_rows = self.numbers.count + self.words.values().sum::<u64>();
        Mix {
            numbers: numbers.collect(),
            number_rows: self.numbers.count,
            words: words.collect(),
            uncounted_rows: self.cells.saturating_sub(counted_rows),
        }
    }

    fn listable_texts(&self) -> Option<&[Vec<String>]> {
        self.texts
            .as_deref()
            .filter(|tables| tables.iter().all(|texts| texts.len() <= self.limits.texts))
    }

    fn merged_texts(&self) -> Option<Vec<&str>> {
        Some(merge_value_lists(
            self.listable_texts()?.iter().map(|texts| texts.iter().map(String::as_str)),
        ))
    }
}
