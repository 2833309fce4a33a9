//! The `/enter/SECRET` and `/leave` routes, which sign in to and out of the desk (the stewards' web interface). The
//! one-time link is consumed by submitting its page's form, not by viewing it.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use maud::html;
use tributary_daemon::web::{LinkForm, redirect_home};

use crate::commands::desk::{Authentication, Desk, PageContent};

/// Renders the confirmation page of the link.
pub async fn link_page(State(desk): State<Arc<Desk>>) -> PageContent {
    let main = html! {
        p { "This single-use link opens the desk in this browser. " (desk.sessions.idle_timeout().to_string()) }
        (LinkForm::render("Open the desk"))
    };
    PageContent::new("Open the desk", main)
}

/// Consumes the link and opens a session.
pub async fn enter(
    State(desk): State<Arc<Desk>>,
    Path(secret): Path<String>,
    headers: HeaderMap,
    LinkForm { page }: LinkForm,
) -> Result<Response, PageContent> {
    if !matches!(&desk.authentication, Authentication::Link(link) if link.redeem(&secret, &page)) {
        let text = "This single-use link is invalid or has already been used. To get a new link, restart the desk \
            (`tributary node desk`).";
        return Err(PageContent::error(StatusCode::FORBIDDEN, "You are not signed in", text));
    }
    let unavailable_page = |text: String| {
        PageContent::error(
            StatusCode::SERVICE_UNAVAILABLE,
            "The session cannot be opened now",
            &text,
        )
    };
    desk.sessions.sign_in(&headers, None, redirect_home()).map_err(unavailable_page)
}

/// Signs out. With single sign-on, the identity provider's session continues, so a cookie is set that makes the next
/// sign-in in this browser ask the provider to authenticate the user again.
pub async fn leave(State(desk): State<Arc<Desk>>, headers: HeaderMap) -> Response {
    let response = desk.sessions.sign_out(&headers);
    match desk.service() {
        Ok(service) => service.flow.mark_signed_out(response),
        Err(_) => response,
    }
}
