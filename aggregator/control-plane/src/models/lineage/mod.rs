//! Assembles from the store the lineage (provenance) of models and query results ("answers"), and the uses of a
//! dataset.
//!
//! Commands on the aggregator's machine and remote API calls share this code. `tributary-model-files` defines a lineage
//! and what a model inherits. This module does not decide who may use a dataset.

mod dataset;
mod participation;
mod requests;
mod rounds;
pub mod sources;
pub mod table_versions;
pub mod terms;
#[cfg(test)]
pub(crate) mod tests;
pub mod text;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tributary_model_files::provenance::Lineage;
use tributary_store::{Job, ModelExport, Store, StoredWithdrawal};
use tributary_value::calendar::{format_utc, format_utc_date};

use self::participation::{ReadMode, RoundParticipation};
use crate::error::OperationError;
use crate::jobs::archived::ArchiveSummary;
use crate::jobs::{StoredJob, job_names};
use crate::view::View;

pub use dataset::{DatasetUse, DatasetUses, find_uses};
pub use participation::{add_participation, mean_weight_share, missing_targets_warning};
pub use requests::{report, report_for_api};
pub use rounds::last_round;

/// The lineage of a model or answer, with its exports.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct LineageReport {
    /// The job's identifier.
    pub id: String,
    /// The lineage. Its dataset cards omit the column descriptions. The catalogue and signed releases have the full
    /// cards.
    pub lineage: Lineage,
    /// The model's exports, oldest first.
    pub given: Vec<ExportEntry>,
}

/// One export of a model file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportEntry {
    /// SHA-256 of the file, hex.
    pub sha256: String,
    /// The recipient's role and name, or `local` for a user on the aggregator's own machine.
    pub to: String,
    /// The time of the export, in RFC 3339 format.
    pub at: String,
}

/// Loads the current lineage of a job's model or answer, including the job's predecessors (the earlier jobs that its
/// weights come from).
///
/// # Errors
/// [`OperationError::Refused`] if the job has no certified round, or the stored data is invalid.
pub async fn load_lineage(store: &Store, job: &Job) -> Result<Lineage, OperationError> {
    load_with_predecessors(store, job, ReadMode::Whole).await
}

/// Loads the lineage for display, reading only the job log lines that are not cached yet. Signed documents use
/// [`load_lineage`].
///
/// # Errors
/// As [`load_lineage`].
pub async fn load_cached(store: &Store, job: &Job) -> Result<Lineage, OperationError> {
    load_with_predecessors(store, job, ReadMode::Incremental).await
}

async fn load_with_predecessors(
    store: &Store,
    job: &Job,
    read_mode: ReadMode,
) -> Result<Lineage, OperationError> {
    let withdrawals = store.withdrawals().await?;
    let mut predecessors: Vec<StoredJob> = Vec::new();
    // A user who may see a job is also allowed to see its predecessors, because a project's model can be built on only
    // within that project.
    let view = View::unrestricted(store);
    while let Some(parent) =
        load_parent(&view, predecessors.last().map_or(job, |last| last)).await?
    {
        predecessors.push(parent);
    }
    let mut parent_lineage = None;
    for predecessor in predecessors.iter().rev() {
        parent_lineage = Some(
            extend_lineage(store, predecessor, &withdrawals, parent_lineage, read_mode).await?,
        );
    }
    extend_lineage(store, job, &withdrawals, parent_lineage, read_mode).await
}

/// Loads the job that a job's weights come from: the one whose model it continues, or else the one that trained its base.
async fn load_parent(view: &View, job: &Job) -> Result<Option<StoredJob>, OperationError> {
    if let Some(id) = &job.from_job {
        return job_names::find_by_id(view, id).await.map(Some);
    }
    // Searching the text first saves parsing the manifests of all other jobs.
    if !job.manifest.as_ref().is_some_and(|manifest| manifest.contains("base_stages")) {
        return Ok(None);
    }
    find_base_job(view.store(), &planned_job(job)?).await
}

/// Finds the job that trained the base of `job`, if it ran at this aggregator.
pub(super) async fn find_base_job(
    store: &Store,
    job: &tributary_job::Job,
) -> Result<Option<StoredJob>, OperationError> {
    let Some(stage) = job.spec().base_stages.last() else { return Ok(None) };
    find_by_hash(&View::unrestricted(store), &stage.job_hash).await
}

/// Builds one job's lineage on top of `parent_lineage`, that of the job from [`load_parent`].
async fn extend_lineage(
    store: &Store,
    job: &Job,
    withdrawals: &[StoredWithdrawal],
    parent_lineage: Option<Lineage>,
    read_mode: ReadMode,
) -> Result<Lineage, OperationError> {
    let planned = planned_job(job)?;
    let (archived, attendance);
    let (round_count, rounds_by_agency) = if let Some(summary) = ArchiveSummary::from_job(job)? {
        archived = summary.rounds_by_agency();
        let rounds_by_agency =
            archived.iter().map(|(agency, rounds)| (agency.as_str(), rounds.as_slice()));
        (summary.rounds, rounds_by_agency.collect())
    } else {
        attendance = RoundParticipation::load(store, &job.id, read_mode).await?;
        attendance.rounds_before(
            rounds::contributing_rounds(store, &job.id, &planned, attendance.last_round()).await?,
        )
    };
    if round_count == 0 {
        let problem =
            format!("job {} has no certified round yet, and so no model or answer", job.id);
        return Err(OperationError::Refused(problem));
    }
    let sources = sources::load_statements(store, &job.id).await?;
    let dataset_withdrawals =
        withdrawals.iter().filter(|withdrawal| withdrawal.dataset == planned.spec().dataset);
    let withdrawn: BTreeMap<String, String> = dataset_withdrawals
        .map(|withdrawal| (withdrawal.agency.clone(), format_utc_date(withdrawal.at)))
        .collect();
    Lineage::from_agency_rounds(
        &planned,
        round_count,
        &rounds_by_agency,
        &sources,
        &withdrawn,
        parent_lineage,
    )
    .map_err(|error| OperationError::Refused(format!("job {}: {error}", job.id)))
}

/// Returns the data that a lineage needs from a job's log and sums: the number of rounds that contributed to its model,
/// and the rounds in which each agency took part.
pub(super) async fn attendance_to_archive(
    store: &Store,
    job: &Job,
) -> Result<(u32, BTreeMap<String, Vec<u32>>), OperationError> {
    let attendance = RoundParticipation::load(store, &job.id, ReadMode::Whole).await?;
    let contributing = rounds::max_contributing_rounds(
        store,
        &job.id,
        &planned_job(job)?,
        attendance.last_round(),
    )
    .await?;
    let (round_count, rounds_by_agency) = attendance.rounds_before(contributing);
    Ok((
        round_count,
        rounds_by_agency
            .into_iter()
            .map(|(name, agency_rounds)| (name.to_owned(), agency_rounds.to_vec()))
            .collect(),
    ))
}

/// Returns whether `agency` accepted the job `id`. An agency of the roster may have refused it.
///
/// # Errors
/// From the store.
pub async fn took_part(store: &Store, id: &str, agency: &str) -> Result<bool, OperationError> {
    if store.sources(id).await?.iter().any(|source| source.agency == agency) {
        return Ok(true);
    }
    // The first releases of the node sent no source statement.
    let attendance = RoundParticipation::load(store, id, ReadMode::Incremental).await?;
    Ok(attendance.rounds_before(u32::MAX).1.contains_key(agency))
}

/// Returns a model's lineage if any of its datasets has been withdrawn, and `None` otherwise.
///
/// # Errors
/// As [`load_lineage`].
pub async fn load_if_withdrawn(
    store: &Store,
    job: &Job,
) -> Result<Option<Lineage>, OperationError> {
    if store.withdrawals().await?.is_empty() {
        return Ok(None);
    }
    let lineage = load_cached(store, job).await?;
    let has_withdrawal =
        lineage.datasets_in_model().any(|(_, dataset_use)| dataset_use.withdrawn.is_some());
    Ok(has_withdrawal.then_some(lineage))
}

/// Parses a started job's manifest and derives its plan.
pub fn planned_job(job: &Job) -> Result<tributary_job::Job, OperationError> {
    let refuse = |problem: String| OperationError::Refused(format!("job {}: {problem}", job.id));
    let manifest = job.manifest.as_deref();
    let manifest = manifest.ok_or_else(|| refuse(format!("has not begun: {}", job.reason)))?;
    tributary_job::Job::from_canonical(manifest).map_err(|error| refuse(error.to_string()))
}

/// Finds a job that `view` permits the user to see by its manifest hash, which exported model files contain.
async fn find_by_hash(view: &View, hash: &str) -> Result<Option<StoredJob>, OperationError> {
    let has_hash = |job: &StoredJob| job_names::hash_of(job).as_deref() == Some(hash);
    Ok(view.jobs().await?.into_iter().find(has_hash))
}

impl ExportEntry {
    fn from_export(export: &ModelExport) -> Self {
        Self {
            sha256: hex::encode(export.sha256),
            to: export.member.clone(),
            at: format_utc(export.at),
        }
    }

    /// Returns the date of the export, `YYYY-MM-DD`.
    pub fn day(&self) -> &str {
        self.at.get(..10).unwrap_or(&self.at)
    }
}
