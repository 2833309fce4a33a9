//! What somebody sees of the aggregator's state: the walls between projects.
//!
//! Whatever finds or lists jobs, studies, datasets or projects for people takes a [`View`] and no store, and gets them from
//! here. What is hidden is left out as if it were not there, so that no error tells of it. Whoever has a job from a view
//! may read on in the store: its record, its sums, the jobs that it goes on from. Nothing is kept from one read to the next.

use std::collections::BTreeSet;

use tributary_job::catalogue::Study;
use tributary_store::{
    Job, ListedJob, Offered, Store, StoreError, StoredProject, StoredStudy, StoredWithdrawal,
};
use tributary_transport::{Member, Role};

use crate::jobs::StoredJob;
use crate::project_file::{GROUP, Project};

/// Who submits on the aggregator's own machine.
pub const LOCAL: &str = "local";

/// What stands in a text in the place of a job that its reader does not see.
const ANOTHER: &str = "(of a project)";

/// The state as somebody sees it.
#[derive(Clone)]
pub struct View {
    store: Store,
    viewer: Viewer,
}

#[derive(Clone)]
enum Viewer {
    /// The service, or somebody on its machine.
    Local,
    Member(Member),
    /// Somebody who has not signed in.
    Nobody,
}

/// Which projects somebody sees at one moment.
struct Sight {
    sees_all: bool,
    /// Those that they are a member of.
    own: BTreeSet<String>,
    projects: Vec<StoredProject>,
}

/// Which jobs somebody sees. Read after the jobs that it is asked about: it knows all that were there by then.
#[derive(Debug, Default)]
pub struct JobWalls {
    hidden: BTreeSet<String>,
}

/// Datasets that somebody does not see, by the projects that are not closed.
#[derive(Debug, Default)]
pub struct HiddenDatasets {
    seen: Vec<Project>,
    /// Those of the others that hide their datasets.
    hiding: Vec<Project>,
}

impl View {
    /// Everything: for the service itself, and for whoever is on its machine.
    pub fn whole(store: &Store) -> Self {
        Self { store: store.clone(), viewer: Viewer::Local }
    }

    /// That of a member; without one, what belongs to no project.
    pub fn of(store: &Store, member: Option<&Member>) -> Self {
        Self {
            store: store.clone(),
            viewer: member.cloned().map_or(Viewer::Nobody, Viewer::Member),
        }
    }

    /// That of somebody who calls the service: without a member they are on its machine.
    pub(crate) fn of_caller(store: &Store, member: Option<&Member>) -> Self {
        member.map_or_else(|| Self::whole(store), |member| Self::of(store, Some(member)))
    }

    /// That of somebody by the name under which their jobs and studies are kept.
    pub(crate) fn of_submitter(store: &Store, submitter: &str) -> Self {
        match submitter {
            LOCAL => Self::whole(store),
            member => Self::of(store, member.parse().ok().as_ref()),
        }
    }

    /// The store, for what no wall goes through, and for what belongs to a job from this view.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// One job.
    pub(crate) async fn job(&self, id: &str) -> Result<Option<StoredJob>, StoreError> {
        let Some(mut job) = self.store.job(id).await? else { return Ok(None) };
        if !self.sees_all()
            && let Some(project) = self.store.project_of(id).await?
            && !self.sight().await?.sees(&project)
        {
            return Ok(None);
        }
        // Errors repeat why a job has not begun.
        if job.manifest.is_none() {
            job.reason = self.job_walls().await?.told(&job.reason);
        }
        Ok(Some(StoredJob::new(job)))
    }

    /// All jobs, the oldest first.
    pub(crate) async fn jobs(&self) -> Result<Vec<StoredJob>, StoreError> {
        self.seen(self.store.jobs().await?).await
    }

    /// Those whose specifications have this text in them.
    pub async fn jobs_with(&self, text: &str) -> Result<Vec<StoredJob>, StoreError> {
        self.seen(self.store.jobs_with(text).await?).await
    }

    /// All jobs as lists have them, the newest first.
    pub(crate) async fn listed(&self) -> Result<Vec<ListedJob>, StoreError> {
        let (mut all, sight) = (self.store.listed().await?, self.sight().await?);
        all.retain(|job| job.project.as_ref().is_none_or(|project| sight.sees(project)));
        Ok(all)
    }

    /// Which jobs are seen.
    pub(crate) async fn job_walls(&self) -> Result<JobWalls, StoreError> {
        if self.sees_all() {
            return Ok(JobWalls::default());
        }
        let (mut jobs, sight) = (self.store.project_jobs().await?, self.sight().await?);
        jobs.retain(|_, project| !sight.sees(project));
        Ok(JobWalls { hidden: jobs.into_keys().collect() })
    }

    /// All studies, the newest first; charters of projects are none.
    pub(crate) async fn studies(&self) -> Result<Vec<StoredStudy>, StoreError> {
        let (mut all, sight) = (self.store.studies().await?, self.sight().await?);
        all.retain(|stored| match Study::from_canonical(&stored.text) {
            Ok(study) => !study.charter && study.project.is_none_or(|project| sight.sees(&project)),
            Err(_) => sight.sees_all,
        });
        Ok(all)
    }

    /// The datasets on offer, but for those that a project hides.
    pub(crate) async fn offered(&self) -> Result<Vec<Offered>, StoreError> {
        let (mut all, hidden) = (self.store.offered().await?, self.hidden_datasets().await?);
        all.retain(|offer| !hidden.has(&offer.agency, &offer.dataset));
        Ok(all)
    }

    /// The datasets that were withdrawn, but for those that a project hides.
    pub async fn withdrawals(&self) -> Result<Vec<StoredWithdrawal>, StoreError> {
        let (mut all, hidden) = (self.store.withdrawals().await?, self.hidden_datasets().await?);
        all.retain(|gone| !hidden.has(&gone.agency, &gone.dataset));
        Ok(all)
    }

    /// Which datasets are not seen.
    pub(crate) async fn hidden_datasets(&self) -> Result<HiddenDatasets, StoreError> {
        let (sight, mut found) = (self.sight().await?, HiddenDatasets::default());
        for stored in sight.projects.iter().filter(|stored| stored.closed_at.is_none()) {
            let project = Project::of(stored)?;
            if sight.sees(&stored.name) {
                found.seen.push(project);
            } else if project.hide_datasets {
                found.hiding.push(project);
            }
        }
        Ok(found)
    }

    /// All projects by name, each with whether the viewer is a member.
    pub(crate) async fn projects(&self) -> Result<Vec<(StoredProject, bool)>, StoreError> {
        let Sight { sees_all, own, projects } = self.sight().await?;
        let all = projects.into_iter().map(|project| {
            let is_member = own.contains(&project.name);
            (project, is_member)
        });
        Ok(all.filter(|(_, is_member)| sees_all || *is_member).collect())
    }

    /// The projects that the viewer does not see, closed ones included.
    pub(crate) async fn unseen_projects(&self) -> Result<Vec<Project>, StoreError> {
        let sight = self.sight().await?;
        sight.projects.iter().filter(|stored| !sight.sees(&stored.name)).map(Project::of).collect()
    }

    /// Whether the viewer has not signed in.
    pub(crate) fn is_anonymous(&self) -> bool {
        matches!(self.viewer, Viewer::Nobody)
    }

    async fn seen(&self, mut all: Vec<Job>) -> Result<Vec<StoredJob>, StoreError> {
        let walls = self.job_walls().await?;
        all.retain(|job| walls.shows(&job.id));
        Ok(all.into_iter().map(StoredJob::new).collect())
    }

    fn sees_all(&self) -> bool {
        // The database is the operators', and an audit with blind spots is none.
        matches!(
            self.viewer,
            Viewer::Local | Viewer::Member(Member::Person(Role::Operator | Role::Auditor, _))
        )
    }

    async fn sight(&self) -> Result<Sight, StoreError> {
        let (projects, sees_all) = (self.store.projects().await?, self.sees_all());
        let mut names = Vec::new();
        if let Viewer::Member(member) = &self.viewer
            && !projects.is_empty()
        {
            let groups = self.store.groups_of(&member.to_string()).await?.into_iter();
            names.extend(groups.map(|group| format!("{GROUP}{group}")));
            names.push(member.to_string());
        }
        let is_own = |project: &&StoredProject| names.iter().any(|n| project.members.contains(n));
        let own = projects.iter().filter(is_own).map(|project| project.name.clone()).collect();
        Ok(Sight { sees_all, own, projects })
    }
}

impl Sight {
    fn sees(&self, project: &str) -> bool {
        self.sees_all || self.own.contains(project)
    }
}

impl HiddenDatasets {
    /// Whether this dataset of this agency is one of them. Whoever has it in an own project sees it.
    pub fn has(&self, agency: &str, dataset: &str) -> bool {
        let has = |project: &Project| project.has(agency, dataset);
        self.hiding.iter().any(has) && !self.seen.iter().any(has)
    }

    /// Whether no project hides anything from the viewer.
    pub fn is_empty(&self) -> bool {
        self.hiding.is_empty()
    }
}

impl JobWalls {
    /// Whether a job is seen.
    pub fn shows(&self, job: &str) -> bool {
        !self.hidden.contains(job)
    }

    /// A text of the service without the jobs that are not seen: it says which one runs first.
    pub fn told(&self, text: &str) -> String {
        let is_gap = |letter: char| !letter.is_ascii_alphanumeric() && letter != '-';
        let hidden = text.split(is_gap).filter(|word| !self.shows(word));
        hidden.fold(text.to_owned(), |text, job| text.replace(job, ANOTHER))
    }
}
