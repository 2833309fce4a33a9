//! Brings the list of releases up to date with the ended jobs and the withdrawals in the store, including those that
//! earlier software has stored.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::Mutex;
use tributary_job::{JobSpec, Manifest};
use tributary_model_files::ModelCard;
use tributary_model_files::provenance::Lineage;
use tributary_model_files::release_list::Release;
use tributary_store::{JobState, Store, StoreError};
use tributary_value::calendar::format_utc;

use super::recalled::find_earlier_jobs;
use super::registry::{Entry, Registry};
use super::target::{describe_outputs, hash_target, qualify_name};
use crate::error::OperationError;
use crate::models::{export, lineage};
use crate::unix_now;
use crate::view::View;

/// The conditions of use that any agency can meet. All others limit who may use the data, where or when, or need a
/// further agreement.
const OPEN_MODIFIERS: [&str; 7] = ["CC", "GSO", "NCU", "NMDS", "NPOA", "PUB", "RTN"];

/// All agencies of a job ask at once when it ends, and one of them does the work.
static REFRESHING: Mutex<()> = Mutex::const_new(());

/// Returns the list, after adding new releases and withdrawals.
pub(crate) async fn refresh(store: &Store) -> Result<Registry, StoreError> {
    let _refreshing = REFRESHING.lock().await;
    let (known, withdrawals) = (Registry::load(store).await?, store.withdrawals().await?.len());
    for release in known.releases().filter(|release| release.target.is_none()) {
        if let Some(spec) = load_spec(store, release).await? {
            let target = hash_target(&spec);
            Registry::update(store, &|registry| registry.add_target(&release.hash, &target))
                .await?;
        }
    }
    for release in known.releases().filter(|release| release.outputs.is_none()) {
        if let Some(spec) = load_spec(store, release).await? {
            let outputs = describe_outputs(&spec);
            Registry::update(store, &|registry| registry.add_outputs(&release.hash, &outputs))
                .await?;
        }
    }
    for (id, was_checked) in store.release_candidates().await? {
        if was_checked && known.releases().any(|release| release.job == id) {
            continue;
        }
        if let Some(entry) = skip_unusable(Box::pin(build_entry(store, &id)).await)?.flatten() {
            Registry::update(store, &|registry| registry.add(entry.clone())).await?;
        }
        store.mark_release_checked(&id).await?;
    }
    for entry in known.entries.iter().filter(|entry| entry.withdrawals_seen != withdrawals) {
        let Some(job) = store.job(&entry.release.job).await? else { continue };
        let lineage = skip_unusable(lineage::load_cached(store, &job).await)?;
        let dates = lineage.as_ref().map(find_withdrawals).unwrap_or_default();
        Registry::update_entry(store, &entry.release.hash, &|entry| {
            entry.release.withdrawn.extend(dates.iter().cloned());
            entry.withdrawals_seen = withdrawals;
        })
        .await?;
    }
    Registry::load(store).await
}

/// Returns the job of a release, unless a restore has lost it.
async fn load_spec(store: &Store, release: &Release) -> Result<Option<Box<JobSpec>>, StoreError> {
    let manifest = store.job(&release.job).await?.and_then(|job| job.manifest);
    let manifest = manifest.and_then(|text| Manifest::from_canonical(&text).ok());
    Ok(manifest.map(|manifest| Box::new(manifest.spec)))
}

/// Returns the entry of an ended job, or `None` if the job has no model that may be released.
async fn build_entry(store: &Store, id: &str) -> Result<Option<Entry>, OperationError> {
    let job = View::unrestricted(store).job(id).await?;
    let Some(job) = job.filter(|job| !job.is_known_query()) else { return Ok(None) };
    let planned = lineage::planned_job(&job)?;
    let spec = planned.spec();
    if spec.is_query() || spec.only_evaluates() {
        return Ok(None);
    }
    let lineage = lineage::load_cached(store, &job).await?;
    let card = match export::card(store, &job).await.map_err(anyhow::Error::downcast::<StoreError>)
    {
        Ok(card) => Some(card),
        Err(Ok(error)) => skip_unusable(Err(error.into()))?,
        Err(Err(_)) => None,
    };
    // An archived job has no card. Its model has passed the fairness gate if it was ever exported.
    if card.is_none() && spec.fairness.is_some() && store.exports(Some(id)).await?.is_empty() {
        return Ok(None);
    }
    let mut builds_on = find_earlier_jobs(&planned);
    builds_on.extend(lineage.earlier.iter().map(|earlier| earlier.job_hash.clone()));
    let project = store.project_of(id).await?;
    let release = Release {
        name: qualify_name(project.as_deref(), &spec.name),
        job: id.to_owned(),
        hash: lineage.job_hash.clone(),
        dataset: spec.dataset.clone(),
        date: find_last_day(store, id, job.submitted_at).await?,
        listed_at: unix_now(),
        quality: card.as_ref().map(ModelCard::describe_quality).unwrap_or_default(),
        measured_on: card
            .as_ref()
            .and_then(ModelCard::describe_measured_records)
            .unwrap_or_default(),
        finished: job.state == JobState::Done,
        builds_on,
        target: Some(hash_target(spec)),
        outputs: Some(describe_outputs(spec)),
        withdrawn: find_withdrawals(&lineage),
        ..Release::default()
    };
    let is_open = project.is_none()
        && release.finished
        && planned.plan().personal_names().is_empty()
        // The terms of a job that ran elsewhere are unknown.
        && release.builds_on.len() == lineage.earlier.len()
        && admits_later_members(&lineage)
        && planned.stages().is_ok_and(|stages| {
            stages.len() > lineage.earlier.len() && stages.iter().all(|stage| stage.guarantee.is_some())
        });
    let (version, mut agencies) = (planned.version(), BTreeMap::new());
    let mut needs_version = 0;
    if version.delivers_by_terms() {
        agencies.extend(Registry::load(store).await?.find_left_out(&release.builds_on));
        needs_version = version.number();
    }
    let is_by_terms =
        version.delivers_by_terms() && were_recipients_named(store, spec.study.as_deref()).await?;
    let open_after = if is_by_terms {
        i64::MIN
    } else {
        // Enrolling again resets an agency's time, and must not turn one that the job left out into a later member.
        let members = store.agencies().await?.into_iter();
        let members = members.filter(|agency| agency.enrolled_at <= job.submitted_at);
        let names = members.map(|agency| agency.name).chain(spec.agencies.iter().cloned());
        agencies.extend(names.map(|name| (name, false)));
        job.submitted_at
    };
    for agency in &spec.agencies {
        if lineage::took_part(store, id, agency).await? {
            agencies.insert(agency.clone(), true);
        }
    }
    let open_after = is_open.then_some(open_after);
    Ok(Some(Entry { release, agencies, open_after, needs_version, ..Entry::default() }))
}

/// Whether the request that stewards approved said that the terms decide who receives the model. That of a job without a
/// study does, unlike that of a study which earlier software has stored.
pub(super) async fn were_recipients_named(
    store: &Store,
    study: Option<&str>,
) -> Result<bool, StoreError> {
    let Some(study) = study else { return Ok(true) };
    let mut hash = [0; 32];
    if hex::decode_to_slice(study, &mut hash).is_err() {
        return Ok(false);
    }
    store.study_names_recipients(&hash).await
}

/// Whether every dataset in a model has a card, no marking, and terms that any agency can meet.
pub(super) fn admits_later_members(lineage: &Lineage) -> bool {
    lineage.datasets_in_model().all(|(_, used)| {
        used.card.as_ref().is_some_and(|card| {
            card.marking.is_empty()
                && card.terms.modifiers.iter().all(|code| OPEN_MODIFIERS.contains(&code.as_str()))
        })
    })
}

fn find_withdrawals(lineage: &Lineage) -> BTreeSet<String> {
    lineage.datasets_in_model().filter_map(|(_, used)| used.withdrawn.clone()).collect()
}

/// Returns the day of the last entry in a job's log or, if the log is archived, that of the job's submission.
async fn find_last_day(store: &Store, id: &str, submitted_at: i64) -> Result<String, StoreError> {
    let length = store.job_log_length(id).await?;
    let line = store.job_log_range(id, length.saturating_sub(1)..length).await?.concat();
    let last = serde_json::from_str::<tributary_ledger::Entry>(&line);
    let time = last.map_or_else(|_| format_utc(submitted_at), |entry| entry.at);
    Ok(time.chars().take_while(|letter| *letter != 'T').collect())
}

/// Passes on only a failure that may go away, so that a damaged job, or one without a model, does not hold up the others.
fn skip_unusable<T>(found: Result<T, OperationError>) -> Result<Option<T>, StoreError> {
    match found {
        Err(OperationError::Store(
            error @ (StoreError::BadObject { .. } | StoreError::Corrupt(_)),
        )) => {
            tracing::warn!("the list of releases lacks facts of a damaged job: {error}");
            Ok(None)
        }
        Err(OperationError::Store(error)) => Err(error),
        other => Ok(other.ok()),
    }
}
