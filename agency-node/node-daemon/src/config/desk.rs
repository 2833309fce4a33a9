//! The `[desk]` section of `node.toml`, which runs the desk (the data stewards' web interface) as a service with the
//! agency's single sign-on.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_daemon::https::parse_secure_url;
use tributary_daemon::sign_in::{ProviderSettings, is_email_key, matches_user};
use tributary_daemon::web::check_site;

use crate::consent::check_steward_name;

/// The desk as a service, for `tributary node desk --service`. Paths are relative to the data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeskConfig {
    /// The socket address on which the desk accepts connections from browsers or a reverse proxy. An address that other
    /// machines can reach needs `certificate` and `key`.
    pub listen: SocketAddr,
    /// The URL that stewards open in a browser, such as `https://desk.example.gov`. It must have a host name, not an IP
    /// address. Passkeys are bound to this URL, so after a change every steward needs a new passkey.
    pub address: String,
    /// The desk's TLS certificate chain in PEM format, leaf first. It is reloaded when the file changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<PathBuf>,
    /// File with the certificate's private key, in PEM format.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<PathBuf>,
    /// The stewards who may sign in. Each key is a steward's name as in the policy, and its value is that steward's
    /// verified email address or OpenID Connect subject. A subject that contains `@` needs the prefix `sub:`. A change
    /// takes effect immediately.
    pub stewards: BTreeMap<String, String>,
    /// The agency's OpenID Connect provider.
    pub sign_in: DeskSignIn,
}

/// The OpenID Connect provider. Paths are relative to the data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DeskSignIn {
    /// The settings that the portal has too.
    #[serde(flatten)]
    pub provider: ProviderSettings,
    /// Scopes to ask for besides `openid`.
    #[serde(default = "default_scopes")]
    scopes: Vec<String>,
}

fn default_scopes() -> Vec<String> {
    vec!["profile".to_owned(), "email".to_owned()]
}

impl DeskConfig {
    /// Returns the settings of the OpenID Connect client.
    pub fn provider(&self) -> ProviderSettings {
        let needs_email = self.stewards.values().any(|person| is_email_key(person));
        let DeskSignIn { provider, scopes } = self.sign_in.clone();
        ProviderSettings { needs_email, scopes, ..provider }
    }

    /// Returns the steward with this subject or verified email address. Returns `None` if two entries match, because
    /// one person could then give two approvals.
    pub fn steward_of(&self, subject: &str, email: &str) -> Option<&str> {
        let mut matching =
            self.stewards.iter().filter(|(_, person)| matches_user(person, subject, email));
        matching.next().filter(|_| matching.next().is_none()).map(|(name, _)| name.as_str())
    }

    /// Validates the settings. An error message begins with the name of the invalid setting.
    pub(super) fn check(&self) -> Result<(), String> {
        let tls_files = (self.certificate.is_some(), self.key.is_some());
        check_site(self.listen, tls_files, Some(&self.address))?;
        let url =
            parse_secure_url(&self.address).map_err(|problem| format!("address: {problem}"))?;
        if url.domain().is_none() {
            return Err(
                "address: must use a host name, since browsers create no passkey for an IP address"
                    .into(),
            );
        }
        let origin = url.origin().ascii_serialization();
        if origin != self.address {
            return Err(format!("address: must be written as a normalised origin: {origin}"));
        }
        if self.certificate.is_some() && url.scheme() != "https" {
            return Err("address: must use https, since `certificate` is given".into());
        }
        let mut people = BTreeMap::new();
        for (name, person) in &self.stewards {
            check_steward_name(name).map_err(|problem| format!("stewards: {problem}"))?;
            if person.trim().is_empty() {
                return Err(format!("stewards: {name}: expected an email address or a subject"));
            }
            let normalised =
                if is_email_key(person) { person.to_ascii_lowercase() } else { person.clone() };
            if let Some(other) = people.insert(normalised, name) {
                return Err(format!("stewards: {other} and {name} are the same person"));
            }
        }
        self.provider().check()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALID_CONFIG: &str = r#"
        listen = "127.0.0.1:8445"
        address = "https://desk.example.gov"
        stewards = { jane = "Jane@example.gov", joe = "17" }
        sign_in = { issuer = "https://login.example.gov", client = "desk" }
    "#;

    fn parse(text: &str) -> Result<DeskConfig, String> {
        let config: DeskConfig = toml::from_str(text).map_err(|error| error.to_string())?;
        config.check().map(|()| config)
    }

    #[test]
    fn invalid_desk_settings_errors_name_the_cause() {
        for (from, to, expected_text) in [
            ("127.0.0.1:8445", "0.0.0.0:8445", "a proxy in front"),
            ("https://desk", "http://desk", "address: must use https"),
            ("desk.example.gov", "192.0.2.1", "a host name"),
            (
                "desk.example.gov",
                "Desk.example.gov:443",
                "a normalised origin: https://desk.example.gov",
            ),
            ("\"17\"", "\"jane@example.gov\"", "the same person"),
            ("\"17\"", "\"\"", "joe: expected an email address"),
            ("client", "sign_out = \"local\", client", "unknown field `sign_out`"),
            ("client", "scopes = [\"a b\"], client", "one word each"),
            ("https://login", "http://login", "sign_in.issuer"),
        ] {
            let error = parse(&VALID_CONFIG.replace(from, to)).unwrap_err();
            assert!(error.contains(expected_text), "{to}: {error}");
        }
    }

    #[test]
    fn sign_in_identity_maps_to_at_most_one_steward() {
        let config = parse(VALID_CONFIG).unwrap();
        assert_eq!(config.steward_of("1", "jane@example.gov"), Some("jane"));
        assert_eq!(config.steward_of("17", ""), Some("joe"));
        assert_eq!(
            config.steward_of("Jane@example.gov", ""),
            None,
            "a subject must not match an email entry"
        );
        // The subject is joe's and the email address is jane's, so two entries match.
        assert_eq!(config.steward_of("17", "jane@example.gov"), None);
    }
}
