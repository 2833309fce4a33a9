//! The `/sign-in` and `/sign-in/back` routes, which give a session to a person whom the OpenID Connect provider has
//! authenticated and who has a role.

use std::sync::Arc;

use axum::Extension;
use axum::extract::Query;
use axum::http::HeaderMap;
use axum::response::Response;
use maud::html;
use tributary_control_plane::audit::{Actor, SERVICE};
use tributary_control_plane::identity::sign_in::people;
use tributary_control_plane::membership;
use tributary_daemon::sign_in::CallbackParams;
use tributary_daemon::web::SignInParams;
use tributary_render::message;

use super::Organisation;
use crate::request::page_content::ErrorPage;
use crate::request::sessions::SignInMethod;
use crate::request::visitor::Visitor;

/// Sends the browser to the provider.
pub async fn begin(
    visitor: Visitor,
    Extension(organisation): Extension<Arc<Organisation>>,
    headers: HeaderMap,
    Query(params): Query<SignInParams>,
) -> Response {
    let has_ended = visitor.session.is_none() && visitor.portal.sessions.has_cookie(&headers);
    organisation.flow.begin(&headers, params, has_ended).await
}

/// Handles the provider's callback and signs the user in.
pub async fn callback(
    Visitor { portal, .. }: Visitor,
    Extension(organisation): Extension<Arc<Organisation>>,
    headers: HeaderMap,
    Query(callback): Query<CallbackParams>,
) -> Result<Response, ErrorPage> {
    let person = match organisation.flow.finish(&headers, callback).await {
        Ok(person) => person,
        Err(page) => return Ok(page),
    };
    let settings = organisation.sign_in.settings();
    let service = Actor::new(portal.identity.clone(), SERVICE);
    let user =
        people::sign_in_user(&portal.store, settings, &person.claims, person.role, &service).await;
    // Even a refused sign-in can reveal that a user has been removed from groups, so end the jobs and studies that
    // depended on those groups.
    membership::end_lost_work(&portal.store, Some(settings), &service).await;
    let user = match user {
        Ok(user) => user,
        Err(refusal) => return Ok(organisation.flow.refuse(&person, &refusal)),
    };
    tracing::info!(member = %user.member, "signed in by the provider");
    let warning = user.operator_refusal.map(|why| {
        html! { "You do not have the operator role in this session. " (message(&why.to_string())) }
    });
    let page = organisation.flow.welcome(&person, &user.member.to_string(), warning);
    let seconds = settings.certificate_seconds();
    let page = organisation.keep_id_token(&person.id_token, seconds, page);
    portal.sessions.sign_in(&headers, &user.member, SignInMethod::Provider(seconds), page).await
}
