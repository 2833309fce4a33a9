//! The `/studies/STUDY/close` page, which closes a study early after confirmation.

use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Redirect;
use maud::{Markup, html};
use tributary_control_plane::api::caller::required_owner;
use tributary_control_plane::studies::{self, StudyStatus};
use tributary_render::forms;

use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::visitor::Visitor;

/// Whether the study has not ended and the visitor may close it.
pub fn may_close(visitor: &Visitor, study: &StudyStatus) -> bool {
    // `required_owner` returns `None` for an operator, who may also close other users' studies.
    let is_operator = visitor.member().is_some_and(|member| required_owner(member).is_none());
    !study.is_over
        && (is_operator || visitor.owns(&study.submitter))
        && visitor.may_open("/studies/{study}/close")
}

/// Renders the confirmation page.
///
/// # Errors
/// If the study is unknown, has ended or belongs to another user.
pub async fn page(visitor: Visitor, Path(hash): Path<String>) -> Result<PageContent, ErrorPage> {
    let (_, token) = visitor.require_member()?;
    let study = studies::status(&visitor.view(), &hash).await?;
    if !may_close(&visitor, &study) {
        let text =
            format!("The study belongs to {}. Status: {}.", study.submitter, study.summary());
        return Err(ErrorPage::new(StatusCode::CONFLICT, "This study cannot be closed", &text));
    }
    let address = format!("/studies/{}", study.hash);
    let main = html! {
        p { "No new job or query can use a closed study. Waiting and running jobs continue." }
        (forms::post(&format!("{address}/close"), token, &Markup::default(), "Close the study"))
        p { a href=(address) { "Leave it open" } }
    };
    Ok(PageContent::new(format!("Close {}?", study.study.title), main))
}

/// Closes the study.
///
/// # Errors
/// As [`page`].
pub async fn close(visitor: Visitor, Path(hash): Path<String>) -> Result<Redirect, ErrorPage> {
    let actor = visitor.actor()?;
    let (study, _) = studies::close(&visitor.portal.store, &hash, actor.name(), &actor).await?;
    Ok(Redirect::to(&format!("/studies/{}", study.hash)))
}
