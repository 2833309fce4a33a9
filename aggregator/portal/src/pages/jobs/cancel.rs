//! The `/jobs/JOB/cancel` page, which cancels a job after confirmation.

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Redirect;
use maud::{Markup, html};
use tributary_control_plane::api::caller::required_owner;
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::jobs::{cancellation, job_names};
use tributary_render::forms;
use tributary_store::{Job, JobState};

use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::visitor::Visitor;

/// Whether the job is waiting or running, and the visitor may cancel it.
pub fn may_cancel(visitor: &Visitor, job: &Job) -> bool {
    // An operator, for whom `required_owner` is `None`, may cancel any job. Other users must be the submitter.
    let is_allowed = visitor.member().is_some_and(|member| {
        required_owner(member).is_none() || job.submitter == member.to_string()
    });
    is_allowed
        && visitor.may_open("/jobs/{job}/cancel")
        && matches!(job.state, JobState::Waiting | JobState::Training)
}

/// Renders the confirmation page.
///
/// # Errors
/// If the job is unknown, has ended or was submitted by another user and the visitor is not an operator.
pub async fn page(visitor: Visitor, Path(id): Path<String>) -> Result<PageContent, ErrorPage> {
    let (_, token) = visitor.require_member()?;
    let job = job_names::find_by_id(&visitor.view(), &id).await?;
    if !may_cancel(&visitor, &job) {
        let text = format!(
            "Job {id} was submitted by {}, and its status is: {}. Only a waiting or running job can be cancelled, by its \
             submitter or an operator.",
            job.submitter,
            JobStatus::from_job(&job).state_word()
        );
        return Err(ErrorPage::new(StatusCode::CONFLICT, "This job cannot be cancelled", &text));
    }
    let main = html! {
        p { "The job ends at once. The privacy budget that it has already spent is not refunded." }
        @if !job.is_known_query() { p { "Any rounds that it has trained are kept, and a new job can continue from them." } }
        p { "To pause a training job instead, hold it on its page." }
        (forms::post(&format!("/jobs/{id}/cancel"), token, &Markup::default(), "Cancel the job"))
        p { a href={ "/jobs/" (id) } { "Keep the job" } }
    };
    Ok(PageContent::new(format!("Cancel {id}?"), main))
}

/// Cancels the job.
///
/// # Errors
/// As [`page`].
pub async fn cancel(visitor: Visitor, Path(id): Path<String>) -> Result<Redirect, ErrorPage> {
    let (member, _) = visitor.require_member()?;
    let actor = visitor.actor()?;
    cancellation::cancel_and_wait(
        &visitor.portal.store,
        &id,
        actor.name(),
        required_owner(member),
        &actor,
    )
    .await?;
    Ok(Redirect::to(&format!("/jobs/{id}")))
}
