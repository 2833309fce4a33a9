//! Counts the missing, unlisted and out-of-bounds cells of one column, by the rules with which queries read cells.

use std::collections::{BTreeMap, BTreeSet};

use tributary_catalogue::{ArrayCard, ColumnCard, NumberCard};
use tributary_data::source::{ArrayProblem, Cell, Number, Row, UnmappedCodes, Zone};
use tributary_value::matching::{ValueIndex, exact_number, is_missing};

use super::code_lists::ListCounter;
use crate::lengths::{cell_text, count_characters};

/// Maximum number of distinct unlisted texts that are kept for a column.
const MAX_SPELLINGS: usize = 2000;

/// Maximum length of a kept text in bytes.
const MAX_SPELLING_BYTES: usize = 256;

const SECONDS_PER_DAY: f64 = 86_400.0;

/// How the cells of a column fit its description.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ColumnCounts {
    /// The column's name in the codebook.
    pub name: String,
    /// Number of rows.
    pub rows: u64,
    /// Number of empty cells and markers of missing values.
    pub missing: u64,
    /// Number of cells that are not among the listed values, or are not the numbers, dates, arrays or lists of codes that
    /// are described.
    pub unlisted: u64,
    /// Number of numbers or dates beyond the bounds, or of texts beyond the length.
    pub out_of_bounds: u64,
    /// Number of cells that are stored as a number which several listed values spell, as `1.1` and `1.10` do.
    pub ambiguous: u64,
    /// The first distinct unlisted texts of a category, or unread codes of lists, each with its number of cells.
    pub spellings: BTreeMap<String, u64>,
    /// The positions of the listed values that occur.
    pub levels: BTreeSet<u32>,
    /// The smallest and the largest number, element of an array, or day since 1970-01-01 of a column of dates.
    pub range: Option<(f64, f64)>,
    /// Whether some date has a time of day other than midnight.
    pub has_times: bool,
    /// Whether two codes of lists differ only in the place of a dot, although the card lets models ignore dots.
    pub has_ambiguous_dots: bool,
}

/// Accumulates the [`ColumnCounts`] of rows that were read with the codebook's rules.
#[derive(Debug, Clone)]
pub struct ColumnCounter {
    kind: Kind,
    counts: ColumnCounts,
    scratch: Vec<u8>,
}

/// What a column's cells should hold.
#[derive(Debug, Clone)]
enum Kind {
    Numbers(NumberCard),
    Arrays(ArrayCard),
    /// Dates from the first to the last day, which count from 1970-01-01.
    Days(std::ops::RangeInclusive<f64>),
    /// Listed values, and the numbers that several of them spell.
    Values(Box<ValueIndex>, Vec<f64>),
    Lists(ListCounter),
    /// Anything else, with the length that texts should not exceed.
    Texts(Option<u32>),
}

impl ColumnCounts {
    /// Counts the codes that a mapping's code table turned into missing values as unlisted instead.
    pub(super) fn count_as_unlisted(&mut self, codes: &UnmappedCodes) {
        self.missing = self.missing.saturating_sub(codes.cells);
        self.unlisted += codes.cells;
        for (code, cells) in &codes.codes {
            *self.spellings.entry(code.clone()).or_default() += cells;
        }
    }

    fn widen_range(&mut self, number: f64) {
        let (min, max) = self.range.unwrap_or((number, number));
        self.range = Some((min.min(number), max.max(number)));
    }

    fn add_unlisted(&mut self, text: &[u8]) {
        self.unlisted += 1;
        if let Ok(text) = std::str::from_utf8(text) {
            self.add_spelling(text);
        }
    }

    pub(super) fn add_spelling(&mut self, text: &str) {
        if let Some(cells) = self.spellings.get_mut(text) {
            *cells += 1;
        } else if self.spellings.len() < MAX_SPELLINGS && text.len() <= MAX_SPELLING_BYTES {
            self.spellings.insert(text.to_owned(), 1);
        }
    }
}

impl ColumnCounter {
    /// Creates the counter of a column.
    #[must_use]
    pub fn new(name: &str, card: &ColumnCard) -> Self {
        let days = card.date.as_ref().and_then(|date| date.days());
        let kind = match (&card.category, &card.number, days) {
            (Some(category), ..) => {
                let values = category.values.iter().map(String::as_str);
                let mut numbers = Vec::from_iter(values.clone().filter_map(exact_number));
                numbers.sort_by(f64::total_cmp);
                let shared = numbers.chunk_by(f64::eq).filter(|equal| equal.len() > 1);
                let shared = shared.map(|equal| equal[0]).collect();
                Kind::Values(Box::new(ValueIndex::new((0..).zip(values))), shared)
            }
            (None, Some(number), _) => Kind::Numbers(number.clone()),
            (None, None, Some((first, last))) => Kind::Days(first.days as f64..=last.days as f64),
            (None, None, None) => match &card.codes {
                Some(codes) => Kind::Lists(ListCounter::new(codes)),
                None => card.array.clone().map_or(Kind::Texts(card.characters), Kind::Arrays),
            },
        };
        let counts = ColumnCounts { name: name.to_owned(), ..ColumnCounts::default() };
        Self { kind, counts, scratch: Vec::new() }
    }

    /// Counts cell `at` of a row. Timestamps with a UTC offset are converted to `zone`.
    pub fn observe(&mut self, row: &Row, at: usize, zone: &Zone) {
        let Self { kind, counts, scratch } = self;
        let cell = row.cell(at);
        counts.rows += 1;
        match kind {
            Kind::Numbers(card) => match row.number(at) {
                Number::Missing => counts.missing += 1,
                Number::Invalid => counts.unlisted += 1,
                Number::Finite(number) => {
                    counts.widen_range(number);
                    if !card.contains(number) {
                        counts.out_of_bounds += 1;
                    } else if !card.values.is_empty() && !card.values.contains(&number) {
                        counts.unlisted += 1;
                    }
                }
            },
            Kind::Arrays(card) => {
                let (mut elements, (min, max)) = (Vec::new(), (card.min as f32, card.max as f32));
                match row.read_shaped(at, &card.shape, &mut elements) {
                    Err(ArrayProblem::Invalid) => counts.unlisted += 1,
                    _ if elements.iter().all(|element| element.is_nan()) => counts.missing += 1,
                    _ => {
                        let widen = |(low, high): (f32, f32), element: &f32| {
                            (low.min(*element), high.max(*element))
                        };
                        let (low, high) =
                            elements.iter().fold((f32::INFINITY, f32::NEG_INFINITY), widen);
                        counts.out_of_bounds += u64::from(low < min || high > max);
                        counts.widen_range(f64::from(low));
                        counts.widen_range(f64::from(high));
                    }
                }
            }
            Kind::Days(days) => match zone.cell_seconds(cell) {
                Number::Missing => counts.missing += 1,
                Number::Invalid => counts.unlisted += 1,
                Number::Finite(seconds) => {
                    let day = (seconds / SECONDS_PER_DAY).floor();
                    counts.widen_range(day);
                    counts.has_times |= seconds > day * SECONDS_PER_DAY;
                    counts.out_of_bounds += u64::from(!days.contains(&day));
                }
            },
            Kind::Values(listed, shared) => {
                counts.ambiguous += u64::from(match cell {
                    Cell::Real(number) => shared.contains(&number),
                    Cell::Integer(number) => shared.contains(&(number as f64)),
                    Cell::Missing | Cell::Text(_) => false,
                });
                let text = cell.text(scratch);
                // In a column with a decimal comma, `1,5` matches the listed value `1.5`.
                let by_number = || match row.number_override(at)? {
                    Number::Finite(number) => listed.find(Cell::Real(number).text(&mut Vec::new())),
                    _ => None,
                };
                match listed.find(text).or_else(by_number) {
                    Some(level) => _ = counts.levels.insert(level),
                    None if cell.is_invalid() => counts.unlisted += 1,
                    None if text.is_empty() || is_missing(text) => counts.missing += 1,
                    None => counts.add_unlisted(text),
                }
            }
            Kind::Lists(lists) => lists.observe(row.codes_text(at, scratch), counts),
            Kind::Texts(length) => {
                let is_empty = row.number(at) == Number::Missing && !row.has_list(at);
                counts.missing += u64::from(is_empty);
                let is_longer =
                    length.is_some_and(|length| count_characters(cell_text(row, at)) > length);
                counts.out_of_bounds += u64::from(is_longer);
            }
        }
    }

    /// Returns the counts.
    #[must_use]
    pub fn finish(self) -> ColumnCounts {
        let has_ambiguous_dots =
            matches!(&self.kind, Kind::Lists(lists) if lists.has_ambiguous_dots());
        ColumnCounts { has_ambiguous_dots, ..self.counts }
    }
}
