//! The visitor of a page, with their identity, view of the store and permissions. The access control middleware passes
//! a [`Visitor`] to every handler.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use maud::{Markup, html};
use tributary_control_plane::audit::{Actor, AuditEvent};
use tributary_control_plane::view::{LOCAL, View};
use tributary_daemon::web::Session;
use tributary_render::for_operators;
use tributary_transport::access::Caller;
use tributary_transport::{Member, PeerIdentity};

use super::access::{PAGES, Rule, Section};
use super::page_content::ErrorPage;
use super::sessions::SessionUser;
use crate::Portal;

/// A signed-in or anonymous visitor.
#[derive(Clone)]
pub struct Visitor {
    /// The portal's shared state.
    pub portal: Arc<Portal>,
    /// The session, or `None` for an anonymous visitor.
    pub session: Option<Session<SessionUser>>,
}

impl<S: Sync> FromRequestParts<S> for Visitor {
    type Rejection = ErrorPage;

    async fn from_request_parts(request: &mut Parts, _: &S) -> Result<Self, ErrorPage> {
        request.extensions.remove().ok_or_else(sign_in_required)
    }
}

impl Visitor {
    /// Returns the signed-in member, if any.
    pub fn member(&self) -> Option<&Member> {
        self.session.as_ref().map(|session| &session.user.member)
    }

    /// Returns the signed-in member and the CSRF token for their forms.
    ///
    /// # Errors
    /// If the visitor is anonymous.
    pub fn require_member(&self) -> Result<(&Member, &str), ErrorPage> {
        let session = self.session.as_ref().ok_or_else(sign_in_required)?;
        Ok((&session.user.member, &session.form_token))
    }

    /// Whether the visitor owns the jobs and studies that were submitted under the name `submitter`. Commands on the
    /// aggregator's own machine submit as `local`, and the member `operator/local` owns whatever those commands submit.
    pub fn owns(&self, submitter: &str) -> bool {
        let name = self.member().map(Member::to_string).unwrap_or_default();
        name == submitter || (submitter == LOCAL && name.strip_prefix("operator/") == Some(LOCAL))
    }

    /// Returns the store as the visitor may see it under project isolation.
    pub fn view(&self) -> View {
        View::for_member(&self.portal.store, self.member())
    }

    /// Whether the visitor may open the page with this path in [`PAGES`].
    pub fn may_open(&self, path: &str) -> bool {
        let identity = self.member().cloned().map_or(PeerIdentity::Anonymous, PeerIdentity::Member);
        let is_public = self.portal.public_catalogue;
        Rule::for_path(path)
            .is_some_and(|rule| rule.admits(Caller::from_identity(&identity), is_public))
    }

    /// Returns the navigation entries that the visitor may open, with their paths.
    pub fn sections(&self) -> impl Iterator<Item = (&'static str, Section)> {
        let own = PAGES.iter().filter(|rule| self.may_open(rule.path));
        own.filter_map(|rule| Some((rule.path, rule.section?)))
    }

    /// Returns the visitor as an actor for the audit log.
    ///
    /// # Errors
    /// If the visitor is anonymous.
    pub fn actor(&self) -> Result<Actor, ErrorPage> {
        Ok(Actor::new(self.portal.identity.clone(), self.require_member()?.0.to_string()))
    }

    /// Appends an audit event in the visitor's name.
    ///
    /// # Errors
    /// If the visitor is anonymous, or on a store error.
    pub async fn log_event(&self, event: AuditEvent) -> Result<(), ErrorPage> {
        Ok(self.actor()?.log_event(&self.portal.store, event).await?)
    }
}

/// Returns the error page that asks a visitor to sign in.
pub fn sign_in_required() -> ErrorPage {
    ErrorPage::with_content(StatusCode::UNAUTHORIZED, "Sign in", how_to_sign_in())
}

/// Renders the sign-in instructions.
pub fn how_to_sign_in() -> Markup {
    html! {
        p { "These pages are for people with a role at this aggregator. You sign in with a single-use link, which \
            an operator of the aggregator can send you." }
        (for_operators(&html! {
            ul {
                li { "An operator creates a link with " code { "tributary aggregator role link" } "." }
                li { "With a client certificate, you can create your own with " code { "tributary portal --identity DIR" } "." }
            }
        }))
        // Browsers omit the session cookie when the visitor arrives from another site, but send it for this same-site
        // link.
        p { "Are you signed in already? " a href="" { "Open this page again" } "." }
    }
}
