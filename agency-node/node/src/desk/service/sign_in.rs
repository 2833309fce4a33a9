//! The OpenID Connect endpoints `/sign-in`, `/sign-in/back` and `/sign-in/logout`.
//!
//! A pending sign-in is stored only in the browser's cookie, as `SECRET:NEXT`, so unauthenticated requests create no
//! server state. `SECRET` is a random value, and `NEXT` is the path to return to.

use std::sync::{Arc, Mutex};

use axum::extract::{Form, Query, State};
use axum::http::header::REFRESH;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Redirect, Response};
use maud::{Markup, html};
use serde::Deserialize;
use time::OffsetDateTime;
use tributary_daemon::sign_in::{
    CallbackParams, Claims, Refusal, SIGN_IN_PATH, SIGN_IN_TIMEOUT_SECONDS, Secret,
    safe_return_path, subject_key,
};
use tributary_render::message;

use super::ceremony::Ceremonies;
use super::{Service, Steward};
use crate::desk::{Desk, PageContent};

/// The page that a person wants to see after signing in.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct RedirectTarget {
    pub(super) next: String,
}

/// The form that the identity provider posts when a person has signed out at that provider.
#[derive(Deserialize)]
pub struct Logout {
    logout_token: String,
}

/// Renders the sign-in link, which returns to the page at `next`. It is a link because the content security policy
/// forbids forms that lead to another site.
pub fn sign_in_link(next: &str) -> Markup {
    html! { p { strong { a href={ (SIGN_IN_PATH) "?next=" (safe_return_path(next)) } { "Sign in with your organisation" } } } }
}

/// Sends the browser to the provider.
pub(super) async fn begin(
    State(desk): State<Arc<Desk>>,
    headers: HeaderMap,
    Query(target): Query<RedirectTarget>,
) -> Result<Response, PageContent> {
    let (service, next) = (desk.service()?, safe_return_path(&target.next));
    let secret =
        Secret::generate().map_err(|why| refusal_page(service, &Refusal::Internal(why), next))?;
    let cookie = Secret::new(format!("{}:{next}", secret.reveal()));
    // After an idle timeout, the provider's own session must not sign in the next user of the browser.
    let has_signed_out =
        service.signed_out.read(&headers).is_some() || desk.sessions.has_ended(&headers);
    let provider = service.provider.begin(Secret::new(cookie.reveal()), has_signed_out).await;
    let provider = provider.map_err(|refusal| refusal_page(service, &refusal, next))?;
    Ok(service.pending_sign_in.set(
        cookie.reveal(),
        SIGN_IN_TIMEOUT_SECONDS,
        Redirect::to(&provider),
    ))
}

/// Handles the provider's callback and signs the steward in.
pub(super) async fn handle_callback(
    State(desk): State<Arc<Desk>>,
    headers: HeaderMap,
    Query(callback_params): Query<CallbackParams>,
) -> Result<Response, PageContent> {
    let service = desk.service()?;
    let cookie = service.pending_sign_in.read(&headers).map(Secret::new);
    let cookie = cookie.ok_or_else(|| refusal_page(service, &Refusal::UnknownSignIn, "/"))?;
    let next =
        safe_return_path(cookie.reveal().split_once(':').map_or("", |(_, next)| next)).to_owned();
    let signed_in = service.provider.finish(cookie, callback_params).await;
    let steward = signed_in.and_then(|(claims, _)| admit(&desk, service, claims));
    let steward = steward.map_err(|refusal| refusal_page(service, &refusal, &next))?;
    tracing::info!(steward = %steward.name, subject = %steward.subject, "signed in by the provider");
    // Use a `Refresh` header instead of a redirect. After a redirect the browser would treat the next request as
    // cross-site and withhold the `SameSite=Strict` session cookie.
    let main = html! { p { "You are signed in as " (steward.name) "." } p { a href=(next) { "Continue" } } };
    let page = ([(REFRESH, format!("0; url={next}"))], PageContent::new("Signed in", main));
    let response =
        desk.sessions.sign_in_with(&headers, Some(Arc::new(steward)), page.into_response());
    let response = response.map_err(|why| refusal_page(service, &Refusal::Internal(why), &next))?;
    Ok(service.signed_out.clear(service.pending_sign_in.clear(response)))
}

/// Ends the sessions of the person whom a logout token names (OpenID Connect Back-Channel Logout).
pub(super) async fn logout_by_provider(
    State(desk): State<Arc<Desk>>,
    Form(logout): Form<Logout>,
) -> Result<StatusCode, PageContent> {
    let provider = &desk.service()?.provider;
    let (subject, until) = match provider.check_logout(logout.logout_token).await {
        Ok(verified) => verified,
        Err(refusal) => {
            provider.log(&refusal, None);
            let status = refusal.status();
            return Ok(if status.is_server_error() { status } else { StatusCode::BAD_REQUEST });
        }
    };
    desk.sessions.end_all(|owner| {
        owner.as_ref().is_some_and(|owner| owner.subject == subject && owner.since <= until)
    });
    Ok(StatusCode::OK)
}

/// Returns the steward whom `desk.stewards` assigns to the provider's claims, or the reason for refusing the sign-in.
fn admit(desk: &Desk, service: &Service, claims: Claims) -> Result<Steward, Refusal> {
    let Claims { subject, email, user_info_failure, .. } = claims;
    let name = service.steward_of(&desk.dir, &subject, &email);
    let Some(name) = name.map_err(|error| Refusal::Internal(format!("{error:#}")))? else {
        let address = if email.is_empty() { "no verified email address" } else { &email };
        return Err(user_info_failure.unwrap_or_else(|| {
            Refusal::NotAdmitted(format!(
                "Your organisation knows you as the subject {} with {address}. The node's operator has to list this \
                 identity for exactly one data steward (desk.stewards in node.toml).",
                subject_key(&subject)
            ))
        }));
    };
    let since = OffsetDateTime::now_utc().unix_timestamp();
    Ok(Steward {
        name,
        subject,
        email,
        since,
        ceremonies: Ceremonies::default(),
        unlocked_by: Mutex::default(),
    })
}

/// The page that says why a person is not signed in.
fn refusal_page(service: &Service, refusal: &Refusal, next: &str) -> PageContent {
    // An unsolicited callback is not worth logging.
    if *refusal != Refusal::UnknownSignIn {
        service.provider.log(refusal, None);
    }
    let main = html! { p.problem { (message(&refusal.to_string())) } (sign_in_link(next)) };
    PageContent { status: refusal.status(), ..PageContent::new("You are not signed in", main) }
}
