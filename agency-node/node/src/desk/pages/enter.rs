//! `/enter/SECRET` and `/leave`: signing in and out. The link is consumed by its button, not by viewing it.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use maud::html;

use crate::desk::gate::problem;
use crate::desk::{Authentication, Desk, PageContent};

/// How long a browser remembers a sign-out: longer than providers keep a session.
const SIGNED_OUT_SECONDS: i64 = 90 * 24 * 3600;

/// Renders the confirmation page of the link.
pub async fn ask() -> PageContent {
    let main = html! {
        p { "This link opens the desk in this browser, once, for eight hours or until you sign out." }
        form method="post" { button type="submit" { "Open the desk" } }
    };
    PageContent::new("Open the desk", main)
}

/// Consumes the link and opens a session.
pub async fn enter(
    State(desk): State<Arc<Desk>>,
    Path(secret): Path<String>,
    headers: HeaderMap,
) -> Result<Response, PageContent> {
    if !matches!(&desk.authentication, Authentication::Link(link) if link.redeem(&secret)) {
        let text = "This link was used before: it works once. `agency-node desk` prints another one at its start.";
        return Err(problem(StatusCode::FORBIDDEN, "The desk stays closed", text));
    }
    let broken = |text: String| problem(StatusCode::SERVICE_UNAVAILABLE, "Not now", &text);
    desk.sessions.sign_in(&headers, None).map_err(broken)
}

/// Signs out. The identity provider's session continues, so the next sign-in in this browser must authenticate again.
pub async fn leave(State(desk): State<Arc<Desk>>, headers: HeaderMap) -> Response {
    let answer = desk.sessions.sign_out(&headers);
    match desk.service() {
        Ok(service) => service.signed_out.set("yes", SIGNED_OUT_SECONDS, answer),
        Err(_) => answer,
    }
}
