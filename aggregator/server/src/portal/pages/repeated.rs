//! `/answers/JOB/again`: the same question once more, at the full cost; without those that gave no answer, if there was
//! none.

use axum::Extension;
use axum::extract::{Path, State};
use axum::response::Redirect;
use maud::{Markup, html};
use tributary_pages::forms;
use tributary_wire::Text;
use tributary_wire::control::Wanted;

use super::{Here, question};
use crate::caller::own_only;
use crate::operations::OperationError;
use crate::portal::answers;
use crate::portal::asking::{self, New, Prepared};
use crate::portal::gate::Visitor;
use crate::portal::page_content::{PageContent, Problem};
use crate::portal::trouble::Trouble;
use crate::portal::turns::in_turn;
use crate::query::{Ended, Inquiry, agencies_in_words};
use crate::view::View;
use crate::{arrange, catalogue, operations, studies};

/// An earlier question, as it can be asked once more.
struct Again {
    inquiry: Inquiry,
    /// Whether it has an answer already, which is not enough.
    is_anew: bool,
    /// Whether the earlier one waits for somebody who is not asked any more.
    waits: bool,
}

impl Again {
    async fn of(view: &View, id: &str) -> Result<Self, Trouble> {
        let job = operations::job(view, id).await?;
        let spec = answers::question(&job).map_err(Trouble::Other)?;
        let entries = catalogue::find(view, &Wanted::Words(Text::default())).await?;
        let study = match &spec.study {
            Some(hash) => Some(studies::status(view, hash).await?),
            None => None,
        };
        let none = || Trouble::Other(Problem::unknown("This job asks nothing."));
        let mut inquiry = Inquiry::again(&spec, &entries, study.as_ref()).ok_or_else(none)?;
        let status = arrange::status(view, id).await?;
        let ended = Ended::of(&status, true).unwrap_or_default();
        if let Some((agencies, why)) = ended.as_ref().and_then(Ended::without) {
            inquiry.leave_out(&agencies, &why);
        }
        let is_anew = ended == Some(Ended::Done);
        Ok(Self { inquiry, is_anew, waits: matches!(ended, Some(Ended::Missing(_))) })
    }
}

/// What it costs, with the button that asks.
///
/// # Errors
/// For a job that asks nothing, if too few agencies are left, or from the store.
pub async fn page(
    State(portal): Here,
    Extension(visitor): Extension<Visitor>,
    Path(id): Path<String>,
) -> Result<PageContent, Problem> {
    let (member, token) = visitor.person()?;
    let (view, asked, who) = (portal.view(&visitor), id.clone(), member.to_string());
    let prepared = in_turn(async move {
        let Again { inquiry, is_anew, .. } = Again::of(&view, &asked).await?;
        asking::prepare(&view, &inquiry, is_anew, &who).await
    });
    let main = match prepared.await?? {
        Prepared::Known { job, .. } => html! {
            p { "These agencies were asked before: " a href={ "/answers/" (job) } { "see their answer" } "." }
        },
        Prepared::New(new) => costs(&new, &id, token),
    };
    let main = html! { (main) p { a href={ "/answers/" (id) } { "Back to the question" } } };
    Ok(PageContent::new("Ask again", main))
}

/// Asks, and leads to where the answer will be.
///
/// # Errors
/// As [`page`], and for one question too many.
pub async fn ask(
    State(portal): Here,
    Extension(visitor): Extension<Visitor>,
    Path(id): Path<String>,
) -> Result<Redirect, Problem> {
    let member = visitor.person()?.0.clone();
    let asked = in_turn(async move {
        let Again { inquiry, is_anew, waits } = Again::of(&portal.view(&visitor), &id).await?;
        let job = asking::ask(&portal, &member, &inquiry, is_anew).await?;
        if waits && job != id {
            let (who, actor) = (member.to_string(), portal.actor(&member));
            let ended = operations::cancel(&portal.store, &id, &who, own_only(&member), &actor);
            match ended.await {
                // Somebody else's waits on.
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
