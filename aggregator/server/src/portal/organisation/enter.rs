//! `/sign-in` and `/sign-in/back`: to the provider, and back with a session.
//!
//! A sign-in that has begun is in the browser's cookie alone, as `SECRET:ROLE:NEXT`. State, nonce and verifier are hashes of
//! all of it: an answer fits no other cookie, and strangers make the aggregator keep nothing.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Query, State};
use axum::http::header::REFRESH;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Redirect, Response};
use maud::html;
use serde::Deserialize;
use tributary_transport::Role;
use tributary_wire::Text;

use super::{Organisation, invitation, own_page};
use crate::audit::{Actor, SERVICE};
use crate::portal::Portal;
use crate::portal::page_content::{PageContent, Problem};
use crate::portal::sessions::Entrance;
use crate::sign_in::people::{self, Entered};
use crate::sign_in::{Refusal, Secret};

/// How long somebody may take at the provider, seconds.
const AT_PROVIDER: i64 = 900;

/// What somebody wants who begins.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Wanted {
    next: String,
    role: String,
}

/// What the provider sends a browser back with.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Returned {
    state: String,
    code: Option<String>,
    iss: Option<String>,
    error: Option<String>,
    error_description: Option<String>,
}

/// Sends the browser to the provider.
pub async fn begin(
    Extension(organisation): Extension<Arc<Organisation>>,
    Query(wanted): Query<Wanted>,
) -> Result<Response, Problem> {
    let next = own_page(&wanted.next);
    let role = wanted.role.parse().map_or("", Role::as_str);
    let secret = Secret::draw().map_err(|problem| Problem::broken(&problem))?;
    let cookie = Secret::of(format!("{}:{role}:{next}", secret.reveal()));
    let provider = organisation.sign_in.begin(Secret::of(cookie.reveal())).await;
    let provider = provider.map_err(|refusal| refused(&organisation, &refusal, next))?;
    Ok(organisation.begun.set(cookie.reveal(), AT_PROVIDER, Redirect::to(&provider)))
}

/// Signs in whom the provider has sent back.
pub async fn back(
    State(portal): State<Arc<Portal>>,
    Extension(organisation): Extension<Arc<Organisation>>,
    headers: HeaderMap,
    Query(returned): Query<Returned>,
) -> Result<Response, Problem> {
    // First: nothing else in this address counts, or is shown, unless it answers what this browser has asked.
    let cookie = organisation.begun.read(&headers).filter(|own| own.has_state(&returned.state));
    let cookie = cookie.ok_or_else(|| refused(&organisation, &Refusal::NotBegun, "/"))?;
    let (role, next) = wishes(&cookie);
    let entered = match enter(&portal, &organisation, cookie, role, returned).await {
        Ok(entered) => entered,
        Err(refusal) => {
            return Ok(organisation.begun.forget(refused(&organisation, &refusal, &next)));
        }
    };
    tracing::info!(member = %entered.member, "signed in by the provider");
    let by = Entrance::Provider(organisation.sign_in.settings().certificate_seconds());
    let page = welcome(&entered, &next);
    let answer = portal.sessions.enter(&headers, &entered.member, by, page).await?;
    Ok(organisation.begun.forget(answer))
}

/// The role and the page that a sign-in was begun for.
fn wishes(cookie: &Secret) -> (Option<Role>, String) {
    let mut parts = cookie.reveal().split(':').skip(1);
    let role = parts.next().and_then(|role| role.parse().ok());
    (role, own_page(parts.next().unwrap_or_default()).to_owned())
}

async fn enter(
    portal: &Portal,
    organisation: &Organisation,
    cookie: Secret,
    role: Option<Role>,
    returned: Returned,
) -> Result<Entered, Refusal> {
    let settings = organisation.sign_in.settings();
    // RFC 9207.
    if returned.iss.is_some_and(|issuer| issuer != settings.issuer) {
        return Err(Refusal::Token("the answer comes from another issuer"));
    }
    if let Some(error) = returned.error {
        let words = returned.error_description.map(|words| format!(" ({words})"));
        return Err(Refusal::Declined(Text::clipped(error + &words.unwrap_or_default())));
    }
    let claims =
        organisation.sign_in.finish(cookie, returned.code.ok_or(Refusal::NotBegun)?).await?;
    let service = Actor::new(portal.identity.clone(), SERVICE);
    people::enter(&portal.store, settings, &claims, role, &service).await
}

/// A page that goes on by itself, unless it has something to say. After a redirection the browser would count the next
/// page as opened by the provider's site, and leave the session's cookie behind.
fn welcome(entered: &Entered, next: &str) -> Response {
    let main = html! {
        p { "You are signed in as " (entered.member.to_string()) "." }
        @if let Some(why) = &entered.held_back {
            p.problem { "You are no operator now. " (why.to_string()) }
        }
        p { a href=(next) { "Go on" } }
    };
    let page = PageContent::new("Signed in", main);
    match entered.held_back {
        Some(_) => page.into_response(),
        None => ([(REFRESH, format!("0; url={next}"))], page).into_response(),
    }
}

/// What happened, and whom to ask.
fn refused(organisation: &Organisation, refusal: &Refusal, next: &str) -> Problem {
    let status = match refusal {
        Refusal::Away(_) | Refusal::Here(_) => StatusCode::SERVICE_UNAVAILABLE,
        Refusal::NotBegun => StatusCode::BAD_REQUEST,
        _ => StatusCode::FORBIDDEN,
    };
    // Anybody can cause that one.
    if *refusal != Refusal::NotBegun {
        tracing::warn!("a sign-in failed: {}", refusal.for_operators());
    }
    let main = html! {
        p.problem { (refusal.to_string()) }
        p { "For help, ask " (organisation.sign_in.settings().contact) "." }
        (invitation(next, None))
    };
    Problem::saying(status, "You are not signed in", main)
}
