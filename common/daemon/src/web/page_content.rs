//! The content of a page, and the layout in which a site wraps it.

use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::header::{REFRESH, SET_COOKIE};
use maud::{Markup, html};
use tributary_render::{Page, PageUser, Reload, message};

use super::html_response;
use super::sessions::{SIGN_OUT_FORM_PATH, Session};

/// The content of one page. It travels in the response's extensions, from which the site's [`Layout`] takes it.
#[derive(Debug, Clone)]
pub struct PageContent {
    /// The HTTP status.
    pub status: StatusCode,
    /// The page title.
    pub title: String,
    /// The main content. Its headings start at level 2.
    pub main: Markup,
    /// Seconds after which the browser reloads the page.
    pub reload: Option<u32>,
}

/// What a site shows around the content of a page.
pub struct Layout<'a, T> {
    /// The site's name.
    pub site: &'a str,
    /// The navigation links, as label and path.
    pub sections: &'a [(&'a str, &'a str)],
    /// The visitor's session, if any.
    pub session: Option<&'a Session<T>>,
    /// The name of the session's user.
    pub name: &'a str,
}

impl PageContent {
    /// Creates a page with status 200 and no automatic reload.
    pub fn new(title: impl Into<String>, main: Markup) -> Self {
        Self::with_status(StatusCode::OK, title, main)
    }

    /// Creates a page with another status.
    pub fn with_status(status: StatusCode, title: impl Into<String>, main: Markup) -> Self {
        Self { status, title: title.into(), main, reload: None }
    }

    /// Creates an error page, whose `text` gives the reason and the remedy.
    pub fn error(status: StatusCode, title: &str, text: &str) -> Self {
        Self::with_status(status, title, html! { p.problem { (message(text)) } })
    }
}

impl IntoResponse for PageContent {
    fn into_response(self) -> Response {
        let mut response = self.status.into_response();
        response.extensions_mut().insert(self);
        response
    }
}

impl<T> Layout<'_, T> {
    /// Wraps the content of the page at `path`. Files and redirects pass through unchanged.
    pub fn apply(&self, path: &str, response: Response) -> Response {
        let Some(content) = response.extensions().get::<PageContent>() else { return response };
        let page = Page {
            title: &content.title,
            site: self.site,
            sections: self.sections,
            section: Page::section_of(self.sections, path),
            visitor: self.session.map(|session| PageUser {
                name: self.name,
                sign_out_url: SIGN_OUT_FORM_PATH,
                token: &session.form_token,
            }),
            reload: content.reload.map(|seconds| Reload { seconds, paused_url: "?reload=no" }),
            main: &content.main,
        };
        let mut full_page = html_response(content.status, page.render(), content.reload);
        // Keep the handler's cookies and refresh target.
        for name in [SET_COOKIE, REFRESH] {
            for value in response.headers().get_all(&name) {
                full_page.headers_mut().append(&name, value.clone());
            }
        }
        full_page
    }
}
