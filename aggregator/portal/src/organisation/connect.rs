//! The `/connect` page, where a user enters the device code that `tributary connect` displays, reviews the request and
//! approves it, and the two endpoints that `tributary connect` calls.
//!
//! Approval requires a recent sign-in at the single sign-on provider. Otherwise a user could extend their access
//! indefinitely, by using a client certificate to create a sign-in link, the link to start a portal session, and the
//! session to approve another certificate.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::Response;
use axum::{Extension, Form};
use maud::{Markup, html};
use serde::{Deserialize, Serialize};
use tributary_control_plane::audit::AuditEvent;
use tributary_control_plane::identity::sign_in::Secret;
use tributary_control_plane::identity::sign_in::codes::{self, Code, PAGE_PATH};
use tributary_control_plane::membership;
use tributary_control_plane::unix_now;
use tributary_daemon::web::{sign_in_link, sign_in_url};
use tributary_render::forms::{self, Field};
use tributary_store::access::codes::{
    CodeRefusal, CodeUse, WRONG_CODE_WINDOW_SECONDS, WaitingCommand,
};
use tributary_transport::{Member, Role};
use tributary_value::calendar::format_utc;

use super::Organisation;
use crate::request::page_content::{ErrorPage, PageContent, file};
use crate::request::visitor::Visitor;

const TITLE: &str = "Connect the command-line client";

/// Maximum age of the sign-in, in seconds, when the page is opened. `MAX_AGE_TO_POST_SECONDS` applies when its forms
/// are posted.
const MAX_AGE_TO_OPEN_SECONDS: u64 = 300;
const MAX_AGE_TO_POST_SECONDS: u64 = 900;

/// The fields of the page's forms.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct CodeForm {
    code: String,
    /// `allow` or `deny`. It is empty when the user has only entered the code.
    decision: String,
}

/// The form fields that `tributary connect` posts: `machine` to request a device code, and `secret` to poll for the
/// decision.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct CommandRequest {
    machine: String,
    secret: String,
}

/// Renders the form for the device code.
pub async fn page(
    visitor: Visitor,
    Extension(organisation): Extension<Arc<Organisation>>,
) -> Result<PageContent, ErrorPage> {
    let (member, token) = require_recent_sign_in(&visitor, MAX_AGE_TO_OPEN_SECONDS)?;
    let (store, settings) = (&visitor.portal.store, organisation.sign_in.settings());
    let mut other_roles = match store.account_of(&member.to_string()).await? {
        Some(account) => membership::current_roles(store, Some(settings), &account).await?,
        None => Vec::new(),
    };
    other_roles.retain(|other| Some(*other) != role(member));
    let main = html! {
        (code_form(token, ""))
        @for other in other_roles {
            p { a href=(sign_in_url(PAGE_PATH, Some(other))) { "Connect as " (other.as_str()) " instead" } }
        }
    };
    Ok(PageContent::new(TITLE, main))
}

/// Shows the request that belongs to a code, or records the user's decision.
pub async fn submit_code(
    visitor: Visitor,
    Extension(organisation): Extension<Arc<Organisation>>,
    Form(form): Form<CodeForm>,
) -> Result<PageContent, ErrorPage> {
    let (member, token) = require_recent_sign_in(&visitor, MAX_AGE_TO_POST_SECONDS)?;
    let retry_page = |status, text: &str| {
        ErrorPage::with_content(
            status,
            TITLE,
            html! { p.problem { (text) } (code_form(token, &form.code)) },
        )
    };
    let Some(code) = Code::parse(&form.code) else {
        return Err(retry_page(
            StatusCode::BAD_REQUEST,
            "A code has eight letters, as in BCDF-GHJK.",
        ));
    };
    let (settings, name, now) = (organisation.sign_in.settings(), member.to_string(), unix_now());
    let ends_at = now + settings.certificate_seconds();
    let code_use = match form.decision.as_str() {
        "allow" => CodeUse::Allow { ends_at },
        "deny" => CodeUse::Deny,
        _ => CodeUse::Inspect,
    };
    let command = match visitor.portal.store.use_code(&code.hash(), &name, code_use, now).await? {
        Ok(command) => command,
        Err(CodeRefusal::Unknown) => {
            let text = "No command is waiting with this code: the code is mistyped, was already used, or has expired.";
            return Err(retry_page(StatusCode::NOT_FOUND, text));
        }
        Err(CodeRefusal::TooMany) => {
            tracing::warn!(%member, "too many wrong codes");
            let minutes = WRONG_CODE_WINDOW_SECONDS / 60;
            let text = format!("You have typed too many wrong codes. Wait for {minutes} minutes.");
            return Err(retry_page(StatusCode::TOO_MANY_REQUESTS, &text));
        }
    };
    let machine = command.machine.clone();
    let (event, title, text) = match code_use {
        CodeUse::Inspect => {
            return Ok(confirmation_page(
                member,
                token,
                &code,
                &command,
                settings.certificate_hours,
            ));
        }
        CodeUse::Allow { .. } => (
            AuditEvent::CommandAllowed { machine, until: format_utc(ends_at) },
            "The command is allowed",
            "The command is now fetching its certificate. You can close this page.",
        ),
        CodeUse::Deny => (
            AuditEvent::CommandDenied { machine },
            "The command is denied",
            "The command receives no certificate, and its code is no longer valid.",
        ),
    };
    visitor.log_event(event).await?;
    Ok(PageContent::new(title, html! { p { (text) } }))
}

/// Issues a device code to the command-line client.
pub async fn begin(
    visitor: Visitor,
    Form(request): Form<CommandRequest>,
) -> Result<Response, ErrorPage> {
    json(codes::issue_code(&visitor.portal.store, &request.machine).await)
}

/// Answers the command-line client's poll for the user's decision.
pub async fn poll(
    visitor: Visitor,
    Extension(organisation): Extension<Arc<Organisation>>,
    Form(request): Form<CommandRequest>,
) -> Result<Response, ErrorPage> {
    let (secret, authority) = (Secret::new(request.secret), (organisation.authority)());
    json(
        codes::answer_poll(&visitor.portal.store, &secret, &visitor.portal.service, authority)
            .await,
    )
}

fn json(body: anyhow::Result<impl Serialize>) -> Result<Response, ErrorPage> {
    let text = body.and_then(|body| Ok(serde_json::to_string(&body)?));
    Ok(file("application/json", text.map_err(|error| ErrorPage::internal(&error))?))
}

/// Returns the user and the CSRF token if the user signed in at the provider within the last `seconds` seconds.
fn require_recent_sign_in(visitor: &Visitor, seconds: u64) -> Result<(&Member, &str), ErrorPage> {
    let recent_session = visitor.session.as_ref().filter(|session| {
        session.user.is_single_sign_on
            && session.user.since.elapsed().unwrap_or_default().as_secs() <= seconds
    });
    if recent_session.is_some() {
        return visitor.require_member();
    }
    // The link for signing in again requests the current session's role, because the user may have chosen a role other
    // than their most privileged one.
    let current_role = visitor.session.as_ref().filter(|session| session.user.is_single_sign_on);
    let current_role = current_role.and_then(|session| role(&session.user.member));
    let main = html! {
        p { "To approve a command's certificate, you must have just signed in." }
        (sign_in_link(PAGE_PATH, current_role))
    };
    Err(ErrorPage::with_content(StatusCode::FORBIDDEN, TITLE, main))
}

fn role(member: &Member) -> Option<Role> {
    match member {
        Member::Person(role, _) => Some(*role),
        Member::Agency(_) => None,
    }
}

fn code_form(token: &str, value: &str) -> Markup {
    let hint = "Enter the code that \"tributary connect\" shows in your own terminal. Never enter a code that another person has sent you.";
    let field = Field { name: "code", label: "Code", hint, value };
    forms::post(PAGE_PATH, token, &field.limited_text_input(20), "Continue")
}

/// Renders the confirmation page, which lists the permissions to be granted.
fn confirmation_page(
    member: &Member,
    token: &str,
    code: &Code,
    command: &WaitingCommand,
    hours: u32,
) -> PageContent {
    let permissions = match role(member) {
        Some(Role::Operator) => {
            "enrol and revoke agencies and users, submit and end any job, and download models"
        }
        Some(Role::Researcher) => {
            "ask for access, submit jobs and queries that spend agencies' budgets, and download models"
        }
        _ => "read jobs, studies and their evidence",
    };
    let button = |decision: &str, label: &str| {
        let fields = html! {
            input type="hidden" name="code" value=(code.as_str());
            input type="hidden" name="decision" value=(decision);
        };
        forms::post(PAGE_PATH, token, &fields, label)
    };
    let main = html! {
        p {
            "The command with the code " strong { (code.as_str()) } " gets a certificate as "
            strong { (member.to_string()) } " for " (hours) @if hours == 1 { " hour" } @else { " hours" }
            ". With this certificate, the command can " (permissions) ", all in your name."
        }
        p {
            "The command started " ((unix_now() - command.begun_at).max(0)) " seconds ago, and says that it is run by "
            code { (command.machine) } ". This claim is not verified."
        }
        p.problem { "Allow it only if you started it yourself. Anyone who sends you a code is trying to impersonate you." }
        (button("allow", "Allow"))
        (button("deny", "Deny"))
    };
    PageContent::new("Allow this command?", main)
}
