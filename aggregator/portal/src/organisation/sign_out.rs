//! Sign-out under single sign-on. `/sign-out` ends the user's session at the identity provider, and the provider calls
//! `/sign-in/logout` to end a user's portal sessions.

use std::sync::Arc;

use axum::http::header::REFRESH;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::{Extension, Form};
use maud::html;
use tributary_control_plane::identity::sign_in::Secret;
use tributary_daemon::sign_in::SIGN_OUT_PATH;
use tributary_daemon::web::{LogoutRequest, redirect_home};

use super::Organisation;
use crate::request::page_content::PageContent;
use crate::request::visitor::Visitor;

/// Maximum length of an ID token that is kept in a cookie; browsers drop a cookie of more than 4096 bytes. If the token
/// exceeds this constant, the sign-out request to the provider carries the client ID but no ID token.
const MAX_ID_TOKEN_BYTES: usize = 3900;

impl Organisation {
    /// Returns the sign-out response for a user who signed in through the provider.
    pub fn after_sign_out(&self) -> Response {
        self.flow.mark_signed_out(Redirect::to(SIGN_OUT_PATH).into_response())
    }

    /// Stores the ID token for a later sign-out, in a cookie that expires after `seconds`.
    pub(super) fn keep_id_token(
        &self,
        id_token: &Secret,
        seconds: i64,
        response: Response,
    ) -> Response {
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

/// Ends the portal sessions of the user whom the provider's logout token names.
pub async fn back_channel_logout(
    visitor: Visitor,
    Extension(organisation): Extension<Arc<Organisation>>,
    Form(request): Form<LogoutRequest>,
) -> StatusCode {
    let end_sessions =
        |subject, cutoff| organisation.sign_in.end_sessions(&visitor.portal.store, subject, cutoff);
    organisation.flow.log_out(request, end_sessions).await
}
