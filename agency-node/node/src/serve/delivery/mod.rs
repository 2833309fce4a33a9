//! Collects the signed release of every training job in which this agency took part, beside a session.
//!
//! The node asks for what it lacks, so it needs no special case for having been away, restarted or restored. Only a
//! release that passes [verification](crate::state::releases::verify) is stored.

mod download;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use hex::FromHex as _;
use tokio::task::JoinSet;
use tonic::transport::Channel;
use tributary_daemon::notifications::Source as _;
use tributary_dp::SecretRng;
use tributary_job::{Job, Manifest};
use tributary_model_files::provenance::{MODEL, sha256};
use tributary_secagg::{ResultQc, VerifyingKey};
use tributary_transport::Backoff;
use tributary_wire::delivery::CollectRelease;

use self::download::{Download, Failure};
use crate::budget_ledger::BudgetEntry;
use crate::config::Config;
use crate::data_dir::DataDir;
use crate::engine::StoredJob;
use crate::state::audit::Event;
use crate::state::clock::Clock;
use crate::state::releases::{Delivery, Receipt, ReleaseStore, verify};
use crate::state::storage::{Change, Storage};

/// Interval for noticing that a job has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long the node waits before it asks again for a release that is unavailable, or that it could not store. A new
/// session asks at once.
const LONG_RETRY: Duration = Duration::from_secs(3600);

/// Starts collecting releases over `channel`. Dropping the result stops that, which is safe at any time.
pub(super) fn start(
    channel: Channel,
    dir: &DataDir,
    config: &Config,
    storage: &Storage,
) -> anyhow::Result<JoinSet<()>> {
    let collector = Collector {
        channel,
        storage: storage.clone(),
        releases: dir.releases(),
        aggregator: VerifyingKey::from_hex(&config.aggregator_key)?,
        max_backoff: Duration::from_secs(config.max_backoff_seconds),
        rng: SecretRng::from_os()?,
        audit_length: None,
        seen: BTreeSet::new(),
        wanted: BTreeMap::new(),
    };
    let mut task = JoinSet::new();
    task.spawn(collector.run());
    Ok(task)
}

struct Collector {
    channel: Channel,
    storage: Storage,
    releases: ReleaseStore,
    aggregator: VerifyingKey,
    max_backoff: Duration,
    rng: SecretRng,
    /// The length of the audit log at the last search. No job ends without an entry.
    audit_length: Option<u64>,
    /// The hashes of the queries and the ended jobs.
    seen: BTreeSet<String>,
    /// The ended training jobs, with the time at which the node may next ask for each.
    wanted: BTreeMap<String, (Instant, Backoff)>,
}

impl Collector {
    async fn run(mut self) {
        loop {
            if let Err(error) = self.find_ended_jobs().await {
                tracing::warn!("cannot look for jobs whose release is missing: {error:#}");
                tokio::time::sleep(self.max_backoff).await;
            }
            let due = self.wanted.iter().filter(|(_, (at, _))| *at <= Instant::now());
            for job in due.map(|(job, _)| job.clone()).collect::<Vec<_>>() {
                let wait = self.collect_if_missing(&job).await;
                if let Some((at, backoff)) = self.wanted.get_mut(&job) {
                    *at =
                        Instant::now() + wait.unwrap_or_else(|| backoff.next_delay(&mut self.rng));
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    async fn find_ended_jobs(&mut self) -> anyhow::Result<()> {
        let audit_length = Some(self.storage.length().await?);
        if audit_length == self.audit_length {
            return Ok(());
        }
        let mut jobs = BTreeSet::from_iter(self.storage.accepted_jobs().await?);
        if self.audit_length.is_none() {
            // After a restore, only the budget ledger may know a job.
            let entries = self.storage.ledger_entries().await?;
            jobs.extend(entries.iter().filter_map(|entry| {
                match BudgetEntry::from_body(&entry.body) {
                    Ok(BudgetEntry::Charged { charge, .. }) if charge.kind.is_training() => {
                        Some(charge.job)
                    }
                    _ => None,
                }
            }));
        }
        for job in jobs {
            if self.seen.contains(&job) {
                continue;
            }
            let row = self.storage.accepted_job(&job).await?;
            if row.as_ref().is_some_and(|row| row.outcome.is_none()) {
                continue;
            }
            let manifest = row.and_then(|row| Manifest::from_canonical(&row.manifest).ok());
            let spec = manifest.map(|manifest| manifest.spec);
            if !spec.is_some_and(|spec| spec.is_query() || spec.only_evaluates()) {
                let backoff = Backoff::new(Duration::from_secs(1), self.max_backoff);
                self.wanted.insert(job.clone(), (Instant::now(), backoff));
            }
            self.seen.insert(job);
        }
        self.audit_length = audit_length;
        Ok(())
    }

    /// Collects a job's release unless the agency has it or has deleted it. Returns the time until the next check, or
    /// `None` for a check after the job's back-off.
    async fn collect_if_missing(&self, job: &str) -> Option<Duration> {
        let before = self.releases.delivery(job);
        if matches!(before, Delivery::Received(_) | Delivery::Deleted) {
            return Some(self.max_backoff);
        }
        let Err(failure) = self.collect(job).await else { return Some(self.max_backoff) };
        let (delivery, wait) = match &failure {
            Failure::Temporary(why) => (Delivery::Delayed { why: why.clone() }, None),
            Failure::Local(error) => {
                (Delivery::Delayed { why: format!("{error:#}") }, Some(LONG_RETRY))
            }
            Failure::Unavailable(why) => {
                (Delivery::Unavailable { why: why.clone() }, Some(LONG_RETRY))
            }
            Failure::Rejected(why) => {
                let why = format!("this node rejected the aggregator's release: {why}");
                (Delivery::Unavailable { why }, Some(LONG_RETRY))
            }
        };
        if delivery != before
            && let Err(error) = self.record_failure(job, failure, &delivery).await
        {
            tracing::warn!(%job, "cannot record why the job's release is missing: {error:#}");
        }
        wait
    }

    async fn record_failure(
        &self,
        job: &str,
        failure: Failure,
        delivery: &Delivery,
    ) -> anyhow::Result<()> {
        if let Failure::Rejected(why) = failure {
            tracing::error!(%job, "{delivery}");
            self.audit(&Event::ModelRejected { job: job.to_owned(), why }).await?;
        } else {
            tracing::info!(%job, "no release yet: {delivery}");
        }
        self.releases.record(job, delivery)
    }

    async fn collect(&self, hash: &str) -> Result<(), Failure> {
        let request = self.request(hash).await?;
        let mut download = Download::fetch(self.channel.clone(), request).await?;
        let stored = self.storage.model(hash).await.map_err(anyhow::Error::from)?;
        let (releases, aggregator) = (self.releases.clone(), self.aggregator);
        // Hashing and writing a large model takes seconds.
        let verify_and_stage = move || {
            let receipt =
                verify(&mut download, stored.as_ref(), aggregator).map_err(Failure::rejected)?;
            let Download { job, files, .. } = &download;
            let event = Event::ModelReceived {
                job: job.hash().to_string(),
                identifier: job.manifest().identifier().to_owned(),
                model: files.get(MODEL).map(|model| sha256(model)).unwrap_or_default(),
            };
            Ok::<_, Failure>((releases.stage(job, files, receipt)?, event))
        };
        let staged = tokio::task::spawn_blocking(verify_and_stage).await;
        let (staged, event) = staged.map_err(anyhow::Error::from)??;
        // Write the audit event first, so that every stored release is recorded.
        self.audit(&event).await?;
        staged.commit()?;
        tracing::info!("{}", event.describe());
        Ok(())
    }

    async fn request(&self, hash: &str) -> anyhow::Result<CollectRelease> {
        let row = self.storage.accepted_job(hash).await?;
        let certificate = self.storage.state_certificate(hash).await?;
        let state_hash = row.zip(certificate).and_then(|(row, certificate)| {
            let job = Job::from_canonical(&row.manifest).ok()?;
            Some(ResultQc::decode_verified(&certificate, job.roster()).ok()?.state_hash.0)
        });
        Ok(CollectRelease { job: <[u8; 32]>::from_hex(hash)?, state_hash })
    }

    async fn audit(&self, event: &Event) -> anyhow::Result<()> {
        let now = Clock::new(self.storage.latest_observed_time().await?.as_deref()).now();
        Ok(self.storage.record(&now.0, event, Change::None).await?)
    }
}

/// Verifies a download, given what this node has stored of the job, and removes the files that cannot be verified.
fn verify(
    download: &mut Download,
    stored: Option<&StoredJob>,
    aggregator: VerifyingKey,
) -> anyhow::Result<Receipt> {
    let Download { job, certificate, state, files } = download;
    for name in verify::check_signed(files, job, aggregator)? {
        tracing::warn!(
            "the release's file {name:?} is left out, because this version cannot verify it"
        );
        files.remove(&name);
    }
    let own_state = stored.and_then(|stored| stored.state.as_ref()).map(|(state, _)| state);
    let rounds_here = own_state.and_then(|state| job.plan().read_state(state).ok());
    let rounds_here = rounds_here.map_or(0, |state| state.completed);
    let state = state.as_ref().or(own_state).context("it came without the certified state")?;
    let (state, _) =
        job.read_certified_state(state, certificate).context("the job's last state")?;
    verify::check_certified(files, job, &state, rounds_here)
}
