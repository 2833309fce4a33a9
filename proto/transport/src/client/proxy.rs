//! Tunnelling through an HTTP proxy with `CONNECT`. TLS remains end to end, so the proxy sees only the destination and
//! the traffic volume.
//!
//! A TLS-intercepting proxy fails the handshake, because its certificate is not from the federation's CA.
//!
//! `hyper_util`'s `Tunnel` is not used, because it reports neither the proxy's status code nor its authentication
//! schemes.

use std::fmt;
use std::io;
use std::net::SocketAddr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::Uri;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
pub use tributary_proxy::ProxyError;
use tributary_proxy::{NoProxy, ProxyAddress, ProxyVariables, Scheme};
use zeroize::Zeroizing;

use crate::client::address;
use crate::client::dial;

/// Maximum size of the proxy's response header.
const MAX_RESPONSE_BYTES: usize = 8 * 1024;

/// An HTTP proxy's address, with optional credentials.
#[derive(Clone, PartialEq, Eq)]
pub struct Proxy {
    address: ProxyAddress,
    /// Hosts that bypass the proxy.
    no_proxy: NoProxy,
}

impl Proxy {
    /// Selects the proxy for an endpoint: the configured one, or else `HTTPS_PROXY`, then `ALL_PROXY`. As in curl, the
    /// lower-case form of each variable takes precedence. Returns `None` if `"none"` is configured, or if nothing is
    /// configured and `NO_PROXY` covers every host of the endpoint. `variable` looks up an environment variable.
    ///
    /// # Errors
    /// [`ProxyError`] if the proxy's address is unusable. The error names the setting or environment variable that
    /// contains the address.
    pub fn choose(
        configured: Option<&str>,
        endpoint: &str,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Self>, ProxyError> {
        match configured {
            Some("none") => return Ok(None),
            Some(text) => {
                return Self::new(ProxyAddress::parse(text, "proxy")?, NoProxy::default())
                    .map(Some);
            }
            None => {}
        }
        let variables = ProxyVariables::from_lookup(variable);
        let is_exempt = |address: &str| {
            let uri: Option<Uri> = address.parse().ok();
            let host = uri.as_ref().and_then(Uri::host).unwrap_or_default();
            variables.no_proxy().exempts(host, uri.as_ref().and_then(Uri::port_u16))
        };
        if address::split_endpoint(endpoint).all(is_exempt) {
            return Ok(None);
        }
        let address = variables.proxy(Scheme::Https)?;
        address.map(|address| Self::new(address, variables.no_proxy().clone())).transpose()
    }

    fn new(address: ProxyAddress, no_proxy: NoProxy) -> Result<Self, ProxyError> {
        if address.uses_tls {
            let problem =
                "only http:// proxies are supported (the tunnel is encrypted with TLS anyway)";
            return Err(address.unusable(problem));
        }
        Ok(Self { address, no_proxy })
    }

    /// Returns whether connections to `host` and `port` go through the proxy.
    pub(crate) fn applies_to(&self, host: &str, port: u16) -> bool {
        !self.no_proxy.exempts(host, Some(port))
    }

    /// Opens a tunnel to `authority` (`host:port`) through the proxy. `tried` receives the proxy's resolved addresses.
    ///
    /// # Errors
    /// If the proxy is unreachable or refuses the tunnel. The messages call the proxy "it", because
    /// `TransportError::Proxy` prints them after the proxy's address.
    pub(crate) async fn connect(
        &self,
        authority: &str,
        tried: &mut Vec<SocketAddr>,
    ) -> io::Result<TcpStream> {
        let mut stream = dial::connect(&self.address.host, self.address.port, tried).await?;
        let mut request =
            Zeroizing::new(format!("CONNECT {authority} HTTP/1.1\r\nHost: {authority}\r\n"));
        if let Some(credentials) = &self.address.credentials {
            request.push_str("Proxy-Authorization: Basic ");
            request.push_str(&Zeroizing::new(STANDARD.encode(credentials)));
            request.push_str("\r\n");
        }
        request.push_str("\r\n");
        stream.write_all(request.as_bytes()).await?;
        let response = read_response(&mut stream).await?;
        match parse_status(&response) {
            Some(code) if (200..300).contains(&code) => Ok(stream),
            Some(407) if !unsupported_auth_schemes(&response).is_empty() => {
                Err(io::Error::other(format!(
                    "it accepts only {} authentication (407), and this program supports only a user and a password \
                 (Basic). Enable Basic on the proxy, or have it allow this connection without authentication",
                    unsupported_auth_schemes(&response).join(" or ")
                )))
            }
            Some(407) if self.address.credentials.is_none() => {
                Err(io::Error::other("it requires a user and a password (407)"))
            }
            Some(407) => Err(io::Error::other("it does not accept this user or password (407)")),
            Some(code) => Err(io::Error::other(format!("it refuses the connection ({code})"))),
            None => Err(io::Error::other("its response is not valid HTTP")),
        }
    }
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.address, f)
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proxy({self})")
    }
}

/// Reads the proxy's response header up to its empty line and no further, because the following bytes belong to TLS.
async fn read_response(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut response = Vec::new();
    while !response.ends_with(b"\r\n\r\n") {
        if response.len() >= MAX_RESPONSE_BYTES {
            return Err(io::Error::other("its response header is too long"));
        }
        response.push(stream.read_u8().await?);
    }
    Ok(response)
}

fn parse_status(response: &[u8]) -> Option<u16> {
    let line = response.split(|b| *b == b'\r').next()?;
    let mut words = std::str::from_utf8(line).ok()?.split(' ');
    words.next().filter(|version| version.starts_with("HTTP/1."))?;
    words.next()?.parse().ok()
}

/// Returns the authentication schemes that the proxy offers, or an empty list if Basic is among them.
fn unsupported_auth_schemes(response: &[u8]) -> Vec<String> {
    let response = String::from_utf8_lossy(response);
    let headers = response.lines().filter_map(|line| line.split_once(':'));
    let offers = headers.filter(|(name, _)| name.eq_ignore_ascii_case("proxy-authenticate"));
    // A comma is followed by another scheme, or by a parameter of the same scheme.
    let words = offers.flat_map(|(_, schemes)| schemes.split(','));
    let words = words.filter_map(|scheme| scheme.split_whitespace().next());
    let is_name = |word: &&str| word.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    let schemes: Vec<String> = words.filter(is_name).map(str::to_owned).collect();
    if schemes.iter().any(|scheme| scheme.eq_ignore_ascii_case("basic")) {
        Vec::new()
    } else {
        schemes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose(configured: Option<&str>, variables: &[(&str, &str)]) -> Option<String> {
        let lookup = |name: &str| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        };
        let chosen = Proxy::choose(configured, "https://agg.example.gov:7443", lookup).unwrap();
        chosen.map(|proxy| proxy.to_string())
    }

    #[test]
    fn the_configuration_wins_over_the_environment() {
        let env = ("HTTPS_PROXY", "http://proxy:3128");
        assert_eq!(choose(None, &[]), None);
        assert_eq!(choose(None, &[env]).unwrap(), "proxy:3128");
        assert_eq!(choose(None, &[("https_proxy", "low:1"), env]).unwrap(), "low:1");
        let all = ("ALL_PROXY", "http://all:1");
        assert_eq!(choose(None, &[all]).unwrap(), "all:1");
        assert_eq!(choose(None, &[("all_proxy", "low:1"), all]).unwrap(), "low:1");
        assert_eq!(
            choose(None, &[all, env]).unwrap(),
            "proxy:3128",
            "HTTPS_PROXY takes precedence over ALL_PROXY"
        );
        assert_eq!(
            choose(None, &[all, ("HTTPS_PROXY", "")]).unwrap(),
            "all:1",
            "an empty variable counts as unset"
        );
        assert_eq!(choose(None, &[("HTTP_PROXY", "http://plain:1")]), None);
        assert_eq!(choose(None, &[("ALL_PROXY", "socks5h://other:1080")]), None);
        assert_eq!(choose(Some("http://mine:8080"), &[env]).unwrap(), "mine:8080");
        assert_eq!(choose(Some("none"), &[env]), None);
        for exempt_hosts in ["agg.example.gov", ".example.gov", "example.gov:7443", "a, *"] {
            assert_eq!(choose(None, &[env, ("NO_PROXY", exempt_hosts)]), None, "{exempt_hosts}");
            assert_eq!(choose(None, &[all, ("no_proxy", exempt_hosts)]), None, "{exempt_hosts}");
            assert!(
                choose(Some("mine:1"), &[("NO_PROXY", exempt_hosts)]).is_some(),
                "{exempt_hosts}"
            );
        }
        for other in ["example.com", "agg.example.gov:443", ""] {
            assert!(choose(None, &[env, ("NO_PROXY", other)]).is_some(), "{other}");
        }
    }

    #[test]
    fn no_proxy_applies_to_each_address_separately() {
        let choose = |exempt_hosts: &str| {
            let lookup = |name: &str| match name {
                "HTTPS_PROXY" => Some("proxy:1".to_owned()),
                "NO_PROXY" => Some(exempt_hosts.to_owned()),
                _ => None,
            };
            Proxy::choose(None, "https://near:7443, https://far:7443", lookup).unwrap()
        };
        let proxy = choose("near").unwrap();
        assert!(proxy.applies_to("far", 7443) && !proxy.applies_to("near", 7443));
        assert_eq!(choose("near,far"), None);
    }

    #[test]
    fn a_password_is_used_and_never_shown() {
        let configured = |text| Proxy::choose(Some(text), "https://agg:7443", |_| None);
        let proxy = configured("http://me:p%40ss@proxy:3128").unwrap().unwrap();
        assert_eq!(proxy.address.credentials.as_deref().unwrap(), b"me:p@ss");
        assert_eq!(format!("{proxy:?} {proxy}"), "Proxy(proxy:3128) proxy:3128");
        for wrong in ["https://me:secret@proxy:1", "http://me:secret@proxy:99999", "socks5://x:1"] {
            let error = configured(wrong).unwrap_err().to_string();
            assert!(error.contains("named by proxy") && !error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn unsupported_auth_schemes_are_listed() {
        let response = |schemes: &str| format!("HTTP/1.1 407 No\r\n{schemes}\r\n\r\n").into_bytes();
        let negotiate_and_ntlm =
            "Proxy-Authenticate: Negotiate\r\nproxy-authenticate: NTLM TlRMTVNT==";
        assert_eq!(unsupported_auth_schemes(&response(negotiate_and_ntlm)), ["Negotiate", "NTLM"]);
        let digest = "Proxy-Authenticate: Digest realm=\"a\", nonce=\"b\"";
        assert_eq!(unsupported_auth_schemes(&response(digest)), ["Digest"]);
        for header in ["Proxy-Authenticate: NTLM, Basic realm=\"a\"", "Via: Negotiate", ""] {
            assert!(unsupported_auth_schemes(&response(header)).is_empty(), "{header}");
        }
    }

    #[test]
    fn parse_status_reads_only_http_responses() {
        assert_eq!(parse_status(b"HTTP/1.1 200 Connection established\r\n\r\n"), Some(200));
        assert_eq!(parse_status(b"HTTP/1.0 407 Proxy Authentication Required\r\n\r\n"), Some(407));
        assert_eq!(parse_status(b"SSH-2.0-x\r\n\r\n"), None);
    }
}
