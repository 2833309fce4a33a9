//! The rules by which a model's training data were read, as its file stores them: markers of missing values, codes of
//! categories, texts that stand for numbers, and the valid codes of lists.
//!
//! A real job's rules follow from published cards alone. They hold only what all cards state about the model's columns,
//! and name no agency. This module reads no table.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tributary_catalogue::{Codebook, DatasetCard};
use tributary_job::Job;
use tributary_job::source::SignedSource;
use tributary_job::spec::DataSpec;

use crate::description::DescriptionError;

/// The key of the rules in a model's metadata. Releases up to 0.6.0 neither write nor read it.
pub const KEY: &str = "tributary.reading";

/// The key of [`ReadingRules::notations`]. It is separate because release 0.7.0 refuses unknown fields under [`KEY`].
pub const NOTATIONS_KEY: &str = "tributary.notations";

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
    /// For a simulation, how its training tables wrote numbers and dates, as JSON text.
    #[serde(skip)]
    pub notations: Option<String>,
}

impl ReadingRules {
    /// Returns the rules of the agencies' `cards` for the columns that `data` reads.
    #[must_use]
    pub fn from_cards(data: &DataSpec, cards: &[Codebook]) -> Self {
        let mut rules = Self::without_valid_codes(data, cards);
        // Hashed codes do not show their coding system, so only the card can reveal a table with another.
        for feature in data.features.iter().filter(|feature| feature.words().is_some()) {
            let codes = cards.iter().map(|card| card.column(feature.name())?.1.codes.as_ref());
            let codes: Vec<_> = codes.collect::<Option<_>>().unwrap_or_default();
            if let Some(first) = codes
                .first()
                .filter(|first| first.names_valid_codes() && codes.iter().all(|own| own == *first))
            {
                rules.card.columns.entry(feature.name().to_owned()).or_default().codes =
                    Some((*first).clone());
            }
        }
        rules
    }

    fn without_valid_codes(data: &DataSpec, cards: &[Codebook]) -> Self {
        let (card, differing) = Codebook::common_rules(cards, column_names(data));
        Self { card, differing, tables: None, notations: None }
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
        let rules = if job.version().states_valid_codes() {
            Self::from_cards(&job.spec().data, &cards)
        } else {
            Self::without_valid_codes(&job.spec().data, &cards)
        };
        (rules != Self::default() || job.version().states_reading_rules()).then_some(rules)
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
        Ok(Some(Self { notations: metadata.get(NOTATIONS_KEY).cloned(), ..rules }))
    }

    /// Whether the model has learned time spans in days. Only a simulation records that.
    #[must_use]
    pub fn has_timedeltas_in_days(&self) -> bool {
        let unit = self.tables.as_ref().and_then(|settings| settings.get("timedeltas"));
        unit.is_some_and(|unit| unit == "days")
    }

    /// Returns the entry for a model's metadata.
    #[must_use]
    pub fn to_entry(&self) -> (String, String) {
        (KEY.to_owned(), serde_json::json!(self).to_string())
    }

    /// Returns that entry, and the one with a simulation's notations.
    #[must_use]
    pub fn to_entries(&self) -> Vec<(String, String)> {
        let notations = self.notations.clone().map(|text| (NOTATIONS_KEY.to_owned(), text));
        [self.to_entry()].into_iter().chain(notations).collect()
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
    fn lists_of_codes_stay_out_of_the_rules_because_older_releases_would_refuse_them() {
        let rules = merge(&["columns.c = { missing = ['-9'], codes.values = ['R21'] }"]);
        assert_eq!(rules, merge(&["columns.c.missing = ['-9']"]));
        assert!(rules.card.columns.contains_key("c") && !rules.to_entry().1.contains("codes"));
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
