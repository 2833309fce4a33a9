//! Computes query answers from verified evidence, as `tributary query` does.

use axum::http::StatusCode;
use maud::html;
use tributary_analysis_client::Report;
use tributary_control_plane::audit::AuditEvent;
use tributary_control_plane::catalogue::Entry;
use tributary_control_plane::error::OperationError;
use tributary_control_plane::jobs::StoredJob;
use tributary_control_plane::models::export;
use tributary_control_plane::models::transfer::file_receiver::FileReceiver;
use tributary_control_plane::query::{AnswerContent, Coverage, VerifiedAnswer};
use tributary_control_plane::studies;
use tributary_job::JobSpec;
use tributary_messages::withheld::{self, Withheld};
use tributary_secagg::VerifyingKey;
use tributary_sql::Cost;
use tributary_store::Store;

use crate::request::page_content::ErrorPage;
use crate::request::throttle::run_throttled;
use crate::request::visitor::Visitor;

/// A verified query answer with its privacy cost.
pub struct LoadedAnswer {
    /// The answer.
    pub verified: VerifiedAnswer,
    /// The privacy cost that one attempt of the query's round incurs at each agency.
    pub cost: Option<Cost>,
    /// Warnings about what the columns mean and, for an SQL query, about its rows.
    pub warnings: Vec<String>,
    /// The agencies that the answer covers and leaves out.
    pub coverage: Coverage,
    /// The report of an analysis, or why its sums give none.
    pub report: Option<anyhow::Result<Report>>,
    /// Why no figure may be shown, if the result may be wrong.
    pub withheld: Option<Withheld>,
}

/// Returns the specification of a query job.
///
/// # Errors
/// Fails if the job is a training job or cannot be parsed.
pub fn query_spec(job: &StoredJob) -> Result<&JobSpec, ErrorPage> {
    let spec = job.spec().map_err(OperationError::from)?;
    spec.is_query().then_some(spec).ok_or_else(|| {
        let main = html! {
            p { "This job is not a query; it trains a model: " a href={ "/jobs/" (job.id) } { "see its status" } "." }
        };
        ErrorPage::with_content(StatusCode::NOT_FOUND, "There is no answer", main)
    })
}

/// Loads a finished query's answer for a visitor, and writes the same audit event as `tributary query` does.
///
/// # Errors
/// If the evidence fails verification, or the store fails.
pub async fn load_answer(
    visitor: &Visitor,
    job: StoredJob,
    entries: &[Entry],
) -> Result<LoadedAnswer, ErrorPage> {
    let store = visitor.portal.store.clone();
    studies::check_results(&visitor.view(), &job).await?;
    let (key, id) = (visitor.portal.identity.verifying_key(), job.id.clone());
    let read = run_throttled(async move { read(&store, &job, &key).await }).await?;
    let (verified, cost) = read.map_err(|error| {
        tracing::error!(job = %id, "no answer: {error:#}");
        ErrorPage::new(StatusCode::CONFLICT, "There is no answer", &format!("{error:#}"))
    })?;
    visitor.log_event(AuditEvent::EvidenceGiven { job: id }).await?;
    let mut warnings = verified.warnings(entries);
    warnings.extend(verified.default_event_warning(entries));
    let coverage = verified.coverage(Vec::new(), entries);
    let (report, doubts) = match &verified.content {
        AnswerContent::Table(answer) => (None, verified.doubt_answer(answer, entries)),
        AnswerContent::Analysis(outcome) => {
            let report = outcome.report().map(|report| verified.judge(report, outcome, entries));
            let doubts = report.iter().flat_map(|report| report.doubts.clone()).collect();
            (Some(report), doubts)
        }
    };
    let way_out = format!(
        "To see it anyway, marked and at no further cost, run `tributary query --job {} --show-withheld`.",
        verified.job
    );
    let withheld = withheld::decide(&doubts, false, &way_out).err();
    Ok(LoadedAnswer { verified, cost, warnings, coverage, report, withheld })
}

async fn read(
    store: &Store,
    job: &StoredJob,
    key: &VerifyingKey,
) -> anyhow::Result<(VerifiedAnswer, Option<Cost>)> {
    let files = export::evidence(store, job).await?;
    let verified = VerifiedAnswer::receive(FileReceiver::new(files.stream()), &job.id, key).await?;
    let cost = verified.cost()?;
    Ok((verified, cost))
}
