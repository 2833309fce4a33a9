//! Settings for the OpenID Connect provider, and the syntax that identifies a user in settings.

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};

use crate::https::parse_secure_url;

/// Prefix that marks a user's identifier in the settings as an OpenID Connect subject, even if it looks like an email
/// address.
const SUBJECT_PREFIX: &str = "sub:";

/// Values of `prompt` with which a person can sign in (OpenID Connect Core, 3.1.2.1).
const PROMPTS: [&str; 3] = ["login", "select_account", "consent"];

/// The settings that the portal's `[sign_in]` and the desk's `[desk.sign_in]` have in common. Each section flattens
/// them into its own, and denies unknown fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProviderSettings {
    /// The provider's issuer URL, exactly as it appears in tokens. Users are identified by issuer and subject, so
    /// changing this setting gives every user of the portal a new account.
    pub issuer: String,
    /// This site's client ID at the provider. The redirect URI to register is the site's URL followed by
    /// `/sign-in/back`.
    pub client: String,
    /// File with the client secret. It must be readable only by the service's user, and is read again at each sign-in.
    /// Omit this setting for a public OAuth client, which has no secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_secret_file: Option<PathBuf>,
    /// PEM file with the client's private key (RSA, P-256 or P-384), for authentication by `private_key_jwt`. An
    /// alternative to `client_secret_file`, with the same rules for the file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_key_file: Option<PathBuf>,
    /// The key ID (`kid`) of `client_key_file` at the provider. Needed if the client has several registered keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_key_id: Option<String>,
    /// PEM file with certificate authorities to trust for the provider, in addition to the system's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_file: Option<PathBuf>,
    /// Assurance levels to request from the provider; Login.gov requires them. If any are listed, the ID token's `acr`
    /// claim must be one of them. If `required_claims` has an entry for `acr`, the claim is checked against that entry
    /// instead.
    #[serde(default, skip_serializing_if = "Vec::is_empty", deserialize_with = "list_or_words")]
    #[schemars(with = "Vec<String>")]
    pub acr_values: Vec<String>,
    /// Claims that the ID token must contain, as in `{ amr = ["mfa"] }`. Each claim must have at least one of the
    /// values listed for it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub required_claims: BTreeMap<String, Vec<String>>,
    /// The `prompt` parameter sent to the provider at every sign-in: `login`, `select_account` or `consent`. By
    /// default, `login` is sent after a sign-out in the same browser, and the parameter is omitted otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prompt: Option<String>,
    /// Whether to query the provider's UserInfo endpoint when the ID token lacks the user's groups or verified email
    /// address and this site needs that information.
    #[serde(default = "default_userinfo")]
    pub userinfo: bool,
    /// Scopes to ask for besides `openid`. The calling code sets this field and the following ones; they are not
    /// deserialised.
    #[serde(skip)]
    pub scopes: Vec<String>,
    /// How a sign-out is forwarded to the provider.
    #[serde(skip)]
    pub sign_out: SignOutMethod,
    /// The claim that lists a person's groups, if the site needs them.
    #[serde(skip)]
    pub groups_claim: Option<String>,
    /// The claim with a person's organisation, if the site shows it.
    #[serde(skip)]
    pub organisation_claim: Option<String>,
    /// Whether the site admits people by their verified email address.
    #[serde(skip)]
    pub needs_email: bool,
}

/// The parameters sent to the provider when a user signs out (OpenID Connect RP-Initiated Logout).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum SignOutMethod {
    /// Send the client ID and the ID token. The browser stays at the provider, so no redirect URI has to be registered.
    #[default]
    IdToken,
    /// Send the client ID and the portal's URL with a trailing `/`. That URL must be registered at the provider as a
    /// post-logout redirect URI. Use this method for Login.gov.
    ClientId,
    /// Do not contact the provider. The user's session at the provider continues.
    Local,
}

/// Deserialises a list of strings, or one space-separated string, which is the form that providers' guides use.
fn list_or_words<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum ListOrWords {
        List(Vec<String>),
        Words(String),
    }
    Ok(match ListOrWords::deserialize(deserializer)? {
        ListOrWords::List(values) => values,
        ListOrWords::Words(text) => text.split_whitespace().map(str::to_owned).collect(),
    })
}

/// Whether a user identifier in the settings is an email address. An email address is never matched against a subject,
/// because some providers let users choose their subject.
pub fn is_email_key(key: &str) -> bool {
    key.contains('@') && !key.starts_with(SUBJECT_PREFIX)
}

/// Whether the user identifier `key` from the settings matches a user's subject or email address. `email` must be
/// verified or empty.
pub fn matches_user(key: &str, subject: &str, email: &str) -> bool {
    if is_email_key(key) {
        key.eq_ignore_ascii_case(email)
    } else {
        key.strip_prefix(SUBJECT_PREFIX).unwrap_or(key) == subject
    }
}

/// Formats a subject as a user identifier for the settings, with the `sub:` prefix if it would otherwise be ambiguous.
pub fn subject_key(subject: &str) -> String {
    let needs_prefix = subject.contains('@') || subject.starts_with(SUBJECT_PREFIX);
    format!("{}{subject}", if needs_prefix { SUBJECT_PREFIX } else { "" })
}

fn default_userinfo() -> bool {
    true
}

impl ProviderSettings {
    /// Checks the values.
    ///
    /// # Errors
    /// If a value is invalid. The message starts with the setting's name.
    pub fn check(&self) -> Result<(), String> {
        let issuer = parse_secure_url(&self.issuer).map_err(|e| format!("sign_in.issuer: {e}"))?;
        if issuer.query().is_some() || self.issuer.contains("/.well-known/") {
            return Err(
                "sign_in.issuer: must be the provider's base URL, without `?` or /.well-known/"
                    .into(),
            );
        }
        for (key, text) in
            [("client", Some(&self.client)), ("client_key_id", self.client_key_id.as_ref())]
        {
            if text.is_some_and(|text| text.trim().is_empty()) {
                return Err(format!("sign_in.{key}: is empty"));
            }
        }
        let is_word = |scope: &String| !scope.is_empty() && !scope.contains(char::is_whitespace);
        if !self.scopes.iter().all(is_word) {
            return Err(
                "sign_in.scopes: scopes must be one word each, as in [\"profile\", \"groups\"]"
                    .into(),
            );
        }
        if !self.acr_values.iter().all(is_word) {
            return Err("sign_in.acr_values: each entry must be one value without spaces".into());
        }
        if let Some((claim, _)) = self.required_claims.iter().find(|(_, values)| values.is_empty())
        {
            return Err(format!(
                "sign_in.required_claims: {claim}: needs at least one accepted value"
            ));
        }
        if self.prompt.as_deref().is_some_and(|prompt| !PROMPTS.contains(&prompt)) {
            return Err(format!("sign_in.prompt: must be one of {}", PROMPTS.join(", ")));
        }
        if self.client_key_file.is_some() && self.client_secret_file.is_some() {
            return Err("sign_in: set either client_secret_file or client_key_file".into());
        }
        if self.client_key_id.is_some() && self.client_key_file.is_none() {
            return Err("sign_in.client_key_id: needs client_key_file".into());
        }
        Ok(())
    }
}
