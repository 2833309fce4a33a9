//! The `/answers/JOB/again` page, which repeats a query and charges its whole privacy cost again. An agency that
//! refused the earlier query, or is not connected now, is left out.

use axum::extract::Path;
use axum::response::Redirect;
use maud::{Markup, html};
use tributary_control_plane::api::caller::required_owner;
use tributary_control_plane::catalogue::{self, Entry};
use tributary_control_plane::error::OperationError;
use tributary_control_plane::jobs::{cancellation, job_names, queue};
use tributary_control_plane::query::driver::Reuse;
use tributary_control_plane::query::{PreparedQuery, WaitOutcome, format_agency_count};
use tributary_control_plane::studies;
use tributary_control_plane::view::View;
use tributary_daemon::process::ErrorCode;
use tributary_render::forms;

use super::preview;
use crate::content::answers;
use crate::content::query_form::{self, NewQuery, QueryPreview};
use crate::pages::fields::form_message;
use crate::request::error::PortalError;
use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::throttle::run_throttled;
use crate::request::visitor::Visitor;

/// An earlier query, prepared for resubmission.
struct RepeatedQuery {
    query: PreparedQuery,
    /// Whether an earlier job with the same query may supply the answer, in place of a new job. Reuse is disabled if
    /// the earlier job succeeded, because the user then wants a fresh answer.
    reuse: Reuse<'static>,
    /// Whether the earlier job is still waiting for an agency that is now omitted.
    is_waiting: bool,
    /// The catalogue entries from which the query was prepared.
    entries: Vec<Entry>,
    /// The query's SQL, if it is known.
    sql: String,
}

impl RepeatedQuery {
    async fn load(view: &View, id: &str) -> Result<Self, PortalError> {
        let job = job_names::find_by_id(view, id).await?;
        studies::check_results(view, &job).await?;
        let spec = answers::query_spec(&job)?;
        let entries = catalogue::all(view).await?;
        let study = match &spec.study {
            Some(hash) => Some(studies::status(view, hash).await?),
            None => None,
        };
        let not_found = || ErrorPage::not_found("This job is not a query.");
        let mut prepared_query = PreparedQuery::from_earlier_job(spec, &entries, study.as_ref())
            .ok_or_else(not_found)?;
        let status = queue::status_of(view, &job).await?;
        // `true` treats the grace period for disconnected agencies as over.
        let outcome = WaitOutcome::from_status(&status, true).unwrap_or_default();
        match &outcome {
            // The query already leaves out the agencies whose keys are known to be refused. The agency that refuses a key is
            // seldom the one to leave out.
            Some(WaitOutcome::Refused(refusal)) if refusal.is_about_keys() => {}
            // The catalogue says which agencies are connected now.
            Some(WaitOutcome::Missing(missing) | WaitOutcome::TimedOut(missing))
                if missing.code == ErrorCode::TooFewAgencies => {}
            Some(outcome) => _ = prepared_query.leave_out_blocking(outcome),
            None => {}
        }
        let reuse = if outcome == Some(WaitOutcome::Done) { Reuse::Never } else { Reuse::Allowed };
        Ok(Self {
            query: prepared_query,
            reuse,
            entries,
            sql: status.sql,
            is_waiting: matches!(outcome, Some(WaitOutcome::Missing(_))),
        })
    }
}

/// Renders the cost and the submit button.
///
/// # Errors
/// If the job is not a query that the visitor may read, or on a store error.
pub async fn page(visitor: Visitor, Path(id): Path<String>) -> Result<PageContent, ErrorPage> {
    let ((_, token), task_visitor, job_id) =
        (visitor.require_member()?, visitor.clone(), id.clone());
    let prepared = run_throttled(async move {
        let RepeatedQuery { query: prepared_query, entries, reuse, .. } =
            RepeatedQuery::load(&task_visitor.view(), &job_id).await?;
        query_form::preview_query(&task_visitor, prepared_query, &entries, reuse).await
    });
    let main = match prepared.await? {
        Err(PortalError::Other(problem)) => return Err(problem),
        Err(PortalError::Field(refusal)) => {
            html! { p.problem.text { (form_message(&refusal.problem)) } }
        }
        Ok(QueryPreview::AlreadySubmitted { job, .. }) => html! {
            p { "This query was run before at these agencies: " a href={ "/answers/" (job) } { "see their answer" } "." }
        },
        Ok(QueryPreview::New(new)) => costs(&new, &id, token),
    };
    let main = html! { (main) p { a href={ "/answers/" (id) } { "Back to the query" } } };
    Ok(PageContent::new("Run the query again", main))
}

/// Submits the query and redirects to its answer page.
///
/// # Errors
/// As [`page`], and if the user's queue quota is reached.
pub async fn submit(visitor: Visitor, Path(id): Path<String>) -> Result<Redirect, ErrorPage> {
    let preview_address = format!("/answers/{id}/again");
    let submission = run_throttled(async move {
        let RepeatedQuery {
            query: prepared_query,
            reuse,
            is_waiting: earlier_job_is_waiting,
            sql,
            ..
        } = RepeatedQuery::load(&visitor.view(), &id).await?;
        let job = query_form::submit_query(&visitor, prepared_query, reuse, &sql).await?;
        if earlier_job_is_waiting && job != id {
            let (owner, actor) = (required_owner(visitor.require_member()?.0), visitor.actor()?);
            let cancel_request =
                cancellation::cancel(&visitor.portal.store, &id, actor.name(), owner, &actor);
            match cancel_request.await {
                // Only an operator may cancel another user's job. If the cancellation is refused, the earlier job is
                // left unchanged.
                Ok(()) | Err(OperationError::Refused(_) | OperationError::Denied(..)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok::<_, PortalError>(job)
    });
    match submission.await? {
        Ok(job) => Ok(Redirect::to(&format!("/answers/{job}"))),
        // The preview makes the same checks, and so shows the reason.
        Err(PortalError::Field(_)) => Ok(Redirect::to(&preview_address)),
        Err(PortalError::Other(problem)) => Err(problem),
    }
}

fn costs(new: &NewQuery, id: &str, token: &str) -> Markup {
    let (action, agency_count) =
        (format!("/answers/{id}/again"), format_agency_count(new.spec.agencies.len()));
    html! {
        section {
            h2 { "Privacy cost" }
            (preview::costs(new))
            (forms::post(&action, token, &Markup::default(), &format!("Run query at {agency_count}")))
        }
    }
}
