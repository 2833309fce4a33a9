//! The aggregator's verification of client certificates. It validates the chain with webpki under the federation's CAs
//! or an agency's own CA, identifies the member, and checks revocation.
//!
//! An agency's own CA (a *foreign* CA) can authenticate only the agencies for which the aggregator has registered that
//! CA, whatever names appear in the CA's certificates.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use rustls_pki_types::{CertificateDer, UnixTime};
use tributary_wire::Member;

use crate::pki::credentials::{CredentialsError, authorities};
use crate::pki::foreign::{ForeignAuthority, ForeignVerifier, webpki};
use crate::pki::identity::{self, TrustDomain};
use crate::pki::revocation::{PeerCertificate, RevocationList};

/// The CAs from which the aggregator accepts client certificates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientAuthorities {
    /// The federation's CA certificates as PEM. There are two during a CA rotation.
    pub own_pem: String,
    /// The agencies' own CAs. An entry that cannot be loaded is skipped, which affects only that entry's agency.
    pub foreign: Vec<ForeignAuthority>,
}

impl From<&str> for ClientAuthorities {
    fn from(own_pem: &str) -> Self {
        Self { own_pem: own_pem.to_owned(), foreign: Vec::new() }
    }
}

/// The client certificate verifier. It admits clients without a certificate, whose calls [`crate::access`] restricts.
#[derive(Debug)]
pub(crate) struct MemberVerifier {
    federation_verifier: Arc<dyn ClientCertVerifier>,
    agency_verifiers: Vec<ForeignVerifier>,
    /// The subject names of all accepted CAs, which TLS sends to help a client choose its certificate.
    hints: Vec<DistinguishedName>,
    trust_domain: TrustDomain,
    revocations: RevocationList,
}

impl MemberVerifier {
    pub(crate) fn new(
        clients: &ClientAuthorities,
        trust_domain: TrustDomain,
        revocations: RevocationList,
    ) -> Result<Self, CredentialsError> {
        let federation_verifier = webpki(authorities(&clients.own_pem)?, Vec::new());
        let federation_verifier = federation_verifier.map_err(CredentialsError::Mismatch)?;
        let foreign: Vec<ForeignVerifier> =
            clients.foreign.iter().filter_map(ForeignVerifier::new).collect();
        let mut hints = federation_verifier.root_hint_subjects().to_vec();
        hints.extend(foreign.iter().flat_map(|f| f.hints().iter().cloned()));
        Ok(Self {
            federation_verifier,
            agency_verifiers: foreign,
            hints,
            trust_domain,
            revocations,
        })
    }

    /// Verifies a chain and identifies its member, without consulting the aggregator's revocations.
    pub(crate) fn identify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(Member, PeerCertificate), Error> {
        let unreadable = |_| Error::InvalidCertificate(CertificateError::BadEncoding);
        // Each error maps to a TLS alert, from which the node learns the cause.
        let reject_identity = |error: identity::IdentityError| {
            tracing::warn!(%error, "refused a certificate from a trusted CA because its identity is invalid");
            Error::from(CertificateError::ApplicationVerificationFailure)
        };
        let mut problem =
            match self.federation_verifier.verify_client_cert(leaf, intermediates, now) {
                Ok(_) => {
                    let member = identity::member_from_certificate(leaf, &self.trust_domain)
                        .map_err(reject_identity)?;
                    return Ok((member, PeerCertificate::read(leaf, false).map_err(unreadable)?));
                }
                Err(error) if is_unknown_issuer(&error) => error,
                Err(error) => return Err(error),
            };
        // Agencies may share a CA, so the name in the certificate identifies the agency.
        let mut name_mismatch = None;
        for foreign in &self.agency_verifiers {
            match (foreign.verify(leaf, intermediates, now), foreign.name.check(leaf)) {
                (Ok(()), Ok(())) => {
                    let member = Member::Agency(foreign.agency.clone());
                    return Ok((member, PeerCertificate::read(leaf, true).map_err(unreadable)?));
                }
                (Err(error), _) if is_unknown_issuer(&error) => {}
                // The certificate has this agency's name and CA, but fails verification. Stop here, so that the
                // verifier of another agency with the same CA but no revocation list cannot accept the certificate.
                (Err(error), Ok(())) => {
                    let (agency, reason) = (&foreign.agency, foreign.reason(&error));
                    tracing::warn!(%agency, %reason, "refused a certificate from the agency's own CA");
                    return Err(error);
                }
                (Ok(()), Err(error)) => name_mismatch = Some(error),
                (Err(error), Err(_)) => problem = error,
            }
        }
        Err(name_mismatch.map_or(problem, reject_identity))
    }
}

/// Returns whether the error means only that this CA did not issue the chain.
fn is_unknown_issuer(error: &Error) -> bool {
    matches!(
        error,
        Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature)
    )
}

impl ClientCertVerifier for MemberVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let (member, certificate) = self.identify(end_entity, intermediates, now)?;
        if let Some(reason) = self.revocations.handshake_refusal(&member, &certificate) {
            tracing::warn!(%member, serial = %certificate.serial, "refused: {member} {reason}");
            return Err(CertificateError::Revoked.into());
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.federation_verifier.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.federation_verifier.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.federation_verifier.supported_verify_schemes()
    }
}
