//! The monitoring listener, which serves `/metrics`, `/healthz` and `/readyz` over plain HTTP/1.1, for GET and HEAD
//! only.
//!
//! The listener has its own address and limits, and shares no port or certificate with the federation protocol. Each
//! daemon supplies the content through `MonitoringSource`. Requests have no side effects.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::response::{IntoResponse as _, Response};
use http::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE};
use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

/// Maximum number of concurrent connections. Further ones wait in the listen backlog.
const MAX_CONNECTIONS: usize = 16;
/// Time limit for receiving the request line and headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// Time from accepting a connection until it is closed, even if it is still active.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a request, in bytes.
const MAX_REQUEST_BYTES: usize = 16 * 1024;
/// Delay after a failed `accept`, for example when file descriptors are exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Media type of the OpenMetrics text format, version 1.0.0.
const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// Provides a daemon's metrics and readiness.
pub trait MonitoringSource: Send + Sync + 'static {
    /// Returns the metrics in the OpenMetrics text format.
    fn metrics(&self) -> String;

    /// Checks whether the daemon is ready to do its work.
    ///
    /// # Errors
    /// A one-line reason if it is not.
    fn ready(&self) -> Result<(), String>;
}

/// Listens on `address`.
///
/// # Errors
/// If the address cannot be bound. The message includes the likely remedy.
pub fn bind(address: SocketAddr) -> Result<TcpListener, String> {
    crate::machine::bind(address).map_err(|e| {
        format!(
            "listening on {address} for metrics and health: {e}; {} (the `metrics` setting selects this address)",
            crate::machine::listen_advice(&e)
        )
    })
}

/// Serves the pages until the task is dropped.
pub async fn serve(listener: TcpListener, source: Arc<dyn MonitoringSource>) -> Infallible {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        // The semaphore is never closed.
        let Ok(permit) = permits.clone().acquire_owned().await else { continue };
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection for metrics and health");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let source = source.clone();
        tokio::spawn(async move {
            let answer = service_fn(|request| {
                let page = handle_request(source.as_ref(), &request);
                async move { Ok::<_, Infallible>(page) }
            });
            let mut server = http1::Builder::new();
            server.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
            server.keep_alive(false).max_buf_size(MAX_REQUEST_BYTES);
            let connection = server.serve_connection(TokioIo::new(stream), answer);
            // A client that disconnects or stalls affects only its own request.
            let _ = tokio::time::timeout(CONNECTION_TIMEOUT, connection).await;
            drop(permit);
        });
    }
}

fn handle_request(source: &dyn MonitoringSource, request: &Request<Incoming>) -> Response {
    let page = match request.uri().path() {
        _ if !matches!(*request.method(), Method::GET | Method::HEAD) => {
            (StatusCode::METHOD_NOT_ALLOWED, [(ALLOW, "GET, HEAD")], "use GET or HEAD\n")
                .into_response()
        }
        "/metrics" => ([(CONTENT_TYPE, OPENMETRICS)], source.metrics()).into_response(),
        // Any response shows that the process is alive.
        "/healthz" => "ok\n".into_response(),
        "/readyz" => match source.ready() {
            Ok(()) => "ready\n".into_response(),
            Err(why) => {
                (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n")).into_response()
            }
        },
        _ => {
            (StatusCode::NOT_FOUND, "not found; the endpoints are /metrics, /healthz and /readyz\n")
                .into_response()
        }
    };
    ([(CACHE_CONTROL, "no-store")], page).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicBool, Ordering};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    /// A daemon that is ready if its flag is set.
    struct FakeDaemon(AtomicBool);

    impl MonitoringSource for FakeDaemon {
        fn metrics(&self) -> String {
            "# EOF\n".into()
        }
        fn ready(&self) -> Result<(), String> {
            if self.0.load(Ordering::Relaxed) { Ok(()) } else { Err("no session".into()) }
        }
    }

    async fn send_request(address: SocketAddr, request: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    }

    #[tokio::test]
    async fn listener_serves_only_metrics_healthz_and_readyz() {
        let listener = bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = listener.local_addr().unwrap();
        let daemon = Arc::new(FakeDaemon(AtomicBool::new(false)));
        tokio::spawn(serve(listener, daemon.clone()));
        let get = async |path: &str| {
            send_request(address, &format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\n")).await
        };
        let metrics = get("/metrics").await;
        assert!(metrics.starts_with("HTTP/1.1 200") && metrics.ends_with("# EOF\n"), "{metrics}");
        assert!(metrics.contains(OPENMETRICS), "{metrics}");
        assert!(get("/healthz").await.starts_with("HTTP/1.1 200"));
        let waiting = get("/readyz").await;
        assert!(waiting.starts_with("HTTP/1.1 503") && waiting.contains("no session"), "{waiting}");
        daemon.0.store(true, Ordering::Relaxed);
        assert!(get("/readyz?x=1").await.starts_with("HTTP/1.1 200"));
        assert!(get("/").await.starts_with("HTTP/1.1 404"));
        let post = "POST /metrics HTTP/1.1\r\nhost: x\r\ncontent-length: 0\r\n\r\n";
        assert!(send_request(address, post).await.starts_with("HTTP/1.1 405"));
        // Oversized and malformed requests.
        let long =
            format!("GET /{} HTTP/1.1\r\nhost: x\r\n\r\n", "a".repeat(2 * MAX_REQUEST_BYTES));
        assert!(!send_request_ignoring_reset(address, &long).await.starts_with("HTTP/1.1 200"));
        assert!(
            !send_request_ignoring_reset(address, "\x16\x03\x01 hello\r\n\r\n")
                .await
                .contains(" 200 ")
        );
        // The error reports that the port is in use.
        let taken = bind(address).unwrap_err();
        assert!(taken.contains(&address.to_string()) && taken.contains("`metrics`"), "{taken}");
    }

    /// Sends a request and ignores I/O errors, because the server may close the connection early.
    async fn send_request_ignoring_reset(address: SocketAddr, request: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let _ = stream.write_all(request.as_bytes()).await;
        let mut answer = Vec::new();
        let _ = stream.read_to_end(&mut answer).await;
        String::from_utf8_lossy(&answer).into_owned()
    }
}
