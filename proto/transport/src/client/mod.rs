//! A client's channel to the aggregator. After losing its connection, the channel reconnects on its next use, and the
//! caller decides when to retry ([`crate::Backoff`]).
//!
//! Every `endpoint` parameter may list [several addresses](crate::client::address).

pub mod address;
pub mod backoff;
pub(crate) mod connector;
pub(crate) mod dial;
pub(crate) mod frames;
pub(crate) mod liveness;
pub(crate) mod proxy;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use http::Uri;
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tonic::transport::{Channel, Endpoint};

use crate::client::connector::Connector;
use crate::client::liveness::Liveness;
use crate::client::proxy::{Proxy, ProxyError};
use crate::error::TransportError;
use crate::pki::certificate::Fingerprint;
use crate::pki::credentials::NodeCredentials;
use crate::pki::identity::TrustDomain;
use crate::pki::tls;
use crate::pki::verify::Roots;
use crate::silence::PING_TIMEOUT;

/// Size of the HTTP/2 flow-control windows, which bound the data in flight from the aggregator to this client.
pub(crate) const WINDOW_BYTES: u32 = 4 * 1024 * 1024;

/// Largest HTTP/2 frame that the aggregator may send. It is large so that an aggregated vector needs few frames.
const FRAME_BYTES: u32 = 256 * 1024;

/// Settings of a node's connections.
#[derive(Debug, Clone)]
pub struct ClientOptions {
    /// The federation's trust domain.
    pub trust_domain: TrustDomain,
    /// The HTTP proxy, or `None` for direct connections.
    pub proxy: Option<Proxy>,
    /// Timeout that applies separately to name resolution and to the TCP connect. With a proxy, it applies to opening
    /// the tunnel as a whole.
    pub connect_timeout: Duration,
    /// Timeout for the TLS handshake.
    pub handshake_timeout: Duration,
    /// HTTP/2 ping interval, also on idle connections.
    pub keep_alive_interval: Duration,
    /// If the aggregator sends no heartbeats in a session, the connection is considered dead if no byte arrives for
    /// `keep_alive_interval + keep_alive_timeout`.
    pub keep_alive_timeout: Duration,
    /// The shorter inactivity timeout that replaces `keep_alive_interval + keep_alive_timeout` if the aggregator sends
    /// heartbeats in a [session](crate::ServerFrames).
    pub silence_limit: Duration,
    /// Liveness state from earlier connections. To keep this state, reuse the same `ClientOptions` when reconnecting.
    pub liveness: Liveness,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            trust_domain: TrustDomain::default(),
            proxy: None,
            connect_timeout: Duration::from_secs(10),
            handshake_timeout: Duration::from_secs(10),
            keep_alive_interval: Duration::from_secs(4),
            keep_alive_timeout: Duration::from_secs(36),
            silence_limit: Duration::from_secs(12),
            liveness: Liveness::default(),
        }
    }
}

impl ClientOptions {
    /// Returns the default options for an endpoint, with the configured proxy or else the one from the environment
    /// ([`Proxy::choose`]).
    ///
    /// # Errors
    /// [`ProxyError`] if the proxy's address cannot be used.
    pub fn for_endpoint(endpoint: &str, proxy: Option<&str>) -> Result<Self, ProxyError> {
        let proxy = Proxy::choose(proxy, endpoint, |name| std::env::var(name).ok())?;
        Ok(Self { proxy, ..Self::default() })
    }
}

/// Connects to `endpoint` (`https://host:port`) with a client certificate. Returns once the aggregator has accepted the
/// certificate.
///
/// # Errors
/// Any [`TransportError`] but `WrongFingerprint` and `Serve`.
pub async fn connect(
    endpoint: &str,
    credentials: &NodeCredentials,
    options: &ClientOptions,
) -> Result<Channel, TransportError> {
    let config = tls::node_config(credentials, &options.trust_domain)?;
    let not_after = credentials.not_after()?;
    open_channel(endpoint, config, Some(not_after), options).await
}

/// Connects to `endpoint` (`https://host:port`) without a client certificate, in order to enrol. The server must
/// present an aggregator certificate that chains to the CA whose fingerprint is `ca`.
///
/// # Errors
/// Any [`TransportError`] except those about the client's certificate.
pub async fn connect_for_enrolment(
    endpoint: &str,
    ca: Fingerprint,
    options: &ClientOptions,
) -> Result<Channel, TransportError> {
    let config = tls::enrolment_config(ca, &options.trust_domain)?;
    open_channel(endpoint, config, None, options).await
}

/// Like [`connect_for_enrolment`], but presents a certificate from the agency's own CA (chain and key as PEM).
pub(crate) async fn connect_for_enrolment_with_certificate(
    endpoint: &str,
    ca: Fingerprint,
    chain_and_key: (&str, &str),
    options: &ClientOptions,
) -> Result<Channel, TransportError> {
    let config = tls::client_config(Roots::Pinned(ca), Some(chain_and_key), &options.trust_domain)?;
    open_channel(
        endpoint,
        config,
        Some(crate::pki::credentials::not_after(chain_and_key.0)?),
        options,
    )
    .await
}

/// Connects with the TLS configuration `config`. `own_not_after` is the expiry time of the client's certificate, if the
/// client presents one.
async fn open_channel(
    endpoint: &str,
    config: ClientConfig,
    own_not_after: Option<SystemTime>,
    options: &ClientOptions,
) -> Result<Channel, TransportError> {
    let invalid = |problem| TransportError::Endpoint { endpoint: endpoint.to_owned(), problem };
    let addresses = address::parse(endpoint)?;
    let authority = addresses.first().ok_or_else(|| invalid("the host is missing"))?.authority();
    let origin: Uri =
        format!("https://{authority}").parse().map_err(|_| invalid("it cannot be parsed"))?;
    let config = Arc::new(config);
    let connector =
        Arc::new(Connector { addresses, config, own_not_after, options: options.clone() });
    // The connector handles TLS. The `http` scheme stops tonic from adding a second TLS layer.
    Endpoint::from_shared(format!("http://{authority}"))
        .map_err(|_| invalid("it cannot be parsed"))?
        .origin(origin)
        .http2_keep_alive_interval(options.keep_alive_interval)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES)
        .connect_with_connector(tower::service_fn(move |_: Uri| {
            let connector = connector.clone();
            async move { connector.connect().await.map(TokioIo::new) }
        }))
        .await
        .map_err(|error| {
            TransportError::find_in_chain(&error).unwrap_or_else(|| TransportError::Rpc {
                endpoint: authority,
                problem: error.to_string(),
            })
        })
}
