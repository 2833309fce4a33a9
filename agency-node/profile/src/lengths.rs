//! Measures texts and conversations in characters, and proposes the length of their column. It needs no tokenizer.

use std::collections::BTreeMap;

use tributary_data::language::conversation::parse_messages;
use tributary_data::source::Row;
use tributary_job::spec::text_length::LONGER_SHARE;

/// The share of all characters that lie within a proposed length. A few long documents can hold much of a corpus.
const MIN_COVERED_SHARE: f64 = 0.9;

/// The number of a column's texts by their length, which is rounded up to two significant digits.
#[derive(Debug, Clone, Default)]
pub struct TextLengths(BTreeMap<u32, u64>);

impl TextLengths {
    /// Adds the cell `at` of a row.
    pub fn observe(&mut self, row: &Row, at: usize) {
        self.add(cell_text(row, at), 1);
    }

    /// Returns the shortest length that few texts exceed and that covers most characters, or 0 if there are no texts.
    #[must_use]
    pub fn propose(&self) -> u32 {
        let total = |weight: &dyn Fn(u32) -> u32| -> f64 {
            self.0.iter().map(|(length, texts)| f64::from(weight(*length)) * *texts as f64).sum()
        };
        let (texts, characters) = (total(&|_| 1), total(&|length| length));
        let suffices = |limit: &u32| {
            total(&|length| u32::from(length > *limit)) <= LONGER_SHARE * texts
                && total(&|length| length.min(*limit)) >= MIN_COVERED_SHARE * characters
        };
        self.0.keys().copied().find(suffices).unwrap_or(0)
    }

    /// Adds a text that occurs in this many rows.
    pub(crate) fn add(&mut self, text: &[u8], rows: u64) {
        let length = count_characters(text);
        let Some(exponent) = length.checked_ilog10() else { return };
        let step = 10_u32.pow(exponent.saturating_sub(1));
        *self.0.entry(length.div_ceil(step).saturating_mul(step)).or_default() += rows;
    }

    /// Adds the texts of another table.
    pub(crate) fn merge(&mut self, other: &Self) {
        for (length, texts) in &other.0 {
            *self.0.entry(*length).or_default() += texts;
        }
    }
}

/// Counts the characters of a text, or of the contents of a list of messages.
#[must_use]
pub fn count_characters(text: &[u8]) -> u32 {
    let is_list = text.trim_ascii_start().starts_with(b"[");
    let characters: usize = match is_list.then(|| parse_messages(text)) {
        Some(Ok(messages)) => messages.iter().map(|(_, content)| content.chars().count()).sum(),
        _ => String::from_utf8_lossy(text).chars().count(),
    };
    u32::try_from(characters).unwrap_or(u32::MAX)
}

/// Returns a cell's text, or the JSON of its list.
#[must_use]
pub fn cell_text(row: &Row, at: usize) -> &[u8] {
    row.list(at).unwrap_or(row.untrimmed_text(at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proposal_covers_most_texts_and_most_characters() {
        let propose = |texts: &[(usize, u64)]| {
            let mut lengths = TextLengths::default();
            for (length, rows) in texts {
                lengths.add("é".repeat(*length).as_bytes(), *rows);
            }
            lengths.propose()
        };
        assert_eq!(propose(&[(0, 5)]), 0);
        assert_eq!(propose(&[(1234, 99), (5000, 1)]), 1300);
        assert_eq!(propose(&[(1234, 90), (1500, 10)]), 1500);
        assert_eq!(propose(&[(1234, 96), (20_000, 3), (25_000, 1)]), 20_000);
        assert_eq!(count_characters(br#"[{"role": "user", "content": "a\nb"}]"#), 3);
    }
}
