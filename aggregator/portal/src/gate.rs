//! The middleware in front of all pages. It identifies the visitor (the signed-in or anonymous user), checks access,
//! the agreement to any notice of use and the CSRF token, and wraps the page's content in the site layout.

use std::sync::Arc;

use axum::extract::{MatchedPath, Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use maud::html;
use tributary_control_plane::identity::sign_in::codes;
use tributary_daemon::web::{self, Layout, MAX_BODY_BYTES, SIGN_IN_LINK_PATH};
use tributary_transport::Member;

use super::{Portal, organisation};
use crate::pages::training;
use crate::request::access::Rule;
use crate::request::page_content::{ErrorPage, PageContent};
use crate::request::upload::Upload;
use crate::request::visitor::{Visitor, sign_in_required};

/// The site's name.
const SITE: &str = "Tributary";

/// Passes an authorised request to its handler, or responds with an error page.
pub async fn gate(State(portal): State<Arc<Portal>>, request: Request, next: Next) -> Response {
    let (path, headers) = (request.uri().path().to_owned(), request.headers().clone());
    let is_activity = web::is_activity(&request);
    let visitor = match portal.session(&headers, is_activity).await {
        Ok(session) => Visitor { portal, session },
        Err(error) => {
            let anonymous = Visitor { portal, session: None };
            return apply_layout(&anonymous, &path, ErrorPage::from(error).into_response());
        }
    };
    let response = match admit(&visitor, request).await {
        Ok(mut request) => {
            request.extensions_mut().insert(visitor.clone());
            next.run(request).await
        }
        Err(problem) => problem.into_response(),
    };
    apply_layout(&visitor, &path, response)
}

/// Checks the access rule of the request's route and, for a posted form, the CSRF token.
async fn admit(visitor: &Visitor, request: Request) -> Result<Request, ErrorPage> {
    let path = request.extensions().get::<MatchedPath>().map(|path| path.as_str().to_owned());
    let rule = path.as_deref().and_then(Rule::for_path);
    let is_allowed = rule.is_some_and(|rule| visitor.may_open(rule.path));
    if !is_allowed && visitor.session.is_none() {
        // Do not reveal to anonymous visitors which pages exist.
        return Err(sign_in_required());
    }
    let signs_in = path.as_deref().is_some_and(|route| {
        route == SIGN_IN_LINK_PATH || route.starts_with(organisation::SIGN_IN_PATH)
    });
    if let (Some(notice), Some(session)) = (&visitor.portal.notice, &visitor.session)
        && !signs_in
    {
        notice.check(&request, session)?;
    }
    if !is_allowed {
        return Err(match rule {
            None => ErrorPage::not_found("The available pages are listed at the top."),
            Some(_) => ErrorPage::new(
                StatusCode::FORBIDDEN,
                "Access denied",
                "Your role does not allow access to this page: ask an operator of the aggregator.",
            ),
        });
    }
    // These requests need no session: a sign-in link carries its own secret, and the others come from the command line
    // or the identity provider.
    let needs_no_session = matches!(
        path.as_deref(),
        Some(
            SIGN_IN_LINK_PATH
                | codes::BEGIN_PATH
                | codes::POLL_PATH
                | organisation::BACK_CHANNEL_LOGOUT
        )
    );
    if matches!(*request.method(), Method::GET | Method::HEAD) || needs_no_session {
        return Ok(request);
    }
    let is_upload =
        matches!(path.as_deref(), Some(training::FORM | training::FILE | training::SUBMIT));
    match &visitor.session {
        Some(session) if is_upload => Upload::attach(session, request).await,
        Some(session) => Ok(session.check(MAX_BODY_BYTES, request).await?),
        None => Err(ErrorPage::new(
            StatusCode::FORBIDDEN,
            "Nothing was changed",
            "Sign in, and open the form's page again.",
        )),
    }
}

/// Wraps page content in the site layout. Files and redirects pass through unchanged.
fn apply_layout(visitor: &Visitor, address: &str, mut response: Response) -> Response {
    let Some(content) = response.extensions_mut().get_mut::<PageContent>() else {
        return response;
    };
    let offers_sign_in = address == "/" || content.status == StatusCode::UNAUTHORIZED;
    // `organisation` is set if single sign-on is configured.
    if visitor.portal.organisation.is_some() && visitor.session.is_none() && offers_sign_in {
        content.main = html! { (web::sign_in_link(address, None)) (content.main) };
    }
    if content.status == StatusCode::UNAUTHORIZED {
        let timeout = visitor.portal.sessions.idle_timeout.to_string();
        content.main = html! { (content.main) p.note { (timeout) } };
    }
    let sections: Vec<_> = visitor.sections().map(|(path, part)| (part.title, path)).collect();
    let name = visitor.member().map(Member::to_string).unwrap_or_default();
    let session = visitor.session.as_ref();
    Layout { site: SITE, sections: &sections, session, name: &name }.apply(address, response)
}
