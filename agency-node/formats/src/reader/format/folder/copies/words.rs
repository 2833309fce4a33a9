//! A text as the hashes of its words, which are the same in every format of a document.

use std::collections::HashMap;

use tributary_value::matching::fold;

use super::hash;

/// The number of consecutive words in a phrase.
const PHRASE_WORDS: usize = 4;

/// The number of phrases in a sketch.
const SKETCH_PHRASES: usize = 16;

/// Headers, footers and page numbers may add this many words to a text, and a quarter of its length.
const FURNITURE_WORDS: usize = 10;

/// The share of a text's words that its twin must have.
const MIN_COMMON_SHARE: f64 = 0.8;

/// The words of a text, without case, punctuation and line breaks.
pub(super) struct Words(pub(super) Vec<u64>);

impl Words {
    pub(super) fn new(text: &[u8]) -> Self {
        // Whether a hyphen survives a conversion depends on where the line ends.
        let text = fold(&String::from_utf8_lossy(text).replace("-\n", "-"));
        let (mut words, mut word) = (Vec::new(), String::new());
        let mut letters = text.chars().chain([' ']).peekable();
        while let Some(letter) = letters.next() {
            if matches!(letter, '-' | '\u{ad}') && letters.peek().is_some_and(|c| c.is_alphabetic())
            {
                continue;
            }
            let stands_alone = is_word_by_itself(letter);
            if letter.is_alphanumeric() && !stands_alone {
                word.push(letter);
                continue;
            }
            words.extend((!word.is_empty()).then(|| hash(&word)));
            words.extend(stands_alone.then(|| hash(letter)));
            word.clear();
        }
        Self(words)
    }

    /// Returns the smallest hashes of the text's phrases. Similar texts have many of them in common.
    pub(super) fn sketch(&self) -> Vec<u64> {
        let mut phrases = Vec::from_iter(self.0.windows(PHRASE_WORDS).map(hash));
        phrases.sort_unstable();
        phrases.dedup();
        phrases.iter().copied().take(SKETCH_PHRASES).collect()
    }

    /// Whether `longer` is this text with page furniture. No word may be replaced, because two records on one form differ in
    /// just that way.
    pub(super) fn is_within(&self, longer: &Self) -> bool {
        let mut rest = longer.0.iter();
        longer.0.len() <= self.0.len() + self.0.len() / 4 + FURNITURE_WORDS
            && self.0.iter().all(|word| rest.any(|other| other == word))
    }

    /// Whether `longer` has most of this text's words, in any order.
    pub(super) fn is_mostly_in(&self, longer: &Self) -> bool {
        let mut unmatched = HashMap::new();
        self.0.iter().for_each(|word| *unmatched.entry(word).or_insert(0_usize) += 1);
        for word in &longer.0 {
            unmatched.entry(word).and_modify(|count| *count = count.saturating_sub(1));
        }
        let common = self.0.len() - unmatched.values().sum::<usize>();
        common as f64 >= MIN_COMMON_SHARE * self.0.len() as f64
    }
}

/// Whether a character is a tick, or a letter of a script without spaces, from Thai to Chinese.
fn is_word_by_itself(letter: char) -> bool {
    let is_unspaced = matches!(letter, '\u{e00}'..='\u{eff}' | '\u{3040}'..='\u{9fff}');
    letter == '☒' || (is_unspaced && letter.is_alphanumeric())
}
