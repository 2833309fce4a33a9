//! Takes a query from its parsed text to a job: [`prepare_query`], then [`submit_or_reuse`]. `tributary query` and the
//! portal both go through these functions, each with its own [`QueryBackend`].
//!
//! Waiting is left to the caller, because `tributary query` polls, whereas the portal relies on page reloads.
//! [`WaitOutcome`](super::WaitOutcome) reports to both callers how a job has ended, and
//! [`VerifiedAnswer`](super::VerifiedAnswer) verifies the answer.

use anyhow::anyhow;
use tributary_job::JobSpec;
use tributary_job::query::Person;
use tributary_store::JobState;

use super::{Noise, PreparedQuery, Subject, find_earlier_query};
use crate::catalogue::Entry;
use crate::error::OperationError;
use crate::jobs::status::JobStatus;
use crate::planning::drafting::dataset_entries;
use crate::planning::selection::standing::StandingSet;
use crate::planning::selection::{AgencyChoice, OmittedAgency};
use crate::projects::{self, ProjectStatus};
use crate::studies::StudyStatus;

/// The reason why a query cannot run.
#[derive(Debug, thiserror::Error)]
pub enum QueryError {
    /// The query does not fit the dataset, or too few agencies can answer it.
    #[error(transparent)]
    Query(anyhow::Error),
    /// The researcher has named an agency that does not offer the dataset.
    #[error("{0}")]
    Agencies(String),
    /// The project is unknown or ambiguous.
    #[error(transparent)]
    Project(OperationError),
}

/// One user's access to the aggregator. A command uses gRPC, and the portal accesses the store directly.
pub trait QueryBackend {
    /// The error that the user is shown.
    type Error: From<QueryError>;

    /// Returns the study whose hash has this prefix.
    fn study(
        &mut self,
        hash: &str,
    ) -> impl Future<Output = Result<StudyStatus, Self::Error>> + Send;

    /// Returns the projects visible to the user.
    fn projects(&mut self) -> impl Future<Output = Result<Vec<ProjectStatus>, Self::Error>> + Send;

    /// Returns the jobs visible to the user, oldest first.
    fn jobs(&mut self) -> impl Future<Output = Result<Vec<JobStatus>, Self::Error>> + Send;

    /// Returns whether the job has this specification. The job was found by its name, which is derived from the query.
    /// Older versions did not reserve such names for queries, so an old job can have the name and a different
    /// specification.
    fn has_spec(
        &mut self,
        job: &str,
        spec: &JobSpec,
    ) -> impl Future<Output = Result<bool, Self::Error>> + Send;

    /// Queues the job of a prepared query and returns its identifier.
    fn submit(
        &mut self,
        prepared: &PreparedQuery,
        spec: &JobSpec,
    ) -> impl Future<Output = Result<String, Self::Error>> + Send;

    /// Called when the query is assigned to a project that the user did not name.
    fn on_default_project(&mut self, _project: &ProjectStatus) {}
}

/// A query with the user's options.
pub struct QueryRequest<'a> {
    /// The parsed SQL, or an analysis.
    pub query: &'a dyn Subject,
    /// How much noise the answer has.
    pub noise: Noise,
    /// The person identifier column, for agencies whose privacy unit is the person.
    pub person: Option<Person>,
    /// A hash prefix of the study under which the query runs.
    pub study: Option<&'a str>,
    /// The project's name, or the string `"none"` to run outside any project. The default is the study's project.
    /// Failing that, if the user belongs to exactly one project that has the dataset and has not ended, that project is
    /// used.
    pub project: Option<&'a str>,
    /// The agencies that the user has chosen.
    pub agencies: AgencyChoice,
}

/// Whether an earlier job with the same query is looked for. A new job costs the agencies privacy budget again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reuse<'a> {
    /// Find a finished, waiting or running job. A finished one is [possibly outdated](JobSource::Stored).
    Allowed,
    /// Use this job, which the user has named.
    Job(&'a str),
    /// Submit a new job.
    Never,
}

/// Whether a query's job is new or reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobSource {
    /// It was submitted just now.
    Submitted,
    /// An earlier job is still waiting or running.
    InProgress,
    /// An earlier job has the answer. Nodes never report that a table has changed, so nothing shows that this answer is
    /// still right, and only a user who knows its date may get it.
    Stored,
}

/// The job that answers a query.
#[derive(Debug, Clone)]
pub struct QueryJob {
    /// The job's identifier.
    pub id: String,
    /// The job's expected specification.
    pub spec: JobSpec,
    /// Whether the job is new, under way or finished.
    pub source: JobSource,
}

/// The action that [`submit_or_reuse`] would take.
#[derive(Debug, Clone)]
pub enum NextStep {
    /// Use this earlier job.
    Reuse(Box<QueryJob>),
    /// Submit this job.
    Submit(Box<JobSpec>),
}

/// Resolves the study and the project of a request, and finds the agencies in the catalogue that can answer it.
///
/// # Errors
/// [`QueryError`], or an error from the backend.
pub async fn prepare_query<B: QueryBackend>(
    backend: &mut B,
    request: &QueryRequest<'_>,
    catalogue: &[Entry],
) -> Result<PreparedQuery, B::Error> {
    prepare_without(backend, request, catalogue, Vec::new()).await
}

/// Like [`prepare_query`], but leaves out the `excluded` agencies, such as those that have refused the query.
///
/// # Errors
/// As [`prepare_query`].
pub async fn prepare_without<B: QueryBackend>(
    backend: &mut B,
    request: &QueryRequest<'_>,
    catalogue: &[Entry],
    mut excluded: Vec<OmittedAgency>,
) -> Result<PreparedQuery, B::Error> {
    let QueryRequest { query, noise, study, project, .. } = *request;
    let study = match study {
        Some(hash) => Some(backend.study(hash).await?),
        None => None,
    };
    let project_name =
        project.or(study.as_ref().and_then(|status| status.study.project.as_deref()));
    let visible = backend.projects().await?;
    let project = projects::choose_project(&visible, project_name, query.table(), &[])
        .map_err(QueryError::Project)?;
    if let Some(project) = project.filter(|_| project_name.is_none()) {
        backend.on_default_project(project);
    }
    let offering: Vec<&Entry> = dataset_entries(catalogue, query.table()).collect();
    excluded.extend(request.agencies.omissions(&offering).map_err(QueryError::Agencies)?);
    let prepare = |excluded: &[OmittedAgency]| {
        let person = request.person.clone();
        PreparedQuery::without(excluded, project, study.as_ref(), query, catalogue, person, noise)
            .map(|prepared| prepared.in_periods(&request.agencies.periods, catalogue))
    };
    let mut prepared = prepare(&excluded).map_err(QueryError::Query)?;
    if request.agencies == AgencyChoice::default() && project.is_none() && study.is_none() {
        prepared.standing_set = StandingSet::find(&offering);
    }
    let standing_set = prepared.standing_set.clone();
    let newcomers = prepared.find_newcomers();
    if !newcomers.is_empty() {
        excluded.extend(newcomers);
        prepared = prepare(&excluded).map_err(QueryError::Query)?;
    }
    // Members of the largest group may lack a column, or refuse the query. Another group may then be larger than the
    // rest of that one. Each iteration excludes more agencies.
    while prepared.has_untrusted_agencies() {
        let mut remaining = prepared.clone();
        remaining.leave_out_refusing();
        let unable = remaining.unable_agencies();
        if unable.iter().all(|one| excluded.contains(one)) {
            break;
        }
        excluded.extend(unable);
        let size = remaining.connected_agencies().len();
        match prepare(&excluded) {
            Ok(other) if other.connected_agencies().len() > size => prepared = other,
            _ => break,
        }
    }
    let prepared = PreparedQuery { standing_set, ..prepared };
    prepared.check_common_periods(catalogue).map_err(|error| QueryError::Query(error.into()))?;
    Ok(prepared)
}

/// Decides what [`submit_or_reuse`] would do, without submitting anything. If an earlier job is reused, the agencies
/// that refused the query at the time of that job are left out of the prepared query.
///
/// # Errors
/// [`QueryError::Query`] if too few agencies are eligible, or an error from the backend.
pub async fn next_step<B: QueryBackend>(
    backend: &mut B,
    prepared: &mut PreparedQuery,
    reuse: Reuse<'_>,
) -> Result<NextStep, B::Error> {
    let mut jobs = if reuse == Reuse::Never { Vec::new() } else { backend.jobs().await? };
    if let Reuse::Job(id) = reuse {
        // Failed jobs show which agencies were left out.
        jobs.retain(|job| job.id == id || job.state == JobState::Failed);
    }
    // A stored answer costs no privacy budget, so look for one before excluding any agency because of its published
    // policy limits.
    let mut earlier = find_earlier_query(prepared, &jobs);
    // Repeat, because leaving out one agency can make the smaller roster violate another agency's limits.
    while earlier.is_none() && prepared.leave_out_refusing() {
        earlier = find_earlier_query(prepared, &jobs);
    }
    if let Some(earlier) = earlier {
        let spec = prepared.job(&earlier.agencies).map_err(QueryError::Query)?;
        if backend.has_spec(&earlier.job, &spec).await? {
            for refused in &earlier.refused {
                prepared.leave_out([refused.to_omission(prepared.connected_agencies().len())]);
            }
            let source = if earlier.is_done { JobSource::Stored } else { JobSource::InProgress };
            return Ok(NextStep::Reuse(Box::new(QueryJob { id: earlier.job, spec, source })));
        }
    }
    if let Reuse::Job(id) = reuse {
        let problem = anyhow!(
            "job {id} does not answer this request: use --job without a request to see its result"
        );
        return Err(QueryError::Query(problem).into());
    }
    let spec = prepared.job(&prepared.connected_agencies()).map_err(QueryError::Query)?;
    prepared.check_standing_set().map_err(|error| QueryError::Query(error.into()))?;
    Ok(NextStep::Submit(Box::new(spec)))
}

/// Returns the job that answers a prepared query: an earlier one if it exists and `reuse` allows it, or else a new one
/// for the connected agencies.
///
/// # Errors
/// As [`next_step`].
pub async fn submit_or_reuse<B: QueryBackend>(
    backend: &mut B,
    prepared: &mut PreparedQuery,
    reuse: Reuse<'_>,
) -> Result<QueryJob, B::Error> {
    let spec = match next_step(backend, prepared, reuse).await? {
        NextStep::Reuse(job) => return Ok(*job),
        NextStep::Submit(spec) => *spec,
    };
    let id = backend.submit(prepared, &spec).await?;
    Ok(QueryJob { id, spec, source: JobSource::Submitted })
}

/// Returns the doubt about the result of a finished job that was submitted on `day`, which the user has not named.
pub fn doubt_stored(job: &str, day: &str) -> String {
    format!(
        "This was asked before, on {day}, and agencies do not reveal whether their tables or mappings have changed \
         since. --job {job} shows that result at no cost, and --again computes a new one at the full privacy cost"
    )
}

/// Whether a job with the specification `found` answers the query `wanted`. The thresholds of a reused job may differ,
/// because they follow the agencies' policies and pins at the time of its submission. So may the unit of rates.
pub fn is_same_query(found: &JobSpec, wanted: &JobSpec, is_reused: bool) -> bool {
    let thresholds = if is_reused { found } else { wanted }.secure_aggregation.clone();
    // Only a specification that comes from a manifest has the derived weights.
    let weighted = |spec: &JobSpec| JobSpec {
        query: spec.query.clone().map(|query| {
            query.with_person_weights(tributary_job::Version::NEWEST).without_display()
        }),
        ..spec.clone()
    };
    weighted(found) == JobSpec { secure_aggregation: thresholds, ..weighted(wanted) }
}
