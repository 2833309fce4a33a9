//! The markers of missing values and the codes that several cards have in common. This module reads no table.

use std::collections::BTreeSet;

use tributary_value::matching::{canonical_key, fold};

use super::codebook::Codebook;
use super::column::{CategoryCard, ColumnCard, NumberCard};

impl Codebook {
    /// Returns the rules that all `cards` state about `columns`, and the columns for which some card has further rules.
    #[must_use]
    pub fn common_rules(cards: &[Self], columns: BTreeSet<String>) -> (Self, Vec<String>) {
        let described: BTreeSet<String> =
            cards.iter().flat_map(|card| card.columns.keys()).map(|name| fold(name)).collect();
        let (mut common, mut differing, plain) =
            (Self::default(), Vec::new(), ColumnCard::default());
        for name in columns.into_iter().filter(|name| described.contains(&fold(name))) {
            let own =
                cards.iter().map(|card| card.column(&name).map_or(&plain, |(_, column)| column));
            let (shared, is_complete) = merge_column(&own.collect::<Vec<_>>());
            if !is_complete {
                differing.push(name.clone());
            }
            common.columns.extend(shared.map(|column| (name, column)));
        }
        (common, differing)
    }
}

/// Returns the rules that all descriptions of a column share, if there are any, and whether none has further rules.
fn merge_column(cards: &[&ColumnCard]) -> (Option<ColumnCard>, bool) {
    let (missing, has_all_markers) = intersect(cards, |card| {
        card.missing.iter().map(|text| (canonical_key(text), text.clone())).collect()
    });
    let (codes, has_all_codes) = intersect(cards, |card| {
        let pairs = card.category.iter().flat_map(|all| all.codes.iter().zip(&all.values));
        pairs
            .map(|(code, value)| {
                ((code.clone(), canonical_key(value)), (code.clone(), value.clone()))
            })
            .collect()
    });
    let (coded, has_all_numbers) = intersect(cards, |card| {
        let pairs = card.number.iter().flat_map(|number| &number.coded);
        pairs
            .map(|(text, number)| ((text.clone(), number.to_bits()), (text.clone(), *number)))
            .collect()
    });
    let is_complete = has_all_markers && has_all_codes && has_all_numbers;
    if missing.is_empty() && codes.is_empty() && coded.is_empty() {
        return (None, is_complete);
    }
    let (codes, mut values): (Vec<String>, Vec<String>) = codes.into_iter().unzip();
    if codes.is_empty() {
        // A listed value is never read as another spelling of a marker.
        (values, _) = intersect(cards, |card| {
            let listed = card.category.iter().flat_map(|all| &all.values);
            listed.map(|value| (value.clone(), value.clone())).collect()
        });
        values.retain(|value| {
            missing.iter().any(|marker| canonical_key(marker) == canonical_key(value))
        });
    }
    // The model has its own bounds. These only have to admit the coded numbers.
    let max = coded.iter().map(|(_, number)| number.abs()).fold(1.0, f64::max);
    let number =
        NumberCard { coded: coded.into_iter().collect(), ..NumberCard::from_bounds(-max, max) };
    let shared = ColumnCard {
        missing,
        category: (!values.is_empty()).then_some(CategoryCard { values, codes }),
        number: (!number.coded.is_empty()).then_some(number),
        array: cards.iter().find_map(|card| card.array.clone()),
        ..ColumnCard::default()
    };
    (Some(shared), is_complete)
}

/// Returns the first card's `entries` whose keys all cards have, and whether no card has another key.
fn intersect<K: Ord, T>(
    cards: &[&ColumnCard],
    entries: impl Fn(&ColumnCard) -> Vec<(K, T)>,
) -> (Vec<T>, bool) {
    let keys: Vec<BTreeSet<K>> =
        cards.iter().map(|card| entries(card).into_iter().map(|(key, _)| key).collect()).collect();
    let first = cards.iter().take(1).flat_map(|card| entries(card));
    let shared = first.filter(|(key, _)| keys.iter().all(|own| own.contains(key)));
    (shared.map(|(_, entry)| entry).collect(), keys.iter().all(|own| Some(own) == keys.first()))
}
