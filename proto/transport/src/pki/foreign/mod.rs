//! Verification of client certificates under an agency's own ("foreign") CA.
//!
//! A defect in that CA's certificate or revocation list locks out only that agency. This module does no IO.

use std::sync::Arc;
use std::time::SystemTime;

use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError, DistinguishedName, Error};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use tributary_wire::AgencyName;

use crate::pki::certificate::{self, CertificateFault};
use crate::pki::identity::ForeignName;
use crate::pki::tls;
use crate::pki::verify::root_store;

/// An agency's own CA, and the name that it gives the agency's node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForeignAuthority {
    /// The only agency that this entry authenticates. Other agencies may use the same CA.
    pub agency: AgencyName,
    /// The CA certificate as PEM, or several during a rotation.
    pub ca_pem: String,
    /// The subject alternative name (a URI or DNS name) that the node's certificate must contain.
    pub name: ForeignName,
    /// The CA's revocation lists as PEM, if any. An unusable or expired list rejects all of the agency's certificates.
    pub crl_pem: Option<String>,
}

/// The reason why all certificates from an agency's own CA are rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ForeignFault {
    /// The CA file contains no readable certificate.
    #[error("invalid CA certificate: {0}")]
    Authority(#[from] CertificateFault),
    /// TLS cannot use the CA certificate, or cannot combine it with the revocation lists.
    #[error("the CA certificate and its revocation list cannot be used: {0}")]
    Unusable(String),
    /// The file contains no readable revocation list.
    #[error("the revocation list cannot be read; it must be PEM (BEGIN X509 CRL)")]
    List,
    /// The revocation list is of version 1, which has no extensions and therefore no CRL number.
    #[error(
        "the revocation list is of version 1 and must be of version 2; `openssl ca -gencrl` writes \
         version 2 if the OpenSSL configuration sets `crl_extensions`"
    )]
    Version,
    /// A revocation list expired at the given time.
    #[error("the revocation list expired at {0}; a new one is needed")]
    Expired(String),
}

impl ForeignAuthority {
    /// Checks that this agency's certificates can currently be accepted. Returns the earliest expiry of its revocation
    /// lists, if it has any.
    ///
    /// # Errors
    /// [`ForeignFault`] if the agency's certificates cannot be accepted.
    pub fn check(&self, now: SystemTime) -> Result<Option<SystemTime>, ForeignFault> {
        let (lists, expiry) = self.parse_revocation_lists()?;
        self.verifier(lists)?;
        match expiry {
            Some(expiry) if expiry <= now => Err(ForeignFault::Expired(certificate::utc(expiry))),
            expiry => Ok(expiry),
        }
    }

    /// Parses the revocation lists and returns them with their earliest expiry.
    fn parse_revocation_lists(
        &self,
    ) -> Result<(RevocationLists, Option<SystemTime>), ForeignFault> {
        let Some(pem) = &self.crl_pem else { return Ok((Vec::new(), None)) };
        let lists: RevocationLists = CertificateRevocationListDer::pem_slice_iter(pem.as_bytes())
            .collect::<Result<_, _>>()
            .map_err(|_| ForeignFault::List)?;
        let expiries = lists.iter().map(crl_expiry).collect::<Result<Vec<_>, _>>()?;
        match expiries.into_iter().min() {
            Some(expiry) => Ok((lists, Some(expiry))),
            None => Err(ForeignFault::List),
        }
    }

    fn verifier(
        &self,
        lists: RevocationLists,
    ) -> Result<Arc<dyn ClientCertVerifier>, ForeignFault> {
        webpki(certificate::from_pem(&self.ca_pem)?, lists).map_err(ForeignFault::Unusable)
    }
}

type RevocationLists = Vec<CertificateRevocationListDer<'static>>;

/// Builds a client certificate verifier for the given CAs and revocation lists.
pub(crate) fn webpki(
    roots: Vec<CertificateDer<'static>>,
    lists: Vec<CertificateRevocationListDer<'static>>,
) -> Result<Arc<dyn ClientCertVerifier>, String> {
    let roots = root_store(roots)?;
    // `only_check_end_entity_revocation` and `enforce_revocation_expiration` have no effect without revocation lists.
    WebPkiClientVerifier::builder_with_provider(roots, tls::provider())
        .allow_unauthenticated()
        .with_crls(lists)
        .only_check_end_entity_revocation()
        .enforce_revocation_expiration()
        .build()
        .map_err(|e| e.to_string())
}

/// Returns a revocation list's `nextUpdate` time.
fn crl_expiry(list: &CertificateRevocationListDer<'_>) -> Result<SystemTime, ForeignFault> {
    let (_, list) = x509_parser::parse_x509_crl(list).map_err(|_| ForeignFault::List)?;
    if list.version().is_none() {
        return Err(ForeignFault::Version);
    }
    let expiry = list.next_update().ok_or_else(|| {
        ForeignFault::Unusable("the revocation list has no nextUpdate time".into())
    })?;
    Ok(certificate::system_time(expiry.timestamp()))
}

/// The verifier of one agency's certificates.
#[derive(Debug)]
pub(crate) struct ForeignVerifier {
    pub(crate) agency: AgencyName,
    pub(crate) name: ForeignName,
    webpki: Arc<dyn ClientCertVerifier>,
    /// The reason why revocation status cannot be determined. If it is set, every certificate is rejected.
    crl_fault: Option<ForeignFault>,
}

impl ForeignVerifier {
    /// Builds the verifier. Returns `None` if the CA certificate itself is unusable.
    pub(crate) fn new(authority: &ForeignAuthority) -> Option<Self> {
        let verifier_with_crls =
            authority.parse_revocation_lists().and_then(|(lists, _)| authority.verifier(lists));
        let (webpki, crl_fault) = match verifier_with_crls {
            Ok(webpki) => (webpki, None),
            Err(fault) => (authority.verifier(Vec::new()).ok()?, Some(fault)),
        };
        let (agency, name) = (authority.agency.clone(), authority.name.clone());
        Some(Self { agency, name, webpki, crl_fault })
    }

    /// Verifies a chain against the CA and its revocation lists. The caller checks the name.
    pub(crate) fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        self.webpki.verify_client_cert(leaf, intermediates, now)?;
        match self.crl_fault {
            None => Ok(()),
            Some(_) => Err(CertificateError::UnknownRevocationStatus.into()),
        }
    }

    /// Describes, for the aggregator's operator, why this agency's certificate chain was rejected.
    pub(crate) fn reason(&self, error: &Error) -> String {
        self.crl_fault.as_ref().map_or_else(|| error.to_string(), ToString::to_string)
    }

    /// Returns the CA's subject names, which TLS sends to help a client choose its certificate.
    pub(crate) fn hints(&self) -> &[DistinguishedName] {
        self.webpki.root_hint_subjects()
    }
}

#[cfg(test)]
mod tests;
