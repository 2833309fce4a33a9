//! Decides from a column's other values whether a missing-value marker is a real value.
//!
//! `none` means "no airbag" in one table and "missing" in another, and `NA` is either Namibia or R's missing value. The
//! decision is made once, when a column's list of categories is drafted. A marker in that list is then read as a
//! category, not as missing.

use tributary_value::matching::is_missing;

/// The letter case of a word.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LetterCase {
    Lower,
    Capitalised,
    Upper,
}

impl LetterCase {
    fn detect(text: &str) -> Option<Self> {
        let mut letters = text.chars().filter(|letter| letter.is_alphabetic());
        let first = letters.next()?;
        Some(match (first.is_uppercase(), letters.any(char::is_lowercase)) {
            (false, _) => Self::Lower,
            (true, true) => Self::Capitalised,
            (true, false) => Self::Upper,
        })
    }
}

/// Returns whether `text`, which [`is_missing`] accepts, is a real value in a column with the texts `others`. `none` is
/// real if `others` contains a word, that is, a non-missing text with a letter. `None` (Python's missing value) and
/// `NONE` are real only if `others` contains a word in the same letter case. `NA` is real if all non-missing `others`
/// are codes of two capital letters.
pub(crate) fn is_real_value<'a>(text: &str, others: impl IntoIterator<Item = &'a str>) -> bool {
    if !text.eq_ignore_ascii_case("none") && text != "NA" {
        return false;
    }
    let mut others = others.into_iter().filter(|other| !is_missing(other.as_bytes())).peekable();
    let is_code =
        |other: &str| other.len() == 2 && other.bytes().all(|byte| byte.is_ascii_uppercase());
    match LetterCase::detect(text) {
        _ if others.peek().is_none() => false,
        _ if text == "NA" => others.all(is_code),
        Some(LetterCase::Lower) => others.any(|other| LetterCase::detect(other).is_some()),
        style => others.any(|other| LetterCase::detect(other) == style),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_marker_is_a_value_if_it_matches_the_columns_style() {
        for (text, others) in [
            ("none", &["airbag"][..]),
            ("none", &["Mild", "Severe"]),
            ("None", &["Private", "Public"]),
            ("NONE", &["LEFT", "RIGHT"]),
            ("NA", &["EU", "AS"]),
        ] {
            assert!(is_real_value(text, others.iter().copied()), "{text} beside {others:?}");
        }
        for (text, others) in [
            ("None", &["yes", "no"][..]),
            ("None", &["USA", "UK"]),
            ("NA", &["M", "F"]),
            ("NA", &["Namibia", "EU"]),
            ("na", &["eu", "as"]),
            ("nan", &["left", "right"]),
            ("none", &["1", "2"]),
            ("none", &["", "NA"]),
            ("NA", &[]),
        ] {
            assert!(!is_real_value(text, others.iter().copied()), "{text} beside {others:?}");
        }
    }
}
