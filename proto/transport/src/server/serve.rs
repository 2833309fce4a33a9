//! The gRPC server on the aggregator's port, with graceful shutdown.

use std::future::Future;
use std::sync::Arc;

use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tonic::service::Routes;

use crate::access::AccessGate;
use crate::error::TransportError;
use crate::server::accept;
use crate::server::{ServerOptions, ServerTls};
use crate::silence::PING_TIMEOUT;

/// Size of the HTTP/2 flow-control windows, which bound the data in flight from a client per stream and per connection.
const WINDOW_BYTES: u32 = 4 * 1024 * 1024;
/// Maximum payload of an HTTP/2 frame. Every connection keeps a buffer of this size. With its 9-byte header, such a
/// frame fills exactly three TLS records.
const MAX_FRAME_BYTES: u32 = 48 * 1024 - 9;
/// Maximum total size of a request's HTTP headers.
const MAX_HEADER_BYTES: u32 = 16 * 1024;
/// Maximum number of concurrent calls per connection.
const MAX_STREAMS: u32 = 16;

/// Serves until `shutdown` completes. It then stops accepting connections, gives open calls `options.shutdown_grace` to
/// finish, and closes the remaining connections.
///
/// # Errors
/// [`TransportError::Serve`] if the server fails.
pub async fn serve(
    listener: TcpListener,
    tls: Arc<ServerTls>,
    routes: Routes,
    options: ServerOptions,
    shutdown: impl Future<Output = ()> + Send,
) -> Result<(), TransportError> {
    let (stop, stopped) = watch::channel(false);
    let (draining, drain) = oneshot::channel();
    let grace = options.shutdown_grace;
    let mut server = tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(options.keep_alive_interval))
        .http2_keepalive_timeout(Some(PING_TIMEOUT))
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .max_concurrent_streams(MAX_STREAMS)
        .max_frame_size(MAX_FRAME_BYTES)
        .http2_max_header_list_size(MAX_HEADER_BYTES)
        .layer(tower::layer::layer_fn(AccessGate));
    let incoming = accept::incoming(listener, tls, options, stopped);
    let signal = async move {
        shutdown.await;
        let _ = draining.send(());
    };
    let serving = server.add_routes(routes).serve_with_incoming_shutdown(incoming, signal);
    tokio::pin!(serving);
    let grace_elapsed = async move {
        // An error means that no shutdown was requested before the sender was dropped, so no grace period begins.
        if drain.await.is_err() {
            std::future::pending::<()>().await;
        }
        tokio::time::sleep(grace).await;
    };
    let outcome = tokio::select! {
        outcome = &mut serving => outcome,
        () = grace_elapsed => {
            stop.send_replace(true);
            serving.await
        }
    };
    outcome.map_err(|e| TransportError::Serve(e.to_string()))
}
