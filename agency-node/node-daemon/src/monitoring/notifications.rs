//! Sends notifications about audit events to the `[[follow]]` targets, and writes an audit event when the node's client
//! certificate is about to expire or an export may be broken.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, SystemTime};

use tokio::task::JoinSet;
use tributary_daemon::notifications::{self, FollowMetrics, Follower, Sender, Target};
use tributary_transport::pki::certificate::{leaf_from_pem, utc, validity};

use crate::config::Config;
use crate::data_dir::DataDir;
use crate::datasets::usable::{self, Finding};
use crate::monitoring::metrics::CHAIN_FILE;
use crate::state::audit::{Event, notification_kinds};
use crate::state::clock::Clock;
use crate::state::storage::{Change, Storage};

/// Interval between certificate checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);

/// Interval between checks for new findings about tables.
const TABLE_INTERVAL: Duration = Duration::from_secs(2);

/// Handle of the notification tasks. Dropping it stops them.
#[derive(Debug)]
pub(crate) struct NotificationTasks {
    _follower: Follower,
    _watches: JoinSet<()>,
}

impl NotificationTasks {
    /// Starts the tasks, beginning with the events that an earlier run of this node's daemon left unsent.
    pub(crate) async fn start(
        dir: &DataDir,
        config: &Config,
        storage: &Storage,
        metrics: &FollowMetrics,
    ) -> anyhow::Result<Self> {
        let (targets, sender) = (targets(dir, config)?, sender(config));
        let follower = Follower::start(storage.clone(), targets, &sender, metrics).await?;
        let mut watches = JoinSet::new();
        watches.spawn(watch_tables(dir.clone(), storage.clone()));
        watches.spawn(watch_certificate(dir.clone(), config.clone(), storage.clone()));
        Ok(Self { _follower: follower, _watches: watches })
    }
}

/// Returns the configured notification targets.
pub fn targets(dir: &DataDir, config: &Config) -> anyhow::Result<Vec<Target>> {
    Target::parse_all(&config.follow, &notification_kinds::KINDS, dir.path())
        .map_err(anyhow::Error::msg)
}

/// Returns the sender name for this node's notifications.
pub fn sender(config: &Config) -> Sender {
    Sender { program: "tributary-node", name: config.agency.clone() }
}

/// Audits the findings about tables. It runs beside the session, so that no frame waits for such an event.
async fn watch_tables(dir: DataDir, storage: Storage) {
    let mut audited = BTreeMap::new();
    loop {
        if let Err(error) = audit_tables(&dir, &storage, &mut audited).await {
            tracing::warn!("cannot record findings about tables in the audit log: {error:#}");
        }
        tokio::time::sleep(TABLE_INTERVAL).await;
    }
}

/// Writes an event once per finding, even across restarts. `audited` has the time of each job's last audited finding.
async fn audit_tables(
    dir: &DataDir,
    storage: &Storage,
    audited: &mut BTreeMap<String, String>,
) -> anyhow::Result<()> {
    let unfinished = storage.unfinished_jobs().await?;
    usable::remove_ended(dir.path(), &unfinished);
    for job in unfinished {
        let finding = usable::finding(dir.path(), &job);
        let finding = finding.filter(|finding| audited.get(&job) != Some(&finding.since));
        let Some(Finding { dataset, since, .. }) = finding else { continue };
        let marker = format!("\"since\":\"{since}\"");
        let event = Event::TableDegraded { job: job.clone(), dataset, since: since.clone() };
        let earlier = storage.audit_lines_with(&[marker.as_str()]).await?;
        if !earlier.iter().any(|line| line.contains(&job) && line.contains(&event.kind())) {
            let now = Clock::new(storage.latest_observed_time().await?.as_deref()).now();
            storage.record(&now.0, &event, Change::None).await?;
        }
        audited.insert(job, since);
    }
    Ok(())
}

async fn watch_certificate(dir: DataDir, config: Config, storage: Storage) {
    let mut audited_expiry = None;
    loop {
        let ends = upcoming_expiry(&dir, &config, SystemTime::now());
        if let Some(ends) = ends.filter(|ends| audited_expiry.as_ref() != Some(ends)) {
            match audit_expiry(&storage, &ends).await {
                Ok(()) => audited_expiry = Some(ends),
                Err(error) => tracing::warn!(
                    "cannot record in the audit log that the certificate expires at {ends}: {error:#}"
                ),
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Returns the certificate's expiry time if it is near. An unreadable certificate gives `None`, because that error is
/// reported when the node connects.
pub fn upcoming_expiry(dir: &DataDir, config: &Config, now: SystemTime) -> Option<String> {
    let chain =
        config.tls.as_ref().map_or(Path::new(CHAIN_FILE), |own_tls| own_tls.certificate.as_path());
    let leaf = leaf_from_pem(&std::fs::read_to_string(dir.path().join(chain)).ok()?).ok()?;
    let validity_period = validity(&leaf).ok()?;
    notifications::expires_soon(validity_period.not_before, validity_period.not_after, now)
        .then(|| utc(validity_period.not_after))
}

/// Writes the expiry event once per certificate, even across restarts.
async fn audit_expiry(storage: &Storage, ends: &str) -> anyhow::Result<()> {
    let marker = format!("\"ends\":\"{ends}\"");
    if storage.audit_lines_with(&[marker.as_str()]).await?.is_empty() {
        let now = Clock::new(storage.latest_observed_time().await?.as_deref()).now();
        let event = Event::CertificateEnds { ends: ends.to_owned() };
        storage.record(&now.0, &event, Change::None).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tributary_daemon::notifications::Source as _;

    use super::*;

    #[tokio::test]
    async fn certificate_expiry_is_audited_once_and_cursors_persist() {
        let (_root, dir) = crate::fixtures::enrolled_data_dir();
        let storage = dir.storage().await.unwrap();
        let before = storage.length().await.unwrap();
        for ends in ["2027-01-01T00:00:00Z", "2027-01-01T00:00:00Z", "2027-02-01T00:00:00Z"] {
            audit_expiry(&storage, ends).await.unwrap();
        }
        let lines = storage.lines(before, 10).await.unwrap();
        let classified = notification_kinds::classify(&serde_json::from_str(&lines[0]).unwrap());
        assert_eq!((lines.len(), classified.kind), (2, Some("certificate-ends")));
        let all = storage.audit_lines().await.unwrap();
        crate::state::audit::verify_log(&all, &dir.identity().unwrap().verifying_key(), None)
            .unwrap();
        // A cursor is a notification target's position in the audit log. Saving `None` deletes the cursor.
        for (name, cursor) in [("a", Some(1)), ("b", Some(1)), ("a", Some(2)), ("b", None)] {
            storage.save_cursor(name, cursor).await.unwrap();
        }
        storage.close().await;
        let cursors = dir.storage().await.unwrap().cursors().await.unwrap();
        assert_eq!(cursors, BTreeMap::from([("a".to_owned(), 2)]));
    }
}
