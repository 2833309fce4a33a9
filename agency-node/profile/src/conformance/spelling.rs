//! Finds the listed value for which an unlisted spelling stands, such as `female` for `F`.
//!
//! A spelling that could stand for several values matches none, and a number matches only through the card's codes.
//! Initials and abbreviations match nothing: `S` may be single or separated, and the card may list only one of the two.

use std::collections::BTreeMap;

use tributary_catalogue::CategoryCard;
use tributary_value::matching::{ValueIndex, exact_number, fold, unaccented};

use super::ColumnCounts;

/// Words and standard codes that mean the same in a category. They apply only if a list has both sides of their pair,
/// because elsewhere `M` may be married and `W` white.
const SYNONYMS: [[&[&str]; 2]; 2] = [
    [&["f", "w", "female", "woman", "women"], &["m", "male", "man", "men"]],
    [&["alive", "living"], &["dead", "died", "deceased"]],
];

/// Words of up to this many letters resemble each other by chance, as `ms` and `m` do.
const SHORT_LETTERS: usize = 3;

/// Maximum number of a column's values among which variants are sought. Long lists have similar values by chance.
const MAX_COMPARED_VALUES: usize = 30;

/// A text reduced to its words, numbers and signs, in lower case and without accents.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Words(pub(super) Vec<String>);

/// Returns the only listed value that a text can stand for.
#[must_use]
pub fn match_spelling<'a>(text: &str, card: &'a CategoryCard) -> Option<&'a str> {
    Matcher::new(card).find(text)
}

/// Returns the listed value for each of a column's unlisted spellings that has one.
#[must_use]
pub fn propose_values(counts: &ColumnCounts, card: &CategoryCard) -> BTreeMap<String, String> {
    let matcher = Matcher::new(card);
    let find = |text: &String| Some((text.clone(), matcher.find(text)?.to_owned()));
    let mut values: BTreeMap<String, String> = counts.spellings.keys().filter_map(find).collect();
    // If a letter matches nothing while a value stays without cells, the letters are codes or initials in another
    // language: with H for hombre, M means mujer.
    let is_letter = |text: &str| text.chars().count() == 1 && text.chars().all(char::is_alphabetic);
    let is_unexplained = |(text, cells): (&String, &u64)| {
        is_letter(text) && !values.contains_key(text) && 20 * cells >= counts.rows
    };
    let is_unused = |(level, value): (u32, &String)| {
        !counts.levels.contains(&level) && !values.values().any(|target| target == value)
    };
    if counts.spellings.iter().any(is_unexplained) && (0..).zip(&card.values).any(is_unused) {
        values.retain(|text, _| !is_letter(text));
    }
    values
}

/// Finds two of a column's own values that probably mean the same, such as `F` and `female`.
pub(crate) fn find_variants(values: &[String]) -> Option<[&str; 2]> {
    if values.len() > MAX_COMPARED_VALUES {
        return None;
    }
    let words: Vec<Words> = values.iter().map(|value| Words::new(value)).collect();
    let listed = || values.iter().zip(&words);
    listed().enumerate().find_map(|(at, (one, own))| {
        own.letters().filter(|letters| letters.chars().count() > SHORT_LETTERS)?;
        let mut others = listed().enumerate().filter(|(other_at, _)| *other_at != at);
        let (_, (other, _)) = others.find(|(_, (other, theirs))| {
            fold(one) != fold(other)
                && (own.is_same_as(theirs) || own.is_synonym_of(theirs, &words))
        })?;
        Some([other.as_str(), one.as_str()])
    })
}

/// The listed values of a column, prepared for matching.
struct Matcher<'a> {
    card: &'a CategoryCard,
    values: ValueIndex,
    codes: ValueIndex,
    words: Vec<Words>,
}

impl<'a> Matcher<'a> {
    fn new(card: &'a CategoryCard) -> Self {
        let index = |texts: &[String]| ValueIndex::new((0..).zip(texts.iter().map(String::as_str)));
        let words = card.values.iter().map(|value| Words::new(value)).collect();
        Self { card, values: index(&card.values), codes: index(&card.codes), words }
    }

    fn find(&self, text: &str) -> Option<&'a str> {
        let text = text.trim();
        let listed = self.values.find(text.as_bytes()).or_else(|| self.codes.find(text.as_bytes()));
        let level = listed.map(|level| level as usize).or_else(|| self.find_variant(text))?;
        self.card.values.get(level).map(String::as_str)
    }

    fn find_variant(&self, text: &str) -> Option<usize> {
        let words = Words::new(text);
        if words.0.is_empty() || exact_number(text).is_some() {
            return None;
        }
        let levels = |is_match: &dyn Fn(&Words) -> bool| -> Vec<usize> {
            (0..).zip(&self.words).filter(|(_, value)| is_match(value)).map(|(at, _)| at).collect()
        };
        let only = |levels: &[usize]| levels.first().copied().filter(|_| levels.len() == 1);
        let same = levels(&|value| words.is_same_as(value));
        if !same.is_empty() {
            return only(&same);
        }
        // `M` is ambiguous beside "male" and "missing".
        let level = only(&levels(&|value| words.is_synonym_of(value, &self.words)))?;
        let rivals = levels(&|value| value.0.concat().starts_with(&words.0.concat()));
        rivals.iter().all(|rival| *rival == level).then_some(level)
    }
}

impl Words {
    pub(super) fn new(text: &str) -> Self {
        let text = unaccented(text);
        let (mut words, mut last) = (Vec::<String>::new(), ' ');
        for (at, character) in text.char_indices() {
            // A hyphen separates words, except at either end, as in the blood group `A-`.
            let is_sign = "+<>=%≤≥#".contains(character)
                || (character == '-' && (at == 0 || at + 1 == text.len()));
            let continues = (character.is_alphabetic() && last.is_alphabetic())
                || (character.is_numeric() && last.is_numeric());
            match words.last_mut() {
                Some(word) if continues => word.push(character),
                _ if is_sign || character.is_alphanumeric() => words.push(character.into()),
                _ => {}
            }
            last = character;
        }
        Self(words)
    }

    /// Returns the words without spaces, if they consist only of letters.
    fn letters(&self) -> Option<String> {
        Some(self.0.concat()).filter(|letters| letters.chars().all(char::is_alphabetic))
    }

    /// Whether two texts differ only in punctuation, spacing or a plural `s`.
    pub(super) fn is_same_as(&self, other: &Self) -> bool {
        let (Some(one), Some(other)) = (self.letters(), other.letters()) else {
            return self == other;
        };
        let is_plural = |plural: &str, singular: &str| {
            singular.len() > SHORT_LETTERS && plural.strip_suffix('s') == Some(singular)
        };
        one == other || is_plural(&one, &other) || is_plural(&other, &one)
    }

    /// Whether two texts mean the same in a column with these `values`.
    fn is_synonym_of(&self, other: &Self, values: &[Self]) -> bool {
        let is_in = |words: &Self, group: &[&str]| group.contains(&&*words.0.concat());
        SYNONYMS.iter().any(|pair| {
            pair.iter().all(|group| values.iter().any(|value| is_in(value, group)))
                && pair.iter().any(|group| is_in(self, group) && is_in(other, group))
        })
    }
}
