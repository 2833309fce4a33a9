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
const SILENCE: Duration = Duration::from_millis(1200);

/// A TCP forwarder to the server, which can freeze or throttle connections.
#[derive(Default)]
struct Forwarder {
    connections: AtomicUsize,
    /// Number of initial connections that forward nothing.
    frozen: AtomicUsize,
    /// Whether traffic to the server is limited to 4 kB per `THROTTLE_DELAY`.
    is_slow: AtomicBool,
}

impl Forwarder {
    async fn to(world: &World) -> (Arc<Self>, SocketAddr) {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let (forwarder, address) = (Arc::new(Self::default()), listener.local_addr().unwrap());
        let (shared, port) = (forwarder.clone(), world.port);
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                let number = shared.connections.fetch_add(1, SeqCst);
                let far = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
                let ((from_near, to_near), (from_far, to_far)) =
                    (near.into_split(), far.into_split());
                tokio::spawn(shared.clone().pass(from_near, to_far, number, true));
                tokio::spawn(shared.clone().pass(from_far, to_near, number, false));
            }
        });
        (forwarder, address)
    }

    async fn pass(
        self: Arc<Self>,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
        number: usize,
        is_upwards: bool,
    ) {
        let mut piece = vec![0; 4096];
        while let Ok(length @ 1..) = from.read(&mut piece).await {
            if number < self.frozen.load(SeqCst) {
                std::future::pending::<()>().await;
            }
            if is_upwards && self.is_slow.load(SeqCst) {
                sleep(THROTTLE_DELAY).await;
            }
            if to.write_all(&piece[..length]).await.is_err() {
                return;
            }
        }
    }
}

/// Returns options under which only silence detection ends a wait.
fn options() -> ClientOptions {
    ClientOptions { handshake_timeout: HOUR, silence_limit: SILENCE, ..ClientOptions::default() }
}

/// A session that is past its welcome.
async fn session(
    world: &World,
    endpoint: &str,
    options: &ClientOptions,
) -> (mpsc::Sender<NodeFrame>, ServerFrames) {
    let channel = timeout(TEST_TIMEOUT, connect(endpoint, &world.node("north"), options)).await;
    let (to_server, frames) = mpsc::channel(4);
    let frames = ReceiverStream::new(frames);
    let mut answers = ServerFrames::open(channel.unwrap().unwrap(), frames, options).await.unwrap();
    assert!(answers.message().await.unwrap().is_some());
    (to_server, answers)
}

#[tokio::test]
async fn client_skips_an_address_that_never_responds() {
    let world = World::start().await;
    let mute = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let mute = mute.local_addr().unwrap();
    session(&world, &format!("https://{mute},{}", world.endpoint), &options()).await;
    let endpoint = format!("https://{mute},https://localhost:{}", world.port);
    let options = options();
    let enrolling = connect_for_enrolment(&endpoint, world.ca.fingerprint(), &options);
    timeout(TEST_TIMEOUT, enrolling).await.unwrap().unwrap();
}

#[tokio::test]
async fn error_lists_all_addresses_unless_one_failure_is_permanent() {
    let world = World::start().await;
    let mute = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let mute = mute.local_addr().unwrap();
    let closed_port = TcpListener::bind(("127.0.0.1", 0)).await.unwrap().local_addr().unwrap();
    let options =
        ClientOptions { handshake_timeout: 10 * THROTTLE_DELAY, ..ClientOptions::default() };
    let endpoint = format!("https://{mute},https://{closed_port}");
    let error = connect(&endpoint, &world.node("north"), &options).await.unwrap_err();
    let text = error.to_string();
    assert!(error.is_transient() && text.contains(&format!("{mute}: the TLS handshake")), "{text}");
    assert!(text.contains(&format!("{closed_port}: connection refused")), "{text}");
    // An address of another federation's server does not prevent connecting to the right one.
    let (other, north) = (World::start().await, world.node("north"));
    let options = ClientOptions::default();
    let endpoint = format!("https://{closed_port},{}", other.endpoint);
    let error = connect(&endpoint, &north, &options).await.unwrap_err();
    assert_eq!(error, TransportError::ForeignServer { endpoint: other.address() });
    connect(&format!("{endpoint},{}", world.endpoint), &north, &options).await.unwrap();
}

#[tokio::test]
async fn reconnect_prefers_another_address_after_a_freeze() {
    let world = World::start().await;
    let ((first, one), (second, other)) =
        (Forwarder::to(&world).await, Forwarder::to(&world).await);
    let (endpoint, options) = (format!("https://{one},https://{other}"), options());
    second.frozen.store(usize::MAX, SeqCst);
    let (_to_server, mut answers) = session(&world, &endpoint, &options).await;
    assert!(timeout(2 * SILENCE, answers.message()).await.is_err(), "idle is not silent");
    second.frozen.store(0, SeqCst);
    let before = second.connections.load(SeqCst);
    // Freeze only the existing connection, so that a new one to the first address would succeed.
    first.frozen.store(1, SeqCst);
    timeout(TEST_TIMEOUT, answers.message()).await.unwrap().unwrap_err();
    session(&world, &endpoint, &options).await;
    assert!(second.connections.load(SeqCst) > before);
}

#[tokio::test]
async fn client_retries_a_load_balancer_with_a_frozen_backend() {
    let world = World::start().await;
    let (forwarder, address) = Forwarder::to(&world).await;
    let (endpoint, options) = (format!("https://{address}"), options());
    let (to_server, mut answers) = session(&world, &endpoint, &options).await;
    forwarder.frozen.store(2, SeqCst);
    // In the middle of an upload.
    to_server.send(upload(3_000_000)).await.unwrap();
    timeout(TEST_TIMEOUT, answers.message()).await.unwrap().unwrap_err();
    session(&world, &endpoint, &options).await;
    assert!(forwarder.connections.load(SeqCst) >= 3);
}

#[tokio::test]
async fn slow_upload_does_not_trigger_the_silence_limit() {
    let world = World::start().await;
    let (forwarder, address) = Forwarder::to(&world).await;
    let (to_server, mut answers) = session(&world, &format!("https://{address}"), &options()).await;
    forwarder.is_slow.store(true, SeqCst);
    // At least 3 s, in which no ping gets through.
    to_server.send(upload(150 * 4096)).await.unwrap();
    let echo = answers.message().await.unwrap().unwrap();
    assert!(matches!(ToNode::try_from(echo), Ok(ToNode::Secagg(_))));
}

fn upload(bytes: usize) -> NodeFrame {
    FromNode::Secagg(Secagg { job: [1; 32], frame: vec![7; bytes].into() }).into()
}
