//! Merges datasets into one anonymous entry when a job forbids naming its agencies.
//!
//! Dataset cards, dataset versions and timestamps are removed too, because the catalogue or other signed releases link
//! them to agency names. The latest withdrawal date is kept.

use std::collections::BTreeSet;
use std::slice::from_ref;

use serde::{Deserialize, Serialize};
use tributary_catalogue::{InheritedTerms, Terms};

use super::lineage::{DatasetUse, Lineage};

/// Placeholder for the agency's name.
const UNNAMED: &str = "unnamed";

/// Aggregate information about merged datasets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MergedDatasets {
    /// Number of agencies whose data the model was trained on.
    pub agencies: u32,
    /// Number of those agencies without a dataset card, whose terms are unknown.
    pub without_card: u32,
    /// Combined terms of the datasets that have a card.
    pub terms: InheritedTerms,
    /// The distinct labels that state the datasets' handling restrictions, such as `CUI//SP-PRVCY`.
    pub markings: Vec<String>,
}

impl Lineage {
    /// Converts the lineage to the form that goes into a signed release, which may be made public. Agencies are
    /// anonymised unless their job sets `card.name_agencies`, which they approved with the job. Users with a role at
    /// the aggregator still see the names.
    #[must_use]
    pub fn into_released(mut self) -> Self {
        self.earlier = self.earlier.into_iter().map(Self::into_released).collect();
        if self.hides_agencies && self.datasets.iter().all(|used| used.together.is_none()) {
            self.datasets = self.merge_datasets().into_iter().collect();
        }
        self
    }

    /// Merges the datasets that contributed to at least one round into one entry; `None` if there are none.
    fn merge_datasets(&self) -> Option<DatasetUse> {
        let contributing: Vec<&DatasetUse> =
            self.datasets.iter().filter(|used| used.rounds > 0).collect();
        let cards: Vec<_> = contributing.iter().filter_map(|used| used.card.as_ref()).collect();
        let markings: BTreeSet<&str> =
            contributing.iter().flat_map(|used| used.markings()).collect();
        let together = MergedDatasets {
            agencies: contributing.len() as u32,
            without_card: (contributing.len() - cards.len()) as u32,
            terms: InheritedTerms::combine(cards.iter().map(|card| &card.terms)),
            markings: markings.into_iter().map(str::to_owned).collect(),
        };
        Some(DatasetUse {
            agency: UNNAMED.to_owned(),
            dataset: contributing.first()?.dataset.clone(),
            // Use the total over all agencies, as the model card does. Otherwise the difference between the model
            // card's total and this one would reveal the record count of the agencies that contributed to no round.
            declared_records: self.datasets.iter().map(|used| used.declared_records).sum(),
            // Use the job's round count, because every round includes most of the agencies.
            rounds: self.rounds,
            versions: Vec::new(),
            approval: None,
            study: None,
            until: None,
            card: None,
            card_hash: None,
            withdrawn: contributing.iter().filter_map(|used| used.withdrawn.clone()).max(),
            together: Some(together),
        })
    }
}

impl DatasetUse {
    /// Returns the codes of the dataset's terms of use.
    pub(super) fn codes(&self) -> Vec<&str> {
        let (permissions, modifiers) = match (&self.card, &self.together) {
            (Some(card), _) => (from_ref(&card.terms.permission), &card.terms.modifiers),
            (None, Some(merged)) => (&merged.terms.permissions[..], &merged.terms.modifiers),
            (None, None) => return Vec::new(),
        };
        permissions.iter().chain(modifiers).map(String::as_str).collect()
    }

    /// Returns the terms of use that the model inherits from this entry.
    pub(super) fn terms(&self) -> Vec<Terms> {
        let card = self.card.iter().map(|card| card.terms.clone());
        card.chain(self.together.iter().flat_map(|merged| split_terms(&merged.terms))).collect()
    }

    /// Returns the labels that state the dataset's handling restrictions.
    pub(crate) fn markings(&self) -> Vec<&str> {
        let card = self.card.iter().map(|card| card.marking.as_str());
        let together = self.together.iter().flat_map(|merged| &merged.markings).map(String::as_str);
        card.chain(together).filter(|marking| !marking.is_empty()).collect()
    }
}

/// Splits inherited terms into equivalent dataset terms, one per permission.
pub(super) fn split_terms(inherited: &InheritedTerms) -> impl Iterator<Item = Terms> {
    let InheritedTerms { permissions, modifiers } = inherited;
    let terms = move |permission: &String| Terms {
        permission: permission.clone(),
        modifiers: modifiers.clone(),
    };
    permissions.iter().map(terms)
}
