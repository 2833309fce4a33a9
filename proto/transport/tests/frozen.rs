//! Tests an aggregator with several addresses, one of which leads to a frozen process that accepts connections but
//! never responds.

#![allow(clippy::unwrap_used, clippy::panic, missing_docs)]

use crate::common;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use common::*;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tributary_transport::*;
use tributary_wire::session::{FromNode, Secagg, ToNode};
use tributary_wire::v1::NodeFrame;

const THROTTLE_DELAY: Duration = Duration::from_millis(20);
const SILENCE_LIMIT: Duration = Duration::from_millis(1200);

/// A TCP forwarder to the server, which can freeze or throttle connections.
#[derive(Default)]
struct Forwarder {
    connections: AtomicUsize,
    /// The first `frozen` connections, in order of acceptance, forward nothing, even if they are already open.
    frozen: AtomicUsize,
    /// Whether traffic to the server is limited to 4 kB per `THROTTLE_DELAY`.
    is_slow: AtomicBool,
}

impl Forwarder {
    async fn start(server: &TestServer) -> (Arc<Self>, SocketAddr) {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let (forwarder, address) = (Arc::new(Self::default()), listener.local_addr().unwrap());
        let (shared, port) = (forwarder.clone(), server.port);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let connection_index = shared.connections.fetch_add(1, SeqCst);
                let upstream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
                let ((from_client, to_client), (from_upstream, to_upstream)) =
                    (client.into_split(), upstream.into_split());
                tokio::spawn(shared.clone().copy_bytes(
                    from_client,
                    to_upstream,
                    connection_index,
                    true,
                ));
                tokio::spawn(shared.clone().copy_bytes(
                    from_upstream,
                    to_client,
                    connection_index,
                    false,
                ));
            }
        });
        (forwarder, address)
    }

    async fn copy_bytes(
        self: Arc<Self>,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
        connection_index: usize,
        is_upload: bool,
    ) {
        let mut piece = vec![0; 4096];
        while let Ok(length @ 1..) = from.read(&mut piece).await {
            if connection_index < self.frozen.load(SeqCst) {
                std::future::pending::<()>().await;
            }
            if is_upload && self.is_slow.load(SeqCst) {
                sleep(THROTTLE_DELAY).await;
            }
            if to.write_all(&piece[..length]).await.is_err() {
                return;
            }
        }
    }
}

/// Returns options with a very long handshake timeout, so that only the inactivity timeout (`silence_limit`) detects a
/// frozen server.
fn options() -> ClientOptions {
    ClientOptions {
        handshake_timeout: HOUR,
        silence_limit: SILENCE_LIMIT,
        ..ClientOptions::default()
    }
}

/// Opens a session and consumes its `Welcome` frame.
async fn session(
    server: &TestServer,
    endpoint: &str,
    options: &ClientOptions,
) -> (mpsc::Sender<NodeFrame>, ServerFrames) {
    let channel =
        timeout(TEST_TIMEOUT, connect(endpoint, &server.agency_credentials("north"), options))
            .await;
    let (to_server, frames) = mpsc::channel(4);
    let frames = ReceiverStream::new(frames);
    let mut from_server =
        ServerFrames::open(channel.unwrap().unwrap(), frames, options).await.unwrap();
    assert!(from_server.message().await.unwrap().is_some());
    (to_server, from_server)
}

#[tokio::test]
async fn client_skips_an_address_that_never_responds() {
    let server = TestServer::start().await;
    let unresponsive = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let unresponsive = unresponsive.local_addr().unwrap();
    session(&server, &format!("https://{unresponsive},{}", server.endpoint), &options()).await;
    let endpoint = format!("https://{unresponsive},https://localhost:{}", server.port);
    let options = options();
    let enrolling = connect_for_enrolment(&endpoint, server.ca.fingerprint(), &options);
    timeout(TEST_TIMEOUT, enrolling).await.unwrap().unwrap();
}

#[tokio::test]
async fn error_lists_all_addresses_unless_one_failure_is_permanent() {
    let server = TestServer::start().await;
    let unresponsive = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let unresponsive = unresponsive.local_addr().unwrap();
    let closed_port = TcpListener::bind(("127.0.0.1", 0)).await.unwrap().local_addr().unwrap();
    let options =
        ClientOptions { handshake_timeout: 10 * THROTTLE_DELAY, ..ClientOptions::default() };
    let endpoint = format!("https://{unresponsive},https://{closed_port}");
    let error =
        connect(&endpoint, &server.agency_credentials("north"), &options).await.unwrap_err();
    let text = error.to_string();
    assert!(
        error.is_transient() && text.contains(&format!("{unresponsive}: the TLS handshake")),
        "{text}"
    );
    assert!(text.contains(&format!("{closed_port}: connection refused")), "{text}");
    // Reaching another federation's server is a permanent failure, so the error names only that address. It does not
    // prevent connecting if the right server's address is listed too.
    let (other, north) = (TestServer::start().await, server.agency_credentials("north"));
    let options = ClientOptions::default();
    let endpoint = format!("https://{closed_port},{}", other.endpoint);
    let error = connect(&endpoint, &north, &options).await.unwrap_err();
    assert_eq!(error, TransportError::ForeignServer { endpoint: other.address() });
    connect(&format!("{endpoint},{}", server.endpoint), &north, &options).await.unwrap();
}

#[tokio::test]
async fn reconnect_prefers_another_address_after_a_freeze() {
    let server = TestServer::start().await;
    let ((first, first_address), (second, second_address)) =
        (Forwarder::start(&server).await, Forwarder::start(&server).await);
    let (endpoint, options) =
        (format!("https://{first_address},https://{second_address}"), options());
    second.frozen.store(usize::MAX, SeqCst);
    let (_to_server, mut from_server) = session(&server, &endpoint, &options).await;
    assert!(
        timeout(2 * SILENCE_LIMIT, from_server.message()).await.is_err(),
        "heartbeats keep an idle session open"
    );
    second.frozen.store(0, SeqCst);
    let before = second.connections.load(SeqCst);
    // Freeze only the existing connection, so that a new one to the first address would succeed.
    first.frozen.store(1, SeqCst);
    timeout(TEST_TIMEOUT, from_server.message()).await.unwrap().unwrap_err();
    session(&server, &endpoint, &options).await;
    assert!(second.connections.load(SeqCst) > before);
}

#[tokio::test]
async fn client_retries_a_load_balancer_with_a_frozen_backend() {
    let server = TestServer::start().await;
    let (forwarder, address) = Forwarder::start(&server).await;
    let (endpoint, options) = (format!("https://{address}"), options());
    let (to_server, mut from_server) = session(&server, &endpoint, &options).await;
    // Freeze the open connection and the next one, so that only the third connection succeeds.
    forwarder.frozen.store(2, SeqCst);
    // The connection freezes during an upload.
    to_server.send(upload(3_000_000)).await.unwrap();
    timeout(TEST_TIMEOUT, from_server.message()).await.unwrap().unwrap_err();
    session(&server, &endpoint, &options).await;
    assert!(forwarder.connections.load(SeqCst) >= 3);
}

#[tokio::test]
async fn slow_upload_does_not_trigger_the_silence_limit() {
    let server = TestServer::start().await;
    let (forwarder, address) = Forwarder::start(&server).await;
    let (to_server, mut from_server) =
        session(&server, &format!("https://{address}"), &options()).await;
    forwarder.is_slow.store(true, SeqCst);
    // The throttled upload takes at least 3 s, during which no HTTP/2 ping gets through.
    to_server.send(upload(150 * 4096)).await.unwrap();
    let echo = from_server.message().await.unwrap().unwrap();
    assert!(matches!(ToNode::try_from(echo), Ok(ToNode::Secagg(_))));
}

fn upload(bytes: usize) -> NodeFrame {
    FromNode::Secagg(Secagg { job: [1; 32], frame: vec![7; bytes].into() }).into()
}
