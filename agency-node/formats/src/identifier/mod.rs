//! The one definition of an identifier: which cells name the same person or record.
//!
//! Privacy units, versions, periods and the held-out split all compare identifiers here. If two of them disagreed, one row
//! could move another unit's rows, and so change a sum by more than its sensitivity. This module depends on no reader.

mod key;

use std::borrow::Cow;

pub use self::key::PersonKey;

/// How the cells of an identifier's column are compared.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum IdentifierRule {
    /// Ignores what exports do to an identifier: `01700`, `1700.0` and `1,700` are `1700`, and `P17` is `p17`.
    #[default]
    Canonical,
    /// The agency states that different texts are different identifiers.
    Exact,
}

impl IdentifierRule {
    /// Returns the identifier that a cell's text spells. That of `0` is empty.
    ///
    /// Nodes store hashes of the result, so it must never change: a unit would get a second period's budget.
    #[must_use]
    pub fn identify(self, spelling: &[u8]) -> Cow<'_, [u8]> {
        if self == Self::Exact {
            return Cow::Borrowed(spelling);
        }
        // Most identifiers lose at most their leading zeros, which needs no copy.
        let is_plain = |byte: &u8| matches!(byte, b'0'..=b'9' | b'a'..=b'z' | b'-' | b'_');
        if spelling.iter().all(is_plain) {
            let zeros = spelling.iter().take_while(|byte| **byte == b'0').count();
            return Cow::Borrowed(&spelling[zeros..]);
        }
        match std::str::from_utf8(spelling) {
            Ok(text) => Cow::Owned(normalise(text).into_bytes()),
            Err(_) => Cow::Borrowed(spelling),
        }
    }

    /// Returns the key of the person whom a cell's text names.
    #[inline]
    pub fn key(self, spelling: &[u8]) -> PersonKey {
        PersonKey::new(&self.identify(spelling))
    }
}

/// Whether a spreadsheet has rounded an identifier, as in `2.02500E+11`, which gives many units the same one.
pub(crate) fn is_rounded(text: &[u8]) -> bool {
    let [b'1'..=b'9', rest @ .., b'E' | b'e', b'+', b'0'..=b'9', b'0'..=b'9'] = text else {
        return false;
    };
    matches!(rest, [] | [b'.' | b',', ..]) && rest.iter().skip(1).all(u8::is_ascii_digit)
}

fn normalise(text: &str) -> String {
    let text = text.trim();
    let mut text = text.strip_suffix(".0").unwrap_or(text).to_lowercase();
    let is_digits = |group: &str| group.bytes().all(|byte| byte.is_ascii_digit());
    let is_grouped = text.split_once(',').is_some_and(|(first, rest)| {
        (1..=3).contains(&first.len())
            && is_digits(first)
            && rest.split(',').all(|group| group.len() == 3 && is_digits(group))
    });
    text.retain(|letter| !is_grouped || letter != ',');
    text.drain(..text.len() - text.trim_start_matches('0').len());
    text
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_rule_is_the_one_that_stored_lists_hash() {
        for (spelling, identifier) in [
            ("0700", "700"),
            (" 1,700.0 ", "1700"),
            ("aB3x", "ab3x"),
            ("0A", "a"),
            ("\u{c4}7", "\u{e4}7"),
            ("0", ""),
            ("17.00", "17.00"),
            ("17,0", "17,0"),
            ("1234,567", "1234,567"),
            ("p007", "p007"),
        ] {
            let spelling = spelling.as_bytes();
            assert_eq!(IdentifierRule::Canonical.identify(spelling), identifier.as_bytes());
            assert_eq!(IdentifierRule::Exact.identify(spelling), spelling);
        }
        assert_eq!(*IdentifierRule::Canonical.identify(b"0A\xff"), *b"0A\xff");
        assert!(IdentifierRule::Canonical.key(b"0") != PersonKey::NOBODY);
    }

    proptest! {
        #[test]
        fn the_fast_path_changes_no_identifier(text in "[0-2a-bA_., -]{0,6}") {
            let identifier = IdentifierRule::Canonical.identify(text.as_bytes());
            prop_assert_eq!(identifier.into_owned(), normalise(&text).into_bytes());
        }
    }
}
