//! Finds the cards of a job's agencies, its defaults from them, and the points on which they differ about a training job's columns.

use tributary_catalogue::DatasetCard;
use tributary_drafting::columns::{Columns, Subject};
use tributary_job::spec::SpecError;
use tributary_job::{JobSpec, WrittenJob};
use tributary_messages::{Diagnostic, Level, note, warning};

use super::Entry;

/// Number of agencies that a note on keys names. The protocol limits a note's length.
const MAX_NAMED_AGENCIES: usize = 5;

/// Takes the length of the texts and `data.key_column` from the agencies' cards. Returns a note that names the agencies
/// which have not confirmed the key.
pub fn apply_cards(spec: &mut WrittenJob, catalogue: &[Entry]) -> Option<Diagnostic> {
    let cards = cards_of_job(&spec.outline(), catalogue);
    let lengths = cards.iter().filter_map(|(_, card)| {
        let (text, codebook) = (spec.data.text.as_ref()?, card.codebook());
        codebook.column(&text.column)?.1.characters
    });
    let longest = lengths.max();
    if let Some(characters) = longest {
        spec.apply_text_length(characters);
    }
    let mut lacking = spec.choose_key(|agency| {
        let (_, card) = *cards.iter().find(|(entry, _)| entry.agency() == agency)?;
        card.key.as_deref()
    });
    if lacking.len() > MAX_NAMED_AGENCIES {
        let others = lacking.split_off(MAX_NAMED_AGENCIES);
        lacking.push(format!("and {} more", others.len()));
    }
    let (level, problem) = match &spec.data.key_column {
        Some(_) => {
            (Level::Warning, "the job will be refused where its data.key_column is not confirmed")
        }
        None if spec.is_private() => (Level::Note, "agencies that have not confirmed a common key"),
        None => return None,
    };
    let text = format!("{problem} (`tributary node dataset key`): {}", lacking.join(", "));
    (!lacking.is_empty()).then(|| Diagnostic::new(level, "key_unconfirmed", text))
}

/// Records in the job which of its targets the agencies' cards do not list, and returns the notes on them.
pub(crate) fn apply_offers(
    spec: &mut WrittenJob,
    catalogue: &[Entry],
) -> Result<Vec<Diagnostic>, SpecError> {
    let cards = cards_of_job(&spec.outline(), catalogue);
    spec.apply_offers(|agency| {
        let (_, card) = cards.iter().find(|(entry, _)| entry.agency() == agency)?;
        Some(card.columns.keys().cloned().collect())
    })?;
    let (lacking, all) = (spec.data.absent_targets.len(), spec.agencies.len());
    let absent = (lacking > 0).then(|| {
        note!(
            "absent_targets",
            "the cards of {lacking} of {all} agencies do not list every target, and the job reads only the listed ones"
        )
    });
    let unoffered =
        spec.data.unoffered_warning().map(|text| warning!("unoffered_targets", "{text}"));
    Ok(absent.into_iter().chain(unoffered).collect())
}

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
