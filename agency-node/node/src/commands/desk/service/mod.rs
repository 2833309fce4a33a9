//! Runs the desk (the data stewards' web interface) as a service. Stewards sign in through the agency's OpenID Connect
//! provider, and confirm actions with a passkey.
//!
//! A sign-in lets a steward read and refuse approval requests. Any action that can authorise jobs (an approval or a
//! change of a dataset card) also needs a passkey that the node's operator has registered. The identity provider's
//! administrators therefore cannot approve anything.

pub(super) mod ceremony;
pub(super) mod passkey;
mod sign_in;
#[cfg(test)]
mod tests;
pub(super) mod unlock;

use std::sync::{Arc, Mutex};

use anyhow::{Context, anyhow};
use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::{get, post};
use tributary_daemon::sign_in::{BACK_CHANNEL_LOGOUT, CALLBACK_PATH, RelyingParty, SIGN_IN_PATH};
use tributary_daemon::web::{self, SignInFlow, Tls};

use self::ceremony::Ceremonies;
use super::Desk;
use crate::config::{Config, DeskConfig};
use crate::consent::Passkey;
use crate::data_dir::DataDir;

/// The route of the passkey script, which is the desk's only JavaScript.
pub(super) const SCRIPT_PATH: &str = "/passkey.js";

/// The additional state of a desk that runs as a service.
pub(super) struct Service {
    /// The desk's URL, which is the WebAuthn origin to which its passkeys are bound.
    pub(super) address: String,
    /// The OpenID Connect issuer that was configured at startup. Changing it requires a restart.
    issuer: String,
    provider: Arc<RelyingParty>,
    pub(super) flow: SignInFlow,
}

/// A steward who is signed in.
pub(super) struct Steward {
    /// The steward's name in the agency's policy.
    pub(super) name: String,
    /// The person's identifier at the provider (the OpenID Connect `sub` claim).
    subject: String,
    /// The verified email address; empty without one.
    email: String,
    /// When the session began, Unix seconds.
    since: i64,
    pub(super) ceremonies: Ceremonies,
    /// The passkey that has unlocked this session's checks of jobs and dataset cards against the agency's data (see
    /// `unlock.rs`). If that passkey's registration is removed, these checks are locked again.
    unlocked_by: Mutex<Option<Passkey>>,
}

impl Service {
    /// Creates the service from the `[desk]` settings and the files that they name, without contacting the identity
    /// provider.
    pub(super) fn new(dir: &DataDir, config: &DeskConfig) -> anyhow::Result<(Self, Option<Tls>)> {
        let files = config.certificate.as_ref().zip(config.key.as_ref());
        let tls = files.map(|(certificate, key)| {
            web::load_tls_config(&dir.path().join(certificate), &dir.path().join(key))
        });
        let tls = tls.transpose().map_err(|problem| anyhow!("[desk]: {problem}"))?;
        let (address, issuer) = (config.address.clone(), config.sign_in.provider.issuer.clone());
        let provider =
            RelyingParty::new(&config.provider(), dir.path(), address.clone()).context("[desk]")?;
        let provider = Arc::new(provider);
        let flow = SignInFlow::new(
            provider.clone(),
            "tributary-desk",
            address.starts_with("https:"),
            None,
        );
        Ok((Self { address, issuer, provider, flow }, tls))
    }

    /// Returns the steward name that the settings currently assign to a person. The settings are reread on every call,
    /// so that removing a steward ends their session.
    fn steward_of(
        &self,
        dir: &DataDir,
        subject: &str,
        email: &str,
    ) -> anyhow::Result<Option<String>> {
        let desk = dir.config()?.desk.filter(|desk| desk.sign_in.provider.issuer == self.issuer);
        Ok(desk.and_then(|desk| desk.steward_of(subject, email).map(str::to_owned)))
    }

    /// Whether the settings still name a signed-in person as the same steward.
    pub(super) fn still_admits(&self, dir: &DataDir, steward: &Steward) -> bool {
        let current_name = self.steward_of(dir, &steward.subject, &steward.email);
        current_name.is_ok_and(|name| name.as_ref() == Some(&steward.name))
    }
}

impl Steward {
    /// Returns the steward's name as it appears in the audit log.
    pub(super) fn audit_log_name(&self) -> String {
        format!("{} at the desk, signed in as subject {}", self.name, self.subject)
    }
}

/// Returns the routes of the sign-in flow and of the passkey script.
pub(super) fn routes() -> Router<Arc<Desk>> {
    let script = ([(CONTENT_TYPE, "text/javascript; charset=utf-8")], include_str!("passkey.js"));
    Router::new()
        .route(SCRIPT_PATH, get(move || async move { script }))
        .route(SIGN_IN_PATH, get(sign_in::begin))
        .route(CALLBACK_PATH, get(sign_in::handle_callback))
        .route(BACK_CHANNEL_LOGOUT, post(sign_in::logout_by_provider))
}

/// Returns the problems that prevent stewards from using the `[desk]` service, if one is configured. Contacts the
/// provider.
pub(crate) async fn check(dir: &DataDir, config: &Config) -> Vec<String> {
    let Some(desk) = &config.desk else { return Vec::new() };
    let policy = dir.policy(config).ok();
    let is_unnamed = |name: &&String| {
        policy.as_ref().is_some_and(|policy| !policy.approval.stewards.contains_key(*name))
    };
    let mut problems: Vec<String> = desk
        .stewards
        .keys()
        .filter(is_unnamed)
        .map(|name| {
            format!("desk.stewards: the policy does not name {name} under approval.stewards")
        })
        .collect();
    match Service::new(dir, desk) {
        Ok((service, _)) => {
            let probe_result =
                tokio::task::spawn_blocking(move || service.provider.try_provider()).await;
            problems.extend(
                probe_result.ok().and_then(Result::err).map(|why| format!("desk.sign_in: {why}")),
            );
        }
        Err(problem) => problems.push(format!("{problem:#}")),
    }
    problems
}
