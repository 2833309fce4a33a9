//! The client side of enrolment. Using only a token, the client authenticates the aggregator, sends its certificate
//! request and validates the reply.

use std::collections::BTreeMap;
use std::fmt;
use std::time::SystemTime;

use rustls::server::WebPkiClientVerifier;
use rustls_pki_types::UnixTime;
use tonic::transport::Channel;
use tributary_wire::enrolment::{Enrol, Enrolled};
use tributary_wire::limits::MAX_AUTHORITIES;
use tributary_wire::{Member, PROTOCOL_VERSION, Text, WireError};
use zeroize::Zeroizing;

use crate::client::{ClientOptions, connect_for_enrolment, connect_for_enrolment_with_certificate};
use crate::error::TransportError;
use crate::pki::ca::CaError;
use crate::pki::certificate::{self, Fingerprint};
use crate::pki::credentials::NodeCredentials;
use crate::pki::identity;
use crate::pki::request::CertificateRequest;
use crate::pki::tls;
use crate::pki::token::{EnrolmentToken, TokenError};
use crate::pki::verify::root_store;
use crate::services::enrolment_client;

/// The result of enrolment. The caller must persist it before using the credentials.
pub struct Enrolment {
    /// The private key, the client certificate and the trusted certificate authorities (CAs).
    pub credentials: NodeCredentials,
    /// Ed25519 public key that verifies the aggregator's protocol messages. The caller must pin this key.
    pub aggregator_signing_key: [u8; 32],
    /// The enrolled member.
    pub member: Member,
    /// The text of each dataset's codebook. The names are valid, but the texts are not checked.
    pub codebooks: BTreeMap<String, String>,
}

/// A certificate issued by an agency's own CA, with its private key.
pub struct OwnCertificate {
    /// The certificate chain as PEM, leaf first.
    pub chain_pem: String,
    /// The private key, PKCS#8: a secret.
    pub key_pem: Zeroizing<String>,
}

/// An enrolment failure. The token is used up if the aggregator accepted the request, even if the reply was lost or
/// invalid. See [`enrol_with_request`] for retrying after a lost reply.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EnrolError {
    /// The token has expired.
    #[error(transparent)]
    Token(#[from] TokenError),
    /// The key or certificate request could not be generated.
    #[error(transparent)]
    Request(#[from] CaError),
    /// The connection failed.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// The aggregator refused the request.
    #[error("the aggregator refused to enrol this node: {reason}")]
    Refused {
        /// The aggregator's message.
        reason: String,
    },
    /// The reply is malformed.
    #[error(transparent)]
    Reply(#[from] WireError),
    /// The reply does not match the request.
    #[error("the aggregator's reply is not acceptable: {0}; report this, and use a new token")]
    Unacceptable(&'static str),
}

/// Enrols a member: generates a key, presents the token and validates the reply. Nothing is persisted.
///
/// `signing_key` is the public Ed25519 key for an agency's protocol messages, which is separate from the TLS key. It is
/// `None` when the member is a user rather than an agency. `software_version` is informational.
///
/// # Errors
/// Any [`EnrolError`].
pub async fn enrol(
    endpoint: &str,
    token: &EnrolmentToken,
    signing_key: Option<[u8; 32]>,
    software_version: &str,
    options: &ClientOptions,
) -> Result<Enrolment, EnrolError> {
    let request = CertificateRequest::generate()?;
    enrol_with_request(endpoint, token, request, signing_key, software_version, options).await
}

/// Like [`enrol`], but with a key and certificate request that the caller has generated. A caller that stores the
/// request first can repeat the enrolment after a lost reply.
///
/// # Errors
/// Any [`EnrolError`].
pub async fn enrol_with_request(
    endpoint: &str,
    token: &EnrolmentToken,
    request: CertificateRequest,
    signing_key: Option<[u8; 32]>,
    software_version: &str,
    options: &ClientOptions,
) -> Result<Enrolment, EnrolError> {
    token.check_expiry(SystemTime::now())?;
    let channel = connect_for_enrolment(endpoint, token.ca_fingerprint(), options).await?;
    let csr = Some(request.request_der.clone());
    let reply = request_enrolment(channel, token, csr, signing_key, software_version).await?;
    let Some(chain_pem) = reply.certificate_chain_pem.clone() else {
        return Err(EnrolError::Unacceptable("there is no certificate"));
    };
    check_chain(&chain_pem, &reply.ca_pem, &request, token.member(), options)
        .map_err(EnrolError::Unacceptable)?;
    let key_pem = request.key_pem;
    Ok(Enrolment {
        credentials: NodeCredentials { ca_pem: reply.ca_pem, chain_pem, key_pem },
        aggregator_signing_key: reply.aggregator_signing_key,
        member: reply.member,
        codebooks: reply.codebooks,
    })
}

/// Enrols an agency with a certificate from its own CA. That CA must be registered at the aggregator. Nothing is
/// persisted.
///
/// # Errors
/// Any [`EnrolError`].
pub async fn enrol_with_own_certificate(
    endpoint: &str,
    token: &EnrolmentToken,
    own_certificate: OwnCertificate,
    signing_key: [u8; 32],
    software_version: &str,
    options: &ClientOptions,
) -> Result<Enrolment, EnrolError> {
    token.check_expiry(SystemTime::now())?;
    let (ca_fingerprint, OwnCertificate { chain_pem, key_pem }) =
        (token.ca_fingerprint(), own_certificate);
    let channel = connect_for_enrolment_with_certificate(
        endpoint,
        ca_fingerprint,
        (&chain_pem, &key_pem),
        options,
    )
    .await?;
    let reply =
        request_enrolment(channel, token, None, Some(signing_key), software_version).await?;
    Ok(Enrolment {
        credentials: NodeCredentials { ca_pem: reply.ca_pem, chain_pem, key_pem },
        aggregator_signing_key: reply.aggregator_signing_key,
        member: reply.member,
        codebooks: reply.codebooks,
    })
}

/// Sends the enrolment request and validates the parts of the reply other than the issued client certificate.
async fn request_enrolment(
    channel: Channel,
    token: &EnrolmentToken,
    certificate_request: Option<Vec<u8>>,
    signing_key: Option<[u8; 32]>,
    software_version: &str,
) -> Result<Enrolled, EnrolError> {
    let message = Enrol {
        protocol_version: PROTOCOL_VERSION,
        token: Zeroizing::new(token.to_string()),
        certificate_request,
        signing_key,
        software_version: Text::clipped(software_version),
    };
    let reply = enrolment_client(channel)
        .enrol(tributary_wire::v1::EnrolRequest::from(message))
        .await
        .map_err(|status| match TransportError::find_in_chain(&status) {
            Some(error) => EnrolError::Transport(error),
            None => EnrolError::Refused { reason: Text::clipped(status.message()).into_string() },
        })?;
    let reply = Enrolled::try_from(reply.into_inner())?;
    let unacceptable = EnrolError::Unacceptable;
    let authorities = certificate::from_pem(&reply.ca_pem)
        .map_err(|_| unacceptable("the CA certificate cannot be parsed"))?;
    // The reply may list further CAs during a rotation. They are trusted because the CA that the token identifies
    // authenticated the connection.
    if !authorities.iter().any(|ca| Fingerprint::from_der(ca) == token.ca_fingerprint()) {
        return Err(unacceptable("no CA certificate matches the token's fingerprint"));
    }
    if authorities.len() > MAX_AUTHORITIES {
        return Err(unacceptable("there are too many CA certificates"));
    }
    if reply.member != *token.member() {
        return Err(unacceptable("the enrolled member differs from the token's member"));
    }
    Ok(reply)
}

/// Verifies that the issued certificate has the requested key and member name, and is valid for TLS under these CAs.
pub(crate) fn check_chain(
    chain_pem: &str,
    ca_pem: &str,
    request: &CertificateRequest,
    member: &Member,
    options: &ClientOptions,
) -> Result<(), &'static str> {
    let chain = certificate::from_pem(chain_pem).map_err(|_| "the certificate cannot be read")?;
    let [leaf, intermediates @ ..] = chain.as_slice() else {
        return Err("there is no certificate");
    };
    let key = certificate::public_key(leaf).map_err(|_| "the certificate cannot be read")?;
    if key != request.public_key_der {
        return Err("the certificate is for another key");
    }
    let certified_member = identity::member_from_certificate(leaf, &options.trust_domain)
        .map_err(|_| "the certificate names no member of this federation")?;
    if certified_member != *member {
        return Err("the certificate is for another member");
    }
    let authorities =
        certificate::from_pem(ca_pem).map_err(|_| "the CA certificate cannot be parsed")?;
    let roots =
        root_store(authorities).map_err(|_| "the CA certificate is not a usable trust anchor")?;
    WebPkiClientVerifier::builder_with_provider(roots, tls::provider())
        .build()
        .map_err(|_| "the CA certificate is not a usable trust anchor")?
        .verify_client_cert(leaf, intermediates, UnixTime::now())
        .map_err(|_| "the certificate does not verify; check the clock")?;
    Ok(())
}

impl fmt::Debug for Enrolment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Enrolment({}, credentials <redacted>)", self.member)
    }
}
