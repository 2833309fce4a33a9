//! Renews the node's certificate while a session is open, and updates the trusted certificate authorities.
//!
//! A new certificate atomically replaces the old one, and the session is then asked to reconnect when it is idle. If
//! the agency uses its own certificate authority, an external process renews the files and this module only detects the
//! change.

use std::time::{Duration, SystemTime};

use anyhow::Context;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::transport::Channel;
use tributary_dp::SecretRng;
use tributary_transport::pki::certificate;
use tributary_transport::renew::{fetch_credential_status, renew};
use tributary_transport::{Backoff, ClientOptions, NodeCredentials, TrustDomain};

use crate::config::Config;
use crate::data_dir::DataDir;

/// Maximum delay before a failed renewal check is retried.
const MAX_RETRY_DELAY: Duration = Duration::from_secs(300);

/// Handle of the task that renews a connection's certificate. Dropping it stops the task.
pub struct CertificateRenewal {
    task: JoinHandle<()>,
    renewed: watch::Receiver<bool>,
}

impl CertificateRenewal {
    /// Checks whether renewal is due, and then keeps checking in a background task. `in_use` holds the open
    /// connection's credentials. Returns `None` if a newer certificate is already installed, in which case the caller
    /// must reconnect.
    pub async fn start(
        channel: Channel,
        dir: &DataDir,
        config: &Config,
        in_use: &NodeCredentials,
    ) -> Option<Self> {
        let connection_serial = in_use.certificate().map(|c| c.serial).unwrap_or_default();
        let check =
            RenewalCheck { channel, dir: dir.clone(), config: config.clone(), connection_serial };
        // Check before the session opens, so that a node whose sessions are refused still renews its certificate.
        let mut backoff = check.backoff();
        let NextAction::Wait(wait) = check.check_once(&mut backoff).await else { return None };
        let (sender, renewed) = watch::channel(false);
        let task = tokio::spawn(check.run_loop(backoff, wait, sender));
        Some(Self { task, renewed })
    }

    /// Returns a flag that becomes true when the node should reconnect with a renewed certificate.
    pub fn renewed(&self) -> watch::Receiver<bool> {
        self.renewed.clone()
    }
}

impl Drop for CertificateRenewal {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The inputs of a renewal check.
#[derive(Clone)]
struct RenewalCheck {
    channel: Channel,
    dir: DataDir,
    config: Config,
    /// Serial number of the connection's certificate.
    connection_serial: String,
}

impl RenewalCheck {
    fn backoff(&self) -> Backoff {
        Backoff::new(Duration::from_secs(1), self.check_interval().min(MAX_RETRY_DELAY))
    }

    fn check_interval(&self) -> Duration {
        Duration::from_secs(self.config.renewal_check_seconds)
    }

    async fn run_loop(self, mut backoff: Backoff, mut wait: Duration, sender: watch::Sender<bool>) {
        loop {
            tokio::time::sleep(wait).await;
            match self.check_once(&mut backoff).await {
                NextAction::Wait(next) => wait = next,
                NextAction::Reconnect => break,
            }
        }
        sender.send_replace(true);
        // Keep the sender alive, because receivers would mistake a closed channel for a renewal.
        std::future::pending::<()>().await;
    }

    async fn check_once(&self, backoff: &mut Backoff) -> NextAction {
        // Use a separate task, so that a certificate that the aggregator has just issued is saved to disk even if the
        // session ends during the check.
        let check = self.clone();
        let outcome = tokio::spawn(async move {
            renew_if_due(&check.channel, &check.dir, &check.config, &check.connection_serial).await
        });
        match outcome.await.map_err(anyhow::Error::from).and_then(|outcome| outcome) {
            Ok(NextAction::Wait(wait)) => {
                backoff.reset();
                NextAction::Wait(wait.min(self.check_interval()))
            }
            Ok(NextAction::Reconnect) => NextAction::Reconnect,
            Err(error) => {
                let wait = SecretRng::from_os().map(|mut rng| backoff.next_delay(&mut rng));
                let wait = wait.unwrap_or(MAX_RETRY_DELAY);
                log_failure(&self.dir, &self.config, &error, wait);
                NextAction::Wait(wait)
            }
        }
    }
}

enum NextAction {
    /// Nothing is due for this duration.
    Wait(Duration),
    /// A new certificate is installed, so the node must reconnect to use it.
    Reconnect,
}

/// Checks the certificate and renews it if it is due.
async fn renew_if_due(
    channel: &Channel,
    dir: &DataDir,
    config: &Config,
    connection_serial: &str,
) -> anyhow::Result<NextAction> {
    let mut credentials = dir.credentials(config)?;
    if credentials.certificate()?.serial != connection_serial {
        credentials
            .check(&TrustDomain::default())
            .context("validating the newly installed certificate")?;
        tracing::info!("the data directory has a new certificate");
        return Ok(NextAction::Reconnect);
    }
    let credential_status = fetch_credential_status(channel.clone(), &credentials).await?;
    // `own_tls` means that the node's certificate comes from the agency's own certificate authority.
    let own_tls = config.tls.is_some();
    let due = credentials.renewal_due()?;
    if !own_tls && (credential_status.renew_now || SystemTime::now() >= due) {
        let renewed = renew(channel.clone(), &credentials, &ClientOptions::default()).await?;
        renewed.save(dir.path()).context("storing the renewed certificate")?;
        let (serial, until) =
            (renewed.certificate()?.serial, certificate::utc(renewed.not_after()?));
        tracing::info!(%serial, %until, "certificate renewed");
        return Ok(NextAction::Reconnect);
    }
    if let Some(ca_pem) = credential_status.ca_pem {
        credentials.ca_pem = ca_pem;
        dir.save_credentials(config, &credentials)?;
        tracing::info!("the federation's certificate authorities have changed and were updated");
        // Fetch the credential status again to report the new CA certificates to the aggregator, which waits for that
        // confirmation.
        fetch_credential_status(channel.clone(), &credentials).await?;
    }
    // This node does not renew a certificate from the agency's own authority, so there is no renewal time to wait for.
    // The caller caps the wait at the regular check interval, which detects a replaced certificate.
    let time_left = due.duration_since(SystemTime::now()).unwrap_or_default();
    Ok(NextAction::Wait(if own_tls {
        Duration::MAX
    } else {
        time_left.max(Duration::from_secs(1))
    }))
}

/// Logs a failed renewal, as an error if the certificate expires soon.
fn log_failure(dir: &DataDir, config: &Config, error: &anyhow::Error, retry_in: Duration) {
    let expiry = dir.credentials(config).ok().and_then(|c| c.not_after().ok());
    let time_left =
        expiry.and_then(|expiry| expiry.duration_since(SystemTime::now()).ok()).unwrap_or_default();
    let until = expiry.map_or_else(|| "an unknown time".to_owned(), certificate::utc);
    let due = dir.credentials(config).ok().and_then(|c| c.renewal_due().ok());
    if due.is_some_and(|due| SystemTime::now() < due) {
        tracing::warn!(
            ?retry_in,
            "the check for new certificates failed, and the present one is valid until {until}: {error:#}"
        );
    } else if time_left < Duration::from_secs(3 * 24 * 3600) {
        tracing::error!(
            ?retry_in,
            "the certificate expires at {until} and was not renewed: {error:#}; contact the aggregator's operator \
             before then"
        );
    } else {
        tracing::warn!(?retry_in, "the certificate was not renewed: {error:#}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::OwnTls;
    use crate::data_dir::{CA_FILE, load_credentials};
    use tributary_files::Entry;
    use tributary_transport::{CertificateAuthority, CertificateRequest};

    fn credentials() -> NodeCredentials {
        let now = SystemTime::now();
        let day = Duration::from_secs(86_400);
        let domain = TrustDomain::default();
        let (ca, _) = CertificateAuthority::create("t", domain, now, day).unwrap();
        let request = CertificateRequest::generate().unwrap();
        let north = "north".parse().unwrap();
        let chain_pem = ca.issue_agency(&request.request_der, &north, day, now).unwrap();
        let ca_pem = ca.certificate_pem().to_owned();
        NodeCredentials { ca_pem, chain_pem, key_pem: request.key_pem }
    }

    /// If the process is killed at any step of storing a new certificate, the stored key and certificate still match.
    #[test]
    fn interrupted_save_leaves_a_matching_key_and_certificate() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path();
        let (old, new) = (credentials(), credentials());
        let assert_loads = |expected: &NodeCredentials| {
            let loaded = load_credentials(dir, None).unwrap();
            loaded.check(&TrustDomain::default()).unwrap();
            assert_eq!(loaded.chain_pem, expected.chain_pem);
        };
        let write = |name: &str, text: &str| std::fs::write(dir.join(name), text).unwrap();
        let write_secret = |name: &str, text: &str| {
            tributary_files::save(&dir.join(name), text.as_bytes(), true).unwrap();
        };
        for renamed in 0..=3 {
            old.save(dir).unwrap();
            assert_loads(&old);
            write_secret("key.pem.new", &new.key_pem);
            assert_loads(&old);
            write("chain.pem.new", &new.chain_pem);
            write("ca.pem.new", &new.ca_pem);
            assert_loads(&old);
            // Once the commit marker exists, the new credentials apply, regardless of how many files have been
            // renamed.
            write("credentials.commit", "");
            for name in ["key.pem", "chain.pem", "ca.pem"].iter().take(renamed) {
                std::fs::rename(dir.join(format!("{name}.new")), dir.join(name)).unwrap();
            }
            assert_loads(&new);
        }
        // Negative control: a key that does not match the certificate is detected.
        let entries = [
            Entry { name: "key.pem", content: old.key_pem.as_bytes(), secret: true },
            Entry { name: "chain.pem", content: new.chain_pem.as_bytes(), secret: false },
            Entry { name: "ca.pem", content: new.ca_pem.as_bytes(), secret: false },
        ];
        tributary_files::save_group(dir, "credentials", &entries).unwrap();
        assert!(load_credentials(dir, None).unwrap().check(&TrustDomain::default()).is_err());
    }

    #[test]
    fn agency_issued_certificate_is_read_from_the_configured_path() {
        let root = tempfile::tempdir().unwrap();
        let agency_issued = credentials();
        let pki_dir = root.path().join("pki");
        std::fs::create_dir(&pki_dir).unwrap();
        std::fs::write(pki_dir.join("node.pem"), &agency_issued.chain_pem).unwrap();
        tributary_files::save(&pki_dir.join("node.key"), agency_issued.key_pem.as_bytes(), true)
            .unwrap();
        let dir = root.path().join("data");
        std::fs::create_dir(&dir).unwrap();
        std::fs::write(dir.join(CA_FILE), &agency_issued.ca_pem).unwrap();
        let own_tls =
            OwnTls { certificate: "../pki/node.pem".into(), key: pki_dir.join("node.key") };
        let loaded = load_credentials(&dir, Some(&own_tls)).unwrap();
        assert_eq!(loaded.chain_pem, agency_issued.chain_pem);
        std::fs::remove_file(pki_dir.join("node.key")).unwrap();
        assert!(
            load_credentials(&dir, Some(&own_tls)).unwrap_err().to_string().contains("node.key")
        );
    }
}
