//! The client of an organisation's OpenID Connect provider: the authorization code flow with PKCE. The aggregator's portal and
//! a data steward's desk both use it.
//!
//! `provider.rs` calls the provider, `id_token.rs` verifies what it signs, `claims.rs` reads that, and `bounds.rs` limits what
//! strangers can cause. A sign-in needs no state in this process: one process may begin it and another end it. Must not
//! know: pages, cookies, and who is admitted.

pub mod bounds;
mod claims;
mod client_key;
mod id_token;
mod provider;
mod refusal;
mod secret;
mod settings;

use std::path::Path;
use std::sync::Arc;
use std::time::{Instant, UNIX_EPOCH};

use serde::Deserialize;

use self::bounds::{Calls, Logged, Redeemed};
use self::provider::Provider;
use self::refusal::one_line;

pub use self::claims::Claims;
pub use self::refusal::Refusal;
pub use self::secret::Secret;
pub use self::settings::{
    ProviderSettings, SignOutMethod, is_email_key, list_or_words, names_person, subject_key,
};

/// Where a sign-in begins, after the site's address.
pub const BEGIN: &str = "/sign-in";

/// Where the provider sends browsers back to, after the site's address.
pub const BACK: &str = "/sign-in/back";

/// Where the provider reports that a person has signed out there.
pub const BACK_CHANNEL_LOGOUT: &str = "/sign-in/logout";

/// How long a person may take at the provider, seconds.
pub const SECONDS_AT_PROVIDER: i64 = 900;

/// Longest address of a page to which a sign-in leads back, bytes.
const MAX_NEXT: usize = 200;

/// A site's client of the provider.
pub struct RelyingParty {
    provider: Arc<Provider>,
    beginning: Calls,
    finishing: Calls,
    signing_out: Calls,
    redeemed: Redeemed,
    logged: Logged,
}

/// The query with which the provider sends a browser back.
#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Returned {
    /// Has to fit the browser's cookie before anything else counts: see [`Secret::has_state`].
    pub state: String,
    code: Option<String>,
    iss: Option<String>,
    error: Option<String>,
    error_description: Option<String>,
}

impl RelyingParty {
    /// Reads the files that the settings name below `folder`, and calls nobody yet. `site` is the address of the pages,
    /// without a slash at the end.
    ///
    /// # Errors
    /// Which file cannot be used.
    pub fn new(settings: &ProviderSettings, folder: &Path, site: String) -> anyhow::Result<Self> {
        let provider = Arc::new(Provider::new(settings, folder, site)?);
        let (beginning, finishing, signing_out) = (Calls::new(), Calls::new(), Calls::new());
        let (redeemed, logged) = (Redeemed::default(), Logged::default());
        Ok(Self { provider, beginning, finishing, signing_out, redeemed, logged })
    }

    /// Whether the provider answers, is the one that the settings name, has keys, and accepts the client. Blocks.
    ///
    /// # Errors
    /// What is wrong, for the operator.
    pub fn try_provider(&self) -> Result<(), String> {
        self.provider
            .keys()
            .and_then(|_| self.provider.check_credentials())
            .map_err(|refusal| refusal.for_operators())
    }

    /// Where a browser goes to sign in. State, nonce and PKCE verifier follow from `browser`, which it alone has.
    /// `has_signed_out`: the last person in this browser signed out, so the provider has to ask who is there.
    ///
    /// # Errors
    /// If the provider cannot be asked.
    pub async fn begin(&self, browser: Secret, has_signed_out: bool) -> Result<String, Refusal> {
        let provider = self.provider.clone();
        self.beginning.make(move || provider.address(&browser, has_signed_out)).await
    }

    /// Who has signed in, with their ID token, by the answer with which a browser has come back. It has one try.
    ///
    /// # Errors
    /// Why nobody has.
    pub async fn finish(
        &self,
        browser: Secret,
        returned: Returned,
    ) -> Result<(Claims, Secret), Refusal> {
        if !browser.has_state(&returned.state) {
            return Err(Refusal::NotBegun);
        }
        // RFC 9207.
        if returned.iss.is_some_and(|issuer| issuer != self.provider.settings.issuer) {
            return Err(Refusal::Token("the answer comes from another issuer"));
        }
        if let Some(error) = returned.error {
            let words = returned.error_description.map(|words| format!(" ({words})"));
            return Err(Refusal::Declined(one_line(error + &words.unwrap_or_default())));
        }
        let code = returned.code.ok_or(Refusal::NotBegun)?;
        if !self.redeemed.is_first(&browser) {
            return Err(Refusal::NotBegun);
        }
        let provider = self.provider.clone();
        let call = move || {
            let (tokens, settings) = (provider.redeem(&browser, &code)?, &provider.settings);
            // After the token, and each time: a new key works at once, and one that was taken back no more.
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
            // A failure here does not end the call: the token shows who it is, and their unconfirmed roles have to end.
            let check =
                |body: Vec<u8>| id_token::check_user_info(&body, &keys, settings, &verified);
            let user_info = body.and_then(|body| body.map(check).transpose());
            Ok((Claims::new(&verified, &user_info, settings), tokens.id_token))
        };
        self.finishing.make(call).await
    }

    /// Where a browser goes to end its session at the provider; `None` if the provider or the settings do not allow that.
    ///
    /// # Errors
    /// If the provider cannot be asked.
    pub async fn sign_out_address(
        &self,
        id_token: Option<Secret>,
    ) -> Result<Option<String>, Refusal> {
        let provider = self.provider.clone();
        self.beginning.make(move || provider.sign_out_address(id_token.as_ref())).await
    }

    /// Verifies a logout token (OpenID Connect Back-Channel Logout). Returns its subject, and the time in Unix seconds up to
    /// which that person's sessions are meant.
    ///
    /// # Errors
    /// If the token does not hold, or the provider cannot be asked.
    pub async fn check_logout(&self, logout_token: String) -> Result<(String, i64), Refusal> {
        id_token::precheck_logout(&logout_token, &self.provider.settings, unix_now())?;
        let provider = self.provider.clone();
        let check = move || {
            id_token::check_logout(&logout_token, &provider.keys()?, &provider.settings, unix_now())
        };
        let (subject, made_at) = self.signing_out.make(check).await?;
        Ok((subject, made_at.saturating_add(id_token::SKEW)))
    }

    /// Logs why a sign-in was refused, with a rate limit. `subject` is who it is at the provider.
    pub fn log(&self, refusal: &Refusal, subject: Option<&str>) {
        if let Some(left_out) = self.logged.next(refusal, Instant::now()) {
            let left_out = Some(left_out).filter(|count| *count > 0);
            tracing::warn!(subject, left_out, "a sign-in failed: {}", refusal.for_operators());
        }
    }
}

/// An address within the site that needs no escaping anywhere; the first page for any other, and for the sign-in itself.
pub fn own_page(next: &str) -> &str {
    let is_plain = next.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-_.".contains(&byte));
    let is_here = next.starts_with('/') && !next.contains("//") && !next.contains("/.");
    if is_plain && is_here && next.len() <= MAX_NEXT && !next.starts_with(BEGIN) {
        next
    } else {
        "/"
    }
}

fn unix_now() -> i64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().cast_signed()
}
