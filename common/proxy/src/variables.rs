//! Selects the environment variable that names the proxy for a destination.

use std::fmt;
use std::sync::Once;

use zeroize::Zeroizing;

use crate::address::{ProxyAddress, ProxyError};
use crate::no_proxy::NoProxy;

/// The scheme of a destination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scheme {
    /// Plain HTTP.
    Http,
    /// HTTPS, or gRPC over TLS.
    Https,
}

/// A variable's name and its value, which may hold a password.
type Variable = (&'static str, Zeroizing<String>);

/// The names of each variable, in lower and in upper case.
type Names = [&'static str; 2];
const HTTPS_PROXY: Names = ["https_proxy", "HTTPS_PROXY"];
const HTTP_PROXY: Names = ["http_proxy", "HTTP_PROXY"];
const ALL_PROXY: Names = ["all_proxy", "ALL_PROXY"];
const NO_PROXY: Names = ["no_proxy", "NO_PROXY"];

/// The HTTP clients' default port for an `http://` proxy.
const HTTP_CLIENT_DEFAULT_PORT: u16 = 80;

/// The proxy variables of an environment.
#[derive(Clone)]
pub struct ProxyVariables {
    /// The variables that are set and not empty.
    variables: Vec<Variable>,
    no_proxy: NoProxy,
}

impl ProxyVariables {
    /// Reads this process's environment.
    pub fn from_env() -> Self {
        Self::from_lookup(|name| std::env::var(name).ok())
    }

    /// Reads the variables that `lookup` returns. An empty value counts as unset.
    pub fn from_lookup(lookup: impl Fn(&str) -> Option<String>) -> Self {
        let names = [HTTPS_PROXY, HTTP_PROXY, ALL_PROXY, NO_PROXY].into_iter().flatten();
        let set = names.filter_map(|name| Some((name, Zeroizing::new(lookup(name)?))));
        let variables = set.filter(|(_, text)| !text.is_empty()).collect();
        let mut parsed = Self { variables, no_proxy: NoProxy::default() };
        if let Some((_, list)) = parsed.first_set(NO_PROXY) {
            parsed.no_proxy = NoProxy::new(list);
        }
        parsed
    }

    /// The destinations to which the gRPC client connects without a proxy.
    pub fn no_proxy(&self) -> &NoProxy {
        &self.no_proxy
    }

    /// The gRPC client's proxy for destinations of this scheme that [`Self::no_proxy`] does not exempt. As in curl, a
    /// lower-case variable (`https_proxy`) takes precedence over its upper-case form.
    ///
    /// # Errors
    /// If the variable that applies is malformed. A client must not connect directly in that case.
    pub fn proxy(&self, scheme: Scheme) -> Result<Option<ProxyAddress>, ProxyError> {
        let specific = if scheme == Scheme::Http { HTTP_PROXY } else { HTTPS_PROXY };
        let general = || self.first_set(ALL_PROXY).filter(|all| has_scheme(all, &["http"]));
        let variable = self.first_set(specific).or_else(general);
        variable.map(|(name, text)| ProxyAddress::parse(text, name)).transpose()
    }

    /// Returns an HTTP client's proxy for a destination. The rules differ from those of [`Self::proxy`], because
    /// existing Tributary deployments rely on them: the upper-case name takes precedence, the other scheme's variable
    /// (such as `HTTP_PROXY` for an HTTPS destination) is the last fallback after `ALL_PROXY`, and the default port
    /// is 80.
    pub(crate) fn http_client_proxy(
        &self,
        scheme: Scheme,
        host: &str,
        port: u16,
    ) -> Result<Option<ProxyAddress>, ProxyError> {
        let upper_first = |[lower, upper]: Names| self.first_set([upper, lower]);
        let no_proxy =
            upper_first(NO_PROXY).map(|(_, list)| NoProxy::new(list)).unwrap_or_default();
        // A `NO_PROXY` entry that ends in a dot, such as `s3.`, also exempts every host that starts with it.
        if no_proxy.exempts(host, Some(port)) || no_proxy.has_leading_labels_of(host) {
            return Ok(None);
        }
        let (specific, other) = match scheme {
            Scheme::Http => (HTTP_PROXY, HTTPS_PROXY),
            Scheme::Https => (HTTPS_PROXY, HTTP_PROXY),
        };
        let mut fallbacks = [ALL_PROXY, other].into_iter().filter_map(upper_first);
        let variable = upper_first(specific)
            .or_else(|| fallbacks.find(|fallback| has_scheme(fallback, &["http", "https"])));
        let parse = |(name, text): &Variable| {
            ProxyAddress::parse_with_default_port(text, name, HTTP_CLIENT_DEFAULT_PORT)
        };
        variable.map(parse).transpose()
    }

    fn first_set(&self, names: Names) -> Option<&Variable> {
        names.into_iter().find_map(|name| self.variables.iter().find(|(set, _)| *set == name))
    }
}

/// Whether a fallback variable, such as `ALL_PROXY`, names a proxy with one of the supported `schemes`. Another kind,
/// such as SOCKS, is assumed to be meant for other programs and is ignored with a warning.
fn has_scheme((name, text): &Variable, schemes: &[&str]) -> bool {
    static WARNING: Once = Once::new();
    let scheme = text.split_once("://").map_or("http", |(scheme, _)| scheme);
    let is_supported = schemes.iter().any(|known| scheme.eq_ignore_ascii_case(known));
    if !is_supported {
        WARNING.call_once(|| tracing::warn!("{name} names no http:// proxy; it is ignored"));
    }
    is_supported
}

impl fmt::Debug for ProxyVariables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProxyVariables").field("no_proxy", &self.no_proxy).finish_non_exhaustive()
    }
}

#[cfg(test)]
impl ProxyVariables {
    pub(crate) fn from_pairs(pairs: &[(&str, &str)]) -> Self {
        Self::from_lookup(|name| {
            pairs.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_variable_wins() {
        let (https, http, all) =
            (("HTTPS_PROXY", "tls:1"), ("HTTP_PROXY", "plain:1"), ("ALL_PROXY", "http://all:1"));
        let socks = ("ALL_PROXY", "socks5h://other:1080");
        // The expected proxies are those for an HTTPS destination and for a plain HTTP destination.
        for (pairs, expected) in [
            (vec![], [None, None]),
            (vec![https, http, all], [Some("tls:1"), Some("plain:1")]),
            (vec![https, ("https_proxy", "low:1")], [Some("low:1"), None]),
            (vec![all, ("HTTPS_PROXY", "")], [Some("all:1"), Some("all:1")]),
            (vec![http], [None, Some("plain:1")]),
            (vec![socks, https], [Some("tls:1"), None]),
        ] {
            let variables = ProxyVariables::from_pairs(&pairs);
            let found = [Scheme::Https, Scheme::Http]
                .map(|scheme| variables.proxy(scheme).unwrap().map(|proxy| proxy.to_string()));
            assert_eq!(found.each_ref().map(Option::as_deref), expected, "{pairs:?}");
        }
    }

    #[test]
    fn http_and_grpc_clients_each_keep_their_legacy_proxy_rules() {
        let https = ("HTTPS_PROXY", "tls:1");
        // The expected proxies are those of an HTTP client and of the gRPC client.
        for (pairs, expected) in [
            (vec![("HTTP_PROXY", "plain:1")], [Some("plain:1"), None]),
            (vec![("HTTP_PROXY", "socks5://other:1")], [None, None]),
            (vec![("ALL_PROXY", "https://all")], [Some("all:443"), None]),
            (vec![("HTTPS_PROXY", "http://tls")], [Some("tls:80"), Some("tls:1080")]),
            (vec![https, ("https_proxy", "low:1")], [Some("tls:1"), Some("low:1")]),
            (vec![https, ("ALL_PROXY", "all:1")], [Some("tls:1"), Some("tls:1")]),
            (vec![https, ("NO_PROXY", "s3."), ("no_proxy", "other")], [None, Some("tls:1")]),
        ] {
            let variables = ProxyVariables::from_pairs(&pairs);
            let found = [
                variables.http_client_proxy(Scheme::Https, "s3.example.gov", 443),
                variables.proxy(Scheme::Https),
            ];
            let found = found.map(|proxy| proxy.unwrap().map(|proxy| proxy.to_string()));
            assert_eq!(found.each_ref().map(Option::as_deref), expected, "{pairs:?}");
        }
        let plain =
            ProxyVariables::from_pairs(&[https]).http_client_proxy(Scheme::Http, "mirror", 80);
        assert_eq!(plain.unwrap().unwrap().to_string(), "tls:1");
    }
}
