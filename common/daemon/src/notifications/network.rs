//! Helpers for notification targets on the network: server addresses, TLS trust and secret files.
//!
//! Certificate and secret files are read again for each delivery, because they may be replaced while the daemon runs.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use rustls_pki_types::CertificateDer;
use url::Url;
use zeroize::Zeroizing;

use crate::https::read_certificates;
use crate::machine::is_loopback_host;

/// Time limit for one step of a network exchange, or for a whole run of a program that is a notification target.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

/// A server's host and port.
#[derive(Debug, Clone)]
pub(super) struct Server {
    /// A host name or an IP address. An IPv6 address has no brackets.
    pub(super) host: String,
    pub(super) port: u16,
}

impl Server {
    /// Parses `scheme://host:port`, in which the port is optional.
    pub(super) fn parse(text: &str, default_port: u16) -> Result<Self, String> {
        let url = parse_url(text)?;
        if !matches!(url.path(), "" | "/") || url.query().is_some() {
            return Err("the URL must end after the host and port".into());
        }
        Self::from_url(&url, default_port)
    }

    pub(super) fn from_url(url: &Url, default_port: u16) -> Result<Self, String> {
        let host = url.host_str().filter(|host| !host.is_empty()).ok_or("the URL has no host")?;
        let host = host.trim_matches(['[', ']']).to_owned();
        Ok(Self { host, port: url.port().unwrap_or(default_port) })
    }

    /// Whether the server is on a loopback address, where traffic cannot be intercepted.
    pub(super) fn is_loopback(&self) -> bool {
        is_loopback_host(&self.host)
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} port {}", self.host, self.port)
    }
}

/// Parses a URL and rejects embedded credentials. Errors omit the URL, because its path may be secret.
pub(super) fn parse_url(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).map_err(|error| format!("invalid URL: {error}"))?;
    if !url.username().is_empty() || url.password().is_some() {
        return Err(
            "the URL must not contain a user or password: secrets are read from files".into()
        );
    }
    Ok(url)
}

/// Loads the certificate authorities in `ca`, or the system's by default.
pub(super) fn load_authorities(ca: Option<&Path>) -> Result<Vec<CertificateDer<'static>>, String> {
    match ca {
        Some(ca) => read_certificates(ca),
        None => Some(rustls_native_certs::load_native_certs().certs)
            .filter(|all| !all.is_empty())
            .ok_or_else(|| {
                "the system's trust store is empty: set `ca` to the server's CA certificate".into()
            }),
    }
}

/// Reads a secret file that must contain exactly one line.
pub(super) fn read_secret_line(file: &Path) -> Result<Zeroizing<String>, String> {
    let text = tributary_files::read_secret(file).map_err(|error| error.to_string())?;
    let line = text.trim_end_matches(['\r', '\n']);
    if line.is_empty() || line.contains(char::is_control) {
        return Err(format!("{} must hold one line", file.display()));
    }
    Ok(Zeroizing::new(line.to_owned()))
}
