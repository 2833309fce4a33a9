//! A proxy's address. Neither errors nor `Debug` show its password.

use std::fmt;

use http::Uri;
use percent_encoding::percent_decode_str;
use zeroize::Zeroizing;

/// The default port of an `http://` proxy, as in curl (`CURLOPT_PROXYPORT`).
const DEFAULT_PORT: u16 = 1080;

/// The default port of an `https://` proxy.
const DEFAULT_TLS_PORT: u16 = 443;

/// An HTTP proxy that supports `CONNECT`.
#[derive(Clone, PartialEq, Eq)]
pub struct ProxyAddress {
    /// The environment variable or setting from which the address was read.
    pub source: &'static str,
    /// Whether the connection to the proxy itself uses TLS.
    pub uses_tls: bool,
    /// A host name or an IP address. An IPv6 address has no brackets.
    pub host: String,
    /// The port.
    pub port: u16,
    /// `user:password`, percent-decoded.
    pub credentials: Option<Zeroizing<Vec<u8>>>,
}

/// An invalid or unsupported proxy address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the proxy named by {from} cannot be used: {problem}; write http://[user:password@]host:port"
)]
pub struct ProxyError {
    from: &'static str,
    problem: &'static str,
}

impl ProxyAddress {
    /// Parses `[http://][user:password@]host[:port]`. `source` names the variable or setting that the text came from.
    ///
    /// # Errors
    /// If the address is malformed, or the scheme is neither `http` nor `https`.
    pub fn parse(text: &str, source: &'static str) -> Result<Self, ProxyError> {
        Self::parse_with_default_port(text, source, DEFAULT_PORT)
    }

    /// Parses a proxy address, using `default_port` for an `http://` proxy without a port.
    pub(crate) fn parse_with_default_port(
        text: &str,
        source: &'static str,
        default_port: u16,
    ) -> Result<Self, ProxyError> {
        let invalid = |problem| ProxyError { from: source, problem };
        let text = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
        let text = Zeroizing::new(text);
        let uri: Uri = text.parse().map_err(|_| invalid("its URL cannot be parsed"))?;
        let uses_tls = match uri.scheme_str() {
            Some("http") => false,
            Some("https") => true,
            _ => return Err(invalid("only HTTP proxies are supported")),
        };
        let authority = uri.authority().ok_or_else(|| invalid("the host is missing"))?;
        let (host, address) = (authority.host(), authority.as_str());
        let (user_info, address) = match address.rsplit_once('@') {
            Some((user_info, address)) => (Some(user_info), address),
            None => (None, address),
        };
        let port = match address.strip_prefix(host).unwrap_or_default().trim_start_matches(':') {
            "" if uses_tls => DEFAULT_TLS_PORT,
            "" => default_port,
            port => port.parse().map_err(|_| invalid("its port is not between 1 and 65535"))?,
        };
        let credentials =
            user_info.map(|user_info| Zeroizing::new(percent_decode_str(user_info).collect()));
        let host = host.trim_matches(['[', ']']).to_owned();
        Ok(Self { source, uses_tls, host, port, credentials })
    }

    /// Builds the error that a client returns when it cannot use this proxy.
    pub fn unusable(&self, problem: &'static str) -> ProxyError {
        ProxyError { from: self.source, problem }
    }
}

impl fmt::Display for ProxyAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

impl fmt::Debug for ProxyAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proxy({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_decoded_and_never_shown() {
        let proxy = ProxyAddress::parse("http://me:p@%E4%40%@proxy:3128", "proxy").unwrap();
        assert_eq!(proxy.credentials.as_deref().unwrap(), b"me:p@\xe4@%");
        assert_eq!(format!("{proxy:?} {proxy}"), "Proxy(proxy:3128) proxy:3128");
        for wrong in ["http://me:secret@proxy:99999", "socks5://me:secret@x:1", "me:secret@a b"] {
            let error = ProxyAddress::parse(wrong, "HTTPS_PROXY").unwrap_err().to_string();
            assert!(error.contains("HTTPS_PROXY") && !error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn default_proxy_port_matches_curl() {
        for (text, expected) in [
            ("proxy", "proxy:1080"),
            ("http://me:p@proxy/", "proxy:1080"),
            ("http://proxy:/", "proxy:1080"),
            ("https://proxy", "proxy:443"),
            ("http://1:1@1:1", "1:1"),
            ("http://[fd00::1]", "fd00::1:1080"),
            ("http://[fd00::1]:3128", "fd00::1:3128"),
        ] {
            assert_eq!(ProxyAddress::parse(text, "proxy").unwrap().to_string(), expected, "{text}");
        }
    }
}
