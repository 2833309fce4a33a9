//! The statistics that a format survey (a scan of a table that infers its column formats) collects for one column, and
//! the findings derived from them.

use tributary_value::calendar::Pattern;
use tributary_value::matching::is_missing;
use tributary_value::number::{parse_with_decimal_comma, parse_with_decimal_point};

use super::classes::{Class, Counts, Order};
use super::inference::{
    FileEvidence, Inferred, UnresolvedSetting, consists_of, has_thousands, misreads_part,
};
use super::{Ambiguity, Setting};
use crate::column_format::ColumnFormat;
use crate::reader::restored::DATE_ORDERS;
use crate::{ColumnType, Zone};

/// Maximum cells per `Class` (the apparent format of a cell's text) that are examined for UTC offsets and two-digit
/// years. These checks only produce warnings and affect no inferred format, so they may stop early.
const MAX_EXAMINED: u64 = 1000;

/// Maximum number of distinct texts per `Class` on which a date pattern is tried, and their possible lengths in bytes.
const MAX_EXAMPLES: usize = 32;
const EXAMPLE_BYTES: std::ops::RangeInclusive<usize> = 4..=96;

/// The statistics that the format survey collects for one column.
#[derive(Debug, Clone, Default)]
pub(super) struct ColumnStats {
    pub(super) counts: Counts,
    /// The counts of each file of a table in parts. Cells are added to the last.
    pub(super) parts: Vec<Counts>,
    /// Whether any cell that the file format stores as a number, rather than as text, is a floating-point number.
    has_reals: bool,
    /// For dates with a two-digit year: their pattern in day-first order, and the number of such dates.
    short_years: Option<(String, u64)>,
    /// Whether the first number of a date with a two-digit year was above 12, and so must be the day. `month_first`
    /// records the same for the second number.
    day_first: bool,
    month_first: bool,
    /// Whether any timestamp has a UTC offset.
    pub(super) instants: bool,
    /// Whether any cell is read as negative because of a minus sign behind its digits.
    pub(super) has_trailing_minus: bool,
    /// The first distinct texts of each class that could be dates.
    examples: Vec<(Class, Vec<String>)>,
}

/// Whether a text among numbers stands for a missing value: a dash, or a spreadsheet error such as `#NV` or `#DIV/0!`.
#[must_use]
pub fn is_placeholder(text: &[u8]) -> bool {
    text.starts_with(b"#") || text.iter().all(u8::is_ascii_punctuation)
}

impl ColumnStats {
    /// Counts one cell's text; `missing` are the texts that mean a missing value.
    pub(super) fn add(&mut self, text: &[u8], missing: &[String]) {
        let class = Class::from_text(text);
        let is_plain_number =
            matches!(class, Class::ShortInteger | Class::NoDecimalMark | Class::Point);
        let is_missing_value_code = || missing.iter().any(|code| code.as_bytes() == text);
        if (!is_plain_number && (is_placeholder(text) || is_missing(text)))
            || is_missing_value_code()
        {
            return;
        }
        self.count(class);
        self.has_trailing_minus |= class != Class::Word && has_trailing_minus(text);
        if self.counts[class] > MAX_EXAMINED {
            return;
        }
        if class != Class::Word {
            self.keep_example(class, text);
        }
        if class == Class::StandardDate {
            self.instants = self.instants || Zone::default().localised(text).is_some();
        } else if class == Class::Other
            && let Some((pattern, leading_numbers)) = short_date(text)
        {
            let (first, second) = leading_numbers.unwrap_or_default();
            self.day_first |= first > 12;
            self.month_first |= second > 12;
            self.short_years.get_or_insert((pattern, 0)).1 += 1;
        }
    }

    /// Whether the table's format suits only some of its files that have numbers.
    pub(super) fn has_misread_part(&self, inferred: Inferred) -> bool {
        let is_misread = |part: &Counts| misreads_part(inferred, part);
        self.parts.iter().any(is_misread)
            && self.parts.iter().any(|part| part.numbers() > 0 && !is_misread(part))
    }

    fn count(&mut self, class: Class) {
        self.counts[class] += 1;
        if let Some(part) = self.parts.last_mut() {
            part[class] += 1;
        }
    }

    /// Records a cell that the file stores with a numeric type, with its value if that is a whole number.
    pub(super) fn add_typed(&mut self, whole: Option<i64>) {
        self.count(Class::Typed);
        self.has_reals |= whole.is_none();
        if let Some(number) = whole.filter(|_| self.counts[Class::Typed] <= MAX_EXAMINED) {
            self.keep_example(Class::Typed, number.to_string().as_bytes());
        }
    }

    fn keep_example(&mut self, class: Class, text: &[u8]) {
        if !EXAMPLE_BYTES.contains(&text.len()) {
            return;
        }
        let example = || String::from_utf8_lossy(text).into_owned();
        match self.examples.iter_mut().find(|(own, _)| *own == class) {
            None => self.examples.push((class, vec![example()])),
            Some((_, texts)) => {
                if texts.len() < MAX_EXAMPLES && texts.iter().all(|kept| kept.as_bytes() != text) {
                    texts.push(example());
                }
            }
        }
    }

    /// Returns the date pattern of `format`, with `/` or `-` as its separator, if it reads some of the column's cells.
    pub(super) fn fit_dates(&self, format: &ColumnFormat) -> Option<ColumnFormat> {
        let (text, first_year) = (format.date.as_ref()?, format.first_year);
        let examples = || self.examples.iter().flat_map(|(_, texts)| texts);
        let fits = |text: &String| {
            let Ok(pattern) = Pattern::new(text, first_year) else { return false };
            let dates = examples().filter(|example| pattern.read(example).is_some()).count();
            // Some amounts and identifiers are valid as YYMMDD by chance.
            let is_digits = text.bytes().all(|byte| b"YMDhms".contains(&byte));
            let numbers = examples().filter(|example| is_digits && example.len() == text.len());
            dates > 0 && 2 * dates >= numbers.count()
        };
        let date =
            [text.clone(), text.replace('-', "/"), text.replace('/', "-")].into_iter().find(fits);
        date.is_some().then(|| ColumnFormat { date, first_year, ..ColumnFormat::default() })
    }

    /// The column type to record when the dataset is registered.
    pub(super) fn column_type(&self, inferred: Inferred) -> Option<ColumnType> {
        let counts = &self.counts;
        let fractions = counts[Class::Point] + counts[Class::Comma] + counts.ambiguous_numbers();
        match inferred {
            Inferred::Numbers(_) if fractions == 0 && !self.has_reals => Some(ColumnType::Whole),
            Inferred::Numbers(_) => Some(ColumnType::Numbers),
            Inferred::Dates(_) => Some(ColumnType::Dates),
            Inferred::Text | Inferred::BooleanLetters => None,
        }
    }

    /// Describes the few cells that do not follow the inferred format, if there are any.
    pub(super) fn outliers(&self, inferred: Inferred) -> Option<String> {
        let counts = &self.counts;
        let (cells, description) = match inferred {
            Inferred::Numbers(Some(',')) => {
                (counts.points(), "a decimal point, but the column uses decimal commas")
            }
            Inferred::Numbers(None) => (
                counts.commas() + counts[Class::AmbiguousComma],
                "a comma or several points, but the column uses decimal points; 12,5 is read as 12.5, 1.234 as a \
                 decimal, and 1,234 as missing",
            ),
            Inferred::Numbers(_) => {
                (counts.commas(), "a decimal comma, but the column uses decimal points")
            }
            Inferred::Dates(None) => (
                counts.sum(|class| matches!(class, Class::OrderedDate(_, Order::Ambiguous))),
                "a date in which either the day or the month may come first, which is read as missing",
            ),
            Inferred::Dates(Some((separator_index, order))) => (
                counts.sum(|class| match class {
                    Class::OrderedDate(cell_separator_index, found) => {
                        cell_separator_index != separator_index
                            || ![order, Order::Symmetric, Order::Ambiguous].contains(&found)
                    }
                    _ => false,
                }),
                "a date whose day/month order or separator differs from the rest of the column",
            ),
            Inferred::Text | Inferred::BooleanLetters => return None,
        };
        (cells > 0).then(|| format!("{cells} of {} cells have {description}", counts.total()))
    }

    /// Returns a warning, up to its remedy, if cells such as `1.234` are read as decimals although no cell of their column shows that the
    /// point is a decimal mark, while other columns use decimal commas or the column looks like grouped integers.
    pub(super) fn possible_thousands(
        &self,
        inferred: Inferred,
        file: FileEvidence,
    ) -> Option<String> {
        let is_default = inferred == Inferred::Numbers(None) && self.counts.points() == 0;
        let marked = self.counts[Class::AmbiguousPoint];
        let doubt = if !is_default || marked == 0 {
            return None;
        } else if file.has_commas() {
            "other columns have decimal commas"
        } else if marked > 1 && has_thousands(&self.counts, marked, 0) {
            "all such cells have three decimals and the others are integers below 1,000"
        } else {
            return None;
        };
        Some(format!(
            "1.234 is read as a decimal number, although {doubt}. If the point is a thousands separator"
        ))
    }

    /// Describes an unresolved setting for the operator. The suggested TOML line sets the likelier value, and names the
    /// alternative in a comment. `suggests_comma` is whether the file as a whole makes a decimal comma likelier than a
    /// decimal point.
    pub(super) fn ambiguity(
        &self,
        column: &str,
        unresolved: UnresolvedSetting,
        suggests_comma: bool,
    ) -> Ambiguity {
        let counts = &self.counts;
        let (points, commas) = (counts.points(), counts.commas());
        let decimal =
            if commas > points + counts[Class::AmbiguousPoint] || (suggests_comma && points == 0) {
                "decimal = \",\"  # or \".\""
            } else {
                "decimal = \".\"  # or \",\""
            };
        let date = |separator_index: usize| {
            let count = |order| counts[Class::OrderedDate(separator_index, order)];
            let [day, month] = DATE_ORDERS.get(separator_index).copied().unwrap_or_default();
            if count(Order::DayFirst) > count(Order::MonthFirst) {
                format!("date = {day:?}  # or {month:?}")
            } else {
                format!("date = {month:?}  # or {day:?}")
            }
        };
        let (setting, problem, line) = match unresolved {
            UnresolvedSetting::Decimal if counts.ambiguous_numbers() == 0 => (
                Setting::Decimal,
                "the cells may be numbers with a decimal comma, or text",
                decimal.to_owned(),
            ),
            UnresolvedSetting::Decimal => (
                Setting::Decimal,
                "the separator in 1,234 or 1.234 may be a thousands separator or a decimal mark",
                decimal.to_owned(),
            ),
            UnresolvedSetting::MixedDecimals => (
                Setting::Decimal,
                "the column mixes decimal points and decimal commas: use one decimal mark",
                decimal.to_owned(),
            ),
            UnresolvedSetting::DateOrder(separator_index) => (
                Setting::Date,
                "the dates do not show whether the day or the month comes first",
                date(separator_index),
            ),
            UnresolvedSetting::MixedDates(separator_index) => (
                Setting::Date,
                "the column mixes day-first and month-first dates: use one order",
                date(separator_index),
            ),
            UnresolvedSetting::BooleanLetters => (
                Setting::BooleanLetters,
                "t and f may be true and false, or codes",
                "truth = true  # or false".to_owned(),
            ),
            UnresolvedSetting::Type => (
                Setting::Type,
                "the cells may be numbers (5.0 equals 5) or codes (5.0 differs from 5)",
                "decimal = \".\"  # for codes, delete this line but keep the section header"
                    .to_owned(),
            ),
        };
        let advise = |advice| format!("{problem}: {advice}");
        let (asks_for_setting, [problem, problem_with_options]) = match unresolved {
            UnresolvedSetting::Decimal => (true, Ambiguity::SET_DECIMAL.map(advise)),
            UnresolvedSetting::DateOrder(_) => (true, Ambiguity::SET_DATE_ORDER.map(advise)),
            _ => (false, [problem; 2].map(str::to_owned)),
        };
        Ambiguity {
            column: column.to_owned(),
            setting,
            asks_for_setting,
            is_unexpected: false,
            problem,
            problem_with_options,
            line,
        }
    }

    /// The setting that a column of dates with two-digit years needs. Their century is never inferred.
    pub(super) fn century_ambiguity(&self, column: &str) -> Option<Ambiguity> {
        let (pattern, short_year_count) = self.short_years.as_ref()?;
        let unclassified_cells = self.counts[Class::Other];
        // Only the first `MAX_EXAMINED` cells were checked, so their share of such dates is extrapolated to the
        // column.
        if !consists_of(
            unclassified_cells * short_year_count / unclassified_cells.clamp(1, MAX_EXAMINED),
            &self.counts,
        ) {
            return None;
        }
        let month_first_pattern = pattern.replace('M', "?").replace('D', "M").replace('?', "D");
        let (suggested_pattern, patterns) = match (self.day_first, self.month_first) {
            _ if pattern.contains("MON") => (pattern, format!("{pattern:?}")),
            (true, false) => (pattern, format!("{pattern:?}")),
            (false, true) => (&month_first_pattern, format!("{month_first_pattern:?}")),
            _ => (pattern, format!("{pattern:?} or {month_first_pattern:?}")),
        };
        let describe = |date: &str, first_year: &str| {
            format!(
                "two-digit years may be in any century: {date} {patterns} and the start of their 100-year range, as in \
                 {first_year} 1930"
            )
        };
        Some(Ambiguity {
            column: column.to_owned(),
            setting: Setting::FirstYear,
            asks_for_setting: true,
            is_unexpected: false,
            problem: describe("set date =", "first_year ="),
            problem_with_options: describe("use --date", "--first-year"),
            line: format!("date = {suggested_pattern:?}\nfirst_year = 1930"),
        })
    }
}

/// Recognises a date with a two-digit year. Returns its day-first pattern, and its first two numbers if the month is
/// numeric.
fn short_date(text: &[u8]) -> Option<(String, Option<(u32, u32)>)> {
    let text = std::str::from_utf8(text)
        .ok()
        .filter(|text| text.starts_with(|c: char| c.is_ascii_digit()))?;
    let mark = text.chars().find(|letter| !letter.is_ascii_digit())?;
    let separator = if mark.is_ascii_alphabetic() { String::new() } else { mark.to_string() };
    let is_date = |pattern: &str| {
        Pattern::new(pattern, Some(2000)).is_ok_and(|pattern| pattern.read(text).is_some())
    };
    let month_name_pattern = format!("D{separator}MON{separator}YY");
    if is_date(&month_name_pattern) {
        return Some((month_name_pattern, None));
    }
    let mut numbers = text.splitn(3, mark).filter(|_| matches!(mark, '/' | '-' | '.'));
    let leading_numbers = (numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?);
    let patterns = [format!("D{mark}M{mark}YY"), format!("M{mark}D{mark}YY")];
    patterns
        .iter()
        .any(|pattern| is_date(pattern))
        .then(|| (format!("D{mark}M{mark}YY"), Some(leading_numbers)))
}

/// Whether a text such as `2,500-` is read as a negative number.
fn has_trailing_minus(text: &[u8]) -> bool {
    let tail = text.rsplit(u8::is_ascii_digit).next().unwrap_or_default();
    let is_negative = |text: &str| {
        let number = parse_with_decimal_point(text).or_else(|| parse_with_decimal_comma(text));
        number.is_some_and(|number| number < 0.0)
    };
    String::from_utf8_lossy(tail).contains(['-', '\u{2212}'])
        && std::str::from_utf8(text).is_ok_and(is_negative)
}
