//! The data of a user's home page: open and finished jobs, studies and datasets. Researchers get their own jobs and
//! studies; operators and auditors get all that they may list.
//!
//! This module reads the same sources as the other pages, and formats nothing.

use std::cmp::Reverse;

use tributary_control_plane::catalogue::{self, Entry};
use tributary_control_plane::error::OperationError;
use tributary_control_plane::identity::agencies;
use tributary_control_plane::jobs::job_list::{self, Found, JobFilter};
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::projects::{self, ProjectStatus};
use tributary_control_plane::studies::{self, StudyStatus};
use tributary_store::{JobState, Store, StoredWithdrawal};
use tributary_transport::{Member, Role};
use tributary_wire::control::AgencyReport;

use super::charts;
use crate::request::visitor::Visitor;

/// Maximum number of jobs shown per state.
const SHOWN: usize = 6;

/// The data of one user's home page.
#[derive(Debug)]
pub struct Overview {
    /// The user to whom the jobs and studies are restricted, if any.
    pub of: Option<String>,
    /// Jobs that run.
    pub running: Found,
    /// Jobs that wait.
    pub waiting: Found,
    /// The number of other users' open jobs that are not listed.
    pub others: usize,
    /// The newest finished jobs, each with a short title if it is a query.
    pub over: Vec<(JobStatus, Option<String>)>,
    /// Studies, the newest first.
    pub studies: Vec<StudyStatus>,
    /// Open projects: the reader's own, and all for operators.
    pub projects: Vec<ProjectStatus>,
    /// Datasets on offer.
    pub datasets: Vec<Entry>,
    /// For operators: agencies that are not revoked, and whether each is connected.
    pub agencies: Option<Vec<(AgencyReport, bool)>>,
    /// Datasets that were withdrawn.
    pub withdrawals: Vec<StoredWithdrawal>,
}

impl Overview {
    /// Loads the current overview for a visitor.
    ///
    /// # Errors
    /// From the store.
    pub async fn of(visitor: &Visitor) -> Result<Self, OperationError> {
        let view = &visitor.view();
        let has = |role| matches!(visitor.member(), Some(Member::Person(own, _)) if *own == role);
        let of = visitor.member().filter(|_| has(Role::Researcher)).map(Member::to_string);
        let is_meant = |submitter: &str| of.is_none() || visitor.owns(submitter);
        let by = of.clone().unwrap_or_default();
        let all = job_list::listed(view).await?;
        let fitting = |state: &str, by: &str| {
            let (state, by) = (state.to_owned(), by.to_owned());
            let filter = JobFilter { state, by, ..JobFilter::default() };
            all.iter().filter(|job| filter.fits_listed(job)).collect::<Vec<_>>()
        };
        let [runs, waits, done, failed] =
            ["running", "waiting", "done", "failed"].map(|state| fitting(state, &by));
        let mut ended = [done, failed].concat();
        // Exclude the jobs of an earlier user with the same name.
        ended.retain(|job| is_meant(&job.submitter));
        ended.sort_by_key(|job| Reverse(job.submitted_at));
        let shown = [&runs, &waits, &ended].map(|some| some.get(..SHOWN).unwrap_or(some)).concat();
        let [mut running, mut waiting] =
            [runs.len(), waits.len()].map(|fit| Found { jobs: Vec::new(), fit, there: all.len() });
        let others = fitting("open", "").len().saturating_sub(running.fit + waiting.fit);
        let mut over = Vec::new();
        for (status, job) in job_list::with_statuses(view, &shown).await? {
            match status.state {
                JobState::Training => running.jobs.push(status),
                JobState::Waiting => waiting.jobs.push(status),
                JobState::Done | JobState::Failed => {
                    let query = job.spec().ok().and_then(|spec| spec.query.as_ref());
                    over.push((status, query.map(charts::title)));
                }
            }
        }
        let mut studies = studies::all(view).await?;
        studies.retain(|study| is_meant(&study.submitter));
        let mut projects = projects::all(view).await?;
        projects.retain(|project| !project.is_over && (project.is_member || has(Role::Operator)));
        let datasets = catalogue::all(view).await?;
        let agencies = if has(Role::Operator) { Some(agencies(view.store()).await?) } else { None };
        let withdrawals = view.withdrawals().await?;
        Ok(Self {
            of,
            running,
            waiting,
            others,
            over,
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
        let is_there = connected.iter().any(|one| one.agency == report.agency.as_str());
        (report, is_there)
    };
    Ok(all.map(with_session).collect())
}
