//! Lists and filters jobs, for both the command line and the portal.
//!
//! A job's topic is its dataset and purpose. Topics are cached in the database, so that a listing need not parse every
//! job file. A retired job is a finished job that is hidden from lists by default.

use std::cell::LazyCell;

use tributary_store::access::revoked_members::member_of;
use tributary_store::{JobState, ListedJob, StoreError, Topic};

use crate::jobs::queue::QueuePositions;
use crate::jobs::status::JobStatus;
use crate::view::View;
use crate::view::stored_job::{StoredJob, read_topic};

/// The number of specifications read per batch when missing topics are filled in.
const TOPIC_BATCH_SIZE: u32 = 500;

/// The values of the state filter, each with the states that it matches.
pub const STATES: [(&str, &[JobState]); 6] = [
    ("waiting", &[JobState::Waiting]),
    ("running", &[JobState::Training]),
    ("done", &[JobState::Done]),
    ("failed", &[JobState::Failed]),
    ("open", &[JobState::Waiting, JobState::Training]),
    // `training` is the name of the running state in JSON output.
    ("training", &[JobState::Training]),
];

/// Criteria for selecting jobs. An empty field matches every job.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JobFilter {
    /// Search words. Each must occur in at least one of the job's name, identifier, dataset, purpose, SQL and submitter.
    pub words: String,
    /// The job's dataset.
    pub dataset: String,
    /// One of [`STATES`].
    pub state: String,
    /// The submitter: a name (`ada`), or role and name (`researcher/ada`).
    pub by: String,
    /// Whether to include retired jobs.
    pub retired: bool,
}

/// The fields of a job that a filter examines.
struct FilterFields<'a> {
    /// The fields that are searched for words: identifier, name, dataset, purpose, SQL and submitter.
    texts: [&'a str; 6],
    dataset: &'a str,
    submitter: &'a str,
    state: JobState,
    retired: bool,
}

/// One page of the jobs that match a filter.
#[derive(Debug)]
pub struct JobMatches {
    /// The jobs on this page, newest first.
    pub jobs: Vec<JobStatus>,
    /// The number of matching jobs on all pages.
    pub matching: usize,
    /// The total number of jobs, whether or not they match the filter. Retired jobs count only if the filter includes
    /// them.
    pub total: usize,
}

impl JobFilter {
    /// Whether no criterion other than `retired` is set.
    pub fn is_empty(&self) -> bool {
        [&self.words, &self.dataset, &self.state, &self.by]
            .iter()
            .all(|text| text.trim().is_empty())
    }

    /// Whether the job that a [`JobStatus`] describes matches the filter.
    pub fn matches(&self, job: &JobStatus) -> bool {
        let JobStatus { id, name, dataset, purpose, sql, submitter, .. } = job;
        let texts = [id, name, dataset, purpose, sql, submitter].map(String::as_str);
        let (state, retired) = (job.state, job.retired);
        self.matches_fields(&FilterFields { texts, dataset, submitter, state, retired })
    }

    /// Whether a job's summary matches the filter.
    pub fn matches_listed(&self, job: &ListedJob) -> bool {
        let ListedJob { id, name, submitter, topic: Topic { dataset, purpose, sql }, .. } = job;
        let texts = [id, name, dataset, purpose, sql, submitter].map(String::as_str);
        let (state, retired) = (job.state, job.retired);
        self.matches_fields(&FilterFields { texts, dataset, submitter, state, retired })
    }

    fn matches_fields(&self, job: &FilterFields<'_>) -> bool {
        let equals_ignoring_case =
            |criterion: &str, text: &str| criterion.trim().eq_ignore_ascii_case(text);
        let member = member_of(job.submitter);
        let name = member.split_once('/').map_or(member, |(_, name)| name);
        let text = LazyCell::new(|| job.texts.join("\n").to_lowercase());
        let states = STATES.iter().find(|(word, _)| equals_ignoring_case(&self.state, word));
        (self.retired || !job.retired)
            && (self.dataset.trim().is_empty() || equals_ignoring_case(&self.dataset, job.dataset))
            && (self.by.trim().is_empty()
                || equals_ignoring_case(&self.by, member)
                || equals_ignoring_case(&self.by, name))
            && states.is_none_or(|(_, states)| states.contains(&job.state))
            && self.words.to_lowercase().split_whitespace().all(|word| text.contains(word))
    }
}

/// Returns summaries of all jobs that are visible through `view`, including retired ones, newest first, after filling
/// in missing topics.
///
/// # Errors
/// From the store.
pub async fn list_jobs(view: &View) -> Result<Vec<ListedJob>, StoreError> {
    let store = view.store();
    loop {
        let missing = store.jobs_without_topic(TOPIC_BATCH_SIZE).await?;
        if missing.is_empty() {
            break;
        }
        let mut topics = Vec::new();
        for (job, text) in missing {
            let topic = read_topic(store, &job, &text).await?;
            topics.push((job, topic));
        }
        // Listing must still work while the store is not writable.
        if let Err(error) = store.put_topics(&topics).await {
            tracing::debug!(%error, "job topics could not be stored yet");
            break;
        }
    }
    let mut jobs = view.job_summaries().await?;
    // Recompute empty topics. A stored topic is never replaced, but a job file that could not be parsed when its topic
    // was stored may be readable after a software update.
    let without_dataset = jobs.iter_mut().filter(|job| job.topic.dataset.is_empty());
    for job in without_dataset.take(TOPIC_BATCH_SIZE as usize) {
        if let Some(row) = store.job(&job.id).await? {
            let topic = StoredJob::new(row).topic();
            job.topic.dataset = topic.dataset;
            if view.audience().includes(&job.submitter, job.project.as_deref()) {
                job.topic.purpose = topic.purpose;
            }
        }
    }
    Ok(jobs)
}

/// Returns up to `limit` matching jobs, after skipping the first `skip`.
///
/// # Errors
/// From the store.
pub async fn find(
    view: &View,
    all_jobs: &[ListedJob],
    filter: &JobFilter,
    skip: usize,
    limit: usize,
) -> Result<JobMatches, StoreError> {
    let total = all_jobs.iter().filter(|job| filter.retired || !job.retired).count();
    let matching: Vec<&ListedJob> =
        all_jobs.iter().filter(|job| filter.matches_listed(job)).collect();
    let page: Vec<&ListedJob> = matching.iter().copied().skip(skip).take(limit).collect();
    let jobs = with_statuses(view, &page).await?.into_iter();
    Ok(JobMatches {
        jobs: jobs.map(|(status, _)| status).collect(),
        matching: matching.len(),
        total,
    })
}

/// Loads the status and the stored row of each listed job.
///
/// # Errors
/// From the store.
pub async fn with_statuses(
    view: &View,
    selected: &[&ListedJob],
) -> Result<Vec<(JobStatus, StoredJob)>, StoreError> {
    let mut jobs = Vec::new();
    for listed in selected {
        jobs.push(view.store().job(&listed.id).await?.map(StoredJob::new));
    }
    let positions = QueuePositions::load(view).await?;
    let status = |job: &StoredJob, listed: &ListedJob| {
        positions.status_with_topic(job, listed.topic.clone(), listed.project.clone())
    };
    Ok(jobs
        .into_iter()
        .zip(selected)
        .filter_map(|(job, listed)| job.map(|job| (status(&job, listed), job)))
        .collect())
}

/// Formats a job for `job list`: its submission time, state, topic and, unless it is done, the reason for its state.
pub fn format_entry(job: &JobStatus) -> String {
    // The first 16 characters of the RFC 3339 timestamp are the date, hour and minute.
    let minute = job.submitted_at.get(..16).unwrap_or_default().replace('T', " ");
    let mut out = format!("{minute:<16}  {}", job.to_line());
    for text in [&job.dataset, &job.submitter] {
        out += &format!("  {text}");
    }
    if let Some(project) = &job.project {
        out += &format!("  project {project}");
    }
    let why = if job.state == JobState::Done { "" } else { job.reason.as_str() };
    let jobs_ahead = if job.before.is_empty() {
        String::new()
    } else {
        format!("jobs ahead: {}", job.before.join(", "))
    };
    for text in [job.purpose.as_str(), why, &jobs_ahead].into_iter().filter(|text| !text.is_empty())
    {
        out += &format!("\n{:18}{text}", "");
    }
    out
}

#[cfg(test)]
mod tests {
    use tributary_store::{Commit, Store};

    use tributary_job::JobSpec;

    use super::*;

    const TOY: &str = include_str!("../../../../simulations/scenarios/toy-job.toml");

    async fn ids(store: &Store, filter: &JobFilter) -> Vec<String> {
        let view = View::unrestricted(store);
        let found =
            find(&view, &list_jobs(&view).await.unwrap(), filter, 0, usize::MAX).await.unwrap();
        assert!(
            found.jobs.iter().all(|job| filter.matches(job)),
            "the filter must agree on summaries and statuses"
        );
        found.jobs.into_iter().map(|job| job.id).collect()
    }

    #[tokio::test]
    async fn a_job_is_found_by_dataset_state_submitter_and_words() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        let mut spec = JobSpec::from_toml(TOY).unwrap();
        spec.description = "Who comes back within 30 days?".to_owned();
        spec.dataset = "stays".to_owned();
        let stays = toml::to_string(&spec).unwrap();
        store.admit_person("researcher/ada", 1).await.unwrap();
        for (id, text, submitter, at) in [
            ("toy-1", TOY, "researcher/ada", 1_800_000_000),
            ("toy-2", &stays, "researcher/ada", 1_800_000_060),
            ("toy-3", &stays, "operator/bob", 1_800_086_400),
            ("toy-4", "a job file that this version cannot parse", "local", 1_800_086_400),
        ] {
            store.submit(id, "toy", text, submitter, at, None).await.unwrap();
        }
        let finished = Some((JobState::Done, "all rounds are certified".to_owned()));
        store.commit("toy-3", &Commit { state: finished, ..Commit::default() }).await.unwrap();
        let no_filter = JobFilter::default;
        assert_eq!(ids(&store, &no_filter()).await, ["toy-4", "toy-3", "toy-2", "toy-1"]);
        for (filter, expected) in [
            (JobFilter { dataset: "stays".into(), ..no_filter() }, &["toy-3", "toy-2"][..]),
            (JobFilter { state: "Done".into(), ..no_filter() }, &["toy-3"]),
            (JobFilter { state: "open".into(), ..no_filter() }, &["toy-4", "toy-2", "toy-1"]),
            (JobFilter { by: "ada".into(), ..no_filter() }, &["toy-2", "toy-1"]),
            (JobFilter { by: "researcher/bob".into(), ..no_filter() }, &[]),
            (JobFilter { words: "DAYS back".into(), ..no_filter() }, &["toy-3", "toy-2"]),
            (JobFilter { words: "back ada".into(), ..no_filter() }, &["toy-2"]),
        ] {
            assert_eq!(ids(&store, &filter).await, expected, "{filter:?}");
        }
        let view = View::unrestricted(&store);
        let second_page =
            find(&view, &list_jobs(&view).await.unwrap(), &no_filter(), 1, 1).await.unwrap();
        assert_eq!((second_page.jobs.len(), second_page.matching, second_page.total), (1, 4, 4));
        let text = format_entry(&second_page.jobs[0]);
        assert!(
            text.starts_with("2027-01-16 08:00  toy-3  toy  done  stays  operator/bob\n"),
            "{text}"
        );
        assert!(text.ends_with("\n                  Who comes back within 30 days?"), "{text}");

        // Revocation adds a suffix to the stored submitter, but the user's jobs are still found by the plain name.
        store.revoke("researcher/ada", None, 1_800_090_000).await.unwrap();
        assert_eq!(
            ids(&store, &JobFilter { by: "ada".into(), ..no_filter() }).await,
            ["toy-2", "toy-1"]
        );
        assert!(store.retire("toy-3", 5).await.unwrap());
        assert!(ids(&store, &JobFilter { state: "done".into(), ..no_filter() }).await.is_empty());
        let with_retired = JobFilter { state: "done".into(), retired: true, ..no_filter() };
        assert_eq!(ids(&store, &with_retired).await, ["toy-3"]);
    }
}
