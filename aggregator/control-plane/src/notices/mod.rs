//! The background task that appends audit events for changes that it detects in the database, such as the end of a job,
//! and sends the audit log to the `[[follow]]` targets.
//!
//! It depends on the store but not on the code that runs rounds, and never delays a round.

pub mod certificates;
pub mod event_mapping;
mod watch;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tributary_daemon::notifications::{
    EventSummary, FollowMetrics, Follower, Mailer, Sender, Source, Target,
};
use tributary_ledger::Entry;
use tributary_secagg::Identity;
use tributary_store::Store;

use self::watch::EventWatcher;
use crate::audit::{Actor, SERVICE};
use crate::config::{Config, NOTICE_KINDS};
use crate::data_dir::DataDir;

/// Delay before the task tries again to start after a store error.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Runs the task until it is dropped, which is safe at any moment: the next run, in any process, resumes from the
/// store. Two concurrent runs append no event twice, but a target may be notified of the same event by both.
pub async fn run(
    dir: DataDir,
    config: Config,
    store: Store,
    identity: Arc<Identity>,
    metrics: FollowMetrics,
) -> Infallible {
    // Start the follower (the task that sends audit events to the targets) first, so that a new target receives the
    // events that `EventWatcher` detects at start-up.
    let _follower = loop {
        match start(&dir, &config, &store, &metrics).await {
            Ok(follower) => break follower,
            Err(error) => {
                tracing::warn!(retry_in = ?RETRY_DELAY, "follow: notifications cannot start yet: {error:#}")
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    };
    // Errors can be ignored, because the mail settings were validated when they were loaded.
    let mailer = mailer(&dir, &config).unwrap_or_default();
    let watch =
        EventWatcher::new(dir, config.clone(), store.clone(), Actor::new(identity, SERVICE));
    tokio::select! {
        never = watch.run() => never,
        never = crate::notifications::run(&store, &config, mailer) => never,
    }
}

/// Returns the mailer that sends notifications to individual users, or `None` if `[mail]` is not configured.
pub fn mailer(dir: &DataDir, config: &Config) -> anyhow::Result<Option<Mailer>> {
    let mailer = config.mail.as_ref().map(|mail| Mailer::new(mail, dir.path(), sender(config)));
    mailer.transpose().map_err(anyhow::Error::msg)
}

async fn start(
    dir: &DataDir,
    config: &Config,
    store: &Store,
    metrics: &FollowMetrics,
) -> anyhow::Result<Follower> {
    Follower::start(AuditLogSource(store.clone()), targets(dir, config)?, &sender(config), metrics)
        .await
}

/// Returns the configured notification targets.
pub fn targets(dir: &DataDir, config: &Config) -> anyhow::Result<Vec<Target>> {
    Target::parse_all(&config.follow, &NOTICE_KINDS, dir.path()).map_err(anyhow::Error::msg)
}

/// Returns this aggregator's sender name in notifications.
pub fn sender(config: &Config) -> Sender {
    let name = config.hosts.first().cloned().unwrap_or_default();
    Sender { program: "tributary-aggregator", name }
}

/// The audit log as a source of notifications.
#[derive(Clone)]
pub struct AuditLogSource(pub Store);

impl Source for AuditLogSource {
    async fn length(&self) -> anyhow::Result<u64> {
        Ok(self.0.audit_log_length().await?)
    }

    async fn lines(&self, first: u64, limit: u32) -> anyhow::Result<Vec<String>> {
        Ok(self.0.audit_entries_from(first, limit).await?)
    }

    async fn cursors(&self) -> anyhow::Result<BTreeMap<String, u64>> {
        Ok(self.0.notification_cursors().await?)
    }

    async fn save_cursor(&self, name: &str, cursor: Option<u64>) -> anyhow::Result<()> {
        Ok(self.0.set_notification_cursor(name, cursor).await?)
    }

    fn summarize(entry: &Entry) -> EventSummary {
        event_mapping::describe_event(entry)
    }
}

#[cfg(test)]
mod tests;
