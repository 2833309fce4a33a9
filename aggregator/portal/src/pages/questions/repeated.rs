//! The `/answers/JOB/again` page, which repeats a query at the full cost, without any agencies that prevented its
//! answer.

use axum::extract::Path;
use axum::response::Redirect;
use maud::{Markup, html};
use tributary_control_plane::api::caller::own_only;
use tributary_control_plane::catalogue::{self, Entry};
use tributary_control_plane::error::OperationError;
use tributary_control_plane::jobs::{arrange, cancellation, job_names};
use tributary_control_plane::query::driver::Reuse;
use tributary_control_plane::query::{Ended, Inquiry, agencies_in_words};
use tributary_control_plane::studies;
use tributary_control_plane::view::View;
use tributary_render::forms;

use super::question;
use crate::content::answers;
use crate::content::asking::{self, New, Prepared};
use crate::request::page_content::{PageContent, Problem};
use crate::request::trouble::Trouble;
use crate::request::turns::in_turn;
use crate::request::visitor::Visitor;

/// An earlier query, prepared for resubmission.
struct Again {
    inquiry: Inquiry,
    /// An answer that the earlier job has is not reused: the visitor wants a new one.
    reuse: Reuse,
    /// Whether the earlier job is still waiting for an agency that is now omitted.
    waits: bool,
    /// The catalogue that it was made from.
    entries: Vec<Entry>,
}

impl Again {
    async fn of(view: &View, id: &str) -> Result<Self, Trouble> {
        let job = job_names::job(view, id).await?;
        let spec = answers::question(&job)?;
        let entries = catalogue::all(view).await?;
        let study = match &spec.study {
            Some(hash) => Some(studies::status(view, hash).await?),
            None => None,
        };
        let none = || Problem::unknown("This job is not a query.");
        let mut inquiry = Inquiry::again(spec, &entries, study.as_ref()).ok_or_else(none)?;
        let status = arrange::status_of(view, &job).await?;
        let ended = Ended::of(&status, true).unwrap_or_default();
        if let Some((agencies, why)) = ended.as_ref().and_then(Ended::without) {
            inquiry.leave_out(&agencies, &why);
        }
        let reuse = if ended == Some(Ended::Done) { Reuse::Never } else { Reuse::Allowed };
        Ok(Self { inquiry, reuse, entries, waits: matches!(ended, Some(Ended::Missing(_))) })
    }
}

/// Renders the cost and the submit button.
///
/// # Errors
/// If the job is not a query or too few agencies remain, or from the store.
pub async fn page(visitor: Visitor, Path(id): Path<String>) -> Result<PageContent, Problem> {
    let ((_, token), who, asked) = (visitor.person()?, visitor.clone(), id.clone());
    let prepared = in_turn(async move {
        let Again { inquiry, entries, reuse, .. } = Again::of(&who.view(), &asked).await?;
        asking::prepare(&who, inquiry, &entries, reuse).await
    });
    let main = match prepared.await?? {
        Prepared::Known { job, .. } => html! {
            p { "These agencies were asked before: " a href={ "/answers/" (job) } { "see their answer" } "." }
        },
        Prepared::New(new) => costs(&new, &id, token),
    };
    let main = html! { (main) p { a href={ "/answers/" (id) } { "Back to the query" } } };
    Ok(PageContent::new("Ask again", main))
}

/// Submits the query and redirects to its answer page.
///
/// # Errors
/// As [`page`], and if the user's queue quota is reached.
pub async fn ask(visitor: Visitor, Path(id): Path<String>) -> Result<Redirect, Problem> {
    let asked = in_turn(async move {
        let Again { inquiry, reuse, waits, .. } = Again::of(&visitor.view(), &id).await?;
        let job = asking::ask(&visitor, inquiry, reuse).await?;
        if waits && job != id {
            let (own_only, actor) = (own_only(visitor.person()?.0), visitor.actor()?);
            let ended =
                cancellation::cancel(&visitor.portal.store, &id, actor.name(), own_only, &actor);
            match ended.await {
                // Another user's job cannot be cancelled, and keeps waiting.
                Ok(()) | Err(OperationError::Refused(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok::<_, Trouble>(job)
    });
    let job = asked.await??;
    Ok(Redirect::to(&format!("/answers/{job}")))
}

fn costs(new: &New, id: &str, token: &str) -> Markup {
    let (action, button) =
        (format!("/answers/{id}/again"), agencies_in_words(new.spec.agencies.len()));
    html! {
        section {
            h2 { "What it costs" }
            (question::costs(new))
            (forms::post(&action, token, &Markup::default(), &format!("Ask {button}")))
        }
    }
}
