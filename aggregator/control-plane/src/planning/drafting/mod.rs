//! Drafts a job file from the dataset cards and policy limits that agencies publish, for `aggregator job new` and the
//! portal.
//!
//! Column bounds and categories come from the dataset cards, so the job contains only public information. The agencies,
//! epsilon, rounds and secure aggregation thresholds are adjusted to the published limits, the study and the project.

mod fitting;
mod merged_column;

use std::collections::BTreeMap;

use tributary_drafting::{
    Ask, Decision, Draft, EpsilonTarget, Kind, Target, Texts, Topic, TuningDraft, default_delta,
    intervals_up_to, sanitise_name,
};
use tributary_job::catalogue::{ColumnCard, DatasetCard};
use tributary_job::spec::BoundsFrom;
use tributary_process::shell::quoted;
use tributary_settings::nearest::nearest;

use self::fitting::{AdjustableSettings, Attempt};
use self::merged_column::{
    MergedColumn, alternative_target_kind, derive_feature, derive_target, merge_columns,
};
use crate::catalogue::Entry;
use crate::planning::forecast::Spending;
use crate::projects::ProjectStatus;
use crate::studies::{StudyStatus, refusal_at};

/// Minimum number of agencies in a job.
const MIN_AGENCIES: usize = 3;

/// A researcher's options for a drafted job.
#[derive(Debug, Clone, Default)]
pub struct DraftRequest {
    /// The name under which agencies list the dataset in the catalogue.
    pub dataset: String,
    /// The column to predict.
    pub target: String,
    /// The column with each record's follow-up time. The target column then states whether an event occurred, and the
    /// job learns the time until that event.
    pub duration: Option<String>,
    /// With `duration`, the value of the target that means that the event happened.
    pub event: Option<String>,
    /// The class whose probability is predicted. The default is the value that means yes (such as `yes` or `true`), or
    /// else the second value on the dataset cards.
    pub positive: Option<String>,
    /// The type of the target column. Needed if the column's bounds or values on the dataset cards fit more than one
    /// type.
    pub kind: Option<Kind>,
    /// For a count target, the column with the exposure, such as the observation time.
    pub exposure: Option<String>,
    /// The column that identifies a record's person. Setting it makes the person the privacy unit.
    pub person: Option<String>,
    /// Columns that the researcher excludes from the features.
    pub ignore: Vec<String>,
    /// Privacy parameter epsilon, or `Some(EpsilonTarget(None))` for a model without differential privacy. `None`
    /// selects the default of 2, lowered as needed to fit the agencies' policies and budgets, the study and the
    /// project.
    pub epsilon: Option<EpsilonTarget>,
    /// The only columns that may be features. An empty list allows all columns.
    pub columns: Vec<String>,
    /// Whether records are held out to evaluate the model during training.
    pub learning_curve: bool,
    /// The model family. The default: trees.
    pub family: Option<String>,
    /// Options for fine-tuning a language model.
    pub tuning: Tuning,
}

/// The options of a job that fine-tunes a pretrained language model.
#[derive(Debug, Clone, Default)]
pub struct Tuning {
    /// The pretrained language model to fine-tune on the text in the target column. The value is a name on the Hugging
    /// Face hub, or a folder.
    pub base: Option<String>,
    /// With `base`, the prompt to which the target column holds the answers. A column name in braces is replaced by the
    /// record's value, as in "Summarize: {report}".
    pub prompt: Option<String>,
    /// With `base`, whether the target column holds conversations. A target column called "messages" is read as
    /// conversations even if this is false.
    pub conversations: bool,
    /// With `base`, the maximum number of tokens per record. The default: 256, or 512 for conversations.
    pub context: Option<u32>,
}

/// The catalogue, project and study that constrain a draft.
#[derive(Debug, Clone, Copy, Default)]
pub struct Scope<'a> {
    /// The catalogue, or at least the dataset's entries.
    pub entries: &'a [Entry],
    /// The job's project.
    pub project: Option<&'a ProjectStatus>,
    /// The job's study.
    pub study: Option<&'a StudyStatus>,
    /// Whether `study` was selected by default and not by the researcher. The draft then stays within the study's
    /// epsilon, but does not refer to the study.
    pub is_study_implied: bool,
    /// The privacy budget that the study's earlier jobs have used.
    pub spending: Option<&'a Spending>,
}

impl Tuning {
    fn texts(&self, target: &str) -> Texts {
        let column = target.to_owned();
        match &self.prompt {
            Some(prompt) => Texts::Answers { prompt: prompt.clone(), answer: column },
            None if self.conversations || target.eq_ignore_ascii_case("messages") => {
                Texts::Conversations(column)
            }
            None => Texts::Plain(column),
        }
    }
}

/// Maps a column's lowercase name to its spelling on the first dataset card, and to a list of (agency, that agency's
/// description of the column).
type ColumnDescriptions<'a> = BTreeMap<String, (&'a str, Vec<(&'a str, &'a ColumnCard)>)>;

/// Returns each agency's catalogue entry for the dataset `name`, ignoring case.
pub fn dataset_entries<'a>(entries: &'a [Entry], name: &str) -> impl Iterator<Item = &'a Entry> {
    entries.iter().filter(move |e| e.report.dataset.as_str().eq_ignore_ascii_case(name))
}

/// Drafts a job file, and returns it with notes on the choices made. `ask` prompts the user if it is unclear which
/// target value marks a survival event.
///
/// # Errors
/// No agency offers the dataset, or fewer than three describe the target and would accept the job. The message lists
/// the reason for each excluded agency.
pub fn write(
    request: &DraftRequest,
    scope: &Scope<'_>,
    ask: Ask<'_>,
) -> Result<(String, Vec<String>), String> {
    let mut entries = scope.entries.to_vec();
    if let Some(status) = scope.project {
        entries
            .retain(|e| status.project.covers(e.report.agency.as_str(), e.report.dataset.as_str()));
    }
    let mut refusal_reasons = BTreeMap::new();
    if let Some(status) = scope.named_study() {
        check_study(status, &request.dataset)?;
        refusal_reasons.extend(dataset_entries(&entries, &request.dataset).filter_map(|entry| {
            let agency = entry.report.agency.as_str();
            Some((agency.to_owned(), refusal_at(status, agency, entry.card.as_ref())?))
        }));
    }
    // The loop terminates, because each draft that agencies would refuse excludes at least one more agency.
    loop {
        match attempt(request, &Scope { entries: &entries, ..*scope }, &refusal_reasons, &mut *ask)?
        {
            Attempt::Fits(text, notes) => return Ok((text, notes)),
            Attempt::RefusedBy(agencies) => refusal_reasons.extend(agencies),
        }
    }
}

impl<'a> Scope<'a> {
    /// The study that the job names.
    fn named_study(&self) -> Option<&'a StudyStatus> {
        self.study.filter(|_| !self.is_study_implied)
    }
}

fn check_study(status: &StudyStatus, dataset: &str) -> Result<(), String> {
    let (short_hash, study_dataset) = (status.short_hash(), &status.study.dataset);
    if status.is_over {
        return Err(format!("study {short_hash} has ended: {}", status.summary()));
    }
    if !study_dataset.eq_ignore_ascii_case(dataset) {
        return Err(format!(
            "study {short_hash} is about the dataset {study_dataset}, but the job uses {dataset}"
        ));
    }
    Ok(())
}

/// Drafts the job without the agencies in `refusal_reasons`, which maps each excluded agency to the reason.
fn attempt(
    request: &DraftRequest,
    scope: &Scope<'_>,
    refusal_reasons: &BTreeMap<String, String>,
    ask: Ask<'_>,
) -> Result<Attempt, String> {
    let entries = scope.entries;
    let mut per_agency = dataset_entries(entries, &request.dataset).peekable();
    if per_agency.peek().is_none() {
        let names = entries.iter().map(|entry| entry.report.dataset.as_str());
        let suggestion =
            nearest(&request.dataset, names).map(|name| format!(" Did you mean {name:?}?"));
        return Err(format!(
            "no agency offers a dataset {:?}.{} `aggregator catalogue search` lists the available datasets",
            request.dataset,
            suggestion.unwrap_or_default()
        ));
    }
    let (mut notes, mut cards) = (Vec::new(), Vec::new());
    for entry in per_agency {
        let agency = entry.report.agency.as_str();
        let why = match &entry.card {
            Some(card) => {
                match exclusion_reason(card, request)
                    .or_else(|| refusal_reasons.get(agency).cloned())
                {
                    Some(why) => why,
                    None => {
                        cards.push((agency, entry.report.declared_records, card));
                        continue;
                    }
                }
            }
            None => "it publishes no card".to_owned(),
        };
        notes.push(format!("without {agency}: {why}"));
    }
    if cards.len() < MIN_AGENCIES {
        let reasons: String = notes.iter().map(|note| format!("\n  {note}")).collect();
        let acceptance_clause =
            if refusal_reasons.is_empty() { "" } else { " and would accept the job" };
        return Err(format!(
            "too few agencies ({}) describe the column {:?} of the dataset {:?}{acceptance_clause}; a job needs \
             {MIN_AGENCIES}: `aggregator catalogue search` lists the available datasets{reasons}",
            cards.len(),
            request.target,
            request.dataset
        ));
    }
    let records = cards.iter().fold(0u64, |sum, (_, records, _)| sum.saturating_add(*records));
    let dataset_name =
        cards.first().map_or(request.dataset.as_str(), |(_, _, card)| card.facts.dataset.as_str());
    let origin =
        format!("Written by `aggregator job new` from the cards of {} agencies.", cards.len());
    let agencies: Vec<String> = cards.iter().map(|(agency, ..)| (*agency).to_owned()).collect();
    let fitting = AdjustableSettings::new(request, scope, &agencies, default_delta(records));
    let (dataset, delta, epsilon) = (sanitise_name(dataset_name), fitting.delta, fitting.epsilon);
    let notes = notes.iter().map(|note| format!("note: {note}"));
    if let Some(base) = request.tuning.base.clone() {
        let (texts, context, person) =
            (request.tuning.texts(&request.target), request.tuning.context, request.person.clone());
        let draft =
            TuningDraft { origin, dataset, agencies, base, texts, context, person, epsilon, delta };
        let pin_hint =
            "Before you submit the job, pin its base model: `simulate pin JOB.toml --out pinned.toml`."
                .to_owned();
        let notes = notes.chain(fitting.notes()).chain([draft.texts.describe(), pin_hint]);
        return Ok(Attempt::Fits(fitting.complete(&draft.to_toml()), notes.collect()));
    }
    let columns = group_columns(cards.iter().map(|(agency, _, card)| (*agency, *card)));
    let is_column = |key: &str, name: &str| key == name.to_lowercase();
    if let Some(name) =
        request.ignore.iter().find(|name| !columns.contains_key(&name.to_lowercase()))
    {
        return Err(format!("no dataset card describes {name:?}, which --ignore names"));
    }
    let (mut features, mut left_out) = (Vec::new(), Vec::new());
    let (mut target, mut duration, mut exposure) = (None, None, None);
    for (key, (name, per_agency)) in &columns {
        let merged = if per_agency.len() < cards.len() {
            Err(describe_missing_column(per_agency, &cards))
        } else {
            merge_columns(per_agency)
        };
        let column_error = |why: String| format!("column {name:?}: {why}");
        if is_column(key, &request.target) {
            target = Some((*name, merged.map_err(column_error)?));
        } else if request.duration.as_ref().is_some_and(|duration| is_column(key, duration)) {
            duration = Some((*name, merged.map_err(column_error)?));
        } else if request.person.as_ref().is_some_and(|person| is_column(key, person)) {
            left_out.push(((*name).to_owned(), "it identifies the person".to_owned()));
        } else if request.exposure.as_ref().is_some_and(|exposure| is_column(key, exposure)) {
            exposure = Some((*name, merged.map_err(column_error)?));
            left_out.push(((*name).to_owned(), "it holds the exposure".to_owned()));
        } else if request.ignore.iter().any(|ignored| is_column(key, ignored)) {
            left_out.push(((*name).to_owned(), "it is ignored on request".to_owned()));
        } else if !request.columns.is_empty()
            && !request.columns.iter().any(|chosen| is_column(key, chosen))
        {
            left_out.push(((*name).to_owned(), "it was not chosen".to_owned()));
        } else {
            match merged {
                Ok(column) => features.push(derive_feature(name, column)),
                Err(why) => left_out.push(((*name).to_owned(), why)),
            }
        }
    }
    let (column, target) =
        target.ok_or_else(|| format!("no dataset card describes {:?}", request.target))?;
    let exposure = match (&request.exposure, exposure) {
        (None, _) => None,
        (Some(_), Some((name, MergedColumn::Number { max, .. }))) if max > 0.0 => {
            Some(name.to_owned())
        }
        (Some(name), Some(_)) => {
            return Err(format!("{name:?} has no numbers above 0, which an exposure requires"));
        }
        (Some(name), None) => {
            return Err(format!("no dataset card describes the exposure column {name:?}"));
        }
    };
    let other_kind = alternative_target_kind(&target, request);
    let mut target = derive_target((column, target), request, exposure, ask)?;
    if let Some(duration_column) = &request.duration {
        let (name, ends) = match duration {
            Some((name, MergedColumn::Number { max, .. })) => (name, intervals_up_to(max)),
            Some((name, _)) => return Err(format!("{name:?} is not numeric on the dataset cards")),
            None => return Err(format!("no dataset card describes {duration_column:?}")),
        };
        target = target.with_duration(name, ends).map_err(|why| format!("{column:?} {why}"))?;
    }
    let mut draft = Draft {
        origin,
        dataset,
        agencies,
        column: column.to_owned(),
        target,
        features,
        bounds_from: BoundsFrom::Public,
        left_out,
        person: request.person.clone(),
        epsilon,
        delta,
        records,
        family: fitting.family().to_owned(),
    };
    let (text, fitting_notes) = match fitting.fit(&mut draft)? {
        Attempt::Fits(text, fitting_notes) => (text, fitting_notes),
        refused @ Attempt::RefusedBy(_) => return Ok(refused),
    };
    let decisions = decisions(&draft, other_kind);
    let lines = decisions.iter().map(|decision| decision.line(|value| quoted(value)));
    Ok(Attempt::Fits(text, notes.chain(fitting_notes).chain(lines).collect()))
}

/// Returns the choices to report to the user: the target's kind, its positive class, event value or exposure, and every
/// omitted column.
fn decisions(draft: &Draft, other_kind: Option<&str>) -> Vec<Decision> {
    let other_kind = other_kind.filter(|_| !matches!(draft.target, Target::Event { .. }));
    let left_out = draft.left_out.iter().map(|(column, why)| {
        Decision::new(Topic::LeftOut, column, format!("Column {column:?} is left out: {why}."))
    });
    draft.target.decisions(&draft.column, other_kind).into_iter().chain(left_out).collect()
}

/// Returns the reason, if any, why an agency's dataset cannot be used in the job.
fn exclusion_reason(card: &DatasetCard, request: &DraftRequest) -> Option<String> {
    let target =
        |(name, _): &(&String, &ColumnCard)| name.to_lowercase() == request.target.to_lowercase();
    match card.columns.iter().find(target) {
        None => {
            let names = card.columns.iter().filter(|(_, column)| !column.hidden);
            let suggestion = nearest(&request.target, names.map(|(name, _)| name.as_str()));
            let suggestion =
                suggestion.map(|name| format!(" (did you mean {name:?}?)")).unwrap_or_default();
            return Some(format!("its card does not describe {:?}{suggestion}", request.target));
        }
        Some((_, column)) if column.hidden => {
            return Some(format!("it hides {:?}", request.target));
        }
        _ => {}
    }
    let protects_persons = card.facts.unit == "person";
    (protects_persons
        && request.person.is_none()
        && request.epsilon.unwrap_or_default().0.is_some())
    .then(|| {
        "its budget protects each person: --person must name the column that identifies the person"
            .to_owned()
    })
}

/// Groups the cards' columns by lowercase name.
fn group_columns<'a>(
    cards: impl Iterator<Item = (&'a str, &'a DatasetCard)>,
) -> ColumnDescriptions<'a> {
    let mut columns = ColumnDescriptions::new();
    for (agency, card) in cards {
        for (name, column) in &card.columns {
            let (_, per_agency) = columns.entry(name.to_lowercase()).or_insert((name, Vec::new()));
            per_agency.push((agency, column));
        }
    }
    columns
}

fn describe_missing_column(
    per_agency: &[(&str, &ColumnCard)],
    cards: &[(&str, u64, &DatasetCard)],
) -> String {
    let missing_agencies = cards.iter().map(|(agency, ..)| *agency);
    let missing_agencies = missing_agencies.filter(|agency| {
        per_agency.iter().all(|(describing_agency, _)| describing_agency != agency)
    });
    format!("not on the card of {}", missing_agencies.collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests;
