//! The running service's TLS trust state: certificate authorities, revocations and its own certificate.
//!
//! CLI commands change the files and the database while the service runs. `Trust::watch` polls for changes and applies
//! them without a restart, and renews the service's certificate. Sessions continue unless their certificate is no
//! longer accepted. A problem with the files of an agency's own authority locks out only that agency.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant, SystemTime};

use tributary_messages::note;
use tributary_store::Store;
use tributary_transport::pki::certificate;
use tributary_transport::{
    ClientAuthorities, Fingerprint, ForeignAuthority, LogThrottle, Member, RevocationList,
    RevocationSet, Revocations, ServerCredentials, ServerTls, TrustDomain,
};

use crate::config::{Config, PkiConfig};
use crate::data_dir::DataDir;
use crate::identity::authorities::Authorities;

/// Interval between polls for changes made by commands.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Callback that receives a certificate's kind (`server` or `authority`) and expiry time, at startup and after each
/// change.
pub type ReportExpiry = Box<dyn Fn(&'static str, SystemTime) + Send + Sync>;

/// The trust state, shared by the gRPC services and the polling task.
pub struct Trust {
    dir: DataDir,
    config: Config,
    authorities: RwLock<Arc<Authorities>>,
    revocations: Revocations,
    tls: Arc<ServerTls>,
    report_expiry: ReportExpiry,
    /// Limits warnings to one per minute, because every poll fails during a database outage.
    outage_log_throttle: LogThrottle,
}

/// The service's current certificate, with the state of the watched files at the last reload.
struct ServerCertificateState {
    credentials: ServerCredentials,
    /// The authority that issued the certificate.
    authority: Fingerprint,
    renewal_due: SystemTime,
    files: FileStamps,
    /// The earliest expiry among the revocation lists of agencies' own authorities.
    first_crl_expiry: Option<SystemTime>,
}

/// The authorities whose client certificates are accepted.
struct ClientTrust {
    authorities: ClientAuthorities,
    /// Agencies whose own authority cannot be used now, each with the reason.
    refused: BTreeMap<String, String>,
    first_crl_expiry: Option<SystemTime>,
}

/// For each watched file: its modification time, its length, and a value that changes with its mode or owner.
type FileStamps = BTreeMap<PathBuf, Option<(SystemTime, u64, i64)>>;

impl Trust {
    /// Loads the trust state and starts polling for changes. Also returns the task that watches the certificate
    /// authorities' files, which runs until the Tokio runtime shuts down.
    ///
    /// # Errors
    /// If the database or one of the federation's certificate authorities cannot be read.
    pub async fn start(
        dir: &DataDir,
        config: &Config,
        store: &Store,
        report_expiry: ReportExpiry,
    ) -> anyhow::Result<(Arc<Self>, tokio::task::JoinHandle<()>)> {
        let files = read_file_stamps(dir, config);
        let authorities = Authorities::load(dir)?;
        let revocations = Revocations::new(revocation_set(store).await?);
        let mut current = issue_server_certificate(&authorities, config, files)?;
        let clients = load_client_trust(&authorities, dir, config)?;
        clients.log_refused();
        current.first_crl_expiry = clients.first_crl_expiry;
        let (accepted, domain) = (clients.authorities, TrustDomain::default());
        let tls = ServerTls::new(&current.credentials, accepted, domain, revocations.list())?;
        let trust = Arc::new(Self {
            dir: dir.clone(),
            config: config.clone(),
            authorities: RwLock::new(Arc::new(authorities)),
            revocations,
            tls: Arc::new(tls),
            report_expiry,
            outage_log_throttle: LogThrottle::new(1, Duration::from_secs(60)),
        });
        trust.report_expiries(&current)?;
        // Use a separate task, so that a file on a hung mount cannot delay a revocation.
        let (polling_trust, polled_store) = (trust.clone(), store.clone());
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                polling_trust.refresh(&polled_store).await;
            }
        });
        let task = tokio::spawn(trust.clone().watch(current));
        Ok((trust, task))
    }

    /// Returns the current authorities.
    pub fn authorities(&self) -> Arc<Authorities> {
        self.authorities.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the server's TLS configuration.
    pub fn tls(&self) -> Arc<ServerTls> {
        self.tls.clone()
    }

    /// Returns the revocation list, for listeners that do not use client certificates.
    pub fn revocations(&self) -> RevocationList {
        self.revocations.list()
    }

    /// Returns the configured lifetime of newly issued member and server certificates.
    pub fn lifetime(&self) -> Duration {
        self.config.certificate_lifetime.duration()
    }

    /// Reloads the revocations from the store. Call this after a change to apply it immediately.
    pub async fn refresh(&self, store: &Store) {
        match revocation_set(store).await {
            Ok(revocation_set) => {
                if self.revocations.replace(revocation_set) {
                    // Log only at debug level: every enrolment also changes the revocation list, because it revokes
                    // the member's earlier certificates.
                    tracing::debug!("the revocation list has changed");
                }
            }
            // Keep the last known revocation list, so that an error never readmits a revoked member.
            Err(_) if self.outage_log_throttle.admit_line(Instant::now()).is_none() => {}
            Err(error) => tracing::warn!(%error, "cannot reload the revocation list"),
        }
    }

    async fn watch(self: Arc<Self>, mut current: ServerCertificateState) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let files = read_file_stamps(&self.dir, &self.config);
            let now = SystemTime::now();
            let renewal_due = now >= current.renewal_due;
            let crl_expired = current.first_crl_expiry.is_some_and(|end| now >= end);
            if files == current.files && !renewal_due && !crl_expired {
                continue;
            }
            match self.reload(&current, files.clone(), renewal_due) {
                Ok(new_state) => current = new_state,
                Err(error) => {
                    tracing::error!("the service continues with the old certificates: {error:#}");
                    // Retry only after the next file change, or in a minute if a renewal is due.
                    current.files = files;
                    current.first_crl_expiry = None;
                    if renewal_due {
                        current.renewal_due = SystemTime::now() + Duration::from_secs(60);
                    }
                }
            }
        }
    }

    /// Reports the certificates' expiry times to the callback.
    fn report_expiries(&self, current: &ServerCertificateState) -> anyhow::Result<()> {
        (self.report_expiry)("server", current.credentials.not_after()?);
        (self.report_expiry)("authority", self.authorities().serving().not_after());
        Ok(())
    }

    /// Reloads changed files, and reissues the service's certificate if its renewal is due or another authority must
    /// now sign it.
    fn reload(
        &self,
        current: &ServerCertificateState,
        files: FileStamps,
        renewal_due: bool,
    ) -> anyhow::Result<ServerCertificateState> {
        let authorities = Authorities::load(&self.dir)?;
        let clients = load_client_trust(&authorities, &self.dir, &self.config)?;
        clients.log_refused();
        let mut fresh = if renewal_due || authorities.serving().fingerprint() != current.authority {
            issue_server_certificate(&authorities, &self.config, files)?
        } else {
            let ServerCredentials { chain_pem, key_pem } = &current.credentials;
            let credentials =
                ServerCredentials { chain_pem: chain_pem.clone(), key_pem: key_pem.clone() };
            ServerCertificateState { credentials, files, ..*current }
        };
        fresh.first_crl_expiry = clients.first_crl_expiry;
        self.tls.replace(&fresh.credentials, clients.authorities)?;
        tracing::info!(
            serving = %authorities.serving().fingerprint(),
            issuing = %authorities.issuing().fingerprint(),
            own_certificate_ends = %certificate::utc(fresh.credentials.not_after()?),
            "certificates reloaded"
        );
        *self.authorities.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(authorities);
        self.report_expiries(&fresh)?;
        Ok(fresh)
    }
}

/// Issues a new certificate for the service.
fn issue_server_certificate(
    authorities: &Authorities,
    config: &Config,
    files: FileStamps,
) -> anyhow::Result<ServerCertificateState> {
    let hosts: Vec<&str> = config.hosts.iter().map(String::as_str).collect();
    let lifetime = config.certificate_lifetime.duration();
    let ca = authorities.serving();
    let credentials = ca.issue_server(&hosts, lifetime, SystemTime::now())?;
    let renewal_due = credentials.renewal_due()?;
    Ok(ServerCertificateState {
        credentials,
        authority: ca.fingerprint(),
        renewal_due,
        files,
        first_crl_expiry: None,
    })
}

impl ClientTrust {
    /// Logs each locked-out agency with the reason.
    fn log_refused(&self) {
        for (agency, reason) in &self.refused {
            tracing::error!(
                %agency,
                "{agency} cannot connect, but other agencies are unaffected: [[pki]]: {reason}"
            );
        }
    }
}

fn load_client_trust(
    authorities: &Authorities,
    dir: &DataDir,
    config: &Config,
) -> anyhow::Result<ClientTrust> {
    let own_pem = authorities.trusted_pem();
    let mut clients = ClientTrust {
        authorities: ClientAuthorities { own_pem, foreign: Vec::new() },
        refused: BTreeMap::new(),
        first_crl_expiry: None,
    };
    for pki in &config.pki {
        let (authority, read_error) = load_foreign_authority(dir, pki)?;
        let checked = authority.check(SystemTime::now()).map_err(|fault| fault.to_string());
        match read_error.map_or(checked, Err) {
            Ok(end) => {
                clients.first_crl_expiry = clients.first_crl_expiry.into_iter().chain(end).min()
            }
            Err(reason) => {
                clients.refused.insert(pki.agency.clone(), reason);
            }
        }
        clients.authorities.foreign.push(authority);
    }
    Ok(clients)
}

/// Loads an agency's own authority, and returns it together with the read error, if any. An unreadable file counts as
/// empty, so no certificate from that authority is accepted.
fn load_foreign_authority(
    dir: &DataDir,
    pki: &PkiConfig,
) -> anyhow::Result<(ForeignAuthority, Option<String>)> {
    let mut read_error = None;
    let text_of = |path: &PathBuf| {
        let path = dir.path().join(path);
        // Reading a named pipe could block forever.
        if std::fs::metadata(&path).is_ok_and(|metadata| !metadata.is_file()) {
            Err(format!("{} is not a file", path.display()))
        } else {
            tributary_files::read_text(&path).map_err(|error| error.to_string())
        }
    };
    let mut read = |path: &PathBuf| match text_of(path) {
        Ok(text) => text,
        Err(error) => {
            read_error = Some(error);
            String::new()
        }
    };
    let (ca_pem, crl_pem) = (read(&pki.authority), pki.crl.as_ref().map(&mut read));
    let (agency, name) = (pki.agency.parse()?, pki.name.parse()?);
    Ok((ForeignAuthority { agency, ca_pem, name, crl_pem }, read_error))
}

/// Validates the certificates that the configuration names. Locked-out agencies are only noted on standard error,
/// because the service can run without them.
///
/// # Errors
/// If any other part of the TLS configuration is unusable.
pub fn check(dir: &DataDir, config: &Config) -> anyhow::Result<()> {
    let authorities = Authorities::load(dir)?;
    let current = issue_server_certificate(&authorities, config, FileStamps::new())?;
    let clients = load_client_trust(&authorities, dir, config)?;
    for (agency, reason) in clients.refused {
        note!("certificate_untrusted", "{agency} cannot connect: [[pki]]: {reason}").emit();
    }
    let domain = TrustDomain::default();
    ServerTls::new(&current.credentials, clients.authorities, domain, Revocations::new([]).list())?;
    Ok(())
}

fn read_file_stamps(dir: &DataDir, config: &Config) -> FileStamps {
    let pki = config.pki.iter().flat_map(|pki| std::iter::once(&pki.authority).chain(&pki.crl));
    let mut paths = Authorities::files(dir);
    paths.extend(pki.map(|path| dir.path().join(path)));
    let state = |path: &PathBuf| {
        let data = std::fs::metadata(path).ok()?;
        // Include the ctime, because a change of mode or owner may make the file readable.
        #[cfg(unix)]
        let changed = std::os::unix::fs::MetadataExt::ctime_nsec(&data)
            ^ std::os::unix::fs::MetadataExt::ctime(&data);
        #[cfg(not(unix))]
        let changed = 0_i64;
        Some((data.modified().ok()?, data.len(), changed))
    };
    paths.into_iter().map(|path| (path.clone(), state(&path))).collect()
}

async fn revocation_set(store: &Store) -> anyhow::Result<RevocationSet> {
    let revoked = store.revoked_identities(crate::unix_now()).await?;
    let to_time = |seconds: i64| {
        SystemTime::UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
    };
    let member = |text: &String| text.parse::<Member>().ok();
    Ok(RevocationSet {
        members: revoked.members.iter().filter_map(member).collect(),
        keys: revoked.keys.into_iter().collect(),
        enrolled: revoked
            .enrolled
            .iter()
            .filter_map(|(text, seconds)| Some((member(text)?, to_time(*seconds))))
            .collect(),
        // A user is signed out of the portal when one of their certificates is revoked. Add one second to each sign-out
        // time, so that the sign-out covers the whole second in which it happened. The order of events within that
        // second is unknown.
        signed_out: revoked
            .signed_out
            .iter()
            .filter_map(|(text, seconds)| Some((member(text)?, to_time(seconds.saturating_add(1)))))
            .collect(),
    })
}

#[cfg(test)]
mod tests {
    use tributary_store::{NewCertificate, Store};

    use super::*;

    #[tokio::test]
    async fn revoking_a_certificate_ends_portal_sessions_begun_before_the_revocation() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        // Times are Unix seconds: the token expires at 100, ada enrols at 10, and her certificate is revoked at 20.
        store.put_token(&[1; 32], "auditor/ada", 100).await.unwrap();
        let certificate = NewCertificate {
            member: "auditor/ada".into(),
            serial: "01".into(),
            key: [1; 32],
            issuer: "ca".into(),
            renewed_from: None,
            ends_at: 1000,
        };
        store.enrol(&[1; 32], None, &certificate, 10).await.unwrap().unwrap();
        let ada: Member = "auditor/ada".parse().unwrap();
        let is_session_ended = async |started_at: u64| {
            let started_at = SystemTime::UNIX_EPOCH + Duration::from_secs(started_at);
            revocation_set(&store).await.unwrap().ends_session(&ada, started_at)
        };
        assert!(!is_session_ended(15).await);
        assert_eq!(store.revoke_certificate("01", 20).await.unwrap(), 1);
        assert!(
            is_session_ended(15).await && is_session_ended(20).await && !is_session_ended(21).await
        );
    }
}
