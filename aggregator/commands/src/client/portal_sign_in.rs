//! The client side of `tributary connect --portal`, which shows a code and waits until the user approves it at the
//! portal.
//!
//! The portal's certificate is verified as in a browser. The enrolment token that the portal returns contains the
//! fingerprint of the aggregator's certificate authority.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail, ensure};
use serde::de::DeserializeOwned;
use tributary_control_plane::identity::sign_in::codes::{
    self, Code, DeviceAuthorisation, PollResponse,
};
use tributary_daemon::https::{Client, parse_secure_url};
use tributary_daemon::machine::host_name;
use tributary_messages::{note, say};
use zeroize::Zeroizing;

/// Timeout of one HTTP request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Interval between polls for the user's decision.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum wait for the user, regardless of the validity that the portal announces.
const MAX_WAIT: Duration = Duration::from_secs(3600);

/// An HTTP client for a portal's sign-in endpoints.
pub struct PortalClient {
    /// Scheme, host and port.
    pub address: String,
    client: Client,
}

/// The enrolment details that the portal returns after approval.
pub struct EnrolmentGrant {
    /// The one-time token.
    pub token: Zeroizing<String>,
    /// The aggregator's address, `https://host:port`.
    pub aggregator: String,
}

impl PortalClient {
    /// Creates a client from the URL of any portal page. `authorities` is a PEM file of certificate authorities to
    /// trust in addition to the system's.
    ///
    /// # Errors
    /// If the address or the file cannot be used.
    pub fn new(address: &str, authorities: Option<&Path>) -> anyhow::Result<Self> {
        let url = parse_secure_url(address).map_err(|problem| anyhow!("--portal: {problem}"))?;
        let client = Client::new(authorities, REQUEST_TIMEOUT);
        let client = client.map_err(|problem| anyhow!("--ca-file: {problem}"))?;
        Ok(Self { address: url.origin().ascii_serialization(), client })
    }

    /// Prints the code with instructions, and blocks until the user approves it.
    ///
    /// # Errors
    /// If the portal is unreachable, or the code is denied or expires.
    pub fn wait_until_allowed(&self) -> anyhow::Result<EnrolmentGrant> {
        let authorisation: DeviceAuthorisation =
            self.post_form(codes::BEGIN_PATH, ("machine", &describe_machine()))?;
        // Validate the code, because it is remote input that is printed to a terminal.
        let code =
            Code::parse(&authorisation.code).context("the portal has sent an invalid code")?;
        let validity = Duration::from_secs(authorisation.valid_seconds.into()).min(MAX_WAIT);
        let (minutes, deadline) = (validity.as_secs() / 60, Instant::now() + validity);
        say!(
            "within {minutes} minutes, open {}{} and type this code:",
            self.address,
            codes::PAGE_PATH
        );
        println!("{}", code.as_str());
        let mut last_error = None;
        while Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
            match self.post_form(codes::POLL_PATH, ("secret", &authorisation.secret)) {
                Ok(PollResponse::Waiting) => last_error = None,
                Ok(PollResponse::Denied) => {
                    bail!("the sign-in request was denied at the portal; nothing was changed")
                }
                Ok(PollResponse::Over) => break,
                Ok(PollResponse::Allowed { token, aggregator }) => {
                    let is_printable_ascii = aggregator.bytes().all(|byte| byte.is_ascii_graphic());
                    ensure!(is_printable_ascii, "the portal has sent an invalid address");
                    return Ok(EnrolmentGrant { token: Zeroizing::new(token), aggregator });
                }
                // Keep polling, because the code stays valid across a restart of the service.
                Err(error) => {
                    if last_error.is_none() {
                        note!("sign_in_pending", "still waiting: {error:#}").emit();
                    }
                    last_error = Some(error);
                }
            }
        }
        Err(last_error.unwrap_or_else(|| anyhow!("the code has expired: run this command again")))
    }

    fn post_form<T: DeserializeOwned>(&self, path: &str, field: (&str, &str)) -> anyhow::Result<T> {
        let portal = &self.address;
        let url = parse_secure_url(&format!("{portal}{path}")).map_err(anyhow::Error::msg)?;
        let response = self.client.post(&url, &[field], None).map_err(|why| {
            anyhow!(
                "{portal}: {why}. Check the portal's address. Specify your organisation's certificate authority \
                 with --ca-file, and a proxy with HTTPS_PROXY"
            )
        })?;
        match (response.status, serde_json::from_slice(&response.body)) {
            (200, Ok(body)) => Ok(body),
            (status @ 500.., _) => bail!("{portal} returned status {status}: try again later"),
            _ => bail!(
                "{portal} does not offer single sign-on: ask the central team for a token, and use --token-file"
            ),
        }
    }
}

/// Returns the local user and host names, which the portal shows on the approval page.
fn describe_machine() -> String {
    match host_name().as_str() {
        "" => tributary_process::describe_account(),
        host => format!("{} on {host}", tributary_process::describe_account()),
    }
}
