//! The responses of page handlers: content, downloads and errors. The middleware in `gate.rs` wraps content in the site
//! layout.

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use maud::{Markup, html};
use tokio_stream::{Stream, StreamExt as _};
use tributary_control_plane::error::OperationError;
pub use tributary_daemon::web::PageContent;
use tributary_store::{FailureCause, StoreError};

use super::field_labels::with_field_labels;

/// An error page with the cause and the remedy.
#[derive(Debug)]
pub struct ErrorPage(PageContent);

/// Returns a text response with this media type.
pub fn file(media_type: &'static str, text: String) -> Response {
    ([(CONTENT_TYPE, media_type)], text).into_response()
}

/// Returns a download with this media type and file name.
pub fn download(media_type: &'static str, name: &str, content: Body) -> Response {
    let headers = [
        (CONTENT_TYPE, media_type.to_owned()),
        (CONTENT_DISPOSITION, format!("attachment; filename=\"{name}\"")),
    ];
    (headers, content).into_response()
}

/// Returns a streamed download. `bytes` is the download's total size and is sent as `Content-Length`, so that clients
/// detect truncation.
pub fn download_stream(
    name: &str,
    bytes: u64,
    chunks: impl Stream<Item = anyhow::Result<Bytes>> + Send + 'static,
) -> Response {
    let chunks = chunks
        .map(|chunk| chunk.inspect_err(|error| tracing::error!("a download failed: {error:#}")));
    let mut response = download("application/octet-stream", name, Body::from_stream(chunks));
    response.headers_mut().insert(CONTENT_LENGTH, bytes.into());
    response
}

impl ErrorPage {
    /// Creates an error page with a title and a short message.
    pub fn new(status: StatusCode, title: &str, text: &str) -> Self {
        Self(PageContent::error(status, title, text))
    }

    /// Creates an error page with custom content.
    pub fn with_content(status: StatusCode, title: &str, main: Markup) -> Self {
        Self(PageContent::with_status(status, title, main))
    }

    /// Creates a 404 page.
    pub fn not_found(text: &str) -> Self {
        Self::new(StatusCode::NOT_FOUND, "There is no such page", text)
    }

    /// Logs an internal error and creates a page without its details.
    pub fn internal(error: &dyn std::fmt::Display) -> Self {
        tracing::error!("cannot render a portal page: {error}");
        let text = "The aggregator cannot show this page now. The cause is in the aggregator's log; try again later.";
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "Temporarily unavailable", text)
    }
}

impl IntoResponse for ErrorPage {
    fn into_response(self) -> Response {
        self.0.into_response()
    }
}

impl From<PageContent> for ErrorPage {
    fn from(content: PageContent) -> Self {
        Self(content)
    }
}

impl From<OperationError> for ErrorPage {
    fn from(error: OperationError) -> Self {
        let text = with_field_labels(&error.to_string());
        match error {
            OperationError::Unknown(..) => Self::not_found(&text),
            OperationError::Invalid(_) | OperationError::InvalidField { .. } => {
                Self::new(StatusCode::BAD_REQUEST, "Invalid request", &text)
            }
            OperationError::Refused(_) | OperationError::Denied(..) => {
                Self::new(StatusCode::CONFLICT, "Request refused", &text)
            }
            OperationError::Store(error) => error.into(),
        }
    }
}

impl From<StoreError> for ErrorPage {
    fn from(error: StoreError) -> Self {
        let mut problem = Self::internal(&error);
        if error.failure_cause() == FailureCause::Unreachable {
            let why = "The aggregator's database or object store is not responding. Jobs are stalled, and resume \
                automatically once it responds.";
            problem.0.main = html! { (problem.0.main) p { (why) } };
        }
        problem
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outage_page_reports_stalled_jobs_without_the_database_address() {
        let page = |cause| {
            let (database, error) = ("at db.example".to_owned(), "no answer".to_owned());
            ErrorPage::from(StoreError::Server { database, cause, error }).0.main.into_string()
        };
        let outage_page = page(FailureCause::Unreachable);
        assert!(
            outage_page.contains("are stalled") && !outage_page.contains("db.example"),
            "{outage_page}"
        );
        assert!(!page(FailureCause::Operation).contains("are stalled"));
    }
}
