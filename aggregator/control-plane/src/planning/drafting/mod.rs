//! Drafts a job file from the dataset cards and policy limits that agencies publish, for `tributary job new` and the
//! portal.
//!
//! [`draft_job`] derives the target and the inputs from the cards, so the job contains only public information. This
//! module chooses the agencies, and adjusts epsilon, rounds and secure aggregation thresholds to the published limits,
//! the study and the project.

mod fitting;
mod participants;
mod unpinned;

use std::collections::BTreeMap;

use tributary_daemon::process::{CodedError, ErrorCode};
use tributary_drafting::{
    Ask, Decision, EpsilonTarget, FAMILIES, JobOptions, JobSettings, TableHints, Task,
    classifies_pictures, default_delta, draft_job, reads_code_lists, sanitise_name,
};
use tributary_messages::{Diagnostic, note};
use tributary_settings::edit::Setting;
use tributary_settings::nearest::nearest;

use self::fitting::{AdjustableSettings, Attempt};
use self::participants::{Disconnected, Participants, merge_cards, participants};
pub use self::unpinned::unpinned_base;
use crate::catalogue::{Entry, periods};
use crate::planning::forecast::Spending;
use crate::planning::selection::AgencyChoice;
use crate::projects::ProjectStatus;
use crate::studies::{StudyStatus, refusal_at};

/// The note on a tuning job that may not evaluate its model.
const NO_COMPARISON: &str = "the job does not compare its model with the base, because its study or an agency's \
    policy allows no evaluation";

/// The note on a tuning job whose evaluation an unpublished policy may refuse.
const UNKNOWN_POLICY: &str = "the job ends with an evaluation against its base. If an agency's policy allows no \
    evaluation, delete the section [evaluation]";

/// When a drafted job evaluates its model. All evaluations share one privacy budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Evaluations {
    /// Once, after training, with the narrowest intervals.
    Final,
    /// Several times during training, for a learning curve.
    Curve,
}

/// A researcher's options for a drafted job.
#[derive(Debug, Clone, Default)]
pub struct DraftRequest {
    /// The name under which agencies list the dataset in the catalogue.
    pub dataset: String,
    /// The target and the columns.
    pub options: JobOptions,
    /// Privacy parameter epsilon, or `Some(EpsilonTarget(None))` for a model without differential privacy. `None`
    /// selects the default of 2, lowered as needed to fit the agencies' policies and budgets, the study and the
    /// project.
    pub epsilon: Option<EpsilonTarget>,
    /// How the model is evaluated on held-out records, if at all.
    pub evaluation: Option<Evaluations>,
    /// The model family. The default: trees.
    pub family: Option<String>,
    /// The agencies that the researcher has chosen.
    pub agencies: AgencyChoice,
    /// The settings that the caller will change in the job file. The draft does not contain them.
    pub later_changes: Vec<Setting>,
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

/// Returns each agency's catalogue entry for the dataset `name`, ignoring case.
pub fn dataset_entries<'a>(entries: &'a [Entry], name: &str) -> impl Iterator<Item = &'a Entry> {
    entries.iter().filter(move |e| e.report.dataset.as_str().eq_ignore_ascii_case(name))
}

/// Like [`dataset_entries`], but fails if no agency offers the dataset.
fn offering<'a>(entries: &'a [Entry], name: &str) -> Result<Vec<&'a Entry>, String> {
    let offering: Vec<&Entry> = dataset_entries(entries, name).collect();
    if !offering.is_empty() {
        return Ok(offering);
    }
    let names = entries.iter().map(|entry| entry.report.dataset.as_str());
    let suggestion = nearest(name, names).map(|name| format!(" Did you mean {name:?}?"));
    Err(format!(
        "no agency offers a dataset {name:?}.{} `tributary catalogue search` lists the available datasets",
        suggestion.unwrap_or_default()
    ))
}

/// Returns the columns that any agency's card lists for the dataset `name`.
///
/// # Errors
/// If no agency offers the dataset.
pub fn offered_columns(entries: &[Entry], name: &str) -> Result<Vec<String>, CodedError> {
    let offering = offering(entries, name).map_err(|text| ErrorCode::UnknownDataset.error(text))?;
    let cards = offering.into_iter().filter_map(|entry| entry.card.as_ref());
    Ok(cards.flat_map(|card| card.columns.keys().cloned()).collect())
}

/// Returns the code of a failed draft, which says whether the request names a dataset or a column that no agency offers.
fn failure_code(request: &DraftRequest, entries: &[Entry]) -> ErrorCode {
    let columns = match offered_columns(entries, &request.dataset) {
        Ok(columns) => columns,
        Err(error) => return error.code,
    };
    let options = with_kind_from_cards(request, entries).options;
    let mut named = options
        .targets()
        .chain(&options.text)
        .chain(&options.keep)
        .chain(&options.ignore)
        .chain(&options.category);
    let is_unknown = |name: &String| !columns.iter().any(|known| known.eq_ignore_ascii_case(name));
    if named.any(is_unknown) { ErrorCode::UnknownColumn } else { ErrorCode::Failed }
}

/// The part of a job file that does not depend on its model.
#[derive(Debug, Clone)]
pub struct Frame {
    /// The agencies, the dataset, and any project, study and secure aggregation thresholds, in TOML.
    pub text: String,
    /// The agencies.
    pub agencies: Vec<String>,
    /// The largest delta that suits the records and the agencies' policies.
    pub delta: f64,
    /// Why other agencies are left out, and whether the chosen ones differ in their periods.
    pub notes: Vec<String>,
}

/// Chooses the agencies and thresholds for a job that reads the request's target, as [`write()`] does.
///
/// # Errors
/// The study or project does not apply, no agency offers the dataset, or too few describe the target.
pub fn frame(request: &DraftRequest, scope: &Scope<'_>) -> Result<Frame, CodedError> {
    scope.check_usable_for(&request.dataset)?;
    choose_frame(request, scope).map_err(|text| failure_code(request, scope.entries).error(text))
}

fn choose_frame(request: &DraftRequest, scope: &Scope<'_>) -> Result<Frame, String> {
    let (entries, refusal_reasons) = admissible(request, scope)?;
    let scope = Scope { entries: &entries, ..*scope };
    let is_chosen = !request.agencies.only.is_empty();
    let disconnected = if is_chosen { Disconnected::Included } else { Disconnected::LeftOut };
    let Participants { members, mut notes } = participants(
        request,
        offering(&entries, &request.dataset)?,
        &refusal_reasons,
        disconnected,
    )?;
    let records = members.iter().map(|(entry, _)| entry.report.declared_records);
    let delta = default_delta(records.fold(0, u64::saturating_add));
    let agencies: Vec<String> =
        members.iter().map(|(entry, _)| entry.agency().to_owned()).collect();
    let dataset = members.first().map_or(&request.dataset, |(_, card)| &card.facts.dataset);
    let mut fitting = AdjustableSettings::new(request, &scope, &agencies, delta);
    // An evaluation reuses an earlier job with the same file, which must not be one from before the newest period.
    fitting.periods = periods::choose(&fitting.periods, dataset, &agencies, &entries);
    if fitting.periods.is_empty() {
        notes.extend(periods::difference_warning(members.iter().map(|(entry, _)| *entry)));
    }
    let keys = format!("agencies = {agencies:?}\ndataset = {:?}\n", sanitise_name(dataset));
    Ok(Frame { text: fitting.complete(&keys), delta: fitting.delta, agencies, notes })
}

/// Drafts a job file, and returns it with notes on the choices made. `ask` prompts the user if it is unclear which
/// target value marks a survival event.
///
/// # Errors
/// The study or project does not apply, no agency offers the dataset, or too few describe the target and would accept
/// the job. The message lists the reason for each excluded agency.
pub fn write(
    request: &DraftRequest,
    scope: &Scope<'_>,
    ask: Ask<'_>,
) -> Result<(String, Vec<Diagnostic>), CodedError> {
    scope.check_usable_for(&request.dataset)?;
    draft_preferring_connected(request, scope, ask)
        .map_err(|text| failure_code(request, scope.entries).error(text))
}

fn draft_preferring_connected(
    request: &DraftRequest,
    scope: &Scope<'_>,
    ask: Ask<'_>,
) -> Result<(String, Vec<Diagnostic>), String> {
    let (entries, refusal_reasons) = admissible(request, scope)?;
    let request = &with_kind_from_cards(request, &entries);
    let is_connected =
        dataset_entries(scope.entries, &request.dataset).all(|entry| entry.absence().is_none());
    let scope = Scope { entries: &entries, ..*scope };
    let mut draft = |disconnected| {
        draft_until_accepted(request, &scope, refusal_reasons.clone(), disconnected, &mut *ask)
    };
    if !request.agencies.only.is_empty() || is_connected {
        return draft(Disconnected::Included);
    }
    // A job file may be submitted much later, so an outage does not prevent a draft.
    draft(Disconnected::LeftOut).or_else(|_| draft(Disconnected::Included))
}

/// Splits a list of targets such as `a,b`, and makes a job with a base a classifier if the cards describe pictures, whatever
/// is known about that base.
fn with_kind_from_cards(request: &DraftRequest, entries: &[Entry]) -> DraftRequest {
    let mut request = request.clone();
    let names = offered_columns(entries, &request.dataset).unwrap_or_default();
    let targets = request.options.split_targets(&Vec::from_iter(names.iter().map(String::as_str)));
    request.options = request.options.with_targets(targets);
    if request.options.tuning.base.is_some() {
        let entries = dataset_entries(entries, &request.dataset);
        let members: Vec<_> =
            entries.filter_map(|entry| Some((entry, entry.card.as_ref()?))).collect();
        let has_pictures = classifies_pictures(&merge_cards(&members), &request.options);
        request.options.tuning.is_encoder |= has_pictures;
    }
    request
}

/// Returns the catalogue's entries that the project covers, and the reason for each agency that the study or the
/// researcher excludes.
fn admissible(
    request: &DraftRequest,
    scope: &Scope<'_>,
) -> Result<(Vec<Entry>, BTreeMap<String, String>), String> {
    let entries: Vec<Entry> =
        scope.entries.iter().filter(|entry| scope.covers(entry)).cloned().collect();
    let mut refusal_reasons = BTreeMap::new();
    if let Some(status) = scope.named_study() {
        refusal_reasons.extend(dataset_entries(&entries, &request.dataset).filter_map(|entry| {
            let agency = entry.report.agency.as_str();
            Some((agency.to_owned(), refusal_at(status, agency, entry.card.as_ref())?))
        }));
    }
    let offering: Vec<&Entry> = dataset_entries(scope.entries, &request.dataset).collect();
    let not_chosen = request.agencies.omissions(&offering)?.into_iter();
    refusal_reasons.extend(not_chosen.map(|omitted| (omitted.agency, omitted.reason)));
    Ok((entries, refusal_reasons))
}

/// Drafts the job, and leaves out the agencies that would refuse it until the others would accept it.
fn draft_until_accepted(
    request: &DraftRequest,
    scope: &Scope<'_>,
    mut refusal_reasons: BTreeMap<String, String>,
    disconnected: Disconnected,
    ask: Ask<'_>,
) -> Result<(String, Vec<Diagnostic>), String> {
    // The loop terminates, because each draft that agencies would refuse excludes at least one more agency.
    loop {
        match attempt(request, scope, &refusal_reasons, disconnected, &mut *ask)? {
            Attempt::Fits(text, notes) => return Ok((text, notes)),
            Attempt::RefusedBy(agencies) => refusal_reasons.extend(agencies),
        }
    }
}

impl<'a> Scope<'a> {
    /// Checks that an agency offers `dataset`, and that the project and the named study accept a job on it.
    fn check_usable_for(&self, dataset: &str) -> Result<(), CodedError> {
        offered_columns(self.entries, dataset)?;
        if let Some(project) = self.project {
            project.check_open()?;
            let offers = Vec::from_iter(dataset_entries(self.entries, dataset));
            // The catalogue's spelling of the name counts.
            let dataset = offers.first().map_or(dataset, |entry| entry.report.dataset.as_str());
            project.check_covers(dataset, offers.iter().map(|entry| entry.agency()))?;
        }
        self.named_study().map_or(Ok(()), |study| study.check_usable_for(dataset))
    }

    /// Returns whether the project, if there is one, covers an agency's dataset.
    fn covers(&self, entry: &Entry) -> bool {
        let dataset = entry.report.dataset.as_str();
        self.project.is_none_or(|status| status.project.covers(entry.agency(), dataset))
    }

    /// The study that the job names.
    fn named_study(&self) -> Option<&'a StudyStatus> {
        self.study.filter(|_| !self.is_study_implied)
    }
}

/// Drafts the job without the agencies in `refusal_reasons`, which maps each excluded agency to the reason.
fn attempt(
    request: &DraftRequest,
    scope: &Scope<'_>,
    refusal_reasons: &BTreeMap<String, String>,
    disconnected: Disconnected,
    ask: Ask<'_>,
) -> Result<Attempt, String> {
    let entries = scope.entries;
    let Participants { members, notes } =
        participants(request, offering(entries, &request.dataset)?, refusal_reasons, disconnected)?;
    let records = members.iter().map(|(entry, _)| entry.report.declared_records);
    let records = records.fold(0, u64::saturating_add);
    let agencies: Vec<String> =
        members.iter().map(|(entry, _)| entry.report.agency.as_str().to_owned()).collect();
    let dataset = members.first().map_or(&request.dataset, |(_, card)| &card.facts.dataset);
    let (cards, mut request) = (merge_cards(&members), request.clone());
    request.options.family.clone_from(&request.family);
    if request.options.tuning.base.is_none() && reads_code_lists(&cards, &request.options) {
        request.family.get_or_insert_with(|| FAMILIES[1].to_owned());
    }
    let request = &request;
    let mut fitting = AdjustableSettings::new(request, scope, &agencies, default_delta(records));
    let settings = JobSettings {
        origin: format!(
            "Written by `tributary job new` from the cards of {} agencies.",
            members.len()
        ),
        dataset: sanitise_name(dataset),
        agencies,
        records,
        epsilon: fitting.epsilon,
        delta: fitting.delta,
        family: fitting.family().to_owned(),
    };
    let mut job = draft_job(&cards, &TableHints::default(), &request.options, settings, ask)?;
    let (text, fitting_notes) = match &mut job.task {
        Task::Tuning(draft) => {
            draft.is_evaluated = fitting.allows_evaluation();
            let (text, warnings) = fitting.fit_unpinned(&unpinned::TUNING, &mut |fitting| {
                draft.settings.epsilon = fitting.epsilon;
                fitting.complete(&draft.to_toml())
            });
            let mut notes = [fitting.notes(), warnings].concat();
            let is_unexplained = !draft.is_evaluated && request.evaluation.is_none();
            notes.extend(is_unexplained.then(|| note!("no_evaluation", "{NO_COMPARISON}")));
            let is_uncertain =
                draft.is_evaluated && members.iter().any(|(entry, _)| entry.limits().is_none());
            notes.extend(is_uncertain.then(|| note!("policy_unknown", "{UNKNOWN_POLICY}")));
            (text, notes)
        }
        Task::Classifier(draft) => {
            let (text, warnings) = fitting.fit_unpinned(&unpinned::CLASSIFIER, &mut |fitting| {
                draft.settings.epsilon = fitting.epsilon;
                fitting.complete(&draft.to_toml()) + &fitting.final_evaluation(records)
            });
            (text, [fitting.notes(), warnings].concat())
        }
        Task::Stage(draft) => {
            let families = [draft.family];
            let (text, warnings) = fitting.fit_unpinned(&families, &mut |fitting| {
                draft.settings.epsilon = fitting.epsilon;
                fitting.complete(&draft.to_toml()) + &fitting.final_evaluation(records)
            });
            (text, [fitting.notes(), warnings].concat())
        }
        Task::Prediction(_) | Task::Network(_) => match fitting.fit(&mut job)? {
            Attempt::Fits(text, fitting_notes) => (text, fitting_notes),
            refused @ Attempt::RefusedBy(_) => return Ok(refused),
        },
    };
    let mut notes: Vec<_> = notes.iter().map(|note| note!("participants", "{note}")).collect();
    notes.extend(fitting_notes);
    notes.extend(Decision::one_per_reason(&job.decisions()).iter().map(Decision::to_diagnostic));
    Ok(Attempt::Fits(text, notes))
}

#[cfg(test)]
mod tests;
