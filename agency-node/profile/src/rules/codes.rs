//! Recognises numbers whose spelling shows that they are codes: `02139`, the diagnoses `038.9` and `345.10`, or the
//! sections `1.1` and `1.10`.

use std::collections::HashMap;

use tributary_value::matching::{exact_number, is_numeric_code};

use super::words::FEW_NUMBERS;

/// Numbers with leading zeros and equally many decimals are fixed-width amounts if they have more distinct values than
/// this.
const MAX_ALIGNED_CODES: usize = 100;

/// Whether a text is a whole number with leading zeros, such as `007`.
pub fn is_zero_padded(text: &str) -> bool {
    text.starts_with('0') && is_numeric_code(text)
}

/// Whether a text is a code of one letter and digits, such as the diagnoses `V45` and `E880.1`. A program that finds one in a
/// column treats the column as text, and so adds no `.0` to the other codes.
pub(crate) fn is_lettered_code(text: &str) -> bool {
    text.strip_prefix(|first: char| first.is_ascii_alphabetic()).is_some_and(|rest| {
        rest.starts_with(|next: char| next.is_ascii_digit())
            && rest.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.')
    })
}

/// Returns whether the text of a number marks it as a code: it has leading zeros or too many digits. If the file
/// distinguishes texts from numbers (`is_typed`), so does any notation other than the shortest.
pub(crate) fn is_written_as_code(text: &[u8], number: f64, is_typed: bool) -> bool {
    // Fast path for the most common cells. A number with fewer than 16 digits is exact in an f64.
    if text.len() < 16 && matches!(text.first(), Some(b'1'..=b'9')) && !is_typed {
        return false;
    }
    let text = std::str::from_utf8(text).unwrap_or_default();
    is_numeric_code(text) || (is_typed && number.to_string() != text)
}

/// Finds two of a table's distinct texts that differ only in zeros at the end of their decimals, as `345.1` and `345.10`
/// do. A program writes each number in one way, so the difference is probably meant.
pub(crate) fn find_trailing_zero_pair(texts: &[String]) -> Option<[&str; 2]> {
    let mut by_digits: HashMap<&str, &str> = HashMap::new();
    let decimals = texts.iter().filter(|text| text.contains('.') && exact_number(text).is_some());
    decimals
        .map(String::as_str)
        .find_map(|text| Some([by_digits.insert(text.trim_end_matches('0'), text)?, text]))
}

/// Whether a table's distinct texts number the sections of a coding frame, of which two are equal as numbers: `1.1` and
/// `1.10`. Both parts count from 1, whereas measurements also have values such as `0.5`, `1.05` and `2`.
pub(crate) fn are_section_numbers(texts: &[String]) -> bool {
    let is_ordinal = |text: &str| {
        text.starts_with(|first| first != '0') && text.bytes().all(|byte| byte.is_ascii_digit())
    };
    let numbers = texts.iter().filter(|text| exact_number(text).is_some()).cloned();
    let (sections, others): (Vec<String>, Vec<String>) = numbers.partition(|text| {
        text.split_once('.').is_some_and(|(first, second)| is_ordinal(first) && is_ordinal(second))
    });
    let has_section = |ending: &str| sections.iter().any(|text| text.ends_with(ending));
    // A frame may also have whole chapters, but so do measurements among which someone has typed `1.10`.
    let are_chapters =
        others.iter().all(|text| is_ordinal(text.strip_suffix(".0").unwrap_or(text)))
            && has_section(".10")
            && (texts.len() <= FEW_NUMBERS || has_section(".11"));
    (others.is_empty() || are_chapters) && find_trailing_zero_pair(&sections).is_some()
}

/// Whether a table's distinct texts are ICD-9 diagnoses or procedures, or similar codes: three or two digits and at most
/// two decimals, with zeros that would be lost in a number.
pub(crate) fn are_decimal_codes(texts: &[String]) -> bool {
    let numbers = texts.iter().filter(|text| exact_number(text).is_some());
    let parts: Vec<(&str, &str)> =
        numbers.map(|text| text.split_once('.').unwrap_or((text, ""))).collect();
    let have_digits = |digits: usize| {
        let has_form = |(whole, decimals): &&(&str, &str)| {
            whole.len() == digits
                && decimals.len() <= 2
                && whole.bytes().all(|byte| byte.is_ascii_digit())
        };
        parts.iter().filter(has_form).count() * 10 >= parts.len() * 9
    };
    let has_leading_zero =
        parts.iter().any(|(whole, decimals)| is_zero_padded(whole) && !decimals.is_empty());
    let are_aligned = parts.windows(2).all(|pair| matches!(pair, [a, b] if a.1.len() == b.1.len()));
    if have_digits(3) {
        let are_amounts = are_aligned && parts.len() > MAX_ALIGNED_CODES;
        return (has_leading_zero && !are_amounts) || find_trailing_zero_pair(texts).is_some();
    }
    has_leading_zero && !are_aligned && have_digits(2)
}
