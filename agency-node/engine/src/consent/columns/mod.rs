//! Finds the columns that a job reads but the dataset card hides or does not list. Neither a study's approval nor the
//! policy's automatic approval covers them, because in both cases no steward has reviewed the job itself. The exception
//! is a column that the study names and the card does not hide.

use std::collections::{BTreeMap, BTreeSet};

use tributary_catalogue::{ColumnCard, DatasetCard, Study, Terms, UnpublishedColumns};
use tributary_data::source::column_key;
use tributary_job::JobSpec;

use super::error::UnreadableCard;
use crate::policy::Policy;

/// A dataset's card, if it has one, or why it cannot be read.
pub type CardLookup = Result<Option<DatasetCard>, UnreadableCard>;

/// Compares a job's columns with its dataset card. The returned messages are for the node's operator.
#[derive(Clone, Copy)]
pub(super) struct ColumnCheck<'a> {
    pub(super) policy: &'a Policy,
    /// The job [at this agency](JobSpec::at_agency).
    pub(super) spec: &'a JobSpec,
    pub(super) card: &'a CardLookup,
}

/// The columns that a dataset's mapping derives, each with its source columns in the table.
pub type DerivedColumns = BTreeMap<String, Vec<String>>;

/// Extends a card so that columns derived from hidden columns are hidden too, except for derived columns that have
/// their own entry on the card. A Parquet list counts as derived from its fields.
pub(super) fn with_derived_columns(
    card: CardLookup,
    derived: Option<&DerivedColumns>,
) -> CardLookup {
    let card = card.map(|found| found.map(hide_lists_of_hidden_fields));
    let Some(derived) = derived.filter(|derived| !derived.is_empty()) else { return card };
    card.map(|found| found.map(|card| hide_derived_columns(card, derived)))
}

/// Reduces a withdrawn card to what still applies, which is only that it hides columns. Returns `None` if it hides none.
pub(super) fn keep_hidden_columns(mut card: DatasetCard) -> Option<DatasetCard> {
    card.columns.retain(|_, column| column.hidden);
    card.terms = Terms { permission: "NRES".to_owned(), modifiers: Vec::new() };
    (!card.columns.is_empty()).then_some(card)
}

fn hide_lists_of_hidden_fields(card: DatasetCard) -> DatasetCard {
    let hidden = card.columns.iter().filter(|(_, column)| column.hidden);
    let list_with_field = |(name, _): (&String, _)| {
        Some((tributary_data::source::list_of_field(name)?.to_owned(), vec![name.clone()]))
    };
    let lists: DerivedColumns = hidden.filter_map(list_with_field).collect();
    if lists.is_empty() { card } else { hide_derived_columns(card, &lists) }
}

fn hide_derived_columns(mut card: DatasetCard, derived: &DerivedColumns) -> DatasetCard {
    let hidden = card.columns.iter().filter(|(_, column)| column.hidden);
    let hidden: BTreeSet<String> = hidden.map(|(name, _)| column_key(name)).collect();
    let listed: BTreeSet<String> = card.columns.keys().map(|name| column_key(name)).collect();
    let reads_hidden =
        |inputs: &[String]| inputs.iter().any(|input| hidden.contains(&column_key(input)));
    let derived = derived.iter().filter(|(name, inputs)| {
        !hidden.is_empty() && reads_hidden(inputs) && !listed.contains(&column_key(name))
    });
    let hide = |(name, _): (&String, _)| {
        (name.clone(), ColumnCard { hidden: true, ..ColumnCard::default() })
    };
    card.columns.extend(derived.map(hide));
    card
}

/// Returns the job's columns that the dataset card hides or does not list.
pub fn unshown_columns(
    policy: &Policy,
    spec: &JobSpec,
    card: Option<&DatasetCard>,
) -> UnpublishedColumns {
    let person_column = policy.person_columns.get(&spec.dataset);
    UnpublishedColumns::from_job(spec, card, person_column.map(String::as_str))
}

impl ColumnCheck<'_> {
    /// Returns the job's columns that the card hides. The list is empty if the card is unreadable.
    pub(super) fn hidden_names(self) -> Vec<String> {
        let Ok(Some(card)) = self.card else { return Vec::new() };
        // Fast path: most cards hide nothing, and this runs before every round.
        if card.columns.values().any(|column| column.hidden) {
            unshown_columns(self.policy, self.spec, Some(card)).hidden
        } else {
            Vec::new()
        }
    }

    /// Describes the hidden columns that the job reads. An unreadable card is reported too, since it may hide any
    /// column.
    pub(super) fn describe_hidden(self) -> Option<String> {
        if let Err(problem) = self.card {
            return Some(problem.to_string());
        }
        let hidden = self.hidden_names();
        let reason = format!("which the card of {} hides", self.spec.dataset);
        describe_reads(&hidden, &reason)
    }

    /// Describes the job's columns that the dataset card does not list.
    pub(super) fn describe_unlisted(self) -> Option<String> {
        let (card, dataset) = (self.card.as_ref().ok()?.as_ref(), &self.spec.dataset);
        let reason = match card {
            Some(_) => format!("which the card of {dataset} does not show"),
            None => format!("but the dataset {dataset} has no card"),
        };
        let unlisted = unshown_columns(self.policy, self.spec, card).not_on_card;
        describe_reads(&unlisted, &reason)
    }

    /// Returns the reason why a steward must review the job, if any.
    pub(super) fn review_reason(self) -> Option<String> {
        self.describe_hidden().or_else(|| self.describe_unlisted())
    }

    /// Describes the job's columns that its study does not list, if the study lists any.
    pub(super) fn describe_outside_study(self, study: &Study) -> Option<String> {
        let person_column = self.policy.person_columns.get(&self.spec.dataset);
        let uncovered = study.uncovered_columns(self.spec, person_column.map(String::as_str));
        describe_reads(&uncovered, "which its study does not name")
    }

    /// Returns the reason, if any, why the study's approval does not cover the job's columns. A column that the study
    /// lists is covered even if the dataset card omits it, but not if the card hides it.
    pub(super) fn describe_uncovered(self, study: &Study) -> Option<String> {
        if study.columns.is_empty() {
            self.review_reason()
        } else {
            self.describe_hidden().or_else(|| self.describe_outside_study(study))
        }
    }
}

fn describe_reads(columns: &[String], reason: &str) -> Option<String> {
    (!columns.is_empty()).then(|| format!("the job reads {}, {reason}", columns.join(", ")))
}

#[cfg(test)]
mod tests;
