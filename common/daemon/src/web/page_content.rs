//! The content of a page, before the site wraps it in the shared layout.
//!
//! This module is independent of the HTML library. `M` is a markup type, so plain text cannot become HTML by mistake.

use axum::response::{IntoResponse, Response};
use http::StatusCode;

/// The content of one page. It travels in the response's extensions, from which the site's layout takes it.
#[derive(Debug, Clone)]
pub struct PageContent<M> {
    /// The HTTP status.
    pub status: StatusCode,
    /// The page title.
    pub title: String,
    /// The main content. Its headings start at level 2.
    pub main: M,
    /// Seconds after which the browser reloads the page.
    pub reload: Option<u32>,
}

impl<M> PageContent<M> {
    /// Creates a page with status 200 and no automatic reload.
    pub fn new(title: impl Into<String>, main: M) -> Self {
        Self { status: StatusCode::OK, title: title.into(), main, reload: None }
    }
}

impl<M: Clone + Send + Sync + 'static> IntoResponse for PageContent<M> {
    fn into_response(self) -> Response {
        let mut response = self.status.into_response();
        response.extensions_mut().insert(self);
        response
    }
}
