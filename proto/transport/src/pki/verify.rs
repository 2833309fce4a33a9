//! Verification of the aggregator's certificate. In addition to webpki's validation, the certificate must carry the
//! aggregator's identity URI, and during enrolment the root certificate must match the CA fingerprint in the enrolment
//! token. [`crate::pki::members`] verifies client certificates.

use std::sync::Arc;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::CryptoProvider;
use rustls::{
    CertificateError, DigitallySignedStruct, Error, OtherError, RootCertStore, SignatureScheme,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};

use crate::pki::certificate::Fingerprint;
use crate::pki::identity::{self, TrustDomain};

/// An error: the server did not present the CA whose fingerprint is in the enrolment token.
#[derive(Debug, thiserror::Error)]
#[error("the certificate chain does not contain the pinned CA {expected}")]
pub(crate) struct PinMismatch {
    pub(crate) expected: Fingerprint,
}

/// A client's verifier of the aggregator's certificate.
#[derive(Debug)]
pub(crate) struct AggregatorVerifier {
    pub(crate) roots: Roots,
    pub(crate) provider: Arc<CryptoProvider>,
    pub(crate) trust_domain: TrustDomain,
}

/// A client's trust anchors.
#[derive(Debug)]
pub(crate) enum Roots {
    /// After enrolment: the CAs in the client's credentials.
    Known(Arc<RootCertStore>),
    /// During enrolment: the CA whose fingerprint is in the enrolment token. The server must include that CA's
    /// certificate in its chain.
    Pinned(Fingerprint),
}

impl ServerCertVerifier for AggregatorVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let roots = match &self.roots {
            Roots::Known(roots) => roots.clone(),
            Roots::Pinned(ca) => {
                let pinned_root =
                    intermediates.iter().find(|der| Fingerprint::from_der(der) == *ca);
                let pinned_root = pinned_root
                    .ok_or_else(|| custom_certificate_error(PinMismatch { expected: *ca }))?;
                root_store(vec![pinned_root.clone().into_owned()]).map_err(Error::General)?
            }
        };
        let verified = WebPkiServerVerifier::builder_with_provider(roots, self.provider.clone())
            .build()
            .map_err(|error| Error::General(error.to_string()))?
            .verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)?;
        identity::check_aggregator(end_entity, &self.trust_domain)
            .map_err(custom_certificate_error)?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls12_signature(message, cert, dss, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        rustls::crypto::verify_tls13_signature(message, cert, dss, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

pub(crate) fn root_store(
    roots: Vec<CertificateDer<'static>>,
) -> Result<Arc<RootCertStore>, String> {
    let mut store = RootCertStore::empty();
    for root in roots {
        store.add(root).map_err(|e| e.to_string())?;
    }
    Ok(Arc::new(store))
}

fn custom_certificate_error(error: impl std::error::Error + Send + Sync + 'static) -> Error {
    CertificateError::Other(OtherError(Arc::new(error))).into()
}
