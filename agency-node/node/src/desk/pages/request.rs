//! `/requests/HASH`: the brief of a job or study, its fit to the terms of use, its budget impact and the decision
//! forms.

use axum::Extension;
use axum::extract::Path;
use axum::http::StatusCode;
use maud::html;
use tributary_render::Section;

use super::decision::{self, Subject};
use super::{PageResult, VisitContext, run_blocking, without_command_hint};
use crate::approval::briefs;
use crate::commands::requests::studies::{self, OfferedStudy};
use crate::commands::requests::{RequestStatus, TableInspection, inspect_table, request_status};
use crate::commands::support::context::CommandContext;
use crate::consent::brief::JobBrief;
use crate::consent::studies::read_terms;
use crate::desk::PageContent;
use crate::desk::gate::{Visit, problem, refused};
use crate::desk::service::unlock;

/// Renders the page.
pub async fn page(Extension(visit): VisitContext, Path(hash): Path<String>) -> PageResult {
    run_blocking(async {
        let context = visit.context().await?;
        match studies::find(&context, &hash).await.map_err(refused)? {
            Some(study) => Ok(study_page(&visit, &context, &study)),
            None => job_page(&visit, &context, &hash).await,
        }
    })
}

fn study_page(visit: &Visit, context: &CommandContext, offered: &OfferedStudy) -> PageContent {
    let (brief, state) = (offered.brief(context), offered.state(context));
    let subject = Subject {
        request: &state,
        last_day: Some(&offered.study.until),
        may_bring_networks: brief.may_train() && context.policy.allows_networks(),
        refused: (state.state == "excluded").then(|| state.why.clone()),
    };
    let main = html! {
        p.lead { (offered.study.purpose) }
        (status_section(&state, &offered.warnings(context)))
        @for section in briefs::study_sections(&brief) { (section) }
        (decision::section(visit, context, &subject))
    };
    PageContent::new(state.name, main)
}

async fn job_page(visit: &Visit, context: &CommandContext, hash: &str) -> PageResult {
    let unknown = |error: anyhow::Error| {
        problem(StatusCode::NOT_FOUND, "There is no such request", &format!("{error:#}"))
    };
    let request = context.request(hash).await.map_err(unknown)?;
    let job = context.parse_job(&request).map_err(refused)?;
    let address = format!("/requests/{}", request.job);
    let locked = unlock::access_denied_notice(visit, context, &job.spec().dataset, &address);
    let TableInspection { rows, warnings } = match locked {
        Some(_) => TableInspection { rows: None, warnings: Vec::new() },
        None => inspect_table(context, &job),
    };
    let (brief, state) = (context.brief_with(&job, rows), request_status(context, &request));
    let refusal = context.consent.refusal(&request.job);
    let by_policy = brief.policy.as_ref().map(|why| format!("the policy refuses the job: {why}"));
    let subject = Subject {
        request: &state,
        last_day: None,
        may_bring_networks: false,
        refused: refusal
            .map(|no| format!("{no}. That ended the job here permanently"))
            .or(by_policy),
    };
    let terms = terms(context, &brief).await.map_err(refused)?;
    let main = html! {
        p.lead { (brief.purpose) }
        (status_section(&state, &warnings))
        (locked.unwrap_or_default())
        @for section in briefs::job_sections(&brief) { (section) }
        (terms)
        (decision::section(visit, context, &subject))
    };
    Ok(PageContent::new(state.name, main))
}

/// Renders the status section. `warnings` are the table's problems for a job.
fn status_section(state: &RequestStatus, warnings: &[String]) -> Section {
    briefs::status_section(
        state.state,
        &without_command_hint(&state.why),
        &state.first_seen,
        warnings,
    )
}

/// Renders a job's fit to its dataset's terms of use, which is that of its study.
async fn terms(context: &CommandContext, brief: &JobBrief) -> anyhow::Result<Section> {
    let section = Section::new("Terms of the dataset");
    let offered = match &brief.study {
        Some(named) => studies::find(context, &named.hash).await?,
        None => {
            let terms =
                read_terms(&context.cards, &brief.data.dataset).map_err(anyhow::Error::msg)?;
            return Ok(match terms {
                Some(terms) => section
                    .paragraph(format!("{}.", terms.describe()))
                    .paragraph("This job names no study that says how it fits them."),
                None => section.paragraph("There are none, since the dataset has no card."),
            });
        }
    };
    Ok(match offered {
        Some(offered) => briefs::terms_section(&offered.brief(context)),
        None => section.warn(["The job names a study that is not known here."]),
    })
}
