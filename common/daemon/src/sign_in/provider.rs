//! Blocking requests to the identity provider: OpenID Connect Discovery, signing keys, the code exchange and UserInfo.
//! This module does not verify tokens.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::https::{Client, HttpResponse, parse_secure_url};
use anyhow::anyhow;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use url::{Url, form_urlencoded};
use zeroize::Zeroizing;

use super::client_key::{ASSERTION_TYPE, ClientKey};
use super::refusal::Refusal;
use super::secret::{Secret, challenge};
use super::settings::{ProviderSettings, SignOutMethod};
use super::unix_now;

/// Timeout of one request. A sign-in makes up to four requests, which must fit within the web server's time limit for
/// one page.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the discovery document is cached. The time is short so that the daemon's web interface detects a provider
/// outage and shows an error, instead of redirecting the browser to an unreachable provider.
const DISCOVERY_CACHE_LIFETIME: Duration = Duration::from_secs(10);

/// A client for the organisation's identity provider.
pub struct Provider {
    pub(super) settings: ProviderSettings,
    client: Client,
    secret_file: Option<PathBuf>,
    key_file: Option<PathBuf>,
    /// The URL of this daemon's web interface (not of the provider), without a slash at the end.
    site: String,
    cached_endpoints: Mutex<Option<(Instant, Arc<Endpoints>)>>,
}

/// Endpoints and capabilities from the provider's discovery document.
struct Endpoints {
    authorization: Url,
    token: Url,
    keys: Url,
    /// `Err` if the URL is insecure, which is reported only when UserInfo is needed.
    user_info: Option<Result<Url, Refusal>>,
    end_session: Option<Url>,
    /// Whether the provider accepts the client secret only in the form body, not in a header.
    wants_secret_in_form: bool,
}

/// Unverified tokens returned by the token endpoint.
pub struct Tokens {
    pub id_token: Secret,
    pub access_token: Option<Secret>,
}

impl Provider {
    /// Creates the client and validates the configured files, whose paths are relative to `folder`.
    pub fn new(settings: &ProviderSettings, folder: &Path, site: String) -> anyhow::Result<Self> {
        let authorities = settings.ca_file.as_ref().map(|path| folder.join(path));
        let client = Client::new(authorities.as_deref(), REQUEST_TIMEOUT);
        let provider = Self {
            settings: settings.clone(),
            client: client.map_err(|problem| anyhow!("sign_in.ca_file: {problem}"))?,
            secret_file: settings.client_secret_file.as_ref().map(|path| folder.join(path)),
            key_file: settings.client_key_file.as_ref().map(|path| folder.join(path)),
            site,
            cached_endpoints: Mutex::default(),
        };
        provider.secret().map_err(anyhow::Error::msg)?;
        provider.key().map_err(anyhow::Error::msg)?;
        Ok(provider)
    }

    /// Returns the URL at which a browser signs in. `browser` is that browser's secret, from which the `state`
    /// parameter, the nonce and the PKCE verifier are derived. If the browser `has_signed_out`, the provider must not
    /// reuse the previous user's session.
    pub fn authorization_url(
        &self,
        browser: &Secret,
        has_signed_out: bool,
    ) -> Result<String, Refusal> {
        let mut address = self.endpoints()?.authorization.clone();
        let extra_scopes = self.settings.scopes.iter().filter(|scope| *scope != "openid");
        let scopes = extra_scopes.fold("openid".to_owned(), |all, scope| format!("{all} {scope}"));
        address
            .query_pairs_mut()
            .append_pair("response_type", "code")
            .append_pair("client_id", &self.settings.client)
            .append_pair("redirect_uri", &self.redirect_uri())
            .append_pair("scope", &scopes)
            .append_pair("state", &browser.state())
            .append_pair("nonce", &browser.nonce())
            .append_pair("code_challenge", &challenge(&browser.verifier()))
            .append_pair("code_challenge_method", "S256");
        let acr_values =
            Some(self.settings.acr_values.join(" ")).filter(|acr_values| !acr_values.is_empty());
        let prompt = self.settings.prompt.as_deref().or(has_signed_out.then_some("login"));
        address
            .query_pairs_mut()
            .extend_pairs(acr_values.map(|acr_values| ("acr_values", acr_values)))
            .extend_pairs(prompt.map(|prompt| ("prompt", prompt)));
        Ok(address.into())
    }

    /// Returns the URL at which a browser ends its session at the provider, if the provider and the settings allow
    /// that.
    pub fn sign_out_address(&self, id_token: Option<&Secret>) -> Result<Option<String>, Refusal> {
        let home_page = format!("{}/", self.site);
        let parameter = match self.settings.sign_out {
            SignOutMethod::Local => return Ok(None),
            SignOutMethod::IdToken => id_token.map(|token| ("id_token_hint", token.reveal())),
            SignOutMethod::ClientId => Some(("post_logout_redirect_uri", home_page.as_str())),
        };
        let Some(mut address) = self.endpoints()?.end_session.clone() else { return Ok(None) };
        address
            .query_pairs_mut()
            .append_pair("client_id", &self.settings.client)
            .extend_pairs(parameter);
        Ok(Some(address.into()))
    }

    /// Exchanges an authorization code for tokens.
    pub fn redeem(&self, browser: &Secret, code: &str) -> Result<Tokens, Refusal> {
        let (status, document) = self.request_tokens(browser, code)?;
        let text = |key: &str| document.get(key).and_then(Value::as_str);
        match (status, text("id_token"), text("error")) {
            (200, Some(token), _) => Ok(Tokens {
                id_token: Secret::new(token),
                access_token: text("access_token").map(Secret::new),
            }),
            (_, _, Some("invalid_grant")) => Err(Refusal::UnknownSignIn),
            // Omit the error description, because some providers echo the request in it.
            (_, _, Some(error)) => Err(Refusal::misconfigured(format!(
                "the provider answers \"{error}\" to this site's client ID and credentials"
            ))),
            _ => Err(Refusal::misconfigured(format!(
                "the provider answers with status {status} and no ID token"
            ))),
        }
    }

    /// Checks this daemon's OAuth client secret or key by redeeming an authorization code that does not exist: a
    /// provider normally authenticates the client before it looks at the code (RFC 6749, 4.1.3 and 5.2). If it checks
    /// the code first, wrong credentials go undetected.
    pub fn check_credentials(&self) -> Result<(), Refusal> {
        let dummy_secret = Secret::generate().map_err(Refusal::Internal)?;
        let (status, document) = self.request_tokens(&dummy_secret, &dummy_secret.state())?;
        let is_refused = match document.get("error").and_then(Value::as_str) {
            Some("invalid_client" | "unauthorized_client") => true,
            Some("invalid_grant") => false,
            _ => status == 401,
        };
        if !is_refused {
            return Ok(());
        }
        let setting =
            if self.key_file.is_some() { "client_key_file" } else { "client_secret_file" };
        Err(Refusal::misconfigured(format!(
            "the provider refuses the client (invalid_client): check sign_in.client and sign_in.{setting}"
        )))
    }

    /// The body of the UserInfo response; `None` if the provider has no such endpoint.
    pub fn user_info(&self, access_token: &Secret) -> Result<Option<Vec<u8>>, Refusal> {
        let Some(address) = self.endpoints()?.user_info.clone().transpose()? else {
            return Ok(None);
        };
        let header = Zeroizing::new(format!("Bearer {}", access_token.reveal()));
        match check_available(&address, self.client.get_authorized(&address, &header))? {
            HttpResponse { status: 200, body } => Ok(Some(body)),
            HttpResponse { status, .. } => Err(Refusal::misconfigured(format!(
                "the provider's UserInfo endpoint answers with status {status}; check sign_in.scopes, or set \
                 sign_in.userinfo = false"
            ))),
        }
    }

    /// Fetches the provider's current signing keys, as JSON Web Keys.
    pub fn keys(&self) -> Result<Vec<Value>, Refusal> {
        let document = self.fetch_document(&self.endpoints()?.keys)?;
        let keys = document.get("keys").and_then(Value::as_array).filter(|keys| !keys.is_empty());
        keys.cloned().ok_or_else(|| Refusal::misconfigured("the provider publishes no keys"))
    }

    fn redirect_uri(&self) -> String {
        format!("{}{}", self.site, super::CALLBACK_PATH)
    }

    /// Sends an authorization code to the token endpoint, and returns the response's status and body.
    fn request_tokens(&self, browser: &Secret, code: &str) -> Result<(u16, Value), Refusal> {
        let (endpoints, verifier, redirect_uri) =
            (self.endpoints()?, browser.verifier(), self.redirect_uri());
        let (client, secret) =
            (self.settings.client.as_str(), self.secret().map_err(Refusal::Internal)?);
        let key = self.key().map_err(Refusal::Internal)?;
        let assertion =
            key.map(|key| key.assertion(&self.settings, endpoints.token.as_str(), unix_now()));
        let assertion = assertion.transpose().map_err(Refusal::Internal)?;
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", redirect_uri.as_str()),
            ("code_verifier", verifier.as_str()),
        ];
        let mut header = None;
        match &secret {
            Some(secret) if !endpoints.wants_secret_in_form => {
                header = Some(basic_auth_header(client, secret))
            }
            Some(secret) => {
                form.extend([("client_id", client), ("client_secret", secret.as_str())])
            }
            None => form.push(("client_id", client)),
        }
        if let Some(assertion) = &assertion {
            form.extend([
                ("client_assertion_type", ASSERTION_TYPE),
                ("client_assertion", assertion.as_str()),
            ]);
        }
        let header = header.as_ref().map(|header| header.as_str());
        parse_json_response(&endpoints.token, self.client.post(&endpoints.token, &form, header))
    }

    fn endpoints(&self) -> Result<Arc<Endpoints>, Refusal> {
        let lock = || self.cached_endpoints.lock().unwrap_or_else(PoisonError::into_inner);
        let cached = lock().clone();
        if let Some((_, endpoints)) =
            cached.filter(|(at, _)| at.elapsed() < DISCOVERY_CACHE_LIFETIME)
        {
            return Ok(endpoints);
        }
        let endpoints = Arc::new(self.discover()?);
        *lock() = Some((Instant::now(), endpoints.clone()));
        Ok(endpoints)
    }

    fn discover(&self) -> Result<Endpoints, Refusal> {
        let issuer = &self.settings.issuer;
        let address = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let address = parse_secure_url(&address).map_err(Refusal::misconfigured)?;
        let document = self.fetch_document(&address)?;
        let text = |key: &str| document.get(key).and_then(Value::as_str).unwrap_or_default();
        if text("issuer") != issuer {
            let reported_issuer = text("issuer");
            return Err(Refusal::misconfigured(format!(
                "the provider reports the issuer \"{reported_issuer}\", and this site expects \"{issuer}\""
            )));
        }
        let endpoint = |key: &str| match parse_secure_url(text(key)) {
            Ok(url) if url.scheme() == "https" || url.scheme() == address.scheme() => Ok(url),
            _ => {
                Err(Refusal::misconfigured(format!("the provider's {key} is not an https address")))
            }
        };
        let methods =
            document.get("token_endpoint_auth_methods_supported").and_then(Value::as_array);
        let supports =
            |method: &str| methods.is_some_and(|all| all.iter().any(|one| one == method));
        Ok(Endpoints {
            authorization: endpoint("authorization_endpoint")?,
            token: endpoint("token_endpoint")?,
            keys: endpoint("jwks_uri")?,
            user_info: (!text("userinfo_endpoint").is_empty())
                .then(|| endpoint("userinfo_endpoint")),
            end_session: endpoint("end_session_endpoint").ok(),
            wants_secret_in_form: supports("client_secret_post")
                && !supports("client_secret_basic"),
        })
    }

    fn fetch_document(&self, address: &Url) -> Result<Value, Refusal> {
        match parse_json_response(address, self.client.get(address))? {
            (200, document) if document.is_object() => Ok(document),
            (status, _) => Err(Refusal::misconfigured(format!(
                "{address} answers with status {status} and no valid OpenID Connect document"
            ))),
        }
    }

    fn key(&self) -> Result<Option<ClientKey>, String> {
        let key = self.key_file.as_deref().map(ClientKey::from_file).transpose();
        key.map_err(|problem| format!("sign_in.client_key_file: {problem}"))
    }

    fn secret(&self) -> Result<Option<Zeroizing<String>>, String> {
        let Some(path) = &self.secret_file else { return Ok(None) };
        let text = tributary_files::read_secret(path);
        let text = text.map_err(|error| format!("sign_in.client_secret_file: {error}"))?;
        match text.trim() {
            "" => Err(format!("sign_in.client_secret_file: {} is empty", path.display())),
            secret => Ok(Some(Zeroizing::new(secret.to_owned()))),
        }
    }
}

/// Returns the status and the parsed body, which is null if it is not JSON.
fn parse_json_response(
    address: &Url,
    answer: Result<HttpResponse, String>,
) -> Result<(u16, Value), Refusal> {
    let HttpResponse { status, body } = check_available(address, answer)?;
    Ok((status, serde_json::from_slice(&body).unwrap_or_default()))
}

/// Returns the response, or an error if the provider is unreachable or overloaded.
fn check_available(
    address: &Url,
    answer: Result<HttpResponse, String>,
) -> Result<HttpResponse, Refusal> {
    let answer = answer.map_err(|why| Refusal::ProviderUnavailable(format!("{address}: {why}")))?;
    if answer.status >= 500 || answer.status == 429 {
        return Err(Refusal::ProviderUnavailable(format!("{address}: status {}", answer.status)));
    }
    Ok(answer)
}

/// Builds the HTTP Basic header that authenticates the client (RFC 6749, 2.3.1).
fn basic_auth_header(client: &str, secret: &str) -> Zeroizing<String> {
    let encoded = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
    let credentials = Zeroizing::new(format!("{}:{}", encoded(client), encoded(secret)));
    Zeroizing::new(format!("Basic {}", STANDARD.encode(credentials.as_bytes())))
}
