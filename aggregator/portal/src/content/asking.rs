//! Runs a query from a form, through the same [`driver`] as `aggregator query`.

use serde::Deserialize;
use tokio::sync::Semaphore;
use tributary_control_plane::api::caller::own_only;
use tributary_control_plane::catalogue::Entry;
use tributary_control_plane::error::OperationError;
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::jobs::{arrange, job_names};
use tributary_control_plane::projects::{self, ProjectStatus};
use tributary_control_plane::query::driver::{
    self, JobSource, NextStep, QueryBackend, QueryError, QueryRequest, Reuse,
};
use tributary_control_plane::query::{
    Inquiry, Noise, USUAL_NOISE, UnreachableAccuracy, mixed_units, protects_persons,
};
use tributary_control_plane::studies::{self, StudyStatus};
use tributary_control_plane::submission;
use tributary_control_plane::view::View;
use tributary_job::query::Person;
use tributary_job::{JobSpec, Operation};
use tributary_sql::{Forecast, Question, Refusal};
use tributary_store::JobState;

use crate::request::trouble::{Trouble, Wrong};
use crate::request::visitor::Visitor;

/// Serialises submissions, so that after a double click the second request finds the first one's job.
static ONE: Semaphore = Semaphore::const_new(1);

/// The raw fields of the query form.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Typed {
    /// The SQL text.
    pub sql: String,
    /// The target accuracy of a count, in rows.
    pub within: String,
    /// The noise multiplier, as an alternative to `within`.
    pub noise: String,
    /// The column with the person identifier.
    pub person: String,
    /// The study's hash or a prefix of it, or [`ANY`] to select a covering study.
    pub study: String,
    /// The project in which it is asked, or `none`; empty for the visitor's one project that fits.
    pub project: String,
}

/// Stands for whichever of the visitor's studies covers the query, if one does.
pub const ANY: &str = "any";

/// The result of previewing a query.
pub enum Prepared {
    /// An identical query was submitted before.
    Known {
        /// The earlier job's identifier.
        job: String,
        /// Whether its answer is available already.
        is_done: bool,
    },
    /// The query is new and can be submitted.
    New(Box<New>),
}

/// A query that is ready to be submitted.
pub struct New {
    /// The query's job.
    pub spec: JobSpec,
    /// The expected privacy cost and accuracy.
    pub forecast: Forecast,
    /// Agencies that have the dataset and are not asked, each with the reason.
    pub without: Vec<String>,
    /// Notes on the query, and warnings about columns with mixed units.
    pub warnings: Vec<String>,
}

impl Typed {
    fn noise(&self) -> Result<Noise, Wrong> {
        // Unparsable input becomes NaN, which fails the range check.
        let number = |text: &str| text.parse().unwrap_or(f64::NAN);
        match (self.within.trim(), self.noise.trim()) {
            ("", "") => Ok(Noise::Multiplier(USUAL_NOISE)),
            ("", noise) => {
                Noise::multiplier(number(noise)).map_err(|problem| Wrong::new("noise", problem))
            }
            (rows, "") => {
                Noise::within(number(rows)).map_err(|problem| Wrong::new("within", problem))
            }
            _ => {
                Err(Wrong::new("noise", "it is derived from the accuracy in rows: fill in only one of them"))
            }
        }
    }
}

/// Returns the study in `own` that covers a query's dataset and columns. If several do, it returns the one with the
/// most approvals.
pub fn covering<'a>(
    own: &'a [StudyStatus],
    typed: &Typed,
    entries: &[Entry],
) -> Option<&'a StudyStatus> {
    let question = Question::parse(&typed.sql).ok()?;
    let covers = |status: &&StudyStatus| {
        let study = &status.study;
        if study.dataset != question.table() || !study.operations.iter().any(|kind| kind.answers())
        {
            return false;
        }
        if study.columns.is_empty() {
            return true;
        }
        let person = typed.person.trim();
        let column = (!person.is_empty()).then(|| Person { column: person.to_owned(), records: 1 });
        let noise = Noise::Multiplier(USUAL_NOISE);
        let inquiry = Inquiry::within(None, Some(status), &question, entries, column, noise);
        let job = inquiry.and_then(|inquiry| inquiry.job(&inquiry.there()));
        job.is_ok_and(|job| study.columns_beside(&job, Some(person)).is_empty())
    };
    own.iter().filter(covers).max_by_key(|status| status.approved().len())
}

/// Parses the form's query and selects its agencies.
///
/// # Errors
/// If a field is invalid, or from the store.
pub async fn inquire(
    visitor: &Visitor,
    typed: &Typed,
    entries: &[Entry],
) -> Result<Inquiry, Trouble> {
    let noise = typed.noise()?;
    let question = Question::parse(&typed.sql).map_err(|refusal| about_text(refusal.into()))?;
    let column = typed.person.trim();
    if column.is_empty() && protects_persons(question.table(), entries) {
        let problem = "agencies protect persons in this dataset, and not single rows: name the column that identifies each person";
        return Err(Wrong::new("person", problem).into());
    }
    let person = (!column.is_empty()).then(|| Person { column: column.to_owned(), records: 1 });
    let study = Some(typed.study.trim()).filter(|hash| !["", ANY].contains(hash));
    let project = Some(typed.project.trim()).filter(|name| !name.is_empty());
    let request = QueryRequest { question: &question, noise, person, study, project };
    driver::inquire(&mut Backend::new(visitor), request, entries).await
}

/// Finds an earlier identical query, or else forecasts the cost of a new one.
///
/// # Errors
/// If the query cannot run, or from the store.
pub async fn prepare(
    visitor: &Visitor,
    mut inquiry: Inquiry,
    entries: &[Entry],
    reuse: Reuse,
) -> Result<Prepared, Trouble> {
    let mut backend = Backend::new(visitor);
    let spec = match driver::next_step(&mut backend, &mut inquiry, reuse).await? {
        NextStep::Reuse(job) => {
            return Ok(Prepared::Known { is_done: job.source == JobSource::Stored, job: job.id });
        }
        NextStep::Submit(spec) => *spec,
    };
    backend.check_access(&spec).await?;
    let forecast = inquiry.forecast(&spec.agencies).map_err(about_text)?;
    let without = inquiry.reasons(&spec.agencies).collect();
    let remarks = inquiry.remarks.iter().cloned();
    let warnings = remarks.chain(mixed_units(&spec, entries)).collect();
    Ok(Prepared::New(Box::new(New { spec, forecast, without, warnings })))
}

/// Submits a query or reuses an earlier one, and returns the job's identifier.
///
/// # Errors
/// As [`prepare`], and if the user's queue quota is reached.
pub async fn ask(visitor: &Visitor, mut inquiry: Inquiry, reuse: Reuse) -> Result<String, Trouble> {
    // The semaphore is never closed, so this cannot fail.
    let _one = ONE.acquire().await;
    Ok(driver::ask(&mut Backend::new(visitor), &mut inquiry, reuse).await?.id)
}

/// The store as a visitor sees it.
struct Backend<'a> {
    visitor: &'a Visitor,
    view: View,
}

impl<'a> Backend<'a> {
    fn new(visitor: &'a Visitor) -> Self {
        Self { visitor, view: visitor.view() }
    }

    /// Runs submission's checks of project and study early, so that a form can show their errors beside its fields.
    async fn check_access(&self, spec: &JobSpec) -> Result<(), Trouble> {
        let who = self.visitor.person()?.0.to_string();
        let kinds: Vec<Operation> =
            Operation::ALL.into_iter().filter(|kind| kind.answers()).collect();
        projects::check_job(&self.view, spec).await?;
        studies::check_job(self.view.store(), spec, &kinds, &who).await.map_err(about_study)?;
        Ok(())
    }
}

impl QueryBackend for Backend<'_> {
    type Error = Trouble;

    async fn study(&mut self, hash: &str) -> Result<StudyStatus, Trouble> {
        studies::status(&self.view, hash).await.map_err(about_study)
    }

    async fn projects(&mut self) -> Result<Vec<ProjectStatus>, Trouble> {
        Ok(projects::all(&self.view).await?)
    }

    async fn jobs(&mut self) -> Result<Vec<JobStatus>, Trouble> {
        Ok(arrange::statuses(&self.view).await?)
    }

    async fn has_spec(&mut self, job: &str, spec: &JobSpec) -> Result<bool, Trouble> {
        Ok(job_names::job(&self.view, job).await?.spec().is_ok_and(|stored| stored == spec))
    }

    async fn submit(&mut self, inquiry: &Inquiry, spec: &JobSpec) -> Result<String, Trouble> {
        let (portal, (member, _)) = (&self.visitor.portal, self.visitor.person()?);
        let who = member.to_string();
        self.check_access(spec).await?;
        // A query without a valid plan is reported beside the field with its text.
        inquiry.forecast(&spec.agencies).map_err(about_text)?;
        if let Some(job) = under_way(&self.view, &spec.name, &who).await? {
            return Ok(job);
        }
        if own_only(member).is_some() {
            submission::check_room(&portal.store, &who).await?;
        }
        let done =
            submission::submit(&portal.store, spec, None, &who, &self.visitor.actor()?).await?;
        portal.submitted.notify_one();
        Ok(done.id)
    }
}

impl From<QueryError> for Trouble {
    fn from(error: QueryError) -> Self {
        match error {
            QueryError::Question(error) => about_text(error).into(),
            QueryError::Project(error) => about_project(error).into(),
        }
    }
}

/// Returns the user's waiting or running job with this name.
async fn under_way(view: &View, name: &str, who: &str) -> Result<Option<String>, OperationError> {
    let jobs = tributary_control_plane::jobs::job_list::listed(view).await?;
    let goes_on = |state| matches!(state, JobState::Waiting | JobState::Training);
    let mut own = jobs.into_iter().rev().filter(|job| job.name == name && job.submitter == who);
    Ok(own.find(|job| goes_on(job.state)).map(|job| job.id))
}

/// Attributes a query error to the SQL or accuracy field.
fn about_text(error: anyhow::Error) -> Wrong {
    match error.downcast::<Refusal>() {
        Ok(refusal) => {
            let at = (refusal.line > 0).then_some((refusal.line, refusal.column));
            Wrong { at, ..Wrong::new("sql", refusal.to_string()) }
        }
        Err(error) => match error.downcast_ref::<UnreachableAccuracy>() {
            Some(accuracy) => Wrong::new("within", accuracy.problem()),
            None => Wrong::new("sql", error.to_string()),
        },
    }
}

/// Attributes an error to the project field.
fn about_project(error: OperationError) -> Wrong {
    match error {
        OperationError::InvalidField { field: "project", problem, .. } => {
            Wrong::new("project", problem)
        }
        other => Wrong::new("project", other.to_string()),
    }
}

/// Attributes an error to the study field, unless it comes from the store.
fn about_study(error: OperationError) -> Trouble {
    match error {
        OperationError::Store(_) => error.into(),
        other => Wrong::new("study", other.to_string()).into(),
    }
}
