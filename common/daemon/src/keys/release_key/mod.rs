//! The ECDSA P-384 key that signs released models.
//!
//! It is separate from the Ed25519 protocol key, because model signature verifiers do not accept Ed25519. This module
//! is independent of the signed content and uses no certificates.

use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use aws_lc_rs::encoding::{AsDer as _, PublicKeyX509Der};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P384_SHA384_ASN1_SIGNING, EcdsaKeyPair, KeyPair as _};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls_pki_types::PrivatePkcs8KeyDer;
use rustls_pki_types::pem::PemObject as _;
use zeroize::Zeroizing;

/// Number of characters per line in PEM (RFC 7468).
const PEM_LINE_LENGTH: usize = 64;

/// The key that signs released models cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the key that signs released models: {}: {problem}", path.display())]
pub struct ReleaseKeyError {
    /// The key file.
    pub path: PathBuf,
    /// A description of the problem.
    pub problem: String,
}

/// A key that signs releases.
pub struct ReleaseKey {
    pair: EcdsaKeyPair,
    public_pem: String,
}

impl ReleaseKey {
    /// Loads the key (PKCS#8, PEM). If the file is missing, generates a key and saves it with owner-only permissions.
    ///
    /// # Errors
    /// If the file cannot be read or created, is invalid, or is readable by other users.
    pub fn load_or_create(path: &Path) -> Result<Self, ReleaseKeyError> {
        let refuse = |problem: String| ReleaseKeyError { path: path.to_owned(), problem };
        if !path.exists() {
            create(path).map_err(refuse)?;
        }
        let pem = tributary_files::read_secret(path).map_err(|error| refuse(error.to_string()))?;
        let pair = parse_key_pair(&pem).ok_or_else(|| {
            refuse(
                "the file holds no ECDSA P-384 key: restore the file, or move it away so that a new key is generated"
                    .into(),
            )
        })?;
        let public: Result<PublicKeyX509Der<'_>, _> = pair.public_key().as_der();
        let public = public.map_err(|_| refuse("its public key cannot be encoded".into()))?;
        let public_pem = encode_pem("PUBLIC KEY", public.as_ref()).to_string();
        Ok(Self { pair, public_pem })
    }

    /// Whether `pem` contains a valid release key.
    #[must_use]
    pub fn is_valid_pem(pem: &str) -> bool {
        parse_key_pair(pem).is_some()
    }

    /// Signs a message: ECDSA P-384 with SHA-384, ASN.1 DER.
    ///
    /// # Errors
    /// If the cryptographic library fails.
    pub fn sign(&self, message: &[u8]) -> Result<Vec<u8>, String> {
        let signature = self.pair.sign(&SystemRandom::new(), message);
        let signature = signature.map_err(|_| "the cryptographic library cannot sign")?;
        Ok(signature.as_ref().to_vec())
    }

    /// Returns the public key as PEM, formatted as OpenSSL writes it.
    #[must_use]
    pub fn public_pem(&self) -> String {
        self.public_pem.clone()
    }
}

fn parse_key_pair(pem: &str) -> Option<EcdsaKeyPair> {
    let der = Zeroizing::new(PrivatePkcs8KeyDer::from_pem_slice(pem.as_bytes()).ok()?);
    EcdsaKeyPair::from_pkcs8(&ECDSA_P384_SHA384_ASN1_SIGNING, der.secret_pkcs8_der()).ok()
}

impl fmt::Debug for ReleaseKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReleaseKey(<redacted>)")
    }
}

/// Generates and saves a key. If another process saves one first, that key is kept.
fn create(path: &Path) -> Result<(), String> {
    let generated = EcdsaKeyPair::generate(&ECDSA_P384_SHA384_ASN1_SIGNING);
    let document = generated.and_then(|key| key.to_pkcs8v1());
    let document = document.map_err(|_| "the cryptographic library cannot generate a key")?;
    let pem = encode_pem("PRIVATE KEY", document.as_ref());
    let temporary = tributary_files::with_suffix(path, &format!(".{}", std::process::id()));
    tributary_files::save(&temporary, pem.as_bytes(), true).map_err(|error| error.to_string())?;
    // Unlike a rename, a hard link fails if the key file already exists.
    let linked = std::fs::hard_link(&temporary, path);
    let removed = std::fs::remove_file(&temporary);
    match linked {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error.to_string()),
        _ => removed.map_err(|error| format!("{}: {error}", temporary.display())),
    }
}

/// Encodes PEM with 64-character lines. The buffer is preallocated, because reallocation would leave copies of a secret
/// in memory.
fn encode_pem(label: &str, der: &[u8]) -> Zeroizing<String> {
    let text = Zeroizing::new(STANDARD.encode(der));
    let mut out =
        // The 80 extra bytes hold the BEGIN and END lines.
        Zeroizing::new(String::with_capacity(text.len() + text.len() / PEM_LINE_LENGTH + 80));
    out.push_str(&format!("-----BEGIN {label}-----\n"));
    let mut rest = text.as_str();
    while !rest.is_empty() {
        // Base64 is ASCII, so splitting at any byte offset is safe.
        let (line, more) = rest.split_at(PEM_LINE_LENGTH.min(rest.len()));
        out.push_str(line);
        out.push('\n');
        rest = more;
    }
    out.push_str(&format!("-----END {label}-----\n"));
    out
}

#[cfg(test)]
mod tests {
    use rustls_pki_types::SubjectPublicKeyInfoDer;
    use tributary_model_files::provenance::verify_release;

    use super::*;

    /// A public key, and its signature of the message `tributary`, made with `openssl dgst -sha384 -sign`.
    const PUBLIC: &str = include_str!("openssl.pem");
    const SIGNATURE: &[u8] = include_bytes!("openssl.sig");

    #[test]
    fn the_key_is_made_once_and_signs() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("release-key.pem");
        let key = ReleaseKey::load_or_create(&path).unwrap();
        let again = ReleaseKey::load_or_create(&path).unwrap();
        assert_eq!(key.public_pem(), again.public_pem());
        assert_eq!(
            std::fs::read_dir(folder.path()).unwrap().count(),
            1,
            "no temporary file remains"
        );
        let signature = key.sign(b"message").unwrap();
        assert_eq!(verify_release(&again.public_pem(), b"message", &signature), Ok(()));
        let other = ReleaseKey::load_or_create(&folder.path().join("other")).unwrap();
        assert!(verify_release(&key.public_pem(), b"massage", &signature).is_err());
        assert!(verify_release(&other.public_pem(), b"message", &signature).is_err());
        assert!(verify_release("no key", b"message", &signature).is_err());
        assert!(verify_release(&key.public_pem(), b"message", b"").is_err());
        assert!(!format!("{key:?}").contains("PRIVATE"));
    }

    #[test]
    fn openssl_signature_verifies_and_pem_encoding_matches() {
        assert_eq!(verify_release(PUBLIC, b"tributary", SIGNATURE), Ok(()));
        let der = SubjectPublicKeyInfoDer::from_pem_slice(PUBLIC.as_bytes()).unwrap();
        assert_eq!(*encode_pem("PUBLIC KEY", der.as_ref()), PUBLIC);
    }

    #[cfg(unix)]
    #[test]
    fn exposed_key_file_and_wrong_key_type_are_refused() {
        use std::os::unix::fs::PermissionsExt as _;
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("release-key.pem");
        ReleaseKey::load_or_create(&path).unwrap();
        let mode = std::fs::Permissions::from_mode;
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        std::fs::set_permissions(&path, mode(0o644)).unwrap();
        let error = ReleaseKey::load_or_create(&path).unwrap_err().to_string();
        assert!(error.contains("release-key.pem") && error.contains("chmod 600"), "{error}");
        let p256_key = rcgen::KeyPair::generate().unwrap().serialize_pem();
        std::fs::write(&path, p256_key).unwrap();
        std::fs::set_permissions(&path, mode(0o600)).unwrap();
        let error = ReleaseKey::load_or_create(&path).unwrap_err().to_string();
        assert!(error.contains("no ECDSA P-384 key"), "{error}");
    }
}
