//! Builds the profile of one column from its cells.
//!
//! While the column has few distinct texts, each is parsed once and then only counted.

use std::collections::HashMap;

use tributary_data::source::{Cell, Number, Row, Table, Zone};
use tributary_value::calendar::Moment;
use tributary_value::matching::is_missing;
use tributary_value::{money, number};

use super::{DistinctLimits, Profile};
use crate::rules::codes::is_written_as_code;

/// Maximum length in bytes of a text that a query can list.
const MAX_LISTED_TEXT_BYTES: usize = 256;

/// The distinct texts that are kept beyond the limit for lists, in all columns together and in each. The rules see the
/// spellings of as many codes as a medical classification has, even if no proposal lists them.
const EXTRA_TEXTS: usize = 1 << 20;
const MAX_EXTRA_TEXTS_PER_COLUMN: usize = 1 << 14;

/// Maximum number of distinct words that a table adds to a profile.
const MAX_WORDS: usize = 200;

/// Number of failed date parses after which a column without any date is no longer checked for dates.
const MAX_DATE_PROBES: u64 = 10_000;

/// Accumulates the [`Profile`] of one column of one table.
#[derive(Debug, Clone)]
pub struct Profiler {
    profile: Profile,
    /// The distinct texts so far, or `None` once there are too many or one is too long. Only their first cells have
    /// been added to the profile.
    seen: Option<HashMap<Box<[u8]>, Repeats>>,
    max_seen: usize,
    /// Number of texts that contain digits but are neither numbers nor dates.
    failed_date_probes: u64,
    /// Whether a number is not a date such as `20130210`.
    has_other_numbers: bool,
    /// Whether the file format distinguishes text cells from numeric cells.
    is_typed: bool,
    zone: Zone,
    scratch: Vec<u8>,
}

/// The later cells with a text that has been seen.
#[derive(Debug, Clone, Copy)]
struct Repeats {
    content: Content,
    rows: u64,
}

/// What a non-empty cell holds.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Content {
    /// A number, and the date as which its eight digits can be read.
    Number(f64, Option<Moment>),
    Date(Moment),
    Marker,
    Word,
}

impl Profiler {
    /// Prepares for one of `width` columns that are profiled together.
    pub fn new(limits: DistinctLimits, width: usize, table: &dyn Table) -> Self {
        let extra_texts = (EXTRA_TEXTS / width.max(1)).min(MAX_EXTRA_TEXTS_PER_COLUMN);
        Self {
            profile: Profile::new(limits),
            seen: Some(HashMap::new()),
            max_seen: limits.texts + extra_texts,
            failed_date_probes: 0,
            has_other_numbers: false,
            is_typed: table.has_typed_texts(),
            zone: table.zone(),
            scratch: Vec::new(),
        }
    }

    /// Adds the cell `at` of a row.
    pub fn observe(&mut self, row: &Row, at: usize) {
        let cell = row.cell(at);
        let mut elements = Vec::new();
        if row.is_array(at)
            && let Ok(shape) = row.read_array(at, &mut elements)
        {
            let (profile, count) = (&mut self.profile, elements.len());
            elements.retain(|element| element.is_finite());
            *profile.shapes.entry((shape, elements.len() == count)).or_default() += 1;
            let widen =
                |(min, max): (f32, f32), element: &f32| (min.min(*element), max.max(*element));
            profile.element_range = elements.iter().fold(profile.element_range, widen);
            profile.vector_arrays += u64::from(row.has_list(at));
        }
        if cell == Cell::Missing {
            match row.list(at) {
                Some(json) if is_message_list(json) => {
                    self.profile.message_lists += 1;
                    self.profile.lengths.add(json, 1);
                }
                list => {
                    self.profile.text_lists += u64::from(matches!(list, Some([b'[', b'"', ..])));
                    self.profile.blanks += 1;
                }
            }
            return;
        }
        let mut scratch = std::mem::take(&mut self.scratch);
        // Formatting a Parquet float is slow, and unnecessary once the column has too many values to list.
        let needs_text = self.seen.is_some() || !self.has_other_numbers;
        let text = match cell {
            Cell::Real(number) if number.is_finite() && !needs_text => &[][..],
            Cell::Integer(_) if !needs_text => &[],
            cell => cell.text(&mut scratch),
        };
        match self.seen.as_mut().and_then(|seen| seen.get_mut(text)) {
            Some(repeats) => repeats.rows += 1,
            None => self.observe_new(cell, text, row.number_override(at)),
        }
        self.scratch = scratch;
    }

    /// Returns the profile.
    pub fn finish(mut self) -> Profile {
        let texts = self.seen.as_ref().map(|seen| {
            let values = seen.iter().filter(|(_, repeats)| repeats.content != Content::Marker);
            let mut texts: Vec<String> =
                values.map(|(text, _)| String::from_utf8_lossy(text).into_owned()).collect();
            texts.sort_unstable();
            vec![texts]
        });
        self.add_repeats();
        let dates = self.profile.dates.count;
        Profile {
            texts,
            has_date_only_table: dates > 0 && dates == self.profile.cells,
            ..self.profile
        }
    }

    fn observe_new(&mut self, cell: Cell<'_>, text: &[u8], number_override: Option<Number>) {
        let content = self.classify(cell, text, number_override);
        if content == Content::Word
            && self.profile.words.len() < MAX_WORDS
            && text.len() <= MAX_LISTED_TEXT_BYTES
        {
            self.profile.words.entry(String::from_utf8_lossy(text).into_owned()).or_default();
        }
        self.add(content, text, 1);
        let Some(seen) = &mut self.seen else { return };
        if seen.len() < self.max_seen && text.len() <= MAX_LISTED_TEXT_BYTES {
            seen.insert(text.into(), Repeats { content, rows: 0 });
        } else {
            self.add_repeats();
        }
    }

    /// Parses a cell, and records what its spelling says about the column.
    fn classify(
        &mut self,
        cell: Cell<'_>,
        text: &[u8],
        number_override: Option<Number>,
    ) -> Content {
        let number = match (number_override, cell) {
            (Some(Number::Finite(number)), Cell::Text(text)) if has_digits(text) => Some(number),
            (_, Cell::Text(text)) => number::parse_amount(text),
            (_, Cell::Integer(number)) => Some(number as f64),
            (_, Cell::Real(number)) => Some(number).filter(|number| number.is_finite()),
            (_, Cell::Missing) => None,
        };
        let Some(number) = number else { return self.classify_text(text) };
        match cell {
            Cell::Text(text) => {
                self.profile.currencies.extend(currency(text));
                self.profile.has_numeric_codes |= is_written_as_code(text, number, self.is_typed);
            }
            Cell::Integer(_) => {
                self.profile.has_numeric_codes |= number.abs() >= number::MAX_EXACT_INTEGER
            }
            Cell::Missing | Cell::Real(_) => {}
        }
        let kept = &mut self.profile.distinct_numbers;
        if kept.len() <= self.profile.limits.numbers {
            // Adding 0 turns -0 into 0.
            kept.insert((number + 0.0).to_bits());
        }
        // Among other numbers, `20130210` is a number too.
        let may_be_date = !self.has_other_numbers && text.len() == "YYYYMMDD".len();
        let date = if may_be_date { self.zone.parse_moment(text) } else { None };
        self.has_other_numbers |= date.is_none();
        Content::Number(number, date)
    }

    fn classify_text(&mut self, text: &[u8]) -> Content {
        if is_missing(text) {
            return Content::Marker;
        }
        let is_probed = self.profile.dates.count > 0 || self.failed_date_probes < MAX_DATE_PROBES;
        if !is_probed || !has_digits(text) {
            return Content::Word;
        }
        let moment = self.zone.parse_moment(text);
        self.failed_date_probes += u64::from(moment.is_none());
        moment.map_or(Content::Word, Content::Date)
    }

    fn add(&mut self, content: Content, text: &[u8], rows: u64) {
        let profile = &mut self.profile;
        match content {
            Content::Marker => {
                *profile.markers.entry(String::from_utf8_lossy(text).into_owned()).or_default() +=
                    rows;
                return;
            }
            Content::Number(number, date) => {
                profile.numbers.add(number, rows);
                date.into_iter().for_each(|date| profile.numeric_dates.add(date, rows));
            }
            Content::Date(moment) => profile.dates.add(moment, rows),
            Content::Word if is_message_list(text) => profile.message_lists += rows,
            // The words of free text are not counted further, because no rule depends on them.
            Content::Word if profile.words.len() >= MAX_WORDS && profile.numbers.count == 0 => {}
            Content::Word => {
                let counted =
                    std::str::from_utf8(text).ok().and_then(|text| profile.words.get_mut(text));
                counted.into_iter().for_each(|counted| *counted += rows);
            }
        }
        if content == Content::Word {
            profile.lengths.add(text, rows);
        }
        profile.cells += rows;
    }

    /// Adds the cells that were only counted, and stops keeping texts.
    fn add_repeats(&mut self) {
        let seen = self.seen.take().unwrap_or_default();
        for (text, Repeats { content, rows }) in
            seen.into_iter().filter(|(_, repeats)| repeats.rows > 0)
        {
            self.add(content, &text, rows);
        }
    }
}

/// Returns the currency of a monetary amount. Texts that begin and end with a digit, as most numbers do, have none.
fn currency(text: &[u8]) -> Option<String> {
    let is_digit = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_digit);
    if is_digit(text.first()) && is_digit(text.last()) {
        return None;
    }
    money::currency(std::str::from_utf8(text).ok()?).map(str::to_owned)
}

fn has_digits(text: &[u8]) -> bool {
    text.iter().any(u8::is_ascii_digit)
}

/// Whether a text begins like a JSON list of objects.
fn is_message_list(text: &[u8]) -> bool {
    text.strip_prefix(b"[").is_some_and(|rest| rest.trim_ascii_start().starts_with(b"{"))
}
