//! Hashed words: how a column of texts or of lists of codes becomes model inputs without a vocabulary (Weinberger et al. 2009, "Feature hashing for
//! large scale multitask learning").
//!
//! A text's inputs depend on that text and on the job alone, until public weights are applied.
//! Characters are classified by fixed
//! ranges instead of Unicode's categories, which change between releases. `docs/reference/words.py` repeats the rules.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_value::matching::{is_missing, normalize_nfkc};

use super::{FeatureSpec, ListedCodes, check_norm, scale_to_norm};
use crate::validation::{SpecError, require};

/// The default number of inputs of a text column.
pub const DEFAULT_BUCKETS: u32 = 8192;

/// The default limit on the distinct words of a text.
pub const DEFAULT_MAX_WORDS: u32 = 256;

/// The range of a text column's `buckets`.
const BUCKETS: std::ops::RangeInclusive<u32> = 16..=65_536;

/// The highest limit on the distinct words of a text.
const MAX_WORDS: u32 = 4096;

/// A word is cut to this many letters, which joins most of its inflected forms.
const STEM_LETTERS: usize = 6;

/// A shorter word weighs less in proportion, because short words are the frequent ones (Zipf's law of abbreviation).
const FULL_WEIGHT_LETTERS: usize = 4;

/// The weight of a number, and of a single character in a script without spaces.
const HALF_WEIGHT: f32 = 0.5;

/// The weight of a whole word beside its stem. A smaller one fails to separate "physicist" from "physician".
const WHOLE_WORD_WEIGHT: f32 = 1.0;

/// The longest prefix of a code that is hashed. Prefixes are the levels of a hierarchy such as ICD's.
const MAX_PREFIX_CHARACTERS: usize = 5;

/// How a cell is divided into the terms that are hashed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Terms {
    /// The first six letters of each word, so that "physician" equals "physicist".
    #[default]
    Stems,
    /// The first six letters of each word, and each longer word as a whole.
    Words,
    /// Each code of a list, and its prefixes. Dots are ignored, so that E11.9 equals E119.
    Codes,
    /// Like `codes`, for codes that differ only in the position of a dot, such as 1.11 and 11.1.
    CodesWithDots,
}

impl Terms {
    /// Whether the cells are lists of codes, and no texts.
    #[must_use]
    pub fn are_codes(self) -> bool {
        matches!(self, Self::Codes | Self::CodesWithDots)
    }

    /// Returns the distinct codes of an input cell, in the form that is hashed. Spaces separate codes too if every word has a
    /// digit, as in `I10 E11.9`.
    #[must_use]
    pub fn normalise_codes(self, list: &ListedCodes) -> BTreeSet<String> {
        let mut codes = BTreeSet::new();
        for code in list.codes(|_| false) {
            let mut code = normalize_nfkc(&code).to_lowercase();
            code.retain(|character| character != '.' || self == Self::CodesWithDots);
            if code.split_whitespace().all(has_digit) {
                codes.extend(code.split_whitespace().map(str::to_owned));
            } else {
                codes.insert(code);
            }
        }
        codes
    }
}

/// The settings of a text column: see [`FeatureSpec::Words`].
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Words {
    /// Number of model inputs.
    pub buckets: u32,
    /// The most distinct words that are read of a text.
    pub max_words: u32,
    /// The L2 norm of a text's inputs.
    pub norm: f64,
    /// How a cell is divided.
    pub terms: Terms,
}

/// The inputs of one text that are not zero.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct HashedText {
    /// The buckets, distinct and ascending.
    pub buckets: Vec<u32>,
    /// The input of each of these buckets.
    pub values: Vec<f32>,
    /// Whether the text has more distinct words than the limit.
    pub is_cut: bool,
    /// Whether some or all of a list of codes could not be read.
    pub is_unreadable: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Script {
    Separator,
    Digit,
    Letter,
    /// A script whose words are not separated by spaces, or carry particles, as Korean ones do.
    Unspaced,
}

impl FeatureSpec {
    /// Returns the settings of a text column.
    #[must_use]
    pub fn words(&self) -> Option<Words> {
        match *self {
            Self::Words { buckets, max_words, norm, terms, .. } => {
                Some(Words { buckets, max_words, norm, terms })
            }
            _ => None,
        }
    }
}

impl Words {
    /// Returns the inputs of a text. Each distinct term counts once, and terms that share a bucket are added before the
    /// text is scaled to its norm. A text without words has no inputs.
    #[must_use]
    pub fn encode(self, text: &str) -> HashedText {
        let (mut seen, mut sums, mut hashed) =
            (BTreeSet::new(), BTreeMap::new(), HashedText::default());
        // Returns whether there was room for the term.
        let mut add = |hash: u64, weight: f32| {
            if seen.len() < self.max_terms() && seen.insert(hash) {
                let bucket = ((hash >> 32) ^ hash) as u32 % self.buckets.max(1);
                *sums.entry(bucket).or_insert(0.0) += weight;
            }
            seen.contains(&hash)
        };
        if !self.terms.are_codes() {
            let whole_words = visit_words(text, |hash, weight| hashed.is_cut |= !add(hash, weight));
            // Whole words take only the room that the stems have left, so that they never shorten a text.
            for hash in whole_words.into_iter().filter(|_| self.terms == Terms::Words) {
                add(hash, WHOLE_WORD_WEIGHT);
            }
        } else if let Some(list) = ListedCodes::parse(text.as_bytes(), None) {
            let codes = self.terms.normalise_codes(&list);
            let mut codes = Vec::from_iter(codes.iter().map(|code| Vec::from_iter(code.chars())));
            // Neither the cell's order nor the alphabet decides which codes of a long list are read.
            codes.sort_by_cached_key(|code| hash(code));
            hashed.is_cut = codes.len() > self.max_words as usize;
            hashed.is_unreadable = !list.unread.is_empty();
            for code in codes.iter().take(self.max_words as usize) {
                list_levels(code).for_each(|level| _ = add(hash(level), 1.0));
            }
        }
        (hashed.buckets, hashed.values) = sums.into_iter().unzip();
        scale_to_norm(&mut hashed.values, self.norm);
        hashed
    }

    /// Returns the inputs of a table's cell, and whether that cell is missing. A list without codes is not.
    #[must_use]
    pub fn encode_cell(self, cell: &[u8]) -> (HashedText, bool) {
        let text = String::from_utf8_lossy(if is_missing(cell) { &[] } else { cell });
        let hashed = self.encode(&text);
        let is_missing = hashed.buckets.is_empty()
            && !(self.terms.are_codes() && ListedCodes::parse(cell, None).is_some());
        (hashed, is_missing)
    }

    /// Returns the most inputs of a text that are not zero.
    #[must_use]
    pub fn max_entries(self) -> usize {
        self.max_terms().min(self.buckets as usize)
    }

    fn max_terms(self) -> usize {
        self.max_words as usize * if self.terms.are_codes() { 1 + MAX_PREFIX_CHARACTERS } else { 1 }
    }

    /// Returns the most values that a node stores of a text: a count, and the bucket and the value of each input.
    #[must_use]
    pub fn stored_len(self) -> usize {
        1 + 2 * self.max_entries()
    }

    pub(super) fn validate(self, field: &str) -> Result<(), SpecError> {
        require(BUCKETS.contains(&self.buckets), field, "needs between 16 and 65,536 buckets")?;
        let problem = "needs max_words between 1 and 4,096";
        require((1..=MAX_WORDS).contains(&self.max_words), field, problem)?;
        check_norm(field, self.norm)
    }
}

/// Returns a code and its prefixes. A name such as `site pain` has no hierarchy, and so no prefixes.
fn list_levels(code: &[char]) -> impl Iterator<Item = &[char]> {
    let has_levels = code.iter().any(char::is_ascii_digit) && !code.contains(&' ');
    let lengths = (1..code.len()).take(if has_levels { MAX_PREFIX_CHARACTERS } else { 0 });
    lengths.map(|length| &code[..length]).chain([code])
}

fn has_digit(word: &str) -> bool {
    word.contains(|character: char| character.is_ascii_digit())
}

/// Calls `visit` with the hash and the weight of each word's stem, in order, and returns the hashes of the words that are longer
/// than their stems. In a script without spaces, each character and each pair of adjacent characters is a word.
fn visit_words(text: &str, mut visit: impl FnMut(u64, f32)) -> Vec<u64> {
    let mut whole_words = Vec::new();
    let characters: Vec<char> = normalize_nfkc(text).to_lowercase().chars().collect();
    for run in characters.chunk_by(|a, b| classify(*a) == classify(*b)) {
        match run.first().map_or(Script::Separator, |first| classify(*first)) {
            Script::Separator => {}
            Script::Digit => visit(hash(run), HALF_WEIGHT),
            Script::Letter => {
                let weight = run.len().min(FULL_WEIGHT_LETTERS) as f32 / FULL_WEIGHT_LETTERS as f32;
                visit(hash(&run[..run.len().min(STEM_LETTERS)]), weight);
                whole_words.extend((run.len() > STEM_LETTERS).then(|| hash(run)));
            }
            Script::Unspaced => {
                for at in 0..run.len() {
                    visit(hash(&run[at..=at]), HALF_WEIGHT);
                    if let Some(pair) = run.get(at..at + 2) {
                        visit(hash(pair), 1.0);
                    }
                }
            }
        }
    }
    whole_words
}

fn classify(character: char) -> Script {
    match u32::from(character) {
        0x30..=0x39 => Script::Digit,
        0x61..=0x7a => Script::Letter,
        // Latin, Arabic and Indic punctuation, then general punctuation and symbols, CJK punctuation, and emoji.
        0..=0xbf | 0xd7 | 0xf7 | 0x60c | 0x61b | 0x61f | 0x6d4 | 0x964 | 0x965 => Script::Separator,
        0x2000..=0x2bff | 0x3000..=0x3004 | 0x3008..=0x303f | 0x30fb => Script::Separator,
        0xfe00..=0xfe6f | 0xfeff | 0xfffd | 0x1_f000..=0x1_faff => Script::Separator,
        // Thai, Lao, Tibetan, Myanmar and Khmer, then kana, Han and Hangul.
        0xe00..=0x109f | 0x1780..=0x17ff => Script::Unspaced,
        0x3005..=0x30ff | 0x3400..=0x9fff | 0xac00..=0xd7af => Script::Unspaced,
        0xf900..=0xfaff | 0x2_0000..=0x3_ffff => Script::Unspaced,
        _ => Script::Letter,
    }
}

/// The 64-bit FNV-1a hash of a word's UTF-8 bytes.
fn hash(word: &[char]) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325_u64;
    for character in word {
        for byte in character.encode_utf8(&mut [0; 4]).bytes() {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        }
    }
    hash
}

#[cfg(test)]
mod tests {
    use super::*;

    const WORDS: Words = Words { buckets: 4096, max_words: 8, norm: 4.0, terms: Terms::Stems };

    fn norm(text: &HashedText) -> f32 {
        text.values.iter().map(|value| value * value).sum::<f32>().sqrt()
    }

    #[test]
    fn the_hash_is_the_published_one() {
        assert_eq!(hash(&['f', 'o', 'o', 'b', 'a', 'r']), 0x8594_4171_f739_67e8);
    }

    #[test]
    fn spelling_order_and_repetition_do_not_matter() {
        let plain = WORDS.encode("swelling fever café 39");
        for text in ["39°, CAFE\u{301}; Fever/Swellings!", "ｆｅｖｅｒ fever 39café swelling\n"]
        {
            assert_eq!(WORDS.encode(text), plain, "{text}");
        }
        assert_ne!(WORDS.encode("swelling fever café 38"), plain);
        assert_eq!((plain.buckets.len(), plain.is_cut), (4, false));
        assert_eq!(WORDS.encode(" … -- "), HashedText::default());
    }

    #[test]
    fn long_words_stay_distinct_and_never_displace_a_stem() {
        let words = Words { terms: Terms::Words, ..WORDS };
        assert_eq!(WORDS.encode("physician"), WORDS.encode("physicist"));
        assert_ne!(words.encode("physician"), words.encode("physicist"));
        assert_eq!(words.encode("nurse"), WORDS.encode("nurse"));
        let full = "physician engineer attorney 1 2 3 4 5";
        assert_eq!(words.encode(full), WORDS.encode(full));
    }

    #[test]
    fn codes_are_hashed_whole_with_their_prefixes_in_any_order() {
        let codes = Words { terms: Terms::Codes, max_words: 2, ..WORDS };
        let plain = codes.encode("I10;E11.9");
        assert_eq!(plain.buckets.len(), 3 + 4);
        for cell in ["e119, I10", "{E11.9,I10}", "I10 E11.9 I10"] {
            assert_eq!(codes.encode(cell), plain, "{cell}");
        }
        assert_ne!(codes.encode("I11.9;E10.9"), codes.encode("I10.9;E11.9"));
        assert!(codes.encode("E11").buckets.iter().all(|bucket| plain.buckets.contains(bucket)));
        let dotted = Words { terms: Terms::CodesWithDots, ..codes };
        assert_ne!(dotted.encode("1.11"), dotted.encode("11.1"));
        let long = codes.encode("A0000001;B0000002;C0000003");
        assert_eq!(long, codes.encode("C0000003;B0000002;A0000001"));
        assert!(long.is_cut && long.buckets.len() == codes.max_entries());
        assert!(codes.encode("{I10").is_unreadable);
        assert_eq!([&b"none"[..], b"NA"].map(|cell| codes.encode_cell(cell).1), [false, true]);
    }

    #[test]
    fn a_script_without_spaces_shares_the_words_within_its_sentences() {
        for (word, sentence) in [("発熱", "昨日発熱。"), ("ไข้", "มีไข้"), ("발열", "발열이")]
        {
            let words = Words { max_words: 64, ..WORDS };
            let (word, sentence) = (words.encode(word), words.encode(sentence));
            assert!(word.buckets.len() >= 3 && word.buckets.len() < sentence.buckets.len());
            assert!(word.buckets.iter().all(|bucket| sentence.buckets.contains(bucket)));
        }
    }

    #[test]
    fn the_norm_holds_when_words_share_buckets_and_the_limit_is_reported() {
        let text = (0..500).map(|number| format!("{number} ")).collect::<String>();
        let crowded = Words { buckets: 16, max_words: 500, ..WORDS }.encode(&text);
        assert!(!crowded.is_cut && crowded.buckets.is_sorted_by(|a, b| a < b));
        assert!((norm(&crowded) - 4.0).abs() < 1e-5);
        let cut = WORDS.encode(&text);
        assert!(cut.is_cut && cut.buckets == WORDS.encode("0 1 2 3 4 5 6 7").buckets);
        assert!(!WORDS.encode("0 1 2 3 4 5 6 7 0").is_cut);
    }
}
