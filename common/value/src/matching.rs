//! Matches different spellings of the same value.
//!
//! People, spreadsheets and operating systems vary case, whitespace, quotation marks and the encoding of accents.
//! Statistics packages write `1.0` for 1 and `TRUE` for true. A value listed in a job matches all these variants,
//! unless the match is ambiguous.

use std::collections::HashMap;

use crate::calendar::{Moment, parse_time_of_day};
pub use crate::normalization::{fold, normalize_nfkc, unaccented};
use crate::number;

/// Common markers for a missing value.
const MISSING: [&str; 13] = [
    "na", "n/a", "nan", "null", "none", "nil", "<na>", "#n/a", "#null!", "nat", "\\n", "-nan", ".",
];

/// Whether `text` is a missing-value marker.
pub fn is_missing(text: &[u8]) -> bool {
    // Fast path: the first byte rules out most cells, and no missing-value marker is longer than six bytes.
    let has_marker_prefix = matches!(text, [b'n' | b'N' | b'<' | b'#' | b'\\' | b'-' | b'.', ..]);
    let matches_marker = |word: &&str| word.as_bytes().eq_ignore_ascii_case(text);
    has_marker_prefix && text.len() <= 6 && MISSING.iter().any(matches_marker)
}

/// Parses a boolean. `1.0` and `0.0` are accepted, because programs write them when a column has missing values.
pub fn parse_bool(text: &[u8]) -> Option<bool> {
    let matches_any =
        |words: &[&str]| words.iter().any(|w| w.as_bytes().eq_ignore_ascii_case(text));
    if matches_any(&["true", "t", "yes", "y", "1", "1.0"]) {
        Some(true)
    } else {
        matches_any(&["false", "f", "no", "n", "0", "0.0"]).then_some(false)
    }
}

/// Whether `text` is yes, no, true, false, y or n, ignoring case.
pub(crate) fn is_yes_or_no(text: &[u8]) -> bool {
    ["yes", "no", "true", "false", "y", "n"].iter().any(|w| w.as_bytes().eq_ignore_ascii_case(text))
}

/// Maps the spellings of a job's listed values to their indices.
#[derive(Debug, Clone, Default)]
pub struct ValueIndex {
    exact: HashMap<Box<[u8]>, u32>,
    /// Maps a canonical key to the listed value's index and to whether its listed spelling is canonical. The entry is
    /// `None` if the key is ambiguous.
    normalized: HashMap<String, Option<(u32, bool)>>,
    /// The indices of false and true, if the listed values are booleans or the only listed value means true.
    booleans: (Option<u32>, Option<u32>),
}

impl ValueIndex {
    /// Indexes `(index, value)` pairs. If two values differ only in surrounding whitespace, only the first is indexed.
    pub fn new<'a>(values: impl IntoIterator<Item = (u32, &'a str)>) -> Self {
        let mut listed = Self::default();
        for (index, value) in values {
            let value = value.trim();
            if listed.exact.contains_key(value.as_bytes()) {
                continue;
            }
            listed.exact.insert(value.as_bytes().into(), index);
            let key = canonical_key(value);
            // If both `01` and `1` are listed, other spellings of the number match `1`.
            let is_canonical = key == value;
            let entry = listed.normalized.entry(key);
            let existing = entry.or_insert(Some((index, is_canonical)));
            match existing {
                Some((known, _)) if *known == index => {}
                Some((_, true)) if !is_canonical && exact_number(value).is_some() => {}
                Some((_, false)) if is_canonical && exact_number(value).is_some() => {
                    *existing = Some((index, true));
                }
                other => *other = None,
            }
        }
        let unique_boolean_index = |wanted, is_eligible: fn(&[u8]) -> bool| {
            let matches_boolean =
                |text: &[u8]| parse_bool(text) == Some(wanted) && is_eligible(text);
            let mut found = listed.exact.iter().filter(|(text, _)| matches_boolean(text));
            let first = found.next().map(|(_, index)| *index);
            first.filter(|_| found.next().is_none())
        };
        // If both `1` and `yes` are listed, other spellings of true match `yes`.
        let boolean_index = |wanted| {
            unique_boolean_index(wanted, |_| true)
                .or_else(|| unique_boolean_index(wanted, is_yes_or_no))
        };
        let has_two_boolean_words =
            || listed.exact.keys().filter(|text| is_yes_or_no(text)).count() == 2;
        // A list with only one value counts as boolean if that value means true, but not if it means false, because `f`
        // often means female.
        listed.booleans = match (listed.exact.len(), boolean_index(false), boolean_index(true)) {
            (2, no @ Some(_), yes @ Some(_)) | (1, no @ None, yes) => (no, yes),
            // A list with yes, no and further values, such as unknown.
            (_, no @ Some(_), yes @ Some(_)) if has_two_boolean_words() => (no, yes),
            _ => (None, None),
        };
        listed
    }

    /// Returns the index of the listed value that a cell matches.
    pub fn find(&self, text: &[u8]) -> Option<u32> {
        if let Some(index) = self.exact.get(text) {
            return Some(*index);
        }
        if text.is_empty() {
            return None;
        }
        let text = std::str::from_utf8(text).ok()?;
        if let Some(found) = self.normalized.get(&canonical_key(text)) {
            return found.map(|(index, _)| index);
        }
        // A missing-value marker matches only if it is listed itself.
        if is_missing(text.as_bytes()) {
            return None;
        }
        let (no, yes) = self.booleans;
        if parse_bool(text.trim().as_bytes())? { yes } else { no }
    }
}

/// Returns a key shared by all spellings of a value: its canonical number, date or time, or the folded text.
pub fn canonical_key(text: &str) -> String {
    match exact_number(text) {
        // Adding zero turns negative zero into zero.
        Some(number) => (number + 0.0).to_string(),
        None => match (parse_moment(text), parse_time_of_day(text)) {
            (Some(moment), _) => moment.to_string(),
            // The NUL prefix keeps the key of a time of day distinct from that of a number.
            (_, Some(seconds)) => format!("\0{seconds}"),
            _ => fold(text),
        },
    }
}

/// Parses a date or timestamp. Midnight counts as a plain date, because systems without a date type write dates that
/// way.
pub fn parse_moment(text: &str) -> Option<Moment> {
    // The shortest date, such as `1.1.2024`, has eight bytes.
    let could_be_date = text.len() >= 8 && text.bytes().any(|byte| byte.is_ascii_digit());
    let moment = if could_be_date { Moment::parse(text)? } else { return None };
    Some(Moment { seconds: moment.seconds.filter(|seconds| *seconds > 0), ..moment })
}

/// Parses a number without an exponent or percent sign, within the range in which `f64` distinguishes all integers.
pub fn exact_number(text: &str) -> Option<f64> {
    // Reject exponents, because text such as `12E4` may be a category code.
    let number =
        number::parse(text.as_bytes()).filter(|number| number.abs() < number::MAX_EXACT_INTEGER)?;
    (!text.contains(['e', 'E', '%'])).then_some(number)
}

/// Whether a digit string is a code rather than a number: it has leading zeros, like `007`, or is too large for `f64`
/// to represent exactly.
pub fn is_numeric_code(text: &str) -> bool {
    let digits = text.trim_start_matches(['-', '+']);
    let is_padded = digits.len() > 1 && digits.starts_with('0') && !digits.starts_with("0.");
    let is_all_digits = digits.bytes().all(|byte| byte.is_ascii_digit());
    is_all_digits
        && (is_padded
            || digits.parse().is_ok_and(|number: f64| number >= number::MAX_EXACT_INTEGER))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(values: &[&str], text: &str) -> Option<u32> {
        ValueIndex::new((0..).zip(values.iter().copied())).find(text.as_bytes())
    }

    #[test]
    fn listed_value_matches_its_variant_spellings() {
        for (values, text, expected) in [
            (&["1", "2"][..], "1.0", Some(0)),
            (&["1", "2"], "02", Some(1)),
            (&["0.1", "0.2"], "0.10", Some(0)),
            (&["yes", "no"], "Yes", Some(0)),
            (&["yes", "no"], "FALSE", Some(1)),
            (&["0", "1"], "TRUE", Some(1)),
            (&["0", "1"], "t", Some(1)),
            (&["São Paulo", "Bern"], "Sa\u{303}o\u{a0}Paulo", Some(0)),
            (&["don't know"], "don\u{2019}t know", Some(0)),
            (&["NA", "EU"], "NA", Some(0)),
            (&["1"], "True", Some(0)),
            (&["unknown", "yes", "no"], "1", Some(1)),
            (&["unknown", "yes", "no", "1", "0", "9"], "TRUE", Some(1)),
            (&["1", "01", "2"], "1.0", Some(0)),
            (&["2013-02-10", "unknown"], "10.2.2013", Some(0)),
            (&["2013-02-10", "unknown"], "2013-02-10T00:00:00", Some(0)),
            (&["None", "Private"], "NONE", Some(0)),
            (&["08:30", "09:00"], "8:30:00", Some(0)),
        ] {
            assert_eq!(find(values, text), expected, "{text:?} in {values:?}");
        }
    }

    #[test]
    fn ambiguous_or_unlisted_text_matches_nothing() {
        for (values, text) in [
            // The text is a full-width letter, which matches both listed values after normalisation.
            (&["a", "A"][..], "Ａ"),
            (&["01", "001"], "1.0"),
            (&["0", "1", "2"], "TRUE"),
            (&["f", "m"], "no"),
            (&["x"], "NA"),
            (&["f"], "no"),
            (&["900000000000207008"], "900000000000207009"),
            (&["12E4"], "120000"),
            (&["1"], "False"),
            (&["x"], ""),
            (&["10"], "1"),
        ] {
            assert_eq!(find(values, text), None, "{text:?} in {values:?}");
        }
        assert_eq!((find(&["a", "A"], "A"), find(&["1", "01"], "01")), (Some(1), Some(1)));
        assert_eq!(find(&["f", "m"], "F"), Some(0));
    }

    #[test]
    fn zero_padded_and_huge_digit_strings_are_codes() {
        for code in ["007", "00", "-01", "9007199254740993", "01001"] {
            assert!(is_numeric_code(code), "{code}");
        }
        for number in
            ["0", "7", "0.5", "-0.5", "10", "1.10", "9007199254740991", "0,5", "", "x", "1e3"]
        {
            assert!(!is_numeric_code(number), "{number}");
        }
    }

    #[test]
    fn common_missing_value_markers_are_recognised() {
        assert!(
            ["NA", "NaN", "NULL", "None", "<NA>", "#N/A", "."]
                .iter()
                .all(|w| is_missing(w.as_bytes()))
        );
        assert!(MISSING.iter().all(|word| is_missing(word.as_bytes())));
        assert!(!["", "?", "0", "Nancy", "nine"].iter().any(|w| is_missing(w.as_bytes())));
    }
}
