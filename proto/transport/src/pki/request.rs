//! A node's certificate request: a fresh private key that never leaves the agency, and a signed PKCS#10 request that
//! proves possession of that key.

use std::fmt;

use rcgen::{CertificateParams, DistinguishedName, KeyPair, PKCS_ECDSA_P256_SHA256};
use zeroize::Zeroizing;

use crate::pki::ca::CaError;

/// A new ECDSA P-256 key with its PKCS#10 request. The request has no subject name, because the aggregator takes the
/// member's name from the enrolment token.
pub struct CertificateRequest {
    /// The private key, PKCS#8 PEM: a secret.
    pub key_pem: Zeroizing<String>,
    /// The request, DER.
    pub request_der: Vec<u8>,
    /// The public key, DER SubjectPublicKeyInfo; the issued certificate must contain exactly this key.
    pub public_key_der: Vec<u8>,
}

impl CertificateRequest {
    /// Generates a key and signs the request with it.
    ///
    /// # Errors
    /// [`CaError::Generator`] if the cryptographic library fails.
    pub fn generate() -> Result<Self, CaError> {
        let to_ca_error = |e: rcgen::Error| CaError::Generator(e.to_string());
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(to_ca_error)?;
        let key = Zeroizing::new(key);
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        let request = params.serialize_request(&*key).map_err(to_ca_error)?;
        Ok(Self {
            key_pem: Zeroizing::new(key.serialize_pem()),
            request_der: request.der().to_vec(),
            public_key_der: rcgen::PublicKeyData::subject_public_key_info(&*key),
        })
    }
}

impl fmt::Debug for CertificateRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CertificateRequest({} bytes, key <redacted>)", self.request_der.len())
    }
}
