//! The steps of a single sign-on in a browser, for the portal and the desk. Each site decides whom it admits, and keeps
//! its own sessions.
//!
//! A pending sign-in is stored only in a cookie, as `SECRET:ROLE:NEXT`. The state, nonce and PKCE verifier are hashes
//! of the whole cookie, so the provider's response matches only the cookie that started the sign-in, and anonymous
//! visitors create no state at the site.

use std::sync::Arc;

use axum::response::{IntoResponse as _, Redirect, Response};
use http::header::REFRESH;
use http::{HeaderMap, StatusCode};
use maud::{Markup, html};
use serde::Deserialize;
use tributary_render::message;
use tributary_transport::Role;

use super::cookie::Cookie;
use super::page_content::PageContent;
use crate::sign_in::{
    CallbackParams, Claims, Refusal, RelyingParty, SIGN_IN_PATH, Secret, safe_return_path,
};

/// Time limit in seconds for a user to authenticate at the identity provider.
const SIGN_IN_TIMEOUT_SECONDS: i64 = 900;

/// Lifetime of the signed-out cookie in seconds. The cookie must outlast the provider's session.
const SIGNED_OUT_SECONDS: i64 = 365 * 24 * 3600;

/// The single sign-on of one site. Its cookies are `SameSite=Lax`, so that the browser sends them when it comes from
/// the provider or another site.
pub struct SignInFlow {
    provider: Arc<RelyingParty>,
    pending: Cookie,
    /// Marks a browser whose last user signed out.
    signed_out: Cookie,
    contact: Option<String>,
}

/// The query parameters that start a sign-in.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct SignInParams {
    /// The path to return to, unchecked.
    pub next: String,
    role: String,
}

/// The form that the provider posts for a back-channel logout.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct LogoutRequest {
    logout_token: String,
}

/// A person whom the provider has authenticated, and whom the site has yet to admit.
pub struct Authenticated {
    /// The provider's statements about the person.
    pub claims: Claims,
    /// The ID token, which a provider may require at sign-out.
    pub id_token: Secret,
    /// The role that the person asked for.
    pub role: Option<Role>,
    next: String,
}

impl SignInFlow {
    /// Creates the flow. The names of its cookies begin with `prefix`, and `is_secure` is as in [`Cookie::new`]. A
    /// refused user is told to ask `contact`.
    pub fn new(
        provider: Arc<RelyingParty>,
        prefix: &str,
        is_secure: bool,
        contact: Option<String>,
    ) -> Self {
        let cookie = |name| Cookie::new(&format!("{prefix}-{name}"), "Lax", is_secure);
        Self { provider, pending: cookie("sign-in"), signed_out: cookie("signed-out"), contact }
    }

    /// Sends the browser to the provider. If its session `has_ended` or its last user signed out, the provider's own
    /// session must not sign in the next user.
    pub async fn begin(
        &self,
        headers: &HeaderMap,
        params: SignInParams,
        has_ended: bool,
    ) -> Response {
        let next = safe_return_path(&params.next);
        let role = params.role.parse().map_or("", Role::as_str);
        let cookie = match Secret::generate() {
            Ok(secret) => Secret::new(format!("{}:{role}:{next}", secret.reveal())),
            Err(why) => return self.refusal_page(&Refusal::Internal(why), None, next),
        };
        let has_signed_out = has_ended || self.signed_out.read(headers).is_some();
        match self.provider.begin(Secret::new(cookie.reveal()), has_signed_out).await {
            Ok(url) => {
                self.pending.set(cookie.reveal(), SIGN_IN_TIMEOUT_SECONDS, Redirect::to(&url))
            }
            Err(refusal) => self.refusal_page(&refusal, None, next),
        }
    }

    /// Verifies the provider's callback. The site answers with [`Self::welcome`] or [`Self::refuse`].
    ///
    /// # Errors
    /// The page that says why the person is not signed in.
    pub async fn finish(
        &self,
        headers: &HeaderMap,
        callback: CallbackParams,
    ) -> Result<Authenticated, Response> {
        // A callback that does not belong to this browser's request is not shown, and leaves that request pending.
        let cookie = self.pending.read(headers).map(Secret::new);
        let Some(cookie) = cookie.filter(|cookie| cookie.has_state(&callback.state)) else {
            return Err(self.refusal_page(&Refusal::UnknownSignIn, None, "/"));
        };
        let (role, next) = parse_cookie(&cookie);
        match self.provider.finish(cookie, callback).await {
            Ok((claims, id_token)) => Ok(Authenticated { claims, id_token, role, next }),
            Err(refusal) => Err(self.pending.clear(self.refusal_page(&refusal, None, &next))),
        }
    }

    /// Ends the sign-in of a person whom the site does not admit.
    pub fn refuse(&self, person: &Authenticated, refusal: &Refusal) -> Response {
        self.pending.clear(self.refusal_page(refusal, Some(&person.claims.subject), &person.next))
    }

    /// Ends the sign-in of a person whom the site admits as `name`. The site adds its session cookie.
    ///
    /// The page forwards with a `Refresh` header, unless there is a `warning` to read. After an HTTP redirect the
    /// browser would treat the next request as cross-site, and omit the `SameSite=Strict` session cookie.
    pub fn welcome(&self, person: &Authenticated, name: &str, warning: Option<Markup>) -> Response {
        let refresh = warning.is_none().then(|| [(REFRESH, format!("0; url={}", person.next))]);
        let main = html! {
            p { "You are signed in as " (name) "." }
            @if let Some(warning) = warning { p.problem { (warning) } }
            p { a href=(person.next) { "Continue" } }
        };
        self.signed_out.clear(self.pending.clear((refresh, PageContent::new("Signed in", main))))
    }

    /// Marks the browser as signed out, so that its next sign-in prompts for credentials even if the provider's session
    /// has survived.
    pub fn mark_signed_out(&self, response: Response) -> Response {
        self.signed_out.set("1", SIGNED_OUT_SECONDS, response)
    }

    /// Answers the provider's logout request (OpenID Connect Back-Channel Logout, section 2.8). `end_sessions` receives
    /// the result of [`RelyingParty::check_logout`].
    pub async fn log_out<F: Future<Output = Result<(), Refusal>>>(
        &self,
        request: LogoutRequest,
        end_sessions: impl FnOnce(String, i64) -> F,
    ) -> StatusCode {
        let ended = async {
            let (subject, cutoff) = self.provider.check_logout(request.logout_token).await?;
            end_sessions(subject, cutoff).await
        };
        let Err(refusal) = ended.await else { return StatusCode::OK };
        self.provider.log(&refusal, None);
        if refusal.status().is_server_error() { refusal.status() } else { StatusCode::BAD_REQUEST }
    }

    /// Logs a refused sign-in and builds its page.
    fn refusal_page(&self, refusal: &Refusal, subject: Option<&str>, next: &str) -> Response {
        // An operator cannot act on a callback that matches no sign-in.
        if *refusal != Refusal::UnknownSignIn {
            self.provider.log(refusal, subject);
        }
        let main = html! {
            p.problem { (message(&refusal.to_string())) }
            @if let Some(contact) = &self.contact { p { "For help, ask " (contact) "." } }
            (sign_in_link(next, None))
        };
        PageContent::with_status(refusal.status(), "You are not signed in", main).into_response()
    }
}

/// Renders a link that signs the user in, optionally in a given role, and returns to `next`. A form cannot be used,
/// because the content security policy does not let forms redirect to another site.
pub fn sign_in_link(next: &str, role: Option<Role>) -> Markup {
    html! { p { strong { a href=(sign_in_url(next, role)) { "Sign in with your organisation" } } } }
}

/// Returns the URL that starts a sign-in and returns to `next`.
pub fn sign_in_url(next: &str, role: Option<Role>) -> String {
    let role = role.map(|role| format!("&role={role}")).unwrap_or_default();
    format!("{SIGN_IN_PATH}?next={}{role}", safe_return_path(next))
}

/// Extracts the requested role and the return path from the cookie.
fn parse_cookie(cookie: &Secret) -> (Option<Role>, String) {
    let mut parts = cookie.reveal().split(':').skip(1);
    let role = parts.next().and_then(|role| role.parse().ok());
    (role, safe_return_path(parts.next().unwrap_or_default()).to_owned())
}
