//! The one task that owns the sessions. It passes frames on to the tasks of jobs, and says which job begins and whose turn it
//! is. It computes nothing for a job: see `runner/`.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tributary_coordinator::{Capacity, Timeouts};
use tributary_daemon::data_dir::disk;
use tributary_secagg::Identity;
use tributary_store::{Queued, Store, StoreError};
use tributary_transport::LogThrottle;
use tributary_wire::session::{Hello, ToNode};

mod askers;
mod books;
mod cards;
mod duplicates;
mod ended_jobs;
mod ended_studies;
mod jobs;
mod joined;
mod limits;
mod presence;
mod queue;
mod room;
mod schedule;
mod sessions;
mod sharing;
mod studies;
mod waiting;
mod withdrawals;

use crate::blocking;
use crate::metrics::Metrics;
use crate::runner::messages::{Command, Exit, Report};
use crate::runner::storing::{self, Writer};
use crate::turns::Turns;

pub use room::Limits;
pub use sessions::{FromSession, Message, frame_queue};

/// How often time passes for the jobs and the queue is looked at.
const TICK: Duration = Duration::from_millis(200);

/// How often the disk is looked at while all is well.
const LOOK: Duration = Duration::from_secs(5);

/// Owns the sessions, and the tasks of the jobs.
pub struct Hub {
    store: Store,
    identity: Arc<Identity>,
    metrics: Arc<Metrics>,
    writer: Writer,
    timeouts: Timeouts,
    capacity: Capacity,
    limits: Limits,
    started: Instant,
    sessions: HashMap<String, Session>,
    /// Those that have begun, in that order.
    jobs: Vec<jobs::Begun>,
    tasks: JoinSet<anyhow::Result<Exit>>,
    reports: (mpsc::UnboundedSender<Report>, mpsc::UnboundedReceiver<Report>),
    /// Jobs that have not, in their places at the last look.
    queue: Vec<Queued>,
    /// The same by their identifier.
    waiting: HashMap<String, waiting::Waiting>,
    /// Jobs whose tasks have ended before they did. Their agencies' hellos are out of date.
    left: HashSet<String>,
    /// Jobs whose tasks have failed, and that are tried again later.
    set_aside: jobs::SetAside,
    /// Jobs that have begun and whose end no task has told the nodes yet.
    unended: HashSet<String>,
    /// Agency and job hash of the ends that found a session's queue full. Each tick sends them again.
    unsent_ends: Vec<(String, [u8; 32])>,
    /// A deadlock whose jobs have been offered again, to see whether it is real.
    suspected: Option<jobs::SuspectedDeadlock>,
    /// `None` where a file has one process.
    sharing: Option<sharing::Sharing>,
    turns: Turns,
    askers: askers::Askers,
    /// When agencies were asked again that had been busy.
    busy_asked: Instant,
    /// When the disk was looked at last.
    disk_looked: Option<Instant>,
    /// Every tick fails while the database is away: one line a minute says so.
    outage: LogThrottle,
    /// Told when a job was submitted.
    submitted: Arc<Notify>,
    draining: bool,
    duplicates: duplicates::DuplicateNodes,
    books: books::KnownBooks,
    withdrawals: withdrawals::Named,
    shown: presence::Shown,
    recorded_sessions: cards::RecordedSessions,
    unwritten_limits: limits::UnwrittenLimits,
    studies: studies::KnownStudies,
    begun: ended_jobs::BegunJobs,
}

struct Session {
    id: u64,
    hello: Hello,
    frames: mpsc::Sender<ToNode>,
    /// While this is held the session's task reads on.
    _keep: oneshot::Sender<()>,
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
            limits: Limits::of(None, None),
            started: Instant::now(),
            sessions: HashMap::new(),
            jobs: Vec::new(),
            tasks: JoinSet::new(),
            reports: mpsc::unbounded_channel(),
            queue: Vec::new(),
            waiting: HashMap::new(),
            left: HashSet::new(),
            set_aside: jobs::SetAside::new(),
            unended: HashSet::new(),
            unsent_ends: Vec::new(),
            suspected: None,
            sharing: None,
            turns: Turns::default(),
            askers: Default::default(),
            busy_asked: Instant::now(),
            disk_looked: None,
            outage: LogThrottle::new(1, Duration::from_secs(60)),
            submitted: Arc::default(),
            draining: false,
            duplicates: Default::default(),
            books: Default::default(),
            withdrawals: Default::default(),
            shown: Default::default(),
            recorded_sessions: Default::default(),
            unwritten_limits: Default::default(),
            studies: Default::default(),
            begun: Default::default(),
        }
    }

    /// Lets so many jobs train at a time.
    pub fn with_limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    /// Tells these metrics what happens.
    pub fn with_metrics(mut self, metrics: Arc<Metrics>) -> Self {
        self.writer.metrics = metrics.clone();
        Self { metrics, ..self }
    }

    /// Looks at the queue as soon as it is told that a job was submitted, and not at the next tick.
    pub fn with_submissions(self, submitted: Arc<Notify>) -> Self {
        Self { submitted, ..self }
    }

    /// Runs until every sender is gone or `stop` resolves; then running attempts may come to their
    /// end for as long as `drain`, and no other begins. State is durable at every moment, so stopping
    /// loses nothing but what is running even then. While the disk takes nothing, everything waits.
    ///
    /// # Errors
    /// When the database as a whole is damaged, or the service is to stop while the disk takes nothing.
    pub async fn run(
        mut self,
        mut messages: mpsc::Receiver<Message>,
        stop: impl Future<Output = ()> + Send + 'static,
        drain: Duration,
    ) -> anyhow::Result<()> {
        let (tell, asked) = watch::channel(false);
        tokio::spawn(async move {
            stop.await;
            let _ = tell.send(true);
        });
        let stop = storing::asked(asked.clone());
        self.writer.stop = asked;
        let over = tokio::time::sleep(Duration::ZERO);
        tokio::pin!(stop, over);
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let submitted = self.submitted.clone();
        let process = self.sharing.as_ref().map(|sharing| sharing.cluster.name.clone());
        // Dropping the set stops the task.
        let mut background = JoinSet::new();
        background.spawn(crate::outage::watch(self.writer.clone(), process.unwrap_or_default()));
        // Jobs that were running are taken up before any node is heard.
        let mut done = self.tick().await;
        loop {
            self.tolerate_temporary(done)?;
            if self.draining && !self.jobs.iter().any(jobs::Begun::may_be_in_attempt) {
                break;
            }
            done = Ok(());
            tokio::select! {
                () = &mut stop, if !self.draining => {
                    over.as_mut().reset(tokio::time::Instant::now() + drain);
                    self.drain();
                }
                () = &mut over, if self.draining => break,
                () = submitted.notified() => tick.reset_immediately(),
                _ = tick.tick() => done = self.tick().await,
                Some(report) = self.reports.1.recv() => self.on_report(report),
                Some(ended) = self.tasks.join_next_with_id() => done = self.on_exit(ended),
                message = messages.recv() => match message {
                    Some(message) => done = self.on_message(message).await,
                    None => break,
                },
            }
        }
        // What was heard since the last tick: the agencies' older copies are told by it.
        self.note_books().await;
        // Each task ends between two steps.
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
        self.metrics.alive();
        self.look_at_disk().await;
        // Before the jobs that name them.
        self.offer_studies().await;
        // Before sessions move: the next process begins with what this one has heard.
        self.note_books().await;
        self.show_sessions().await;
        self.check_queue().await?;
        self.break_deadlock().await?;
        self.note_withdrawals().await;
        self.note_limits().await;
        self.note_offers().await;
        // Agencies do not say when they are free.
        if self.busy_asked.elapsed() >= Duration::from_millis(self.timeouts.step) {
            self.busy_asked = Instant::now();
            self.ask_busy(|_| true);
        }
        Ok(())
    }

    /// No further attempt and no further job begins.
    fn drain(&mut self) {
        self.draining = true;
        if self.jobs.iter().any(|job| job.view().in_attempt) {
            tracing::info!("stopping; the running attempt may come to its end");
        }
        self.jobs.iter_mut().for_each(|job| job.tell(Command::Drain));
    }

    /// Looks whether the disk takes what is written, also while nobody wants anything written: an aggregator that cannot
    /// serve a job is not ready for one.
    async fn look_at_disk(&mut self) {
        // Whoever waits knows better. Once nobody does, that is said with the next tick.
        if self.writer.is_stalled() {
            self.disk_looked = None;
            return;
        }
        if self.disk_looked.is_some_and(|at| at.elapsed() < LOOK) {
            return;
        }
        self.disk_looked = Some(Instant::now());
        let problem = blocking(|| disk::problem(self.store.folder()));
        let of_server = self.store.server_problem().await.map(|problem| problem.to_string());
        let problem = problem.map(|problem| problem.to_string()).or(of_server);
        if problem.is_some() || self.jobs.iter().all(|job| job.spec.is_question()) {
            blocking(|| self.writer.scratch_folder.close_idle());
        }
        if self.metrics.disk(problem.as_deref()) {
            match problem {
                Some(problem) => tracing::error!("{problem}"),
                None => tracing::info!("the disk takes what is written again"),
            }
        }
    }

    /// Goes on where looking something up has failed and can succeed later: the next tick tries again.
    ///
    /// # Errors
    /// Any other error, and every one once the service is to stop.
    fn tolerate_temporary(&self, done: anyhow::Result<()>) -> anyhow::Result<()> {
        let Err(error) = done else { return Ok(()) };
        if let Some(StoreError::NotOwner(_)) = error.downcast_ref() {
            tracing::warn!("{error}");
            return Ok(());
        }
        if !is_temporary(&error) || *self.writer.stop.borrow() {
            return Err(error);
        }
        if self.outage.next(Instant::now()).is_some() {
            tracing::error!("{error:#}. It is tried again");
        }
        Ok(())
    }
}

/// Whether the same may succeed later, here or in another process.
fn is_temporary(error: &anyhow::Error) -> bool {
    error.downcast_ref::<StoreError>().is_some_and(|error| {
        matches!(error, StoreError::NotOwner(_)) || error.failure_cause().is_temporary()
    })
}

#[cfg(test)]
mod tests;
