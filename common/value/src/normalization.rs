//! Normalises case, whitespace, accents and Unicode representation.

use std::borrow::Cow;

use icu_normalizer::{ComposingNormalizerBorrowed, DecomposingNormalizerBorrowed};

/// Applies Unicode NFKC normalisation.
pub fn normalize_nfkc(text: &str) -> Cow<'_, str> {
    if text.is_ascii() {
        Cow::Borrowed(text)
    } else {
        ComposingNormalizerBorrowed::new_nfkc().normalize(text)
    }
}

/// Whether a character is invisible: a byte order mark, a zero-width space, or NUL padding from a fixed-width field.
fn is_invisible(character: char) -> bool {
    matches!(character, '\0' | '\u{feff}' | '\u{200b}')
}

/// Whether two texts are equal after NFKC normalisation and removal of invisible characters.
pub(crate) fn look_alike(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(normalize_nfkc);
    one.chars().filter(|c| !is_invisible(*c)).eq(other.chars().filter(|c| !is_invisible(*c)))
}

/// Normalises text for comparison: case, whitespace, typographic quotes and dashes, and Unicode representation (NFKC).
pub fn fold(text: &str) -> String {
    let normal = normalize_nfkc(text);
    let (mut folded, mut has_pending_space) = (String::with_capacity(normal.len()), false);
    for character in normal.chars() {
        let character = match character {
            '\u{2018}' | '\u{2019}' => '\'',
            '\u{201c}' | '\u{201d}' => '"',
            '\u{2010}'..='\u{2015}' | '\u{2212}' => '-',
            character if is_invisible(character) => continue,
            other => other,
        };
        if character.is_whitespace() {
            has_pending_space = !folded.is_empty();
            continue;
        }
        if std::mem::take(&mut has_pending_space) {
            folded.push(' ');
        }
        folded.extend(character.to_lowercase());
    }
    folded
}

/// Like [`fold`], but also removes accents and transliterates special Latin letters. Use it only for searches, because
/// distinct values may differ by an accent alone.
pub fn unaccented(text: &str) -> String {
    let folded = fold(text);
    if folded.is_ascii() {
        return folded;
    }
    let mut plain = String::with_capacity(folded.len());
    for character in DecomposingNormalizerBorrowed::new_nfd().normalize(&folded).chars() {
        match character {
            // Drop the combining accents that decomposition has separated.
            '\u{300}'..='\u{36f}' => {}
            'ß' => plain.push_str("ss"),
            'æ' => plain.push_str("ae"),
            'œ' => plain.push_str("oe"),
            'ø' => plain.push('o'),
            'ł' => plain.push('l'),
            'đ' => plain.push('d'),
            'ı' => plain.push('i'),
            other => plain.push(other),
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unaccented_removes_accents_and_transliterates() {
        for (text, expected) in
            [("Zürich", "zurich"), ("Zu\u{308}rich", "zurich"), ("Łódź", "lodz"), ("Groß", "gross")]
        {
            assert_eq!(unaccented(text), expected);
        }
        assert_eq!(unaccented("日本"), "日本");
    }
}
