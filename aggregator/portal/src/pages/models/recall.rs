//! The `/models/JOB/recall` page, which shows what a recall would change, and recalls a version with a reason.

use std::collections::BTreeSet;

use axum::Form;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect, Response};
use maud::{Markup, html};
use serde::Deserialize;
use tributary_control_plane::error::OperationError;
use tributary_control_plane::models::releases;
use tributary_model_files::release_list::{CURRENT, Recall, Release, find_current};
use tributary_render::forms::{self, Field};
use tributary_render::message;
use tributary_wire::limits::MAX_TEXT_CHARS;

use super::promote::describe_changes;
use super::{PATH, load_states, require_release};
use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::throttle::run_throttled;
use crate::request::visitor::Visitor;

/// The page's route.
pub const ROUTE: &str = "/models/{job}/recall";

/// The posted form.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct RecallForm {
    reason: String,
}

/// Renders the confirmation page.
///
/// # Errors
/// If the job has no release, or that is already recalled.
pub async fn page(visitor: Visitor, Path(id): Path<String>) -> Result<PageContent, ErrorPage> {
    render(&visitor, &id, "", None).await
}

/// Recalls the release, or shows the form again if the reason is invalid.
///
/// # Errors
/// As [`page`].
pub async fn recall(
    visitor: Visitor,
    Path(id): Path<String>,
    Form(RecallForm { reason }): Form<RecallForm>,
) -> Result<Response, ErrorPage> {
    let (view, actor, model, text) = (visitor.view(), visitor.actor()?, id.clone(), reason.clone());
    match run_throttled(async move { releases::recall(&view, &model, &text, &actor).await }).await?
    {
        Ok(_) => Ok(Redirect::to(PATH).into_response()),
        Err(OperationError::Invalid(problem)) => {
            let page = render(&visitor, &id, &reason, Some(&problem)).await?;
            Ok(PageContent { status: StatusCode::BAD_REQUEST, ..page }.into_response())
        }
        Err(error) => Err(error.into()),
    }
}

async fn render(
    visitor: &Visitor,
    id: &str,
    reason: &str,
    problem: Option<&str>,
) -> Result<PageContent, ErrorPage> {
    let (_, token) = visitor.require_member()?;
    let all = load_states(visitor).await?;
    let release = require_release(&all, id)?;
    if release.recall.is_some() {
        let text = format!("{} is {}.", release.address(), release.describe_state());
        return Err(ErrorPage::new(
            StatusCode::CONFLICT,
            "This version is already recalled",
            &text,
        ));
    }
    let hint = "Every agency and user who has the model sees this text.";
    let field = Field { name: "reason", label: "Reason", hint, value: reason };
    let action = format!("Recall {}", release.address());
    let main = html! {
        @if let Some(problem) = problem { p.problem { "Nothing was changed: " (message(problem)) "." } }
        p {
            "A recall cannot be undone. The aggregator and the agencies' nodes refuse the model from then on, and \
             unfinished jobs that build on it are cancelled. Exported copies cannot be taken back."
        }
        (consequences(release, &all))
        (forms::post(&format!("{PATH}/{id}/recall"), token, &field.limited_text_input(MAX_TEXT_CHARS), &action))
        p { a href=(PATH) { "Change nothing" } }
    };
    Ok(PageContent::new(format!("{action}?"), main))
}

/// Lists the models that the recall takes with it, and what becomes of each name that loses its current version.
fn consequences(recalled: &Release, all: &[Release]) -> Markup {
    let builds_on =
        |release: &&Release| release.recall.is_none() && release.builds_on.contains(&recalled.hash);
    let dependents: Vec<&Release> = all.iter().filter(builds_on).collect();
    let affected = || dependents.iter().copied().chain([recalled]);
    let mut after = all.to_vec();
    for release in after.iter_mut().filter(|release| affected().any(|one| one.hash == release.hash))
    {
        release.recall =
            Some(Recall { job: recalled.job.clone(), date: String::new(), reason: String::new() });
    }
    let names: BTreeSet<&str> =
        affected().filter(|one| one.is_current()).map(|one| one.name.as_str()).collect();
    html! {
        @if !dependents.is_empty() {
            @let addresses: Vec<String> = dependents.iter().map(|one| one.address()).collect();
            p.problem { "These models build on it, and are recalled too: " (addresses.join(", ")) "." }
        }
        @for name in &names {
            p.problem {
                "Programs that use " code { (name) (CURRENT) }
                @match find_current(&after, name) {
                    Some(successor) => { " return to version " (successor.version) "." }
                    None => { " fail until another version is promoted." }
                }
            }
            @if let Some((successor, current)) = find_current(&after, name).zip(find_current(all, name)) {
                (describe_changes(successor, current))
            }
        }
        @if names.is_empty() { p { "No current version changes." } }
    }
}
