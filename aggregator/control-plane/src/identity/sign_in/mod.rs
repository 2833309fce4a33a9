//! Sign-in at the aggregator through the organisation's OpenID Connect provider.
//!
//! [`RelyingParty`] authenticates the user, `people.rs` maps the provider's claims to a member, and `codes.rs` lets
//! that member approve a certificate for the command line. This module must stay independent of pages and cookies.

pub mod codes;
mod no_access;
pub mod people;

use std::path::Path;
use std::sync::Arc;

use tributary_daemon::sign_in::RelyingParty;
use tributary_store::Store;

use crate::config::{Config, SignInConfig};

pub use tributary_daemon::sign_in::{CALLBACK_PATH, Claims, Refusal, Secret, limits};

/// The OpenID Connect client, with the aggregator's rules for granting roles.
pub struct SignIn {
    /// The OpenID Connect client.
    pub provider: Arc<RelyingParty>,
    settings: SignInConfig,
}

impl SignIn {
    /// Creates the client if sign-in is configured. Reads the configured files relative to `folder`, but does not
    /// contact the provider.
    ///
    /// # Errors
    /// If one of the files is unusable.
    pub fn from_config(config: &Config, folder: &Path) -> anyhow::Result<Option<Self>> {
        let (Some(settings), Some(portal)) = (&config.sign_in, &config.portal) else {
            return Ok(None);
        };
        let provider =
            RelyingParty::new(&settings.provider(), folder, portal.address(&config.hosts))?;
        Ok(Some(Self { provider: Arc::new(provider), settings: settings.clone() }))
    }

    /// Returns the `[sign_in]` settings.
    pub fn settings(&self) -> &SignInConfig {
        &self.settings
    }

    /// Ends the portal sessions that the person with this subject began before `cutoff`, in Unix seconds.
    ///
    /// # Errors
    /// If the store is unreachable.
    pub async fn end_sessions(
        &self,
        store: &Store,
        subject: String,
        cutoff: i64,
    ) -> Result<(), Refusal> {
        let sessions =
            store.end_sessions_of((&self.settings.provider.issuer, &subject), cutoff).await?;
        if sessions > 0 {
            tracing::info!(%subject, sessions, "signed out by the provider");
        }
        Ok(())
    }
}
