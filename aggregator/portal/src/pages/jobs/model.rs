//! The `/models/JOB` page: a model's card, lineage and downloads, or the reason why it cannot be exported.

use axum::body::Body;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use maud::{Markup, html};
use tokio_stream::{Stream, StreamExt as _};
use tributary_control_plane::audit::Act;
use tributary_control_plane::error::OperationError;
use tributary_control_plane::jobs::{StoredJob, job_names};
use tributary_control_plane::models::transfer::file_archive;
use tributary_control_plane::models::transfer::file_receiver::MODEL;
use tributary_control_plane::models::{export, fairness};
use tributary_control_plane::{studies, unix_now};
use tributary_model_files::ModelCard;
use tributary_model_files::card::{Fairness, JSON, MARKDOWN};
use tributary_model_files::provenance::Lineage;
use tributary_store::StoreError;
use tributary_wire::control::FileChunk;

use crate::request::page_content::{self, PageContent, Problem};
use crate::request::turns::in_turn;
use crate::request::visitor::{Visitor, sign_in};

/// Renders the model's page.
///
/// # Errors
/// If the job is unknown, or from the store.
pub async fn page(visitor: Visitor, Path(id): Path<String>) -> Result<PageContent, Problem> {
    let (job, who) = (job_for(&visitor, &id).await?, visitor.member().cloned());
    let store = visitor.portal.store.clone();
    let looked = in_turn(async move {
        let card = export::card(&store, &job).await;
        let origin = match tributary_control_plane::models::lineage::shown(&store, &job).await {
            Ok(lineage) => Some(lineage),
            Err(OperationError::Store(error)) => return Err(error.into()),
            // The job has no result yet, and so no lineage.
            Err(_) => None,
        };
        let groups = fairness::known_to(&store, &job, who.as_ref()).await?;
        Ok::<_, OperationError>((card, origin, groups))
    });
    let (known, origin, groups) = looked.await??;
    let known = leaves(known)?;
    let main = html! {
        @match known {
            Ok(known) => { (card(known)) (links(&visitor, &id)) },
            Err(why) => { p.problem { "This model does not leave the aggregator: " (why) "." } },
        }
        @for part in groups.iter().flat_map(Fairness::sections) { (part) }
        @for part in origin.iter().flat_map(Lineage::sections) { (part) }
        p { a href={ "/jobs/" (id) } { "Its job" } }
    };
    Ok(PageContent::new(format!("The model of {id}"), main))
}

/// Renders the model card without its fairness part, which the page shows in more detail below.
fn card(card: ModelCard) -> Markup {
    let card = ModelCard { fairness: None, ..card };
    html! {
        p.lead { (card.description) }
        @if let Some(warning) = &card.warning { p.problem { (warning) } }
        @for section in card.sections() { (section) }
    }
}

/// Downloads one of the model's files.
///
/// # Errors
/// If the model cannot be exported or the file is unknown, or from the store.
pub async fn file(
    visitor: Visitor,
    Path((id, name)): Path<(String, String)>,
) -> Result<Response, Problem> {
    let (job, store) = (job_for(&visitor, &id).await?, visitor.portal.store.clone());
    if name != MODEL {
        let card = in_turn(async move { export::card(&store, &job).await });
        return text(&leaves(card.await?)?.map_err(stays)?, &name);
    }
    let who = visitor.person()?.0.to_string();
    let files = in_turn(async move { export::model(&store, &job, &who).await });
    let (_, mut files) = leaves(files.await?)?.map_err(stays)?;
    files.keep(MODEL);
    let bytes: u64 = files.files().map(|(_, bytes)| bytes).sum();
    let data = |piece: anyhow::Result<FileChunk>| piece.map(|piece| Bytes::from(piece.data));
    hand_out(&visitor, id, MODEL, bytes, files.stream().map(data)).await
}

/// The signed release as one file. Unpacked it is the folder that `aggregator model release` writes.
///
/// # Errors
/// If the model cannot be exported, or from the store.
pub async fn release(visitor: Visitor, Path(id): Path<String>) -> Result<Response, Problem> {
    let (portal, who) = (visitor.portal.clone(), visitor.person()?.0.to_string());
    let Ok(place) = portal.releases.clone().try_acquire_owned() else {
        let text = "Too many signed releases are being downloaded: try again in a minute.";
        return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "Temporarily unavailable", text));
    };
    let job = job_for(&visitor, &id).await?;
    let files = in_turn(async move {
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
    let files = leaves(files.await?)?.map_err(stays)?;
    let at = u64::try_from(unix_now()).unwrap_or(0);
    let (bytes, pieces) = file_archive::tar(files, id.clone(), at);
    let pieces = pieces.map(move |piece| {
        let _until_the_last = &place;
        piece
    });
    hand_out(&visitor, id.clone(), &format!("{id}.tar"), bytes, pieces).await
}

/// Returns a job after checking that the visitor may access its results.
async fn job_for(visitor: &Visitor, id: &str) -> Result<StoredJob, Problem> {
    let job = job_names::job(&visitor.view(), id).await?;
    studies::check_results(&visitor.portal.store, &job, visitor.person()?.0).await?;
    Ok(job)
}

/// Logs the export, and sends the model as a download with this name and length.
async fn hand_out(
    visitor: &Visitor,
    job: String,
    name: &str,
    bytes: u64,
    pieces: impl Stream<Item = anyhow::Result<Bytes>> + Send + 'static,
) -> Result<Response, Problem> {
    visitor.note(Act::ModelExported { job }).await?;
    let guest = visitor.session.clone().ok_or_else(sign_in)?.who;
    let pieces = guest.while_let_in(visitor.portal.revocations.clone(), pieces);
    Ok(page_content::download_pieces(name, bytes, pieces))
}

/// Separates store failures (the outer error) from the reasons why a model cannot be exported (the inner one).
fn leaves<T>(found: anyhow::Result<T>) -> Result<Result<T, String>, Problem> {
    match found {
        Ok(found) => Ok(Ok(found)),
        Err(error) => match error.downcast::<StoreError>() {
            Ok(error) => Err(error.into()),
            Err(error) => Ok(Err(format!("{error:#}"))),
        },
    }
}

fn stays(why: String) -> Problem {
    Problem::new(StatusCode::CONFLICT, "This model cannot be exported", &why)
}

/// Returns a model card file as a download.
fn text(card: &ModelCard, name: &str) -> Result<Response, Problem> {
    let texts = card.files().map_err(|error| Problem::broken(&error))?;
    let text = texts.into_iter().find(|(known, _)| *known == name);
    let none = || Problem::unknown("The model's page has links to its files.");
    let (_, text) = text.ok_or_else(none)?;
    Ok(page_content::download("application/octet-stream", name, Body::from(text)))
}

fn links(visitor: &Visitor, id: &str) -> Markup {
    html! {
        @if visitor.admits("/models/{job}/{*file}") {
            section {
                h2 { "Its files" }
                ul {
                    @for name in [MODEL, JSON, MARKDOWN] {
                        li { a href={ "/models/" (id) "/" (name) } { (name) } }
                    }
                }
                @if visitor.admits("/models/{job}/release.tar") {
                    p {
                        a href={ "/models/" (id) "/release.tar" } { "Signed release" }
                        ": the model with its card, its provenance in machine-readable formats, and a signature over \
                         all of it. Unpack it and check it with " code { "simulate verify" } "."
                    }
                }
            }
        }
    }
}
