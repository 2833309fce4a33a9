//! An agency's own reading rules: the markers of missing values, coded numbers and category codes that its card adds to
//! the federation's codebook.
//!
//! Nodes and the aggregator judge by this one rule whether a card follows a codebook. This module reads no table.

use std::fmt;

use tributary_value::matching::canonical_key;

use super::{Codebook, ColumnCard};

/// The meaning that a column's description gives to one text.
#[derive(Debug, Clone, PartialEq)]
pub struct ReadingRule {
    /// The text in a cell.
    pub text: String,
    meaning: Meaning,
}

#[derive(Debug, Clone, PartialEq)]
enum Meaning {
    Missing,
    Number(f64),
    Value(String),
}

impl fmt::Display for ReadingRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.meaning {
            Meaning::Missing => write!(f, "{} is missing", self.text),
            Meaning::Number(number) => write!(f, "{} is {number}", self.text),
            Meaning::Value(value) => write!(f, "{} is {value}", self.text),
        }
    }
}

impl ColumnCard {
    /// Returns the codes, the coded numbers and the markers of missing values. A value that is its own code is no rule.
    #[must_use]
    pub fn reading_rules(&self) -> Vec<ReadingRule> {
        let codes = self.category.iter().flat_map(|all| all.codes.iter().zip(&all.values));
        let codes = codes.filter(|(code, value)| code != value);
        let coded = self.number.iter().flat_map(|number| &number.coded);
        codes
            .map(|(code, value)| (code, Meaning::Value(value.clone())))
            .chain(coded.map(|(text, number)| (text, Meaning::Number(*number))))
            .chain(self.missing.iter().map(|marker| (marker, Meaning::Missing)))
            .map(|(text, meaning)| ReadingRule { text: text.clone(), meaning })
            .collect()
    }

    /// Adds reading rules, and returns those that contradict the description and were not added.
    pub fn add_rules(&mut self, mut rules: Vec<ReadingRule>) -> Vec<ReadingRule> {
        rules.retain(|rule| !self.add_rule(rule));
        rules
    }

    /// Returns whether the description has the rule afterwards.
    fn add_rule(&mut self, rule: &ReadingRule) -> bool {
        let (rules, key) = (self.reading_rules(), canonical_key(&rule.text));
        if rules.contains(rule) {
            return true;
        }
        let contradicts = |other: &ReadingRule| {
            other.meaning != rule.meaning && canonical_key(&other.text) == key
        };
        let mut values = self.category.iter().flat_map(|category| &category.values);
        let is_other_value = values.any(|value| {
            canonical_key(value) == key && rule.meaning != Meaning::Value(value.clone())
        });
        if is_other_value || rules.iter().any(contradicts) {
            return false;
        }
        match (&rule.meaning, &mut self.number, &mut self.category) {
            (Meaning::Missing, ..) => self.missing.push(rule.text.clone()),
            (Meaning::Number(value), Some(number), _) if number.contains(*value) => {
                number.coded.insert(rule.text.clone(), *value);
            }
            (Meaning::Value(value), _, Some(category)) => {
                // A value has one code. One without a code is listed as its own.
                let mut codes = category.codes.clone();
                if codes.is_empty() {
                    codes.clone_from(&category.values);
                }
                let mut levels = codes.iter_mut().zip(&category.values);
                match levels.find(|(code, listed)| *listed == value && *code == value) {
                    Some((code, _)) => code.clone_from(&rule.text),
                    None => return false,
                }
                category.codes = codes;
            }
            _ => return false,
        }
        true
    }

    /// Whether this description is `shared`, apart from further reading rules.
    fn follows(&self, shared: &Self) -> bool {
        let without_rules = |column: &Self| {
            let mut column = Self { missing: Vec::new(), ..column.clone() };
            column.number.iter_mut().for_each(|number| number.coded.clear());
            column.category.iter_mut().for_each(|category| category.codes.clear());
            column
        };
        let rules = self.reading_rules();
        without_rules(self) == without_rules(shared)
            && shared.reading_rules().iter().all(|rule| rules.contains(rule))
    }
}

impl Codebook {
    /// Returns the columns of the `shared` codebook that this card omits or describes differently. A card may hide a column,
    /// and add reading rules of its own.
    #[must_use]
    pub fn differing_columns<'a>(&self, shared: &'a Self) -> Vec<&'a str> {
        let differs = |(name, column): &(&String, &ColumnCard)| {
            self.column(name).is_none_or(|(_, own)| !own.hidden && !own.follows(column))
        };
        shared.columns.iter().filter(differs).map(|(name, _)| name.as_str()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AGE: &str = "number = { min = 0, max = 110 }";
    const CODED_AGE: &str = "number = { min = 0, max = 110, coded = { '90+' = 90 } }";
    const CODED_WARD: &str = "category = { values = ['heart', 'lung'], codes = ['1', '2'] }";

    fn codebook(column: &str) -> Codebook {
        Codebook::from_toml(&format!("[columns.x]\n{column}")).unwrap()
    }

    /// Adds the rules of `own` to `shared`, and returns the result with the contradicted rules.
    fn apply(own: &str, shared: &str) -> (Codebook, String) {
        let (rules, mut card) = (codebook(own).columns["x"].reading_rules(), codebook(shared));
        let refused = card.columns.get_mut("x").unwrap().add_rules(rules);
        card.check().unwrap();
        (card, Vec::from_iter(refused.iter().map(ToString::to_string)).join(", "))
    }

    #[test]
    fn a_card_with_further_rules_follows_the_codebook() {
        for (own, shared, expected) in [
            (
                format!("{CODED_AGE}\nmissing = ['99', '-1']"),
                format!("{AGE}\nmissing = ['-1']"),
                format!("{CODED_AGE}\nmissing = ['-1', '99']"),
            ),
            (
                CODED_WARD.to_owned(),
                "category.values = ['eye', 'lung', 'heart']".to_owned(),
                "category = { values = ['eye', 'lung', 'heart'], codes = ['eye', '2', '1'] }"
                    .to_owned(),
            ),
        ] {
            let (card, refused) = apply(&own, &shared);
            assert_eq!((&card, refused.as_str()), (&codebook(&expected), ""));
            assert!(card.differing_columns(&codebook(&shared)).is_empty());
            assert_eq!(codebook(&shared).differing_columns(&card), ["x"]);
        }
        assert_eq!(codebook(&AGE.replace("110", "120")).differing_columns(&codebook(AGE)), ["x"]);
    }

    #[test]
    fn rules_that_contradict_the_codebook_are_returned() {
        for (own, shared, expected) in [
            (CODED_AGE, AGE.replace("110", "85"), "90+ is 90"),
            (CODED_AGE, CODED_AGE.replace("= 90", "= 92"), "90+ is 90"),
            (CODED_AGE, "category.values = ['young', 'old']".to_owned(), "90+ is 90"),
            ("missing = ['unknown']", "category.values = ['Unknown']".into(), "unknown is missing"),
            ("missing = ['2.0']", CODED_WARD.to_owned(), "2.0 is missing"),
            (CODED_WARD, CODED_WARD.replace("'2'", "'L'"), "2 is lung"),
            (CODED_WARD, "category.values = ['heart']".to_owned(), "2 is lung"),
        ] {
            assert_eq!(apply(own, &shared).1, expected, "{shared}");
        }
    }
}
