//! Authentication middleware for all pages of the desk, the data stewards' web interface. It requires the desk's own
//! host name, a session and agreement to any notice of use for viewing, and the session's CSRF token for changes. It
//! also wraps page content in the site layout.

use std::sync::Arc;

use axum::extract::{MatchedPath, Request, State};
use axum::http::header::HOST;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use maud::html;
use tributary_daemon::sign_in::{BACK_CHANNEL_LOGOUT, CALLBACK_PATH, SIGN_IN_PATH};
use tributary_daemon::web::{self, AllowScripts, Layout, SIGN_IN_LINK_PATH, Session};
use tributary_render::STYLE_PATH;

use super::service::{SCRIPT_PATH, Steward, passkey};
use super::{Desk, MAX_FORM_BYTES, PageContent, SessionOwner};
use crate::commands::support::context::CommandContext;
use crate::state::audit;
use crate::state::storage::Storage;

/// The site's title.
const SITE: &str = "Tributary desk";

/// The navigation links, as label and path.
const SECTIONS: [(&str, &str); 7] = [
    ("Overview", "/"),
    ("Requests", "/requests"),
    ("Models", "/models"),
    ("Cards", "/cards"),
    ("Budget", "/budget"),
    ("Audit log", "/record"),
    ("Datasets", "/datasets"),
];

/// The context of an authenticated request.
#[derive(Clone)]
pub struct DeskRequest {
    /// The desk's shared state.
    pub desk: Arc<Desk>,
    /// The signed-in steward if the desk runs as a service; `None` if it was opened with a local one-time link.
    pub steward: SessionOwner,
    /// The session's CSRF token.
    pub token: String,
}

impl DeskRequest {
    /// Returns the signed-in steward, or a "not found" page if the desk was opened with a local one-time link instead
    /// of running as a service.
    pub fn signed_in(&self) -> Result<&Steward, PageContent> {
        self.steward.as_deref().ok_or_else(no_such_page)
    }

    /// Fails if the policy does not list the signed-in user as a steward of `dataset`. A user who opens a local desk
    /// through its one-time link is the node's operator, and is not restricted.
    pub fn check_dataset(
        &self,
        context: &CommandContext,
        dataset: &str,
    ) -> Result<(), PageContent> {
        match &self.steward {
            Some(steward) if !context.policy.approval.may_approve(&steward.name, dataset) => {
                let text = format!(
                    "The policy does not name {} as a data steward of {dataset}. The node's operator can change that \
                     (approval.stewards).",
                    steward.name
                );
                Err(PageContent::error(StatusCode::FORBIDDEN, "Nothing was changed", &text))
            }
            _ => Ok(()),
        }
    }

    /// Loads the node's state and policy, as the `study` commands do.
    pub async fn context(&self) -> Result<CommandContext, PageContent> {
        CommandContext::load_quietly(&self.desk.dir).await.map_err(failure_page)
    }

    /// Opens the state database, which works without a valid policy.
    pub async fn storage(&self) -> Result<Storage, PageContent> {
        // Skip the budget ledger's rollback check, because a running daemon may be writing the ledger.
        self.desk.dir.storage_unchecked().await.map_err(failure_page)
    }
}

/// The page for a URL path that this desk does not have.
pub fn no_such_page() -> PageContent {
    PageContent::error(
        StatusCode::NOT_FOUND,
        "There is no such page",
        "The available pages are listed at the top.",
    )
}

/// Builds an error page with the message that a CLI command would print for `error`.
pub fn failure_page(error: impl Into<anyhow::Error>) -> PageContent {
    let error: anyhow::Error = error.into();
    PageContent::error(
        StatusCode::CONFLICT,
        "The action could not be completed",
        &format!("{error:#}"),
    )
}

/// Admits a request to its page, or responds with an error.
pub async fn gate(State(desk): State<Arc<Desk>>, request: Request, next: Next) -> Response {
    // Reject DNS rebinding: another site's name may resolve to this machine, and the browser then sends that name.
    if request.headers().get(HOST).map(HeaderValue::as_bytes) != Some(desk.host.as_bytes()) {
        let text = match desk.service() {
            Ok(_) => {
                "the desk answers only at desk.address; a proxy has to pass the browser's Host header on\n"
            }
            Err(_) => "the desk answers only at the address that its command printed\n",
        };
        return (StatusCode::MISDIRECTED_REQUEST, text).into_response();
    }
    let session = desk.session(request.headers(), web::is_activity(&request));
    let address = request.uri().path().to_owned();
    let response = match admit(desk.clone(), session.as_ref(), request).await {
        Ok(request) => next.run(request).await,
        Err(problem) => problem.into_response(),
    };
    apply_layout(&desk, session.as_ref(), &address, response)
}

async fn admit(
    desk: Arc<Desk>,
    session: Option<&Session<SessionOwner>>,
    request: Request,
) -> Result<Request, PageContent> {
    let path = request.extensions().get::<MatchedPath>().map(MatchedPath::as_str);
    let is_page = path.is_some();
    if matches!(
        path,
        Some(
            STYLE_PATH
                | SCRIPT_PATH
                | SIGN_IN_LINK_PATH
                | SIGN_IN_PATH
                | CALLBACK_PATH
                | BACK_CHANNEL_LOGOUT
        )
    ) {
        return Ok(request);
    }
    let Some(session) = session else {
        let timeout = desk.sessions.idle_timeout().to_string();
        if desk.service().is_ok() {
            let next = if request.method() == Method::GET { request.uri().path() } else { "/" };
            let main = html! {
                p { "These pages are for the data stewards of this agency. " (timeout) }
                (web::sign_in_link(next, None))
            };
            return Err(PageContent::with_status(StatusCode::UNAUTHORIZED, "Sign in", main));
        }
        let text = format!(
            "These pages open with a single-use link. {timeout} To get a new link, restart the desk \
             (`tributary node desk`)."
        );
        return Err(PageContent::error(StatusCode::UNAUTHORIZED, "You are not signed in", &text));
    };
    if let Some(notice) = &desk.notice {
        notice.check(&request, session)?;
    }
    if !is_page {
        return Err(no_such_page());
    }
    let mut request = request;
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        request = session.check(MAX_FORM_BYTES, request).await?;
    }
    request.extensions_mut().insert(DeskRequest {
        desk,
        steward: session.user.clone(),
        token: session.form_token.clone(),
    });
    Ok(request)
}

/// Wraps page content in the site layout. Style sheets and redirects pass through unchanged.
fn apply_layout(
    desk: &Desk,
    session: Option<&Session<SessionOwner>>,
    address: &str,
    response: Response,
) -> Response {
    if response.extensions().get::<PageContent>().is_none() {
        return response;
    }
    let steward = session.and_then(|session| session.user.as_deref());
    let name = desk.steward_name(steward).unwrap_or_else(audit::describe_account);
    let passkey_link = steward.map(|_| ("Passkey", passkey::PAGE));
    let sections: Vec<_> =
        SECTIONS.into_iter().chain(passkey_link).filter(|_| session.is_some()).collect();
    let mut full_page =
        Layout { site: SITE, sections: &sections, session, name: &name }.apply(address, response);
    // A signed-in steward's pages need JavaScript for passkeys.
    if steward.is_some() {
        full_page.extensions_mut().insert(AllowScripts);
    }
    full_page
}
