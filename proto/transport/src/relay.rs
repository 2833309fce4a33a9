//! Forwarding of node sessions between the processes of an aggregator cluster, over mutual TLS on a dedicated port.
//!
//! Both ends derive a CA from a secret that all processes share, and trust only that CA. The certificates of agencies
//! and users are therefore rejected, and rotating the CA that issues them has no effect here. The receiving process
//! trusts the agency identity that the forwarding process reports. The relay forwards frames without interpreting them.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::hkdf;
use http::Uri;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::server::WebPkiClientVerifier;
use rustls::version::TLS13;
use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::{PrivatePkcs8KeyDer, ServerName};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsConnector};
use tokio_stream::Stream;
use tonic::body::Body;
use tonic::transport::Endpoint;
use tonic::{Request, Status, Streaming};
use tower::ServiceExt as _;
use tributary_wire::AgencyName;
use tributary_wire::v1::{NodeFrame, ServerFrame};
use zeroize::Zeroizing;

use crate::pki::credentials::CredentialsError;
use crate::pki::{tls, verify};
use crate::services::federation_client;
use crate::sessions::{Federation, FederationServer};

/// The name in every process's certificate.
const SERVER_NAME: &str = "relay.tributary.invalid";

/// Headers that carry the session's agency and the node's address.
const AGENCY_HEADER: &str = "tributary-agency";
const ADDRESS_HEADER: &str = "tributary-address";

/// The PKCS#8 prefix that precedes the seed of an Ed25519 key (RFC 8410, section 7).
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// Timeout for connecting, including the TLS handshake. It is short because the network latency within a cluster is
/// low.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Interval between keep-alive pings, and the timeout for a reply.
const PING_INTERVAL: Duration = Duration::from_secs(20);

/// Maximum number of concurrent handshakes.
const MAX_HANDSHAKES: usize = 256;

/// The origin of a forwarded session, available in its request's extensions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RelayedSession {
    /// The agency, whose certificate the forwarding process verified.
    pub agency: AgencyName,
    /// The node's remote address.
    pub address: String,
}

/// The client and server of the relay.
#[derive(Debug, Clone)]
pub struct Relay {
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

impl Relay {
    /// Creates a relay that trusts the processes that share `secret`.
    ///
    /// # Errors
    /// If the cryptographic library fails.
    pub fn new(secret: &[u8]) -> Result<Self, CredentialsError> {
        Self::derive_tls_configs(secret)
            .map_err(|error| CredentialsError::Mismatch(error.to_string()))
    }

    /// Accepts sessions that other processes forward, until the future is dropped.
    pub async fn serve(self, listener: TcpListener, federation: impl Federation) {
        let (federation, permits) =
            (Arc::new(federation), Arc::new(Semaphore::new(MAX_HANDSHAKES)));
        while let Ok(permit) = permits.clone().acquire_owned().await {
            let Ok((socket, from)) = listener.accept().await else {
                // This usually means that file descriptors are exhausted.
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            };
            let _ = socket.set_nodelay(true);
            let handshake = TlsAcceptor::from(self.server.clone()).accept(socket);
            let service = FederationServer(federation.clone());
            tokio::spawn(async move {
                let Ok(Ok(stream)) = timeout(CONNECT_TIMEOUT, handshake).await else {
                    return tracing::debug!(%from, "relay handshake failed: the peer did not authenticate as a process of this aggregator");
                };
                drop(permit);
                let call = move |request| service.clone().oneshot(attach_origin(request));
                let mut server = http2::Builder::new(TokioExecutor::new());
                server
                    .timer(TokioTimer::new())
                    .keep_alive_interval(PING_INTERVAL)
                    .keep_alive_timeout(PING_INTERVAL);
                let service = hyper::service::service_fn(call);
                // A broken connection ends its session, which reports the error.
                let _ = server.serve_connection(TokioIo::new(stream), service).await;
            });
        }
    }

    /// Forwards a session to the process at `to` (`host:port`) and returns that process's frames for the node. Each
    /// session has its own connection, so that a slow node blocks no other.
    ///
    /// # Errors
    /// `UNAVAILABLE` if that process does not answer, or the status with which it refuses the session.
    pub async fn forward_session(
        &self,
        to: &str,
        session: &RelayedSession,
        frames: impl Stream<Item = NodeFrame> + Send + 'static,
    ) -> Result<Streaming<ServerFrame>, Status> {
        let unavailable = |error: &dyn std::fmt::Debug| {
            tracing::warn!(process = %to, ?error, "cannot forward a session");
            Status::unavailable(
                "the aggregator process that runs this agency's jobs is not responding yet",
            )
        };
        let (tls, target) = (TlsConnector::from(self.client.clone()), to.to_owned());
        let connect = tower::service_fn(move |_: Uri| {
            let (tls, target) = (tls.clone(), target.clone());
            async move {
                let socket = TcpStream::connect(target).await?;
                socket.set_nodelay(true)?;
                let name = ServerName::try_from(SERVER_NAME).map_err(std::io::Error::other)?;
                tls.connect(name, socket).await.map(TokioIo::new)
            }
        });
        let endpoint = Endpoint::from_static("http://relay").connect_timeout(CONNECT_TIMEOUT);
        let endpoint =
            endpoint.http2_keep_alive_interval(PING_INTERVAL).keep_alive_timeout(PING_INTERVAL);
        let channel =
            endpoint.connect_with_connector(connect).await.map_err(|e| unavailable(&e))?;
        let mut request = Request::new(frames);
        for (header, text) in
            [(AGENCY_HEADER, session.agency.as_str()), (ADDRESS_HEADER, &session.address)]
        {
            request.metadata_mut().insert(header, text.parse().map_err(|e| unavailable(&e))?);
        }
        Ok(federation_client(channel).session(request).await?.into_inner())
    }

    fn derive_tls_configs(secret: &[u8]) -> Result<Self, Box<dyn std::error::Error>> {
        let mut seed = Zeroizing::new([0; 32]);
        let key = hkdf::Salt::new(hkdf::HKDF_SHA256, b"tributary relay").extract(secret);
        key.expand(&[b"authority"], hkdf::HKDF_SHA256)?.fill(&mut *seed)?;
        let document = Zeroizing::new([PKCS8_PREFIX, &*seed].concat());
        let key = Zeroizing::new(KeyPair::try_from(&PrivatePkcs8KeyDer::from(&document[..]))?);
        let mut authority = CertificateParams::default();
        authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let roots = verify::root_store(vec![authority.self_signed(&*key)?.der().clone()])?;

        let leaf_key = Zeroizing::new(KeyPair::generate()?);
        let issuer = Issuer::from_params(&authority, &*key);
        let mut leaf = CertificateParams::new([SERVER_NAME.to_owned()])?;
        leaf.distinguished_name.push(rcgen::DnType::CommonName, SERVER_NAME);
        let chain = vec![leaf.signed_by(&*leaf_key, &issuer)?.der().clone()];
        let leaf_key = || PrivatePkcs8KeyDer::from(leaf_key.serialize_der()).into();

        let client_verifier =
            WebPkiClientVerifier::builder_with_provider(roots.clone(), tls::provider());
        let server = ServerConfig::builder_with_provider(tls::provider())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(client_verifier.build()?)
            .with_single_cert(chain.clone(), leaf_key())?;
        let client = ClientConfig::builder_with_provider(tls::provider())
            .with_protocol_versions(&[&TLS13])?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, leaf_key())?;
        Ok(Self { server: Arc::new(server), client: Arc::new(client) })
    }
}

/// Adds the session's origin from the headers to the extensions. A request without these headers has no identity and is
/// later rejected.
fn attach_origin(request: http::Request<Incoming>) -> http::Request<Body> {
    let mut request = request.map(Body::new);
    let header = |name: &str| request.headers().get(name)?.to_str().ok();
    let agency = header(AGENCY_HEADER).and_then(|name| name.parse().ok());
    if let Some((agency, address)) = agency.zip(header(ADDRESS_HEADER).map(str::to_owned)) {
        request.extensions_mut().insert(RelayedSession { agency, address });
    }
    request
}

#[cfg(test)]
mod tests {
    use tributary_wire::Text;
    use tributary_wire::session::{FromNode, ToNode};

    use super::*;
    use crate::NodeFrames;

    /// Replies to a node's first frame with the session's identity.
    struct Echo;

    #[tonic::async_trait]
    impl Federation for Echo {
        type Frames = tokio_stream::Once<Result<ServerFrame, Status>>;

        async fn session(&self, request: Request<NodeFrames>) -> Result<Self::Frames, Status> {
            let RelayedSession { agency, address } = request.extensions().get().cloned().unwrap();
            request.into_inner().message().await?.unwrap();
            let text = Text::clipped(format!("{agency} at {address}"));
            Ok(tokio_stream::once(Ok(ToNode::Idle { text }.into())))
        }
    }

    #[tokio::test]
    async fn relay_accepts_only_processes_with_the_shared_secret() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target_address = listener.local_addr().unwrap().to_string();
        tokio::spawn(Relay::new(b"ours").unwrap().serve(listener, Echo));
        let session =
            RelayedSession { agency: "nih".parse().unwrap(), address: "10.0.0.7:5".into() };
        let forward = async |relay: Relay| {
            relay
                .forward_session(
                    &target_address,
                    &session,
                    tokio_stream::once(FromNode::Heartbeat.into()),
                )
                .await
        };
        let mut frames = forward(Relay::new(b"ours").unwrap()).await.unwrap();
        let expected = ToNode::Idle { text: Text::clipped("nih at 10.0.0.7:5") };
        assert_eq!(frames.message().await.unwrap(), Some(expected.into()));
        assert!(forward(Relay::new(b"theirs").unwrap()).await.is_err());
        // An outside client that trusts this relay, and presents its own certificate or none.
        let (cluster_relay, outside_relay) =
            (Relay::new(b"ours").unwrap(), Relay::new(b"theirs").unwrap());
        let anonymous_config = ClientConfig::builder_with_provider(tls::provider());
        let anonymous_config = anonymous_config.with_safe_default_protocol_versions().unwrap();
        let anonymous_config = anonymous_config
            .with_root_certificates(rustls::RootCertStore::empty())
            .with_no_client_auth();
        for presented in [&*outside_relay.client, &anonymous_config] {
            let mut client = (*cluster_relay.client).clone();
            client.client_auth_cert_resolver = presented.client_auth_cert_resolver.clone();
            assert!(
                forward(Relay { client: Arc::new(client), ..cluster_relay.clone() }).await.is_err()
            );
        }
    }
}
