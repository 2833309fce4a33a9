//! Finds what this agency holds of a training job: its signed release, or the state of its last round at this node.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use tributary_arguments::Wait;
use tributary_daemon::process::ErrorCode;
use tributary_daemon::waiting::{Progress, wait_until};
use tributary_job::{Job, Manifest};
use tributary_messages::{Diagnostic, Level};
use tributary_model_files::card::ModelCard;
use tributary_model_files::provenance::MODEL;
use tributary_model_files::release_list::{CURRENT, Release};
use tributary_secagg::VerifyingKey;

use crate::commands::status::daemon::Daemon;
use crate::commands::support::names::names_job;
use crate::data_dir::DataDir;
use crate::engine::{AgencyModel, personalise_release};
use crate::state::releases::{Delivery, Files, read_files, verify};
use crate::state::storage::Storage;

/// How long a command waits by itself for a daemon that is collecting the release.
const COLLECTION_GRACE: Duration = Duration::from_secs(30);

/// How long a command waits by itself for the end of a job, of which a researcher may have heard first.
const ENDING_GRACE: Duration = Duration::from_secs(3);

/// A training job of which this agency holds a model.
#[derive(Debug, Clone)]
pub(crate) struct HeldJob {
    /// The job's hash, hex.
    pub hash: String,
    /// The identifier that all parties use.
    pub identifier: String,
    /// The dataset.
    pub dataset: String,
    /// The canonical manifest. Empty if the node knows the job only from the list of releases.
    pub manifest: String,
    /// Whether the job is still in progress at this node.
    pub is_running: bool,
    /// The state of the release's delivery.
    pub delivery: Delivery,
    /// The job's entry in the list of releases.
    pub listed: Option<Release>,
}

// The option of every command that applies or exports a model.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct RecallOption {
    /// Use the model even if it is recalled, for example to find out which decisions it has affected.
    #[arg(long)]
    allow_recalled: bool,
}

impl RecallOption {
    /// Prints the state of a listed model, and refuses a recalled one unless the user insists.
    pub(crate) fn check(self, listed: Option<&Release>) -> anyhow::Result<()> {
        let Some(release) = listed else { return Ok(()) };
        ensure!(
            self.allow_recalled || release.recall.is_none(),
            ErrorCode::ModelRecalled.error(format!("{release}. Choose another model from `tributary node model list`, or add --allow-recalled"))
        );
        let level = Level::warning_if(release.needs_attention());
        Diagnostic::new(level, "release_state", release.to_string()).emit();
        Ok(())
    }
}

/// A signed release that this node has verified.
pub(crate) struct HeldRelease {
    /// The job that trained the model.
    pub job: Job,
    /// The folder with the signed files, which must not be changed.
    pub folder: PathBuf,
}

impl HeldRelease {
    /// Returns the model in the release's `files` with this agency's personalised tensors, if the job has any.
    pub(crate) async fn personalise(
        &self,
        dir: &DataDir,
        storage: &Storage,
        files: &Files,
    ) -> anyhow::Result<Option<Vec<u8>>> {
        if self.job.plan().personal_names().is_empty() {
            return Ok(None);
        }
        let shared = files.get(MODEL).context("the release has no model")?;
        let stored = storage.model(&self.job.hash().to_string()).await?;
        Ok(Some(personalise_release(&self.job, shared, stored.as_ref(), &dir.config()?.agency)?))
    }
}

impl HeldJob {
    fn is_named(&self, argument: &str) -> bool {
        self.listed.as_ref().is_some_and(|release| release.is_named(argument))
            || names_job(argument, &self.hash, &self.manifest)
    }

    /// Whether `argument` is `NAME@current` with this model's name.
    fn is_version_of(&self, argument: &str) -> bool {
        self.listed
            .as_ref()
            .is_some_and(|release| argument.strip_suffix(CURRENT) == Some(&release.name))
    }

    /// Returns NAME@VERSION if the model is listed, and otherwise the job's identifier.
    pub(crate) fn name(&self) -> String {
        self.listed.as_ref().map_or_else(|| self.identifier.clone(), Release::address)
    }

    /// Returns the model's address, date and state, which are empty unless it is listed.
    pub(crate) fn describe_listing(&self) -> [String; 3] {
        let describe =
            |release: &Release| [release.address(), release.date.clone(), release.describe_state()];
        self.listed.as_ref().map(describe).unwrap_or_default()
    }

    /// Returns whether the agency holds the job's signed release.
    pub(crate) fn has_release(&self) -> bool {
        matches!(self.delivery, Delivery::Received(_))
    }

    /// Describes what the agency holds of the job, or why it lacks the release.
    pub(crate) fn status(&self) -> String {
        if self.is_running && !self.has_release() {
            return "the job is still in progress".to_owned();
        }
        self.delivery.to_string()
    }

    /// Returns the card of the job's release, if the agency holds it.
    pub(crate) fn card(&self, dir: &DataDir) -> Option<ModelCard> {
        dir.releases().card(&self.hash)
    }

    /// Reads the job's release, and checks that it is unchanged since it was signed.
    pub(crate) fn open_release(&self, dir: &DataDir) -> anyhow::Result<(HeldRelease, Files)> {
        let releases = dir.releases();
        let folder = releases.release(&self.hash).filter(|_| self.has_release());
        let folder =
            folder.ok_or_else(|| ErrorCode::UnknownModel.error(self.describe_missing_release()))?;
        let (job, files) = (Job::from_canonical(&self.manifest)?, read_files(&folder)?);
        let aggregator = VerifyingKey::from_hex(&dir.config()?.aggregator_key)?;
        verify::check_signed(&files, &job, aggregator).with_context(|| {
            format!(
                "the stored release of job {} is damaged; delete {}, and the daemon collects it again",
                self.identifier,
                releases.job_folder(&self.hash).display()
            )
        })?;
        Ok((HeldRelease { job, folder }, files))
    }

    /// Says that the agency lacks the job's release, and why.
    pub(crate) fn describe_missing_release(&self) -> String {
        format!("this agency has no release of job {}: {}", self.identifier, self.status())
    }
}

/// Like [`find`], but waits for the job's release: briefly if a connected daemon is about to collect it, and with
/// `--wait` for as long as it may arrive. If the current version is still missing then, the one before it stays in use.
pub(crate) async fn find_delivered(
    dir: &DataDir,
    storage: &Storage,
    job: &str,
    wait: Wait,
) -> anyhow::Result<HeldJob> {
    wait_until(wait, async || {
        if !all(dir, storage).await?.iter().any(|held| held.is_named(job)) {
            return Ok(Progress::Pending(format!("this node has no model of {job}")));
        }
        let held = find(dir, storage, job).await?;
        let may_arrive = matches!(held.delivery, Delivery::Awaited | Delivery::Delayed { .. });
        Ok(if may_arrive { Progress::Pending(held.status()) } else { Progress::Done })
    })
    .await?;
    let started = Instant::now();
    loop {
        let held = find(dir, storage, job).await?;
        let grace = if held.is_running { ENDING_GRACE } else { COLLECTION_GRACE };
        let is_connected = matches!(Daemon::probe(dir), Ok(Daemon::Running(s)) if s.connected);
        if held.delivery != Delivery::Awaited || !is_connected || started.elapsed() >= grace {
            if !job.ends_with(CURRENT) {
                return Ok(held);
            }
            if !is_connected {
                let text = format!(
                    "this node is not connected to the aggregator, so {job} may miss a promotion or a recall: see \
                     `tributary node status`"
                );
                Diagnostic::new(Level::Warning, "release_list_not_followed", text).emit();
            }
            return Ok(find_stand_in(dir, storage, &held).await?.unwrap_or(held));
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// Returns, with a warning, the model that was in use when `current` became current, unless that has arrived since.
async fn find_stand_in(
    dir: &DataDir,
    storage: &Storage,
    current: &HeldJob,
) -> anyhow::Result<Option<HeldJob>> {
    let Some(hash) = dir.releases().stand_in(&current.hash).filter(|_| !current.has_release())
    else {
        return Ok(None);
    };
    let is_usable = |held: &HeldJob| {
        held.has_release() && held.listed.as_ref().is_some_and(Release::can_be_current)
    };
    let earlier =
        all(dir, storage).await?.into_iter().find(|held| held.hash == hash).filter(is_usable);
    if let Some(earlier) = &earlier {
        let ([used, ..], [missing, ..]) = (earlier.describe_listing(), current.describe_listing());
        let text = format!(
            "{used} stays in use, because this agency lacks the current {missing}: {}",
            current.status()
        );
        Diagnostic::new(Level::Warning, "current_model_missing", text).emit();
    }
    Ok(earlier)
}

/// Loads the state of the last round at this node, for the job with this identifier, name or hash prefix.
pub(crate) async fn load(
    dir: &DataDir,
    storage: &Storage,
    job: &str,
) -> anyhow::Result<(HeldJob, AgencyModel)> {
    let held = find(dir, storage, job).await?;
    let stored = storage.model(&held.hash).await?;
    let stored =
        stored.with_context(|| format!("no round of job {} is stored here", held.identifier))?;
    Ok((held, AgencyModel::from_stored(&stored).map_err(anyhow::Error::msg)?))
}

/// Finds the unique job with this address, identifier, name or hash prefix.
pub(crate) async fn find(dir: &DataDir, storage: &Storage, job: &str) -> anyhow::Result<HeldJob> {
    let jobs = all(dir, storage).await?;
    let found: Vec<&HeldJob> = jobs.iter().filter(|held| held.is_named(job)).collect();
    match found.as_slice() {
        [held] => Ok((*held).clone()),
        [] if jobs.iter().any(|held| held.is_version_of(job)) => bail!(ErrorCode::UnknownModel.error(format!(
            "this node has no model of {job}, because no version is current: name a version, or ask the central team to \
             promote one{}",
            format_list(jobs.iter().filter(|held| held.is_version_of(job)))
        ))),
        [] if jobs.is_empty() => bail!(ErrorCode::UnknownModel.error("no job has a certified round here yet")),
        [] => bail!(ErrorCode::UnknownModel.error(format!("this node has no model of {job}; it has models of{}", format_list(&jobs)))),
        several => bail!(
            "several jobs are called {job}; give NAME@VERSION, the job's identifier or a prefix of its hash{}",
            format_list(several.iter().copied())
        ),
    }
}

/// Returns every training job of which this agency holds a model. Jobs that only the release store knows come first,
/// and the others follow in the order of their acceptance. Listed releases that have not arrived come last.
pub(crate) async fn all(dir: &DataDir, storage: &Storage) -> anyhow::Result<Vec<HeldJob>> {
    let (rows, releases) = (storage.models().await?, dir.releases());
    let list = dir.release_list()?;
    let mut received = releases.manifests()?;
    received.retain(|(hash, _)| rows.iter().all(|row| row.job != *hash));
    let received = received.into_iter().map(|(hash, manifest)| (hash, manifest, false));
    let stored = rows.into_iter().map(|row| (row.job, row.manifest, row.outcome.is_none()));
    let held = |(hash, manifest, is_running): (String, String, bool)| {
        let parsed = Manifest::from_canonical(&manifest).ok();
        // A query or an evaluation has a certified state, but trains no model.
        if parsed.as_ref().is_some_and(|job| job.spec.is_query() || job.spec.only_evaluates()) {
            return None;
        }
        let identifier = parsed.as_ref().map_or("?", Manifest::identifier).to_owned();
        let dataset = parsed.map(|parsed| parsed.spec.dataset).unwrap_or_default();
        let delivery = releases.delivery(&hash);
        let listed = list.find(&hash).cloned();
        Some(HeldJob { hash, identifier, dataset, manifest, is_running, delivery, listed })
    };
    let mut jobs: Vec<HeldJob> = received.chain(stored).filter_map(held).collect();
    for release in list.releases {
        if jobs.iter().all(|held| held.hash != release.hash) {
            jobs.push(HeldJob {
                hash: release.hash.clone(),
                identifier: release.job.clone(),
                dataset: release.dataset.clone(),
                manifest: String::new(),
                is_running: false,
                // A release that has arrived since the manifests were read counts from the next call on.
                delivery: Some(releases.delivery(&release.hash))
                    .filter(|delivery| !matches!(delivery, Delivery::Received(_)))
                    .unwrap_or_default(),
                listed: Some(release),
            });
        }
    }
    Ok(jobs)
}

fn format_list<'a>(jobs: impl IntoIterator<Item = &'a HeldJob>) -> String {
    let line = |held: &HeldJob| {
        let [address, _, state] = held.describe_listing();
        format!("\n  {} {} {address} {state}", held.hash, held.identifier).trim_end().to_owned()
    };
    jobs.into_iter().map(line).collect()
}
