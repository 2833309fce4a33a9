//! The web server's TLS certificate, issued by an authority that browsers trust. It is reloaded when its files change,
//! because renewal does not notify the daemon.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use tributary_transport::pki::credentials::private_key;
use tributary_transport::pki::tls;
use zeroize::Zeroizing;

use crate::https::read_certificates;

/// Minimum interval between checks for changed files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// TLS settings of a listener for web pages.
pub type Tls = Arc<ServerConfig>;

/// Builds a configuration for TLS 1.3 and, for older browsers, 1.2 from PEM files with the certificate chain (leaf
/// first) and the key.
///
/// # Errors
/// If either file is unreadable or invalid.
pub fn load_tls_config(certificate: &Path, key: &Path) -> Result<Tls, String> {
    let resolver = ReloadingCertificate::load(certificate.to_owned(), key.to_owned())?;
    let builder = ServerConfig::builder_with_provider(tls::provider())
        .with_protocol_versions(&[&TLS13, &TLS12])
        .map_err(|error| error.to_string())?;
    let mut config = builder.with_no_client_auth().with_cert_resolver(Arc::new(resolver));
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

/// The current certificate and the files from which it is loaded.
struct ReloadingCertificate {
    certificate: PathBuf,
    key: PathBuf,
    newest: Mutex<LoadedCertificate>,
}

struct LoadedCertificate {
    pair: Arc<CertifiedKey>,
    modified_at: ModificationTimes,
    checked_at: Instant,
}

/// Modification times of the certificate file and the key file.
type ModificationTimes = [Option<SystemTime>; 2];

impl ReloadingCertificate {
    fn load(certificate: PathBuf, key: PathBuf) -> Result<Self, String> {
        let modified_at = modification_times(&certificate, &key);
        let pair = Arc::new(load_pair(&certificate, &key)?);
        let newest =
            Mutex::new(LoadedCertificate { pair, modified_at, checked_at: Instant::now() });
        Ok(Self { certificate, key, newest })
    }

    /// Returns the certificate and key that were last loaded successfully. The old pair stays in use while the files
    /// are being replaced.
    fn newest(&self, now: Instant) -> Arc<CertifiedKey> {
        let mut newest = self.newest.lock().unwrap_or_else(PoisonError::into_inner);
        if now.saturating_duration_since(newest.checked_at) < RELOAD_INTERVAL {
            return newest.pair.clone();
        }
        newest.checked_at = now;
        let modified_at = modification_times(&self.certificate, &self.key);
        if modified_at != newest.modified_at {
            match load_pair(&self.certificate, &self.key) {
                Ok(pair) => {
                    tracing::info!("the web server loaded a new TLS certificate");
                    (newest.pair, newest.modified_at) = (Arc::new(pair), modified_at);
                }
                Err(problem) => {
                    tracing::warn!(
                        problem,
                        "cannot reload the web server's TLS certificate; the previous one stays in use"
                    );
                }
            }
        }
        newest.pair.clone()
    }
}

impl ResolvesServerCert for ReloadingCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.newest(Instant::now()))
    }
}

impl fmt::Debug for ReloadingCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ReloadingCertificate({})", self.certificate.display())
    }
}

fn modification_times(certificate: &Path, key: &Path) -> ModificationTimes {
    [certificate, key]
        .map(|path| std::fs::metadata(path).and_then(|metadata| metadata.modified()).ok())
}

/// Loads the certificate chain and its private key, and checks that they match.
fn load_pair(certificate: &Path, key: &Path) -> Result<CertifiedKey, String> {
    let chain = read_certificates(certificate)?;
    // Do not check the key's permissions: the renewal tool sets them, and often allows a group to read it.
    let pem = Zeroizing::new(tributary_files::read_text(key).map_err(|error| error.to_string())?);
    let private = private_key(&pem)
        .map_err(|_| format!("{}: no readable private key in the PEM text", key.display()))?;
    let pair = CertifiedKey::from_der(chain, private, &tls::provider());
    pair.map_err(|error| {
        let (certificate, key) = (certificate.display(), key.display());
        format!("{certificate} and {key} cannot be used together: {error}")
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Writes a self-signed certificate and its key, with `modified_at` (in Unix seconds) as their modification time.
    /// Returns the certificate's path and the key's path.
    pub(in crate::web) fn write(folder: &Path, modified_at: u64) -> (PathBuf, PathBuf) {
        let self_signed = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let paths = (folder.join("portal.pem"), folder.join("portal.key"));
        write_with_mtime(&paths.0, &self_signed.cert.pem(), modified_at);
        write_with_mtime(&paths.1, &self_signed.signing_key.serialize_pem(), modified_at);
        paths
    }

    fn write_with_mtime(path: &Path, text: &str, modified_at: u64) {
        std::fs::write(path, text).unwrap();
        let file = std::fs::File::options().write(true).open(path).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(modified_at)).unwrap();
    }

    #[test]
    fn complete_certificate_is_reloaded_and_partial_one_is_ignored() {
        let folder = tempfile::tempdir().unwrap();
        let (certificate, key) = write(folder.path(), 1);
        let resolver = ReloadingCertificate::load(certificate.clone(), key).unwrap();
        let now = Instant::now();
        let first = resolver.newest(now);
        write_with_mtime(&certificate, "half", 2);
        assert!(
            Arc::ptr_eq(&first, &resolver.newest(now)),
            "the files are not checked before the reload interval"
        );
        assert!(
            Arc::ptr_eq(&first, &resolver.newest(now + RELOAD_INTERVAL)),
            "the previous certificate stays in use"
        );
        write(folder.path(), 3);
        let second = resolver.newest(now + 2 * RELOAD_INTERVAL);
        assert_ne!(first.cert, second.cert);
        assert!(Arc::ptr_eq(&second, &resolver.newest(now + 3 * RELOAD_INTERVAL)));
    }

    #[test]
    fn error_names_the_unusable_certificate_or_key() {
        let folder = tempfile::tempdir().unwrap();
        let (certificate, key) = write(folder.path(), 1);
        load_tls_config(&certificate, &key).unwrap();
        let missing = folder.path().join("none.pem");
        assert!(load_tls_config(&missing, &key).unwrap_err().contains("none.pem"));
        assert!(
            load_tls_config(&certificate, &certificate)
                .unwrap_err()
                .contains("no readable private")
        );
        let other = tempfile::tempdir().unwrap();
        let (_, mismatched_key) = write(other.path(), 1);
        assert!(
            load_tls_config(&certificate, &mismatched_key)
                .unwrap_err()
                .contains("cannot be used together")
        );
    }
}
