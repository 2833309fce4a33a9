//! The middleware in front of all pages. It identifies the visitor, checks access and the CSRF token, and wraps the
//! page's content in the site layout.

use std::sync::Arc;

use axum::extract::{MatchedPath, Request, State};
use axum::http::header::{REFRESH, SET_COOKIE};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use maud::html;
use tributary_control_plane::identity::sign_in::codes;
use tributary_daemon::web;
use tributary_render::{Page, Reload};
use tributary_transport::Member;

use super::{ENTER, LEAVE, Portal, organisation};
use crate::pages::training;
use crate::request::access::Rule;
use crate::request::page_content::{PageContent, Problem};
use crate::request::upload::Upload;
use crate::request::visitor::{Visitor, sign_in};

/// The site's name.
const SITE: &str = "Tributary";

/// Passes an authorised request to its handler, or responds with an error page.
pub async fn gate(State(portal): State<Arc<Portal>>, request: Request, next: Next) -> Response {
    let (address, headers) = (request.uri().path().to_owned(), request.headers().clone());
    let visitor = match portal.session(&headers).await {
        Ok(session) => Visitor { portal, session },
        Err(error) => {
            let stranger = Visitor { portal, session: None };
            return framed(&stranger, &address, Problem::from(error).into_response());
        }
    };
    let response = match admit(&visitor, request).await {
        Ok(mut request) => {
            request.extensions_mut().insert(visitor.clone());
            next.run(request).await
        }
        Err(problem) => problem.into_response(),
    };
    framed(&visitor, &address, response)
}

async fn admit(visitor: &Visitor, request: Request) -> Result<Request, Problem> {
    let path = request.extensions().get::<MatchedPath>().map(|path| path.as_str().to_owned());
    let rule = path.as_deref().and_then(Rule::of);
    let is_for = rule.is_some_and(|rule| visitor.admits(rule.path));
    if !is_for && visitor.session.is_none() {
        // Do not reveal to anonymous visitors which pages exist.
        return Err(sign_in());
    }
    if !is_for {
        return Err(match rule {
            None => Problem::unknown("The available pages are listed at the top."),
            Some(_) => Problem::new(
                StatusCode::FORBIDDEN,
                "Access denied",
                "Your role does not allow it: ask an operator of the aggregator.",
            ),
        });
    }
    // These requests have no session: a sign-in link carries its own secret, and the others come from a command or the
    // provider.
    let needs_no_session = matches!(
        path.as_deref(),
        Some(ENTER | codes::BEGIN | codes::ANSWER | organisation::BACK_CHANNEL_LOGOUT)
    );
    if matches!(*request.method(), Method::GET | Method::HEAD) || needs_no_session {
        return Ok(request);
    }
    let old = |status| {
        let text = "The form was not sent from a page of this session, or is too long. Open its page again.";
        Problem::new(status, "Nothing was changed", text)
    };
    let is_upload =
        matches!(path.as_deref(), Some(training::FORM | training::FILE | training::SUBMIT));
    match &visitor.session {
        Some(session) if is_upload => Upload::attach(session, request).await,
        Some(session) => session.check(request).await.map_err(old),
        None => Err(old(StatusCode::FORBIDDEN)),
    }
}

/// Wraps page content in the site layout. Files and redirects pass through unchanged.
fn framed(visitor: &Visitor, address: &str, mut response: Response) -> Response {
    let Some(mut sheet) = response.extensions_mut().remove::<PageContent>() else {
        return response;
    };
    let tells_the_way_in = address == "/" || sheet.status == StatusCode::UNAUTHORIZED;
    if visitor.portal.organisation.is_some() && visitor.session.is_none() && tells_the_way_in {
        sheet.main = html! { (organisation::invitation(address, None)) (sheet.main) };
    }
    let sections: Vec<_> = visitor.sections().map(|(path, part)| (part.title, path)).collect();
    let name = visitor.member().map(Member::to_string).unwrap_or_default();
    let page = Page {
        title: &sheet.title,
        site: SITE,
        sections: &sections,
        section: Page::section_of(&sections, address),
        visitor: visitor.session.as_ref().map(|session| tributary_render::Visitor {
            name: &name,
            leave: LEAVE,
            token: &session.form_token,
        }),
        reload: sheet.reload.map(|seconds| Reload { seconds, still: "?reload=no" }),
        main: &sheet.main,
    };
    let mut whole = web::page(sheet.status, page.render(), sheet.reload);
    // Keep the handler's cookies and refresh target.
    for name in [SET_COOKIE, REFRESH] {
        for value in response.headers().get_all(&name) {
            whole.headers_mut().append(&name, value.clone());
        }
    }
    whole
}
