//! `/enter/SECRET` and `/leave`: in and out. Looking at the link does not use it up; its button does.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use maud::html;

use crate::desk::gate::problem;
use crate::desk::{Desk, Entrance, PageContent};

/// How long a browser remembers a sign-out: longer than providers keep a session.
const SIGNED_OUT_SECONDS: i64 = 90 * 24 * 3600;

/// Asks whether to go in.
pub async fn ask() -> PageContent {
    let main = html! {
        p { "This link opens the desk in this browser, once, for eight hours or until you sign out." }
        form method="post" { button type="submit" { "Open the desk" } }
    };
    PageContent::new("Open the desk", main)
}

/// Uses the link up.
pub async fn enter(
    State(desk): State<Arc<Desk>>,
    Path(secret): Path<String>,
    headers: HeaderMap,
) -> Result<Response, PageContent> {
    if !matches!(&desk.entrance, Entrance::Link(link) if link.take(&secret)) {
        let text = "This link was used before: it works once. `agency-node desk` prints another one at its start.";
        return Err(problem(StatusCode::FORBIDDEN, "The desk stays closed", text));
    }
    let broken = |text: String| problem(StatusCode::SERVICE_UNAVAILABLE, "Not now", &text);
    desk.sessions.enter(&headers, None).map_err(broken)
}

/// Signs out. The provider's session goes on, so the next sign-in in this browser has to ask who is there.
pub async fn leave(State(desk): State<Arc<Desk>>, headers: HeaderMap) -> Response {
    let answer = desk.sessions.leave(&headers);
    match desk.service() {
        Ok(service) => service.signed_out.set("yes", SIGNED_OUT_SECONDS, answer),
        Err(_) => answer,
    }
}
