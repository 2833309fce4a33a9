//! Somebody who calls: writes into the aggregator's own record what follows from the state, and tells the targets of
//! `[[follow]]` what the record says.
//!
//! It knows the store and not the hub, and holds up no round.

pub mod certificates;
pub mod meaning;
mod watch;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tributary_daemon::follow::{FollowMetrics, Follower, Mailer, Meaning, Sender, Source, Target};
use tributary_ledger::Entry;
use tributary_secagg::Identity;
use tributary_store::Store;

use self::watch::Watch;
use crate::audit::{Actor, SERVICE};
use crate::config::{Config, NOTICE_KINDS};
use crate::data_dir::DataDir;

/// Until the store is asked again after it could not answer.
const UNREAD: Duration = Duration::from_secs(10);

/// Does all of it, until it is dropped. That may be at any moment: whoever runs it next, here or in another process, goes on
/// from the store. Two at a time write no entry twice, but both tell the targets.
pub async fn run(
    dir: DataDir,
    config: Config,
    store: Store,
    identity: Arc<Identity>,
    metrics: FollowMetrics,
) -> Infallible {
    // First, so that a new target hears of what is found now.
    let _follower = loop {
        match start(&dir, &config, &store, &metrics).await {
            Ok(follower) => break follower,
            Err(error) => {
                tracing::warn!(retry_in = ?UNREAD, "follow: nobody is told yet: {error:#}")
            }
        }
        tokio::time::sleep(UNREAD).await;
    };
    // The settings were checked when they were read.
    let mailer = mailer(&dir, &config).unwrap_or_default();
    let watch = Watch::new(dir, config.clone(), store.clone(), Actor::new(identity, SERVICE));
    tokio::select! {
        never = watch.run() => never,
        never = crate::notifications::run(&store, &config, mailer) => never,
    }
}

/// The mail server for notifications of individual people, if there is one.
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
    Follower::start(Record(store.clone()), targets(dir, config)?, &sender(config), metrics).await
}

/// Who is to be told.
pub fn targets(dir: &DataDir, config: &Config) -> anyhow::Result<Vec<Target>> {
    Target::all(&config.follow, &NOTICE_KINDS, dir.path()).map_err(anyhow::Error::msg)
}

/// How notices name this aggregator.
pub fn sender(config: &Config) -> Sender {
    let name = config.hosts.first().cloned().unwrap_or_default();
    Sender { program: "tributary-aggregator", name }
}

/// The aggregator's own record, as it is followed.
#[derive(Clone)]
pub struct Record(pub Store);

impl Source for Record {
    async fn length(&self) -> anyhow::Result<u64> {
        Ok(self.0.own_length().await?)
    }

    async fn lines(&self, first: u64, most: u32) -> anyhow::Result<Vec<String>> {
        Ok(self.0.own_lines_from(first, most).await?)
    }

    async fn places(&self) -> anyhow::Result<BTreeMap<String, u64>> {
        Ok(self.0.follow_places().await?)
    }

    async fn keep(&self, name: &str, place: Option<u64>) -> anyhow::Result<()> {
        Ok(self.0.set_follow_place(name, place).await?)
    }

    fn meaning(entry: &Entry) -> Meaning {
        meaning::of(entry)
    }
}

#[cfg(test)]
mod tests;
