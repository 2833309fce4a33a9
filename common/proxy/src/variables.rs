//! Which environment variable names the proxy for a destination.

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

/// The proxy variables of an environment.
#[derive(Clone)]
pub struct ProxyVariables {
    https: Option<Variable>,
    http: Option<Variable>,
    all: Option<Variable>,
    no_proxy: NoProxy,
}

impl ProxyVariables {
    /// Reads this process's environment.
    pub fn from_env() -> Self {
        Self::from_lookup(|name| std::env::var(name).ok())
    }

    /// Reads the variables that `lookup` returns. As in curl, the lower-case name wins, and an empty value is none.
    pub fn from_lookup(lookup: impl Fn(&str) -> Option<String>) -> Self {
        let first = |names: [&'static str; 2]| {
            let set = names.into_iter().filter_map(|name| Some((name, lookup(name)?)));
            set.map(|(name, text)| (name, Zeroizing::new(text))).find(|(_, text)| !text.is_empty())
        };
        let list = first(["no_proxy", "NO_PROXY"]);
        Self {
            https: first(["https_proxy", "HTTPS_PROXY"]),
            http: first(["http_proxy", "HTTP_PROXY"]),
            all: first(["all_proxy", "ALL_PROXY"]),
            no_proxy: list.map(|(_, list)| NoProxy::new(&list)).unwrap_or_default(),
        }
    }

    /// The destinations that are reached directly.
    pub fn no_proxy(&self) -> &NoProxy {
        &self.no_proxy
    }

    /// The proxy for destinations of this scheme that [`Self::no_proxy`] does not exempt.
    ///
    /// # Errors
    /// If the variable that applies is malformed. A client must not connect directly in that case.
    pub fn proxy(&self, scheme: Scheme) -> Result<Option<ProxyAddress>, ProxyError> {
        let specific = match scheme {
            Scheme::Http => &self.http,
            Scheme::Https => &self.https,
        };
        let variable = specific.as_ref().or_else(|| self.general());
        variable.map(|(name, text)| ProxyAddress::parse(text, name)).transpose()
    }

    /// `ALL_PROXY`, unless it names another kind of proxy, such as SOCKS, which is meant for other programs.
    fn general(&self) -> Option<&Variable> {
        static WARNING: Once = Once::new();
        let variable @ (name, text) = self.all.as_ref()?;
        if text.split_once("://").is_none_or(|(scheme, _)| scheme.eq_ignore_ascii_case("http")) {
            return Some(variable);
        }
        WARNING.call_once(|| tracing::warn!("{name} names no http:// proxy; it is ignored"));
        None
    }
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
}
