//! The daemon's downloads of the bases of approved jobs, which the policy's `fetch_bases` allows, and of their
//! tensor files.
//!
//! One thread downloads one model at a time, so the session with the aggregator never waits for the hub.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::ensure;
use tributary_hub_client::{Client, HubError};

use super::{Aggregator, BaseModel, INCOMING, Source, total_bytes};
use crate::state::audit::Event;

/// The pause after the first failure. It doubles with each further one.
const FIRST_PAUSE: Duration = Duration::from_secs(10);

/// The longest pause. A file with the wrong hash is downloaded in full at every attempt.
const MAX_PAUSE: Duration = Duration::from_secs(3600);

/// Connects to the agency's hub.
type Connect = Arc<dyn Fn() -> Result<Client, HubError> + Send + Sync>;

/// Downloads the bases that approved jobs wait for.
pub struct Downloader {
    assets: PathBuf,
    connect: Connect,
    aggregator: Option<Aggregator>,
    running: Option<Download>,
    /// The last attempt for each waiting job, by its hash.
    attempts: BTreeMap<String, Attempt>,
}

struct Download {
    job: String,
    name: String,
    /// What allows the download, for the audit log.
    by: &'static str,
    is_tensor_file: bool,
    /// Cleared to stop the thread before its next file.
    is_wanted: Arc<AtomicBool>,
    /// Returns the number of installed files.
    thread: JoinHandle<anyhow::Result<usize>>,
}

struct Attempt {
    /// The failure and its remedy, for the node's operator.
    problem: Option<String>,
    pause: Duration,
    retry_at: Instant,
}

impl std::fmt::Debug for Downloader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Downloader").field("assets", &self.assets).finish_non_exhaustive()
    }
}

impl Downloader {
    /// Creates a downloader into the folder `assets`, from the hub that `HF_ENDPOINT` names.
    pub fn new(assets: PathBuf) -> Self {
        Self::with_hub(assets, Arc::new(Client::from_env))
    }

    pub(super) fn with_hub(assets: PathBuf, connect: Connect) -> Self {
        Self { assets, connect, aggregator: None, running: None, attempts: BTreeMap::new() }
    }

    /// Sets the connection over which tensor files are fetched.
    pub fn connect(&mut self, channel: tonic::transport::Channel) {
        self.aggregator = Some(Aggregator::new(channel));
    }

    /// Starts the next download that is due, without blocking. `wanted` has the hash and the base of each job that may
    /// be served, and `max_bytes` limits the folder's size. Returns the audit event of a download that has ended.
    pub fn poll(
        &mut self,
        wanted: &[(String, BaseModel)],
        max_bytes: u64,
        now: Instant,
    ) -> Option<Event> {
        let is_wanted = |job: &String| wanted.iter().any(|(hash, _)| hash == job);
        let ended = self.running.take_if(|download| download.thread.is_finished());
        let event = ended.and_then(|download| self.finish(download, now));
        self.attempts.retain(|job, _| is_wanted(job));
        if let Some(download) = &self.running {
            download.is_wanted.store(is_wanted(&download.job), Ordering::Relaxed);
            return event;
        }
        let is_due = |job: &String| self.attempts.get(job).is_none_or(|last| now >= last.retry_at);
        if let Some((job, base)) = wanted.iter().find(|(job, _)| is_due(job)) {
            self.start(job, base, max_bytes);
        }
        event
    }

    /// Describes the running download or the last failure, for `tributary node status`.
    pub fn status(&self) -> Option<String> {
        let running = self.running.as_ref().map(|Download { job, name, .. }| {
            format!("downloading the pretrained model {name} for job {job:.12}")
        });
        running.or_else(|| self.attempts.values().find_map(|attempt| attempt.problem.clone()))
    }

    /// Returns why the last attempt has failed, by the keys that [`Downloader::poll`] was given. A retry does not remove it.
    pub fn failures(&self) -> BTreeMap<String, String> {
        let failed = self.attempts.iter();
        failed.filter_map(|(job, last)| Some((job.clone(), last.problem.clone()?))).collect()
    }

    fn start(&mut self, job: &str, base: &BaseModel, max_bytes: u64) {
        let is_wanted = Arc::new(AtomicBool::new(true));
        let (assets, connect) = (self.assets.clone(), self.connect.clone());
        let (model, may_continue) = (base.clone(), is_wanted.clone());
        let carrier = self.aggregator.clone().zip(base.carried_by);
        let thread = std::thread::Builder::new().name("fetch-base".into()).spawn(move || {
            let source = match &carrier {
                Some((aggregator, hash)) => Source::Aggregator(aggregator, *hash),
                None => Source::Hub(&*connect),
            };
            download(&model, source, (&assets, max_bytes), &may_continue)
        });
        match thread {
            Ok(thread) => {
                let (job, name) = (job.to_owned(), base.name.clone());
                let by = if base.release.is_some() || base.carried_by.is_some() {
                    "the job's approval"
                } else {
                    "the policy's fetch_bases"
                };
                let is_tensor_file = base.carried_by.is_some();
                self.running = Some(Download { job, name, by, is_tensor_file, is_wanted, thread });
            }
            Err(error) => tracing::warn!("cannot start a thread to fetch {}: {error}", base.name),
        }
    }

    fn finish(&mut self, download: Download, now: Instant) -> Option<Event> {
        let Download { job, name, by, is_tensor_file, thread, .. } = download;
        let result = thread.join().unwrap_or_else(|_| Err(anyhow::anyhow!("its thread panicked")));
        let previous = self.attempts.get(&job);
        let pause = previous.map_or(FIRST_PAUSE, |last| (last.pause * 2).min(MAX_PAUSE));
        let is_repeated_failure = previous.is_some_and(|last| last.problem.is_some());
        let (problem, outcome) = match result {
            Ok(0) => (None, None),
            Ok(files) => {
                tracing::info!("{files} files of {name} are verified and installed");
                (None, Some(format!("{name}: {files} files, for job {job}")))
            }
            Err(error) => {
                let (kind, shortcut) = if is_tensor_file {
                    ("tensor file", String::new())
                } else {
                    (
                        "pretrained model",
                        format!("; `tributary node model fetch {job:.12}` tries at once"),
                    )
                };
                let problem = format!(
                    "cannot download the {kind} {name} for job {job:.12}: {error:#}. The node tries \
                     again after {} s{shortcut}",
                    pause.as_secs()
                );
                tracing::warn!("{problem}");
                let outcome = format!("{name}: failed, for job {job}");
                (Some(problem), (!is_repeated_failure).then_some(outcome))
            }
        };
        self.attempts.insert(job, Attempt { problem, pause, retry_at: now + pause });
        let (command, by) = ("model fetch".to_owned(), by.to_owned());
        outcome.map(|outcome| Event::Operator { command, outcome, by })
    }
}

/// Installs a model's missing files while `is_wanted` is set, and returns their number.
fn download(
    base: &BaseModel,
    source: Source<'_>,
    (assets, max_bytes): (&Path, u64),
    is_wanted: &AtomicBool,
) -> anyhow::Result<usize> {
    let missing = base.missing(assets);
    if missing.is_empty() {
        return Ok(0);
    }
    let needed = missing.iter().fold(0_u64, |sum, file| sum.saturating_add(file.bytes));
    // The unfinished downloads of these files are part of `needed`.
    let is_resumed =
        |name: &str| missing.iter().any(|file| name.get(..12) == file.sha256.get(..12));
    let used = folder_bytes(assets, &|_| true)
        + folder_bytes(&assets.join(INCOMING), &|name| !is_resumed(name));
    ensure!(
        used.saturating_add(needed) <= max_bytes,
        "it needs up to {} MiB, and {} has {} MiB of the {} that the policy's max_assets_mib allows: delete unused \
         models there, or raise the limit",
        needed >> 20,
        assets.display(),
        used >> 20,
        max_bytes >> 20
    );
    tracing::info!("downloading {} ({} MB)", base.name, total_bytes(&missing).div_ceil(1_000_000));
    let mut installed = 0;
    for file in missing.iter().take_while(|_| is_wanted.load(Ordering::Relaxed)) {
        match base.install(file, source, assets, &mut |text| tracing::info!("{text}")) {
            Ok(_) => installed += 1,
            Err(error) if base.can_train_without(file) => {
                tracing::warn!("{} of {} is not installed: {error:#}", file.name, base.name);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(installed)
}

/// Returns the total size of the files directly in `folder` whose names pass the filter.
fn folder_bytes(folder: &Path, is_counted: &dyn Fn(&str) -> bool) -> u64 {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let counted = entries.filter(|entry| is_counted(&entry.file_name().to_string_lossy()));
    let files = counted.filter_map(|entry| entry.metadata().ok()).filter(|file| file.is_file());
    files.map(|file| file.len()).sum()
}
