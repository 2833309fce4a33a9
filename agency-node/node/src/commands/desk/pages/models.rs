//! The `/models` pages, which show the agency's models with their state and its own gain, and offer their signed releases.

use axum::Extension;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use maud::{Markup, html};
use tributary_model_files::release_list::page::{VersionRow, sections, state_line};
use tributary_render::operators::operator_note;
use tributary_render::{Column, facts, message, nowrap, table};
use tributary_training::scoring::gain::Verdict;

use super::{PageResult, RequestContext, run_blocking};
use crate::commands::desk::PageContent;
use crate::commands::desk::gate::{DeskRequest, failure_page};
use crate::commands::model::adaptation::{ADAPTED, Adaptation};
use crate::commands::model::held::{self, HeldJob};
use crate::commands::model::list::{describe_holding, describe_privacy};
use crate::commands::support::context::{self, CommandContext};
use crate::state::audit::{self, Event};
use crate::state::releases::Files;
use crate::state::releases::comparisons::{Comparisons, Kept};

/// The headings of the desk's own columns in the list of versions.
const HEADINGS: [&str; 2] = ["gain at this agency", "this agency holds"];

/// Tells operators how a gain is measured.
const HOW_TO_COMPARE: &str = "`tributary node model compare MODEL` measures this agency's gain over training alone, and \
    `tributary node model compare EARLIER LATER` that of a later version. Neither costs privacy budget.";

/// Renders the versions of each model, and then the training jobs that have no version.
pub async fn list(Extension(desk_request): RequestContext) -> PageResult {
    let dir = &desk_request.desk.dir;
    let jobs = held::all(dir, &desk_request.storage().await?).await.map_err(failure_page)?;
    let context = desk_request.context().await.ok();
    let (mut versions, mut unlisted) = (Vec::new(), Vec::new());
    for held in jobs.iter().rev() {
        let (card, link) = (held.card(dir), format!("/models/{}", held.hash));
        let privacy = card.as_ref().map(describe_privacy).unwrap_or_default();
        let adaptation = Adaptation::find_kept(dir, &held.hash).ok().flatten();
        let cells = vec![
            gain(&desk_request, context.as_ref(), held),
            html! {
                div {
                    (message(&describe_holding(held)))
                    div.note { "dataset " (held.dataset) }
                    div.note { (privacy) }
                    @if let Some(adaptation) = &adaptation { div.note { "and " (adaptation.describe()) ", without privacy" } }
                }
            },
        ];
        if let Some(mut release) = held.listed.clone() {
            // A list that an earlier release has stored does not name the records.
            if let Some(records) = card.and_then(|card| card.describe_measured_records()) {
                release.measured_on = records;
            }
            versions.push(VersionRow { release, link, cells });
        } else {
            let quality = card.map(|card| card.describe_quality()).unwrap_or_default();
            let first = vec![html! { a href=(link) { (held.identifier) } }, html! { (quality) }];
            unlisted.push([first, cells].concat());
        }
    }
    let main = html! {
        @if jobs.is_empty() {
            p { "This agency holds no model yet. It receives the model of every training job in which it takes part." }
        } @else {
            (sections(&versions, &HEADINGS))
            (operator_note(HOW_TO_COMPARE))
        }
        @if !unlisted.is_empty() {
            @let columns = ["job", "quality", HEADINGS[0], HEADINGS[1]].map(Column::Text);
            section { h2 { "Training jobs without a version" } (table("Jobs, newest first", &columns, &unlisted)) }
        }
    };
    Ok(PageContent::new("Models", main))
}

/// Renders a model's quality, privacy cost, download and card.
pub async fn page(Extension(desk_request): RequestContext, Path(job): Path<String>) -> PageResult {
    let held = find(&desk_request, &job).await?;
    let context = desk_request.context().await.ok();
    let adaptation = run_blocking(render_adaptation(&desk_request, context.as_ref(), &held));
    let adaptation =
        adaptation.unwrap_or_else(|error| html! { p { (message(&format!("{error:#}"))) } });
    let main = match held.card(&desk_request.desk.dir) {
        None => html! {
            p { (message(&format!("This agency holds {}.", describe_holding(&held)))) }
            (adaptation)
        },
        Some(card) => html! {
            p.lead { (card.description) }
            (facts(&[
                ("this agency holds", held.status()),
                ("predicts", card.model.label.clone()),
                ("quality", card.describe_quality()),
                ("measured on", card.describe_measured_records().unwrap_or_default()),
                ("privacy", describe_privacy(&card)),
            ]))
            @if held.listed.as_ref().is_none_or(|release| release.recall.is_none()) {
                p { a.button href={ "/models/" (held.hash) "/release" } { "Download the signed release" } }
            }
            section {
                h2 { "Gain at this agency" }
                (gain(&desk_request, context.as_ref(), &held))
                (operator_note(HOW_TO_COMPARE))
            }
            (adaptation)
            section {
                h2 { "Model card" }
                @for section in card.sections() { (section.folded()) }
            }
        },
    };
    let main = html! {
        @if let Some(release) = &held.listed {
            (state_line(release, &html! { a href="/models" { "All versions" } }))
        }
        (main)
    };
    Ok(PageContent::new(format!("The model of {}", held.identifier), main))
}

/// Sends a job's signed release as a tar archive to a steward of its dataset. It has no personalised tensors.
pub async fn download(
    Extension(desk_request): RequestContext,
    Path(job): Path<String>,
) -> Result<Response, PageContent> {
    run_blocking(async {
        let (held, context) = (find(&desk_request, &job).await?, desk_request.context().await?);
        desk_request.check_dataset(&context, &held.dataset)?;
        if let Some(release) = held.listed.as_ref().filter(|release| release.recall.is_some()) {
            return Err(PageContent::error(
                StatusCode::CONFLICT,
                "This model is recalled",
                &release.to_string(),
            ));
        }
        let (_, files) = held.open_release(&desk_request.desk.dir).map_err(failure_page)?;
        let archive = pack(&held.identifier, files).map_err(failure_page)?;
        let steward = desk_request.steward.as_ref().map(|steward| steward.name.clone());
        let event = Event::Operator {
            command: "model download".to_owned(),
            outcome: format!("the signed release of job {}", held.hash),
            by: steward.unwrap_or_else(audit::describe_account),
        };
        context::record_event(&context.storage, &event).await.map_err(failure_page)?;
        let headers = [
            (CONTENT_TYPE, "application/octet-stream".to_owned()),
            (CONTENT_DISPOSITION, format!("attachment; filename=\"{}.tar\"", held.identifier)),
        ];
        Ok((headers, archive).into_response())
    })
}

async fn find(desk_request: &DeskRequest, job: &str) -> Result<HeldJob, PageContent> {
    let found = held::find(&desk_request.desk.dir, &desk_request.storage().await?, job).await;
    found.map_err(|error| {
        PageContent::error(StatusCode::NOT_FOUND, "There is no such model", &format!("{error:#}"))
    })
}

/// Renders the adaptation that the node keeps of a model, if any. Only a dataset's stewards see how it has changed since.
async fn render_adaptation(
    desk_request: &DeskRequest,
    context: Option<&CommandContext>,
    held: &HeldJob,
) -> anyhow::Result<Markup> {
    let Some(adaptation) = Adaptation::find_kept(&desk_request.desk.dir, &held.hash)? else {
        return Ok(html! {});
    };
    let is_steward = |context: &&CommandContext| {
        let mut tables = adaptation.basis.tables.iter();
        tables.all(|table| desk_request.check_dataset(context, &table.dataset).is_ok())
    };
    let changes = match context.filter(is_steward) {
        Some(context) => adaptation.find_changes(context).await?,
        None => Vec::new(),
    };
    let name = format!("{}{ADAPTED}", held.name());
    Ok(html! {
        section {
            h2 { "Adaptation" }
            p {
                "This node keeps " (adaptation.describe()) ", which commands call " code { (name) } ". It has no differential "
                "privacy, so it is as sensitive as the records, and no download contains it. A recall of this model applies to it too."
            }
            @for change in &changes { p { b { (message(&change.describe(&name))) } } }
        }
    })
}

/// Renders the latest local comparisons of a model. They have no noise, so only the scored dataset's stewards see them.
fn gain(desk_request: &DeskRequest, context: Option<&CommandContext>, held: &HeldJob) -> Markup {
    let comparisons = desk_request.desk.dir.releases().comparisons(&held.hash);
    render_comparisons(&comparisons, &|dataset| {
        context.is_some_and(|context| desk_request.check_dataset(context, dataset).is_ok())
    })
}

fn render_comparisons(comparisons: &Comparisons, is_steward_of: &dyn Fn(&str) -> bool) -> Markup {
    let kept = comparisons.with_alone.iter().chain(&comparisons.with_version);
    let (shown, hidden): (Vec<&Kept>, Vec<&Kept>) =
        kept.partition(|kept| is_steward_of(&kept.dataset));
    html! {
        div {
            @for Kept { date, dataset, outcome } in &shown {
                @let verdict = match outcome.gain.verdict {
                    Verdict::Better => "Better than",
                    Verdict::Worse => "Worse than",
                    Verdict::Undecided => "No clear difference from",
                };
                div { b { (verdict) " " (outcome.against) } }
                div.note { (outcome.to_string()) ", compared on " (nowrap(date)) " (dataset " (dataset) ")" }
            }
            @if !hidden.is_empty() {
                span.note { "a result is shown only to the scored dataset's stewards" }
            } @else if shown.is_empty() {
                span.note { "not compared yet" }
            }
        }
    }
}

/// Packs the files into a tar archive, in the directory `folder`.
fn pack(folder: &str, files: Files) -> std::io::Result<Vec<u8>> {
    let modified_at = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let mut archive = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = tar::Header::new_ustar();
        header.set_size(content.len() as u64);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(modified_at);
        archive.append_data(&mut header, format!("{folder}/{name}"), content.as_slice())?;
    }
    archive.into_inner()
}

#[cfg(test)]
mod tests {
    use tributary_inference::compare::Outcome;
    use tributary_training::scoring::gain::Gain;

    use super::*;

    #[test]
    fn a_result_is_shown_only_to_the_stewards_of_the_scored_dataset() {
        let kept = |dataset: &str, against: &str| Kept {
            date: "2026-01-02".into(),
            dataset: dataset.into(),
            outcome: Outcome {
                against: against.into(),
                metric: "AUC".into(),
                score: 0.75,
                other_score: 0.5,
                gain: Gain::new(0.25, None),
                records: 9,
                origin: "of a separate table".into(),
            },
        };
        let comparisons = Comparisons {
            with_alone: Some(kept("stays", "training alone")),
            with_version: Some(kept("psychiatry", "stays@1")),
        };
        for (own, shown, hidden) in
            [("stays", "training alone", "stays@1"), ("psychiatry", "stays@1", "training alone")]
        {
            let page = render_comparisons(&comparisons, &|dataset| dataset == own).into_string();
            assert!(page.contains(shown) && !page.contains(hidden), "{page}");
        }
    }
}
