//! POST requests to a webhook or an OpenTelemetry (OTLP) collector, with a token or the signature of Standard Webhooks.
//!
//! No redirect is followed, and no error contains the URL's path or the token, which are secrets.

use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use url::Url;
use zeroize::Zeroizing;

use super::chat::BodyFormat;
use super::config::FollowConfig;
use super::delivery::{Failure, FailureKind};
use super::network::{self, Server, TIMEOUT};
use super::notice::{Notification, Sender};
use super::otlp;
use crate::{https, tls_trust};

/// Time after which the system's trust store is reloaded, in case a certificate authority has been removed.
const CLIENT_CACHE_LIFETIME: Duration = Duration::from_secs(60);

/// Maximum number of bytes read from a response.
const MAX_RESPONSE_BYTES: u64 = 64 * 1024;

/// Minimum length of a URL component that is redacted. Shorter ones, such as `v1`, are not secret.
const MIN_SECRET_BYTES: usize = 8;

/// The HTTP endpoint of a webhook or an OpenTelemetry collector.
#[derive(Clone)]
pub(super) struct WebHook {
    url: Url,
    is_collector: bool,
    /// `None` to infer the format from the address.
    format: Option<BodyFormat>,
    path_file: Option<PathBuf>,
    token_file: Option<PathBuf>,
    secret_file: Option<PathBuf>,
    ca: Option<PathBuf>,
    /// The contents of the file `ca` when the HTTP client was created, the time of that creation, and the client. The
    /// client is cached because loading the system's trust store is slow.
    cached_client: Arc<Mutex<Option<(String, Instant, ureq::Agent)>>>,
}

impl WebHook {
    pub(super) fn parse(config: &FollowConfig, dir: &Path) -> Result<Self, String> {
        config.check_allowed_settings(&[
            "format",
            "path_file",
            "token_file",
            "secret_file",
            "ca",
        ])?;
        let collector = config.to.strip_prefix("otlp+");
        let mut url = network::parse_url(collector.unwrap_or(&config.to))?;
        let is_loopback = Server::from_url(&url, 0)?.is_loopback();
        if url.scheme() == "http" && !is_loopback {
            return Err("use https, since http to another machine is unencrypted".into());
        }
        if config.path_file.is_some() && (url.path() != "/" || url.query().is_some()) {
            return Err("with `path_file`, `to` must have only a scheme and a host".into());
        }
        if collector.is_some() && url.path() == "/" {
            url.set_path(otlp::PATH);
        }
        let is_collector = collector.is_some();
        let format = match config.format.as_deref().map(BodyFormat::parse).transpose()? {
            Some(_) if is_collector => {
                return Err("`format` does not apply to an OpenTelemetry collector".into());
            }
            None | Some(BodyFormat::Json) if config.whole_record => Some(BodyFormat::Json),
            Some(_) if config.whole_record => {
                return Err("the whole audit log needs format = \"json\"".into());
            }
            format => format,
        };
        let [path, token, secret, ca] =
            [&config.path_file, &config.token_file, &config.secret_file, &config.ca]
                .map(|file| file.as_ref().map(|file| dir.join(file)));
        Ok(Self {
            url,
            is_collector,
            format,
            path_file: path,
            token_file: token,
            secret_file: secret,
            ca,
            cached_client: Arc::default(),
        })
    }

    /// Scheme, host and port.
    pub(super) fn origin(&self) -> String {
        self.url.origin().ascii_serialization()
    }

    pub(super) fn check(&self) -> Result<(), String> {
        self.address()?;
        self.token_file.as_deref().map(network::read_secret_line).transpose()?;
        self.secret_file.as_deref().map(signing_key).transpose()?;
        self.agent().map(drop)
    }

    pub(super) fn send(&self, notice: &Notification, sender: &Sender) -> Result<(), Failure> {
        let format = self.format.unwrap_or(BodyFormat::from_address(&self.address()?));
        self.post(&notice.id, &format.body(notice, sender)).map(drop)
    }

    /// Posts `json` and returns the response body with secrets redacted. `id` must be stable across retries.
    pub(super) fn post(&self, id: &str, json: &Value) -> Result<String, Failure> {
        let address = self.address()?;
        let token = self.token_file.as_deref().map(network::read_secret_line).transpose()?;
        let body = json.to_string();
        let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let mut request = self
            .agent()?
            .post(address.as_str())
            .header("content-type", "application/json")
            .header("webhook-id", id)
            .header("webhook-timestamp", now.to_string());
        if let Some(token) = &token {
            request = request.header("authorization", format!("Bearer {}", token.as_str()));
        }
        if let Some(file) = &self.secret_file {
            let signed = format!("{id}.{now}.{body}");
            let signature = STANDARD.encode(hmac::sign(&signing_key(file)?, signed.as_bytes()));
            request = request.header("webhook-signature", format!("v1,{signature}"));
        }
        let response = match request.send(body.as_bytes()) {
            Ok(response) => response,
            Err(ureq::Error::BadUri(_)) => {
                return Err("the webhook's URL is invalid".to_owned().into());
            }
            Err(error) => {
                // Drop the cached client, so that the next attempt reloads the trust store, which may have been
                // corrected by then.
                *self.cached_client.lock().unwrap_or_else(PoisonError::into_inner) = None;
                let explained = tls_trust::explain(&error, "ca");
                return Err(explained.unwrap_or_else(|| error.to_string()).into());
            }
        };
        let (status, retry_after) = (response.status(), retry_after(response.headers()));
        let mut bytes = Vec::new();
        // Ignore read errors: the HTTP status determines the outcome even if the body is truncated.
        let _ = response.into_body().into_reader().take(MAX_RESPONSE_BYTES).read_to_end(&mut bytes);
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let text = without_secrets(text, &address, token.as_ref().map(|token| token.as_str()));
        let kind = match status.as_u16() {
            200..=299 => return Ok(text),
            // OTLP defines these statuses as bad data. Servers other than OTLP collectors also return them for wrong
            // credentials or a wrong URL.
            400 | 422 if self.is_collector => FailureKind::Refused,
            413 => FailureKind::RefusedTogether,
            401 | 407 | 408 | 425 | 429 | 502..=504 => FailureKind::Temporary { retry_after },
            400..=499 => FailureKind::Ambiguous,
            // OTLP counts only 502, 503 and 504 as temporary server errors.
            500..=599 if self.is_collector => FailureKind::Ambiguous,
            _ => FailureKind::Temporary { retry_after },
        };
        // Report the response body only for these statuses. Other error pages say little, and often quote the request.
        let has_reason = matches!(status.as_u16(), 400 | 413 | 422);
        let reason = if has_reason { text.trim() } else { "" };
        let separator = if reason.is_empty() { "" } else { ": " };
        Err(Failure { kind, problem: format!("the server answers {status}{separator}{reason}") })
    }

    fn address(&self) -> Result<Url, String> {
        let Some(file) = &self.path_file else { return Ok(self.url.clone()) };
        let joined = self.url.join(&network::read_secret_line(file)?).ok();
        joined.filter(|url| url.origin() == self.url.origin()).ok_or_else(|| {
            format!(
                "{} must hold a URL path, or a full URL that begins with {}",
                file.display(),
                self.origin()
            )
        })
    }

    /// Returns the cached client, or a new one if the cached client has expired or the contents of the file `ca` have
    /// changed.
    fn agent(&self) -> Result<ureq::Agent, String> {
        let ca = self
            .ca
            .as_ref()
            .and_then(|file| std::fs::read_to_string(file).ok())
            .unwrap_or_default();
        let mut cached = self.cached_client.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((cached_ca, created_at, agent)) = cached.as_ref()
            && *cached_ca == ca
            && created_at.elapsed() < CLIENT_CACHE_LIFETIME
        {
            return Ok(agent.clone());
        }
        // Disable connection pooling, because a request would fail on a connection that the server has closed.
        let mut config = https::base_agent_config(TIMEOUT).max_idle_connections(0);
        if self.url.scheme() == "https" {
            let trusted = network::load_authorities(self.ca.as_deref())?;
            let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
            config = config.tls_config(https::tls_config_with_roots(&trusted, provider));
        }
        Ok(cached.insert((ca, Instant::now(), config.build().into())).2.clone())
    }
}

/// Loads the HMAC key: the Base64-decoded text after `whsec_`, or the secret's raw bytes if it lacks that prefix.
fn signing_key(file: &Path) -> Result<hmac::Key, String> {
    let secret = network::read_secret_line(file)?;
    let bytes = Zeroizing::new(match secret.strip_prefix("whsec_") {
        Some(encoded) => STANDARD.decode(encoded).map_err(|_| {
            format!("{}: the secret after the prefix whsec_ is not valid Base64", file.display())
        })?,
        None => secret.as_bytes().to_vec(),
    });
    Ok(hmac::Key::new(hmac::HMAC_SHA256, &bytes))
}

/// Returns the delay from the `Retry-After` header, which contains seconds or a date (RFC 9110, section 10.2.3).
/// Returns zero if the header is missing or invalid.
fn retry_after(headers: &http::HeaderMap) -> Duration {
    let value = headers.get(http::header::RETRY_AFTER).and_then(|value| value.to_str().ok());
    let value = value.unwrap_or_default();
    let until_date =
        || httpdate::parse_http_date(value).ok()?.duration_since(SystemTime::now()).ok();
    value.parse().ok().map(Duration::from_secs).or_else(until_date).unwrap_or_default()
}

/// Redacts the token and the URL's path and query from a response body, because a server may echo them.
fn without_secrets(text: String, address: &Url, token: Option<&str>) -> String {
    let decoded: Vec<_> = address.query_pairs().map(|(_, value)| value).collect();
    let parts = [address.path()].into_iter().chain(address.path().split('/'));
    let parts = parts.chain(address.query().unwrap_or_default().split(['&', '=']));
    let parts = parts.chain(decoded.iter().map(|value| &**value));
    let secrets = parts.filter(|part| part.len() >= MIN_SECRET_BYTES).chain(token);
    secrets.fold(text, |text, secret| text.replace(secret, "[secret]"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_is_cached_until_the_ca_file_changes() {
        let dir = tempfile::tempdir().unwrap();
        let renew = || {
            let own = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
            std::fs::write(dir.path().join("ca.pem"), own.cert.pem()).unwrap();
        };
        let (to, ca) = ("https://localhost".to_owned(), Some("ca.pem".into()));
        let config = FollowConfig { to, ca, ..FollowConfig::default() };
        let hook = WebHook::parse(&config, dir.path()).unwrap();
        // Clone the webhook, as each delivery does, to check that clones share the cached client.
        let agent = || hook.clone().agent();
        renew();
        let (first, second) = (agent().unwrap(), agent().unwrap());
        assert!(std::ptr::eq(first.config(), second.config()));
        renew();
        assert!(!std::ptr::eq(first.config(), agent().unwrap().config()));
        std::fs::remove_file(dir.path().join("ca.pem")).unwrap();
        assert!(agent().is_err());
    }
}
