//! The `/models/JOB/promote` page, which makes a version current after confirmation.

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Redirect;
use maud::{Markup, html};
use tributary_control_plane::models::releases;
use tributary_model_files::release_list::page::{VersionRow, sections};
use tributary_model_files::release_list::{CURRENT, Release};
use tributary_render::forms;

use super::{PATH, load_releases, require_release, to_row};
use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::throttle::run_throttled;
use crate::request::visitor::Visitor;

/// The page's route.
pub const ROUTE: &str = "/models/{job}/promote";

/// Returns the words for promoting a release, or `None` if that is impossible or would change nothing.
pub(super) fn choose_verb(release: &Release, all: &[Release]) -> Option<&'static str> {
    if !release.can_be_current() || (release.is_current() && release.promotion.is_some()) {
        return None;
    }
    let is_earlier =
        find_current(release, all).is_some_and(|current| current.version > release.version);
    Some(if is_earlier && !release.candidate { "Roll back" } else { "Promote" })
}

/// Renders the confirmation page, with the version beside the one that it replaces.
///
/// # Errors
/// If the job has no release that can be promoted.
pub async fn page(visitor: Visitor, Path(id): Path<String>) -> Result<PageContent, ErrorPage> {
    let (_, token) = visitor.require_member()?;
    let all = load_releases(&visitor, "").await?;
    let release = require_release(&all, &id)?;
    if choose_verb(release, &all).is_none() {
        let text = format!("{} is {}.", release.address(), release.describe_state());
        return Err(ErrorPage::new(StatusCode::CONFLICT, "This version cannot be promoted", &text));
    }
    let replaced = find_current(release, &all).filter(|current| current.hash != release.hash);
    let rows: Vec<VersionRow> = replaced.into_iter().chain([release]).map(to_row).collect();
    let main = html! {
        p {
            @if release.is_current() {
                "This version is already current, and a promotion keeps it so. "
            } @else {
                "Programs that use " code { (release.name) (CURRENT) } " switch to version " (release.version)
                " as soon as their agency's node has it. "
            }
            "Later jobs of this name become candidates. Promoting another version reverses the choice."
        }
        @if let Some(current) = replaced { (describe_changes(release, current)) }
        (sections(&rows, &[]))
        (forms::post(&format!("{PATH}/{id}/promote"), token, &Markup::default(), &format!("Make {} current", release.address())))
        p { a href=(PATH) { "Change nothing" } }
    };
    Ok(PageContent::new(format!("Make {} current?", release.address()), main))
}

/// Promotes the release.
///
/// # Errors
/// If the job has no release, or that is recalled or unfinished.
pub async fn promote(visitor: Visitor, Path(id): Path<String>) -> Result<Redirect, ErrorPage> {
    let (view, actor) = (visitor.view(), visitor.actor()?);
    run_throttled(async move { releases::promote(&view, &id, &actor).await }).await??;
    Ok(Redirect::to(PATH))
}

/// Says what the agencies' batches lose if `release` replaces `current`.
pub(super) fn describe_changes(release: &Release, current: &Release) -> Markup {
    html! {
        @for change in release.find_changes(current) {
            p.problem {
                "Compared with " (current.address()) ", " (change.describe(releases::MAX_NAMED_COLUMNS)) "."
            }
        }
    }
}

fn find_current<'a>(release: &Release, all: &'a [Release]) -> Option<&'a Release> {
    all.iter().find(|other| other.name == release.name && other.is_current())
}
