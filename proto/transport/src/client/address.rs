//! Parsing of aggregator endpoints: `https://host:port`, or a comma-separated list of these for a cluster. This module
//! makes no DNS lookups.

use http::Uri;
use rustls_pki_types::ServerName;

use crate::error::TransportError;

/// Maximum number of addresses in an endpoint.
const MAX_ADDRESSES: usize = 16;

/// One `https://host:port` entry of an endpoint.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Address {
    /// A DNS name, or an IP address without brackets.
    pub(crate) host: String,
    pub(crate) port: u16,
    /// The name that the server's certificate must contain.
    pub(crate) name: ServerName<'static>,
}

impl Address {
    /// `host:port`.
    pub(crate) fn authority(&self) -> String {
        let Self { host, port, .. } = self;
        // An IPv6 address is stored without brackets, but needs them before a port.
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }

    /// Parses `https://host:port`, with an optional trailing slash.
    fn parse(text: &str) -> Result<Self, &'static str> {
        let uri: Uri = text.parse().map_err(|_| "it cannot be parsed")?;
        if uri.scheme_str() != Some("https") {
            return Err("the scheme must be https");
        }
        if !matches!(uri.path_and_query().map(|p| p.as_str()), None | Some("/")) {
            return Err("there must be nothing after the port");
        }
        let authority = uri.authority().ok_or("the host is missing")?;
        if authority.as_str().contains('@') {
            return Err("there must be no user name");
        }
        let port = authority.port_u16().ok_or("the port is missing")?;
        let host = authority.host().trim_start_matches('[').trim_end_matches(']').to_owned();
        let name = ServerName::try_from(host.clone())
            .map_err(|_| "the host is neither a DNS name nor an IP address")?;
        Ok(Self { host, port, name })
    }
}

/// Splits an endpoint into its addresses, without validating them.
pub fn split_endpoint(endpoint: &str) -> impl Iterator<Item = &str> {
    endpoint.split(',').map(str::trim)
}

/// Validates the syntax of an endpoint.
///
/// # Errors
/// [`TransportError::Endpoint`].
pub fn check(endpoint: &str) -> Result<(), TransportError> {
    parse(endpoint).map(drop)
}

/// Returns the host of each address in an endpoint: a DNS name, or an IP address without brackets.
///
/// # Errors
/// [`TransportError::Endpoint`].
pub fn list_hosts(endpoint: &str) -> Result<Vec<String>, TransportError> {
    Ok(parse(endpoint)?.into_iter().map(|address| address.host).collect())
}

/// Parses an endpoint into one or more addresses, in order.
pub(crate) fn parse(endpoint: &str) -> Result<Vec<Address>, TransportError> {
    let invalid =
        |text: &str, problem| TransportError::Endpoint { endpoint: text.to_owned(), problem };
    if split_endpoint(endpoint).count() > MAX_ADDRESSES {
        return Err(invalid(endpoint, "there must be at most 16 addresses"));
    }
    split_endpoint(endpoint)
        .map(|address| Address::parse(address).map_err(|problem| invalid(address, problem)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn authorities(endpoint: &str) -> Vec<String> {
        parse(endpoint).unwrap().iter().map(Address::authority).collect()
    }

    #[test]
    fn endpoints_parse_or_report_the_problem() {
        assert_eq!(authorities("https://a.example:7443"), ["a.example:7443"]);
        assert_eq!(authorities("https://10.0.0.1:1/"), ["10.0.0.1:1"]);
        assert_eq!(authorities("https://[::1]:9"), ["[::1]:9"]);
        assert_eq!(parse("https://[::1]:9").unwrap()[0].host, "::1");
        for (invalid_endpoint, problem) in [
            ("http://a:1", "the scheme must be https"),
            ("a:1", "the scheme must be https"),
            ("https://a", "the port is missing"),
            ("https://a:1/x", "there must be nothing after the port"),
            ("https://a:1/?x", "there must be nothing after the port"),
            ("https://me@a:1", "there must be no user name"),
            ("https://a:99999", "the port is missing"),
            ("", "it cannot be parsed"),
        ] {
            let expected = TransportError::Endpoint { endpoint: invalid_endpoint.into(), problem };
            assert_eq!(parse(invalid_endpoint), Err(expected.clone()));
            assert_eq!(parse(&format!("https://good:1,{invalid_endpoint}")), Err(expected));
        }
    }

    #[test]
    fn several_addresses_keep_their_order_and_have_a_limit() {
        assert_eq!(authorities("https://b:2, https://a:1,https://c:3"), ["b:2", "a:1", "c:3"]);
        assert_eq!(authorities(&["https://a:1"; MAX_ADDRESSES].join(",")).len(), MAX_ADDRESSES);
        let error = parse(&["https://a:1"; MAX_ADDRESSES + 1].join(",")).unwrap_err().to_string();
        assert!(error.contains(&format!("at most {MAX_ADDRESSES} addresses")), "{error}");
    }
}
