//! Project isolation: the part of the aggregator's state that a user may see.
//!
//! Code that finds or lists jobs, studies, datasets or projects for users reads them through a [`View`], never from the
//! store directly. Hidden items are treated as nonexistent, so that errors do not reveal them. Code that has obtained a
//! job from a view may read that job's log and sums, and the earlier jobs that it continues, from the store. Nothing is
//! cached between reads.

pub(crate) mod stored_job;

use std::collections::BTreeSet;

use tributary_catalogue::Study;
use tributary_store::{
    Job, ListedJob, OfferedDataset, Store, StoreError, StoredProject, StoredStudy,
    StoredWithdrawal, Topic,
};
use tributary_transport::{Member, Role};

use self::stored_job::StoredJob;
use crate::project_file::{GROUP_PREFIX, Project};

/// The submitter name for commands on the aggregator's own machine.
pub const LOCAL: &str = "local";

/// The placeholder for a hidden job's identifier in a message.
const HIDDEN_JOB: &str = "(name hidden)";

/// The aggregator's state, filtered for one viewer.
#[derive(Clone)]
pub struct View {
    store: Store,
    viewer: Viewer,
}

#[derive(Clone)]
enum Viewer {
    /// The aggregator service, or a user on the aggregator's machine.
    Local,
    Member(Member),
    /// A portal user who has not signed in.
    Anonymous,
}

/// A snapshot of the projects that a viewer may see.
struct ProjectVisibility {
    sees_all: bool,
    /// The projects of which the viewer is a member.
    member_projects: BTreeSet<String>,
    projects: Vec<StoredProject>,
}

/// Decides whether a viewer may have the results of a job, and may read what a job or a study is for.
#[derive(Debug, Clone, Default)]
pub struct Audience {
    /// Whether the viewer is an operator or an auditor, who oversee the federation.
    oversees: bool,
    /// The viewer's name as a submitter.
    name: Option<String>,
}

impl Audience {
    /// Whether the viewer may read work that [`View`] has returned. A view has only the projects of which a researcher
    /// is a member, and a project's members share their work.
    pub fn includes(&self, submitter: &str, project: Option<&str>) -> bool {
        self.oversees || project.is_some() || self.name.as_deref() == Some(submitter)
    }
}

/// The jobs hidden from a viewer. Load the jobs to be filtered first and this set afterwards, because a job that is
/// submitted after the set is loaded counts as visible.
#[derive(Debug, Default)]
pub struct JobVisibility {
    hidden: BTreeSet<String>,
}

/// The datasets that projects hide from a viewer. A closed project hides none.
#[derive(Debug, Default)]
pub struct HiddenDatasets {
    visible_projects: Vec<Project>,
    /// The projects that the viewer cannot see and that hide their datasets.
    hiding_projects: Vec<Project>,
}

impl View {
    /// Creates an unrestricted view, for the service itself and for users on its machine.
    pub fn unrestricted(store: &Store) -> Self {
        Self { store: store.clone(), viewer: Viewer::Local }
    }

    /// Creates the view of a federation member. If `member` is `None`, the viewer is anonymous, and only items outside
    /// all projects are visible.
    pub fn for_member(store: &Store, member: Option<&Member>) -> Self {
        Self {
            store: store.clone(),
            viewer: member.cloned().map_or(Viewer::Anonymous, Viewer::Member),
        }
    }

    /// Creates the view of an API caller. `member` is `None` for a caller on the aggregator's own machine, who sees
    /// everything.
    pub(crate) fn for_caller(store: &Store, member: Option<&Member>) -> Self {
        member.map_or_else(
            || Self::unrestricted(store),
            |member| Self::for_member(store, Some(member)),
        )
    }

    /// Creates a user's view from the submitter name that is stored with jobs and studies.
    pub(crate) fn for_submitter(store: &Store, submitter: &str) -> Self {
        match submitter {
            LOCAL => Self::unrestricted(store),
            member => Self::for_member(store, member.parse().ok().as_ref()),
        }
    }

    /// Returns the store, for data outside project isolation and for the details of a job obtained from this view.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the rule for the viewer's access to results and purposes.
    pub fn audience(&self) -> Audience {
        let name = match &self.viewer {
            Viewer::Member(member) => Some(member.to_string()),
            Viewer::Local | Viewer::Anonymous => None,
        };
        Audience { oversees: self.sees_all(), name }
    }

    /// Returns a job if it exists and is visible.
    pub(crate) async fn job(&self, id: &str) -> Result<Option<StoredJob>, StoreError> {
        let Some(mut job) = self.store.job(id).await? else { return Ok(None) };
        if !self.sees_all()
            && let Some(project) = self.store.project_of(id).await?
            && !self.project_visibility().await?.sees(&project)
        {
            return Ok(None);
        }
        // Redact the reason why the job is waiting: error messages quote it, and it may name a hidden job.
        if job.manifest.is_none() {
            job.reason = self.job_visibility().await?.redact(&job.reason);
        }
        Ok(Some(StoredJob::new(job)))
    }

    /// Returns all visible jobs, oldest first.
    pub(crate) async fn jobs(&self) -> Result<Vec<StoredJob>, StoreError> {
        self.filter_visible_jobs(self.store.jobs().await?).await
    }

    /// Returns the visible jobs whose specifications contain `text`.
    pub async fn jobs_containing(&self, text: &str) -> Result<Vec<StoredJob>, StoreError> {
        self.filter_visible_jobs(self.store.search_jobs(text).await?).await
    }

    /// Returns summaries of all visible jobs, newest first. Only those in the viewer's [`Audience`] have a purpose.
    pub(crate) async fn job_summaries(&self) -> Result<Vec<ListedJob>, StoreError> {
        let (mut jobs, visibility) =
            (self.store.list_jobs().await?, self.project_visibility().await?);
        jobs.retain(|job| job.project.as_ref().is_none_or(|project| visibility.sees(project)));
        let audience = self.audience();
        for job in &mut jobs {
            if !audience.includes(&job.submitter, job.project.as_deref()) {
                job.topic =
                    Topic { dataset: std::mem::take(&mut job.topic.dataset), ..Topic::default() };
            }
        }
        Ok(jobs)
    }

    /// Loads the set of jobs hidden from the viewer.
    pub(crate) async fn job_visibility(&self) -> Result<JobVisibility, StoreError> {
        if self.sees_all() {
            return Ok(JobVisibility::default());
        }
        let (mut jobs, visibility) =
            (self.store.project_jobs().await?, self.project_visibility().await?);
        jobs.retain(|_, project| !visibility.sees(project));
        Ok(JobVisibility { hidden: jobs.into_keys().collect() })
    }

    /// Returns the studies in the viewer's [`Audience`], newest first, without project charters.
    pub(crate) async fn studies(&self) -> Result<Vec<StoredStudy>, StoreError> {
        let (mut all, visibility) = (self.store.studies().await?, self.project_visibility().await?);
        let audience = self.audience();
        all.retain(|stored| match Study::from_canonical(&stored.text) {
            Ok(study) => {
                !study.charter
                    && audience.includes(&stored.submitter, study.project.as_deref())
                    && study.project.is_none_or(|project| visibility.sees(&project))
            }
            Err(_) => visibility.sees_all,
        });
        Ok(all)
    }

    /// Returns the datasets that agencies offer for jobs, except those that a project hides from the viewer.
    pub(crate) async fn offered_datasets(&self) -> Result<Vec<OfferedDataset>, StoreError> {
        let (mut offers, hidden) =
            (self.store.offered_datasets().await?, self.hidden_datasets().await?);
        offers.retain(|offer| !hidden.contains(&offer.agency, &offer.dataset));
        Ok(offers)
    }

    /// Returns the withdrawn datasets, except those that a project hides.
    pub async fn withdrawals(&self) -> Result<Vec<StoredWithdrawal>, StoreError> {
        let (mut all, hidden) = (self.store.withdrawals().await?, self.hidden_datasets().await?);
        all.retain(|withdrawal| !hidden.contains(&withdrawal.agency, &withdrawal.dataset));
        Ok(all)
    }

    /// Loads the datasets hidden from the viewer.
    pub(crate) async fn hidden_datasets(&self) -> Result<HiddenDatasets, StoreError> {
        let (visibility, mut hidden) =
            (self.project_visibility().await?, HiddenDatasets::default());
        for stored in visibility.projects.iter().filter(|stored| stored.closed_at.is_none()) {
            let project = Project::from_stored(stored)?;
            if visibility.sees(&stored.name) {
                hidden.visible_projects.push(project);
            } else if project.hide_datasets {
                hidden.hiding_projects.push(project);
            }
        }
        Ok(hidden)
    }

    /// Returns the visible projects, ordered by name, each with whether the viewer is a member.
    pub(crate) async fn projects(&self) -> Result<Vec<(StoredProject, bool)>, StoreError> {
        let ProjectVisibility { sees_all, member_projects, projects } =
            self.project_visibility().await?;
        let with_membership = projects.into_iter().map(|project| {
            let is_member = member_projects.contains(&project.name);
            (project, is_member)
        });
        Ok(with_membership.filter(|(_, is_member)| sees_all || *is_member).collect())
    }

    /// The projects that the viewer does not see, closed ones included.
    pub(crate) async fn unseen_projects(&self) -> Result<Vec<Project>, StoreError> {
        let visibility = self.project_visibility().await?;
        visibility
            .projects
            .iter()
            .filter(|stored| !visibility.sees(&stored.name))
            .map(Project::from_stored)
            .collect()
    }

    /// Whether the viewer sees what belongs to this project, or to none.
    pub(crate) async fn sees_project(&self, project: Option<&str>) -> Result<bool, StoreError> {
        let Some(project) = project else { return Ok(true) };
        Ok(self.project_visibility().await?.sees(project))
    }

    /// Whether the viewer has not signed in.
    pub(crate) fn is_anonymous(&self) -> bool {
        matches!(self.viewer, Viewer::Anonymous)
    }

    async fn filter_visible_jobs(&self, mut jobs: Vec<Job>) -> Result<Vec<StoredJob>, StoreError> {
        let visibility = self.job_visibility().await?;
        jobs.retain(|job| visibility.is_visible(&job.id));
        Ok(jobs.into_iter().map(StoredJob::new).collect())
    }

    fn sees_all(&self) -> bool {
        // Operators control the database anyway, and auditors need a complete view.
        matches!(
            self.viewer,
            Viewer::Local | Viewer::Member(Member::Person(Role::Operator | Role::Auditor, _))
        )
    }

    async fn project_visibility(&self) -> Result<ProjectVisibility, StoreError> {
        let (projects, sees_all) = (self.store.projects().await?, self.sees_all());
        let mut viewer_names = Vec::new();
        if let Viewer::Member(member) = &self.viewer
            && !projects.is_empty()
        {
            let groups = self.store.groups_of(&member.to_string()).await?.into_iter();
            viewer_names.extend(groups.map(|group| format!("{GROUP_PREFIX}{group}")));
            viewer_names.push(member.to_string());
        }
        let has_viewer_as_member =
            |project: &&StoredProject| viewer_names.iter().any(|n| project.members.contains(n));
        let member_projects = projects
            .iter()
            .filter(has_viewer_as_member)
            .map(|project| project.name.clone())
            .collect();
        Ok(ProjectVisibility { sees_all, member_projects, projects })
    }
}

impl ProjectVisibility {
    fn sees(&self, project: &str) -> bool {
        self.sees_all || self.member_projects.contains(project)
    }
}

impl HiddenDatasets {
    /// Whether an agency's dataset is hidden. A dataset in one of the viewer's own projects is always visible.
    pub fn contains(&self, agency: &str, dataset: &str) -> bool {
        let covers_dataset = |project: &Project| project.covers(agency, dataset);
        self.hiding_projects.iter().any(covers_dataset)
            && !self.visible_projects.iter().any(covers_dataset)
    }

    /// Whether no project hides anything from the viewer.
    pub fn is_empty(&self) -> bool {
        self.hiding_projects.is_empty()
    }
}

impl JobVisibility {
    /// Whether a job is visible.
    pub fn is_visible(&self, job: &str) -> bool {
        !self.hidden.contains(job)
    }

    /// Replaces the identifiers of hidden jobs in a message of the aggregator. For example, the reason why a job is
    /// waiting names the job ahead of it.
    pub fn redact(&self, text: &str) -> String {
        let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && letter != '-';
        let hidden = text.split(is_separator).filter(|word| !self.is_visible(word));
        hidden.fold(text.to_owned(), |text, job| text.replace(job, HIDDEN_JOB))
    }
}
