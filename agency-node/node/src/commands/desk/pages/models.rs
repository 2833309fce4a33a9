//! The `/models` pages, which show the models of the agency's training jobs and offer their signed releases.

use axum::Extension;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse as _, Response};
use maud::{Markup, html};
use tributary_render::{Column, facts, message, table};

use super::{PageResult, RequestContext, run_blocking};
use crate::commands::desk::PageContent;
use crate::commands::desk::gate::{DeskRequest, failure_page};
use crate::commands::model::held::{self, HeldJob};
use crate::commands::model::list::{describe_holding, describe_privacy};
use crate::commands::support::context;
use crate::data_dir::DataDir;
use crate::state::audit::{self, Event};
use crate::state::releases::Files;

/// Renders the list of models, newest first.
pub async fn list(Extension(desk_request): RequestContext) -> PageResult {
    let dir = &desk_request.desk.dir;
    let jobs = held::all(dir, &desk_request.storage().await?).await.map_err(failure_page)?;
    let columns =
        ["job", "state", "dataset", "quality", "privacy", "this agency holds"].map(Column::Text);
    let rows: Vec<Vec<Markup>> = jobs.iter().rev().map(|held| row(dir, held)).collect();
    let main = html! {
        @if rows.is_empty() {
            p { "This agency holds no model yet. It receives the model of every training job in which it takes part." }
        } @else {
            (table("Models", &columns, &rows))
        }
    };
    Ok(PageContent::new("Models", main))
}

/// Renders a model's quality, privacy cost, download and card.
pub async fn page(Extension(desk_request): RequestContext, Path(job): Path<String>) -> PageResult {
    let held = find(&desk_request, &job).await?;
    let main = match held.card(&desk_request.desk.dir) {
        None => {
            html! { p { (message(&format!("This agency holds {}.", describe_holding(&held)))) } }
        }
        Some(card) => html! {
            p.lead { (card.description) }
            (facts(&[
                ("this agency holds", held.status()),
                ("predicts", card.model.label.clone()),
                ("quality", card.describe_quality()),
                ("privacy", describe_privacy(&card)),
            ]))
            @if held.listed.as_ref().is_none_or(|release| release.recall.is_none()) {
                p { a.button href={ "/models/" (held.hash) "/release" } { "Download the signed release" } }
            }
            section {
                h2 { "Model card" }
                @for section in card.sections() { (section.folded()) }
            }
        },
    };
    let main = html! {
        @if let Some(release) = &held.listed {
            p.problem[release.needs_attention()] { "State: " (release.to_string()) "." }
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

fn row(dir: &DataDir, held: &HeldJob) -> Vec<Markup> {
    let card = held.card(dir);
    let [address, date, state] = held.describe_listing();
    vec![
        html! { div { a href={ "/models/" (held.hash) } { (held.identifier) } div.note { (address) " " (date) } } },
        html! { (state) },
        html! { (held.dataset) },
        html! { (card.as_ref().map(|card| card.describe_quality()).unwrap_or_default()) },
        html! { (card.as_ref().map(describe_privacy).unwrap_or_default()) },
        message(&describe_holding(held)),
    ]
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
