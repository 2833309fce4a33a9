//! Runs a query from a form, through the same [`driver`] as `tributary query`.

use serde::Deserialize;
use tokio::sync::Semaphore;
use tributary_analysis_client::{RowLimitNeeded, SqlQuery};
use tributary_control_plane::api::caller::required_owner;
use tributary_control_plane::catalogue::Entry;
use tributary_control_plane::error::OperationError;
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::jobs::{job_names, queue};
use tributary_control_plane::planning::forecast::Spending;
use tributary_control_plane::planning::selection::AgencyChoice;
use tributary_control_plane::projects::{self, ProjectStatus};
use tributary_control_plane::query::driver::{
    self, JobSource, NextStep, QueryBackend, QueryError, QueryRequest, Reuse, is_same_query,
};
use tributary_control_plane::query::{
    DEFAULT_NOISE, Noise, PreparedQuery, UnreachableAccuracy, card_doubts, card_warnings,
    person_column, protects_persons,
};
use tributary_control_plane::studies::{self, StudyStatus};
use tributary_control_plane::submission::{self, Preview};
use tributary_control_plane::view::View;
use tributary_daemon::process::{CodedError, ErrorCode};
use tributary_job::JobSpec;
use tributary_job::period::{Period, PeriodError};
use tributary_job::query::{MAX_RECORDS_PER_PERSON, Person};
use tributary_messages::withheld;
use tributary_sql::{Forecast, ParsedQuery, Refusal};
use tributary_store::JobState;

use crate::request::error::{FieldError, PortalError, attribute_to_field};
use crate::request::visitor::Visitor;

/// Admits one submission at a time, so that after a double click the second request finds the first one's job.
static SUBMISSIONS: Semaphore = Semaphore::const_new(1);

/// The codes of the submission's notes that say why a query may wait or be refused.
const WAIT_CODES: [&str; 4] =
    ["possible_refusal", "outside_study", "column_unpublished", "project_not_joined"];

/// The raw fields of the query form.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct QueryForm {
    /// The dataset that the user has picked before writing a query.
    pub dataset: String,
    /// The SQL text.
    pub sql: String,
    /// The target accuracy: the desired half-width of a count's confidence interval, in rows.
    pub within: String,
    /// The noise multiplier, as an alternative to the target accuracy in `within`.
    pub noise: String,
    /// The column with the person identifier.
    pub person: String,
    /// The limit on the rows of a person. If empty, the dataset cards give it.
    pub records_per_person: String,
    /// The study's hash or a prefix of it, or [`ANY_STUDY`] to select a covering study.
    pub study: String,
    /// The name of the query's project, or the word `none` for no project. If empty, `choose_project` looks for the
    /// user's project that covers the dataset and agencies.
    pub project: String,
    /// The names of the agencies to ask, separated by commas. If empty, all are candidates.
    pub agencies: String,
    /// The periods to read, separated by commas. If empty, all open ones are read.
    pub periods: String,
}

/// The `study` value that selects whichever of the user's studies covers the query, if any.
pub const ANY_STUDY: &str = "any";

/// The result of previewing a query.
pub enum QueryPreview {
    /// An identical query was submitted before.
    AlreadySubmitted {
        /// The earlier job's identifier.
        job: String,
        /// Whether its answer is available already.
        is_done: bool,
    },
    /// The query is new and can be submitted.
    New(Box<NewQuery>),
}

/// A query that is ready to be submitted.
pub struct NewQuery {
    /// The query's job.
    pub spec: JobSpec,
    /// The expected privacy cost and accuracy.
    pub forecast: Forecast,
    /// Agencies that have the dataset but are not queried, each with the reason.
    pub omitted: Vec<String>,
    /// Notes on the query, and warnings about columns on which the agencies' cards disagree.
    pub warnings: Vec<String>,
    /// The epsilon that each agency reserves for the query, which allows for repeated attempts.
    pub reserved: Option<f64>,
    /// What the query's study has spent and has left.
    pub study_budget: Option<String>,
}

impl QueryForm {
    /// Reads the submitted fields. `agencies` occurs once per ticked box.
    pub fn from_fields(fields: &[(String, String)]) -> Self {
        let form = serde_json::from_value(fields.iter().cloned().collect()).unwrap_or_default();
        let agencies = fields.iter().filter(|(name, _)| name == "agencies");
        let agencies: Vec<&str> = agencies.map(|(_, agency)| agency.as_str()).collect();
        Self { agencies: agencies.join(","), ..form }
    }

    /// Returns the dataset that the query names, or else the one that the user has picked.
    pub fn dataset(&self) -> String {
        let named = ParsedQuery::parse(&self.sql).map(|parsed| parsed.table().to_owned());
        named.unwrap_or_else(|_| self.dataset.clone())
    }

    /// Returns the person column that the form names, or else the cards.
    fn person_column(&self, query: &SqlQuery, entries: &[Entry]) -> Option<String> {
        let named = Some(self.person.trim().to_owned()).filter(|name| !name.is_empty());
        named.or_else(|| person_column(query.parsed.table(), entries))
    }

    fn row_limit(&self) -> Result<Option<u32>, FieldError> {
        let Some(text) = Some(self.records_per_person.trim()).filter(|text| !text.is_empty())
        else {
            return Ok(None);
        };
        let limit = text.parse().ok().filter(|rows| (1..=MAX_RECORDS_PER_PERSON).contains(rows));
        let problem = format!("must be a whole number from 1 to {MAX_RECORDS_PER_PERSON}");
        limit.map(Some).ok_or_else(|| FieldError::new("records_per_person", problem))
    }

    fn noise(&self) -> Result<Noise, FieldError> {
        // Unparsable input becomes NaN, which fails the range check.
        let number = |text: &str| text.parse().unwrap_or(f64::NAN);
        match (self.within.trim(), self.noise.trim()) {
            ("", "") => Ok(Noise::Multiplier(DEFAULT_NOISE)),
            ("", noise) => Noise::multiplier(number(noise))
                .map_err(|problem| FieldError::new("noise", problem)),
            (rows, "") => {
                Noise::within(number(rows)).map_err(|problem| FieldError::new("within", problem))
            }
            _ => Err(FieldError::new(
                "noise",
                "the noise is derived from the accuracy in rows: fill in only one of the two fields",
            )),
        }
    }
}

/// Returns the study in `own`, the user's open studies, that covers a query's dataset and columns. If several do, it
/// returns the one with the most approvals.
pub fn covering_study<'a>(
    own: &'a [StudyStatus],
    form: &QueryForm,
    entries: &[Entry],
) -> Option<&'a StudyStatus> {
    let query = SqlQuery::parse(&form.sql, &[]).ok()?;
    let covers = |status: &&StudyStatus| {
        let study = &status.study;
        if !study.dataset.eq_ignore_ascii_case(query.parsed.table())
            || !study.operations.iter().any(|kind| kind.is_query())
        {
            return false;
        }
        if study.columns.is_empty() {
            return true;
        }
        // The limit on a person's rows does not change the columns that a query reads.
        let person = form.person_column(&query, entries).map(|column| Person::new(column, Some(1)));
        let noise = Noise::Multiplier(DEFAULT_NOISE);
        let prepared = PreparedQuery::new(None, Some(status), &query, entries, person, noise);
        let job = prepared.and_then(|prepared| prepared.job(&prepared.connected_agencies()));
        job.is_ok_and(|job| {
            study.uncovered_columns(&job, job.person_column().map(String::as_str)).is_empty()
        })
    };
    own.iter().filter(covers).max_by_key(|status| status.approved().len())
}

/// Parses the form's query and selects its agencies.
///
/// # Errors
/// If a field is invalid, or the store fails.
pub async fn prepare_query(
    visitor: &Visitor,
    form: &QueryForm,
    entries: &[Entry],
) -> Result<PreparedQuery, PortalError> {
    let noise = form.noise()?;
    let query = SqlQuery::parse(&form.sql, &[]).map_err(query_field_error)?;
    let column = form.person.trim();
    if column.is_empty() && protects_persons(query.parsed.table(), entries) {
        let problem = "the privacy unit of this dataset is a person, not a row: name the column that identifies each \
            person";
        return Err(FieldError::new("person", problem).into());
    }
    let limit = form.row_limit()?;
    let is_stated = !column.is_empty() || limit.is_some();
    let person = form.person_column(&query, entries).filter(|_| is_stated);
    let person = person.map(|column| Person::new(column, limit));
    let study = Some(form.study.trim()).filter(|hash| !["", ANY_STUDY].contains(hash));
    let project = Some(form.project.trim()).filter(|name| !name.is_empty());
    let agencies = parse_choice(&form.agencies, &form.periods)?;
    let request = QueryRequest { query: &query, noise, person, study, project, agencies };
    let prepared = driver::prepare_query(&mut Backend::new(visitor), &request, entries).await?;
    if let Ok(spec) = prepared.job(&prepared.connected_agencies()) {
        let delivery =
            withheld::decide(&card_doubts(&spec, entries), false, "Nothing was charged.");
        delivery.map_err(|withheld| FieldError::new("sql", withheld.lines().join(" ")))?;
    }
    Ok(prepared)
}

/// Reads a form's lists of agencies and periods.
///
/// # Errors
/// If a period is malformed.
pub fn parse_choice(agencies: &str, periods: &str) -> Result<AgencyChoice, FieldError> {
    let named = periods.split([',', ' ']).filter(|text| !text.is_empty());
    let periods: Result<Vec<Period>, PeriodError> = named.map(str::parse).collect();
    let periods = periods.map_err(|error| FieldError::new("periods", error.to_string()))?;
    Ok(AgencyChoice { periods, ..AgencyChoice::from_list(agencies) })
}

/// Finds an earlier identical query, or else forecasts the cost of a new one.
///
/// # Errors
/// If the query cannot run, or the store fails.
pub async fn preview_query(
    visitor: &Visitor,
    mut prepared: PreparedQuery,
    entries: &[Entry],
    reuse: Reuse<'_>,
) -> Result<QueryPreview, PortalError> {
    let mut backend = Backend::new(visitor);
    let spec = match driver::next_step(&mut backend, &mut prepared, reuse).await? {
        NextStep::Reuse(job) => {
            return Ok(QueryPreview::AlreadySubmitted {
                is_done: job.source == JobSource::Stored,
                job: job.id,
            });
        }
        NextStep::Submit(spec) => *spec,
    };
    let checked = backend.check(&spec).await?;
    let forecast = prepared.forecast(&spec.agencies).map_err(query_field_error)?;
    let omitted = prepared.omission_reasons(&spec.agencies).collect();
    let remarks = prepared.remarks.iter().cloned();
    let notes = checked.notes.into_iter().filter(|note| WAIT_CODES.contains(&&*note.code));
    let warnings =
        remarks.chain(card_warnings(&spec, entries)).chain(notes.map(|note| note.text)).collect();
    let reserved = checked.plan.epsilon().ok().flatten().map(|cost| cost.epsilon);
    let mut study_budget = None;
    if let Some(hash) = &spec.study {
        let spending = Spending::for_study(&backend.view, hash, &spec.periods)
            .await
            .map_err(OperationError::from)?;
        study_budget = Some(spending.describe(backend.study(hash).await?.study.epsilon));
    }
    Ok(QueryPreview::New(Box::new(NewQuery {
        spec,
        forecast,
        omitted,
        warnings,
        reserved,
        study_budget,
    })))
}

/// Submits a query or reuses an earlier one, and returns the job's identifier.
///
/// # Errors
/// As [`preview_query`], and if the user's queue quota is reached.
pub async fn submit_query(
    visitor: &Visitor,
    mut prepared: PreparedQuery,
    reuse: Reuse<'_>,
    sql: &str,
) -> Result<String, PortalError> {
    // The semaphore is never closed, so this cannot fail.
    let _permit = SUBMISSIONS.acquire().await;
    let job = driver::submit_or_reuse(&mut Backend::new(visitor), &mut prepared, reuse).await?;
    if job.source == JobSource::Submitted {
        submission::keep_sql(&visitor.portal.store, &job.id, &job.spec, sql).await;
    }
    Ok(job.id)
}

/// The query backend of the portal: the store, restricted to what the user may see.
struct Backend<'a> {
    visitor: &'a Visitor,
    view: View,
}

impl<'a> Backend<'a> {
    fn new(visitor: &'a Visitor) -> Self {
        Self { visitor, view: visitor.view() }
    }

    /// Makes every check of a submission, for the preview and for the submission itself, and attributes a refusal to the
    /// field that can avoid it.
    async fn check(&self, spec: &JobSpec) -> Result<Preview, PortalError> {
        let (store, member) = (self.view.store(), self.visitor.require_member()?.0);
        let submitter = member.to_string();
        // The queue quota applies to all users except operators.
        if required_owner(member).is_some() {
            submission::check_queue_quota(store, &submitter)
                .await
                .map_err(attribute_to_field("sql"))?;
        }
        let preview = submission::preview(store, &spec.clone().into(), None, &submitter).await;
        let preview = preview.map_err(attribute_to_field("sql"))?;
        if preview.refusals.is_empty() {
            return Ok(preview);
        }
        let field = match preview.refusal_code {
            ErrorCode::BudgetExceeded => "noise",
            _ if spec.study.is_some() => "study",
            _ => "sql",
        };
        Err(FieldError::new(field, preview.refusals.join("\n")).into())
    }
}

impl QueryBackend for Backend<'_> {
    type Error = PortalError;

    async fn study(&mut self, hash: &str) -> Result<StudyStatus, PortalError> {
        studies::status(&self.view, hash).await.map_err(attribute_to_field("study"))
    }

    async fn projects(&mut self) -> Result<Vec<ProjectStatus>, PortalError> {
        Ok(projects::all(&self.view).await?)
    }

    async fn jobs(&mut self) -> Result<Vec<JobStatus>, PortalError> {
        Ok(queue::statuses(&self.view).await?)
    }

    async fn has_spec(&mut self, job: &str, spec: &JobSpec) -> Result<bool, PortalError> {
        Ok(job_names::find_by_id(&self.view, job)
            .await?
            .spec()
            .is_ok_and(|stored| is_same_query(stored, spec, true)))
    }

    async fn submit(
        &mut self,
        prepared: &PreparedQuery,
        spec: &JobSpec,
    ) -> Result<String, PortalError> {
        let (portal, (member, _)) = (&self.visitor.portal, self.visitor.require_member()?);
        let submitter = member.to_string();
        // Derive the plan before submitting, so that a planning error is shown beside the form field that caused it.
        prepared.forecast(&spec.agencies).map_err(query_field_error)?;
        if let Some(job) = find_open_job(&self.view, &spec.name, &submitter).await? {
            return Ok(job);
        }
        self.check(spec).await?;
        let queued = submission::submit(
            &portal.store,
            &spec.clone().into(),
            None,
            &submitter,
            &self.visitor.actor()?,
        )
        .await
        .map_err(attribute_to_field("sql"))?;
        portal.submitted.notify_one();
        Ok(queued.id)
    }
}

impl From<QueryError> for PortalError {
    fn from(error: QueryError) -> Self {
        match error {
            QueryError::Query(error) => query_field_error(error).into(),
            QueryError::Agencies(problem) => FieldError::new("agencies", problem).into(),
            QueryError::Project(error) => attribute_to_field("project")(error),
        }
    }
}

/// Returns the user's waiting or running job with this name.
async fn find_open_job(
    view: &View,
    name: &str,
    submitter: &str,
) -> Result<Option<String>, OperationError> {
    let jobs = tributary_control_plane::jobs::job_list::list_jobs(view).await?;
    let is_open = |state| matches!(state, JobState::Waiting | JobState::Training);
    let mut own =
        jobs.into_iter().rev().filter(|job| job.name == name && job.submitter == submitter);
    Ok(own.find(|job| is_open(job.state)).map(|job| job.id))
}

/// Attributes a query error to the SQL or accuracy field.
fn query_field_error(error: anyhow::Error) -> FieldError {
    match error.downcast::<Refusal>() {
        Ok(refusal) => {
            let at = (refusal.line > 0).then_some((refusal.line, refusal.column));
            FieldError { position: at, ..FieldError::new("sql", refusal.to_string()) }
        }
        Err(error) if error.is::<RowLimitNeeded>() => {
            FieldError::new("records_per_person", RowLimitNeeded.problem())
        }
        Err(error) => match error.downcast_ref::<UnreachableAccuracy>() {
            Some(accuracy) => FieldError::new("within", accuracy.problem()),
            None if error
                .downcast_ref::<CodedError>()
                .is_some_and(|coded| coded.code == ErrorCode::BudgetExceeded) =>
            {
                FieldError::new("noise", error.to_string())
            }
            None => FieldError::new("sql", error.to_string()),
        },
    }
}
