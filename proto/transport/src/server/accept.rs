//! The accept loop, which turns a listening socket into authenticated connections.
//!
//! Handshakes run concurrently, limited in number and duration. A connection is closed when its member or certificate
//! is revoked, its certificate expires, its CA is no longer trusted, an anonymous client has been connected for
//! `anonymous_lifetime`, or the server stops.

use std::future::Future;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant, SystemTime};

use rustls_pki_types::{CertificateDer, UnixTime};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::Connected;
use tributary_wire::Member;

use crate::peer::{PeerIdentity, PeerInfo};
use crate::pki::revocation::{PeerCertificate, RevocationList};
use crate::server::log_throttle::LogThrottle;
use crate::server::peer_silence::PeerSilence;
use crate::server::slots::{ConnectionSlot, ConnectionSlots};
use crate::server::{ServerOptions, ServerTls, TlsSnapshot};
use crate::silence::MonitoredStream;
use crate::socket;

/// Delay after a failed `accept`, which usually means that file descriptors are exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// An authenticated connection.
pub(crate) struct PeerStream {
    tls: TlsStream<MonitoredStream<TcpStream, PeerSilence>>,
    info: PeerInfo,
    close_signal: Pin<Box<dyn Future<Output = CloseReason> + Send>>,
    ended: Option<CloseReason>,
    _permits: (OwnedSemaphorePermit, Option<ConnectionSlot<Member>>),
}

/// Why the server closed a connection. The variant's name appears in the log. `CertificateEnded` means that the
/// client's certificate expired, and `AuthorityGone` that the certificate no longer verifies under the current CAs and
/// their revocation lists.
#[derive(Debug, Clone, Copy)]
pub(crate) enum CloseReason {
    Revoked,
    CertificateEnded,
    AuthorityGone,
    AnonymousTooLong,
    Stopping,
}

/// Returns a stream of authenticated connections. Dropping the stream stops the accept loop, and setting `stop` to true
/// closes the open connections.
pub(crate) fn incoming(
    listener: TcpListener,
    tls: Arc<ServerTls>,
    options: ServerOptions,
    stop: watch::Receiver<bool>,
) -> ReceiverStream<io::Result<PeerStream>> {
    let (sender, receiver) = mpsc::channel(1);
    let acceptor = Arc::new(Acceptor {
        tls,
        handshake_permits: Arc::new(Semaphore::new(options.max_handshakes)),
        member_permits: Arc::new(Semaphore::new(options.max_connections)),
        slots_by_member: ConnectionSlots::default(),
        slots_by_address: ConnectionSlots::default(),
        // Log at most 20 refusals per 10 seconds.
        log_throttle: LogThrottle::new(20, Duration::from_secs(10)),
        anonymous_permits: Arc::new(Semaphore::new(options.max_anonymous_connections)),
        options,
        stop,
        sender,
    });
    tokio::spawn(acceptor.run(listener));
    ReceiverStream::new(receiver)
}

struct Acceptor {
    tls: Arc<ServerTls>,
    handshake_permits: Arc<Semaphore>,
    member_permits: Arc<Semaphore>,
    slots_by_member: ConnectionSlots<Member>,
    slots_by_address: ConnectionSlots<IpAddr>,
    log_throttle: LogThrottle,
    anonymous_permits: Arc<Semaphore>,
    options: ServerOptions,
    stop: watch::Receiver<bool>,
    sender: mpsc::Sender<io::Result<PeerStream>>,
}

impl Acceptor {
    async fn run(self: Arc<Self>, listener: TcpListener) {
        loop {
            let accepted = tokio::select! {
                () = self.sender.closed() => return,
                accepted = self.accept(&listener) => accepted,
            };
            let Some((stream, remote, permit)) = accepted else { continue };
            // One address must not occupy every handshake slot with idle connections.
            let limit = self.options.max_handshakes_per_address;
            let Some(address_slot) = self.slots_by_address.try_acquire_for(remote.ip(), limit)
            else {
                self.log_refusal(
                    remote,
                    &format!("too many concurrent handshakes from this address (limit: {limit})"),
                );
                continue;
            };
            let acceptor = self.clone();
            tokio::spawn(async move {
                match acceptor.handshake(stream, remote).await {
                    // Sending fails only while the server is stopping.
                    Ok(Some(peer)) => drop(acceptor.sender.send(Ok(peer)).await),
                    Ok(None) => {}
                    Err(problem) => acceptor.log_refusal(remote, &problem),
                }
                drop((permit, address_slot));
            });
        }
    }

    fn log_refusal(&self, remote: SocketAddr, problem: &str) {
        match self.log_throttle.admit_line(Instant::now()) {
            None => {}
            Some(0) => tracing::warn!(%remote, problem, "connection refused"),
            Some(unsaid) => {
                tracing::warn!(%remote, problem, unsaid, "connection refused; `unsaid` counts earlier refusals that were not logged");
            }
        }
    }

    /// Waits for a handshake permit, then accepts the next TCP connection.
    async fn accept(
        &self,
        listener: &TcpListener,
    ) -> Option<(TcpStream, SocketAddr, OwnedSemaphorePermit)> {
        let permit = self.handshake_permits.clone().acquire_owned().await.ok()?;
        match listener.accept().await {
            Ok((stream, mut remote)) => {
                // A dual-stack listener sees 192.0.2.1 as ::ffff:192.0.2.1.
                remote.set_ip(remote.ip().to_canonical());
                Some((stream, remote, permit))
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                None
            }
        }
    }

    /// Performs the TLS handshake, identifies the peer and applies the connection limits. Returns `None` if the peer leaves
    /// without sending a byte, as the health check of a load balancer does.
    async fn handshake(
        &self,
        stream: TcpStream,
        remote: SocketAddr,
    ) -> Result<Option<PeerStream>, String> {
        let deadline = tokio::time::Instant::now() + self.options.handshake_timeout;
        let too_late = |_| format!("no handshake within {:?}", self.options.handshake_timeout);
        let first_byte = tokio::time::timeout_at(deadline, stream.peek(&mut [0])).await;
        if !matches!(first_byte.map_err(too_late)?, Ok(1)) {
            return Ok(None);
        }
        socket::configure_tcp(&stream).map_err(|e| e.to_string())?;
        let settings = self.tls.watch();
        let current = settings.borrow().clone();
        let acceptor = TlsAcceptor::from(current.config.clone());
        let silence = self.options.keep_alive_interval + self.options.keep_alive_timeout;
        let stream = MonitoredStream::new(stream, PeerSilence::new(silence));
        let mut tls = tokio::time::timeout_at(deadline, acceptor.accept(stream))
            .await
            .map_err(too_late)?
            .map_err(|e| e.to_string())?;
        let (_, session) = tls.get_ref();
        let key_exchange = session
            .negotiated_key_exchange_group()
            .and_then(|group| group.name().as_str())
            .unwrap_or("unknown");
        // The handshake verified the chain. Now identify the member.
        let chain: Vec<CertificateDer<'static>> = session
            .peer_certificates()
            .unwrap_or_default()
            .iter()
            .map(|der| der.clone().into_owned())
            .collect();
        let (identity, certificate) = match chain.split_first() {
            None => (PeerIdentity::Anonymous, None),
            Some((leaf, intermediates)) => {
                let found = current.member_verifier.identify(leaf, intermediates, UnixTime::now());
                let (member, certificate) = found.map_err(|e| e.to_string())?;
                (PeerIdentity::Member(member), Some(certificate))
            }
        };
        if let PeerIdentity::Member(Member::Person(..)) = identity {
            tls.get_mut().0.limit.allow_for_downloads();
        }
        let (connection_permits, slot) = match &identity {
            PeerIdentity::Anonymous => (&self.anonymous_permits, None),
            PeerIdentity::Member(member) => {
                let limit = self.options.max_connections_per_member;
                let slot = self.slots_by_member.try_acquire(member, limit);
                let slot = slot.ok_or_else(|| {
                    format!("{member} has reached its connection limit of {limit}")
                })?;
                (&self.member_permits, Some(slot))
            }
        };
        let connection_permit =
            connection_permits.clone().try_acquire_owned().map_err(|_| "too many connections")?;
        let revocations = self.tls.revocations().clone();
        let info = PeerInfo { identity, certificate, remote, key_exchange, revocations };
        let presented = PresentedIdentity { info: info.clone(), chain, settings };
        let close_signal_future =
            Box::pin(wait_for_close_reason(presented, self.options.clone(), self.stop.clone()));
        Ok(Some(PeerStream {
            tls,
            info,
            close_signal: close_signal_future,
            ended: None,
            _permits: (connection_permit, slot),
        }))
    }
}

/// A peer's certificate chain, and the TLS settings against which it is rechecked.
struct PresentedIdentity {
    info: PeerInfo,
    chain: Vec<CertificateDer<'static>>,
    settings: watch::Receiver<Arc<TlsSnapshot>>,
}

impl PresentedIdentity {
    /// Waits for a change of the TLS settings after which the certificate chain fails verification or identifies a
    /// different member.
    async fn until_untrusted(mut self) {
        loop {
            if self.settings.changed().await.is_err() {
                // The sender was dropped, so the settings can no longer change.
                std::future::pending::<()>().await;
            }
            let verifier = self.settings.borrow_and_update().member_verifier.clone();
            let Some((leaf, intermediates)) = self.chain.split_first() else { continue };
            let is_same_member = verifier
                .identify(leaf, intermediates, UnixTime::now())
                .is_ok_and(|(member, _)| PeerIdentity::Member(member) == self.info.identity);
            if !is_same_member {
                return;
            }
        }
    }
}

/// Waits for the first reason to end a connection.
async fn wait_for_close_reason(
    presented: PresentedIdentity,
    options: ServerOptions,
    mut stop: watch::Receiver<bool>,
) -> CloseReason {
    let PeerInfo { identity, certificate, revocations, .. } = presented.info.clone();
    let peer_close_reason = async {
        match (&identity, &certificate) {
            (PeerIdentity::Member(member), Some(certificate)) => tokio::select! {
                () = revocations.clone().until_refused(member, certificate) => CloseReason::Revoked,
                () = reenrolment_timeout(&revocations, member, certificate, options.anonymous_lifetime) => {
                    CloseReason::AnonymousTooLong
                }
                () = sleep_until_wall_clock(certificate.not_after) => CloseReason::CertificateEnded,
                () = presented.until_untrusted() => CloseReason::AuthorityGone,
            },
            _ => {
                tokio::time::sleep(options.anonymous_lifetime).await;
                CloseReason::AnonymousTooLong
            }
        }
    };
    tokio::select! {
        end = peer_close_reason => end,
        // An error means that the server has dropped the sender of `stop`.
        _ = stop.wait_for(|stop| *stop) => CloseReason::Stopping,
    }
}

/// Completes after `lifetime` if the member is already revoked when this future is first polled, and never otherwise. A
/// revoked member may connect only to enrol again, so it gets the same time limit as an anonymous client.
async fn reenrolment_timeout(
    revocations: &RevocationList,
    member: &Member,
    certificate: &PeerCertificate,
    lifetime: Duration,
) {
    if revocations.rejection_reason(member, certificate).is_none() {
        std::future::pending::<()>().await;
    }
    tokio::time::sleep(lifetime).await;
}

/// Sleeps until the wall clock passes `time`. It sleeps in short steps because the wall clock may jump.
async fn sleep_until_wall_clock(time: SystemTime) {
    while let Ok(remaining) = time.duration_since(SystemTime::now()) {
        if remaining.is_zero() {
            return;
        }
        tokio::time::sleep(remaining.min(Duration::from_secs(60))).await;
    }
}

impl Connected for PeerStream {
    type ConnectInfo = PeerInfo;

    fn connect_info(&self) -> PeerInfo {
        self.info.clone()
    }
}

impl AsyncRead for PeerStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // An HTTP/2 connection always has a read pending, so checking here closes the connection as soon as there is a
        // reason to.
        if self.ended.is_none()
            && let Poll::Ready(end) = self.close_signal.as_mut().poll(cx)
        {
            self.ended = Some(end);
            tracing::info!(peer = ?self.info.identity, remote = %self.info.remote, ?end, "closed");
        }
        match self.ended {
            Some(end) => Poll::Ready(Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                format!("{end:?}"),
            ))),
            None => Pin::new(&mut self.tls).poll_read(cx, buf),
        }
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tls).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.tls).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.tls.is_write_vectored()
    }
}
