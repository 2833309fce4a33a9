//! The OpenID Connect client (authorization code flow with PKCE) of the aggregator's portal and the data steward's
//! web interface (the desk).
//!
//! Submodules call the provider, verify its tokens, extract their claims, and limit the load from unauthenticated
//! requests. Sign-in is stateless, so one process may begin it and another finish it. This module is independent of
//! pages, cookies and authorisation; [`crate::web::SignInFlow`] takes a browser through a sign-in.

mod claims;
mod client_key;
mod id_token;
pub mod limits;
mod provider;
mod refusal;
mod secret;
mod settings;

use std::path::Path;
use std::sync::Arc;
use std::time::{Instant, UNIX_EPOCH};

use serde::Deserialize;

use self::limits::{CallLimiter, RedeemedSignIns, RefusalLogThrottle};
use self::provider::Provider;
use self::refusal::one_line;

pub use self::claims::Claims;
pub use self::refusal::Refusal;
pub use self::secret::Secret;
pub use self::settings::{
    ProviderSettings, SignOutMethod, is_email_key, matches_user, subject_key,
};

/// Path that starts a sign-in, relative to the site's URL.
pub const SIGN_IN_PATH: &str = "/sign-in";

/// Path of the redirect URI, relative to the site's URL.
pub const CALLBACK_PATH: &str = "/sign-in/back";

/// Path of the back-channel logout endpoint.
pub const BACK_CHANNEL_LOGOUT: &str = "/sign-in/logout";

/// Path of the portal's page that ends the user's session at the provider.
pub const SIGN_OUT_PATH: &str = "/sign-out";

/// Maximum length in bytes of the path to return to after sign-in.
const MAX_RETURN_PATH_BYTES: usize = 200;

/// The OpenID Connect relying party (client) of one web interface.
pub struct RelyingParty {
    provider: Arc<Provider>,
    begin_limiter: CallLimiter,
    finish_limiter: CallLimiter,
    logout_limiter: CallLimiter,
    redeemed: RedeemedSignIns,
    log_throttle: RefusalLogThrottle,
}

/// The query parameters of the provider's redirect.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct CallbackParams {
    /// Must match the browser's cookie before any other field is trusted: see [`Secret::has_state`].
    pub state: String,
    code: Option<String>,
    iss: Option<String>,
    error: Option<String>,
    error_description: Option<String>,
}

impl RelyingParty {
    /// Reads the configured files, relative to `folder`, without contacting the provider. `site` is the URL of the
    /// portal or desk, without a trailing slash.
    ///
    /// # Errors
    /// If a configured file cannot be used. The message names it.
    pub fn new(settings: &ProviderSettings, folder: &Path, site: String) -> anyhow::Result<Self> {
        let provider = Arc::new(Provider::new(settings, folder, site)?);
        let (begin_limiter, finish_limiter, logout_limiter) =
            (CallLimiter::new(), CallLimiter::new(), CallLimiter::new());
        let (redeemed, log_throttle) = (RedeemedSignIns::default(), RefusalLogThrottle::default());
        Ok(Self { provider, begin_limiter, finish_limiter, logout_limiter, redeemed, log_throttle })
    }

    /// Checks that the provider responds, matches the configured issuer, publishes signing keys, and accepts this
    /// daemon's OAuth client credentials. This call blocks.
    ///
    /// # Errors
    /// If a check fails. The message is written for the operator.
    pub fn try_provider(&self) -> Result<(), String> {
        self.provider
            .keys()
            .and_then(|_| self.provider.check_credentials())
            .map_err(|refusal| refusal.operator_message())
    }

    /// Returns the authorization URL. The OAuth `state` parameter, the nonce and the PKCE verifier are derived from
    /// `browser`, a secret that only the browser holds. If `has_signed_out`, the browser's last user signed out, so the
    /// provider must authenticate the user again.
    ///
    /// # Errors
    /// If the provider is unavailable.
    pub async fn begin(&self, browser: Secret, has_signed_out: bool) -> Result<String, Refusal> {
        let provider = self.provider.clone();
        self.begin_limiter.run(move || provider.authorization_url(&browser, has_signed_out)).await
    }

    /// Completes a sign-in from the provider's redirect, and returns the user and their ID token. Each `browser` secret
    /// can be used for only one code exchange.
    ///
    /// # Errors
    /// The reason why the sign-in was refused.
    pub async fn finish(
        &self,
        browser: Secret,
        callback: CallbackParams,
    ) -> Result<(Claims, Secret), Refusal> {
        if !browser.has_state(&callback.state) {
            return Err(Refusal::UnknownSignIn);
        }
        // Check the `iss` parameter to prevent mix-up attacks (RFC 9207).
        if callback.iss.is_some_and(|issuer| issuer != self.provider.settings.issuer) {
            return Err(Refusal::Token("the response comes from another issuer"));
        }
        if let Some(error) = callback.error {
            let description =
                callback.error_description.map(|description| format!(" ({description})"));
            return Err(Refusal::Declined(one_line(error + &description.unwrap_or_default())));
        }
        let code = callback.code.ok_or(Refusal::UnknownSignIn)?;
        if !self.redeemed.record_first_use(&browser) {
            return Err(Refusal::UnknownSignIn);
        }
        let provider = self.provider.clone();
        let call = move || {
            let (tokens, settings) = (provider.redeem(&browser, &code)?, &provider.settings);
            // On every sign-in, fetch the provider's public keys after receiving the ID token, so that a new key is
            // accepted and a revoked key is rejected at once.
            let keys = provider.keys()?;
            let verified = id_token::check(
                tokens.id_token.reveal(),
                &keys,
                settings,
                &browser.nonce(),
                unix_now(),
            )?;
            claims::check_required(&verified, settings)?;
            let body = match &tokens.access_token {
                Some(token) if claims::needs_user_info(&verified, settings) => {
                    provider.user_info(token)
                }
                _ => Ok(None),
            };
            // Pass a UserInfo failure on in the claims instead of failing here. The ID token still identifies the
            // user, and the caller needs that to revoke the roles that can no longer be confirmed.
            let check =
                |body: Vec<u8>| id_token::check_user_info(&body, &keys, settings, &verified);
            let user_info = body.and_then(|body| body.map(check).transpose());
            Ok((Claims::new(&verified, &user_info, settings), tokens.id_token))
        };
        self.finish_limiter.run(call).await
    }

    /// Returns the URL that ends the browser's session at the provider; `None` if the provider or the settings do not
    /// allow that.
    ///
    /// # Errors
    /// If the provider is unavailable.
    pub async fn sign_out_address(
        &self,
        id_token: Option<Secret>,
    ) -> Result<Option<String>, Refusal> {
        let provider = self.provider.clone();
        self.begin_limiter.run(move || provider.sign_out_address(id_token.as_ref())).await
    }

    /// Verifies a logout token (OpenID Connect Back-Channel Logout). Returns its subject and a cutoff in Unix seconds:
    /// the subject's sessions that began before the cutoff must end.
    ///
    /// # Errors
    /// If the token is invalid, or the provider is unavailable.
    pub async fn check_logout(&self, logout_token: String) -> Result<(String, i64), Refusal> {
        id_token::precheck_logout(&logout_token, &self.provider.settings, unix_now())?;
        let provider = self.provider.clone();
        let check = move || {
            id_token::check_logout(&logout_token, &provider.keys()?, &provider.settings, unix_now())
        };
        let (subject, issued_at) = self.logout_limiter.run(check).await?;
        Ok((subject, issued_at.saturating_add(id_token::MAX_CLOCK_SKEW)))
    }

    /// Logs why a sign-in was refused, with a rate limit. `subject` is the user's identifier at the provider.
    pub fn log(&self, refusal: &Refusal, subject: Option<&str>) {
        if let Some(left_out) = self.log_throttle.admit_line(refusal, Instant::now()) {
            // The log field `left_out` is the number of refusals that the rate limit kept out of the log.
            let left_out = Some(left_out).filter(|count| *count > 0);
            tracing::warn!(subject, left_out, "a sign-in failed: {}", refusal.operator_message());
        }
    }
}

/// Returns `next` if it is a local path that needs no escaping and neither signs in nor out; otherwise the home page.
pub fn safe_return_path(next: &str) -> &str {
    let is_plain = next.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-_.".contains(&byte));
    let is_local = next.starts_with('/') && !next.contains("//") && !next.contains("/.");
    if is_plain
        && is_local
        && next.len() <= MAX_RETURN_PATH_BYTES
        && !next.starts_with(SIGN_IN_PATH)
        && next != SIGN_OUT_PATH
    {
        next
    } else {
        "/"
    }
}

fn unix_now() -> i64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().cast_signed()
}
