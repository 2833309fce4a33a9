//! The single sign-on pages, which the configuration section `[sign_in]` enables. `sign_in_flow.rs` redirects to the
//! organisation's OpenID Connect identity provider and back, `sign_out.rs` signs the user out at that provider, and
//! `connect.rs` lets the user approve a client certificate for the command line.

mod connect;
mod sign_in_flow;
mod sign_out;

use std::sync::Arc;

use axum::routing::{get, post};
use axum::{Extension, Router};
use tributary_control_plane::identity::sign_in::{CALLBACK_PATH, SignIn, codes};
use tributary_daemon::sign_in::SIGN_OUT_PATH;
pub use tributary_daemon::sign_in::{BACK_CHANNEL_LOGOUT, SIGN_IN_PATH};
use tributary_daemon::web::{Cookie, SignInFlow};
use tributary_transport::Fingerprint;

/// The state of the sign-in pages.
pub struct Organisation {
    sign_in: SignIn,
    flow: SignInFlow,
    /// The cookie with the session's ID token, which the provider requires at sign-out. This cookie does not
    /// authenticate the user to the portal.
    id_token: Cookie,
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
        let contact = Some(sign_in.settings().contact.clone());
        let flow = SignInFlow::new(sign_in.provider.clone(), "tributary", is_secure, contact);
        let id_token = Cookie::new("tributary-id-token", "Strict", is_secure);
        Self { sign_in, flow, id_token, authority: Box::new(authority) }
    }
}

/// Returns the sign-in routes, or none if sign-in is not configured.
pub fn routes(organisation: Option<Arc<Organisation>>) -> Router {
    let Some(organisation) = organisation else { return Router::new() };
    Router::new()
        .route(SIGN_IN_PATH, get(sign_in_flow::begin))
        .route(CALLBACK_PATH, get(sign_in_flow::callback))
        .route(SIGN_OUT_PATH, get(sign_out::page))
        .route(BACK_CHANNEL_LOGOUT, post(sign_out::back_channel_logout))
        .route(codes::PAGE_PATH, get(connect::page).post(connect::submit_code))
        .route(codes::BEGIN_PATH, post(connect::begin))
        .route(codes::POLL_PATH, post(connect::poll))
        .layer(Extension(organisation))
}

#[cfg(test)]
mod tests;
