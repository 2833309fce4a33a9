//! The hub, the single task that owns all sessions. It routes frames to job tasks and schedules jobs. A job's
//! computation is in `runner/`.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tributary_coordinator::{Capacity, Timeouts};
use tributary_daemon::data_dir::disk;
use tributary_secagg::Identity;
use tributary_store::{QueuedJob, Store, StoreError};
use tributary_transport::LogThrottle;
use tributary_wire::session::{Hello, ToNode};

mod capacity;
mod cards;
mod duplicates;
mod ended_jobs;
mod ended_studies;
mod jobs;
mod ledger_heads;
mod limits;
mod ownership;
mod presence;
mod project_membership;
mod query_order;
mod queue;
mod schedule;
#[warn(clippy::indexing_slicing)]
mod sessions;
mod studies;
mod waiting;
mod withdrawals;

use crate::blocking;
use crate::metrics::Metrics;
use crate::runner::messages::{Command, Exit, Report};
use crate::runner::storing::{self, Writer};
use crate::turns::Turns;

pub use capacity::Limits;
pub use sessions::{FromSession, Message, frame_queue};

/// Interval at which job timers advance and the queue is checked.
const TICK: Duration = Duration::from_millis(200);

/// Interval between checks of a healthy disk.
const DISK_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Owns the sessions, and the tasks of the jobs.
pub struct Hub {
    store: Store,
    identity: Arc<Identity>,
    metrics: Arc<Metrics>,
    writer: Writer,
    timeouts: Timeouts,
    /// The resource limits for a single job.
    capacity: Capacity,
    /// The limits on concurrent training jobs.
    limits: Limits,
    started: Instant,
    /// The session of each connected node, by agency name.
    sessions: HashMap<String, Session>,
    /// Running jobs, in start order.
    jobs: Vec<jobs::RunningJob>,
    tasks: JoinSet<anyhow::Result<Exit>>,
    reports: (mpsc::UnboundedSender<Report>, mpsc::UnboundedReceiver<Report>),
    /// Jobs that have not started, in queue order as of the last tick.
    queue: Vec<QueuedJob>,
    /// The state of each waiting job, by identifier.
    waiting: HashMap<String, waiting::WaitingJob>,
    /// Unfinished jobs whose tasks have exited. The job progress that their nodes reported in hello frames is out of
    /// date, so the nodes must reconnect when such a job resumes.
    interrupted_jobs: HashSet<String>,
    /// Jobs whose tasks have failed, and that are tried again later.
    set_aside: jobs::SetAside,
    /// Started jobs whose end has not been announced to the nodes.
    jobs_awaiting_end: HashSet<String>,
    /// The agency's name and the job's hash for each end-of-job frame that did not fit in a session's queue. Each tick
    /// retries them.
    unsent_ends: Vec<(String, [u8; 32])>,
    /// Cluster state; `None` with SQLite, which has a single process.
    sharing: Option<ownership::ClusterJobs>,
    /// Time-slices jobs that share an agency.
    turns: Turns,
    query_order: query_order::QueryOrder,
    /// When offers were last repeated to busy agencies.
    last_busy_retry: Instant,
    /// When the disk was last checked.
    last_disk_check: Option<Instant>,
    /// Restricts logging to one line a minute during a database outage, when every tick fails.
    outage_log_throttle: LogThrottle,
    /// Notified when a job is submitted.
    submitted: Arc<Notify>,
    /// Whether shutdown has begun, so that no new attempt or job may start.
    draining: bool,
    duplicates: duplicates::DuplicateNodes,
    ledgers: ledger_heads::LedgerHeads,
    withdrawals: withdrawals::PendingWithdrawals,
    /// By agency, the withdrawn datasets whose withdrawal its node has forgotten. Their jobs never get its session.
    forgotten_withdrawals: HashMap<String, HashSet<String>>,
    stored_presence: presence::StoredPresence,
    recorded_sessions: cards::RecordedSessions,
    /// The agencies' published policy limits that are not stored yet.
    unwritten_limits: limits::UnwrittenLimits,
    studies: studies::KnownStudies,
    started_jobs: ended_jobs::StartedJobs,
}

struct Session {
    id: u64,
    hello: Hello,
    frames: mpsc::Sender<ToNode>,
    /// Dropping this sender stops the session's task.
    _close_guard: oneshot::Sender<()>,
}

impl Hub {
    /// A hub without sessions.
    pub fn new(
        store: Store,
        identity: Arc<Identity>,
        timeouts: Timeouts,
        capacity: Capacity,
    ) -> Self {
        let metrics = Arc::new(Metrics::new());
        Self {
            writer: Writer::new(store.clone(), identity.clone(), metrics.clone()),
            store,
            identity,
            metrics,
            timeouts,
            capacity,
            limits: Limits::new(None, None),
            started: Instant::now(),
            sessions: HashMap::new(),
            jobs: Vec::new(),
            tasks: JoinSet::new(),
            reports: mpsc::unbounded_channel(),
            queue: Vec::new(),
            waiting: HashMap::new(),
            interrupted_jobs: HashSet::new(),
            set_aside: jobs::SetAside::new(),
            jobs_awaiting_end: HashSet::new(),
            unsent_ends: Vec::new(),
            sharing: None,
            turns: Turns::default(),
            query_order: Default::default(),
            last_busy_retry: Instant::now(),
            last_disk_check: None,
            outage_log_throttle: LogThrottle::new(1, Duration::from_secs(60)),
            submitted: Arc::default(),
            draining: false,
            duplicates: Default::default(),
            ledgers: Default::default(),
            withdrawals: Default::default(),
            forgotten_withdrawals: HashMap::new(),
            stored_presence: Default::default(),
            recorded_sessions: Default::default(),
            unwritten_limits: Default::default(),
            studies: Default::default(),
            started_jobs: Default::default(),
        }
    }

    /// Sets the limits on concurrent training jobs.
    pub fn with_limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    /// Sets the metrics that the hub updates.
    pub fn with_metrics(mut self, metrics: Arc<Metrics>) -> Self {
        self.writer.metrics = metrics.clone();
        Self { metrics, ..self }
    }

    /// Makes the hub check the queue as soon as `submitted` is notified, without waiting for the next tick.
    pub fn with_submissions(self, submitted: Arc<Notify>) -> Self {
        Self { submitted, ..self }
    }

    /// Runs until every sender of `messages` is dropped or `stop` resolves. After `stop` resolves, running attempts may
    /// continue for at most the duration `drain`, and no new attempt starts. Each job's progress is stored as the job
    /// runs, so stopping loses only unfinished attempts. All work waits while the disk rejects writes.
    ///
    /// # Errors
    /// If the whole database is damaged, or shutdown is requested while the disk rejects writes.
    pub async fn run(
        mut self,
        mut messages: mpsc::Receiver<Message>,
        stop: impl Future<Output = ()> + Send + 'static,
        drain: Duration,
    ) -> anyhow::Result<()> {
        let (stop_sender, stop_requested) = watch::channel(false);
        tokio::spawn(async move {
            stop.await;
            let _ = stop_sender.send(true);
        });
        let stop = storing::wait_for_stop(stop_requested.clone());
        self.writer.stop = stop_requested;
        let drain_deadline = tokio::time::sleep(Duration::ZERO);
        tokio::pin!(stop, drain_deadline);
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let submitted = self.submitted.clone();
        let process = self.sharing.as_ref().map(|sharing| sharing.cluster.name.clone());
        // Dropping the set stops the task.
        let mut background = JoinSet::new();
        background.spawn(crate::outage::watch(self.writer.clone(), process.unwrap_or_default()));
        // Resume running jobs before handling any node's frames.
        let mut result = self.tick().await;
        loop {
            self.tolerate_temporary(result)?;
            if self.draining && !self.jobs.iter().any(jobs::RunningJob::may_be_in_attempt) {
                break;
            }
            result = Ok(());
            tokio::select! {
                () = &mut stop, if !self.draining => {
                    drain_deadline.as_mut().reset(tokio::time::Instant::now() + drain);
                    self.drain();
                }
                () = &mut drain_deadline, if self.draining => break,
                () = submitted.notified() => tick.reset_immediately(),
                _ = tick.tick() => result = self.tick().await,
                Some(report) = self.reports.1.recv() => self.on_report(report),
                Some(ended) = self.tasks.join_next_with_id() => result = self.on_exit(ended),
                message = messages.recv() => match message {
                    Some(message) => result = self.on_message(message).await,
                    None => break,
                },
            }
        }
        // Store the ledger heads received since the last tick; they are used to detect a node that runs on an outdated
        // copy of its budget ledger.
        self.store_ledger_heads().await;
        // Dropping the job handles makes each job task exit once it has handled the commands that were already sent to
        // it.
        self.jobs.clear();
        while let Some(ended) = self.tasks.join_next().await {
            match ended.map_err(anyhow::Error::from).and_then(|exit| exit) {
                Err(error) if jobs::is_store_unavailable(&error) => return Err(error),
                Err(error) => tracing::warn!("{error:#}"),
                Ok(_) => {}
            }
        }
        Ok(())
    }

    async fn tick(&mut self) -> anyhow::Result<()> {
        self.metrics.record_heartbeat();
        self.check_disk().await;
        // Studies are offered before the jobs that name them.
        self.offer_studies().await;
        // Store ledger heads before sessions move to another process of the cluster, so that the other process can read
        // the heads.
        self.store_ledger_heads().await;
        self.store_presence().await;
        self.check_queue().await?;
        self.store_withdrawals().await;
        self.store_pending_limits().await;
        self.store_dataset_offers().await;
        // Nodes do not announce that they have capacity for another job, so repeat the job offers to busy agencies
        // periodically.
        if self.last_busy_retry.elapsed() >= Duration::from_millis(self.timeouts.step) {
            self.last_busy_retry = Instant::now();
            self.retry_busy_agencies(|_| true);
        }
        Ok(())
    }

    /// Stops new attempts and jobs from starting.
    fn drain(&mut self) {
        self.draining = true;
        if self.jobs.iter().any(|job| job.view().in_attempt) {
            tracing::info!("stopping; the running attempt is allowed to finish");
        }
        self.jobs.iter_mut().for_each(|job| job.send(Command::Drain));
    }

    /// Checks that the disk is writable, even when no job is running, so that the aggregator reports readiness only if
    /// it can serve a job.
    async fn check_disk(&mut self) {
        // A stalled writer reports the problem itself. Check the disk again on the first tick after the writer
        // recovers.
        if self.writer.is_stalled() {
            self.last_disk_check = None;
            return;
        }
        if self.last_disk_check.is_some_and(|at| at.elapsed() < DISK_CHECK_INTERVAL) {
            return;
        }
        self.last_disk_check = Some(Instant::now());
        let problem = blocking(|| disk::find_write_problem(self.store.folder()));
        let database_problem = self.store.server_problem().await.map(|problem| problem.to_string());
        let problem = problem.map(|problem| problem.to_string()).or(database_problem);
        // Free the disk space of idle scratch files if storage has a problem or no training job is running.
        if problem.is_some() || self.jobs.iter().all(|job| job.spec.is_query()) {
            blocking(|| self.writer.scratch_folder.close_idle());
        }
        if self.metrics.set_disk_problem(problem.as_deref()) {
            match problem {
                Some(problem) => tracing::error!("{problem}"),
                None => tracing::info!("the disk accepts writes again"),
            }
        }
    }

    /// Ignores a temporary error, because the next tick retries.
    ///
    /// # Errors
    /// Returns permanent errors, and also temporary ones once shutdown has been requested.
    fn tolerate_temporary(&self, result: anyhow::Result<()>) -> anyhow::Result<()> {
        let Err(error) = result else { return Ok(()) };
        if let Some(StoreError::NotOwner(_)) = error.downcast_ref() {
            tracing::warn!("{error}");
            return Ok(());
        }
        if !is_temporary(&error) || *self.writer.stop.borrow() {
            return Err(error);
        }
        if self.outage_log_throttle.admit_line(Instant::now()).is_some() {
            tracing::error!("{error:#}. Retrying");
        }
        Ok(())
    }
}

/// Returns whether the failed operation may succeed later, in this or another process.
fn is_temporary(error: &anyhow::Error) -> bool {
    error.downcast_ref::<StoreError>().is_some_and(|error| {
        matches!(error, StoreError::NotOwner(_)) || error.failure_cause().is_temporary()
    })
}

#[cfg(test)]
mod tests;
