//! Configuration of the aggregator's gRPC port: connection limits, and TLS settings that can be replaced at run time.

pub(crate) mod accept;
pub(crate) mod log_throttle;
mod peer_silence;
pub(crate) mod serve;
pub mod slots;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::pki::credentials::{CredentialsError, ServerCredentials};
use crate::pki::identity::TrustDomain;
use crate::pki::members::{ClientAuthorities, MemberVerifier};
use crate::pki::revocation::RevocationList;
use crate::pki::tls;

/// Limits of the server.
#[derive(Debug, Clone)]
pub struct ServerOptions {
    /// Timeout for the TLS handshake.
    pub handshake_timeout: Duration,
    /// Maximum number of concurrent handshakes; further connections wait in the operating system's queue.
    pub max_handshakes: usize,
    /// Maximum number of concurrent handshakes per client IP address; further connections are closed at once.
    pub max_handshakes_per_address: usize,
    /// Maximum number of concurrent connections of all members (agencies and users) together; further ones are refused.
    pub max_connections: usize,
    /// Maximum number of concurrent connections per member; further ones are refused. A node needs one, and briefly a
    /// second while it replaces a lost one.
    pub max_connections_per_member: usize,
    /// Maximum number of concurrent connections without a certificate; further ones are refused.
    pub max_anonymous_connections: usize,
    /// A connection without a certificate is closed once it has been open for this long. Such a connection is needed
    /// only for enrolment, which takes a single call.
    pub anonymous_lifetime: Duration,
    /// HTTP/2 ping interval.
    pub keep_alive_interval: Duration,
    /// A peer that sends nothing for this long after a ping is considered dead.
    pub keep_alive_timeout: Duration,
    /// How long gRPC calls in progress may continue after the shutdown signal.
    pub shutdown_grace: Duration,
}

impl Default for ServerOptions {
    fn default() -> Self {
        Self {
            handshake_timeout: Duration::from_secs(10),
            max_handshakes: 128,
            max_handshakes_per_address: 64,
            max_connections: 4096,
            max_connections_per_member: 8,
            max_anonymous_connections: 128,
            anonymous_lifetime: Duration::from_secs(60),
            keep_alive_interval: Duration::from_secs(20),
            keep_alive_timeout: Duration::from_secs(20),
            shutdown_grace: Duration::from_secs(10),
        }
    }
}

/// The aggregator's TLS settings. They can be replaced while it serves: the new ones apply to new connections, and an
/// open connection is closed if they no longer accept its client certificate.
#[derive(Debug)]
pub struct ServerTls {
    current: watch::Sender<Arc<TlsSnapshot>>,
    trust_domain: TrustDomain,
    revocations: RevocationList,
}

/// A snapshot of the TLS settings.
#[derive(Debug)]
pub(crate) struct TlsSnapshot {
    pub(crate) config: Arc<rustls::ServerConfig>,
    pub(crate) member_verifier: Arc<MemberVerifier>,
}

impl ServerTls {
    /// Builds the settings from the aggregator's credentials and the CAs that may issue client certificates. `clients`
    /// is either the PEM text of the federation's CAs or a [`ClientAuthorities`].
    ///
    /// # Errors
    /// [`CredentialsError`] if they cannot be used.
    pub fn new(
        credentials: &ServerCredentials,
        clients: impl Into<ClientAuthorities>,
        trust_domain: TrustDomain,
        revocations: RevocationList,
    ) -> Result<Self, CredentialsError> {
        let current =
            TlsSnapshot::new(credentials, &clients.into(), &trust_domain, revocations.clone())?;
        Ok(Self { current: watch::Sender::new(Arc::new(current)), trust_domain, revocations })
    }

    /// Replaces the credentials and the trusted CAs. On an error, the previous settings remain in effect.
    ///
    /// # Errors
    /// [`CredentialsError`] if the new ones cannot be used.
    pub fn replace(
        &self,
        credentials: &ServerCredentials,
        clients: impl Into<ClientAuthorities>,
    ) -> Result<(), CredentialsError> {
        let revocations = self.revocations.clone();
        let snapshot =
            TlsSnapshot::new(credentials, &clients.into(), &self.trust_domain, revocations)?;
        self.current.send_replace(Arc::new(snapshot));
        Ok(())
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Arc<TlsSnapshot>> {
        self.current.subscribe()
    }

    pub(crate) fn revocations(&self) -> &RevocationList {
        &self.revocations
    }
}

impl TlsSnapshot {
    fn new(
        credentials: &ServerCredentials,
        clients: &ClientAuthorities,
        trust_domain: &TrustDomain,
        revocations: RevocationList,
    ) -> Result<Self, CredentialsError> {
        let member_verifier = MemberVerifier::new(clients, trust_domain.clone(), revocations)?;
        let member_verifier = Arc::new(member_verifier);
        let config = Arc::new(tls::aggregator_config(credentials, member_verifier.clone())?);
        Ok(Self { config, member_verifier })
    }
}
