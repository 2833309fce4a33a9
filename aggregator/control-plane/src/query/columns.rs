//! Passes the dataset cards in the catalogue to the merge in [`tributary_drafting::columns`].

use tributary_drafting::columns::Columns;
use tributary_job::JobSpec;
use tributary_job::catalogue::{Codebook, DatasetCard};

use crate::catalogue::Entry;

/// Returns a warning for each point on which the cards of a query's agencies differ about the columns that it reads.
pub fn card_warnings(spec: &JobSpec, catalogue: &[Entry]) -> Vec<String> {
    let card_of = |agency: &String| {
        let is_queried = |entry: &&Entry| {
            entry.report.dataset.as_str() == spec.dataset && entry.report.agency.as_str() == agency
        };
        let entry = catalogue.iter().find(is_queried)?;
        Some((entry, entry.card.as_ref()?))
    };
    let cards: Vec<_> = spec.agencies.iter().filter_map(card_of).collect();
    spec.query.as_ref().map(|query| merge_cards(&cards).warnings(query)).unwrap_or_default()
}

/// Merges the columns of these cards. Their person column counts only if most agencies' budgets protect persons, because
/// the other agencies refuse a query by person.
pub(super) fn merge_cards(cards: &[(&Entry, &DatasetCard)]) -> Columns {
    let by_person = cards.iter().filter(|(_, card)| card.facts.unit == "person").count();
    let codebook = |card: &DatasetCard| Codebook {
        person: card.person.clone().filter(|_| 2 * by_person > cards.len()),
        ..card.codebook()
    };
    let codebooks: Vec<Codebook> = cards.iter().map(|(_, card)| codebook(card)).collect();
    Columns::merge(cards.iter().map(|(entry, _)| entry.report.agency.as_str()).zip(&codebooks))
}
