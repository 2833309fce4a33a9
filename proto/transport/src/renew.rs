//! The client side of certificate renewal. Over its authenticated connection a member requests a certificate for a
//! fresh key, and validates the reply. The old certificate stays valid until it expires, so a lost reply is harmless.

use std::time::Duration;

use tonic::transport::Channel;
use tributary_wire::limits::MAX_AUTHORITIES;
use tributary_wire::renewal::{Renew, Renewed};
use tributary_wire::{Text, WireError};

use crate::client::ClientOptions;
use crate::enrol::check_chain;
use crate::error::TransportError;
use crate::pki::ca::CaError;
use crate::pki::credentials::{CredentialsError, NodeCredentials, authority_fingerprints};
use crate::pki::request::CertificateRequest;
use crate::services::membership_client;

/// Timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A renewal failure. The current credentials are unchanged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RenewError {
    /// The local credentials are unusable.
    #[error("client credentials: {0}")]
    Credentials(#[from] CredentialsError),
    /// The key or certificate request could not be generated.
    #[error(transparent)]
    Request(#[from] CaError),
    /// The connection failed.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// The request timed out.
    #[error("the aggregator did not answer within {REQUEST_TIMEOUT:?}")]
    TimedOut,
    /// The aggregator refused the request.
    #[error("the aggregator refused to renew the certificate: {reason}")]
    Refused {
        /// The aggregator's message.
        reason: String,
    },
    /// The reply is malformed.
    #[error(transparent)]
    Reply(#[from] WireError),
    /// The reply does not match the request.
    #[error("the aggregator's reply is not acceptable: {0}; report this")]
    Unacceptable(&'static str),
}

/// The aggregator's report on a member's current credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CredentialStatus {
    /// The complete set of CAs to trust from now on, as PEM, if it differs from the set that this member trusts.
    pub ca_pem: Option<String>,
    /// The certificate should be renewed now, whatever its age.
    pub renew_now: bool,
}

/// Generates a new key and requests a certificate for it. The caller must persist the returned credentials.
///
/// # Errors
/// Any [`RenewError`].
pub async fn renew(
    channel: Channel,
    current: &NodeCredentials,
    options: &ClientOptions,
) -> Result<NodeCredentials, RenewError> {
    let member = current.member(&options.trust_domain)?;
    let request = CertificateRequest::generate()?;
    let reply = request_renewal(channel, current, Some(request.request_der.clone())).await?;
    let Some(chain_pem) = reply.certificate_chain_pem else {
        return Err(RenewError::Unacceptable("there is no certificate"));
    };
    check_chain(&chain_pem, &reply.ca_pem, &request, &member, options)
        .map_err(RenewError::Unacceptable)?;
    Ok(NodeCredentials { ca_pem: reply.ca_pem, chain_pem, key_pem: request.key_pem })
}

/// Asks the aggregator whether the trusted CAs have changed, and whether to renew early.
///
/// # Errors
/// Any [`RenewError`].
pub async fn fetch_credential_status(
    channel: Channel,
    current: &NodeCredentials,
) -> Result<CredentialStatus, RenewError> {
    let reply = request_renewal(channel, current, None).await?;
    let authorities_unchanged = authority_fingerprints(&reply.ca_pem)? == current.authorities()?;
    Ok(CredentialStatus {
        ca_pem: (!authorities_unchanged).then_some(reply.ca_pem),
        renew_now: reply.renew_now,
    })
}

async fn request_renewal(
    channel: Channel,
    current: &NodeCredentials,
    certificate_request: Option<Vec<u8>>,
) -> Result<Renewed, RenewError> {
    let trusted = current.authorities()?;
    let message = Renew {
        certificate_request,
        trusted_authorities: trusted.iter().map(|fingerprint| fingerprint.0).collect(),
    };
    let mut client = membership_client(channel);
    let call = client.renew(tributary_wire::v1::RenewRequest::from(message));
    let reply = tokio::time::timeout(REQUEST_TIMEOUT, call)
        .await
        .map_err(|_| RenewError::TimedOut)?
        .map_err(|status| match TransportError::find_in_chain(&status) {
            Some(error) => RenewError::Transport(error),
            None => RenewError::Refused { reason: Text::clipped(status.message()).into_string() },
        })?;
    let reply = Renewed::try_from(reply.into_inner())?;
    let offered_authorities = authority_fingerprints(&reply.ca_pem)
        .map_err(|_| RenewError::Unacceptable("the CA certificates cannot be parsed"))?;
    if offered_authorities.len() > MAX_AUTHORITIES {
        return Err(RenewError::Unacceptable("there are too many CA certificates"));
    }
    // Old and new CAs overlap during a rotation. A set without any currently trusted CA would lock this member out or
    // make it trust another party as the aggregator.
    if !offered_authorities.iter().any(|fingerprint| trusted.contains(fingerprint)) {
        return Err(RenewError::Unacceptable("it lists no CA that this client currently trusts"));
    }
    Ok(reply)
}
