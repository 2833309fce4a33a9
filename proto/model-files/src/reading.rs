//! The rules by which a model's training data were read, as its file stores them: markers of missing values, codes of
//! categories, and texts that stand for numbers.
//!
//! A real job's rules follow from published cards alone. They hold only what all cards state about the model's columns,
//! and name no agency. This module reads no table.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tributary_job::Job;
use tributary_job::catalogue::{CategoryCard, Codebook, ColumnCard, DatasetCard, NumberCard};
use tributary_job::source::SignedSource;
use tributary_job::spec::DataSpec;
use tributary_value::matching::{canonical_key, fold};

use crate::description::DescriptionError;

/// The key of the rules in a model's metadata. Releases up to 0.6.0 neither write nor read it.
pub const KEY: &str = "tributary.reading";

/// How the cells of a table become the values that a model's `[data]` section describes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ReadingRules {
    /// The rules that all agencies share, in the form of a card.
    pub card: Codebook,
    /// The columns for which some agency has further or other rules.
    pub differing: Vec<String>,
    /// For a simulation, the settings of its scenario's `[tables]` section. An agency's mapping is never stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tables: Option<serde_json::Value>,
}

impl ReadingRules {
    /// Returns the rules of the agencies' `cards` for the columns that `data` reads.
    #[must_use]
    pub fn from_cards(data: &DataSpec, cards: &[Codebook]) -> Self {
        let described: BTreeSet<String> =
            cards.iter().flat_map(|card| card.columns.keys()).map(|name| fold(name)).collect();
        let (mut rules, plain) = (Self::default(), ColumnCard::default());
        for name in column_names(data).into_iter().filter(|name| described.contains(&fold(name))) {
            let own =
                cards.iter().map(|card| card.column(&name).map_or(&plain, |(_, column)| column));
            let (shared, is_complete) = merge_column(&own.collect::<Vec<_>>());
            if !is_complete {
                rules.differing.push(name.clone());
            }
            rules.card.columns.extend(shared.map(|column| (name, column)));
        }
        rules
    }

    /// Returns the rules of the cards under which a job ran its first `rounds` rounds. `sources` are its source statements,
    /// oldest first. The result is `None` if a card is unavailable, and for a job of an earlier release that has no rule, so
    /// that its file stays the same.
    #[must_use]
    pub fn from_sources(job: &Job, rounds: u32, sources: &[SignedSource]) -> Option<Self> {
        let mut in_force = BTreeMap::new();
        for source in sources.iter().filter(|source| source.from_round < rounds) {
            let Ok(statement) = source.verify_in(job) else { continue };
            let card = match &source.card {
                Some(text) => DatasetCard::from_canonical(text).ok().map(|card| card.codebook()),
                None => statement.card.is_none().then(Codebook::default),
            };
            in_force.insert((statement.agency, source.from_round), card);
        }
        let cards: Vec<Codebook> = in_force.into_values().collect::<Option<_>>()?;
        let rules = Self::from_cards(&job.spec().data, &cards);
        (rules != Self::default() || !job.version().predates_release_0_7()).then_some(rules)
    }

    /// Reads the rules in a model's metadata; `None` if the file has none.
    ///
    /// # Errors
    /// If they are invalid.
    pub fn from_metadata(
        metadata: &BTreeMap<String, String>,
    ) -> Result<Option<Self>, DescriptionError> {
        let Some(text) = metadata.get(KEY) else { return Ok(None) };
        let rules: Self = serde_json::from_str(text).map_err(|error| {
            DescriptionError::new(
                KEY,
                format!("{error}: export the model again, or upgrade Tributary"),
            )
        })?;
        rules.card.check().map_err(|error| DescriptionError::new(KEY, error))?;
        Ok(Some(rules))
    }

    /// Returns the entry for a model's metadata.
    #[must_use]
    pub fn to_entry(&self) -> (String, String) {
        (KEY.to_owned(), serde_json::json!(self).to_string())
    }
}

/// Returns the columns that a model reads, which exclude its job's key and groups.
#[must_use]
pub fn column_names(data: &DataSpec) -> BTreeSet<String> {
    let (data, mut names) = (data.without_groups(), BTreeSet::new());
    for column in data.columns_read().into_iter().filter(|column| !column.is_key) {
        names.extend(column.names().map(String::from));
    }
    names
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::description::tests::example;

    const CARD: &str = "columns.AGE = { about = 'From the north', missing = ['-9'], \
        number = { min = 3, max = 117, coded = { '90+' = 90 } } }\n\
        columns.c.category = { values = ['a', 'b'], codes = ['1', '2'] }\n\
        columns.unused.missing = ['refused']";

    fn merge(cards: &[&str]) -> ReadingRules {
        let cards: Vec<_> = cards.iter().map(|text| Codebook::from_toml(text).unwrap()).collect();
        ReadingRules::from_cards(&example().data, &cards)
    }

    #[test]
    fn file_holds_the_shared_rules_and_nothing_else_of_a_card() {
        let rules = merge(&[CARD, &CARD.replace("'-9'", "'-9.0'").replace("117", "100")]);
        assert!(rules.differing.is_empty());
        assert_eq!(rules.card.columns["age"].missing, ["-9"]);
        assert_eq!(rules.card.columns["c"].category.as_ref().unwrap().codes, ["1", "2"]);
        let (key, text) = rules.to_entry();
        assert!(
            text.contains("90+")
                && ["north", "117", "refused"].iter().all(|part| !text.contains(part))
        );
        assert_eq!(ReadingRules::from_metadata(&[(key.clone(), text)].into()), Ok(Some(rules)));
        assert!(ReadingRules::from_metadata(&[(key, r#"{"later":1}"#.to_owned())].into()).is_err());
    }

    #[test]
    fn columns_with_different_rules_are_named() {
        let rules =
            merge(&[&CARD.replace("'-9'", "'-9', '99'").replace("'1', '2'", "'2', '1'"), CARD]);
        assert_eq!(rules.differing, ["age", "c"]);
        assert_eq!(rules.card.columns["age"].missing, ["-9"]);
        assert!(!rules.card.columns.contains_key("c"));
        assert_eq!(merge(&[CARD, ""]), ReadingRules { card: Codebook::default(), ..rules });
    }
}
