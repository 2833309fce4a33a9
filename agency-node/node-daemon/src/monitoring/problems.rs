//! Keeps the list of open problems current while the daemon runs, and passes it to the metrics, the log and the audit log.
//!
//! It runs beside the session, which never waits for it. Tables are read on other threads, one for each dataset, so that a
//! stalled source delays neither the daemon's exit nor the findings about other datasets.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime};

use super::metrics::Metrics;
use crate::config::Config;
use crate::datasets::sources::{ReadCounts, Reads};
use crate::problems::{Inputs, Intervals, OpenProblems, Problem, Schedule, Stored};
use crate::state::audit::Event;
use crate::state::clock::Clock;
use crate::state::storage::{Change, DatasetRow, Storage};

/// Interval between two updates.
const INTERVAL: Duration = Duration::from_secs(1);

/// The ratio of the interval between two readings of the inputs to their duration, which grows with the budget ledger.
const LOAD_RATIO: u32 = 20;

const MAX_LOAD_INTERVAL: Duration = Duration::from_secs(60);

/// The daemon's watch over the open problems.
pub struct ProblemWatch {
    storage: Storage,
    metrics: Arc<Metrics>,
    reads: Reads,
    policy: PathBuf,
    intervals: Intervals,
    inputs: Option<(Revision, Arc<Inputs>)>,
    /// Until then, the inputs are not read again.
    next_load: Instant,
    workers: BTreeMap<String, Worker>,
    /// The code and the owner of each open problem that is in the audit log.
    audited: BTreeSet<(String, String)>,
    /// The problems of the last update.
    logged: Vec<Problem>,
}

/// Changes whenever the inputs have to be read again: with a command's write, the policy, a job's read, or its offer or end.
type Revision = (i64, Option<SystemTime>, BTreeMap<String, ReadCounts>, BTreeSet<String>);

/// A dataset's schedule, or the thread that is advancing it.
#[derive(Default)]
struct Worker {
    schedule: Schedule,
    thread: Option<JoinHandle<Schedule>>,
    has_news: bool,
}

impl ProblemWatch {
    /// Creates a watch that has not examined anything yet.
    pub fn new(config: &Config, storage: &Storage, metrics: &Arc<Metrics>, reads: Reads) -> Self {
        Self {
            storage: storage.clone(),
            metrics: metrics.clone(),
            reads,
            policy: storage.dir().join(&config.policy),
            intervals: Intervals {
                folder_check: Duration::from_secs(config.folder_check_seconds),
                database_reread: Duration::from_secs(config.database_reread_seconds),
            },
            inputs: None,
            next_load: Instant::now(),
            workers: BTreeMap::new(),
            audited: Stored::read(storage.dir()).audited,
            logged: Vec::new(),
        }
    }

    pub(crate) async fn run(mut self) {
        let mut has_failed = false;
        loop {
            let result = self.update().await;
            if let (Err(error), false) = (&result, has_failed) {
                tracing::warn!("cannot update the list of open problems: {error:#}");
            }
            has_failed = result.is_err();
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// Starts the inspections that are due, and reports the list as it is now.
    pub async fn update(&mut self) -> anyhow::Result<()> {
        let reads = self.reads.counts();
        let inputs = self.load_inputs(&reads).await?;
        for row in inputs.offered() {
            let reads = reads.get(&row.name).copied().unwrap_or_default();
            let worker = self.workers.entry(row.name.clone()).or_default();
            worker.advance(&inputs, row, reads, self.intervals)?;
        }
        let mut datasets = Stored::read(self.storage.dir()).datasets;
        let count = datasets.len();
        let is_offered = |name: &String| inputs.offered().any(|row| row.name == *name);
        datasets.retain(|name, _| is_offered(name));
        let has_closed_datasets = datasets.len() < count;
        let list = OpenProblems::from_findings(&inputs, &self.storage, datasets).await?;
        let list = list.with_waits(&self.metrics.status());
        self.metrics.set_open_problems(&list.problems);
        for problem in list.problems.iter().filter(|problem| !self.logged.contains(problem)) {
            tracing::warn!("{}", problem.to_log_line());
        }
        self.logged = list.problems;
        if self.audit().await? || has_closed_datasets {
            Stored::update(self.storage.dir(), |stored| {
                stored.audited.clone_from(&self.audited);
                stored.datasets.retain(|name, _| is_offered(name));
            })?;
        }
        Ok(())
    }

    async fn load_inputs(
        &mut self,
        reads: &BTreeMap<String, ReadCounts>,
    ) -> anyhow::Result<Arc<Inputs>> {
        let modified = self.policy.metadata().and_then(|file| file.modified()).ok();
        let jobs = self.storage.unfinished_jobs().await?;
        let revision = (self.storage.data_version().await?, modified, reads.clone(), jobs);
        let start = Instant::now();
        if let Some((known, inputs)) = &self.inputs
            && (*known == revision || start < self.next_load)
        {
            return Ok(inputs.clone());
        }
        let inputs = Arc::new(Inputs::load(&self.storage).await?);
        self.next_load = start + (start.elapsed() * LOAD_RATIO).min(MAX_LOAD_INTERVAL);
        self.inputs = Some((revision, inputs.clone()));
        self.workers.values_mut().for_each(|worker| worker.has_news = true);
        Ok(inputs)
    }

    /// Writes one event for each problem that has opened, and returns whether `audited` has changed.
    async fn audit(&mut self) -> anyhow::Result<bool> {
        let (earlier, mut open) = (self.audited.clone(), BTreeSet::new());
        for problem in &self.logged {
            let key = (problem.code.clone(), problem.owner().to_owned());
            if !self.audited.contains(&key) {
                let ((code, subject), effect) = (key.clone(), problem.effect.name().to_owned());
                let now = Clock::new(self.storage.latest_observed_time().await?.as_deref()).now();
                let event = Event::ProblemOpened { code, subject, effect };
                self.storage.record(&now.0, &event, Change::None).await?;
                self.audited.insert(key.clone());
            }
            open.insert(key);
        }
        self.audited = open;
        Ok(self.audited != earlier)
    }
}

impl Worker {
    fn advance(
        &mut self,
        inputs: &Arc<Inputs>,
        row: &DatasetRow,
        reads: ReadCounts,
        intervals: Intervals,
    ) -> std::io::Result<()> {
        if let Some(thread) = self.thread.take_if(|thread| thread.is_finished()) {
            self.schedule = thread.join().unwrap_or_default();
        }
        if self.thread.is_some() || !(self.has_news || self.schedule.is_inspection_due()) {
            return Ok(());
        }
        let (inputs, row) = (inputs.clone(), row.clone());
        let mut schedule = std::mem::take(&mut self.schedule);
        let work = move || {
            schedule.advance(&inputs, &row, reads, intervals);
            schedule
        };
        self.thread = Some(std::thread::Builder::new().name("find-problems".into()).spawn(work)?);
        self.has_news = false;
        Ok(())
    }
}
