//! TLS settings: one cryptographic provider (aws-lc), TLS 1.3 only, X25519MLKEM768 preferred, no
//! session resumption and no early data, so that every connection is a full handshake with the
//! current certificates.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::version::TLS13;
use rustls::{ClientConfig, ServerConfig};

use crate::pki::certificate::Fingerprint;
use crate::pki::credentials::{
    CredentialsError, NodeCredentials, ServerCredentials, authorities, chain, private_key,
};
use crate::pki::identity::TrustDomain;
use crate::pki::verify::{AggregatorVerifier, Roots, root_store};

/// The only ALPN protocol offered, because gRPC requires HTTP/2.
const ALPN: &[u8] = b"h2";

/// Installs aws-lc as the process-wide rustls provider. Call this first in `main`; repeated calls are harmless.
///
/// This crate always passes its provider explicitly, but other users of rustls in the program would panic if two
/// providers are compiled in and neither is set as the process default.
pub fn install_provider() {
    // The error only says that a provider is installed already.
    let _ = aws_lc_rs::default_provider().install_default();
}

/// Returns the aws-lc provider, preferring X25519MLKEM768. The key exchange groups that are not post-quantum serve
/// peers behind old middleboxes. FIPS mode omits plain X25519, which is not FIPS-approved.
pub fn provider() -> Arc<CryptoProvider> {
    use aws_lc_rs::kx_group::{SECP256R1, X25519, X25519MLKEM768};
    let mut kx_groups = vec![X25519MLKEM768, X25519, SECP256R1];
    if ::aws_lc_rs::try_fips_mode().is_ok() {
        kx_groups.retain(|group| group.fips());
    }
    Arc::new(CryptoProvider { kx_groups, ..aws_lc_rs::default_provider() })
}

/// Builds the TLS configuration of an enrolled node.
///
/// # Errors
/// [`CredentialsError`] if the credentials cannot be used.
pub fn node_config(
    credentials: &NodeCredentials,
    trust_domain: &TrustDomain,
) -> Result<ClientConfig, CredentialsError> {
    let roots =
        root_store(authorities(&credentials.ca_pem)?).map_err(CredentialsError::Mismatch)?;
    client_config(
        Roots::Known(roots),
        Some((&credentials.chain_pem, &credentials.key_pem)),
        trust_domain,
    )
}

impl NodeCredentials {
    /// Checks that key, certificate and authorities can be used together.
    ///
    /// # Errors
    /// If they are unreadable or do not match.
    pub fn check(&self, trust_domain: &TrustDomain) -> Result<(), CredentialsError> {
        node_config(self, trust_domain).map(drop)
    }
}

/// Builds the TLS configuration of an enrolling node, which has only the CA fingerprint from its token.
///
/// # Errors
/// [`CredentialsError`] if the provider cannot do TLS 1.3.
pub fn enrolment_config(
    ca: Fingerprint,
    trust_domain: &TrustDomain,
) -> Result<ClientConfig, CredentialsError> {
    client_config(Roots::Pinned(ca), None, trust_domain)
}

/// Builds a client's TLS configuration, optionally with a certificate (chain and key, PEM).
pub(crate) fn client_config(
    roots: Roots,
    chain_and_key: Option<(&str, &str)>,
    trust_domain: &TrustDomain,
) -> Result<ClientConfig, CredentialsError> {
    let verifier =
        AggregatorVerifier { roots, provider: provider(), trust_domain: trust_domain.clone() };
    let builder = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(credentials_error)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match chain_and_key {
        Some((chain_pem, key_pem)) => builder
            .with_client_auth_cert(chain(chain_pem)?, private_key(key_pem)?)
            .map_err(credentials_error)?,
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.resumption = rustls::client::Resumption::disabled();
    config.enable_early_data = false;
    Ok(config)
}

/// Builds the aggregator's TLS configuration with the given client certificate verifier.
///
/// # Errors
/// [`CredentialsError`] if the credentials cannot be used.
pub(crate) fn aggregator_config(
    credentials: &ServerCredentials,
    client_verifier: Arc<dyn ClientCertVerifier>,
) -> Result<ServerConfig, CredentialsError> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(credentials_error)?
        .with_client_cert_verifier(client_verifier)
        .with_single_cert(chain(&credentials.chain_pem)?, private_key(&credentials.key_pem)?)
        .map_err(credentials_error)?;
    config.alpn_protocols = vec![ALPN.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.max_early_data_size = 0;
    Ok(config)
}

fn credentials_error(error: rustls::Error) -> CredentialsError {
    CredentialsError::Mismatch(error.to_string())
}
