//! One connection attempt: TCP, TLS and the server's first bytes, raced across all addresses of the aggregator. The
//! first address to complete all three steps is used. TCP alone proves too little, because a frozen process still
//! accepts TCP connections.
//!
//! In TLS 1.3 the client finishes its handshake before the server has verified the client's certificate. An HTTP/2
//! server sends its settings first, so one received byte confirms that the server has accepted that certificate. If the
//! server rejects the certificate, it sends a TLS alert with the reason instead.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::ClientConfig;
use tokio::io::AsyncBufReadExt as _;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::client::ClientOptions;
use crate::client::address::Address;
use crate::client::dial::{self, STAGGER, race};
use crate::client::liveness::{AggregatorSilence, Destination, SilenceLimits};
use crate::client::proxy::Proxy;
use crate::error::{Step, TransportError};
use crate::silence::MonitoredStream;
use crate::socket;

/// Connection attempts per address after the previous connection timed out from inactivity. One is not enough, because
/// a load balancer or proxy may route it to the same frozen aggregator process.
const TRIES_AFTER_SILENCE: usize = 4;
/// Delay between the starts of the `TRIES_AFTER_SILENCE` connection attempts to one address.
const RETRY_STAGGER: Duration = Duration::from_secs(1);

/// The settings of a connection attempt. The gRPC channel keeps them for reconnecting.
pub(crate) struct Connector {
    pub(crate) addresses: Vec<Address>,
    pub(crate) config: Arc<ClientConfig>,
    /// Expiry of the client's certificate, for error messages.
    pub(crate) own_not_after: Option<SystemTime>,
    pub(crate) options: ClientOptions,
}

/// A TLS connection on which the server's first bytes wait to be read.
pub(crate) type AcceptedStream = TlsStream<MonitoredStream<TcpStream, AggregatorSilence>>;

impl Connector {
    pub(crate) async fn connect(self: Arc<Self>) -> Result<AcceptedStream, TransportError> {
        let count = if self.options.liveness.silent_destination().is_some() {
            TRIES_AFTER_SILENCE
        } else {
            1
        };
        let tries: Vec<_> = (0..count).map(|_| self.clone().connect_to_any_address()).collect();
        let accepted_stream =
            race(tries, RETRY_STAGGER).await.map_err(TransportError::from_attempts)?;
        self.options.liveness.set_silent_destination(None);
        Ok(accepted_stream)
    }

    async fn connect_to_any_address(self: Arc<Self>) -> Result<AcceptedStream, TransportError> {
        let unresponsive =
            self.options.liveness.silent_destination().map(|destination| destination.authority);
        let mut addresses = self.addresses.clone();
        // If the previous connection timed out from inactivity, try its address last.
        addresses.sort_by_key(|address| Some(address.authority()) == unresponsive);
        let attempts: Vec<_> =
            addresses.into_iter().map(|target| self.clone().connect_to_host(target)).collect();
        race(attempts, STAGGER).await.map_err(TransportError::from_attempts)
    }

    /// Races connections to all IP addresses of one host.
    async fn connect_to_host(
        self: Arc<Self>,
        target: Address,
    ) -> Result<AcceptedStream, TransportError> {
        if let Some(proxy) = &self.options.proxy
            && proxy.applies_to(&target.host, target.port)
        {
            return self.connect_through_proxy(proxy, &target).await;
        }
        let authority = target.authority();
        let mut peers = self.tcp_step(&authority, dial::resolve(&target.host, target.port)).await?;
        let unresponsive =
            self.options.liveness.silent_destination().and_then(|destination| destination.peer);
        peers.sort_by_key(|peer| Some(*peer) == unresponsive);
        let attempts: Vec<_> = peers
            .iter()
            .copied()
            .map(|peer| self.clone().connect_directly(target.clone(), peer))
            .collect();
        race(attempts, STAGGER).await.map_err(|errors| {
            let refused =
                |e: &TransportError| matches!(e, TransportError::ConnectionRefused { .. });
            if errors.iter().all(refused) {
                TransportError::ConnectionRefused { endpoint: describe_endpoint(&target, &peers) }
            } else {
                TransportError::from_attempts(errors)
            }
        })
    }

    async fn connect_directly(
        self: Arc<Self>,
        target: Address,
        peer: SocketAddr,
    ) -> Result<AcceptedStream, TransportError> {
        let endpoint = describe_endpoint(&target, &[peer]);
        let stream = self.tcp_step(&endpoint, TcpStream::connect(peer)).await?;
        self.handshake(stream, &target, Some(peer)).await
    }

    /// Runs name resolution or a TCP connect under the connect timeout.
    async fn tcp_step<T>(
        &self,
        endpoint: &str,
        step: impl Future<Output = io::Result<T>>,
    ) -> Result<T, TransportError> {
        let limit = self.options.connect_timeout;
        match timeout(limit, step).await {
            Ok(result) => result.map_err(|error| TransportError::from_connect(endpoint, &error)),
            Err(_) => {
                let endpoint = endpoint.to_owned();
                Err(TransportError::TimedOut { endpoint, step: Step::Connect, limit })
            }
        }
    }

    async fn connect_through_proxy(
        &self,
        proxy: &Proxy,
        target: &Address,
    ) -> Result<AcceptedStream, TransportError> {
        let (endpoint, limit, mut tried_addresses) =
            (target.authority(), self.options.connect_timeout, vec![]);
        let connected = timeout(limit, proxy.connect(&endpoint, &mut tried_addresses)).await;
        let (proxy, problem) = match connected {
            Ok(Ok(stream)) => return self.handshake(stream, target, None).await,
            Ok(Err(error)) => (proxy.to_string(), error.to_string()),
            Err(_) => (
                dial::describe_host(&proxy.to_string(), &tried_addresses),
                format!("no answer within {limit:?}"),
            ),
        };
        Err(TransportError::Proxy { endpoint, proxy, problem })
    }

    async fn handshake(
        &self,
        stream: TcpStream,
        target: &Address,
        peer: Option<SocketAddr>,
    ) -> Result<AcceptedStream, TransportError> {
        let (endpoint, options) = (target.authority(), &self.options);
        socket::configure_tcp(&stream)
            .map_err(|error| TransportError::from_connect(&endpoint, &error))?;
        // A pulse is the aggregator's periodic heartbeat.
        let limits = SilenceLimits {
            with_pulse: options.silence_limit,
            without_pulse: options.keep_alive_interval.saturating_add(options.keep_alive_timeout),
        };
        let destination = Destination { authority: endpoint.clone(), peer };
        let liveness = options.liveness.clone();
        let stream =
            MonitoredStream::new(stream, AggregatorSilence { destination, liveness, limits });
        let handshake = async {
            let connector = TlsConnector::from(self.config.clone());
            let mut tls = connector.connect(target.name.clone(), stream).await?;
            let is_closed = tls.fill_buf().await?.is_empty();
            io::Result::Ok((!is_closed).then_some(tls))
        };
        let limit = options.handshake_timeout;
        match timeout(limit, handshake).await {
            Ok(Ok(accepted_stream)) => accepted_stream.ok_or(TransportError::Closed { endpoint }),
            Ok(Err(error)) if error.kind() != io::ErrorKind::TimedOut => {
                Err(TransportError::from_handshake(&endpoint, &error, self.own_not_after))
            }
            _ => {
                let endpoint = describe_endpoint(target, peer.as_slice());
                Err(TransportError::TimedOut { endpoint, step: Step::Handshake, limit })
            }
        }
    }
}

/// Formats `host:port`, with the resolved IP addresses if the host is a name.
fn describe_endpoint(target: &Address, peers: &[SocketAddr]) -> String {
    let is_name = target.host.parse::<IpAddr>().is_err();
    dial::describe_host(&target.authority(), if is_name { peers } else { &[] })
}
