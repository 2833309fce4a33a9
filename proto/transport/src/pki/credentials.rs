//! TLS credentials: a private key, its certificate chain and, for a node, the trusted CAs. They are held as PEM in
//! memory and as files in a data directory.
//!
//! [`crate::pki::tls`] builds TLS configurations from them.

use std::fmt;
use std::path::Path;
use std::time::SystemTime;

use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tributary_files::{Entry, FileError};
use tributary_wire::Member;
use zeroize::Zeroizing;

use crate::pki::certificate::{self, CertificateFault, Fingerprint};
use crate::pki::identity::{self, IdentityError, TrustDomain};
use crate::pki::revocation::{BACKDATE, PeerCertificate};

const CA_FILE: &str = "ca.pem";
const CHAIN_FILE: &str = "chain.pem";
const KEY_FILE: &str = "key.pem";
/// The name under which `tributary_files` saves the credential files atomically, and recovers an interrupted save.
const ATOMIC_SAVE_GROUP: &str = "credentials";

/// A node's credentials. Files: `key.pem` (mode 0600), `chain.pem`, `ca.pem`.
pub struct NodeCredentials {
    /// The trusted CA certificates, one of which must have issued the aggregator's certificate.
    pub ca_pem: String,
    /// The node's certificate chain, leaf first.
    pub chain_pem: String,
    /// The private key, PKCS#8: a secret.
    pub key_pem: Zeroizing<String>,
}

/// The aggregator's credentials. Files: `key.pem` (mode 0600), `chain.pem`.
pub struct ServerCredentials {
    /// The aggregator's certificate chain, with the leaf first and the CA's certificate last.
    pub chain_pem: String,
    /// The private key, PKCS#8: a secret.
    pub key_pem: Zeroizing<String>,
}

/// Credentials that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CredentialsError {
    /// A file cannot be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// A certificate file contains no certificate.
    #[error("{file}: {fault}")]
    Certificate {
        /// The file name.
        file: &'static str,
        /// The parse error.
        fault: CertificateFault,
    },
    /// The key file holds no private key.
    #[error("{KEY_FILE} holds no readable private key")]
    Key,
    /// The private key does not match the certificate, or the TLS library rejects the credentials.
    #[error("{KEY_FILE} and {CHAIN_FILE} cannot be used together: {0}")]
    Mismatch(String),
    /// The certificate has no valid identity.
    #[error("{CHAIN_FILE}: {0}")]
    Identity(#[from] IdentityError),
}

impl NodeCredentials {
    /// Reads the files of a data folder, after finishing a save that a crash interrupted.
    ///
    /// # Errors
    /// [`CredentialsError::File`], also for a key file that others may read.
    pub fn load(folder: &Path) -> Result<Self, CredentialsError> {
        tributary_files::recover(folder, ATOMIC_SAVE_GROUP, &[KEY_FILE, CHAIN_FILE, CA_FILE])?;
        Ok(Self {
            key_pem: tributary_files::read_secret(&folder.join(KEY_FILE))?,
            chain_pem: tributary_files::read_text(&folder.join(CHAIN_FILE))?,
            ca_pem: tributary_files::read_text(&folder.join(CA_FILE))?,
        })
    }

    /// Writes the credential files atomically: after a crash, `load` reads either all old files or all new ones.
    ///
    /// # Errors
    /// [`CredentialsError::File`].
    pub fn save(&self, folder: &Path) -> Result<(), CredentialsError> {
        let entries = [
            Entry { name: KEY_FILE, content: self.key_pem.as_bytes(), secret: true },
            Entry { name: CHAIN_FILE, content: self.chain_pem.as_bytes(), secret: false },
            Entry { name: CA_FILE, content: self.ca_pem.as_bytes(), secret: false },
        ];
        Ok(tributary_files::save_group(folder, ATOMIC_SAVE_GROUP, &entries)?)
    }

    /// The member that the certificate names.
    ///
    /// # Errors
    /// [`CredentialsError::Certificate`] or [`CredentialsError::Identity`].
    pub fn member(&self, trust_domain: &TrustDomain) -> Result<Member, CredentialsError> {
        Ok(identity::member_from_certificate(&leaf(&self.chain_pem)?, trust_domain)?)
    }

    /// Returns the serial number, key fingerprint and validity period of the certificate.
    ///
    /// # Errors
    /// [`CredentialsError::Certificate`].
    pub fn certificate(&self) -> Result<PeerCertificate, CredentialsError> {
        PeerCertificate::read(&leaf(&self.chain_pem)?, false).map_err(chain_file_error)
    }

    /// Fingerprints of the authorities that are trusted.
    ///
    /// # Errors
    /// [`CredentialsError::Certificate`].
    pub fn authorities(&self) -> Result<Vec<Fingerprint>, CredentialsError> {
        authority_fingerprints(&self.ca_pem)
    }

    /// Returns the certificate's expiry time.
    ///
    /// # Errors
    /// [`CredentialsError::Certificate`].
    pub fn not_after(&self) -> Result<SystemTime, CredentialsError> {
        not_after(&self.chain_pem)
    }

    /// When to renew the certificate: see [`renewal_time`].
    ///
    /// # Errors
    /// [`CredentialsError::Certificate`].
    pub fn renewal_due(&self) -> Result<SystemTime, CredentialsError> {
        renewal_due(&self.chain_pem)
    }
}

impl ServerCredentials {
    /// Reads the files of a folder, after finishing a save that a crash interrupted.
    ///
    /// # Errors
    /// [`CredentialsError::File`], also for a key file that others may read.
    pub fn load(folder: &Path) -> Result<Self, CredentialsError> {
        tributary_files::recover(folder, ATOMIC_SAVE_GROUP, &[KEY_FILE, CHAIN_FILE])?;
        Ok(Self {
            key_pem: tributary_files::read_secret(&folder.join(KEY_FILE))?,
            chain_pem: tributary_files::read_text(&folder.join(CHAIN_FILE))?,
        })
    }

    /// Writes the credential files atomically: after a crash, `load` reads either all old files or all new ones.
    ///
    /// # Errors
    /// [`CredentialsError::File`].
    pub fn save(&self, folder: &Path) -> Result<(), CredentialsError> {
        let entries = [
            Entry { name: KEY_FILE, content: self.key_pem.as_bytes(), secret: true },
            Entry { name: CHAIN_FILE, content: self.chain_pem.as_bytes(), secret: false },
        ];
        Ok(tributary_files::save_group(folder, ATOMIC_SAVE_GROUP, &entries)?)
    }

    /// Returns the certificate's expiry time.
    ///
    /// # Errors
    /// [`CredentialsError::Certificate`].
    pub fn not_after(&self) -> Result<SystemTime, CredentialsError> {
        not_after(&self.chain_pem)
    }

    /// When to renew the certificate: see [`renewal_time`].
    ///
    /// # Errors
    /// [`CredentialsError::Certificate`].
    pub fn renewal_due(&self) -> Result<SystemTime, CredentialsError> {
        renewal_due(&self.chain_pem)
    }
}

impl fmt::Debug for NodeCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeCredentials(<redacted>)")
    }
}

impl fmt::Debug for ServerCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ServerCredentials(<redacted>)")
    }
}

/// The certificates of `chain.pem`.
pub(crate) fn chain(pem: &str) -> Result<Vec<CertificateDer<'static>>, CredentialsError> {
    certificate::from_pem(pem)
        .map_err(|fault| CredentialsError::Certificate { file: CHAIN_FILE, fault })
}

/// The certificates of `ca.pem`.
pub(crate) fn authorities(pem: &str) -> Result<Vec<CertificateDer<'static>>, CredentialsError> {
    certificate::from_pem(pem)
        .map_err(|fault| CredentialsError::Certificate { file: CA_FILE, fault })
}

/// The key of `key.pem`.
///
/// # Errors
/// If the PEM text contains no private key.
pub fn private_key(pem: &str) -> Result<PrivateKeyDer<'static>, CredentialsError> {
    PrivateKeyDer::from_pem_slice(pem.as_bytes()).map_err(|_| CredentialsError::Key)
}

pub(crate) fn leaf(chain_pem: &str) -> Result<CertificateDer<'static>, CredentialsError> {
    certificate::leaf_from_pem(chain_pem).map_err(chain_file_error)
}

pub(crate) fn not_after(chain_pem: &str) -> Result<SystemTime, CredentialsError> {
    Ok(certificate::validity(&leaf(chain_pem)?).map_err(chain_file_error)?.not_after)
}

fn renewal_due(chain_pem: &str) -> Result<SystemTime, CredentialsError> {
    renewal_time(&leaf(chain_pem)?).map_err(chain_file_error)
}

/// Returns when a certificate from the built-in CA should be renewed: after two thirds of its lifetime, minus a jitter
/// of up to one twelfth of the lifetime. The jitter spreads the members' renewals, and is derived from the certificate
/// so that the same certificate always gives the same renewal time.
///
/// # Errors
/// [`CertificateFault::Der`].
pub fn renewal_time(der: &[u8]) -> Result<SystemTime, CertificateFault> {
    let validity = certificate::validity(der)?;
    let issued = validity.not_before.checked_add(BACKDATE).unwrap_or(validity.not_before);
    let lifetime = validity.not_after.duration_since(issued).unwrap_or_default();
    let jitter = f64::from(Fingerprint::from_der(der).0[0]) / 256.0 / 12.0;
    Ok(issued + lifetime.mul_f64(2.0 / 3.0 - jitter))
}

/// Fingerprints of the authorities in a PEM text.
///
/// # Errors
/// [`CredentialsError::Certificate`].
pub fn authority_fingerprints(ca_pem: &str) -> Result<Vec<Fingerprint>, CredentialsError> {
    Ok(authorities(ca_pem)?.iter().map(|der| Fingerprint::from_der(der)).collect())
}

fn chain_file_error(fault: CertificateFault) -> CredentialsError {
    CredentialsError::Certificate { file: CHAIN_FILE, fault }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::pki::ca::CertificateAuthority;
    use crate::pki::request::CertificateRequest;

    fn credentials() -> NodeCredentials {
        NodeCredentials {
            ca_pem: "ca".into(),
            chain_pem: "chain".into(),
            key_pem: Zeroizing::new("very secret".into()),
        }
    }

    #[test]
    fn saved_credentials_load_again() {
        let folder = tempfile::tempdir().unwrap();
        credentials().save(folder.path()).unwrap();
        let loaded = NodeCredentials::load(folder.path()).unwrap();
        assert_eq!(loaded.ca_pem, "ca");
        assert_eq!(loaded.chain_pem, "chain");
        assert_eq!(loaded.key_pem.as_str(), "very secret");
        assert!(!format!("{loaded:?}").contains("secret"));
    }

    #[cfg(unix)]
    #[test]
    fn key_file_readable_by_other_users_is_refused() {
        use std::os::unix::fs::PermissionsExt;
        let folder = tempfile::tempdir().unwrap();
        credentials().save(folder.path()).unwrap();
        let key = folder.path().join(KEY_FILE);
        std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o644)).unwrap();
        assert_eq!(
            NodeCredentials::load(folder.path()).unwrap_err(),
            CredentialsError::File(FileError::Exposed { path: key, mode: 0o644 })
        );
    }

    #[test]
    fn invalid_pem_error_names_the_file() {
        let error = credentials().not_after().unwrap_err();
        assert_eq!(error.to_string(), "chain.pem: no readable certificate in the PEM text");
        assert_eq!(private_key("x").unwrap_err(), CredentialsError::Key);
    }

    #[test]
    fn renewal_time_is_near_two_thirds_of_the_lifetime_and_fixed_per_certificate() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_900_000_000);
        let day = Duration::from_secs(86_400);
        let domain = TrustDomain::default();
        let (ca, _) = CertificateAuthority::create("t", domain, now, day * 100).unwrap();
        let mut renewal_times = std::collections::BTreeSet::new();
        for _ in 0..20 {
            let request = CertificateRequest::generate().unwrap().request_der;
            let north = "north".parse().unwrap();
            let pem = ca.issue_member(&request, &north, day * 30, now).unwrap();
            let der = certificate::leaf_from_pem(&pem).unwrap();
            let renew_at = renewal_time(&der).unwrap();
            assert_eq!(renewal_time(&der).unwrap(), renew_at);
            let age_at_renewal = renew_at.duration_since(now).unwrap();
            // Two thirds of 30 days are 20 days, and the jitter subtracts up to 2.5 days.
            assert!((day * 35 / 2..=day * 20).contains(&age_at_renewal), "{age_at_renewal:?}");
            renewal_times.insert(renew_at);
        }
        assert!(renewal_times.len() > 10, "jitter should spread the renewal times");
    }
}
