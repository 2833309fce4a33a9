//! Sign-out under single sign-on. `/sign-out` ends the user's session at the identity provider, and the provider calls
//! `/sign-in/logout` to end a user's portal sessions.
//!
//! After a sign-out the browser keeps a signed-out cookie, so that the next sign-in prompts for credentials even if the
//! provider's session has survived.

use std::sync::Arc;

use axum::http::header::REFRESH;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::{Extension, Form};
use maud::html;
use serde::Deserialize;
use tributary_control_plane::identity::sign_in::{Refusal, Secret};
use tributary_daemon::web::redirect_home;

use super::{Organisation, SIGN_OUT};
use crate::request::page_content::PageContent;
use crate::request::visitor::Visitor;

/// Lifetime of the signed-out cookie in seconds. The cookie must outlast the provider's session.
const SIGNED_OUT_SECONDS: i64 = 365 * 24 * 3600;

/// Maximum length of an ID token that is kept in a cookie; browsers drop a cookie of more than 4096 bytes. If the token
/// exceeds this constant, the sign-out request to the provider carries the client ID but no ID token.
const MAX_ID_TOKEN_BYTES: usize = 3900;

/// The form that the provider posts for a back-channel logout.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct LogoutRequest {
    logout_token: String,
}

impl Organisation {
    /// Returns the sign-out response for a user who signed in through the provider.
    pub fn after_sign_out(&self) -> Response {
        self.signed_out.set("1", SIGNED_OUT_SECONDS, Redirect::to(SIGN_OUT))
    }

    /// Stores the ID token for a later sign-out in a cookie that expires after `seconds`, and clears the signed-out
    /// cookie.
    pub(super) fn after_sign_in(
        &self,
        headers: &HeaderMap,
        id_token: &Secret,
        seconds: i64,
        mut response: Response,
    ) -> Response {
        if self.signed_out.read(headers).is_some() {
            response = self.signed_out.clear(response);
        }
        match id_token.reveal() {
            token if token.len() <= MAX_ID_TOKEN_BYTES => {
                self.id_token.set(token, seconds, response)
            }
            _ => self.id_token.clear(response),
        }
    }
}

/// Forwards to the provider's sign-out. An intermediate page is needed because the content security policy does not let
/// the sign-out form redirect to another site.
pub async fn page(
    visitor: Visitor,
    Extension(organisation): Extension<Arc<Organisation>>,
    headers: HeaderMap,
) -> Response {
    if visitor.session.is_some() {
        return redirect_home();
    }
    let id_token = organisation.id_token.read(&headers).map(Secret::new);
    let response = match organisation.sign_in.provider.sign_out_address(id_token).await {
        Ok(None) => redirect_home(),
        Ok(Some(address)) => {
            let main = html! { p { a href=(address) { "Sign out at your organisation, too" } } };
            let page = PageContent::new("You are signed out of the portal", main);
            ([(REFRESH, format!("0; url={address}"))], page).into_response()
        }
        Err(refusal) => {
            organisation.sign_in.provider.log(&refusal, None);
            let main = html! {
                p.problem {
                    "Your organisation's sign-in cannot be reached, so you may still be signed in there. On a shared \
                     computer, close the browser."
                }
            };
            PageContent::new("You are signed out of the portal", main).into_response()
        }
    };
    organisation.id_token.clear(response)
}

/// Ends the portal sessions of the user whom the provider's logout token names. See OpenID Connect Back-Channel Logout,
/// section 2.8, for the response.
pub async fn back_channel_logout(
    visitor: Visitor,
    Extension(organisation): Extension<Arc<Organisation>>,
    Form(request): Form<LogoutRequest>,
) -> StatusCode {
    let ended = organisation.sign_in.end_sessions(&visitor.portal.store, request.logout_token);
    let Err(refusal) = ended.await else { return StatusCode::OK };
    organisation.sign_in.provider.log(&refusal, None);
    match refusal {
        Refusal::ProviderUnavailable(_) | Refusal::Internal(_) => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_REQUEST,
    }
}
