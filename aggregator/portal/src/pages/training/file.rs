//! On the page `/train/file`, a user uploads or edits a job file and reviews its privacy cost. `/train/submit` then
//! queues the job.
//!
//! The portal never opens a path that the file names, such as a base model's folder.

use axum::Extension;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect, Response};
use maud::{Markup, html};
use tributary_render::forms::Field;

use super::{FILE, FORM, problem_of, review, scope_fields};
use crate::content::training::{self, JobText, own_studies};
use crate::pages::fields::{hint, mark_invalid};
use crate::request::error::{FieldError, PortalError};
use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::throttle::run_throttled;
use crate::request::upload::{self, Upload, decode_job_file};
use crate::request::visitor::Visitor;

/// Renders the page with an empty upload form.
///
/// # Errors
/// Fails if the store cannot be read.
pub async fn page(visitor: Visitor) -> Result<PageContent, ErrorPage> {
    show(&visitor, &JobText::default(), Ok(Markup::default())).await
}

/// Validates the uploaded file or the edited text and shows its privacy cost, without submitting the job.
///
/// # Errors
/// Fails if the store cannot be read.
pub async fn check(
    visitor: Visitor,
    Extension(form): Extension<Upload>,
) -> Result<PageContent, ErrorPage> {
    let checked = run_throttled(async move {
        let (job, decode_result) = read(&form);
        let outcome = async {
            decode_result?;
            let checked = training::review(&visitor, &job).await?;
            Ok(review::section(&checked, &[], visitor.require_member()?.1))
        };
        show(&visitor, &job, outcome.await).await
    });
    checked.await?
}

/// Queues the job and redirects to its page. If the aggregator rejects the submission, the form is shown again with the
/// job file's text.
///
/// # Errors
/// Fails on a store error.
pub async fn submit(
    visitor: Visitor,
    Extension(form): Extension<Upload>,
) -> Result<Response, ErrorPage> {
    let submitted = run_throttled(async move {
        let (job, decode_result) = read(&form);
        let queued = async {
            decode_result?;
            training::submit(&visitor, &job).await
        };
        Ok(match queued.await {
            Ok(id) => Redirect::to(&format!("/jobs/{id}")).into_response(),
            Err(error) => show(&visitor, &job, Err(error)).await?.into_response(),
        })
    });
    submitted.await?
}

/// Extracts the job file from a form, with any decoding error. The field `file` holds an upload, and `job` holds typed
/// text.
fn read(form: &Upload) -> (JobText, Result<(), FieldError>) {
    let field = if form.bytes("job").is_empty() { "file" } else { "job" };
    let (toml, decode_result) = match decode_job_file(form.bytes(field)) {
        Ok(toml) => (toml, Ok(())),
        Err(problem) => (form.text("job"), Err(FieldError::new(field, problem))),
    };
    (JobText { toml, project: form.text("project"), study: form.text("study") }, decode_result)
}

async fn show(
    visitor: &Visitor,
    job: &JobText,
    outcome: Result<Markup, PortalError>,
) -> Result<PageContent, ErrorPage> {
    let (outcome, field_error) = match outcome {
        Ok(review) => (review, None),
        Err(PortalError::Field(field_error)) => {
            // The error is about the file, so it names the file's settings.
            let problem = html! { (field_error.problem) };
            (review::error_section(field_error.field, &problem), Some(field_error))
        }
        Err(PortalError::Other(problem)) => return Err(problem),
    };
    let (field_error, token) = (field_error.as_ref(), visitor.require_member()?.1);
    let action = format!("{FILE}#{}", review::ANCHOR);
    let text = Field {
        name: "job",
        label: "Text of the job file",
        hint: "Changes here do not change the file on your computer.",
        value: &job.toml,
    };
    let (studies, no_study) =
        (own_studies(visitor).await?, "The study named in the job file, if any");
    let scope =
        scope_fields(visitor, (&job.project, &job.study), &studies, no_study, field_error).await?;
    let editor =
        html! { (mark_invalid(problem_of(field_error, "job"), &text.text_area(18))) (scope) };
    let main = html! {
        p { "You see the privacy cost before anything is submitted. If you have no job file, " a href=(FORM) { "use the form" } "." }
        (upload::form(&action, token, &file_field(problem_of(field_error, "file")), "Upload"))
        @if !job.toml.is_empty() { (upload::form(&action, token, &editor, "Preview cost")) }
        (outcome)
    };
    let status = if field_error.is_some() { StatusCode::BAD_REQUEST } else { StatusCode::OK };
    Ok(PageContent { status, ..PageContent::new("Train from a job file", main) })
}

fn file_field(problem: Option<&str>) -> Markup {
    let about = format!(
        "A TOML file of at most {}, in the same format as job files for the command line.",
        upload::format_size_limit()
    );
    let field = html! {
        div.field {
            label for="file" { "Job file" }
            input type="file" id="file" name="file" aria-describedby="file-hint";
            p.note id="file-hint" { (hint(problem, &about)) }
        }
    };
    mark_invalid(problem, &field)
}
