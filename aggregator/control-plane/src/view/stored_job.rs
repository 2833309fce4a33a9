//! A job's row in the store together with its parsed specification. This is the only place that parses a stored job file.

use std::ops::Deref;
use std::sync::OnceLock;

use tributary_job::JobSpec;
use tributary_store::{Job, Store, StoreError, Topic};

use crate::error::OperationError;

/// The text that job lists show as the purpose of a damaged job, whose specification cannot be parsed.
const UNKNOWN_PURPOSE: &str = "unknown: the stored job cannot be read";

/// A job from the store. It dereferences to its row.
///
/// The specification is parsed on first use and at most once, because lists read thousands of rows and need few
/// specifications.
#[derive(Debug, Clone)]
pub struct StoredJob {
    row: Job,
    spec: OnceLock<Result<JobSpec, DamagedJob>>,
}

/// A stored job whose specification can be read neither from its job file nor from its manifest.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the stored file of job {job} cannot be read: {problem}. If newer software wrote it, update this aggregator; \
     otherwise restore a backup or submit the job again"
)]
pub struct DamagedJob {
    job: String,
    problem: String,
}

impl From<DamagedJob> for OperationError {
    fn from(error: DamagedJob) -> Self {
        Self::Refused(error.to_string())
    }
}

impl StoredJob {
    /// Wraps a row without parsing it.
    pub fn new(row: Job) -> Self {
        Self { row, spec: OnceLock::new() }
    }

    /// The specification as it was submitted. If that text is damaged and the job has begun, the manifest's copy is used.
    ///
    /// # Errors
    /// If neither can be read. The error is logged here, so a list may skip the job without logging it again.
    pub fn spec(&self) -> Result<&JobSpec, DamagedJob> {
        self.spec.get_or_init(|| parse(&self.row)).as_ref().map_err(Clone::clone)
    }

    /// Whether the job is a query. Returns false for a damaged job; access checks must use [`Self::spec`].
    pub fn is_known_query(&self) -> bool {
        self.spec().is_ok_and(JobSpec::is_query)
    }

    /// The dataset and the purpose, for lists. A damaged job has no dataset and the purpose `UNKNOWN_PURPOSE`.
    pub fn topic(&self) -> Topic {
        match self.spec() {
            Ok(spec) => topic(spec),
            Err(_) => Topic { purpose: UNKNOWN_PURPOSE.to_owned(), ..Topic::default() },
        }
    }
}

impl Deref for StoredJob {
    type Target = Job;

    fn deref(&self) -> &Job {
        &self.row
    }
}

/// Like [`StoredJob::topic`], from `text`, the job file that is stored in the job's row. The rest of the row is read
/// only if that text is damaged.
pub(crate) async fn read_topic(store: &Store, id: &str, text: &str) -> Result<Topic, StoreError> {
    match JobSpec::from_full_toml(text) {
        Ok(spec) => Ok(topic(&spec)),
        Err(_) => {
            Ok(store.job(id).await?.map(|row| StoredJob::new(row).topic()).unwrap_or_default())
        }
    }
}

/// Returns the topic of a job, without the SQL, which its specification does not have.
pub(crate) fn topic(spec: &JobSpec) -> Topic {
    Topic {
        dataset: spec.dataset.clone(),
        purpose: spec.legacy_purpose().into_owned(),
        sql: String::new(),
    }
}

fn parse(row: &Job) -> Result<JobSpec, DamagedJob> {
    JobSpec::from_full_toml(&row.specification).or_else(|error| {
        let manifest = row.manifest.as_deref().and_then(|text| tributary_job::json::parse_manifest(text).ok());
        let (job, problem) = (row.id.clone(), error.to_string());
        tracing::warn!(%job, ?problem, uses_manifest = manifest.is_some(), "a stored job file cannot be read");
        manifest.map(|manifest| manifest.spec).ok_or(DamagedJob { job, problem })
    })
}

#[cfg(test)]
mod tests {
    use tributary_store::{Commit, JobState};

    use super::*;
    use crate::fixtures::jobs::manifest;
    use crate::fixtures::projects::{ADA, EVE, actor};
    use crate::jobs::{cancellation, job_names, queue};
    use crate::models::job_status;
    use crate::studies::check_results;
    use crate::view::View;

    const JOB: &str = include_str!("../../../../simulations/scenarios/toy-job.toml");

    /// A store with the jobs `good` and `damaged`.
    async fn store() -> (tempfile::TempDir, Store) {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        store.submit("good", "toy", JOB, ADA, 1, None).await.unwrap();
        store.submit("damaged", "toy", "name = [", ADA, 2, None).await.unwrap();
        (dir, store)
    }

    #[tokio::test]
    async fn a_damaged_job_is_listed_as_damaged_and_can_be_cancelled() {
        let (_dir, store) = store().await;
        let listed = queue::statuses(&View::unrestricted(&store)).await.unwrap();
        assert_eq!(listed.len(), 2);
        assert_eq!((&*listed[0].id, &*listed[0].dataset), ("good", "toy"));
        assert_eq!((&*listed[1].id, &*listed[1].purpose), ("damaged", UNKNOWN_PURPOSE));

        cancellation::cancel(&store, "damaged", ADA, None, &actor()).await.unwrap();
        let status = job_status::status(&store, "damaged", None).await.unwrap();
        assert_eq!((status.state, &*status.purpose), (JobState::Failed, UNKNOWN_PURPOSE));
    }

    #[tokio::test]
    async fn another_researcher_gets_no_results_even_of_a_damaged_job() {
        let (_dir, store) = store().await;
        for id in ["good", "damaged"] {
            let job = job_names::find_by_id(&View::unrestricted(&store), id).await.unwrap();
            let view = |member: &str| View::for_submitter(&store, member);
            check_results(&view(ADA), &job).await.unwrap();
            check_results(&view(EVE), &job).await.unwrap_err();
        }
    }

    #[tokio::test]
    async fn specification_is_read_from_the_manifest_if_the_job_file_is_damaged() {
        let (_dir, store) = store().await;
        let before = queue::statuses(&View::unrestricted(&store)).await.unwrap();
        assert_eq!(before[1].purpose, UNKNOWN_PURPOSE);
        let spec = JobSpec::from_toml(JOB).unwrap();
        let start_commit = Commit { manifest: Some(manifest(spec.clone())), ..Commit::default() };
        store.commit("damaged", &start_commit).await.unwrap();
        let view = View::unrestricted(&store);
        let job = job_names::find_by_id(&view, "damaged").await.unwrap();
        assert_eq!(job.spec().unwrap().agencies, spec.agencies);
        assert_eq!(queue::statuses(&view).await.unwrap()[1].dataset, "toy");
    }
}
