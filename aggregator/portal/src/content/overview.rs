//! The data of a user's home page: open and finished jobs, studies and datasets. Researchers get their own jobs and
//! studies; operators and auditors get all that they may list.
//!
//! This module reads the same sources as the other pages, and formats nothing.

use std::cmp::Reverse;

use tributary_control_plane::catalogue::{self, Entry};
use tributary_control_plane::error::OperationError;
use tributary_control_plane::identity::agencies;
use tributary_control_plane::jobs::job_list::{self, JobFilter, JobMatches};
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::models::releases;
use tributary_control_plane::projects::{self, ProjectStatus};
use tributary_control_plane::studies::{self, StudyStatus};
use tributary_model_files::release_list::Release;
use tributary_store::{JobState, Store, StoredWithdrawal};
use tributary_transport::{Member, Role};
use tributary_wire::control::AgencyReport;

use super::charts;
use crate::request::visitor::Visitor;

/// Maximum number of jobs shown per state.
const MAX_JOBS_PER_STATE: usize = 6;

/// The data of one user's home page.
#[derive(Debug)]
pub struct Overview {
    /// The researcher whose own jobs and studies are listed. `None` if those of all users are listed.
    pub owner: Option<String>,
    /// The running jobs.
    pub running: JobMatches,
    /// The waiting jobs.
    pub waiting: JobMatches,
    /// The number of other users' waiting or running jobs that are not listed.
    pub other_open_jobs: usize,
    /// The most recently submitted jobs that are done or have failed.
    pub finished: Vec<(JobStatus, Product)>,
    /// Studies, the newest first.
    pub studies: Vec<StudyStatus>,
    /// The projects that have not ended and of which the user is a member. Operators get all projects that have not
    /// ended.
    pub projects: Vec<ProjectStatus>,
    /// The datasets in the catalogue.
    pub datasets: Vec<Entry>,
    /// For operators: agencies that are not revoked, and whether each is connected.
    pub agencies: Option<Vec<(AgencyReport, bool)>>,
    /// Datasets that were withdrawn.
    pub withdrawals: Vec<StoredWithdrawal>,
}

/// What an ended job has produced, or would have.
#[derive(Debug)]
pub enum Product {
    /// The answer to the query with this short title.
    Answer(String),
    /// The scores of an existing model.
    Evaluation,
    /// A model, with its release if it has one.
    Model(Option<Box<Release>>),
}

impl Overview {
    /// Loads the current overview for a visitor.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    pub async fn load(visitor: &Visitor) -> Result<Self, OperationError> {
        let view = &visitor.view();
        let has_role =
            |role| matches!(visitor.member(), Some(Member::Person(held, _)) if *held == role);
        let owner = visitor.member().filter(|_| has_role(Role::Researcher)).map(Member::to_string);
        let is_selected = |submitter: &str| owner.is_none() || visitor.owns(submitter);
        let by = owner.clone().unwrap_or_default();
        let all = job_list::list_jobs(view).await?;
        let jobs_matching = |state: &str, by: &str| {
            let (state, by) = (state.to_owned(), by.to_owned());
            let filter = JobFilter { state, by, ..JobFilter::default() };
            all.iter().filter(|job| filter.matches_listed(job)).collect::<Vec<_>>()
        };
        let [running_jobs, waiting_jobs, done, failed] =
            ["running", "waiting", "done", "failed"].map(|state| jobs_matching(state, &by));
        let mut ended = [done, failed].concat();
        // The filter matches by name, so exclude the jobs of a different person who had the visitor's name earlier.
        ended.retain(|job| is_selected(&job.submitter));
        ended.sort_by_key(|job| Reverse(job.submitted_at));
        let shown = [&running_jobs, &waiting_jobs, &ended]
            .map(|subset| subset.get(..MAX_JOBS_PER_STATE).unwrap_or(subset))
            .concat();
        let [mut running, mut waiting] = [running_jobs.len(), waiting_jobs.len()]
            .map(|matching| JobMatches { jobs: Vec::new(), matching, total: all.len() });
        let others =
            jobs_matching("open", "").len().saturating_sub(running.matching + waiting.matching);
        let releases = Box::pin(releases::list(view, None, "")).await?;
        let mut finished = Vec::new();
        for (status, job) in job_list::with_statuses(view, &shown).await? {
            match status.state {
                JobState::Training => running.jobs.push(status),
                JobState::Waiting => waiting.jobs.push(status),
                JobState::Done | JobState::Failed => {
                    let spec = job.spec().ok();
                    let product = if let Some(query) = spec.and_then(|spec| spec.query.as_ref()) {
                        Product::Answer(charts::title(query))
                    } else if spec.is_some_and(|spec| spec.only_evaluates()) {
                        Product::Evaluation
                    } else {
                        Product::Model(
                            releases
                                .iter()
                                .find(|release| release.job == job.id)
                                .cloned()
                                .map(Box::new),
                        )
                    };
                    finished.push((status, product));
                }
            }
        }
        let mut studies = studies::all(view).await?;
        studies.retain(|study| is_selected(&study.submitter));
        let mut projects = projects::all(view).await?;
        projects
            .retain(|project| !project.is_over && (project.is_member || has_role(Role::Operator)));
        let datasets = catalogue::all(view).await?;
        let agencies =
            if has_role(Role::Operator) { Some(agencies(view.store()).await?) } else { None };
        let withdrawals = view.withdrawals().await?;
        Ok(Self {
            owner,
            running,
            waiting,
            other_open_jobs: others,
            finished,
            studies,
            projects,
            datasets,
            agencies,
            withdrawals,
        })
    }
}

async fn agencies(store: &Store) -> Result<Vec<(AgencyReport, bool)>, OperationError> {
    let connected = store.connected().await?;
    let all = agencies::all(store).await?.into_iter().filter(|report| !report.revoked);
    let with_session = |report: AgencyReport| {
        let is_connected = connected.iter().any(|one| one.agency == report.agency.as_str());
        (report, is_connected)
    };
    Ok(all.map(with_session).collect())
}
