//! `/requests/HASH`: what a job would do here or a study asks for, how it fits the terms, what it takes of the budget, and
//! the decision.

use axum::Extension;
use axum::extract::Path;
use axum::http::StatusCode;
use maud::html;
use tributary_render::Section;

use super::decision::{self, Subject};
use super::{Answer, Here, at_once, in_a_page};
use crate::approval::briefs;
use crate::commands::requests::studies::{self, OfferedStudy};
use crate::commands::requests::{Look, State, look, state_of};
use crate::commands::support::context::CommandContext;
use crate::consent::brief::Brief;
use crate::consent::studies::terms_of;
use crate::desk::PageContent;
use crate::desk::gate::{Visit, problem, refused};
use crate::desk::service::unlock;

/// The page.
pub async fn page(Extension(here): Here, Path(hash): Path<String>) -> Answer {
    at_once(async {
        let context = here.context().await?;
        match studies::find(&context, &hash).await.map_err(refused)? {
            Some(study) => Ok(of_study(&here, &context, &study)),
            None => of_job(&here, &context, &hash).await,
        }
    })
}

fn of_study(here: &Visit, context: &CommandContext, offered: &OfferedStudy) -> PageContent {
    let (brief, state) = (offered.brief(context), offered.state(context));
    let subject = Subject {
        request: &state,
        last_day: Some(&offered.study.until),
        may_bring_networks: brief.may_train() && context.policy.allows_networks(),
        refused: (state.state == "excluded").then(|| state.why.clone()),
    };
    let main = html! {
        p.lead { (offered.study.purpose) }
        (stands(&state, &offered.warnings(context)))
        @for section in briefs::study(&brief) { (section) }
        (decision::section(here, context, &subject))
    };
    PageContent::new(state.name, main)
}

async fn of_job(here: &Visit, context: &CommandContext, hash: &str) -> Answer {
    let unknown = |error: anyhow::Error| {
        problem(StatusCode::NOT_FOUND, "There is no such request", &format!("{error:#}"))
    };
    let request = context.request(hash).await.map_err(unknown)?;
    let asked = context.read(&request).map_err(refused)?;
    let address = format!("/requests/{}", request.job);
    let locked = unlock::obstacle(here, context, &asked.spec().dataset, &address);
    let Look { rows, warnings } = match locked {
        Some(_) => Look { rows: None, warnings: Vec::new() },
        None => look(context, &asked),
    };
    let (brief, state) = (context.brief_with(&asked, rows), state_of(context, &request));
    let refusal = context.consent.refusal(&request.job);
    let by_policy = brief.policy.as_ref().map(|why| format!("the policy refuses the job: {why}"));
    let subject = Subject {
        request: &state,
        last_day: None,
        may_bring_networks: false,
        refused: refusal.map(|no| format!("{no}. That ended the job here for good")).or(by_policy),
    };
    let terms = terms(context, &brief).await.map_err(refused)?;
    let main = html! {
        p.lead { (brief.purpose) }
        (stands(&state, &warnings))
        (locked.unwrap_or_default())
        @for section in briefs::job(&brief) { (section) }
        (terms)
        (decision::section(here, context, &subject))
    };
    Ok(PageContent::new(state.name, main))
}

/// `warnings`: what is wrong with the table for a job.
fn stands(state: &State, warnings: &[String]) -> Section {
    briefs::stands(state.state, &in_a_page(&state.why), &state.first_seen, warnings)
}

/// How a job fits the terms of its dataset: as the study that it names does.
async fn terms(context: &CommandContext, brief: &Brief) -> anyhow::Result<Section> {
    let section = Section::new("Terms of the dataset");
    let offered = match &brief.study {
        Some(named) => studies::find(context, &named.hash).await?,
        None => {
            let terms =
                terms_of(&context.cards, &brief.data.dataset).map_err(anyhow::Error::msg)?;
            return Ok(match terms {
                Some(terms) => section
                    .say(format!("{}.", terms.words()))
                    .say("This job names no study that says how it fits them."),
                None => section.say("There are none, since the dataset has no card."),
            });
        }
    };
    Ok(match offered {
        Some(offered) => briefs::terms(&offered.brief(context)),
        None => section.warn(["The job names a study that is not known here."]),
    })
}
