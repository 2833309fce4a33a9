//! Loads a job's predecessor, the job whose model it continues, with its newest certified state.
//!
//! `tributary-job` decides whether the two jobs are compatible, and every agency checks that again.

use bytes::Bytes;
use tributary_catalogue::{Codebook, DatasetCard};
use tributary_job::check_continuation;
use tributary_job::{
    Job, JobSpec, Manifest, Predecessor, RosterEntry, Start, StartError, StartModel, Version,
    WrittenJob,
};
use tributary_messages::{Diagnostic, note, warning};
use tributary_store::{JobState, Store};

use crate::error::{OperationError, invalid};
use crate::jobs::archived::check_not_archived;
use crate::jobs::{StoredJob, job_names};
use crate::models::{fairness, lineage};
use crate::view::View;

/// The subfolder of a job's evidence that holds its predecessor's files.
const FOLDER: &str = "start";

/// The code of the warning that an earlier job may have trained on held-out records.
pub const SEEN_HOLDOUT: &str = "holdout_seen";

/// A job that has ended, successfully or not, with its last certified model state.
#[derive(Debug, Clone)]
pub struct StoredPredecessor {
    /// The job.
    pub job: Job,
    /// The round that produced the state.
    pub round: u32,
    /// The model state in its canonical encoding.
    pub state: Bytes,
    /// The round certificate: a quorum of agencies' signatures on the state's hash.
    pub certificate: Vec<u8>,
}

/// Checks that a new job can continue the job `id`, without loading the possibly large model state of the job `id`.
///
/// # Errors
/// [`OperationError::Unknown`] and [`OperationError::Refused`] with the reason.
pub async fn check_can_continue(
    store: &Store,
    id: &str,
    spec: &JobSpec,
) -> Result<(), OperationError> {
    let job = load_finished_job(store, id).await?;
    if store.summed_rounds(id).await?.is_empty() {
        return Err(no_model_error(id));
    }
    let predecessor = parse_manifest(&job)?;
    if spec.from_job.as_ref().is_some_and(|hash| *hash != predecessor.hash().to_string()) {
        return Err(OperationError::Refused(format!(
            "the job file builds on another job than {id}: submit it without --from-job"
        )));
    }
    check_continuation(predecessor.manifest(), spec)
        .and_then(|()| predecessor.check_completed_by(spec, Version::NEWEST))
        .map_err(|e| OperationError::Refused(e.to_string()))?;
    fairness::gate::check_continuation(store, id, &predecessor, spec).await
}

/// Pins the newest certified state of the job in a new job's `[compared_with]`, if it has that section.
///
/// # Errors
/// If that job is unknown, or has no valid certificate.
pub async fn pin_compared(view: &View, spec: &mut WrittenJob) -> Result<(), OperationError> {
    let Some(compared) = &mut spec.compared_with else { return Ok(()) };
    let stored = job_names::resolve_job(view, &compared.job).await?;
    let certificate = view.store().state_certificate(&stored.id).await?;
    let certificate = certificate.ok_or_else(|| no_model_error(&stored.id))?;
    tributary_job::pin_compared(compared, &parse_manifest(&stored)?, &certificate).map_err(invalid)
}

/// Checks that a new job may also evaluate the model in its `[compared_with]`, and returns the identifier of that model's
/// job with the job that would evaluate it alone. Returns `None` without that section.
///
/// # Errors
/// As [`check_can_continue`], and if the model is recalled.
pub async fn check_compared(
    view: &View,
    spec: &JobSpec,
) -> Result<Option<(String, JobSpec)>, OperationError> {
    let Some(compared) = &spec.compared_with else { return Ok(None) };
    let stored = job_names::resolve_job(view, &compared.job).await?;
    let job = parse_manifest(&stored)?;
    let alone = tributary_job::for_compared_model(spec, &job)
        .map_err(|e| OperationError::Refused(e.to_string()))?;
    super::releases::check_not_recalled(view.store(), Some(&job), None).await?;
    check_can_continue(view.store(), &stored.id, &alone).await?;
    Ok(Some((stored.id.clone(), alone)))
}

/// Returns the warnings about the job that a new job's weights come from: `from_job`, or else `base_job`.
///
/// # Errors
/// As [`check_can_continue`], except that compatibility is not checked.
pub async fn warnings(
    store: &Store,
    from_job: Option<&str>,
    base_job: Option<StoredJob>,
    spec: &JobSpec,
) -> Result<Vec<Diagnostic>, OperationError> {
    let parent = match from_job {
        Some(id) => Some(load_finished_job(store, id).await?),
        None => base_job,
    };
    let Some(job) = parent else { return Ok(Vec::new()) };
    let (id, earlier) = (&job.id, parse_manifest(&job)?);
    let stages = earlier.stages().map_err(invalid)?;
    let mut warnings = Vec::new();
    if let Some(stage) = stages.iter().find(|stage| stage.may_have_trained_on_holdout_of(spec)) {
        warnings.push(warning!(
            SEEN_HOLDOUT,
            "job {} may have trained on records that this job holds out, so the measured quality may be too high",
            stage.job
        ));
    }
    // A lineage that cannot be built does not prevent training. The export reports it.
    if let Ok(Some(_)) = lineage::load_if_withdrawn(store, &job).await {
        warnings.push(warning!(
            "data_withdrawn",
            "data in the model of {id} were withdrawn, and the card of this job's model will say so"
        ));
    }
    Ok(warnings)
}

/// Returns a note with the guarantee of all stages of the model that `spec` trains further from the job `id`. The job has no
/// manifest yet, so one with placeholder keys and these `declared_records` stands in for it.
///
/// # Errors
/// As [`check_can_continue`], and if the job cannot be planned.
pub async fn describe_total(
    store: &Store,
    id: &str,
    spec: &JobSpec,
    declared_records: u64,
) -> Result<Option<Diagnostic>, OperationError> {
    let earlier = parse_manifest(&*load_finished_job(store, id).await?)?;
    let certificate = store.state_certificate(id).await?.ok_or_else(|| no_model_error(id))?;
    // The sampling of a very large table, and so whether a continuation stays within its plan, depends on its size.
    let largest = earlier.manifest().roster.iter().map(|entry| entry.declared_records).max();
    let declared_records = spec.continuation.and(largest).unwrap_or(declared_records);
    let entry = |(number, agency): (u32, &String)| RosterEntry {
        agency: agency.clone(),
        signing_key: format!("{number:064x}"),
        declared_records,
    };
    let spec = spec.clone();
    let mut manifest = Manifest {
        version: Version::NEWEST.number(),
        roster: (1..).zip(&spec.agencies).map(entry).collect(),
        spec,
        aggregator_key: format!("{:064x}", 0),
        nonce: "00".into(),
        start: None,
    };
    manifest.start = Some(
        tributary_job::start_from_certificate(&earlier, &certificate, &manifest)
            .map_err(invalid)?,
    );
    let total = Job::new(manifest).map_err(invalid)?.model_total().map_err(invalid)?;
    Ok(total.map(|total| note!("total_privacy", "the model's privacy over all stages: {total}")))
}

/// Returns the descriptions of columns on the cards that the agencies had when they accepted the job `id`.
///
/// # Errors
/// From the store.
pub async fn codebooks(store: &Store, id: &str) -> Result<Vec<Codebook>, OperationError> {
    let cards = lineage::sources::load_statements(store, id)
        .await?
        .into_iter()
        .filter_map(|source| source.card);
    Ok(cards.filter_map(|card| Some(DatasetCard::from_canonical(&card).ok()?.codebook())).collect())
}

impl StoredPredecessor {
    /// Loads the job `id` with its certified state.
    ///
    /// # Errors
    /// As [`check_can_continue`], except that compatibility is not checked.
    pub async fn load(store: &Store, id: &str) -> Result<Self, OperationError> {
        let job = load_finished_job(store, id).await?;
        let state = store.state(id).await?.ok_or_else(|| no_model_error(id))?;
        let (round, certificate) = (state.round, state.certificate);
        Ok(Self { job: parse_manifest(&job)?, round, state: state.bytes.into(), certificate })
    }

    /// Loads the job in the `[compared_with]` of `spec`, if it has that section.
    ///
    /// # Errors
    /// As [`Self::load`].
    pub async fn load_compared(
        store: &Store,
        spec: &JobSpec,
    ) -> Result<Option<Self>, OperationError> {
        let Some(compared) = &spec.compared_with else { return Ok(None) };
        let job = job_names::resolve_job(&View::unrestricted(store), &compared.job).await?;
        Self::load(store, &job.id).await.map(Some)
    }

    /// The model that the job `next` names in its `[compared_with]`.
    ///
    /// # Errors
    /// As [`Self::model`].
    pub fn compared_model(&self, next: &Manifest) -> Result<StartModel, StartError> {
        let manifest = self.job.text().as_bytes();
        Predecessor::verify_compared(next, manifest, &self.certificate)?.model(&self.state)
    }

    /// Returns the reference to this job for the manifest of the job that continues it.
    ///
    /// # Errors
    /// If the stored round certificate is invalid.
    pub fn start(&self, new: &Manifest) -> Result<Start, StartError> {
        tributary_job::start_from_certificate(&self.job, &self.certificate, new)
    }

    /// The model that the next job begins with.
    ///
    /// # Errors
    /// If the jobs are incompatible, or the stored data is inconsistent.
    pub fn model(&self, next: &Manifest) -> Result<StartModel, StartError> {
        Predecessor::verify(next, self.job.text().as_bytes(), &self.certificate)?.model(&self.state)
    }
}

/// Returns the paths and contents of the predecessor's manifest and certificate for the next job's evidence.
///
/// # Errors
/// As [`check_can_continue`], except that compatibility is not checked.
pub async fn documents(store: &Store, id: &str) -> Result<[(String, Vec<u8>); 2], OperationError> {
    let job = load_finished_job(store, id).await?;
    let certificate = store.state_certificate(id).await?.ok_or_else(|| no_model_error(id))?;
    let manifest = parse_manifest(&job)?.text().as_bytes().to_vec();
    Ok([(path("manifest.json"), manifest), (path("certificate.bin"), certificate)])
}

/// Returns the path of a predecessor's file within the next job's evidence.
pub fn path(name: &str) -> String {
    format!("{FOLDER}/{name}")
}

async fn load_finished_job(store: &Store, id: &str) -> Result<StoredJob, OperationError> {
    let job = job_names::find_by_id(&View::unrestricted(store), id).await?;
    check_not_archived(&job)?;
    if matches!(job.state, JobState::Done | JobState::Failed) {
        return Ok(job);
    }
    Err(OperationError::Refused(format!(
        "job {id} is {}: another job can continue from its model only after it has ended (`tributary job cancel` ends it)",
        job.state
    )))
}

fn no_model_error(id: &str) -> OperationError {
    OperationError::Refused(format!(
        "job {id} has no certified round, and so no model to continue from: submit the new job without --from-job"
    ))
}

/// Parses a stored job's manifest.
pub(crate) fn parse_manifest(job: &tributary_store::Job) -> Result<Job, OperationError> {
    let text = job.manifest.as_deref().ok_or_else(|| no_model_error(&job.id))?;
    Job::from_canonical(text).map_err(|e| OperationError::Refused(format!("job {}: {e}", job.id)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::jobs::manifest;
    use tributary_store::{CertifiedState, Commit, Store};

    const JOB: &str = include_str!("../../../../simulations/scenarios/toy-job.toml");

    #[tokio::test]
    async fn only_a_finished_job_with_a_compatible_model_can_be_continued() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        let spec = JobSpec::from_toml(JOB).unwrap();
        let refusal_message = async |id: &str, spec: &JobSpec| {
            check_can_continue(&store, id, spec).await.unwrap_err().to_string()
        };
        assert!(refusal_message("old", &spec).await.contains("no job old"));
        store.submit("old", "toy", JOB, "local", 1, None).await.unwrap();
        assert!(refusal_message("old", &spec).await.contains("is waiting"));
        let state = |state| Some((state, String::new()));
        let start_commit = Commit {
            state: state(JobState::Training),
            manifest: Some(manifest(spec.clone())),
            ..Commit::default()
        };
        store.commit("old", &start_commit).await.unwrap();
        assert!(refusal_message("old", &spec).await.contains("job cancel"));
        let failed = Commit { state: state(JobState::Failed), ..Commit::default() };
        store.commit("old", &failed).await.unwrap();
        assert!(refusal_message("old", &spec).await.contains("no certified round"));
        let no_model_message =
            StoredPredecessor::load(&store, "old").await.unwrap_err().to_string();
        assert!(no_model_message.contains("no certified round"), "{no_model_message}");
        let certified = Some(CertifiedState { round: 4, bytes: vec![1, 2], certificate: vec![3] });
        let round = Commit { sum: Some((4, vec![0])), certified, ..Commit::default() };
        store.commit("old", &round).await.unwrap();
        check_can_continue(&store, "old", &spec).await.unwrap();
        let mut other = spec.clone();
        other.training.rounds += 5;
        other.agencies.truncate(3);
        check_can_continue(&store, "old", &other).await.unwrap();
        other.data.features.pop();
        assert!(refusal_message("old", &other).await.contains("data.features must be as in job"));

        let predecessor = StoredPredecessor::load(&store, "old").await.unwrap();
        assert_eq!((predecessor.round, &predecessor.state[..]), (4, &[1, 2][..]));
        assert!(
            predecessor.start(predecessor.job.manifest()).is_err(),
            "the stored bytes are not a valid round certificate"
        );
        let [(manifest, text), certificate] = documents(&store, "old").await.unwrap();
        assert_eq!(
            (manifest.as_str(), text),
            ("start/manifest.json", predecessor.job.text().as_bytes().to_vec())
        );
        assert_eq!(certificate, ("start/certificate.bin".to_owned(), vec![3]));
    }
}
