//! Verifies the signature of a model release. The tests are in `tributary-daemon`, with the code that signs releases.

use aws_lc_rs::signature::{ECDSA_P384_SHA384_ASN1, UnparsedPublicKey};
use rustls_pki_types::SubjectPublicKeyInfoDer;
use rustls_pki_types::pem::PemObject as _;

/// Verifies a release signature (ECDSA P-384 with SHA-384, ASN.1 DER) against a public key in PEM format.
///
/// # Errors
/// If the key is malformed or the signature is invalid.
pub fn verify_release(public_pem: &str, message: &[u8], signature: &[u8]) -> Result<(), String> {
    let key = SubjectPublicKeyInfoDer::from_pem_slice(public_pem.as_bytes());
    let key = key.map_err(|_| "the release key is not a public key in PEM format")?;
    let key = UnparsedPublicKey::new(&ECDSA_P384_SHA384_ASN1, &*key);
    let result = key.verify(message, signature);
    result.map_err(|_| "the signature does not match this key".to_owned())
}
