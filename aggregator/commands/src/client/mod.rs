//! The client of the control API, for a remote aggregator or one on this machine ([`local`]). The same service handles
//! both cases, so each command has one implementation.
//!
//! `tributary connect` creates an identity folder, whose private key is never sent anywhere, and commands use that
//! folder through `--identity`. Every such command renews the certificate and updates the trusted certificate
//! authorities when necessary. Connections honour the proxy set in the environment.

mod catalogue;
mod identity;
mod jobs;
#[cfg(all(test, unix))]
mod local_tests;
mod members;
mod notifications;
mod pinned_roster;
mod portal_sign_in;
mod projects;
mod results;
mod tensors;

use std::path::Path;
use std::time::SystemTime;

use anyhow::Context;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};
use tributary_control_plane::api::caller::AccountInterceptor;
use tributary_control_plane::api::{local, statuses};
use tributary_control_plane::data_dir::{DataDir, running};
use tributary_control_plane::submission::MAX_REFUSALS;
use tributary_control_plane::view::LOCAL;
use tributary_daemon::process::ErrorCode;
use tributary_messages::note;
use tributary_secagg::VerifyingKey;
use tributary_transport::client::address;
use tributary_transport::v1::control_client::ControlClient;
use tributary_transport::{ClientOptions, NodeCredentials, TransportError, control_client, renew};
use tributary_wire::v1;
use tributary_wire::{Text, control::JobName};

use identity::{IDENTITY_FILE, Settings};
use pinned_roster::PinnedRoster;

pub use identity::{connect, connect_by_portal};
pub use pinned_roster::pin_roster;
pub use projects::note_default_project;

/// A connection to the control API, with the caller's identity.
pub struct Client {
    client: ControlClient<InterceptedService<Channel, AccountInterceptor>>,
    /// The aggregator's address, `https://host:port`.
    pub aggregator: String,
    /// The caller's role and name, or `LOCAL` on the aggregator's own machine.
    pub member: String,
    /// The public key that verifies the aggregator's manifests and logs. A remote client uses the key stored with its
    /// identity.
    pub signing_key: VerifyingKey,
    /// The data directory, if the aggregator is local.
    local_dir: Option<DataDir>,
    pinned: PinnedRoster,
}

impl Client {
    /// Connects to the running aggregator service that uses this data directory or, if none is running, opens the
    /// database in this process.
    ///
    /// # Errors
    /// If the service is unreachable and the data directory cannot be opened.
    pub async fn open_local(dir: DataDir) -> anyhow::Result<Self> {
        #[cfg(unix)]
        let running = local::connect_to_socket(&dir).await;
        #[cfg(not(unix))]
        let running = None;
        let channel = match running {
            Some(channel) => channel,
            None => local::connect_in_process(&dir).await?,
        };
        Ok(Self {
            client: control_client(channel, AccountInterceptor::for_local_user()),
            aggregator: dir.config()?.address(),
            member: LOCAL.to_owned(),
            signing_key: dir.identity()?.verifying_key(),
            local_dir: Some(dir),
            pinned: PinnedRoster::default(),
        })
    }

    /// Returns whether the aggregator service is running, so that submitted jobs can execute. Always true for a remote
    /// aggregator.
    ///
    /// # Errors
    /// If the data directory's lock cannot be inspected.
    pub fn is_service_running(&self) -> anyhow::Result<bool> {
        self.local_dir.as_ref().map_or(Ok(true), |dir| Ok(running::find_service(dir)?.is_some()))
    }

    /// Connects with the identity in `folder`, and renews its certificate if that is due.
    ///
    /// # Errors
    /// If the identity cannot be loaded or the connection fails. The message gives the remedy.
    pub async fn open(folder: &Path) -> anyhow::Result<Self> {
        tributary_transport::install_provider();
        let (file, settings) = (folder.join(IDENTITY_FILE), Settings::load(folder)?);
        let credentials = NodeCredentials::load(folder)?;
        let options = ClientOptions::for_endpoint(&settings.aggregator, None)?;
        let connection =
            tributary_transport::connect(&settings.aggregator, &credentials, &options).await;
        let channel = connection.map_err(|error| match error {
            TransportError::OwnCertificateExpired { .. } | TransportError::Revoked { .. } => {
                anyhow::Error::new(
                    ErrorCode::NotAuthorised.error(settings.reconnect_advice(folder, &error)),
                )
            }
            error => error.into(),
        })?;
        refresh_credentials(folder, &channel, credentials, &options, settings.portal.is_none())
            .await;
        let signing_key = VerifyingKey::from_hex(&settings.aggregator_key)
            .with_context(|| format!("{}: aggregator_key", file.display()))?;
        let Settings { aggregator, member, .. } = settings;
        let aggregator = address::split_endpoint(&aggregator).next().unwrap_or_default().to_owned();
        Ok(Self {
            client: control_client(channel, AccountInterceptor::default()),
            aggregator,
            member,
            signing_key,
            local_dir: None,
            pinned: PinnedRoster::load(folder)?,
        })
    }
}

/// Renews the certificate if that is due, and updates the trusted authorities. Failures are not fatal, because the
/// current certificate still works. `extends_validity` states whether a new certificate would expire later than the
/// current one, which is not the case for an identity from the portal.
async fn refresh_credentials(
    folder: &Path,
    channel: &Channel,
    credentials: NodeCredentials,
    options: &ClientOptions,
    extends_validity: bool,
) {
    let is_due =
        extends_validity && credentials.renewal_due().is_ok_and(|due| SystemTime::now() >= due);
    // Fetching the credential status may fail, for example if the aggregator cannot write its state. The next command
    // retries it.
    let refreshed = renew::fetch_credential_status(channel.clone(), &credentials).await.ok();
    let folder_name = folder.display();
    let (new_credentials, failure_note) =
        if is_due || refreshed.as_ref().is_some_and(|it| it.renew_now) {
            let new_credentials = renew::renew(channel.clone(), &credentials, options).await;
            (
                new_credentials.map_err(anyhow::Error::from),
                format!("the certificate in {folder_name} was not renewed"),
            )
        } else if let Some(ca_pem) = refreshed.and_then(|refreshed| refreshed.ca_pem) {
            (
                Ok(NodeCredentials { ca_pem, ..credentials }),
                format!("the certificate authorities in {folder_name} were not updated"),
            )
        } else {
            return;
        };
    if let Err(error) =
        new_credentials.and_then(|new_credentials| Ok(new_credentials.save(folder)?))
    {
        note!("request_failed", "{failure_note}: {error:#}").emit();
    }
}

async fn collect_stream<T>(mut stream: Streaming<T>) -> anyhow::Result<Vec<T>> {
    let mut messages = Vec::new();
    while let Some(next) = stream.message().await.map_err(status_to_error)? {
        messages.push(next);
    }
    Ok(messages)
}

fn job_request(job: &str) -> anyhow::Result<v1::JobRequest> {
    Ok(JobName::parse("job", job.to_owned())?.into())
}

/// Converts a gRPC status into an error with the aggregator's message or the underlying transport error.
fn status_to_error(status: Status) -> anyhow::Error {
    match TransportError::find_in_chain(&status) {
        Some(error) => error.into(),
        None if status.code() == Code::Unimplemented => {
            anyhow::anyhow!(
                "the aggregator is older than this client, and does not support this command: ask the central team to upgrade it"
            )
        }
        None => {
            // The message for a refused job has a heading, up to MAX_REFUSALS reasons, and a line that counts the
            // omitted reasons.
            let lines = status.message().lines().take(MAX_REFUSALS + 2);
            let lines: Vec<String> = lines.map(|line| Text::clipped(line).into_string()).collect();
            let text = format!("the aggregator returned an error: {}", lines.join("\n  "));
            statuses::read_error_code(&status).error(text).into()
        }
    }
}
