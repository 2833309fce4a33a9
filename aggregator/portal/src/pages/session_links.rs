//! The `/enter/SECRET`, `/notice` and `/leave` routes, which sign in by link, agree to the notice of use and sign out.
//! Mail programs prefetch links, so opening a link only shows a button, and pressing that button consumes the link.

use std::time::SystemTime;

use axum::extract::{Form, Path};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use maud::html;
use tributary_control_plane::audit::{Actor, AuditEvent};
use tributary_control_plane::identity::links;
use tributary_daemon::web::{LinkForm, NoticeForm, redirect_home};

use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::sessions::SignInMethod;
use crate::request::visitor::Visitor;

/// Asks whether to sign in.
pub async fn confirm_page(visitor: Visitor) -> PageContent {
    let main = html! {
        p { "This link signs you in at this aggregator, and works only once. " (visitor.portal.sessions.idle_timeout.to_string()) }
        (LinkForm::render("Sign in"))
    };
    PageContent::new("Sign in", main)
}

/// Consumes the link and starts a session.
///
/// # Errors
/// If the link is used or expired, or its user has been revoked.
pub async fn redeem(
    visitor: Visitor,
    Path(secret): Path<String>,
    headers: HeaderMap,
    LinkForm { page }: LinkForm,
) -> Result<Response, ErrorPage> {
    let forbidden =
        |text: &str| ErrorPage::new(StatusCode::FORBIDDEN, "You are not signed in", text);
    // The second click of a double click closes the first request's connection, which must not interrupt this work.
    let store = visitor.portal.store.clone();
    let redemption = tokio::spawn(async move { links::redeem_link(&store, &secret, &page).await });
    let Some(member) = redemption.await.map_err(|error| ErrorPage::internal(&error))?? else {
        if let Some(member) = visitor.member() {
            let text = format!(
                "This link was used before or has expired. You are still signed in as {member}."
            );
            return Err(ErrorPage::new(StatusCode::FORBIDDEN, "The link no longer works", &text));
        }
        return Err(forbidden(
            "This link was used before or has expired: each link works only once. Request a new link.",
        ));
    };
    if visitor.portal.revocations.ends_session(&member, SystemTime::now()) {
        return Err(forbidden("Your role was revoked: contact the aggregator's operators."));
    }
    let name = member.to_string();
    let actor = Actor::new(visitor.portal.identity.clone(), name.clone());
    actor.log_event(&visitor.portal.store, AuditEvent::SignedIn { member: name }).await?;
    visitor.portal.sessions.sign_in(&headers, &member, SignInMethod::Link, redirect_home()).await
}

/// Records that the user agrees to the notice of use, and continues to the page that they asked for.
pub async fn agree(visitor: Visitor, Form(form): Form<NoticeForm>) -> Response {
    let (Some(notice), Some(session)) = (&visitor.portal.notice, &visitor.session) else {
        return redirect_home();
    };
    tracing::info!(member = %session.user.member, "agreed to the notice of use");
    notice.agree(session, &form.next)
}

/// Ends the session, and redirects a single sign-on user to the identity provider's sign-out.
///
/// # Errors
/// If the store cannot be written, in which case the user stays signed in.
pub async fn sign_out(visitor: Visitor, headers: HeaderMap) -> Result<Response, ErrorPage> {
    let is_single_sign_on =
        visitor.session.as_ref().is_some_and(|session| session.user.is_single_sign_on);
    let response = match &visitor.portal.organisation {
        Some(organisation) if is_single_sign_on => organisation.after_sign_out(),
        _ => redirect_home(),
    };
    visitor.portal.sessions.sign_out(&headers, response).await
}
