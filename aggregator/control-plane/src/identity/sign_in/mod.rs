//! Sign-in at the aggregator by the organisation's OpenID Connect provider.
//!
//! [`RelyingParty`] says who is there, `people.rs` makes a member of that, and `codes.rs` lets such a member give a command a
//! certificate. Must not know: pages and cookies.

pub mod codes;
mod no_access;
pub mod people;

use std::path::Path;

use tributary_daemon::sign_in::RelyingParty;
use tributary_store::Store;

use crate::config::{Config, SignInConfig};

pub use tributary_daemon::sign_in::{BACK, Claims, Refusal, Secret, bounds};

/// The client of the provider, with the aggregator's rules about roles.
pub struct SignIn {
    /// The client.
    pub provider: RelyingParty,
    settings: SignInConfig,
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
        let provider =
            RelyingParty::new(&settings.provider(), folder, portal.address(&config.hosts))?;
        Ok(Some(Self { provider, settings: settings.clone() }))
    }

    /// The section of the configuration.
    pub fn settings(&self) -> &SignInConfig {
        &self.settings
    }

    /// As [`RelyingParty::try_provider`]. Blocks.
    ///
    /// # Errors
    /// What is wrong, for the operator.
    pub fn try_provider(&self) -> Result<(), String> {
        self.provider.try_provider()
    }

    /// Ends the portal sessions of the person whom a logout token names (OpenID Connect Back-Channel Logout).
    ///
    /// # Errors
    /// If the token does not hold, or the provider or the store cannot be asked.
    pub async fn end_sessions(&self, store: &Store, logout_token: String) -> Result<(), Refusal> {
        let (subject, until) = self.provider.check_logout(logout_token).await?;
        let sessions = store.end_sessions_of((&self.settings.issuer, &subject), until).await?;
        if sessions > 0 {
            tracing::info!(%subject, sessions, "signed out by the provider");
        }
        Ok(())
    }
}
