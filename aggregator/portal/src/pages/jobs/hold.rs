//! The forms that hold and resume a job, and the controls on the page of an unfinished job.

use axum::extract::Path;
use axum::response::Redirect;
use maud::{Markup, html};
use tributary_control_plane::api::caller::required_owner;
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::jobs::{StoredJob, queue};
use tributary_render::forms;
use tributary_wire::control::JobAction;
use tributary_wire::reasons::PauseReason;

use super::cancel::may_cancel;
use crate::request::page_content::ErrorPage;
use crate::request::visitor::Visitor;

/// Renders the buttons that hold or resume a job, followed by a link that cancels it. Those who may cancel a job may
/// also hold it.
pub fn controls(visitor: &Visitor, job: &StoredJob, status: &JobStatus) -> Markup {
    let token = visitor.require_member().ok().filter(|_| may_cancel(visitor, job));
    let Some((_, token)) = token else { return Markup::default() };
    let (action, label) =
        if status.held { ("resume", "Resume this job") } else { ("hold", "Hold this job") };
    let fewer_records = if status.pause_reason == Some(PauseReason::RecordCount) {
        Some("Go on with fewer records".to_owned())
    } else {
        status
            .missing_weight
            .as_ref()
            .map(|missing| format!("Go on without {}", missing.agencies.join(", ")))
    };
    html! {
        @if let Some(label) = fewer_records {
            (forms::post(&format!("/jobs/{}/accept-fewer-records", job.id), token, &Markup::default(), &label))
        }
        @if status.held || !job.is_known_query() {
            (forms::post(&format!("/jobs/{}/{action}", job.id), token, &Markup::default(), label))
        }
        p { a href={ "/jobs/" (job.id) "/cancel" } { "Cancel this job" } }
    }
}

/// Holds the job after its running attempt.
///
/// # Errors
/// If the job is unknown or has ended, or if it was submitted by another user and the visitor is not an operator.
pub async fn hold(visitor: Visitor, Path(id): Path<String>) -> Result<Redirect, ErrorPage> {
    arrange(&visitor, &id, JobAction::Hold).await
}

/// Resumes the job.
///
/// # Errors
/// As [`hold`].
pub async fn resume(visitor: Visitor, Path(id): Path<String>) -> Result<Redirect, ErrorPage> {
    arrange(&visitor, &id, JobAction::Release).await
}

/// Resumes the job without the records that it lacks.
///
/// # Errors
/// As [`hold`], or if the job lacks none.
pub async fn accept_fewer_records(
    visitor: Visitor,
    Path(id): Path<String>,
) -> Result<Redirect, ErrorPage> {
    arrange(&visitor, &id, JobAction::AcceptFewerRecords).await
}

async fn arrange(visitor: &Visitor, id: &str, action: JobAction) -> Result<Redirect, ErrorPage> {
    let (member, _) = visitor.require_member()?;
    let (store, actor) = (&visitor.portal.store, visitor.actor()?);
    queue::arrange_job(store, id, action, required_owner(member), &actor).await?;
    Ok(Redirect::to(&format!("/jobs/{id}")))
}
