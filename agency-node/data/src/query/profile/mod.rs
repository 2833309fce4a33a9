//! Infers whether a column holds numbers, dates or texts, and collects its range and distinct values.

mod values;

use std::collections::{BTreeSet, HashSet};

use tributary_value::calendar::Moment;
use tributary_value::matching::{is_missing, is_numeric_code};
use tributary_value::{money, number, spellings};

use self::values::{DateStats, NumberStats};
use crate::source::{Cell, Number, Row, Table, Zone};

/// Maximum length in bytes of a text that a query can list.
const MAX_LISTED_TEXT_BYTES: usize = 256;

/// Number of failed date parses after which a column without any date is no longer checked for dates.
const MAX_DATE_PROBES: u64 = 10_000;

/// Limits on the distinct values collected per column. A column that exceeds its limit gets no list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DistinctLimits {
    /// The limit that applies separately to numbers and to dates.
    pub numbers: usize,
    /// The limit for texts.
    pub texts: usize,
}

/// The inferred type of a column.
#[derive(Debug, Clone, PartialEq)]
pub enum Kind {
    /// Every non-missing cell is a number.
    Numbers {
        /// The minimum value.
        min: f64,
        /// The maximum value.
        max: f64,
        /// The distinct values in ascending order, unless there are too many.
        values: Option<Vec<f64>>,
    },
    /// `true` and `false`.
    Boolean,
    /// Every non-missing cell is a date or timestamp.
    Dates(Span),
    /// Anything else.
    Texts {
        /// The distinct values in ascending order (different spellings of one value are listed once), unless there are
        /// too many or one is too long.
        values: Option<Vec<String>>,
        /// The minimum and maximum, if more than half of the non-missing cells are numbers.
        numbers: Option<(f64, f64)>,
        /// The range of dates, if at least half of the non-missing cells, or all of the column's non-missing cells in
        /// one agency's table, are dates.
        days: Option<Span>,
    },
    /// Every cell is missing.
    Empty,
}

/// The range of a column's dates or timestamps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Span {
    /// The earliest date.
    pub first: Moment,
    /// The latest date.
    pub last: Moment,
    /// Whether any value has a time of day other than midnight.
    pub times: bool,
    /// The distinct values in ascending order, unless there are too many.
    pub values: Option<Vec<Moment>>,
}

/// Accumulated statistics of one column.
#[derive(Debug, Clone)]
pub struct Profile {
    limits: DistinctLimits,
    /// Number of non-missing cells.
    cells: u64,
    numbers: NumberStats,
    days: DateStats,
    /// Numbers such as `20130210`, which are read as dates if the column also has dates in another notation.
    numeric_dates: DateStats,
    /// Number of cells that contain digits but are neither numbers nor dates.
    failed_date_probes: u64,
    /// Whether at least one of the merged tables has nothing but dates in this column's non-missing cells.
    has_date_only_table: bool,
    /// Whether any number is written like an identifier (a *code*) rather than a quantity, such as `007`.
    has_numeric_codes: bool,
    /// The currencies of monetary amounts.
    currencies: BTreeSet<String>,
    /// Whether any cell is empty.
    has_blanks: bool,
    /// The distinct texts of each merged table, or `None` if there are too many or one is too long.
    texts: Option<Vec<HashSet<Box<[u8]>>>>,
    /// The conventional missing-value markers seen. They are kept because in a column of countries `NA` may be Namibia.
    missing_markers: HashSet<Box<[u8]>>,
}

/// Per-table context for profiling cells.
pub(super) struct ProfileContext {
    /// Whether the file format distinguishes text cells from numeric cells.
    is_typed: bool,
    zone: Zone,
    scratch: Vec<u8>,
}

impl ProfileContext {
    pub(super) fn from_table(table: &dyn Table) -> Self {
        Self { is_typed: table.has_typed_texts(), zone: table.zone(), scratch: Vec::new() }
    }
}

impl Profile {
    /// Creates an empty profile.
    pub fn new(limits: DistinctLimits) -> Self {
        Self {
            limits,
            cells: 0,
            numbers: NumberStats::empty(),
            days: DateStats::empty(),
            numeric_dates: DateStats::empty(),
            failed_date_probes: 0,
            has_date_only_table: false,
            has_numeric_codes: false,
            currencies: BTreeSet::new(),
            has_blanks: false,
            texts: Some(vec![HashSet::new()]),
            missing_markers: HashSet::new(),
        }
    }

    /// Adds a cell to the profile.
    pub(super) fn observe(&mut self, row: &Row, at: usize, context: &mut ProfileContext) {
        let ProfileContext { is_typed, zone, scratch } = context;
        let cell = row.cell(at);
        let number = match (row.number_override(at), cell) {
            (_, Cell::Missing) => return self.has_blanks = true,
            (Some(Number::Finite(number)), Cell::Text(text)) if has_digits(text) => Some(number),
            (_, Cell::Text(text)) => number::parse_amount(text),
            (_, Cell::Integer(number)) => Some(number as f64),
            (_, Cell::Real(number)) => Some(number).filter(|number| number.is_finite()),
        };
        let text = cell.text(scratch);
        if number.is_none() && is_missing(text) {
            self.missing_markers.insert(text.into());
            return;
        }
        self.cells += 1;
        match number {
            Some(number) => {
                // Try to parse the number as a date only while all earlier numbers were valid dates: among other
                // numbers, `20130210` is a number.
                // A date in the form YYYYMMDD has 8 digits.
                if text.len() == 8 && self.numeric_dates.count == self.numbers.count {
                    self.numeric_dates.add(zone.parse_moment(text));
                }
                self.numbers.add(number);
                if let Cell::Text(text) = cell
                    && let Some(currency) = currency(text)
                {
                    self.currencies.insert(currency);
                }
                self.has_numeric_codes |= match cell {
                    Cell::Text(text) => is_code(text, number, *is_typed),
                    Cell::Integer(_) => number.abs() >= number::MAX_EXACT_INTEGER,
                    Cell::Missing | Cell::Real(_) => false,
                };
            }
            None if has_digits(text)
                && (self.days.count > 0 || self.failed_date_probes < MAX_DATE_PROBES) =>
            {
                let before = self.days.count;
                self.days.add(zone.parse_moment(text));
                self.failed_date_probes += u64::from(self.days.count == before);
            }
            None => {}
        }
        let texts = self.texts.as_mut().and_then(|tables| tables.last_mut());
        match texts {
            Some(_) if text.len() > MAX_LISTED_TEXT_BYTES => self.texts = None,
            Some(texts) if !texts.contains(text) => _ = texts.insert(text.into()),
            _ => {}
        }
        self.enforce_limits();
    }

    /// Drops the lists of distinct values that exceed their limits.
    fn enforce_limits(&mut self) {
        let DistinctLimits { numbers, texts } = self.limits;
        self.numbers.values.take_if(|values| values.len() > numbers);
        self.days.values.take_if(|values| values.len() > numbers);
        self.numeric_dates.values.take_if(|values| values.len() > numbers);
        self.texts.take_if(|tables| tables.iter().any(|table| table.len() > texts));
    }

    /// Merges the profile of the same column in another table.
    pub fn merge(&mut self, other: Self) {
        self.has_date_only_table = self.holds_only_dates() || other.holds_only_dates();
        self.has_blanks |= other.has_blanks;
        self.currencies.extend(other.currencies);
        self.numeric_dates.merge(other.numeric_dates);
        self.failed_date_probes += other.failed_date_probes;
        self.cells += other.cells;
        self.has_numeric_codes |= other.has_numeric_codes;
        self.numbers.merge(other.numbers);
        self.days.merge(other.days);
        self.missing_markers.extend(other.missing_markers);
        let texts = self.texts.take().zip(other.texts);
        self.texts = texts.map(|(a, b)| a.into_iter().chain(b).collect());
        self.enforce_limits();
    }

    /// Returns whether at least one of the profiled tables has nothing but dates in this column's non-missing cells.
    fn holds_only_dates(&self) -> bool {
        self.has_date_only_table || (self.days.count > 0 && self.days.count == self.cells)
    }

    /// Returns the column's lexicographically first missing-value marker, such as `NA`. Returns `None` unless the
    /// column treats such markers as ordinary values and also has empty cells.
    pub fn missing_markers(&self) -> Option<&[u8]> {
        let markers_are_values =
            matches!(self.kind(), Kind::Texts { values: Some(_), numbers: None, days: None });
        self.missing_markers
            .iter()
            .min()
            .filter(|_| self.has_blanks && markers_are_values)
            .map(AsRef::as_ref)
    }

    /// Returns the currencies of the column's amounts, if there are several.
    pub fn currencies(&self) -> Option<String> {
        let names = || self.currencies.iter().map(String::as_str).collect::<Vec<_>>();
        (self.currencies.len() > 1).then(|| names().join(" and "))
    }

    /// Returns the column's inferred type.
    pub fn kind(&self) -> Kind {
        let Self { cells, numbers, .. } = self;
        let mut days = self.days.clone();
        // In a column with dates, numbers count as dates if all of them are valid dates.
        if days.count > 0 && self.numeric_dates.count == numbers.count {
            days.merge(self.numeric_dates.clone());
        }
        match *cells {
            0 => return Kind::Empty,
            // A sum over several currencies is meaningless.
            _ if self.currencies.len() > 1 => {
                return Kind::Texts { values: self.values(), numbers: None, days: None };
            }
            cell_count if numbers.count == cell_count && !self.has_numeric_codes => {
                return Kind::Numbers {
                    min: numbers.min,
                    max: numbers.max,
                    values: numbers.list(),
                };
            }
            _ => {}
        }
        let span = days.span();
        if let Some(span) = span.clone().filter(|_| days.count == *cells) {
            return Kind::Dates(span);
        }
        let range = (2 * numbers.count > *cells).then_some((numbers.min, numbers.max));
        // Keep the date range if any one table holds only dates, even if most cells overall are not dates: other
        // agencies may write their dates in an unrecognised format.
        let days = span.filter(|_| self.holds_only_dates() || 2 * days.count >= *cells);
        let values = self.values();
        let equals_word = |text: &String, word: &str| text.eq_ignore_ascii_case(word);
        match values {
            Some(values)
                if values
                    .iter()
                    .all(|text| equals_word(text, "true") || equals_word(text, "false")) =>
            {
                Kind::Boolean
            }
            values => {
                // `NA` means a missing value in a column of numbers or dates, but is an ordinary value in a column of
                // categories (texts or numeric codes).
                let are_codes = (range.is_none() || self.has_numeric_codes) && days.is_none();
                let markers = self.missing_markers.iter().filter(|_| are_codes);
                let markers: Vec<String> =
                    markers.map(|text| String::from_utf8_lossy(text).into_owned()).collect();
                let markers = sorted(markers);
                let markers =
                    spellings::merge_value_lists(markers.iter().map(|text| [text.as_str()]));
                let markers = markers.into_iter().map(str::to_owned).collect::<Vec<_>>();
                let values = values.map(|values| sorted([values, markers].concat()));
                Kind::Texts { values, numbers: range, days }
            }
        }
    }

    /// Returns the distinct texts of all tables with spelling variants merged, or `None` if there are too many.
    fn values(&self) -> Option<Vec<String>> {
        let list = |table: &HashSet<Box<[u8]>>| {
            sorted(table.iter().map(|text| String::from_utf8_lossy(text).into_owned()).collect())
        };
        let lists: Vec<Vec<String>> = self.texts.as_ref()?.iter().map(list).collect();
        let merged =
            spellings::merge_value_lists(lists.iter().map(|list| list.iter().map(String::as_str)));
        let values = merged.into_iter().map(str::to_owned).collect::<Vec<_>>();
        (values.len() <= self.limits.texts).then_some(values)
    }
}

fn sorted(mut values: Vec<String>) -> Vec<String> {
    values.sort();
    values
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

/// Returns whether a number is written as a code. In a cell that is typed as text, any non-canonical notation makes the
/// number a code.
fn is_code(text: &[u8], number: f64, is_typed: bool) -> bool {
    // Fast path for the most common cells.
    // A number with fewer than 16 digits is exact in an f64.
    if text.len() < 16 && text.first().is_some_and(|byte| matches!(byte, b'1'..=b'9')) && !is_typed
    {
        return false;
    }
    let text = std::str::from_utf8(text).unwrap_or_default();
    is_numeric_code(text) || (is_typed && number.to_string() != text)
}
