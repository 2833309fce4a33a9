//! Follows the signed list of releases. A stale list is never stored: the node returns its own to the aggregator, which
//! completes its list from it.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use tributary_job::manifest::MANIFEST_VERSION;
use tributary_model_files::release_list::{CURRENT, Release, ReleaseList};
use tributary_transport::membership_client;
use tributary_wire::Text;
use tributary_wire::v1::{FollowReply, FollowRequest};

use super::Collector;
use crate::state::audit::Event;

/// How long the node waits for the list.
const TIMEOUT: Duration = Duration::from_secs(60);

impl Collector {
    /// Reads the stored list. The aggregator's next reply replaces one that is missing or damaged.
    pub(super) fn load_list(&mut self) {
        let signed = std::fs::read(self.releases.list_path()).unwrap_or_default();
        if let Ok(list) = self.verify_list(&signed) {
            (self.list, self.signed_list) = (list, signed);
        }
    }

    /// Stores the aggregator's list if it has changed, and reports recalls, withdrawals and new current versions in the
    /// audit log.
    pub(super) async fn follow_list(&mut self) -> anyhow::Result<()> {
        let mut reply = self.ask_for_list(Vec::new()).await?;
        if reply.list.is_empty() {
            return Ok(());
        }
        if !self.verify_list(&reply.list)?.covers(&self.list) {
            reply = self.ask_for_list(self.signed_list.clone()).await?;
        }
        let list = self.verify_list(&reply.list)?;
        ensure!(
            list.covers(&self.list),
            "the aggregator's list omits what it has signed before, so this node keeps its own"
        );
        for release in &list.releases {
            let known = self.list.find(&release.hash);
            if known != Some(release) {
                self.schedule.remove(&release.hash);
            }
            if is_news(release, known) {
                tracing::warn!("{release}");
                self.audit(&Event::ModelChanged {
                    job: release.hash.clone(),
                    notice: release.to_string(),
                })
                .await?;
            }
            if release.is_current() && !known.is_some_and(Release::is_current) {
                self.change_current(release).await?;
            }
        }
        if reply.list != self.signed_list {
            self.releases.save_list(&reply.list)?;
        }
        (self.list, self.signed_list, self.revision) = (list, reply.list, reply.revision);
        Ok(())
    }

    /// Reports that a release has become current, and keeps the earlier version in use until the release has arrived.
    async fn change_current(&self, release: &Release) -> anyhow::Result<()> {
        let (name, earlier) = (&release.name, self.list.current(&release.name));
        self.releases.hand_over(earlier.map(|earlier| earlier.hash.as_str()), &release.hash)?;
        // The arrival of a name's first version has an event of its own.
        if self.list.releases.iter().all(|known| known.name != *name) {
            return Ok(());
        }
        let before = earlier.map(|earlier| format!(" instead of {}", earlier.address()));
        let notice =
            format!("{name}{CURRENT} is now {}{}", release.address(), before.unwrap_or_default());
        tracing::warn!("{notice}");
        self.audit(&Event::ModelCurrent { job: release.hash.clone(), notice }).await
    }

    async fn ask_for_list(&self, held: Vec<u8>) -> anyhow::Result<FollowReply> {
        let mut client = membership_client(self.channel.clone());
        let call = client.follow_releases(FollowRequest {
            revision: self.revision.clone(),
            held,
            manifest_version: MANIFEST_VERSION,
        });
        match tokio::time::timeout(TIMEOUT, call)
            .await
            .context("the aggregator did not answer in time")?
        {
            Ok(reply) => Ok(reply.into_inner()),
            Err(status) => Err(anyhow::Error::msg(Text::clipped(status.message()).into_string())),
        }
    }

    fn verify_list(&self, signed: &[u8]) -> anyhow::Result<ReleaseList> {
        Ok(ReleaseList::from_signed(signed, self.aggregator, &self.config.agency)?)
    }
}

/// Whether the agency must be told of a release, given the entry that the node had.
fn is_news(release: &Release, known: Option<&Release>) -> bool {
    known.map_or(release.needs_attention(), |known| {
        (known.version, &known.recall, &known.withdrawn)
            != (release.version, &release.recall, &release.withdrawn)
    })
}
