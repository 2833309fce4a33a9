//! Studies: a researcher requests access to a dataset, and each agency that has the dataset decides whether the study's
//! jobs may run.
//!
//! Local and remote calls share this code, and are authorised before they reach it. The server's hub of node sessions
//! delivers studies to agencies and stores their decisions.

pub mod catalogue_text;
mod close;
pub(crate) mod deadline;
mod job;
mod project_agencies;
pub mod proposal;
mod quota;
mod results;
mod status;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use tributary_catalogue::{Study, TermsMatch, UnpublishedColumns, fit, study_digest};
use tributary_daemon::process::ErrorCode;
use tributary_messages::{Diagnostic, note};
use tributary_secagg::Digest;
use tributary_settings::nearest::nearest;
use tributary_store::{Store, StoreError, StoredStudy};
use tributary_transport::{Member, Role};
use tributary_value::calendar::format_utc_date;
use tributary_wire::control::CatalogueSearch;
use tributary_wire::limits::MAX_STUDY_BYTES;
use tributary_wire::{Capabilities, Capability, Text};

use self::project_agencies::ProjectAgencies;
use crate::audit::{Actor, AuditEvent};
use crate::catalogue::{self, Entry};
use crate::error::{OperationError, invalid};
use crate::unix_now;
use crate::view::{HiddenDatasets, LOCAL, View};

pub use close::close;
pub use job::{check_job, note_reviews, refusal_at};
pub use results::{check_results, may_have_results};
pub use status::{AgencyDecision, ApprovalState, StudyStatus};
pub use status::{OUTDATED, SHORT_HASH_DIGITS};

/// Minimum length of a study's hash prefix.
const MIN_HASH_DIGITS: usize = 4;

/// Whether a node or client can read a study. A study has only one form, because its hash identifies it. A critical
/// extension needs the capability of the same name.
pub fn can_read(peer: &Capabilities, study: &Study) -> bool {
    peer.has(Capability::Extensions)
        && study.critical.iter().all(|name| peer.names().contains(name))
}

/// Half a year, in seconds.
const HALF_A_YEAR: i64 = 182 * 24 * 3600;

/// A submitted study.
#[derive(Debug)]
pub struct SubmittedStudy {
    /// The hash that identifies the study.
    pub hash: Digest,
    /// Notes for the requester on the agencies that receive the study, disconnected agencies, and datasets whose terms
    /// of use exclude the study.
    pub submission_notes: Vec<Diagnostic>,
}

/// Stores a study for later delivery to the agencies that it addresses. The study must already have passed the checks
/// of its project. `at` is in Unix seconds.
pub(crate) async fn store_study(
    view: &View,
    study: Study,
    submitter: &str,
    at: i64,
    actor: &Actor,
) -> Result<SubmittedStudy, OperationError> {
    let store = view.store();
    let text = study.to_canonical().map_err(invalid)?;
    if text.len() > MAX_STUDY_BYTES {
        let problem = format!(
            "the study has {} bytes, and at most {MAX_STUDY_BYTES} can be sent: name fewer agencies",
            text.len()
        );
        return Err(OperationError::Invalid(problem));
    }
    if !is_operator(submitter) {
        quota::check(store, submitter, at).await?;
    }
    let joined = ProjectAgencies::load(store, std::slice::from_ref(&study)).await?;
    let notes = submission_notes(&study, &require_addressed_entries(view, &study).await?, &joined);
    let hash = study_digest(text.as_bytes());
    let by = submitter.to_owned();
    let stored = StoredStudy { hash: hash.0, text, submitter: by, at, ended_at: None };
    let is_new = store.put_study(&stored).await?;
    if !is_new {
        check_resubmission(store, &stored).await?;
    }
    if is_new {
        tracing::info!(study = %hash, %submitter, "access requested");
        let event = AuditEvent::AccessRequested { study: hash.to_string(), dataset: study.dataset };
        actor.log_event(store, event).await?;
        quota::prune_closed(store, submitter).await?;
    }
    Ok(SubmittedStudy { hash, submission_notes: notes })
}

/// Returns all visible studies, newest first, with the agencies' decisions.
///
/// # Errors
/// Fails if the store cannot be read.
pub async fn all(view: &View) -> Result<Vec<StudyStatus>, OperationError> {
    statuses(view, view.studies().await?).await
}

/// Adds the agencies' decisions to these studies or charters. A charter is the request that an agency approves to join
/// a project.
pub(crate) async fn statuses(
    view: &View,
    studies: Vec<StoredStudy>,
) -> Result<Vec<StudyStatus>, OperationError> {
    // Skip studies that this software version cannot parse.
    let read = |stored: StoredStudy| Some((Study::from_canonical(&stored.text).ok()?, stored));
    let (studies, stored): (Vec<_>, Vec<_>) = studies.into_iter().filter_map(read).unzip();
    let (snapshot, mut all) = (AgencySnapshot::load(view, &studies).await?, Vec::new());
    for (study, stored) in studies.into_iter().zip(stored) {
        all.push(snapshot.status(view.store(), study, stored).await?);
    }
    Ok(all)
}

/// Returns the status of the study with this hash prefix.
///
/// # Errors
/// As [`resolve`].
pub async fn status(view: &View, hash: &str) -> Result<StudyStatus, OperationError> {
    let stored = resolve(view, hash).await?;
    statuses(view, vec![stored]).await?.pop().ok_or_else(|| unknown_study_error(hash))
}

/// Returns the stored study with this hash prefix.
///
/// # Errors
/// As [`find_by_prefix`].
pub async fn resolve(view: &View, hash: &str) -> Result<StoredStudy, OperationError> {
    find_by_prefix(view.studies().await?, hash, |study| hex::encode(study.hash))
}

/// Selects the only item of `all` with this hash prefix.
///
/// # Errors
/// [`OperationError::Unknown`] if no item matches, [`OperationError::Invalid`] for several or for too few digits.
pub fn find_by_prefix<T>(
    all: Vec<T>,
    hash: &str,
    hash_of: impl Fn(&T) -> String,
) -> Result<T, OperationError> {
    let wanted = hash.trim().to_ascii_lowercase();
    if wanted.len() < MIN_HASH_DIGITS {
        let problem =
            format!("a study must be identified by at least {MIN_HASH_DIGITS} digits of its hash");
        return Err(OperationError::Invalid(problem));
    }
    let mut found = all.into_iter().filter(|one| hash_of(one).starts_with(&wanted));
    match (found.next(), found.next()) {
        (Some(one), None) => Ok(one),
        (None, _) => Err(unknown_study_error(hash)),
        (Some(_), Some(_)) => {
            let problem = format!("several study hashes begin with {wanted}: give more digits");
            Err(OperationError::Invalid(problem))
        }
    }
}

/// Returns a study's default end date, half a year from now.
pub fn default_end_date() -> String {
    format_utc_date(unix_now() + HALF_A_YEAR)
}

/// Returns whether a study's end date has passed at the Unix time `at`.
pub fn is_over(study: &Study, at: i64) -> bool {
    // ISO dates sort correctly as strings.
    study.until < format_utc_date(at)
}

/// Whether the submitter is an operator, who may use any study and has no quota.
fn is_operator(submitter: &str) -> bool {
    submitter == LOCAL
        || matches!(submitter.parse::<Member>(), Ok(Member::Person(Role::Operator, _)))
}

/// If an identical study is already stored, checks that it belongs to the same requester and has not been closed.
async fn check_resubmission(
    store: &Store,
    resubmitted: &StoredStudy,
) -> Result<(), OperationError> {
    let all = store.studies().await?;
    let problem = match all.iter().find(|known| known.hash == resubmitted.hash) {
        Some(known) if known.submitter == resubmitted.submitter => match known.ended_at {
            None => return Ok(()),
            Some(_) => "you closed an identical study today: change something, such as its title"
                .to_owned(),
        },
        Some(known) => format!(
            "{} requested an identical study today, and that study has ended: change the title or purpose",
            known.submitter
        ),
        // The study is neither new nor stored, which happens if its submitter has been revoked.
        None => StoreError::MemberRevoked(resubmitted.submitter.clone()).to_string(),
    };
    Err(OperationError::Refused(problem))
}

/// Returns the catalogue entries that a study addresses, sorted by agency. Fails if there are none.
async fn require_addressed_entries(
    view: &View,
    study: &Study,
) -> Result<Vec<Entry>, OperationError> {
    let entries = addressed_entries(view, study).await?;
    if !entries.is_empty() {
        return Ok(entries);
    }
    let dataset = study.dataset.as_str();
    let offered = view.offered_datasets().await?;
    let (field, problem) = if offered.iter().any(|offer| offer.dataset == dataset) {
        (
            "agencies",
            format!(
                "none of the listed agencies has a dataset {dataset}; omit `agencies` to ask all agencies that have it"
            ),
        )
    } else {
        let suggestion = nearest(dataset, offered.iter().map(|offer| offer.dataset.as_str()));
        let suggestion = suggestion
            .map(|suggestion| format!("; did you mean {suggestion}?"))
            .unwrap_or_else(|| ".".to_owned());
        (
            "dataset",
            format!(
                "no agency has {dataset}{suggestion} `tributary catalogue search` lists the available datasets"
            ),
        )
    };
    Err(OperationError::InvalidField { field, problem, option: None })
}

/// Returns the catalogue entries that a study addresses, sorted by agency. The list may be empty.
async fn addressed_entries(view: &View, study: &Study) -> Result<Vec<Entry>, OperationError> {
    let dataset = study.dataset.as_str();
    let mut entries =
        catalogue::find(view, &CatalogueSearch::Words(Text::clipped(dataset))).await?;
    entries.retain(|entry| {
        entry.report.dataset.as_str() == dataset
            && addresses_agency(study, entry.report.agency.as_str())
    });
    entries.sort_by(|a, b| a.report.agency.cmp(&b.report.agency));
    Ok(entries)
}

/// Returns whether a study is addressed to an agency. A study that lists no agencies addresses all that have the
/// dataset.
fn addresses_agency(study: &Study, agency: &str) -> bool {
    study.agencies.is_empty() || study.agencies.iter().any(|named| named == agency)
}

/// Builds the requester's notes on the recipients, disconnected agencies, hidden columns, and terms that exclude the
/// study.
fn submission_notes(study: &Study, entries: &[Entry], joined: &ProjectAgencies) -> Vec<Diagnostic> {
    let has_dataset = |name: &str| entries.iter().any(|entry| entry.report.agency.as_str() == name);
    let (withheld, recipients): (Vec<&Entry>, Vec<&Entry>) =
        entries.iter().partition(|entry| joined.withholds(study, entry.report.agency.as_str()));
    let withheld: Vec<&str> = withheld.iter().map(|entry| entry.report.agency.as_str()).collect();
    let names_by_presence = |is_disconnected: bool| {
        let matching = recipients.iter().filter(|entry| entry.report.away == is_disconnected);
        matching.map(|entry| entry.report.agency.as_str()).collect::<Vec<_>>()
    };
    let without_dataset: Vec<&str> =
        study.agencies.iter().map(String::as_str).filter(|name| !has_dataset(name)).collect();
    let mut notes = Vec::new();
    for (label, agencies) in [
        ("the request goes to", names_by_presence(false)),
        ("the request goes to these agencies when they connect:", names_by_presence(true)),
        ("the request goes to these agencies when they join its project:", withheld),
        ("these agencies have no such dataset:", without_dataset),
    ] {
        if !agencies.is_empty() {
            notes.push(note!("study", "{label} {}", agencies.join(", ")));
        }
    }
    let mut excluded: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for entry in entries {
        if let Some(card) = &entry.card
            && let TermsMatch::Excluded(why) = fit(&card.terms, study)
        {
            excluded.entry(why.join("; ")).or_default().push(entry.report.agency.as_str());
        }
    }
    let mut hidden: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for entry in entries {
        let columns = UnpublishedColumns::from_study(study, entry.card.as_ref()).hidden;
        if !columns.is_empty() {
            hidden.entry(columns.join(", ")).or_default().push(entry.report.agency.as_str());
        }
    }
    notes.extend(hidden.into_iter().map(|(columns, agencies)| {
        let agencies = agencies.join(", ");
        note!(
            "study",
            "the cards of {agencies} hide {columns}: a study gives no access to hidden columns"
        )
    }));
    let excluded = excluded.into_iter();
    notes.extend(excluded.map(|(why, agencies)| {
        note!("study", "the terms of {} exclude the study: {why}", agencies.join(", "))
    }));
    notes
}

/// A snapshot of the agencies' datasets and connections, from which statuses are derived.
struct AgencySnapshot {
    taken_at: i64,
    /// For each dataset, the agencies that offer it.
    offered: BTreeMap<String, BTreeSet<String>>,
    connected: BTreeSet<String>,
    revoked: BTreeSet<String>,
    /// The datasets that the caller may not see. An agency's decision on a study of such a dataset is hidden too.
    hidden: HiddenDatasets,
    /// The agencies that have joined the studies' projects.
    joined: ProjectAgencies,
}

impl AgencySnapshot {
    async fn load(view: &View, studies: &[Study]) -> Result<Self, StoreError> {
        let store = view.store();
        let mut offered: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for offer in view.offered_datasets().await? {
            offered.entry(offer.dataset).or_default().insert(offer.agency);
        }
        let hidden = view.hidden_datasets().await?;
        let connected = store.connected().await?.into_iter();
        let agencies = store.agencies().await?.into_iter();
        let revoked = agencies.filter(|agency| agency.revoked_at.is_some());
        Ok(Self {
            taken_at: unix_now(),
            offered,
            connected: connected.map(|connected| connected.agency).collect(),
            revoked: revoked.map(|agency| agency.name).collect(),
            hidden,
            joined: ProjectAgencies::load(store, studies).await?,
        })
    }

    async fn status(
        &self,
        store: &Store,
        study: Study,
        stored: StoredStudy,
    ) -> Result<StudyStatus, StoreError> {
        let mut answers = store.answers(&stored.hash).await?;
        answers.retain(|answer| !self.hidden.contains(&answer.agency, &study.dataset));
        let offered = self.offered.get(&study.dataset);
        let has_dataset = |agency: &str| offered.is_some_and(|agencies| agencies.contains(agency));
        let addressed =
            offered.into_iter().flatten().filter(|agency| addresses_agency(&study, agency));
        let answered = answers.iter().map(|answer| &answer.agency);
        let names: BTreeSet<&String> = addressed.chain(&study.agencies).chain(answered).collect();
        let names = names.into_iter().filter(|name| !self.revoked.contains(*name));
        let decision_of = |agency: &String| {
            let answer = answers.iter().find(|answer| answer.agency == *agency);
            let known = answer
                .and_then(|answer| Some((answer, ApprovalState::from_answer(&answer.answer)?)));
            let (standing, until) = match known {
                Some((answer, ApprovalState::Approved)) if answer.until <= self.taken_at => {
                    (ApprovalState::Ended, Some(answer.until))
                }
                Some((answer, ApprovalState::Waits)) if answer.until > 0 => {
                    (ApprovalState::Ended, Some(answer.until))
                }
                // The agency has withdrawn the dataset or no longer offers it, so no job can run there.
                Some((_, ApprovalState::Approved)) if !has_dataset(agency) => {
                    (ApprovalState::UnknownDataset, None)
                }
                Some((answer, ApprovalState::Approved)) => {
                    (ApprovalState::Approved, Some(answer.until))
                }
                Some((_, standing)) => (standing, None),
                None if !has_dataset(agency) => (ApprovalState::UnknownDataset, None),
                None if self.joined.withholds(&study, agency) => (ApprovalState::NotJoined, None),
                None if self.connected.contains(agency) => (ApprovalState::Unanswered, None),
                None => (ApprovalState::Away, None),
            };
            let since = known.map(|(answer, _)| answer.at);
            let message = known.map(|(answer, _)| answer.message.clone());
            let message = message.filter(|message| !message.is_empty());
            AgencyDecision { agency: agency.clone(), standing, until, since, message }
        };
        let agencies = names.map(decision_of).collect();
        let is_over = is_over(&study, self.taken_at) || stored.ended_at.is_some();
        let (hash, submitter) = (hex::encode(stored.hash), stored.submitter);
        let ended_on = stored.ended_at.map(format_utc_date);
        Ok(StudyStatus { hash, study, submitter, is_over, ended_on, agencies })
    }
}

fn unknown_study_error(hash: &str) -> OperationError {
    OperationError::Unknown(
        ErrorCode::NotFound,
        format!("no study {hash}; `tributary study list` shows the studies"),
    )
}
