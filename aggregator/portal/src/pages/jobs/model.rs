//! The `/models/JOB` page: a model's quality and download, followed by its card and lineage, or the reason why it cannot
//! be exported.

use axum::body::Body;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use maud::{Markup, html};
use tokio_stream::{Stream, StreamExt as _};
use tributary_control_plane::audit::AuditEvent;
use tributary_control_plane::error::OperationError;
use tributary_control_plane::jobs::{StoredJob, job_names};
use tributary_control_plane::models::transfer::file_archive;
use tributary_control_plane::models::transfer::file_receiver::MODEL;
use tributary_control_plane::models::{export, fairness};
use tributary_control_plane::text::join_truncated;
use tributary_control_plane::{studies, unix_now};
use tributary_model_files::ModelCard;
use tributary_model_files::card::{Fairness, JSON, MARKDOWN};
use tributary_model_files::provenance::Lineage;
use tributary_model_files::release_list::page::state_line;
use tributary_render::operators::operator_note;
use tributary_render::{Section, facts, folded, message};
use tributary_store::StoreError;
use tributary_wire::control::FileChunk;

use super::result::{ModelResult, card_warnings};
use crate::pages::models::{self, load_releases};
use crate::request::page_content::{self, ErrorPage, PageContent};
use crate::request::throttle::run_throttled;
use crate::request::visitor::{Visitor, sign_in_required};

/// Maximum number of input columns that the summary names. The card lists all of them.
const MAX_NAMED_INPUTS: usize = 30;

/// Renders the model's page.
///
/// # Errors
/// If the job is unknown, or on a store error.
pub async fn page(visitor: Visitor, Path(id): Path<String>) -> Result<PageContent, ErrorPage> {
    let (job, who) = (authorise_results(&visitor, &id).await?, visitor.member().cloned());
    let store = visitor.portal.store.clone();
    let loaded = run_throttled(async move {
        let card = export::card(&store, &job).await;
        let model_lineage =
            match tributary_control_plane::models::lineage::load_cached(&store, &job).await {
                Ok(lineage) => Some(lineage),
                Err(OperationError::Store(error)) => return Err(error.into()),
                // The job has no result yet, and so no lineage.
                Err(_) => None,
            };
        let fairness_results = fairness::results_visible_to(&store, &job, who.as_ref()).await?;
        Ok::<_, OperationError>((card, model_lineage, fairness_results))
    });
    let (model_card, model_lineage, fairness_results) = loaded.await??;
    let model_card =
        split_export_error(model_card)?.map(|card| with_origin(card, model_lineage.as_ref()));
    let lineage: Vec<Section> = model_lineage.iter().flat_map(Lineage::sections).collect();
    let releases = models::load_states(&visitor).await?;
    let release = models::find_by_job(&releases, &id);
    let is_recalled = release.is_some_and(|release| release.recall.is_some());
    let main = html! {
        @if let Some(release) = release {
            @let decisions = models::decision_links(&visitor, release, &releases);
            (state_line(release, &html! { span.decisions { a href=(models::PATH) { "All versions" } (decisions) } }))
        }
        @match &model_card {
            Ok(_) if is_recalled => {},
            Ok(card) => { (summary(&visitor, &id, card)) },
            Err(why) => { p.problem { "This model cannot be exported from the aggregator: " (message(why)) "." } },
        }
        @for part in fairness_results.iter().flat_map(Fairness::sections) { (part.for_page()) }
        @if model_card.is_ok() || !lineage.is_empty() {
            section {
                h2 { "Details" }
                @if let Ok(card) = model_card {
                    @if !is_recalled { (links(&visitor, &id)) }
                    // The sections above show the fairness results in more detail than the card.
                    @let card = ModelCard { fairness: None, ..card };
                    @for section in card.sections() { (section.folded()) }
                }
                @for part in &lineage { (part.folded()) }
            }
        }
        p { a href={ "/jobs/" (id) } { "View job" } }
    };
    Ok(PageContent::new(format!("The model of {id}"), main))
}

/// Renders the model's purpose and result, and the conditions of its use.
fn summary(visitor: &Visitor, id: &str, card: &ModelCard) -> Markup {
    let result = ModelResult {
        id,
        evaluations: &card.evaluations,
        card: Some(card),
        warnings: card_warnings(card),
        awaits_evaluation: false,
    };
    let (privacy, origin) = (&card.privacy, card.origin.as_ref());
    let epsilon = privacy
        .epsilon
        .map(|epsilon| format!("epsilon {epsilon:.2} for {} in this job", privacy.unit));
    let total = card.stages.as_ref().map(|stages| format!("all stages: {}", stages.total()));
    let conditions = [
        ("predicts", card.model.label.clone()),
        ("from", join_truncated(&card.model.inputs, MAX_NAMED_INPUTS).unwrap_or_default()),
        ("intended use", card.intended_use.clone().unwrap_or_default()),
        ("limits", card.limits.clone().unwrap_or_default()),
        ("markings", origin.map(|origin| origin.markings.join("; ")).unwrap_or_default()),
        ("privacy", total.or(epsilon).unwrap_or_default()),
    ];
    html! {
        p.lead { (card.description) }
        (result.section(visitor))
        section { h2 { "Using the model" } (facts(&conditions)) }
    }
}

/// Returns a job's model card, if the visitor may see the job's results and its model can be exported.
pub(super) async fn exportable_card(visitor: &Visitor, id: &str) -> Option<ModelCard> {
    if load_releases(visitor, id).await.ok()?.iter().any(|release| release.recall.is_some()) {
        return None;
    }
    let (job, store) = (authorise_results(visitor, id).await.ok()?, visitor.portal.store.clone());
    let loaded = run_throttled(async move {
        let card = export::card(&store, &job).await.ok()?;
        let lineage = tributary_control_plane::models::lineage::load_cached(&store, &job).await;
        Some(with_origin(card, Some(&lineage.ok()?)))
    });
    loaded.await.ok()?
}

/// Adds the terms of use, markings and withdrawals of the model's datasets, which belong beside its download.
fn with_origin(card: ModelCard, lineage: Option<&Lineage>) -> ModelCard {
    lineage.into_iter().fold(card, ModelCard::with_lineage)
}

/// Downloads one of the model's files.
///
/// # Errors
/// If the model cannot be exported or the file is unknown, or on a store error.
pub async fn file(
    visitor: Visitor,
    Path((id, name)): Path<(String, String)>,
) -> Result<Response, ErrorPage> {
    let (job, store) = (authorise_results(&visitor, &id).await?, visitor.portal.store.clone());
    if name != MODEL {
        let card = run_throttled(async move { export::card(&store, &job).await });
        return card_download(&split_export_error(card.await?)?.map_err(export_refused)?, &name);
    }
    let who = visitor.require_member()?.0.to_string();
    let files = run_throttled(async move { export::model(&store, &job, &who).await });
    let (_, mut files) = split_export_error(files.await?)?.map_err(export_refused)?;
    files.retain_only(MODEL);
    let bytes: u64 = files.files().map(|(_, bytes)| bytes).sum();
    let data = |chunk: anyhow::Result<FileChunk>| chunk.map(|chunk| Bytes::from(chunk.data));
    send_model(&visitor, id, MODEL, bytes, files.stream().map(data)).await
}

/// Downloads the signed release as a tar archive of the folder that `tributary model release` writes.
///
/// # Errors
/// If the model cannot be exported, or on a store error.
pub async fn release(visitor: Visitor, Path(id): Path<String>) -> Result<Response, ErrorPage> {
    let (portal, who) = (visitor.portal.clone(), visitor.require_member()?.0.to_string());
    let Ok(permit) = portal.releases.clone().try_acquire_owned() else {
        let text = "Too many signed releases are being downloaded: try again in a minute.";
        return Err(ErrorPage::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "Temporarily unavailable",
            text,
        ));
    };
    let job = authorise_results(&visitor, &id).await?;
    let files = run_throttled(async move {
        let (key, identity) = (&portal.data_dir.release_key(), portal.identity.clone());
        tributary_control_plane::models::signed_release::files(
            &portal.store,
            &job,
            &who,
            key,
            identity,
        )
        .await
    });
    let files = split_export_error(files.await?)?.map_err(export_refused)?;
    let at = u64::try_from(unix_now()).unwrap_or(0);
    let (bytes, chunks) = file_archive::tar(files, id.clone(), at);
    let chunks = chunks.map(move |chunk| {
        let _held_until_sent = &permit;
        chunk
    });
    send_model(&visitor, id.clone(), &format!("{id}.tar"), bytes, chunks).await
}

/// Returns a job after checking that the visitor may access its results.
async fn authorise_results(visitor: &Visitor, id: &str) -> Result<StoredJob, ErrorPage> {
    let job = job_names::find_by_id(&visitor.view(), id).await?;
    studies::check_results(&visitor.view(), &job).await?;
    Ok(job)
}

/// Records the export in the audit log, and sends the model as a download with the file name `name` and the length
/// `bytes`.
async fn send_model(
    visitor: &Visitor,
    job: String,
    name: &str,
    bytes: u64,
    chunks: impl Stream<Item = anyhow::Result<Bytes>> + Send + 'static,
) -> Result<Response, ErrorPage> {
    visitor.log_event(AuditEvent::ModelExported { job }).await?;
    let user = visitor.session.clone().ok_or_else(sign_in_required)?.user;
    let chunks = user.until_revoked(visitor.portal.revocations.clone(), chunks);
    Ok(page_content::download_stream(name, bytes, chunks))
}

/// Separates store failures (the outer error) from the reasons why a model cannot be exported (the inner one).
fn split_export_error<T>(found: anyhow::Result<T>) -> Result<Result<T, String>, ErrorPage> {
    match found {
        Ok(found) => Ok(Ok(found)),
        Err(error) => match error.downcast::<StoreError>() {
            Ok(error) => Err(error.into()),
            Err(error) => Ok(Err(format!("{error:#}"))),
        },
    }
}

fn export_refused(why: String) -> ErrorPage {
    ErrorPage::new(StatusCode::CONFLICT, "This model cannot be exported", &why)
}

/// Returns a model card file as a download.
fn card_download(card: &ModelCard, name: &str) -> Result<Response, ErrorPage> {
    let texts = card.files().map_err(|error| ErrorPage::internal(&error))?;
    let text = texts.into_iter().find(|(known, _)| *known == name);
    let not_found = || ErrorPage::not_found("The model's page has links to its files.");
    let (_, text) = text.ok_or_else(not_found)?;
    Ok(page_content::download("application/octet-stream", name, Body::from(text)))
}

fn links(visitor: &Visitor, id: &str) -> Markup {
    if !visitor.may_open("/models/{job}/{*file}") {
        return Markup::default();
    }
    let files = html! {
        ul {
            @for name in [MODEL, JSON, MARKDOWN] {
                li { a href={ "/models/" (id) "/" (name) } { (name) } }
            }
        }
        @if visitor.may_open("/models/{job}/release.tar") {
            p {
                a href={ "/models/" (id) "/release.tar" } { "Signed release" } ": "
                "the model with its card, its provenance in machine-readable formats, and a signature over all of \
                 it. Anyone can verify the unpacked release."
                (operator_note("`tributary model verify` verifies a release."))
            }
        }
    };
    folded("All downloads, and the signed release", &files)
}
