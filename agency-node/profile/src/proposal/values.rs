//! Derives from a profile the facts that the rules need: its distinct values, and what kinds of cells it mixes.

use std::collections::BTreeMap;

use tributary_catalogue::{MAX_VALUES, NumberCard};
use tributary_data::missing_markers::is_real_value;
use tributary_value::matching::{canonical_key, exact_number};
use tributary_value::spellings::merge_value_lists;

use crate::rules::codes::{
    are_decimal_codes, are_section_numbers, find_trailing_zero_pair, is_lettered_code,
    is_zero_padded,
};
use crate::rules::words::{FEW_NUMBERS, FEW_WORDS, Mix, Word};
use crate::survey::{Dates, Profile};

/// A word is common if at least one cell in this many has it, but within these bounds on the number of cells.
const CELLS_PER_COMMON_WORD: u64 = 1000;
const COMMON_WORD_CELLS: (u64, u64) = (3, 10);

/// The most spellings from which decimal codes are recognised. Every survey keeps this many of a narrow table, whatever
/// its limits.
const MAX_DECIMAL_CODES: usize = 1 << 14;

impl Profile {
    /// Returns the distinct values, unless they are too many for a card.
    pub(super) fn listed_values(&self) -> Option<Vec<String>> {
        self.values().filter(|values| values.len() <= MAX_VALUES)
    }

    /// Describes the numbers, and the texts that `coded` reads as numbers. Returns `None` if there are none.
    pub(super) fn number_card(&self, coded: BTreeMap<String, f64>) -> Option<NumberCard> {
        let mut values = self.sorted_numbers();
        let extremes = self.numbers.lowest.iter().chain(&self.numbers.highest);
        values.extend(extremes.map(|(number, _)| number + 0.0).chain(coded.values().copied()));
        values.sort_by(f64::total_cmp);
        values.dedup();
        let (min, max) = (*values.first()?, *values.last()?);
        Some(NumberCard {
            min,
            // Bounds must have a positive width.
            max: if max > min { max } else { min + (min.abs() * 1e-6).max(1.0) },
            whole: self.numbers.all_integers && coded.values().all(|number| number.fract() == 0.0),
            values: if values.len() <= FEW_NUMBERS { values } else { Vec::new() },
            coded,
            ..NumberCard::default()
        })
    }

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
    pub(crate) fn real_markers(&self) -> Vec<&str> {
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

    /// Whether the spelling of the numbers shows that they are codes.
    pub(super) fn has_spelled_codes(&self) -> bool {
        self.has_numeric_codes || self.has_decimal_codes() || self.has_section_numbers()
    }

    /// Whether the numbers are codes such as `1.1` and `1.10`.
    pub(crate) fn has_section_numbers(&self) -> bool {
        let mut tables =
            self.texts.iter().flatten().filter(|texts| texts.len() <= MAX_DECIMAL_CODES);
        !self.numbers.all_integers && tables.any(|texts| are_section_numbers(texts))
    }

    /// Whether the numbers are codes such as `038.9` and `345.10`.
    fn has_decimal_codes(&self) -> bool {
        let is_in_range =
            self.numbers.count > 0 && self.numbers.min() >= 0.0 && self.numbers.max() < 1000.0;
        let mut tables =
            self.texts.iter().flatten().filter(|texts| texts.len() <= MAX_DECIMAL_CODES);
        is_in_range && tables.any(|texts| are_decimal_codes(texts))
    }

    /// Returns the codes that equal another code as numbers, as `345.1` and `345.10` or `01` and `1` do. `are_texts` states
    /// that the cells are codes, whatever their spelling, and so does `V45` in a table with both spellings. Otherwise `1` and
    /// `1.0` are one value, because programs write both.
    pub fn numerically_equal_codes(&self, are_texts: bool) -> Vec<String> {
        let mut by_number: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for value in self.values().into_iter().flatten().filter(|text| exact_number(text).is_some())
        {
            by_number.entry(canonical_key(&value)).or_default().push(value);
        }
        let has_decimal_codes = are_texts || self.has_decimal_codes();
        // Another site's export may have added `.0` to every code, so the evidence must come from one table.
        let tables = self.texts.iter().flatten();
        let text_tables =
            Vec::from_iter(tables.filter(|cells| cells.iter().any(|cell| is_lettered_code(cell))));
        let are_codes = |texts: &Vec<String>| {
            let has_fraction = |text: &str| exact_number(text).is_some_and(|x| x.fract() != 0.0);
            has_decimal_codes
                || text_tables.iter().any(|cells| texts.iter().all(|text| cells.contains(text)))
                || texts.iter().any(|text| is_zero_padded(text))
                || find_trailing_zero_pair(texts).is_some_and(|[text, _]| has_fraction(text))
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

    /// Whether the cells that are not dates are rare, a few words such as `ongoing` among many dates, or only zeros, as in
    /// the `0000-00-00` with which databases write a missing date.
    pub(super) fn has_mostly_dates(&self, dates: &Dates) -> bool {
        let is_zero =
            |word: &String| !word.contains(|sign: char| sign.is_alphanumeric() && sign != '0');
        let has_few_words = self.words.len() <= FEW_WORDS
            && (self.words.keys().all(is_zero)
                || dates.sorted().is_none_or(|dates| dates.len() > FEW_NUMBERS));
        let are_numbers_zero = self.numbers.lowest.iter().all(|(number, _)| *number == 0.0);
        dates.count > 0
            && are_numbers_zero
            && (has_few_words || (self.cells - dates.count) * 10 <= dates.count)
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
