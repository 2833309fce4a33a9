//! `/sign-in` and `/sign-in/back`: to the provider, and back with a session.
//!
//! A sign-in that has begun is in the browser's cookie alone, as `SECRET:ROLE:NEXT`. State, nonce and verifier are hashes of
//! all of it: an answer fits no other cookie, and strangers make the aggregator store nothing.

use std::sync::Arc;

use axum::Extension;
use axum::extract::Query;
use axum::http::HeaderMap;
use axum::http::header::REFRESH;
use axum::response::{IntoResponse as _, Redirect, Response};
use maud::html;
use serde::Deserialize;
use tributary_control_plane::audit::{Actor, SERVICE};
use tributary_control_plane::identity::sign_in::people::{self, Entered};
use tributary_control_plane::identity::sign_in::{Refusal, Secret};
use tributary_control_plane::membership;
use tributary_daemon::sign_in::{Returned, SECONDS_AT_PROVIDER};
use tributary_transport::Role;

use super::{Organisation, invitation, own_page};
use crate::request::page_content::{PageContent, Problem};
use crate::request::sessions::Entrance;
use crate::request::visitor::Visitor;

/// What somebody wants who begins.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Wanted {
    next: String,
    role: String,
}

/// Sends the browser to the provider.
pub async fn begin(
    Extension(organisation): Extension<Arc<Organisation>>,
    headers: HeaderMap,
    Query(wanted): Query<Wanted>,
) -> Result<Response, Problem> {
    let next = own_page(&wanted.next);
    let role = wanted.role.parse().map_or("", Role::as_str);
    let secret = Secret::draw().map_err(|problem| Problem::broken(&problem))?;
    let cookie = Secret::of(format!("{}:{role}:{next}", secret.reveal()));
    let has_signed_out = organisation.signed_out.read(&headers).is_some();
    let provider =
        organisation.sign_in.provider.begin(Secret::of(cookie.reveal()), has_signed_out).await;
    let provider = provider.map_err(|refusal| refused(&organisation, &refusal, None, next))?;
    Ok(organisation.begun.set(cookie.reveal(), SECONDS_AT_PROVIDER, Redirect::to(&provider)))
}

/// Signs in whom the provider has sent back.
pub async fn back(
    visitor: Visitor,
    Extension(organisation): Extension<Arc<Organisation>>,
    headers: HeaderMap,
    Query(returned): Query<Returned>,
) -> Result<Response, Problem> {
    // First: nothing else in this address counts, or is shown, unless it answers what this browser has asked.
    let cookie = organisation
        .begun
        .read(&headers)
        .map(Secret::of)
        .filter(|own| own.has_state(&returned.state));
    let cookie = cookie.ok_or_else(|| refused(&organisation, &Refusal::NotBegun, None, "/"))?;
    let (role, next) = wishes(&cookie);
    let stays_out = |refusal: Refusal, subject: Option<&str>| {
        organisation.begun.forget(refused(&organisation, &refusal, subject, &next))
    };
    let (claims, id_token) = match organisation.sign_in.provider.finish(cookie, returned).await {
        Ok(signed_in) => signed_in,
        Err(refusal) => return Ok(stays_out(refusal, None)),
    };
    let settings = organisation.sign_in.settings();
    let service = Actor::new(visitor.portal.identity.clone(), SERVICE);
    let entered = people::enter(&visitor.portal.store, settings, &claims, role, &service).await;
    // A refused sign-in, too, shows which groups a person has lost.
    membership::end_lost_work(&visitor.portal.store, Some(settings), &service).await;
    let entered = match entered {
        Ok(entered) => entered,
        Err(refusal) => return Ok(stays_out(refusal, Some(&claims.subject))),
    };
    tracing::info!(member = %entered.member, "signed in by the provider");
    let by = Entrance::Provider(settings.certificate_seconds());
    let page = welcome(&entered, &next);
    let answer = visitor.portal.sessions.enter(&headers, &entered.member, by, page).await?;
    let answer = organisation.begun.forget(answer);
    Ok(organisation.after_sign_in(&headers, &id_token, settings.certificate_seconds(), answer))
}

/// The role and the page that a sign-in was begun for.
fn wishes(cookie: &Secret) -> (Option<Role>, String) {
    let mut parts = cookie.reveal().split(':').skip(1);
    let role = parts.next().and_then(|role| role.parse().ok());
    (role, own_page(parts.next().unwrap_or_default()).to_owned())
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
fn refused(
    organisation: &Organisation,
    refusal: &Refusal,
    subject: Option<&str>,
    next: &str,
) -> Problem {
    // That one tells an operator nothing.
    if *refusal != Refusal::NotBegun {
        organisation.sign_in.provider.log(refusal, subject);
    }
    let main = html! {
        p.problem { (refusal.to_string()) }
        p { "For help, ask " (organisation.sign_in.settings().contact) "." }
        (invitation(next, None))
    };
    Problem::saying(refusal.status(), "You are not signed in", main)
}
