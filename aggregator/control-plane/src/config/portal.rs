//! The `[portal]` section: the portal's listening address, certificate and public URL.

use std::net::SocketAddr;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_daemon::web::{IdleTimeout, check_notice, check_site};

use super::{Config, https_url};

/// The portal, the web interface for users with a role. Paths are relative to the data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PortalConfig {
    /// The address to which browsers or a reverse proxy connect. An address that other machines can reach requires
    /// `certificate` and `key`.
    pub listen: SocketAddr,
    /// PEM file with the portal's certificate chain, host certificate first. It is reloaded when it changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<PathBuf>,
    /// PEM file with the certificate's private key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<PathBuf>,
    /// The portal's public base URL, as in `https://portal.example.gov`. If `certificate` is set, the default is
    /// `https://` with the first entry of `hosts` and the port of `portal.listen`; otherwise it is `http://` with
    /// `portal.listen`. This setting is required behind a reverse proxy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// Whether the catalogue can be browsed without signing in.
    #[serde(default)]
    pub public_catalogue: bool,
    /// Whether the portal accepts jobs that only name a pretrained model; true if left out. To pin such a job, the
    /// aggregator downloads that model from the hub in its `HF_ENDPOINT`, and keeps the latest one in a temporary folder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pin_bases: Option<bool>,
    /// Minutes without activity after which a session ends, from 1 to 480; 30 if left out. A page that reloads itself
    /// does not count as activity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle_minutes: Option<u32>,
    /// A notice of use, as plain text of at most 4000 characters. Users must agree to it after each sign-in, before
    /// they see any page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notice: Option<String>,
}

impl PortalConfig {
    /// Returns the portal's public base URL.
    pub fn address(&self, hosts: &[String]) -> String {
        match &self.address {
            Some(address) => address.clone(),
            None if self.certificate.is_some() => https_url(hosts, self.listen.port()),
            None => format!("http://{}", self.listen),
        }
    }

    /// Validates the section against the rest of the configuration.
    pub(super) fn check(&self, config: &Config) -> Result<(), String> {
        let Self { listen, certificate, key, address, .. } = self;
        if *listen == config.listen || Some(*listen) == config.metrics {
            return Err(
                "portal.listen: must differ from the addresses for nodes and metrics".into()
            );
        }
        IdleTimeout::check(self.idle_minutes)
            .map_err(|problem| format!("portal.idle_minutes: {problem}"))?;
        check_notice(self.notice.as_deref())
            .map_err(|problem| format!("portal.notice: {problem}"))?;
        let has_tls_files = (certificate.is_some(), key.is_some());
        check_site(*listen, has_tls_files, address.as_deref())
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
    fn base_url_follows_listen_tls_and_proxy_settings() {
        assert_eq!(address("listen = \"127.0.0.1:8443\""), "http://127.0.0.1:8443");
        let tls = "certificate = \"portal.pem\"\nkey = \"portal.key\"\n";
        let public_url = address(&format!("listen = \"0.0.0.0:8443\"\n{tls}"));
        assert_eq!(public_url, "https://aggregator.example.gov:8443");
        let proxy = "listen = \"127.0.0.1:8443\"\naddress = \"https://portal.example.gov\"";
        assert_eq!(address(proxy), "https://portal.example.gov");
    }

    #[test]
    fn insecure_or_malformed_portal_settings_are_rejected() {
        let loopback = "listen = \"127.0.0.1:8443\"\n";
        for (portal, expected) in [
            ("listen = \"0.0.0.0:8443\"", "a proxy in front"),
            ("listen = \"0.0.0.0:8443\"\nkey = \"k\"", "portal.certificate"),
            ("listen = \"127.0.0.1:9443\"", "must differ from the addresses"),
            (&format!("{loopback}certificate = \"c\""), "portal.key"),
            (&format!("{loopback}address = \"http://portal.example.gov\""), "eavesdropper"),
            (&format!("{loopback}address = \"http://localhost.example.gov\""), "eavesdropper"),
            (
                &format!("{loopback}address = \"https://portal.example.gov/\""),
                "only the scheme and host",
            ),
            (&format!("{loopback}address = \"portal.example.gov\""), "only the scheme and host"),
            (&format!("{loopback}address = \"javascript:alert(1)\""), "only the scheme and host"),
        ] {
            let error = parse(portal).unwrap_err();
            assert!(error.contains(expected), "{portal}: {error}");
        }
        parse(&format!("{loopback}address = \"http://localhost:8443\"")).unwrap();
    }
}
