//! Keyword search over datasets. The in-memory index is rebuilt for each search, because a federation has only hundreds
//! of dataset cards.

mod words;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use tributary_catalogue::{ColumnCard, DatasetCard};

use self::words::{index_terms, matches_term, search_terms, singular};
use super::Entry;

/// The weights of a match, by the field in which it occurs.
const TITLE_WEIGHT: u32 = 8;
const KEYWORD_WEIGHT: u32 = 4;
const COLUMN_WEIGHT: u32 = 2;
const TEXT_WEIGHT: u32 = 1;

/// An inverted index from each word to the positions of the entries that contain it, with its weight in each.
#[derive(Debug, Default)]
struct Index(BTreeMap<String, BTreeMap<usize, u32>>);

/// Returns the entries that contain all search words, best first. A search word also matches longer words that begin
/// with it. An empty search returns all entries in their original order.
pub fn rank_entries(entries: Vec<Entry>, words: &str) -> Vec<Entry> {
    let Some(scores) = Index::from_entries(&entries).scores(words) else { return entries };
    let mut matches: Vec<(u32, usize, Entry)> = entries
        .into_iter()
        .enumerate()
        .filter_map(|(position, entry)| Some((*scores.get(&position)?, position, entry)))
        .collect();
    matches.sort_by_key(|(score, position, _)| (Reverse(*score), *position));
    matches.into_iter().map(|(.., entry)| entry).collect()
}

/// Returns the visible columns of a dataset card whose name or description matches a search word, ordered by name.
pub fn matching_columns<'a>(card: &'a DatasetCard, words: &str) -> Vec<(&'a str, &'a ColumnCard)> {
    let terms = search_terms(words);
    let has_term = |text: &str| {
        index_terms(text).iter().any(|term| terms.iter().any(|word| matches_term(term, word)))
    };
    let visible = card.columns.iter().filter(|(_, column)| !column.hidden);
    let matches = visible.filter(|(name, column)| has_term(name) || has_term(&column.about));
    matches.map(|(name, column)| (name.as_str(), column)).collect()
}

impl Index {
    fn from_entries(entries: &[Entry]) -> Self {
        let mut index = Self::default();
        for (position, entry) in entries.iter().enumerate() {
            index.add(position, TITLE_WEIGHT, entry.report.dataset.as_str());
            index.add(position, KEYWORD_WEIGHT, entry.report.agency.as_str());
            let Some(card) = &entry.card else { continue };
            index.add(position, TITLE_WEIGHT, &card.title);
            card.keywords.iter().for_each(|keyword| index.add(position, KEYWORD_WEIGHT, keyword));
            for (name, column) in card.columns.iter().filter(|(_, column)| !column.hidden) {
                index.add(position, COLUMN_WEIGHT, name);
                index.add(position, COLUMN_WEIGHT, &column.about);
                let values = column.category.iter().flat_map(|category| &category.values);
                let codes = column.codes.iter().flat_map(|codes| &codes.values);
                values.chain(codes).for_each(|value| index.add(position, TEXT_WEIGHT, value));
            }
            for text in [&card.description, &card.collected, &card.changed, &card.limits] {
                index.add(position, TEXT_WEIGHT, text);
            }
        }
        index
    }

    fn add(&mut self, position: usize, weight: u32, text: &str) {
        for word in index_terms(text) {
            let best_weight = self.0.entry(word).or_default().entry(position).or_default();
            *best_weight = weight.max(*best_weight);
        }
    }

    /// Returns the score of each entry that contains all words, keyed by the entry's position, or `None` for an empty
    /// search.
    fn scores(&self, words: &str) -> Option<BTreeMap<usize, u32>> {
        let mut total_scores: Option<BTreeMap<usize, u32>> = None;
        for word in search_terms(words) {
            let mut word_scores: BTreeMap<usize, u32> = BTreeMap::new();
            let singular_term =
                singular(&word).and_then(|singular_term| self.0.get_key_value(&singular_term));
            let later_terms = self.0.range(word.clone()..);
            for (_, positions) in
                later_terms.take_while(|(term, _)| term.starts_with(&word)).chain(singular_term)
            {
                for (position, weight) in positions {
                    let best_weight = word_scores.entry(*position).or_default();
                    *best_weight = (*weight).max(*best_weight);
                }
            }
            total_scores = Some(match total_scores {
                None => word_scores,
                Some(previous_scores) => previous_scores
                    .into_iter()
                    .filter_map(|(position, score)| {
                        Some((position, score + word_scores.get(&position)?))
                    })
                    .collect(),
            });
        }
        total_scores
    }
}
