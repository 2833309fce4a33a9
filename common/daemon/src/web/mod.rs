//! Web pages over HTTP/1.1, with or without TLS: the listener with its limits, and the headers of every answer.
//!
//! A listener of its own, never the federation's port. Must not know: what the pages say, and who may see them. Whoever
//! stalls, sends too much or comes in crowds loses a connection and nothing else.

mod certificate;
mod cookie;
mod page_content;
mod sessions;
mod site;
mod stalling;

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

use self::stalling::Stalling;

pub use self::certificate::{Tls, tls_of};
pub use self::cookie::Cookie;
pub use self::page_content::PageContent;
pub use self::sessions::{Session, Sessions, stay, to_first_page};
pub use self::site::check_site;

/// Connections at the same time; further ones wait in the operating system's queue.
const CONNECTIONS: usize = 128;
/// Connections of one address at the same time. A proxy on this machine may have all of them.
const CONNECTIONS_PER_ADDRESS: usize = 32;
/// The handshake has to be over by then.
const HANDSHAKE: Duration = Duration::from_secs(10);
/// A request line and its headers have to be here by then.
const HEADERS: Duration = Duration::from_secs(10);
/// An answer has to begin by then, the rest of the request included.
const ANSWER: Duration = Duration::from_secs(60);
/// Whoever takes nothing of an answer for so long is cut off.
const STALL: Duration = Duration::from_secs(30);
/// A connection is cut off after this time, whatever it does: a large file may take long.
const LIFETIME: Duration = Duration::from_secs(3600);
/// Bytes of a request line with its headers. What is typed into a long form may be in an address, where each character
/// of most writings takes nine bytes.
const HEADER_BYTES: usize = 48 * 1024;
/// Bytes of what a form sends.
const BODY_BYTES: usize = 64 * 1024;
/// How long to wait when the operating system has no more file handles for us.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Nothing runs and nothing is loaded but our own style and images; no other page holds ours in a frame.
const POLICY: &str = "default-src 'none'; style-src 'self'; img-src 'self'; form-action 'self'; \
                      frame-ancestors 'none'; base-uri 'none'";

/// [`POLICY`] for a page that runs a script file of its own site. Inline scripts and calls from scripts stay forbidden.
const POLICY_WITH_SCRIPTS: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                                   form-action 'self'; frame-ancestors 'none'; base-uri 'none'";

/// Among the extensions of an answer, lets that page run the script files of its site.
#[derive(Debug, Clone, Copy)]
pub struct AllowScripts;

/// Serves pages until the task is dropped. Every answer gets the headers that keep browsers strict; it is kept by
/// nobody unless it says so itself.
pub async fn serve(listener: TcpListener, tls: Option<Tls>, pages: Router) -> Infallible {
    let pages = pages.layer(DefaultBodyLimit::max(BODY_BYTES));
    let acceptor = tls.map(TlsAcceptor::from);
    let places = Arc::new(Semaphore::new(CONNECTIONS));
    let addresses = ConnectionSlots::<IpAddr>::default();
    loop {
        // A closed semaphore cannot be: nobody closes it.
        let Ok(place) = places.clone().acquire_owned().await else { continue };
        let (stream, remote) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection for web pages");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Some(slot) = addresses.take(&remote.ip(), places_of(remote.ip())) else { continue };
        let (acceptor, pages) = (acceptor.clone(), pages.clone());
        tokio::spawn(async move {
            let connection = async move {
                let stream = Stalling::new(stream, STALL);
                let Some(acceptor) = acceptor else { return answer_all(stream, pages).await };
                // Whoever speaks something else than TLS gets no answer.
                let handshake = tokio::time::timeout(HANDSHAKE, acceptor.accept(stream));
                if let Ok(Ok(stream)) = handshake.await {
                    answer_all(stream, pages).await;
                }
            };
            let _ = tokio::time::timeout(LIFETIME, connection).await;
            drop((place, slot));
        });
    }
}

/// Connections that an address may have at the same time.
fn places_of(address: IpAddr) -> usize {
    // A listener for both kinds of addresses sees 127.0.0.1 as ::ffff:127.0.0.1.
    match address.to_canonical().is_loopback() {
        true => CONNECTIONS,
        false => CONNECTIONS_PER_ADDRESS,
    }
}

/// A page as an answer. With `reload` the browser asks for it again after so many seconds.
pub fn page(status: StatusCode, html: String, reload: Option<u32>) -> Response {
    let mut response = (status, axum::response::Html(html)).into_response();
    if let Some(seconds) = reload {
        response.headers_mut().insert(REFRESH, seconds.into());
    }
    response
}

/// The style of a site as an answer. It may be kept for a while: it changes with the program alone.
pub fn style(text: &'static str) -> Response {
    let headers = [(CONTENT_TYPE, "text/css; charset=utf-8"), (CACHE_CONTROL, "max-age=3600")];
    (headers, text).into_response()
}

async fn answer_all(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, pages: Router) {
    let answers = service_fn(move |request: Request<hyper::body::Incoming>| {
        let pages = pages.clone();
        async move { Ok::<_, Infallible>(answer(request.map(axum::body::Body::new), pages).await) }
    });
    let mut server = http1::Builder::new();
    server.timer(TokioTimer::new()).header_read_timeout(HEADERS);
    server.keep_alive(false).max_buf_size(HEADER_BYTES);
    // Whoever breaks off has only itself to blame.
    let _ = server.serve_connection(TokioIo::new(stream), answers).await;
}

async fn answer(request: Request, pages: Router) -> Response {
    let mut response = if is_sent_by_another_site(request.method(), request.headers()) {
        (StatusCode::FORBIDDEN, "this form was sent by another site\n").into_response()
    } else {
        let answered = async {
            let Ok(response) = pages.oneshot(request).await;
            response
        };
        let too_long = |_| {
            let text = "this takes too long: try again later\n";
            (StatusCode::SERVICE_UNAVAILABLE, text).into_response()
        };
        tokio::time::timeout(ANSWER, answered).await.unwrap_or_else(too_long)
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

/// Browsers say where a request comes from. What changes something is taken from our own pages alone, whatever it
/// carries.
fn is_sent_by_another_site(method: &Method, headers: &HeaderMap) -> bool {
    let from = headers.get("sec-fetch-site").map(HeaderValue::as_bytes);
    !matches!(*method, Method::GET | Method::HEAD)
        && from.is_some_and(|from| !matches!(from, b"same-origin" | b"none"))
}

#[cfg(test)]
mod tests;
