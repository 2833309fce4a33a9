//! Tests, on a real store, of the query steps that the command and the portal share.

use tributary_analysis_client::SqlQuery;
use tributary_job::JobSpec;
use tributary_store::{Commit, JobState, Store};

use super::driver::{self, JobSource, NextStep, QueryBackend, QueryRequest, Reuse};
use super::tests::{DELAY, entry, five_agencies, job_status};
use super::{DEFAULT_NOISE, Noise, PreparedQuery, WaitOutcome};
use crate::catalogue::Entry;
use crate::fixtures::projects::{ADA, actor};
use crate::jobs::status::JobStatus;
use crate::jobs::{job_names, queue};
use crate::planning::selection::AgencyChoice;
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
        Ok(submission::submit(self.0.store(), &spec.clone().into(), None, ADA, &actor()).await?.id)
    }
}

async fn setup() -> (tempfile::TempDir, Store, Backend, PreparedQuery) {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir.path().join("a.db")).await.unwrap();
    let mut backend = Backend(View::unrestricted(&store));
    let request = QueryRequest {
        query: &SqlQuery::parse("SELECT AVG(delay) FROM flights", &[]).unwrap(),
        noise: Noise::Multiplier(DEFAULT_NOISE),
        person: None,
        study: None,
        project: None,
        agencies: Default::default(),
    };
    let prepared =
        driver::prepare_query(&mut backend, &request, &five_agencies(DELAY)).await.unwrap();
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

async fn prepare(backend: &mut Backend, only: &str, entries: &[Entry]) -> PreparedQuery {
    let request = QueryRequest {
        query: &SqlQuery::parse("SELECT AVG(delay) FROM flights", &[]).unwrap(),
        noise: Noise::Multiplier(DEFAULT_NOISE),
        person: None,
        study: None,
        project: None,
        agencies: AgencyChoice::from_list(only),
    };
    driver::prepare_query(backend, &request, entries).await.unwrap()
}

#[tokio::test]
async fn newcomer_changes_neither_the_agencies_nor_the_query() {
    let (_dir, _store, mut backend, before) = setup().await;
    let mut entries = five_agencies(DELAY);
    entries[..2].iter_mut().for_each(|entry| entry.report.untrusted = vec!["new".parse().unwrap()]);
    entries.push(entry(
        "new",
        Some("[columns.delay]\nnumber = { min = 0, max = 2000 }\n"),
        "record",
    ));
    let after = prepare(&mut backend, "", &entries).await;
    let job = |prepared: &PreparedQuery| prepared.job(&prepared.connected_agencies()).unwrap();
    assert_eq!(job(&after), job(&before));
    let reasons: Vec<String> = after.omission_reasons(&job(&after).agencies).collect();
    assert_eq!(reasons, ["new: its key is not pinned at dl, ua"]);
    // The researcher can choose the newcomer together with those that have pinned it.
    let chosen = prepare(&mut backend, "aa, b6, new", &entries).await;
    assert_eq!(chosen.connected_agencies(), ["aa", "b6", "new"]);
}

#[tokio::test]
async fn newcomer_replaces_agencies_that_distrust_it_and_lack_the_column() {
    let (_dir, _store, mut backend, _) = setup().await;
    let mut entries = five_agencies(DELAY);
    for (index, agency) in ["ua", "dl"].into_iter().enumerate() {
        entries[index] = entry(agency, Some("[columns.other]\nabout = \"x\"\n"), "record");
        entries[index].report.untrusted = vec!["new".parse().unwrap()];
    }
    entries.push(entry("new", Some(DELAY), "record"));
    let prepared = prepare(&mut backend, "", &entries).await;
    assert_eq!(prepared.connected_agencies(), ["aa", "b6", "new", "wn"]);
}

#[tokio::test]
async fn agencies_that_refuse_only_a_small_sum_are_not_blamed() {
    let (_dir, _store, _, mut prepared) = setup().await;
    let small =
        "policy-survivors: the job unmasks sums of 4 agencies; the policy requires at least 5";
    for (agency, why) in [("ua", "budget-spent"), ("aa", small), ("b6", small)] {
        let reason = format!("{agency} refuses the job: {why}");
        let status = job_status(&prepared, &[], JobState::Failed, &reason);
        assert!(
            prepared.leave_out_blocking(&WaitOutcome::from_status(&status, true).unwrap().unwrap())
        );
    }
    let message = prepared.job(&prepared.connected_agencies()).unwrap_err().to_string();
    let expected =
        "4 of the 5 required agencies are available for flights\n  ua: it refuses (budget-spent)";
    assert!(message.starts_with(expected) && message.lines().count() == 2, "{message}");
}

#[tokio::test]
async fn an_answer_is_not_reused_after_a_period_has_been_opened() {
    let (_dir, _store, mut backend, _) = setup().await;
    let mut entries = five_agencies(DELAY);
    for (opened, all) in [("..2025", "..2025"), ("2026", "..2026")] {
        for entry in &mut entries {
            entry.card.as_mut().unwrap().periods.push(opened.parse().unwrap());
        }
        for source in [JobSource::Submitted, JobSource::InProgress] {
            let mut prepared = prepare(&mut backend, "", &entries).await;
            let job =
                driver::submit_or_reuse(&mut backend, &mut prepared, Reuse::Allowed).await.unwrap();
            assert_eq!((job.source, job.spec.periods), (source, vec![all.parse().unwrap()]));
        }
    }
}

#[tokio::test]
async fn different_periods_are_reported() {
    let (_dir, _store, mut backend, _) = setup().await;
    let mut entries = five_agencies(DELAY);
    entries[0].card.as_mut().unwrap().periods.push("2026".parse().unwrap());
    let prepared = prepare(&mut backend, "", &entries).await;
    let spec = prepared.job(&prepared.connected_agencies()).unwrap();
    assert!(super::card_warnings(&spec, &entries).concat().contains("; 2026 at ua)"));
    let named = JobSpec { periods: vec!["2026".parse().unwrap()], ..spec };
    assert!(!super::card_warnings(&named, &entries).concat().contains("periods"));
    let coverage = super::Coverage::new(named.agencies.clone(), [], &named, &entries);
    assert!(coverage.describe().ends_with("periods are used: 2026."));
}
