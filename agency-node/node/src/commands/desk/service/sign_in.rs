//! The routes `/sign-in`, `/sign-in/back` and `/sign-in/logout`, which give a session to a steward whom the OpenID
//! Connect provider has authenticated, and end it at the provider's request.

use std::sync::{Arc, Mutex};

use axum::extract::{Form, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use time::OffsetDateTime;
use tributary_daemon::sign_in::{CallbackParams, Claims, Refusal, subject_key};
use tributary_daemon::web::{LogoutRequest, SignInParams};

use super::ceremony::Ceremonies;
use super::{Service, Steward};
use crate::commands::desk::{Desk, PageContent};

/// Sends the browser to the provider.
pub(super) async fn begin(
    State(desk): State<Arc<Desk>>,
    headers: HeaderMap,
    Query(params): Query<SignInParams>,
) -> Result<Response, PageContent> {
    let has_ended = desk.sessions.has_cookie(&headers) && desk.session(&headers, false).is_none();
    Ok(desk.service()?.flow.begin(&headers, params, has_ended).await)
}

/// Handles the provider's callback and signs the steward in.
pub(super) async fn handle_callback(
    State(desk): State<Arc<Desk>>,
    headers: HeaderMap,
    Query(callback): Query<CallbackParams>,
) -> Result<Response, PageContent> {
    let service = desk.service()?;
    let person = match service.flow.finish(&headers, callback).await {
        Ok(person) => person,
        Err(page) => return Ok(page),
    };
    let signed_in = admit(&desk, service, &person.claims).and_then(|steward| {
        tracing::info!(steward = %steward.name, subject = %steward.subject, "signed in by the provider");
        let page = service.flow.welcome(&person, &steward.name, None);
        desk.sessions.sign_in(&headers, Some(Arc::new(steward)), page).map_err(Refusal::Internal)
    });
    Ok(signed_in.unwrap_or_else(|refusal| service.flow.refuse(&person, &refusal)))
}

/// Ends the sessions of the person whom a logout token names.
pub(super) async fn logout_by_provider(
    State(desk): State<Arc<Desk>>,
    Form(request): Form<LogoutRequest>,
) -> Result<StatusCode, PageContent> {
    let end_sessions = |subject: String, cutoff: i64| {
        desk.sessions.end_all(|owner| {
            owner.as_ref().is_some_and(|owner| owner.subject == subject && owner.since <= cutoff)
        });
        std::future::ready(Ok(()))
    };
    Ok(desk.service()?.flow.log_out(request, end_sessions).await)
}

/// Returns the steward whom `desk.stewards` assigns to the provider's claims, or the reason for refusing the sign-in.
fn admit(desk: &Desk, service: &Service, claims: &Claims) -> Result<Steward, Refusal> {
    let Claims { subject, email, user_info_failure, .. } = claims;
    let name = service.steward_of(&desk.dir, subject, email);
    let Some(name) = name.map_err(|error| Refusal::Internal(format!("{error:#}")))? else {
        let address = if email.is_empty() { "no verified email address" } else { email };
        return Err(user_info_failure.clone().unwrap_or_else(|| {
            Refusal::NotAdmitted(format!(
                "Your organisation knows you as the subject {} with {address}. The node's operator has to list this \
                 identity for exactly one data steward (desk.stewards in node.toml).",
                subject_key(subject)
            ))
        }));
    };
    let since = OffsetDateTime::now_utc().unix_timestamp();
    Ok(Steward {
        name,
        subject: subject.clone(),
        email: email.clone(),
        since,
        ceremonies: Ceremonies::default(),
        unlocked_by: Mutex::default(),
    })
}
