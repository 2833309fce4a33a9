//! `[portal]`: where the web pages are, and how browsers reach them.

use std::net::SocketAddr;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_daemon::web::check_site;

use super::{Config, https};

/// Web pages for people with a role. Paths are relative to the data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PortalConfig {
    /// Where browsers connect, or a proxy in front of the pages. Whatever can be reached from other machines needs
    /// `certificate` and `key`.
    pub listen: SocketAddr,
    /// The pages' certificate, PEM, the one of the host first; read again when the file changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<PathBuf>,
    /// Its key, PEM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<PathBuf>,
    /// What links begin with, as in `https://portal.example.gov`. Left out, it follows from `hosts` and `listen`; with a
    /// proxy in front it has to be said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// Whether everybody may look at the catalogue, without signing in.
    #[serde(default)]
    pub public_catalogue: bool,
}

impl PortalConfig {
    /// What links begin with.
    pub fn address(&self, hosts: &[String]) -> String {
        match &self.address {
            Some(address) => address.clone(),
            None if self.certificate.is_some() => https(hosts, self.listen.port()),
            None => format!("http://{}", self.listen),
        }
    }

    /// Checks it against the rest of the file.
    pub(super) fn check(&self, config: &Config) -> Result<(), String> {
        let Self { listen, certificate, key, address, .. } = self;
        if *listen == config.listen || Some(*listen) == config.metrics {
            return Err("portal.listen: an address of its own, not that of nodes or metrics".into());
        }
        let files = (certificate.is_some(), key.is_some());
        check_site(*listen, files, address.as_deref())
            .map_err(|problem| format!("portal.{problem}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(portal: &str) -> Result<Config, String> {
        Config::parse(&format!(
            "listen = \"0.0.0.0:7443\"\nmetrics = \"127.0.0.1:9443\"\nhosts = [\"aggregator.example.gov\"]\n\
             [portal]\n{portal}"
        ))
    }

    fn address(portal: &str) -> String {
        let config = parse(portal).unwrap();
        config.portal.unwrap().address(&config.hosts)
    }

    #[test]
    fn links_begin_where_browsers_reach_the_pages() {
        assert_eq!(address("listen = \"127.0.0.1:8443\""), "http://127.0.0.1:8443");
        let tls = "certificate = \"portal.pem\"\nkey = \"portal.key\"\n";
        let open = address(&format!("listen = \"0.0.0.0:8443\"\n{tls}"));
        assert_eq!(open, "https://aggregator.example.gov:8443");
        let proxy = "listen = \"127.0.0.1:8443\"\naddress = \"https://portal.example.gov\"";
        assert_eq!(address(proxy), "https://portal.example.gov");
    }

    #[test]
    fn pages_without_tls_are_for_this_machine() {
        let own = "listen = \"127.0.0.1:8443\"\n";
        for (portal, says) in [
            ("listen = \"0.0.0.0:8443\"", "a proxy in front"),
            ("listen = \"0.0.0.0:8443\"\nkey = \"k\"", "portal.certificate"),
            ("listen = \"127.0.0.1:9443\"", "an address of its own"),
            (&format!("{own}certificate = \"c\""), "portal.key"),
            (&format!("{own}address = \"http://portal.example.gov\""), "listens in"),
            (&format!("{own}address = \"http://localhost.example.gov\""), "listens in"),
            (&format!("{own}address = \"https://portal.example.gov/\""), "host alone"),
            (&format!("{own}address = \"portal.example.gov\""), "host alone"),
            (&format!("{own}address = \"javascript:alert(1)\""), "host alone"),
        ] {
            let error = parse(portal).unwrap_err();
            assert!(error.contains(says), "{portal}: {error}");
        }
        parse(&format!("{own}address = \"http://localhost:8443\"")).unwrap();
    }
}
