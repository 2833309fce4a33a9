//! The running service's TLS trust state: certificate authorities, revocations and its own certificate.
//!
//! Commands change the files and the database while the service runs. `Trust::watch` polls for changes and applies them
//! without a restart, and renews the service's certificate. Sessions continue unless their certificate is no longer
//! accepted. A problem with the files of an agency's own authority locks out only that agency.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant, SystemTime};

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
const LOOK: Duration = Duration::from_millis(500);

/// Callback that receives when a certificate (`server` or `authority`) expires, at the start and after each change.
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
    outage: LogThrottle,
}

/// The service's current certificate, with the state of the watched files at the last reload.
struct Shown {
    credentials: ServerCredentials,
    authority: Fingerprint,
    due: SystemTime,
    files: Files,
    /// The earliest expiry among the revocation lists of agencies' own authorities.
    lists_end: Option<SystemTime>,
}

/// The authorities whose client certificates are accepted.
struct Clients {
    authorities: ClientAuthorities,
    /// Agencies whose own authority cannot be used now, each with the reason.
    refused: BTreeMap<String, String>,
    lists_end: Option<SystemTime>,
}

/// For each watched file: its modification time, its length, and a value that changes with its mode or owner.
type Files = BTreeMap<PathBuf, Option<(SystemTime, u64, i64)>>;

impl Trust {
    /// Loads the trust state and starts polling for changes. The task ends with the runtime.
    ///
    /// # Errors
    /// If an authority of the federation or the store cannot be read.
    pub async fn start(
        dir: &DataDir,
        config: &Config,
        store: &Store,
        report_expiry: ReportExpiry,
    ) -> anyhow::Result<(Arc<Self>, tokio::task::JoinHandle<()>)> {
        let files = watched(dir, config);
        let authorities = Authorities::load(dir)?;
        let revocations = Revocations::new(revocation_set(store).await?);
        let mut shown = show(&authorities, config, files)?;
        let clients = clients(&authorities, dir, config)?;
        clients.complain();
        shown.lists_end = clients.lists_end;
        let (accepted, domain) = (clients.authorities, TrustDomain::default());
        let tls = ServerTls::new(&shown.credentials, accepted, domain, revocations.list())?;
        let trust = Arc::new(Self {
            dir: dir.clone(),
            config: config.clone(),
            authorities: RwLock::new(Arc::new(authorities)),
            revocations,
            tls: Arc::new(tls),
            report_expiry,
            outage: LogThrottle::new(1, Duration::from_secs(60)),
        });
        trust.tell(&shown)?;
        // Use a separate task, so that a file on a hung mount cannot delay a revocation.
        let (revocation_set, known) = (trust.clone(), store.clone());
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(LOOK).await;
                revocation_set.refresh(&known).await;
            }
        });
        let task = tokio::spawn(trust.clone().watch(shown));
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

    /// How long certificates are valid.
    pub fn lifetime(&self) -> Duration {
        self.config.certificate_lifetime.duration()
    }

    /// Reloads the revocations from the store. Call this after a change to apply it immediately.
    pub async fn refresh(&self, store: &Store) {
        match revocation_set(store).await {
            Ok(revocation_set) => {
                if self.revocations.replace(revocation_set) {
                    // Every enrolment changes the set too, because it revokes the member's earlier certificates.
                    tracing::debug!("the revocation list has changed");
                }
            }
            // Keep the last known set, so that an error never readmits a revoked member.
            Err(_) if self.outage.next(Instant::now()).is_none() => {}
            Err(error) => tracing::warn!(%error, "looking for revocations"),
        }
    }

    async fn watch(self: Arc<Self>, mut shown: Shown) {
        loop {
            tokio::time::sleep(LOOK).await;
            let files = watched(&self.dir, &self.config);
            let now = SystemTime::now();
            let due = now >= shown.due;
            let list_ended = shown.lists_end.is_some_and(|end| now >= end);
            if files == shown.files && !due && !list_ended {
                continue;
            }
            match self.reload(&shown, files.clone(), due) {
                Ok(fresh) => shown = fresh,
                Err(error) => {
                    tracing::error!("the service continues with the old certificates: {error:#}");
                    // Retry only after the next file change, or in a minute if a renewal is due.
                    shown.files = files;
                    shown.lists_end = None;
                    if due {
                        shown.due = SystemTime::now() + Duration::from_secs(60);
                    }
                }
            }
        }
    }

    /// Reports the certificates' expiry times to the callback.
    fn tell(&self, shown: &Shown) -> anyhow::Result<()> {
        (self.report_expiry)("server", shown.credentials.not_after()?);
        (self.report_expiry)("authority", self.authorities().serving().not_after());
        Ok(())
    }

    /// Reloads changed files, and reissues the service's certificate if it is due or its authority has changed.
    fn reload(&self, shown: &Shown, files: Files, due: bool) -> anyhow::Result<Shown> {
        let authorities = Authorities::load(&self.dir)?;
        let clients = clients(&authorities, &self.dir, &self.config)?;
        clients.complain();
        let mut fresh = if due || authorities.serving().fingerprint() != shown.authority {
            show(&authorities, &self.config, files)?
        } else {
            let ServerCredentials { chain_pem, key_pem } = &shown.credentials;
            let credentials =
                ServerCredentials { chain_pem: chain_pem.clone(), key_pem: key_pem.clone() };
            Shown { credentials, files, ..*shown }
        };
        fresh.lists_end = clients.lists_end;
        self.tls.replace(&fresh.credentials, clients.authorities)?;
        tracing::info!(
            serving = %authorities.serving().fingerprint(),
            issuing = %authorities.issuing().fingerprint(),
            own_certificate_ends = %certificate::utc(fresh.credentials.not_after()?),
            "certificates reloaded"
        );
        *self.authorities.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(authorities);
        self.tell(&fresh)?;
        Ok(fresh)
    }
}

/// Issues a new certificate for the service.
fn show(authorities: &Authorities, config: &Config, files: Files) -> anyhow::Result<Shown> {
    let hosts: Vec<&str> = config.hosts.iter().map(String::as_str).collect();
    let lifetime = config.certificate_lifetime.duration();
    let ca = authorities.serving();
    let credentials = ca.issue_server(&hosts, lifetime, SystemTime::now())?;
    let due = credentials.renewal_due()?;
    Ok(Shown { credentials, authority: ca.fingerprint(), due, files, lists_end: None })
}

impl Clients {
    /// Logs each locked-out agency with the reason.
    fn complain(&self) {
        for (agency, reason) in &self.refused {
            tracing::error!(
                %agency,
                "{agency} cannot connect, but other agencies are unaffected: [[pki]]: {reason}"
            );
        }
    }
}

fn clients(authorities: &Authorities, dir: &DataDir, config: &Config) -> anyhow::Result<Clients> {
    let own_pem = authorities.trusted_pem();
    let mut clients = Clients {
        authorities: ClientAuthorities { own_pem, foreign: Vec::new() },
        refused: BTreeMap::new(),
        lists_end: None,
    };
    for pki in &config.pki {
        let (authority, unread) = foreign(dir, pki)?;
        let checked = authority.check(SystemTime::now()).map_err(|fault| fault.to_string());
        match unread.map_or(checked, Err) {
            Ok(end) => clients.lists_end = clients.lists_end.into_iter().chain(end).min(),
            Err(reason) => {
                clients.refused.insert(pki.agency.clone(), reason);
            }
        }
        clients.authorities.foreign.push(authority);
    }
    Ok(clients)
}

/// Loads an agency's own authority, and returns any read error beside it. An unreadable file counts as empty, so no
/// certificate is accepted.
fn foreign(dir: &DataDir, pki: &PkiConfig) -> anyhow::Result<(ForeignAuthority, Option<String>)> {
    let mut unread = None;
    let text_of = |path: &PathBuf| {
        let path = dir.path().join(path);
        // Reading a named pipe could block forever.
        match std::fs::metadata(&path).is_ok_and(|about| !about.is_file()) {
            true => Err(format!("{} is not a file", path.display())),
            false => tributary_files::read_text(&path).map_err(|error| error.to_string()),
        }
    };
    let mut read = |path: &PathBuf| match text_of(path) {
        Ok(text) => text,
        Err(error) => {
            unread = Some(error);
            String::new()
        }
    };
    let (ca_pem, crl_pem) = (read(&pki.authority), pki.crl.as_ref().map(&mut read));
    let (agency, name) = (pki.agency.parse()?, pki.name.parse()?);
    Ok((ForeignAuthority { agency, ca_pem, name, crl_pem }, unread))
}

/// Validates the certificates that the configuration names. Locked-out agencies are only noted on standard error,
/// because the service can run without them.
///
/// # Errors
/// If any other part of the TLS configuration is unusable.
pub fn check(dir: &DataDir, config: &Config) -> anyhow::Result<()> {
    let authorities = Authorities::load(dir)?;
    let shown = show(&authorities, config, Files::new())?;
    let clients = clients(&authorities, dir, config)?;
    for (agency, reason) in clients.refused {
        eprintln!("note: {agency} cannot connect: [[pki]]: {reason}");
    }
    let domain = TrustDomain::default();
    ServerTls::new(&shown.credentials, clients.authorities, domain, Revocations::new([]).list())?;
    Ok(())
}

fn watched(dir: &DataDir, config: &Config) -> Files {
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
    let refused = store.refused(crate::unix_now()).await?;
    let at = |seconds: i64| {
        SystemTime::UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
    };
    let member = |text: &String| text.parse::<Member>().ok();
    Ok(RevocationSet {
        members: refused.members.iter().filter_map(member).collect(),
        keys: refused.keys.into_iter().collect(),
        enrolled: refused
            .enrolled
            .iter()
            .filter_map(|(text, seconds)| Some((member(text)?, at(*seconds))))
            .collect(),
        // Include the second of the revocation, because the order of events within it is unknown.
        signed_out: refused
            .signed_out
            .iter()
            .filter_map(|(text, seconds)| Some((member(text)?, at(seconds.saturating_add(1)))))
            .collect(),
    })
}

#[cfg(test)]
mod tests {
    use tributary_store::{NewCertificate, Store};

    use super::*;

    #[tokio::test]
    async fn sessions_end_that_a_revoked_certificate_may_have_begun() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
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
        let ends = async |since: u64| {
            let since = SystemTime::UNIX_EPOCH + Duration::from_secs(since);
            revocation_set(&store).await.unwrap().ends_session(&ada, since)
        };
        assert!(!ends(15).await);
        assert_eq!(store.revoke_certificate("01", 20).await.unwrap(), 1);
        assert!(ends(15).await && ends(20).await && !ends(21).await);
    }
}
