//! Keyword search over datasets. The in-memory index is rebuilt for each search, because a federation has only hundreds
//! of cards.

mod words;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use tributary_job::catalogue::{ColumnCard, DatasetCard};

use self::words::{found_by, is_found, singular, wanted};
use super::Entry;

/// The weights of a match, by the field in which it occurs.
const TITLE: u32 = 8;
const KEYWORD: u32 = 4;
const COLUMN: u32 = 2;
const TEXT: u32 = 1;

/// An inverted index from each word to the positions of the entries that contain it, with its weight in each.
#[derive(Debug, Default)]
struct Index(BTreeMap<String, BTreeMap<usize, u32>>);

/// Returns the entries that contain all search words, best first. A word also matches as a prefix. An empty search
/// returns all entries in their original order.
pub fn sorted(entries: Vec<Entry>, words: &str) -> Vec<Entry> {
    let Some(scores) = Index::of(&entries).scores(words) else { return entries };
    let mut found: Vec<(u32, usize, Entry)> = entries
        .into_iter()
        .enumerate()
        .filter_map(|(place, entry)| Some((*scores.get(&place)?, place, entry)))
        .collect();
    found.sort_by_key(|(score, place, _)| (Reverse(*score), *place));
    found.into_iter().map(|(.., entry)| entry).collect()
}

/// Columns of a card that have one of these words, by name.
pub fn columns<'a>(card: &'a DatasetCard, words: &str) -> Vec<(&'a str, &'a ColumnCard)> {
    let wanted = wanted(words);
    let has =
        |text: &str| found_by(text).iter().any(|by| wanted.iter().any(|word| is_found(by, word)));
    let visible = card.columns.iter().filter(|(_, column)| !column.hidden);
    let found = visible.filter(|(name, column)| has(name) || has(&column.about));
    found.map(|(name, column)| (name.as_str(), column)).collect()
}

impl Index {
    fn of(entries: &[Entry]) -> Self {
        let mut index = Self::default();
        for (place, entry) in entries.iter().enumerate() {
            index.add(place, TITLE, entry.report.dataset.as_str());
            index.add(place, KEYWORD, entry.report.agency.as_str());
            let Some(card) = &entry.card else { continue };
            index.add(place, TITLE, &card.title);
            card.keywords.iter().for_each(|keyword| index.add(place, KEYWORD, keyword));
            for (name, column) in card.columns.iter().filter(|(_, column)| !column.hidden) {
                index.add(place, COLUMN, name);
                index.add(place, COLUMN, &column.about);
                let values = column.category.iter().flat_map(|category| &category.values);
                values.for_each(|value| index.add(place, TEXT, value));
            }
            for text in [&card.description, &card.collected, &card.changed, &card.limits] {
                index.add(place, TEXT, text);
            }
        }
        index
    }

    fn add(&mut self, place: usize, weight: u32, text: &str) {
        for word in found_by(text) {
            let known = self.0.entry(word).or_default().entry(place).or_default();
            *known = weight.max(*known);
        }
    }

    /// Returns the score of each entry that contains all words, by position, or `None` for an empty search.
    fn scores(&self, words: &str) -> Option<BTreeMap<usize, u32>> {
        let mut all: Option<BTreeMap<usize, u32>> = None;
        for word in wanted(words) {
            let mut best: BTreeMap<usize, u32> = BTreeMap::new();
            let one = singular(&word).and_then(|one| self.0.get_key_value(&one));
            let known = self.0.range(word.clone()..);
            for (_, places) in known.take_while(|(by, _)| by.starts_with(&word)).chain(one) {
                for (place, weight) in places {
                    let known = best.entry(*place).or_default();
                    *known = (*weight).max(*known);
                }
            }
            all = Some(match all {
                None => best,
                Some(before) => before
                    .into_iter()
                    .filter_map(|(place, score)| Some((place, score + best.get(&place)?)))
                    .collect(),
            });
        }
        all
    }
}
