//! Classifies cells for format inference. Each format that can be inferred (a decimal mark or a date order) treats all
//! cells of a class alike, so the class counts are sufficient to infer a column's format.

use std::ops::{Index, IndexMut};

use tributary_value::calendar::Moment;
use tributary_value::number::{parse_amount, parse_with_decimal_comma, parse_with_decimal_point};

use crate::reader::restored::{date_in_both_orders, parse_integer_with_zero_fraction};

/// The class of a cell that is not missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    /// A cell that the file stores with a numeric type, as Parquet can, rather than as text.
    Typed,
    /// One to three digits.
    ShortInteger,
    /// Any other number without a decimal mark.
    NoDecimalMark,
    /// A number that is valid only if the decimal mark is a point: `12.5`, `1,234.5`, `0.912`.
    Point,
    /// A number with a decimal point whose decimals are all zero: `50.0`.
    PointZero,
    /// A number that is valid only if the decimal mark is a comma: `12,5`, `1.234,5`.
    Comma,
    /// A number with a decimal comma whose decimals are all zero: `50,0`.
    CommaZero,
    /// `1.234`, which is 1.234 if no decimal mark is specified, and 1234 if the decimal mark is a comma.
    AmbiguousPoint,
    /// `1,234`, which is invalid if no decimal mark is specified, 1234 if the decimal mark is a point, and 1.234 if it
    /// is a comma.
    AmbiguousComma,
    /// A date that can be read without specifying a date format: `2024-01-31`.
    StandardDate,
    /// A date such as `3/4/2024`, with its separator's index in `DATE_ORDERS` and the orders of day and month in which
    /// it is valid.
    OrderedDate(usize, Order),
    /// The Boolean text `t` or `T`.
    True,
    /// The Boolean text `f` or `F`.
    False,
    /// A text without a digit.
    Word,
    /// Any other text: `>2000`, `V17`.
    Other,
}

/// The orders of day and month in which a date is valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    DayFirst,
    MonthFirst,
    /// Valid in both orders, which give the same date: `1/1/2024`.
    Symmetric,
    /// Valid in both orders, which give different dates: `3/4/2024`.
    Ambiguous,
}

/// The number of classes: 14 without parameters, and `OrderedDate` with 2 separators and 4 orders.
const CLASSES: usize = 22;

/// Longest text, in bytes, that is tested for being a `StandardDate`.
const MAX_DATE_LENGTH: usize = 96;

impl Class {
    pub(super) const ALL: [Self; CLASSES] = [
        Self::AmbiguousPoint,
        Self::AmbiguousComma,
        Self::Comma,
        Self::CommaZero,
        Self::Point,
        Self::PointZero,
        Self::Typed,
        Self::ShortInteger,
        Self::NoDecimalMark,
        Self::StandardDate,
        Self::True,
        Self::False,
        Self::Word,
        Self::Other,
        Self::OrderedDate(0, Order::DayFirst),
        Self::OrderedDate(0, Order::MonthFirst),
        Self::OrderedDate(0, Order::Symmetric),
        Self::OrderedDate(0, Order::Ambiguous),
        Self::OrderedDate(1, Order::DayFirst),
        Self::OrderedDate(1, Order::MonthFirst),
        Self::OrderedDate(1, Order::Symmetric),
        Self::OrderedDate(1, Order::Ambiguous),
    ];

    /// Classifies a text with the same parsers that later read it.
    pub(super) fn from_text(text: &[u8]) -> Self {
        if let Some(class) = Self::with_decimal_point(text) {
            return class;
        }
        // The first cases are shortcuts for the most frequent cells.
        match text {
            _ if text.len() <= 15 && text.iter().all(u8::is_ascii_digit) => {
                if text.len() <= 3 {
                    Self::ShortInteger
                } else {
                    Self::NoDecimalMark
                }
            }
            [b'0'..=b'9', _, _, b'0'..=b'9', b'-', _, _, b'-', b'0'..=b'9', ..] => {
                Self::StandardDate
            }
            b"t" | b"T" => Self::True,
            b"f" | b"F" => Self::False,
            _ if is_word(text) => Self::Word,
            _ if is_code(text) => Self::Other,
            _ => Self::number(text).or_else(|| Self::date(text)).unwrap_or(Self::Other),
        }
    }

    /// Classifies a text that consists of digits and one decimal point. Returns `None` for any other text.
    fn with_decimal_point(text: &[u8]) -> Option<Self> {
        let unsigned = text.strip_prefix(b"-").unwrap_or(text);
        let digits = unsigned.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let ([first, ..], [b'.', decimals @ ..]) = unsigned.split_at(digits) else { return None };
        if decimals.is_empty() || !decimals.iter().all(u8::is_ascii_digit) {
            return None;
        }
        Some(match decimals.len() {
            3 if digits <= 3 && *first != b'0' => Self::AmbiguousPoint,
            _ => Self::classify_by_decimals(text, Self::Point, Self::PointZero),
        })
    }

    fn classify_by_decimals(
        text: &[u8],
        fractional_class: Self,
        zero_decimals_class: Self,
    ) -> Self {
        if parse_integer_with_zero_fraction(text).is_some() {
            zero_decimals_class
        } else {
            fractional_class
        }
    }

    fn number(bytes: &[u8]) -> Option<Self> {
        let default = parse_amount(bytes);
        let has_mark = bytes.iter().any(|byte| matches!(byte, b'.' | b','));
        if !has_mark && bytes.is_ascii() {
            return default.map(|_| Self::NoDecimalMark);
        }
        let text = std::str::from_utf8(bytes).ok()?;
        Some(match (default, parse_with_decimal_comma(text)) {
            (Some(default), Some(comma)) if default == comma => Self::NoDecimalMark,
            (Some(_), Some(_)) => Self::AmbiguousPoint,
            (Some(_), None) => Self::classify_by_decimals(bytes, Self::Point, Self::PointZero),
            (None, _) if parse_with_decimal_point(text).is_some() => Self::AmbiguousComma,
            (None, Some(_)) => Self::classify_by_decimals(bytes, Self::Comma, Self::CommaZero),
            (None, None) => return None,
        })
    }

    fn date(text: &[u8]) -> Option<Self> {
        let Some((separator, readings)) = date_in_both_orders(text) else {
            let text = std::str::from_utf8(text).ok().filter(|t| t.len() <= MAX_DATE_LENGTH)?;
            return Moment::parse(text).map(|_| Self::StandardDate);
        };
        let order = match readings {
            [Some(_), None] => Order::DayFirst,
            [None, _] => Order::MonthFirst,
            [first, second] if first == second => Order::Symmetric,
            _ => Order::Ambiguous,
        };
        Some(Self::OrderedDate(separator, order))
    }

    /// Position in [`Class::ALL`].
    fn index(self) -> usize {
        match self {
            Self::AmbiguousPoint => 0,
            Self::AmbiguousComma => 1,
            Self::Comma => 2,
            Self::CommaZero => 3,
            Self::Point => 4,
            Self::PointZero => 5,
            Self::Typed => 6,
            Self::ShortInteger => 7,
            Self::NoDecimalMark => 8,
            Self::StandardDate => 9,
            Self::True => 10,
            Self::False => 11,
            Self::Word => 12,
            Self::Other => 13,
            Self::OrderedDate(separator, order) => 14 + 4 * separator.min(1) + order as usize,
        }
    }
}

/// Number of cells of a column in each class.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Counts([u64; CLASSES]);

impl Counts {
    pub(super) fn total(&self) -> u64 {
        self.0.iter().sum()
    }

    /// Counts the cells in the classes that `is_counted` selects.
    pub(super) fn sum(&self, is_counted: impl Fn(Class) -> bool) -> u64 {
        Class::ALL
            .into_iter()
            .zip(self.0)
            .filter(|(class, _)| is_counted(*class))
            .map(|x| x.1)
            .sum()
    }

    /// Counts the cells that are valid numbers only if the decimal mark is a point.
    pub(super) fn points(&self) -> u64 {
        self[Class::Point] + self[Class::PointZero]
    }

    /// Counts the cells that are valid numbers only if the decimal mark is a comma.
    pub(super) fn commas(&self) -> u64 {
        self[Class::Comma] + self[Class::CommaZero]
    }

    /// Counts the numbers whose value depends on the decimal mark.
    pub(super) fn ambiguous_numbers(&self) -> u64 {
        self[Class::AmbiguousPoint] + self[Class::AmbiguousComma]
    }

    /// Counts the dates such as `3/4/2024` that have this order, with either separator.
    pub(super) fn dates(&self, order: Order) -> u64 {
        self[Class::OrderedDate(0, order)] + self[Class::OrderedDate(1, order)]
    }

    /// Returns the index in `DATE_ORDERS` of the separator that most such dates have.
    pub(super) fn date_separator(&self) -> usize {
        let dates_with =
            |index| self.sum(|class| matches!(class, Class::OrderedDate(own, _) if own == index));
        usize::from(dates_with(1) > dates_with(0))
    }

    /// Counts the cells in all numeric classes together.
    pub(super) fn numbers(&self) -> u64 {
        let unmarked = self[Class::Typed] + self[Class::ShortInteger] + self[Class::NoDecimalMark];
        unmarked + self.points() + self.commas() + self.ambiguous_numbers()
    }
}

impl Index<Class> for Counts {
    type Output = u64;

    fn index(&self, class: Class) -> &u64 {
        &self.0[class.index()]
    }
}

impl IndexMut<Class> for Counts {
    fn index_mut(&mut self, class: Class) -> &mut u64 {
        &mut self.0[class.index()]
    }
}

/// Whether a text is a code such as `V17` or `AB-1234`, which no format affects: it starts with a letter, and has no
/// point, comma or space. A text with a space could be a date that starts with a month name.
fn is_code(text: &[u8]) -> bool {
    let is_plain = |byte: &u8| byte.is_ascii() && !matches!(byte, b'.' | b',' | b' ');
    text.first().is_some_and(u8::is_ascii_alphabetic) && text.iter().all(is_plain)
}

/// Whether a text has no digit.
fn is_word(text: &[u8]) -> bool {
    // Non-ASCII digits, such as East Asian full-width ones, also count as digits.
    let has_non_ascii_digits =
        || std::str::from_utf8(text).is_ok_and(|text| text.contains(char::is_numeric));
    !text.iter().any(u8::is_ascii_digit) && (text.is_ascii() || !has_non_ascii_digits())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_classified_by_their_readings() {
        assert!(Class::ALL.iter().enumerate().all(|(at, class)| class.index() == at));
        for (texts, class) in [
            (&["7", "007"][..], Class::ShortInteger),
            (&["1234", "-5", "1e5", "1 234", "$5"], Class::NoDecimalMark),
            (&["12.5", "0.912", "1234.567", "1,234.5", "1,234,567", "$1.25"], Class::Point),
            (&["50.0", "-1.00"], Class::PointZero),
            (&["12,5", "0,912", "1.234,5", "1.234.567", "1,5 EUR"], Class::Comma),
            (&["50,0"], Class::CommaZero),
            (&["1.234", "1.000", "-12.345", "$1.234", "１．２３４"], Class::AmbiguousPoint),
            (&["1,234", "(1,234)"], Class::AmbiguousComma),
            (&["2024-01-31", "31.1.2024", "31-Jan-2024"], Class::StandardDate),
            (&["31/1/2024 8:05"], Class::OrderedDate(0, Order::DayFirst)),
            (&["1-31-2024"], Class::OrderedDate(1, Order::MonthFirst)),
            (&["01/01/2024"], Class::OrderedDate(0, Order::Symmetric)),
            (&["3/4/2024", "３/４/２０２４"], Class::OrderedDate(0, Order::Ambiguous)),
            (&["unknown", "m"], Class::Word),
            (&[">2000", "V17", "1,2,3", "3/4/24", "31/31/2024"], Class::Other),
        ] {
            for text in texts {
                assert_eq!(Class::from_text(text.as_bytes()), class, "{text}");
            }
        }
    }
}
