//! The single sign-on pages, which the configuration section `[sign_in]` enables. `sign_in_flow.rs` redirects to the
//! organisation's OpenID Connect identity provider and back, `sign_out.rs` signs the user out at that provider, and
//! `connect.rs` lets the user approve a client certificate for the command line.

mod connect;
mod sign_in_flow;
mod sign_out;

use std::sync::Arc;

use axum::routing::{get, post};
use axum::{Extension, Router};
use maud::{Markup, html};
use tributary_control_plane::identity::sign_in::{CALLBACK_PATH, SignIn, codes};
pub use tributary_daemon::sign_in::{BACK_CHANNEL_LOGOUT, SIGN_IN_PATH};
use tributary_daemon::web::Cookie;
use tributary_transport::{Fingerprint, Role};

/// The page to which a browser goes after signing out of the portal, and which ends the user's session at the provider.
const SIGN_OUT: &str = "/sign-out";

/// The state of the sign-in pages.
pub struct Organisation {
    sign_in: SignIn,
    /// The cookie for a pending sign-in. It is `SameSite=Lax`, so that it is sent on the redirect from the provider.
    pending_sign_in: Cookie,
    /// The cookie with the session's ID token, which the provider requires at sign-out. This cookie does not
    /// authenticate the user to the portal.
    id_token: Cookie,
    /// The cookie that marks a browser whose last user signed out. It is `SameSite=Lax`, so that it is sent when
    /// another site links to the sign-in.
    signed_out: Cookie,
    /// Returns the fingerprint of the certificate authority that issued the aggregator's current server certificate.
    authority: Box<dyn Fn() -> Fingerprint + Send + Sync>,
}

impl Organisation {
    /// Creates the state. `is_secure` states whether browsers reach the pages only through TLS.
    pub fn new(
        sign_in: SignIn,
        is_secure: bool,
        authority: impl Fn() -> Fingerprint + Send + Sync + 'static,
    ) -> Self {
        let pending_sign_in = Cookie::new("tributary-sign-in", "Lax", is_secure);
        let id_token = Cookie::new("tributary-id-token", "Strict", is_secure);
        let signed_out = Cookie::new("tributary-signed-out", "Lax", is_secure);
        Self { sign_in, pending_sign_in, id_token, signed_out, authority: Box::new(authority) }
    }
}

/// Returns the sign-in routes, or none if sign-in is not configured.
pub fn routes(organisation: Option<Arc<Organisation>>) -> Router {
    let Some(organisation) = organisation else { return Router::new() };
    Router::new()
        .route(SIGN_IN_PATH, get(sign_in_flow::begin))
        .route(CALLBACK_PATH, get(sign_in_flow::callback))
        .route(SIGN_OUT, get(sign_out::page))
        .route(BACK_CHANNEL_LOGOUT, post(sign_out::back_channel_logout))
        .route(codes::PAGE_PATH, get(connect::page).post(connect::submit_code))
        .route(codes::BEGIN_PATH, post(connect::begin))
        .route(codes::POLL_PATH, post(connect::poll))
        .layer(Extension(organisation))
}

/// Renders a link that signs the user in, optionally in a given role, and returns to `next`. A form cannot be used,
/// because the portal's content security policy does not let forms redirect to another site.
pub fn sign_in_link(next: &str, role: Option<Role>) -> Markup {
    html! { p { strong { a href=(sign_in_url(next, role)) { "Sign in with your organisation" } } } }
}

/// Returns the URL that starts a sign-in and returns to `next`.
fn sign_in_url(next: &str, role: Option<Role>) -> String {
    let role = role.map(|role| format!("&role={role}")).unwrap_or_default();
    format!("{SIGN_IN_PATH}?next={}{role}", safe_return_path(next))
}

/// Returns `next` if it is a local path that needs no escaping, and `/` for anything else, including the sign-in and
/// sign-out pages.
fn safe_return_path(next: &str) -> &str {
    if next == SIGN_OUT { "/" } else { tributary_daemon::sign_in::safe_return_path(next) }
}

#[cfg(test)]
mod tests;
