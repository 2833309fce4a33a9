//! The middleware in front of all pages. It identifies the visitor (the signed-in or anonymous user), checks access,
//! the agreement to any notice of use and the CSRF token, and wraps the page's content in the site layout.

use std::sync::Arc;

use axum::extract::{MatchedPath, Request, State};
use axum::http::header::{REFRESH, SET_COOKIE};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use maud::html;
use tributary_control_plane::identity::sign_in::codes;
use tributary_daemon::web::{self, NOTICE_PATH};
use tributary_render::{Page, Reload, STYLE_PATH, forms};
use tributary_transport::Member;

use super::{Portal, SIGN_IN_LINK_PATH, SIGN_OUT_FORM_PATH, organisation};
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
    // A browser also makes requests by itself: for a page that reloads, for the stylesheet, and for an icon.
    let is_page = request.extensions().get::<MatchedPath>().is_some() && path != STYLE_PATH;
    let is_activity = is_page && !web::is_automatic_reload(request.uri());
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
    check_notice(visitor, path.as_deref(), &request)?;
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
    let invalid_form = |status| {
        let text = "The form was not sent from a page of this session, or is too long. Open its page again.";
        ErrorPage::new(status, "Nothing was changed", text)
    };
    let is_upload =
        matches!(path.as_deref(), Some(training::FORM | training::FILE | training::SUBMIT));
    match &visitor.session {
        Some(session) if is_upload => Upload::attach(session, request).await,
        Some(session) => session.check(request).await.map_err(invalid_form),
        None => Err(invalid_form(StatusCode::FORBIDDEN)),
    }
}

/// Answers with the notice of use if the signed-in user has not agreed to it in this session. Only signing in and out
/// works before that.
fn check_notice(
    visitor: &Visitor,
    route: Option<&str>,
    request: &Request,
) -> Result<(), ErrorPage> {
    let (Some(notice), Some(session)) = (&visitor.portal.notice, &visitor.session) else {
        return Ok(());
    };
    let is_exempt = route.is_some_and(|route| {
        [STYLE_PATH, NOTICE_PATH, SIGN_IN_LINK_PATH, SIGN_OUT_FORM_PATH].contains(&route)
            || route.starts_with(organisation::SIGN_IN_PATH)
    });
    if is_exempt || notice.is_agreed(request.headers(), session) {
        return Ok(());
    }
    let next = if request.method() == Method::GET { request.uri().path() } else { "/" };
    let main = forms::notice(NOTICE_PATH, &session.form_token, notice.text(), next);
    Err(ErrorPage::with_content(StatusCode::FORBIDDEN, "Notice of use", main))
}

/// Wraps page content in the site layout. Files and redirects pass through unchanged.
fn apply_layout(visitor: &Visitor, address: &str, mut response: Response) -> Response {
    let Some(mut content) = response.extensions_mut().remove::<PageContent>() else {
        return response;
    };
    let offers_sign_in = address == "/" || content.status == StatusCode::UNAUTHORIZED;
    // `organisation` is set if single sign-on is configured.
    if visitor.portal.organisation.is_some() && visitor.session.is_none() && offers_sign_in {
        content.main = html! { (organisation::sign_in_link(address, None)) (content.main) };
    }
    if content.status == StatusCode::UNAUTHORIZED {
        let timeout = visitor.portal.sessions.idle_timeout.to_string();
        content.main = html! { (content.main) p.note { (timeout) } };
    }
    let sections: Vec<_> = visitor.sections().map(|(path, part)| (part.title, path)).collect();
    let name = visitor.member().map(Member::to_string).unwrap_or_default();
    let page = Page {
        title: &content.title,
        site: SITE,
        sections: &sections,
        section: Page::section_of(&sections, address),
        visitor: visitor.session.as_ref().map(|session| tributary_render::PageUser {
            name: &name,
            sign_out_url: SIGN_OUT_FORM_PATH,
            token: &session.form_token,
        }),
        reload: content.reload.map(|seconds| Reload { seconds, paused_url: "?reload=no" }),
        main: &content.main,
    };
    let mut full_page = web::html_response(content.status, page.render(), content.reload);
    // Keep the handler's cookies and refresh target.
    for name in [SET_COOKIE, REFRESH] {
        for value in response.headers().get_all(&name) {
            full_page.headers_mut().append(&name, value.clone());
        }
    }
    full_page
}
