//! Passes the dataset cards in the catalogue to the merge in [`tributary_drafting::columns`].

use std::collections::BTreeMap;

use tributary_analysis_client::doubt_question;
use tributary_catalogue::{Codebook, ColumnCard, DatasetCard};
use tributary_drafting::columns::Columns;
use tributary_job::JobSpec;
use tributary_value::time_unit::seconds_in;

use crate::catalogue::Entry;
use crate::catalogue::job_cards::cards_of_job;
use crate::catalogue::periods::difference_warning;

/// Returns a warning for each point on which the cards of a query's agencies differ about the columns or periods that it reads.
pub fn card_warnings(spec: &JobSpec, catalogue: &[Entry]) -> Vec<String> {
    let cards = cards_of_job(spec, catalogue);
    let Some(query) = &spec.query else { return Vec::new() };
    let mut warnings = merge_cards(&cards).warnings(query);
    if spec.periods.is_empty() {
        warnings.extend(difference_warning(cards.iter().map(|(entry, _)| *entry)));
    }
    warnings
}

/// Returns the reasons for which the result of a query would be wrong, as far as its agencies' cards show them.
pub fn card_doubts(spec: &JobSpec, catalogue: &[Entry]) -> Vec<String> {
    let columns = merge_cards(&cards_of_job(spec, catalogue));
    spec.query.iter().flat_map(|query| doubt_question(query, &columns)).collect()
}

/// Returns a doubt for each queried column whose cells an agency's card now reads differently than its `earlier` card
/// did. A stored answer is then out of date.
pub(super) fn changed_reading_doubts(
    spec: &JobSpec,
    earlier: &[DatasetCard],
    catalogue: &[Entry],
) -> Vec<String> {
    let current = |card: &DatasetCard| {
        let mut cards = catalogue.iter().filter_map(|entry| entry.card.as_ref());
        cards.find(|now| {
            (&now.facts.agency, &now.facts.dataset) == (&card.facts.agency, &spec.dataset)
        })
    };
    let pairs = earlier
        .iter()
        .filter_map(|card| Some((&card.facts.agency, card.codebook(), current(card)?.codebook())));
    let pairs: Vec<_> = pairs.collect();
    let warning = |column: &str| {
        let rules = |codebook: &Codebook| {
            codebook.column(column).map(|(_, card)| reading_rules(card)).unwrap_or_default()
        };
        let unit = |codebook: &Codebook| {
            let unit = &codebook.column(column)?.1.number.as_ref()?.unit;
            seconds_in(unit)
        };
        let changed = pairs.iter().filter(|(_, then, now)| {
            rules(then) != rules(now)
                || unit(then).zip(unit(now)).is_some_and(|(old, new)| old != new)
        });
        let agencies: Vec<&str> = changed.map(|(agency, ..)| agency.as_str()).collect();
        (!agencies.is_empty()).then(|| {
            format!(
                "The missing markers, codes or unit of {column} have changed on the card of {} since this answer was computed. \
                 Ask again with --again for an answer by the new rules",
                agencies.join(", ")
            )
        })
    };
    spec.query.iter().flat_map(|query| query.sources()).filter_map(warning).collect()
}

/// Returns each text that a description reads as something else, with its meaning. `None` stands for a missing value.
fn reading_rules(card: &ColumnCard) -> BTreeMap<String, Option<String>> {
    let missing = card.missing.iter().map(|marker| (marker.clone(), None));
    let codes =
        card.category.iter().flat_map(|category| category.codes.iter().zip(&category.values));
    let coded = card.number.iter().flat_map(|number| &number.coded);
    missing
        .chain(codes.map(|(code, value)| (code.clone(), Some(value.clone()))))
        .chain(coded.map(|(text, number)| (text.clone(), Some(number.to_string()))))
        .collect()
}

/// Merges the columns of these cards. Their person column counts only if most agencies' budgets protect persons, because
/// the other agencies refuse a query by person.
pub(super) fn merge_cards(cards: &[(&Entry, &DatasetCard)]) -> Columns {
    merge(&Vec::from_iter(cards.iter().map(|(_, card)| *card)))
}

/// Like [`merge_cards`], for cards without their entries in the catalogue.
pub(super) fn merge(cards: &[&DatasetCard]) -> Columns {
    let by_person = cards.iter().filter(|card| card.facts.unit == "person").count();
    let codebook = |card: &DatasetCard| Codebook {
        person: card.person.clone().filter(|_| 2 * by_person > cards.len()),
        ..card.codebook()
    };
    let codebooks: Vec<Codebook> = cards.iter().map(|card| codebook(card)).collect();
    Columns::merge(cards.iter().map(|card| card.facts.agency.as_str()).zip(&codebooks))
}
