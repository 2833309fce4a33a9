//! The raw `[[follow]]` settings. `target.rs` validates and interprets them.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A target that receives notifications of audit events. Paths are relative to the data directory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FollowConfig {
    /// The destination: `file:PATH`, `syslog:SOCKET`, `syslog+tcp://HOST:PORT`, `syslog+tls://HOST:PORT`, a webhook
    /// `https://HOST/PATH` (`http://` is allowed only for a loopback host), an OpenTelemetry collector
    /// `otlp+https://HOST:4318` (to which the webhook settings apply, except `format`), `mailto:ADDRESS,ADDRESS` or
    /// `command:/FULL/PATH`.
    pub to: String,
    /// The target's name in logs, metrics and commands. The target's delivery position in the audit log is stored under
    /// this name, so a renamed target counts as a new one. Defaults to the value of `to`; for a webhook or collector,
    /// only its scheme, host and port are used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The kinds of notification to send, such as `waits` (a job has stalled, or a request needs approval) and
    /// `failed`; `docs/reference/operations/notifications.md` lists all kinds. By default, files, syslog and collectors
    /// receive the whole audit log, including entries that are not notifications, and other targets receive the
    /// notifications of all kinds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub only: Option<Vec<String>>,
    /// Whether a webhook or command receives every entry of the audit log, starting with the first, instead of only
    /// notifications. Cannot be combined with `only`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub whole_record: bool,
    /// The message format. For a webhook: `json`, `slack`, `teams` or `google-chat`; inferred from the URL by default.
    /// For `syslog:SOCKET`: `rfc5424` (the default), or `rfc3164` for journald.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<String>,
    /// Webhook: a file that contains the URL's path, for services that put a secret in the path, such as chat tools.
    /// The URL in `to` must then have no path or query.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path_file: Option<PathBuf>,
    /// Webhook: a file with the token for `Authorization: Bearer`. Mail: a file with an OAuth 2 access token for
    /// `user` (XOAUTH2), in place of a password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_file: Option<PathBuf>,
    /// Webhook: a file with the secret that signs each HTTP request according to the Standard Webhooks specification.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_file: Option<PathBuf>,
    /// Mail: the server, `smtp+starttls://HOST:587`, `smtps://HOST:465`, or without encryption `smtp://HOST:25`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub smtp: Option<String>,
    /// Mail: the sender's address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// Mail: the user name at the SMTP server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Mail: a file with the password of `user`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_file: Option<PathBuf>,
    /// TLS: a PEM file with the certificate authorities that may issue the server's certificate. Defaults to the
    /// system's trust store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<PathBuf>,
    /// Syslog over TLS: a PEM file with this daemon's client certificate, if the server requires one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_cert: Option<PathBuf>,
    /// Syslog over TLS: a PEM file with the private key of `client_cert`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_key: Option<PathBuf>,
    /// Command: the program's arguments. They are not interpreted by a shell.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub arguments: Vec<String>,
}

impl FollowConfig {
    /// Rejects settings that are not `allowed` for this kind of target.
    pub(super) fn check_allowed_settings(&self, allowed: &[&str]) -> Result<(), String> {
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
            Some((key, _)) => Err(format!("`{key}` does not apply to this kind of target")),
            None => Ok(()),
        }
    }
}
