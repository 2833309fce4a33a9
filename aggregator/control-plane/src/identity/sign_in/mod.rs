//! Sign-in by the organisation's OpenID Connect provider: the authorization code flow with PKCE.
//!
//! `provider.rs` asks the provider, `id_token.rs` checks what it says, `claims.rs` reads that, `people.rs` makes a member
//! of it, and `codes.rs` lets such a member give a command a certificate. `bounds.rs` holds strangers in check. No sign-in
//! needs this process: one may begin it and another end it. Must not know: pages and cookies.

pub mod bounds;
mod claims;
mod client_key;
pub mod codes;
mod id_token;
pub mod people;
mod provider;
mod refusal;
mod secret;

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use tributary_store::Store;

use crate::config::{Config, SignInConfig};
use crate::unix_now;
use bounds::{Calls, Logged, Redeemed};
use provider::Provider;

pub use claims::Claims;
pub use refusal::Refusal;
pub use secret::Secret;

/// Where the provider sends browsers back to, after the portal's address.
pub const BACK: &str = "/sign-in/back";

/// The way to the provider and back.
pub struct SignIn {
    provider: Arc<Provider>,
    beginning: Calls,
    finishing: Calls,
    signing_out: Calls,
    redeemed: Redeemed,
    logged: Logged,
}

impl SignIn {
    /// That of a configuration, if it has one. Reads the files that it names below `folder`, and asks nobody yet.
    ///
    /// # Errors
    /// Which file cannot be used.
    pub fn of(config: &Config, folder: &Path) -> anyhow::Result<Option<Self>> {
        let (Some(settings), Some(portal)) = (&config.sign_in, &config.portal) else {
            return Ok(None);
        };
        let provider = Arc::new(Provider::new(settings, folder, portal.address(&config.hosts))?);
        let (beginning, finishing, signing_out) = (Calls::new(), Calls::new(), Calls::new());
        let (redeemed, logged) = (Redeemed::default(), Logged::default());
        Ok(Some(Self { provider, beginning, finishing, signing_out, redeemed, logged }))
    }

    /// The section of the configuration.
    pub fn settings(&self) -> &SignInConfig {
        &self.provider.settings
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

    /// Who has signed in, with their ID token, by the code with which a browser has come back. It has one try.
    ///
    /// # Errors
    /// Why nobody has.
    pub async fn finish(&self, browser: Secret, code: String) -> Result<(Claims, Secret), Refusal> {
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

    /// Ends the portal sessions of the person whom a logout token names (OpenID Connect Back-Channel Logout).
    ///
    /// # Errors
    /// If the token does not hold, or the provider or the store cannot be asked.
    pub async fn end_sessions(&self, store: &Store, logout_token: String) -> Result<(), Refusal> {
        id_token::precheck_logout(&logout_token, self.settings(), unix_now())?;
        let provider = self.provider.clone();
        let check = move || {
            id_token::check_logout(&logout_token, &provider.keys()?, &provider.settings, unix_now())
        };
        let (subject, made_at) = self.signing_out.make(check).await?;
        let person = (self.settings().issuer.as_str(), subject.as_str());
        let sessions =
            store.end_sessions_of(person, made_at.saturating_add(id_token::SKEW)).await?;
        if sessions > 0 {
            tracing::info!(%subject, sessions, "signed out by the provider");
        }
        Ok(())
    }

    /// Writes into the log why somebody stays out, unless that comes too often. `subject` is who it is at the provider.
    pub fn log(&self, refusal: &Refusal, subject: Option<&str>) {
        if let Some(left_out) = self.logged.next(refusal, Instant::now()) {
            let left_out = Some(left_out).filter(|count| *count > 0);
            tracing::warn!(subject, left_out, "a sign-in failed: {}", refusal.for_operators());
        }
    }
}
