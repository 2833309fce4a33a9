//! The `/sign-in` and `/sign-in/back` routes, which redirect to the OpenID Connect provider and create a session on
//! return.
//!
//! A pending sign-in is stored only in a browser cookie, as `SECRET:ROLE:NEXT`. The state, nonce and PKCE verifier are
//! hashes of the whole cookie, so the provider's response matches only the cookie that started the sign-in, and
//! anonymous visitors cause no writes at the aggregator.

use std::sync::Arc;

use axum::Extension;
use axum::extract::Query;
use axum::http::HeaderMap;
use axum::http::header::REFRESH;
use axum::response::{IntoResponse as _, Redirect, Response};
use maud::html;
use serde::Deserialize;
use tributary_control_plane::audit::{Actor, SERVICE};
use tributary_control_plane::identity::sign_in::people::{self, SignedInUser};
use tributary_control_plane::identity::sign_in::{Refusal, Secret};
use tributary_control_plane::membership;
use tributary_daemon::sign_in::{CallbackParams, SIGN_IN_TIMEOUT_SECONDS};
use tributary_render::message;
use tributary_transport::Role;

use super::{Organisation, safe_return_path, sign_in_link};
use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::sessions::SignInMethod;
use crate::request::visitor::Visitor;

/// The query parameters that start a sign-in: the return path and the requested role.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct SignInParams {
    next: String,
    role: String,
}

/// Sends the browser to the provider.
pub async fn begin(
    visitor: Visitor,
    Extension(organisation): Extension<Arc<Organisation>>,
    headers: HeaderMap,
    Query(params): Query<SignInParams>,
) -> Result<Response, ErrorPage> {
    let next = safe_return_path(&params.next);
    let role = params.role.parse().map_or("", Role::as_str);
    let secret = Secret::generate().map_err(|problem| ErrorPage::internal(&problem))?;
    let cookie = Secret::new(format!("{}:{role}:{next}", secret.reveal()));
    // After an idle timeout, the provider's own session must not sign in the next user of the browser.
    let has_ended = visitor.session.is_none() && visitor.portal.sessions.has_cookie(&headers);
    let has_signed_out = has_ended || organisation.signed_out.read(&headers).is_some();
    let provider_url =
        organisation.sign_in.provider.begin(Secret::new(cookie.reveal()), has_signed_out).await;
    let provider_url =
        provider_url.map_err(|refusal| refusal_page(&organisation, &refusal, None, next))?;
    Ok(organisation.pending_sign_in.set(
        cookie.reveal(),
        SIGN_IN_TIMEOUT_SECONDS,
        Redirect::to(&provider_url),
    ))
}

/// Handles the provider's callback and signs the user in.
pub async fn callback(
    visitor: Visitor,
    Extension(organisation): Extension<Arc<Organisation>>,
    headers: HeaderMap,
    Query(callback_params): Query<CallbackParams>,
) -> Result<Response, ErrorPage> {
    // Check the OpenID Connect `state` parameter first. No other parameter is used or shown unless the response belongs
    // to this browser's request.
    let cookie = organisation
        .pending_sign_in
        .read(&headers)
        .map(Secret::new)
        .filter(|pending| pending.has_state(&callback_params.state));
    let cookie =
        cookie.ok_or_else(|| refusal_page(&organisation, &Refusal::UnknownSignIn, None, "/"))?;
    let (role, next) = parse_cookie(&cookie);
    let refuse = |refusal: Refusal, subject: Option<&str>| {
        organisation.pending_sign_in.clear(refusal_page(&organisation, &refusal, subject, &next))
    };
    let (claims, id_token) =
        match organisation.sign_in.provider.finish(cookie, callback_params).await {
            Ok(signed_in) => signed_in,
            Err(refusal) => return Ok(refuse(refusal, None)),
        };
    let settings = organisation.sign_in.settings();
    let service = Actor::new(visitor.portal.identity.clone(), SERVICE);
    let user = people::sign_in_user(&visitor.portal.store, settings, &claims, role, &service).await;
    // Even a refused sign-in can reveal that a user has been removed from groups, so end the jobs and studies that
    // depended on those groups.
    membership::end_lost_work(&visitor.portal.store, Some(settings), &service).await;
    let user = match user {
        Ok(user) => user,
        Err(refusal) => return Ok(refuse(refusal, Some(&claims.subject))),
    };
    tracing::info!(member = %user.member, "signed in by the provider");
    let method = SignInMethod::Provider(settings.certificate_seconds());
    let page = welcome(&user, &next);
    let response = visitor.portal.sessions.sign_in(&headers, &user.member, method, page).await?;
    let response = organisation.pending_sign_in.clear(response);
    Ok(organisation.after_sign_in(&headers, &id_token, settings.certificate_seconds(), response))
}

/// Extracts the requested role and the return path from the cookie.
fn parse_cookie(cookie: &Secret) -> (Option<Role>, String) {
    let mut parts = cookie.reveal().split(':').skip(1);
    let role = parts.next().and_then(|role| role.parse().ok());
    (role, safe_return_path(parts.next().unwrap_or_default()).to_owned())
}

/// Renders a page that forwards to `next` with a `Refresh` header, or only links to `next` if there is a warning to
/// show. An HTTP redirect would not work: the browser would treat the next request as cross-site and omit the session
/// cookie.
fn welcome(user: &SignedInUser, next: &str) -> Response {
    let main = html! {
        p { "You are signed in as " (user.member.to_string()) "." }
        @if let Some(why) = &user.operator_refusal {
            p.problem { "You do not have the operator role in this session. " (message(&why.to_string())) }
        }
        p { a href=(next) { "Continue" } }
    };
    let page = PageContent::new("Signed in", main);
    match user.operator_refusal {
        Some(_) => page.into_response(),
        None => ([(REFRESH, format!("0; url={next}"))], page).into_response(),
    }
}

/// Logs a refused sign-in and builds its error page, with the support contact.
fn refusal_page(
    organisation: &Organisation,
    refusal: &Refusal,
    subject: Option<&str>,
    next: &str,
) -> ErrorPage {
    // `UnknownSignIn` means that the browser has no matching sign-in cookie. An operator cannot act on that, so it is
    // not logged.
    if *refusal != Refusal::UnknownSignIn {
        organisation.sign_in.provider.log(refusal, subject);
    }
    let main = html! {
        p.problem { (message(&refusal.to_string())) }
        p { "For help, ask " (organisation.sign_in.settings().contact) "." }
        (sign_in_link(next, None))
    };
    ErrorPage::with_content(refusal.status(), "You are not signed in", main)
}
