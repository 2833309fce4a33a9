//! The HTTP/1.1 server for web pages, with optional TLS, resource limits and security headers.
//!
//! It never shares the port on which nodes connect to the aggregator. A client that stalls or exceeds a size or
//! connection limit loses only its connection. The submodules hold what the portal and the desk have in common: layout,
//! sessions, the notice of use and single sign-on. Each site decides who may see which page.

mod certificate;
mod cookie;
mod idle;
mod notice;
mod page_content;
mod sessions;
mod sign_in_flow;
mod sign_in_link;
mod site;
mod write_timeout;

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request};
use axum::response::{IntoResponse, Response};
use http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, REFRESH,
    X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;
use tower::ServiceExt as _;
use tributary_transport::server::slots::ConnectionSlots;

use self::write_timeout::WriteTimeout;

pub use self::certificate::{Tls, load_tls_config};
pub use self::cookie::Cookie;
pub use self::idle::{IdleTimeout, is_activity};
pub use self::notice::{NOTICE_PATH, Notice, NoticeForm, check_notice};
pub use self::page_content::{Layout, PageContent};
pub use self::sessions::{
    SIGN_IN_LINK_PATH, SIGN_OUT_FORM_PATH, Session, Sessions, ignore_sign_out_get, redirect_home,
};
pub use self::sign_in_flow::{LogoutRequest, SignInFlow, SignInParams, sign_in_link, sign_in_url};
pub use self::sign_in_link::{DOUBLE_CLICK, LinkForm};
pub use self::site::check_site;

/// Maximum number of concurrent connections. Further ones wait in the listen backlog.
const MAX_CONNECTIONS: usize = 128;
/// Maximum number of concurrent connections per client IP address. Loopback addresses are exempt, because all requests
/// through a local reverse proxy come from one address.
const MAX_CONNECTIONS_PER_ADDRESS: usize = 32;
/// Time limit for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for receiving the request line and headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for reading the request body and starting the response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// A client is disconnected if a write stays blocked for this long because the client has stopped reading.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum lifetime of a connection, even an active one. It is long enough for large downloads.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(3600);
/// Maximum size of the request line and headers, in bytes. A GET form puts its input, which may be long, into the URL,
/// where a three-byte UTF-8 character takes nine bytes after percent-encoding.
const MAX_HEADER_BYTES: usize = 48 * 1024;
/// Maximum size of a form body, in bytes.
pub const MAX_BODY_BYTES: usize = 64 * 1024;
/// Delay after a failed `accept`, for example when file descriptors are exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The content security policy: no scripts, no framing, and only same-origin styles and images.
const POLICY: &str = "default-src 'none'; style-src 'self'; img-src 'self'; form-action 'self'; \
                      frame-ancestors 'none'; base-uri 'none'";

/// [`POLICY`] for a page that runs a script file of its own site. Inline scripts and network requests from scripts stay
/// forbidden.
const POLICY_WITH_SCRIPTS: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                                   form-action 'self'; frame-ancestors 'none'; base-uri 'none'";

/// A response extension that allows the page to run same-origin script files.
#[derive(Debug, Clone, Copy)]
pub struct AllowScripts;

/// Serves pages until the task is dropped. Every response gets security headers, and is not cached unless it sets
/// `Cache-Control` itself.
pub async fn serve(listener: TcpListener, tls: Option<Tls>, pages: Router) -> Infallible {
    let pages = pages.layer(DefaultBodyLimit::max(MAX_BODY_BYTES));
    let acceptor = tls.map(TlsAcceptor::from);
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let addresses = ConnectionSlots::<IpAddr>::default();
    loop {
        // The semaphore is never closed.
        let Ok(permit) = permits.clone().acquire_owned().await else { continue };
        let (stream, remote) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection for web pages");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Some(slot) = addresses.try_acquire_for(remote.ip(), connection_limit(remote.ip()))
        else {
            continue;
        };
        let (acceptor, pages) = (acceptor.clone(), pages.clone());
        tokio::spawn(async move {
            let connection = async move {
                let stream = WriteTimeout::new(stream, WRITE_TIMEOUT);
                let Some(acceptor) = acceptor else { return serve_connection(stream, pages).await };
                // A client that does not speak TLS gets no response.
                let handshake = tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream));
                if let Ok(Ok(stream)) = handshake.await {
                    serve_connection(stream, pages).await;
                }
            };
            let _ = tokio::time::timeout(CONNECTION_TIMEOUT, connection).await;
            drop((permit, slot));
        });
    }
}

/// Returns the maximum number of concurrent connections from `address`.
fn connection_limit(address: IpAddr) -> usize {
    // A dual-stack listener sees 127.0.0.1 as ::ffff:127.0.0.1.
    if address.to_canonical().is_loopback() { MAX_CONNECTIONS } else { MAX_CONNECTIONS_PER_ADDRESS }
}

/// Builds an HTML response. With `reload`, the browser refreshes the page after that many seconds.
fn html_response(status: StatusCode, html: String, reload: Option<u32>) -> Response {
    let mut response = (status, axum::response::Html(html)).into_response();
    let refresh = reload.map(|seconds| format!("{seconds}; url=?{}", idle::AUTOMATIC_RELOAD));
    if let Some(Ok(refresh)) = refresh.map(HeaderValue::try_from) {
        response.headers_mut().insert(REFRESH, refresh);
    }
    response
}

/// Builds a stylesheet response. It is cacheable because it changes only with the program.
pub fn stylesheet_response(text: &'static str) -> Response {
    let headers = [(CONTENT_TYPE, "text/css; charset=utf-8"), (CACHE_CONTROL, "max-age=3600")];
    (headers, text).into_response()
}

async fn serve_connection(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    pages: Router,
) {
    let service = service_fn(move |request: Request<hyper::body::Incoming>| {
        let pages = pages.clone();
        async move {
            Ok::<_, Infallible>(handle_request(request.map(axum::body::Body::new), pages).await)
        }
    });
    let mut server = http1::Builder::new();
    server.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
    server.keep_alive(false).max_buf_size(MAX_HEADER_BYTES);
    // A client that disconnects affects only its own request.
    let _ = server.serve_connection(TokioIo::new(stream), service).await;
}

async fn handle_request(request: Request, pages: Router) -> Response {
    let mut response = if is_sent_by_another_site(request.method(), request.headers()) {
        (StatusCode::FORBIDDEN, "this form was sent by another site\n").into_response()
    } else {
        let routed = async {
            let Ok(response) = pages.oneshot(request).await;
            response
        };
        let timeout_response = |_| {
            let text = "the request took too long: try again later\n";
            (StatusCode::SERVICE_UNAVAILABLE, text).into_response()
        };
        tokio::time::timeout(RESPONSE_TIMEOUT, routed).await.unwrap_or_else(timeout_response)
    };
    let has_scripts = response.extensions().get::<AllowScripts>().is_some();
    let headers = response.headers_mut();
    for (name, value) in [
        (CONTENT_SECURITY_POLICY, if has_scripts { POLICY_WITH_SCRIPTS } else { POLICY }),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "no-referrer"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    response
}

/// Whether `Sec-Fetch-Site` marks a request other than `GET` or `HEAD` as cross-origin. Such requests are rejected
/// regardless of their credentials.
fn is_sent_by_another_site(method: &Method, headers: &HeaderMap) -> bool {
    let fetch_site = headers.get("sec-fetch-site").map(HeaderValue::as_bytes);
    !matches!(*method, Method::GET | Method::HEAD)
        && fetch_site.is_some_and(|fetch_site| !matches!(fetch_site, b"same-origin" | b"none"))
}

#[cfg(test)]
mod tests;
