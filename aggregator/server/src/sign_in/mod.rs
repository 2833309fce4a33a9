//! Sign-in by the organisation's OpenID Connect provider: the authorization code flow with PKCE.
//!
//! `provider.rs` asks the provider, `id_token.rs` checks what it says, `people.rs` makes a member of that, and `codes.rs`
//! lets such a member give a command a certificate. Nothing of a sign-in is in this process: one may begin it and another
//! end it. Must not know: pages and cookies.

pub mod codes;
mod id_token;
pub mod people;
mod provider;
mod refusal;
mod secret;

use std::path::Path;
use std::sync::Arc;

use tokio::sync::Semaphore;

use crate::config::{Config, SignInConfig};
use crate::unix_now;
use provider::Provider;

pub use id_token::Claims;
pub use refusal::Refusal;
pub use secret::Secret;

/// Where the provider sends browsers back to, after the portal's address.
pub const BACK: &str = "/sign-in/back";

/// Calls of the provider at the same time: strangers can cause them, and each takes a thread.
const CALLS: usize = 8;

/// The way to the provider and back.
pub struct SignIn {
    provider: Arc<Provider>,
    calls: Arc<Semaphore>,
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
        let back = format!("{}{BACK}", portal.address(&config.hosts));
        let provider = Arc::new(Provider::new(settings, folder, back)?);
        Ok(Some(Self { provider, calls: Arc::new(Semaphore::new(CALLS)) }))
    }

    /// The section of the configuration.
    pub fn settings(&self) -> &SignInConfig {
        &self.provider.settings
    }

    /// Whether the provider answers, is the one that the settings name, and has keys. Blocks.
    ///
    /// # Errors
    /// What is wrong, for the operator.
    pub fn try_provider(&self) -> Result<(), String> {
        self.provider.keys().map(drop).map_err(|refusal| refusal.for_operators())
    }

    /// Where a browser goes to sign in. State, nonce and PKCE verifier follow from `browser`, which it alone has.
    ///
    /// # Errors
    /// If the provider cannot be asked.
    pub async fn begin(&self, browser: Secret) -> Result<String, Refusal> {
        self.ask(move |provider| provider.address(&browser)).await
    }

    /// Who has signed in, by the code with which a browser has come back.
    ///
    /// # Errors
    /// Why nobody has.
    pub async fn finish(&self, browser: Secret, code: String) -> Result<Claims, Refusal> {
        self.ask(move |provider| {
            let token = provider.redeem(&browser, &code)?;
            // After the token, and each time: a new key works at once, and one that was taken back no more.
            let keys = provider.keys()?;
            id_token::check(&token, &keys, &provider.settings, &browser.nonce(), unix_now())
        })
        .await
    }

    async fn ask<T: Send + 'static>(
        &self,
        call: impl FnOnce(&Provider) -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        // Goes with the call, which a browser that leaves does not end.
        let place = self.calls.clone().acquire_owned().await;
        let provider = self.provider.clone();
        let done = tokio::task::spawn_blocking(move || {
            let _place = place;
            call(&provider)
        });
        done.await.map_err(|error| Refusal::Here(error.to_string()))?
    }
}

#[cfg(test)]
pub(crate) mod fixtures;
