//! `/models/JOB`: the card of a job's model, where it comes from, and links to its files; or why it may not leave.

use axum::Extension;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use bytes::Bytes;
use maud::{Markup, html};
use tokio_stream::StreamExt as _;
use tributary_model::ModelCard;
use tributary_model::card::{Fairness, JSON, MARKDOWN};
use tributary_model::provenance::Lineage;
use tributary_store::StoreError;
use tributary_wire::control::FileChunk;

use super::Here;
use crate::audit::Act;
use crate::file_receiver::MODEL;
use crate::operations::{self, OperationError};
use crate::portal::Portal;
use crate::portal::gate::Visitor;
use crate::portal::page_content::{self, PageContent, Problem};
use crate::portal::turns::in_turn;
use crate::{export, fairness, file_archive, studies, unix_now};

/// The page.
///
/// # Errors
/// For a job that there is not, or from the store.
pub async fn page(
    State(portal): Here,
    Extension(visitor): Extension<Visitor>,
    Path(id): Path<String>,
) -> Result<PageContent, Problem> {
    let ((member, _), view) = (visitor.person()?, portal.view(&visitor));
    let (store, of, who) = (portal.store.clone(), id.clone(), member.clone());
    let looked = in_turn(async move {
        let job = operations::job(&view, &of).await?;
        studies::check_results(&store, &job, &who).await?;
        let card = export::card(&store, &job).await;
        let origin = match crate::lineage::shown(&store, &job).await {
            Ok(lineage) => Some(lineage),
            Err(OperationError::Store(error)) => return Err(error.into()),
            // There is nothing yet that could come from anywhere.
            Err(_) => None,
        };
        let groups = fairness::known_to(&store, &job, Some(&who)).await?;
        Ok::<_, OperationError>((card, origin, groups))
    });
    let (known, origin, groups) = looked.await??;
    let known = leaves(known)?;
    let main = html! {
        @match known {
            Ok(known) => { (card(known)) (links(&portal, &visitor, &id)) },
            Err(why) => { p.problem { "This model does not leave the aggregator: " (why) "." } },
        }
        @for part in groups.iter().flat_map(Fairness::sections) { (part) }
        @for part in origin.iter().flat_map(Lineage::sections) { (part) }
        p { a href={ "/jobs/" (id) } { "Its job" } }
    };
    Ok(PageContent::new(format!("The model of {id}"), main))
}

/// The card; what it says of groups stands below, with what cards leave out.
fn card(card: ModelCard) -> Markup {
    let card = ModelCard { fairness: None, ..card };
    html! {
        p.lead { (card.description) }
        @if let Some(warning) = &card.warning { p.problem { (warning) } }
        @for section in card.sections() { (section) }
    }
}

/// One of its files.
///
/// # Errors
/// For a model that may not leave, a file that there is not, or from the store.
pub async fn file(
    State(portal): Here,
    Extension(visitor): Extension<Visitor>,
    Path((id, name)): Path<(String, String)>,
) -> Result<Response, Problem> {
    let ((member, _), view) = (visitor.person()?, portal.view(&visitor));
    let (store, who) = (portal.store.clone(), member.clone());
    if name != MODEL {
        let known = in_turn(async move {
            let job = operations::job(&view, &id).await?;
            studies::check_results(&store, &job, &who).await?;
            Ok::<_, OperationError>(export::card(&store, &job).await)
        });
        return text(&leaves(known.await??)?.map_err(stays)?, &name);
    }
    let of = id.clone();
    let files = in_turn(async move {
        let job = operations::job(&view, &of).await?;
        studies::check_results(&store, &job, &who).await?;
        Ok::<_, OperationError>(export::model(&store, &job, &who.to_string()).await)
    });
    let (_, mut files) = leaves(files.await??)?.map_err(stays)?;
    portal.actor(member).note(&portal.store, Act::ModelReleased { job: id }).await?;
    files.keep(MODEL);
    let bytes: u64 = files.files().map(|(_, bytes)| bytes).sum();
    let data = |piece: anyhow::Result<FileChunk>| piece.map(|piece| Bytes::from(piece.data));
    let pieces = visitor.while_let_in(portal.revocations.clone(), files.stream().map(data));
    Ok(page_content::download_pieces(MODEL, bytes, pieces))
}

/// The signed release as one file. Unpacked it is the folder that `aggregator model release` writes.
///
/// # Errors
/// For a model that may not leave, or from the store.
pub async fn release(
    State(portal): Here,
    Extension(visitor): Extension<Visitor>,
    Path(id): Path<String>,
) -> Result<Response, Problem> {
    let ((member, _), view) = (visitor.person()?, portal.view(&visitor));
    let Ok(place) = portal.releases.clone().try_acquire_owned() else {
        let text = "Others download signed releases just now, and there is room for a few: try again in a minute.";
        return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "Not now", text));
    };
    let (here, of, who) = (portal.clone(), id.clone(), member.clone());
    let files = in_turn(async move {
        let job = operations::job(&view, &of).await?;
        studies::check_results(&here.store, &job, &who).await?;
        let (key, identity) = (&here.release_key, here.identity.clone());
        Ok::<_, OperationError>(
            crate::release::files(&here.store, &job, &who.to_string(), key, identity).await,
        )
    });
    let files = leaves(files.await??)?.map_err(stays)?;
    portal.actor(member).note(&portal.store, Act::ModelReleased { job: id.clone() }).await?;
    let at = u64::try_from(unix_now()).unwrap_or(0);
    let (bytes, pieces) = file_archive::tar(files, id.clone(), at);
    let pieces = visitor.while_let_in(portal.revocations.clone(), pieces);
    let pieces = pieces.map(move |piece| {
        let _until_the_last = &place;
        piece
    });
    Ok(page_content::download_pieces(&format!("{id}.tar"), bytes, pieces))
}

/// Something of a model that may leave, or why it may not.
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
    Problem::new(StatusCode::CONFLICT, "This model does not leave", &why)
}

/// A card as a file.
fn text(card: &ModelCard, name: &str) -> Result<Response, Problem> {
    let texts = card.files().map_err(|error| Problem::broken(&error))?;
    let text = texts.into_iter().find(|(known, _)| *known == name);
    let none = || Problem::unknown("The model's page has links to its files.");
    let (_, text) = text.ok_or_else(none)?;
    Ok(page_content::download("application/octet-stream", name, Body::from(text)))
}

fn links(portal: &Portal, visitor: &Visitor, id: &str) -> Markup {
    html! {
        @if portal.admits(visitor, "/models/{job}/{*file}") {
            section {
                h2 { "Its files" }
                ul {
                    @for name in [MODEL, JSON, MARKDOWN] {
                        li { a href={ "/models/" (id) "/" (name) } { (name) } }
                    }
                }
                @if portal.admits(visitor, "/models/{job}/release.tar") {
                    p {
                        a href={ "/models/" (id) "/release.tar" } { "Signed release" }
                        ": the model with its card, where it comes from in forms that other software reads, and a \
                         signature over all of it. Unpack it and check it with " code { "simulate verify" } "."
                    }
                }
            }
        }
    }
}
