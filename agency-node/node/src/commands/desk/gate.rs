//! Authentication middleware for all pages of the desk, the data stewards' web interface. It requires the desk's own
//! host name, a session and agreement to any notice of use for viewing, and the session's CSRF token for changes. It
//! also wraps page content in the site layout.

use std::path::Path;
use std::sync::Arc;

use axum::extract::{Form, FromRequest as _, MatchedPath, Request, State};
use axum::http::header::HOST;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use maud::{Markup, PreEscaped, html};
use tributary_daemon::sign_in::{BACK_CHANNEL_LOGOUT, CALLBACK_PATH, SIGN_IN_PATH, Secret};
use tributary_daemon::web::{self, AllowScripts, Layout, SIGN_IN_LINK_PATH, Session};
use tributary_process::shell::quoted;
use tributary_render::STYLE_PATH;

use super::pages::card::Change;
use super::service::{SCRIPT_PATH, Steward, passkey};
use super::{Desk, MAX_FORM_BYTES, PageContent, SessionOwner};
use crate::commands::support::context::CommandContext;
use crate::state::storage::Storage;
use crate::state::{audit, lock};

/// The site's title.
const SITE: &str = "Tributary desk";

/// The notice above every page while the daemon is down.
const STOPPED: &str = "The node is not running, so no job runs, and others learn of your decisions only after it starts.";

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

    /// Runs the `action` of a form at most once, so that a double click or a reload repeats nothing. `form` identifies one
    /// rendering of the form, and `back` is the address of its page. An action that has failed may be tried again.
    pub async fn once(
        &self,
        form: &str,
        back: &str,
        action: impl Future<Output = Result<PageContent, PageContent>>,
    ) -> Result<PageContent, PageContent> {
        let mut completed = self.desk.completed_forms.lock().await;
        if completed.contains(form) {
            let main = html! {
                p.lead { "This form was submitted before, and took effect then." }
                p { a href=(back) { "See the current state" } }
            };
            return Ok(PageContent::new("Nothing was done again", main));
        }
        let page = action.await?;
        completed.extend(Some(form.to_owned()).filter(|form| !form.is_empty()));
        Ok(page)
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

/// Renders the hidden field `shown`, which identifies one rendering of a form for [`DeskRequest::once`].
pub fn form_identifier() -> Markup {
    let identifier =
        Secret::generate().map(|secret| secret.reveal().to_owned()).unwrap_or_default();
    html! { input type="hidden" name="shown" value=(identifier); }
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
        Ok(request) => {
            audit::act_as(describe_actor(&desk, session.as_ref()), next.run(request)).await
        }
        Err(problem) => problem.into_response(),
    };
    apply_layout(&desk, session.as_ref(), &address, response)
}

/// Returns the actor for the audit log. A refusal needs no signature, so the steward is the one named by the sign-in or
/// key file.
fn describe_actor(desk: &Desk, session: Option<&Session<SessionOwner>>) -> String {
    if let Some(steward) = session.and_then(|session| session.user.as_ref()) {
        return steward.audit_log_name();
    }
    let operator = audit::describe_account();
    match desk.steward_name(None) {
        Some(name) => format!("{name} at the desk of {operator}"),
        None => operator,
    }
}

/// Returns the page for a request without a session. It shows any card that the request carries, which would otherwise be
/// lost if the session has ended while a steward was typing.
async fn sign_in_page(desk: &Desk, request: Request) -> PageContent {
    let timeout = desk.sessions.idle_timeout().to_string();
    let next = if request.method() == Method::GET { request.uri().path() } else { "/" };
    let mut page = if desk.service().is_ok() {
        let main = html! {
            p { "These pages are for the data stewards of this agency. " (timeout) }
            (web::sign_in_link(next, None))
        };
        PageContent::with_status(StatusCode::UNAUTHORIZED, "Sign in", main)
    } else {
        let text = format!(
            "These pages open with a single-use link. {timeout} To get a new link, restart the desk \
             (`tributary node desk`)."
        );
        PageContent::error(StatusCode::UNAUTHORIZED, "You are not signed in", &text)
    };
    if request.method() == Method::POST
        && let Ok(Form(change)) = Form::<Change>::from_request(request, &()).await
    {
        page.main = html! { (page.main) (change.render_unsaved()) };
    }
    page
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
    let Some(session) = session else { return Err(sign_in_page(&desk, request).await) };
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
    mut response: Response,
) -> Response {
    let Some(content) = response.extensions_mut().get_mut::<PageContent>() else { return response };
    if session.is_some() {
        // The overview has its own, fuller account of the daemon.
        let is_stopped = address != "/"
            && lock::held_by(desk.dir.path())
                .is_ok_and(|holder| !holder.is_some_and(|holder| lock::is_daemon(&holder)));
        content.main = add_data_dir(&content.main, desk.dir.path());
        if is_stopped {
            content.main = html! { p.problem { (STOPPED) } (content.main) };
        }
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

/// Adds `--data-dir` to each of the node's commands on a page, so that it works when it is pasted into a terminal.
fn add_data_dir(main: &Markup, dir: &Path) -> Markup {
    const END: &str = "</code>";
    let option = html! { " --data-dir " (quoted(dir)) };
    let complete = |piece: &str| {
        let Some(before_end) = piece.strip_suffix(END) else { return piece.to_owned() };
        let code = before_end.rsplit('>').next().unwrap_or_default();
        let lacks_option = code.starts_with("tributary node ") && !code.contains("--data-dir");
        if lacks_option { format!("{before_end}{}{END}", option.0) } else { piece.to_owned() }
    };
    PreEscaped(main.0.split_inclusive(END).map(complete).collect())
}
