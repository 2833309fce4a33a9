//! Collects the releases in this agency's signed list, beside a session. The node also asks about its own ended jobs: the
//! answer says why one is not listed.
//!
//! The node asks for what it lacks, so it needs no special case for having been away, restarted or restored. Only a
//! release that passes [verification](crate::state::releases::verify) is stored.

mod download;
mod list;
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
use tributary_model_files::release_list::ReleaseList;
use tributary_secagg::{ResultQc, VerifyingKey};
use tributary_transport::Backoff;
use tributary_wire::delivery::CollectRelease;

pub(super) use self::download::InterruptedRelease;
use self::download::{Download, Failure};
use crate::config::Config;
use crate::consent::pins::check_roster;
use crate::consent::witnesses::has_enough_witnesses;
use crate::data_dir::DataDir;
use crate::engine::StoredJob;
use crate::state::audit::Event;
use crate::state::clock::Clock;
use crate::state::releases::{Delivery, Receipt, ReleaseStore, verify};
use crate::state::storage::{Change, Storage, StorageError};

/// Interval for noticing that a job has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Interval for asking whether the list has changed.
const LIST_INTERVAL: Duration = Duration::from_secs(2);

/// How long the node waits before it asks again for a release that is unavailable, or that it could not store. A new
/// session asks at once.
const LONG_RETRY: Duration = Duration::from_secs(3600);

/// Starts collecting releases over `channel`. Dropping the result stops that, which is safe at any time.
pub(super) fn start(
    (channel, interrupted): (Channel, InterruptedRelease),
    dir: &DataDir,
    config: &Config,
    storage: &Storage,
) -> anyhow::Result<JoinSet<()>> {
    let collector = Collector {
        channel,
        interrupted,
        storage: storage.clone(),
        releases: dir.releases(),
        aggregator: VerifyingKey::from_hex(&config.aggregator_key)?,
        max_backoff: Duration::from_secs(config.max_backoff_seconds),
        rng: SecretRng::from_os()?,
        audit_length: None,
        dir: dir.clone(),
        config: config.clone(),
        list: ReleaseList::default(),
        signed_list: Vec::new(),
        revision: String::new(),
        pins: Vec::new(),
        ended: BTreeMap::new(),
        schedule: BTreeMap::new(),
    };
    let mut task = JoinSet::new();
    task.spawn(collector.run());
    Ok(task)
}

struct Collector {
    channel: Channel,
    interrupted: InterruptedRelease,
    storage: Storage,
    releases: ReleaseStore,
    aggregator: VerifyingKey,
    max_backoff: Duration,
    rng: SecretRng,
    /// The length of the audit log at the last search. No job ends without an entry.
    audit_length: Option<u64>,
    dir: DataDir,
    config: Config,
    /// The stored list, its signed form, and the aggregator's revision of it.
    list: ReleaseList,
    signed_list: Vec<u8>,
    revision: String,
    /// The fingerprints of the pinned keys, and the hashes of the trusted model files.
    pins: Vec<String>,
    /// The hashes of this node's ended jobs, each with whether it trains a model.
    ended: BTreeMap<String, bool>,
    /// The time at which the node may next ask for each release.
    schedule: BTreeMap<String, (Instant, Backoff)>,
}

impl Collector {
    async fn run(mut self) {
        self.load_list();
        let mut list_due = Instant::now();
        loop {
            if list_due <= Instant::now() {
                list_due = Instant::now() + LIST_INTERVAL;
                if let Err(error) = self.follow_list().await {
                    tracing::warn!("cannot update the list of releases: {error:#}");
                    list_due += self.max_backoff;
                }
            }
            if let Err(error) = self.read_local_changes().await {
                tracing::warn!("cannot look for jobs whose release is missing: {error:#}");
                tokio::time::sleep(self.max_backoff).await;
            }
            for job in self.find_due() {
                let wait = self.collect_if_missing(&job).await;
                let first =
                    (Instant::now(), Backoff::new(Duration::from_secs(1), self.max_backoff));
                let (at, backoff) = self.schedule.entry(job).or_insert(first);
                *at = Instant::now() + wait.unwrap_or_else(|| backoff.next_delay(&mut self.rng));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn find_due(&self) -> BTreeSet<String> {
        let listed = self.list.releases.iter().map(|release| &release.hash);
        let own = self.ended.iter().filter(|(_, trains)| **trains).map(|(job, _)| job);
        let is_due =
            |job: &&String| self.schedule.get(*job).is_none_or(|(at, _)| *at <= Instant::now());
        listed.chain(own).filter(is_due).cloned().collect()
    }

    /// Notices ended jobs, and new pins, with which a rejected release may pass.
    async fn read_local_changes(&mut self) -> anyhow::Result<()> {
        let audit_length = Some(self.storage.length().await?);
        if audit_length == self.audit_length {
            return Ok(());
        }
        let keys = self.storage.peers().await?.into_iter().map(|peer| peer.fingerprint);
        let models = self
            .list
            .releases
            .iter()
            .filter_map(|release| self.releases.trusted_model(&release.hash));
        let pins: Vec<String> = keys.chain(models).collect();
        if pins != self.pins {
            self.pins = pins;
            self.schedule.clear();
        }
        for job in self.storage.accepted_jobs().await? {
            if !self.ended.contains_key(&job)
                && let Some(row) = self.storage.accepted_job(&job).await?
                && row.outcome.is_some()
            {
                let spec = Manifest::from_canonical(&row.manifest).map(|manifest| manifest.spec);
                self.ended
                    .insert(job, !spec.is_ok_and(|spec| spec.is_query() || spec.only_evaluates()));
            }
        }
        self.audit_length = audit_length;
        Ok(())
    }

    /// Whether the list has a withdrawal that the stored release's card lacks.
    fn has_outdated_card(&self, job: &str) -> bool {
        self.list.find(job).filter(|release| !release.withdrawn.is_empty()).is_some_and(|release| {
            let origin = self.releases.card(job).and_then(|card| card.origin);
            origin.is_none_or(|origin| origin.withdrawn.last() < release.withdrawn.last())
        })
    }

    /// Collects a job's release unless the agency has its newest form or has deleted it. Returns the time until the next
    /// check, or `None` for a check after the job's back-off.
    async fn collect_if_missing(&mut self, job: &str) -> Option<Duration> {
        let before = self.releases.delivery(job);
        if matches!(before, Delivery::Received(_)) && self.has_outdated_card(job) {
            // If this fails, the stored release remains, and the list still shows the withdrawal.
            let is_temporary = matches!(self.collect(job).await, Err(Failure::Temporary(_)));
            return (!is_temporary).then_some(LONG_RETRY);
        }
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

    async fn collect(&mut self, hash: &str) -> Result<(), Failure> {
        let request = self.request(hash).await?;
        let mut download =
            Download::fetch(self.channel.clone(), request, &self.interrupted).await?;
        self.follow_list().await.map_err(|error| Failure::Temporary(format!("{error:#}")))?;
        if self.storage.accepted_job(hash).await.map_err(anyhow::Error::from)?.is_none() {
            self.check_keys(hash, &download).await?;
        }
        let stored = self.own_job(hash).await?;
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

    /// Checks the keys of a job that this node has not accepted. The aggregator could have invented them.
    async fn check_keys(&self, hash: &str, download: &Download) -> Result<(), Failure> {
        let Download { job, certificate, files, .. } = download;
        let consent = self.storage.consent().await.map_err(anyhow::Error::from)?;
        let (policy, agency) = (self.dir.policy(&self.config)?, self.config.agency.as_str());
        let own = (agency, self.dir.identity()?.verifying_key());
        let is_confirmed =
            |trusted: String| files.get(MODEL).is_some_and(|model| sha256(model) == trusted);
        if check_roster(policy.roster, &consent, agency, job.manifest()).is_ok()
            || has_enough_witnesses(job, certificate, own, &consent, policy.min_colluders)
            || self.releases.trusted_model(hash).is_some_and(is_confirmed)
        {
            return Ok(());
        }
        Err(Failure::Rejected(
            "no key is pinned for most agencies that certified it. Pin the confirmed roster (`tributary node peers \
             roster`) or, if they have left, confirm the model with an agency that holds it (`tributary node model trust`)"
                .to_owned(),
        ))
    }

    /// Returns what this node has stored of a job. A node whose state file is lost verifies a release as one that missed the last rounds.
    async fn own_job(&self, hash: &str) -> anyhow::Result<Option<StoredJob>> {
        match self.storage.model(hash).await {
            Err(StorageError::StateLost { .. }) => Ok(None),
            stored => Ok(stored?),
        }
    }

    async fn request(&self, hash: &str) -> anyhow::Result<CollectRelease> {
        let row = self.storage.accepted_job(hash).await?;
        let certificate = self.storage.state_certificate(hash).await?;
        let state_hash = row.zip(certificate).and_then(|(row, certificate)| {
            let job = Job::from_canonical(&row.manifest).ok()?;
            Some(ResultQc::decode_verified(&certificate, job.roster()).ok()?.state_hash.0)
        });
        let has_state = self.own_job(hash).await?.is_some();
        Ok(CollectRelease {
            job: <[u8; 32]>::from_hex(hash)?,
            state_hash: state_hash.filter(|_| has_state),
        })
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
