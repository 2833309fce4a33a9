//! `[[follow]]` as it is written. What it means is the matter of `target.rs`.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Somebody who is told what the record says. Paths are relative to the data directory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FollowConfig {
    /// `file:PATH`, `syslog:SOCKET`, `syslog+tcp://HOST:PORT`, `syslog+tls://HOST:PORT`, a web hook `https://HOST/PATH`
    /// (`http` to this machine alone), an OpenTelemetry collector `otlp+https://HOST:4318`, which has the settings of a web
    /// hook, `mailto:ADDRESS,ADDRESS` or `command:/FULL/PATH`.
    pub to: String,
    /// What logs, metrics and commands call it, and under which its place in the record is kept. Left out: `to`, of a web
    /// hook without the path.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Kinds of notices, such as `waits` and `failed`. Left out: a file, syslog and a collector get the whole record,
    /// others every kind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub only: Option<Vec<String>>,
    /// Whether a web hook or a command gets every entry of the record, from the first on.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub whole_record: bool,
    /// Web hook: `json`, `slack`, `teams` or `google-chat`; left out, the address decides. Syslog socket: `rfc5424`, the
    /// default, or `rfc3164` for journald.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<String>,
    /// Web hook: a file with the path of its address, where that is the secret, as with chat tools.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path_file: Option<PathBuf>,
    /// Web hook: a file with the token for `Authorization: Bearer`. Mail: a file with an OAuth 2 access token for
    /// `user` (XOAUTH2), in place of a password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_file: Option<PathBuf>,
    /// Web hook: a file with the secret that signs each call, as Standard Webhooks do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_file: Option<PathBuf>,
    /// Mail: the server, `smtp+starttls://HOST:587`, `smtps://HOST:465`, or without encryption `smtp://HOST:25`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub smtp: Option<String>,
    /// Mail: the sender's address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// Mail: the account at the server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Mail: a file with that account's password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_file: Option<PathBuf>,
    /// With TLS: the authorities that the server's certificate may come from, PEM. Left out: those that the system trusts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<PathBuf>,
    /// Syslog with TLS: this daemon's certificate, PEM, if the server asks for one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_cert: Option<PathBuf>,
    /// Its key, PEM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_key: Option<PathBuf>,
    /// Command: its arguments. No shell reads them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub arguments: Vec<String>,
}

impl FollowConfig {
    /// Refuses settings that are for other ways than this one, whose own are `allowed`.
    pub(super) fn has_only(&self, allowed: &[&str]) -> Result<(), String> {
        let given = [
            ("format", self.format.is_some()),
            ("path_file", self.path_file.is_some()),
            ("token_file", self.token_file.is_some()),
            ("secret_file", self.secret_file.is_some()),
            ("smtp", self.smtp.is_some()),
            ("from", self.from.is_some()),
            ("user", self.user.is_some()),
            ("password_file", self.password_file.is_some()),
            ("ca", self.ca.is_some()),
            ("client_cert", self.client_cert.is_some()),
            ("client_key", self.client_key.is_some()),
            ("arguments", !self.arguments.is_empty()),
        ];
        match given.iter().find(|(key, is_given)| *is_given && !allowed.contains(key)) {
            Some((key, _)) => Err(format!("`{key}` has no meaning for this kind of target")),
            None => Ok(()),
        }
    }
}
