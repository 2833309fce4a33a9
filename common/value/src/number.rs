//! Parses numbers as people and spreadsheets write them.
//!
//! If the column's separator convention is unknown, only unambiguous text is parsed as a number. `1,234.50` and `12 %`
//! are unambiguous, but `1,234` depends on the column's decimal separator, which the caller must determine. Use
//! [`parse`] where the text may be a category code, and [`parse_amount`] in a numeric column, where `$5` and `(5)` are
//! also numbers.

use std::borrow::Cow;

use icu_normalizer::ComposingNormalizerBorrowed;

use crate::money;

/// `2^53`, beyond which `f64` cannot represent every integer.
pub const MAX_EXACT_INTEGER: f64 = 9_007_199_254_740_992.0;

/// Formats a number with commas as thousands separators.
pub fn format_thousands(number: impl ToString) -> String {
    let number = number.to_string();
    let (integer_part, rest) = number.split_at(number.find(['.', 'e']).unwrap_or(number.len()));
    let digits = integer_part.trim_start_matches('-');
    let mut text = integer_part.strip_suffix(digits).unwrap_or_default().to_owned();
    for (at, digit) in digits.char_indices() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text + rest
}

/// Parses a finite number. A percent sign is ignored: `12 %` is 12.
pub fn parse(text: &[u8]) -> Option<f64> {
    // Fast path for small integers such as pixels and counts, which fill most wide tables.
    if matches!(text.len(), 1..=6) && text.iter().all(u8::is_ascii_digit) {
        let value = text.iter().fold(0u32, |value, digit| value * 10 + u32::from(digit - b'0'));
        return Some(f64::from(value));
    }
    let text = std::str::from_utf8(text).ok()?;
    parse_finite(text).or_else(|| {
        let text = normalize(text);
        parse_finite(&text).or_else(|| match separator_format(&text) {
            NumberFormat::Point => parse_with_decimal_point(&text),
            _ => None,
        })
    })
}

/// Parses a cell of a numeric column. In addition to [`parse`], accepts currency amounts, Fortran exponents, and the
/// negatives `(5)` and `12-` (but not a single digit with a trailing minus, such as `2-`, which may be a school grade).
pub fn parse_amount(text: &[u8]) -> Option<f64> {
    parse(text).or_else(|| {
        let (sign, number) =
            money::strip_accounting_notation(&normalize(std::str::from_utf8(text).ok()?))?;
        parse(number.as_bytes()).map(|number| sign * number)
    })
}

fn parse_finite(text: &str) -> Option<f64> {
    text.parse().ok().filter(|value: &f64| value.is_finite())
}

/// Normalises typographic minus signs and full-width digits, and removes a percent sign.
fn normalize(text: &str) -> Cow<'_, str> {
    let text = if text.is_ascii() {
        Cow::Borrowed(text)
    } else if text.contains(['²', '³', '¹']) || text.contains(is_footnote_mark) {
        // A superscript is a footnote mark and must not become a digit.
        return Cow::Borrowed(text);
    } else {
        let normal = ComposingNormalizerBorrowed::new_nfkc().normalize(text);
        let normal = normal.replace('\u{2212}', "-");
        Cow::Owned(normal.replace(['\u{2018}', '\u{2019}', '\u{2bc}'], "'"))
    };
    let number = text.trim();
    match number.strip_suffix('%') {
        Some(number) => Cow::Owned(number.trim_end().to_owned()),
        None if number.len() < text.len() => Cow::Owned(number.to_owned()),
        None => text,
    }
}

/// Whether a character is a superscript, subscript or circled character.
fn is_footnote_mark(character: char) -> bool {
    matches!(character, '\u{2070}'..='\u{209f}' | '\u{2460}'..='\u{24ff}')
}

/// The separator convention that a number implies for its column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NumberFormat {
    /// A plain number without grouping.
    Plain,
    /// A decimal point with thousands separators: `1,234.5`.
    Point,
    /// A decimal comma: `1.234,5`, `12,5`.
    Comma,
    /// Valid in both conventions: `1,234`.
    Ambiguous,
    /// Not a number.
    None,
}

/// Detects the separator convention of a cell in a possibly numeric column.
pub fn detect_format(text: &[u8]) -> NumberFormat {
    let Ok(text) = std::str::from_utf8(text) else { return NumberFormat::None };
    let text = normalize(text);
    let format_of = |text: &str| {
        if parse_finite(text).is_some() { NumberFormat::Plain } else { separator_format(text) }
    };
    match format_of(&text) {
        NumberFormat::None => money::strip_accounting_notation(&text)
            .map_or(NumberFormat::None, |(_, number)| format_of(&number)),
        detected => detected,
    }
}

/// Determines the separator conventions in which the digit grouping of `text` is valid.
fn separator_format(text: &str) -> NumberFormat {
    let digits = text.trim_start_matches(['-', '+']);
    let starts_exponent = |at: &usize| {
        digits.get(*at..).is_some_and(|rest| parse_finite(&format!("1{rest}")).is_some())
    };
    let end = digits.find(['e', 'E']).filter(starts_exponent).unwrap_or(digits.len());
    let digits = digits.split_at(end).0;
    if !digits.bytes().all(|b| b.is_ascii_digit() || matches!(b, b',' | b'.' | b' ' | b'\'')) {
        return NumberFormat::None;
    }
    let point = has_valid_grouping(digits, &[',', ' ', '\''], '.');
    let comma = has_valid_grouping(digits, &['.', ' ', '\''], ',');
    match (point, comma) {
        // A number such as `1 234` has no comma or point, so it is unambiguous.
        (true, true) if !digits.contains([',', '.']) => NumberFormat::Point,
        (true, true) => NumberFormat::Ambiguous,
        (true, false) => NumberFormat::Point,
        (false, true) => NumberFormat::Comma,
        (false, false) => NumberFormat::None,
    }
}

/// Whether `digits` is a valid number with these thousands and decimal separators.
fn has_valid_grouping(digits: &str, group_separators: &[char], decimal_separator: char) -> bool {
    let all_digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let has_digit_count =
        |size: usize| move |group: &&str| group.len() == size && all_digits(group);
    let (integer_part, fraction) = match digits.split_once(decimal_separator) {
        Some((integer_part, fraction)) => (integer_part, Some(fraction)),
        None => (digits, None),
    };
    let mut groups = integer_part.split(group_separators);
    let first = groups.next().unwrap_or_default();
    let rest: Vec<&str> = groups.collect();
    let is_first_group_valid = rest.is_empty() || (first.len() <= 3 && !first.starts_with('0'));
    // Indian grouping uses pairs of digits above the thousands: 1,23,456.
    let is_indian_grouping = || match rest.split_last() {
        Some((last, middle_groups)) => {
            let has_indian_group_sizes = has_digit_count(3)(last)
                && !middle_groups.is_empty()
                && middle_groups.iter().all(has_digit_count(2));
            has_indian_group_sizes
                && first.len() <= 2
                && !integer_part.contains(|b: char| b != ',' && !b.is_ascii_digit())
        }
        None => false,
    };
    all_digits(first)
        && is_first_group_valid
        && (rest.iter().all(has_digit_count(3)) || is_indian_grouping())
        && fraction.is_none_or(all_digits)
}

/// Parses a number with a decimal point. Commas, spaces and apostrophes separate thousands.
pub fn parse_with_decimal_point(text: &str) -> Option<f64> {
    parse_grouped_number(&normalize(text), &[',', ' ', '\''], '.')
}

/// Parses a number with a decimal comma. Points, spaces and apostrophes separate thousands.
pub fn parse_with_decimal_comma(text: &str) -> Option<f64> {
    parse_grouped_number(&normalize(text), &['.', ' ', '\''], ',')
}

/// Parses a correctly grouped number, with an optional exponent or accounting notation.
fn parse_grouped_number(
    text: &str,
    group_separators: &[char],
    decimal_separator: char,
) -> Option<f64> {
    let as_amount = || {
        let (sign, number) = money::strip_accounting_notation(text)?;
        parse_with_exponent(&number, group_separators, decimal_separator)
            .map(|number| sign * number)
    };
    parse_with_exponent(text, group_separators, decimal_separator).or_else(as_amount)
}

fn parse_with_exponent(
    text: &str,
    group_separators: &[char],
    decimal_separator: char,
) -> Option<f64> {
    let (number, exponent) = text.split_at(text.find(['e', 'E']).unwrap_or(text.len()));
    let digits = number.trim_start_matches(['-', '+']);
    let number = number.replace(group_separators, "").replace(decimal_separator, ".");
    has_valid_grouping(digits, group_separators, decimal_separator)
        .then(|| parse_finite(&format!("{number}{exponent}")))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_separators_are_inserted() {
        for (number, text) in [
            ("1234567.5", "1,234,567.5"),
            ("-1000", "-1,000"),
            ("999", "999"),
            ("-12", "-12"),
            ("0", "0"),
        ] {
            assert_eq!(format_thousands(number), text);
        }
    }

    #[test]
    fn only_unambiguous_numbers_are_parsed() {
        for (text, expected) in [
            ("007", 7.0),
            ("1234567", 1_234_567.0),
            ("-1.5e3", -1500.0),
            ("1,234.50", 1234.5),
            ("-1,234,567", -1_234_567.0),
            ("12 %", 12.0),
            ("1'234.5", 1234.5),
            ("1\u{2019}234.50", 1234.5),
            ("1\u{2019}234", 1234.0),
            ("1,23,456.00", 123_456.0),
            ("12,34,56,789", 123_456_789.0),
            ("1\u{a0}234", 1234.0),
            ("\u{2212}5", -5.0),
            ("5\u{a0}", 5.0),
            ("１２.5", 12.5),
        ] {
            assert_eq!(parse(text.as_bytes()), Some(expected), "{text}");
        }
        for text in [
            "",
            "1,234",
            "12,5",
            "1.234,5",
            "1,23.4",
            "nan",
            "inf",
            "1e999",
            "12 years",
            "x",
            "1 2",
            "%",
            "45²",
            "1,23,45",
            "123,45,678",
            "1 23 456",
            "$5",
            "(5)",
            "5-",
            "1.5D+02",
        ] {
            assert_eq!(parse(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn currency_and_accounting_notation_parse_as_amounts() {
        for (text, expected) in [
            ("$1,234.50", 1234.5),
            ("$ 1.25", 1.25),
            ("-$1.25", -1.25),
            ("$-1.25", -1.25),
            ("(1,234.50)", -1234.5),
            ("($1,234.50)", -1234.5),
            ("$(5)", -5.0),
            ("12.50 \u{20ac}", 12.5),
            ("\u{20ac}12.50", 12.5),
            ("12.50 EUR", 12.5),
            ("CHF 1'234.50", 1234.5),
            ("Rs. 1,23,456.00", 123_456.0),
            ("123-", -123.0),
            ("1.5D+02", 150.0),
            ("-0.15d-1", -0.015),
            ("7", 7.0),
        ] {
            assert_eq!(parse_amount(text.as_bytes()), Some(expected), "{text}");
        }
        for text in [
            "$",
            "$1,234",
            "1.234,50 \u{20ac}",
            "--5",
            "-5-",
            "2-",
            "(-5)",
            "5 (3)",
            "()",
            "1D4",
            "12D4",
            "ABC 5",
            "5 kg",
            "$5$",
            "EURO 5",
            "5-3",
            "(5",
            "-",
            "",
            "USD",
        ] {
            assert_eq!(parse_amount(text.as_bytes()), None, "{text}");
        }
        assert_eq!(
            (detect_format("1.234,50 \u{20ac}".as_bytes()), detect_format(b"$1.25")),
            (NumberFormat::Comma, NumberFormat::Plain)
        );
        assert_eq!(
            (parse_with_decimal_comma("(1.234,50 \u{20ac})"), parse_with_decimal_point("$1,234")),
            (Some(-1234.5), Some(1234.0))
        );
        assert_eq!(
            (parse_with_decimal_comma("1,5D+02"), parse_with_decimal_comma("1.234,50-")),
            (Some(150.0), Some(-1234.5))
        );
    }

    #[test]
    fn separator_convention_is_detected() {
        for (text, expected) in [
            ("12.5", NumberFormat::Plain),
            ("1,234.5", NumberFormat::Point),
            ("1,234,567", NumberFormat::Point),
            ("1,234", NumberFormat::Ambiguous),
            ("12,5", NumberFormat::Comma),
            ("0,125", NumberFormat::Comma),
            ("1.234,5", NumberFormat::Comma),
            ("1\u{a0}234,5", NumberFormat::Comma),
            ("1'234,5", NumberFormat::Comma),
            ("1,2,3", NumberFormat::None),
            ("3/4", NumberFormat::None),
            ("", NumberFormat::None),
        ] {
            assert_eq!(detect_format(text.as_bytes()), expected, "{text}");
        }
        assert_eq!(
            (parse_with_decimal_comma("1.234,5"), parse_with_decimal_comma("1\u{a0}234")),
            (Some(1234.5), Some(1234.0))
        );
        assert_eq!(
            (parse_with_decimal_point("1,234"), parse_with_decimal_comma("1,234")),
            (Some(1234.0), Some(1.234))
        );
        assert_eq!(
            (
                parse_with_decimal_point("12,5"),
                parse_with_decimal_comma("12.5"),
                parse_with_decimal_comma("3.4.2020")
            ),
            (None, None, None)
        );
        assert_eq!(
            (parse_with_decimal_comma("1,5E-05"), detect_format(b"1,5E-05")),
            (Some(1.5e-5), NumberFormat::Comma)
        );
    }
}
