//! `/studies/STUDY/close`: closes a study before its last day, after asking.

use axum::Extension;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Redirect;
use maud::{Markup, html};
use tributary_pages::forms;

use super::Here;
use crate::caller::own_only;
use crate::portal::Portal;
use crate::portal::gate::Visitor;
use crate::portal::page_content::{PageContent, Problem};
use crate::studies::{self, StudyStatus};

/// Whether somebody may close a study, and can.
pub fn may_close(portal: &Portal, visitor: &Visitor, study: &StudyStatus) -> bool {
    let is_for = visitor.member().is_some_and(|member| own_only(member).is_none());
    !study.is_over
        && (is_for || visitor.owns(&study.submitter))
        && portal.admits(visitor, "/studies/{study}/close")
}

/// Asks whether to close it.
///
/// # Errors
/// For a study that there is not, that is over, or that is somebody else's.
pub async fn page(
    State(portal): Here,
    Extension(visitor): Extension<Visitor>,
    Path(hash): Path<String>,
) -> Result<PageContent, Problem> {
    let (_, token) = visitor.person()?;
    let study = studies::status(&portal.view(&visitor), &hash).await?;
    if !may_close(&portal, &visitor, &study) {
        let text = format!("It is one of {} and {}.", study.submitter, study.in_short());
        return Err(Problem::new(StatusCode::CONFLICT, "This study cannot be closed", &text));
    }
    let address = format!("/studies/{}", study.hash);
    let main = html! {
        p { "No job or question can name it from then on. Those that wait or run go on." }
        (forms::post(&format!("{address}/close"), token, &Markup::default(), "Close the study"))
        p { a href=(address) { "Leave it open" } }
    };
    Ok(PageContent::new(format!("Close {}?", study.study.title), main))
}

/// Closes it.
///
/// # Errors
/// As [`page`].
pub async fn close(
    State(portal): Here,
    Extension(visitor): Extension<Visitor>,
    Path(hash): Path<String>,
) -> Result<Redirect, Problem> {
    let (member, _) = visitor.person()?;
    let (who, actor) = (member.to_string(), portal.actor(member));
    let (study, _) = studies::close(&portal.store, &hash, &who, &actor).await?;
    Ok(Redirect::to(&format!("/studies/{}", study.hash)))
}
