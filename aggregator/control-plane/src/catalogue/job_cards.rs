//! Finds the cards of a job's agencies, and the points on which they differ about a training job's columns.

use tributary_drafting::columns::{Columns, Subject};
use tributary_job::JobSpec;
use tributary_job::catalogue::DatasetCard;

use super::Entry;

/// Returns the entry and the card of each of the job's agencies that has a card for its dataset.
pub(crate) fn cards_of_job<'a>(
    spec: &JobSpec,
    catalogue: &'a [Entry],
) -> Vec<(&'a Entry, &'a DatasetCard)> {
    let card_of = |agency: &String| {
        let is_of_job = |entry: &&Entry| {
            entry.report.dataset.as_str() == spec.dataset && entry.report.agency.as_str() == agency
        };
        let entry = catalogue.iter().find(is_of_job)?;
        Some((entry, entry.card.as_ref()?))
    };
    spec.agencies.iter().filter_map(card_of).collect()
}

/// Returns a warning for each point on which the cards differ about the columns of a training job. The job itself
/// states its event, its order of levels and its person column, so the cards' do not matter.
pub(crate) fn training_warnings(spec: &JobSpec, catalogue: &[Entry]) -> Vec<String> {
    let cards = cards_of_job(spec, catalogue).into_iter().filter(|_| spec.query.is_none());
    let codebooks: Vec<_> =
        cards.map(|(entry, card)| (entry.report.agency.as_str(), card.codebook())).collect();
    let columns = Columns::merge(codebooks.iter().map(|(agency, codebook)| (*agency, codebook)));
    let names: Vec<String> = spec.columns_read().iter().map(ToString::to_string).collect();
    let disagreements = columns.disagreements(names.iter().map(String::as_str)).into_iter();
    disagreements
        .filter(|each| {
            !matches!(
                each.subject,
                Subject::Event | Subject::Reference | Subject::Person | Subject::TimeOfDay
            )
        })
        .map(|each| each.text)
        .collect()
}
