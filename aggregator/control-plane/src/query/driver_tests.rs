//! Tests, on a real store, of the query steps that the command and the portal share.

use tributary_job::JobSpec;
use tributary_sql::ParsedQuery;
use tributary_store::{Commit, JobState, Store};

use super::driver::{self, JobSource, NextStep, QueryBackend, QueryRequest, Reuse};
use super::tests::{DELAY, five_agencies};
use super::{DEFAULT_NOISE, Noise, PreparedQuery};
use crate::fixtures::projects::{ADA, actor};
use crate::jobs::status::JobStatus;
use crate::jobs::{job_names, queue};
use crate::projects::{self, ProjectStatus};
use crate::studies::{self, StudyStatus};
use crate::submission;
use crate::view::View;

struct Backend(View);

impl QueryBackend for Backend {
    type Error = anyhow::Error;

    async fn study(&mut self, hash: &str) -> anyhow::Result<StudyStatus> {
        Ok(studies::status(&self.0, hash).await?)
    }

    async fn projects(&mut self) -> anyhow::Result<Vec<ProjectStatus>> {
        Ok(projects::all(&self.0).await?)
    }

    async fn jobs(&mut self) -> anyhow::Result<Vec<JobStatus>> {
        Ok(queue::statuses(&self.0).await?)
    }

    async fn has_spec(&mut self, job: &str, spec: &JobSpec) -> anyhow::Result<bool> {
        Ok(job_names::find_by_id(&self.0, job).await?.spec().is_ok_and(|stored| stored == spec))
    }

    async fn submit(&mut self, _: &PreparedQuery, spec: &JobSpec) -> anyhow::Result<String> {
        Ok(submission::submit(self.0.store(), spec, None, ADA, &actor()).await?.id)
    }
}

async fn setup() -> (tempfile::TempDir, Store, Backend, PreparedQuery) {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir.path().join("a.db")).await.unwrap();
    let mut backend = Backend(View::unrestricted(&store));
    let request = QueryRequest {
        query: &ParsedQuery::parse("SELECT AVG(delay) FROM flights").unwrap(),
        noise: Noise::Multiplier(DEFAULT_NOISE),
        person: None,
        study: None,
        project: None,
    };
    let prepared =
        driver::prepare_query(&mut backend, request, &five_agencies(DELAY)).await.unwrap();
    (dir, store, backend, prepared)
}

#[tokio::test]
async fn query_is_submitted_once_unless_reuse_is_forbidden() {
    let (_dir, store, mut backend, mut prepared) = setup().await;
    let step = driver::next_step(&mut backend, &mut prepared, Reuse::Allowed).await.unwrap();
    assert!(matches!(step, NextStep::Submit(_)) && store.jobs().await.unwrap().is_empty());

    let mut run_query = async |reuse| {
        let job = driver::submit_or_reuse(&mut backend, &mut prepared, reuse).await.unwrap();
        (job.id, job.source)
    };
    let (first, source) = run_query(Reuse::Allowed).await;
    assert_eq!(source, JobSource::Submitted);
    assert_eq!(run_query(Reuse::Allowed).await, (first.clone(), JobSource::InProgress));
    let done = Commit { state: Some((JobState::Done, String::new())), ..Commit::default() };
    store.commit(&first, &done).await.unwrap();
    assert_eq!(run_query(Reuse::Allowed).await, (first, JobSource::Stored));
    assert_eq!(run_query(Reuse::Never).await.1, JobSource::Submitted);
    assert_eq!(store.jobs().await.unwrap().len(), 2);
}

#[tokio::test]
async fn job_with_the_same_name_but_another_spec_is_not_reused() {
    let (_dir, store, mut backend, mut prepared) = setup().await;
    let name = prepared.job(&prepared.connected_agencies()).unwrap().name;
    let other = include_str!("../../../../simulations/scenarios/toy-job.toml");
    store.submit("other", &name, other, ADA, 1, None).await.unwrap();
    let job = driver::submit_or_reuse(&mut backend, &mut prepared, Reuse::Allowed).await.unwrap();
    assert_eq!(job.source, JobSource::Submitted);
}
