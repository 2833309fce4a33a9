//! The one task that owns the running jobs, one that trains and a question: sessions, frames, time and operator requests
//! come in as messages; effects are carried out in order.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tributary_files::ScratchFolder;
use tributary_job::plan::MAX_PARAMETERS;
use tributary_job::{Slot, Slots};
use tributary_round::bridge::{self, Bridge};
use tributary_round::{Capacity, Coordinator, Event, Now, Timeouts};
use tributary_secagg::{CHUNK_LANES, Identity, NodeIndex};
use tributary_store::{JobState, Store};
use tributary_wire::Text;
use tributary_wire::limits::MAX_STATE_CHUNK_BYTES;
use tributary_wire::session::{FromNode, Hello, Refused, SessionRefusalCode, ToNode};

mod askers;
mod books;
mod cards;
mod duplicates;
mod effects;
mod ended_jobs;
mod ended_studies;
mod postponed;
mod presence;
mod queue;
mod refusals;
mod scratch;
mod sources;
mod storing;
mod studies;
mod turns;
mod waiting;
mod withdrawals;

use crate::metrics::Metrics;
use askers::Askers;
use books::KnownBooks;
use cards::RecordedSessions;
use duplicates::DuplicateNodes;
use ended_jobs::BegunJobs;
use postponed::JobEvent;
use presence::Shown;
use studies::KnownStudies;
use turns::Turns;
use waiting::Waiting;

pub use effects::commit_of;

/// How often time passes for the coordinator and the queue is looked at.
const TICK: Duration = Duration::from_millis(200);

/// Frames that may wait for a slow node before it is cut off: the state and the sum of the largest
/// model at once. Their bytes are shared by all nodes, so the queue holds no copies.
const QUEUE: usize = 16384;

// A state has up to four floats of four bytes per parameter and a little more, a sum a lane.
const _: () = assert!(
    QUEUE as u64
        > MAX_PARAMETERS * 16 / MAX_STATE_CHUNK_BYTES as u64
            + MAX_PARAMETERS / CHUNK_LANES as u64
            + 64
);

/// What sessions tell the hub.
#[derive(Debug)]
pub enum FromSession {
    /// A node said hello.
    Opened {
        /// Which session.
        id: u64,
        /// Whose, from its certificate.
        agency: String,
        /// Where it connects from.
        address: String,
        /// What it said.
        hello: Hello,
        /// Where frames for it go.
        frames: mpsc::Sender<ToNode>,
        /// Dropped to end the session.
        keep: oneshot::Sender<()>,
    },
    /// A frame after the hello.
    Frame {
        /// Which session.
        id: u64,
        /// Whose.
        agency: String,
        /// The frame.
        frame: FromNode,
    },
    /// The session is gone.
    Closed {
        /// Which session.
        id: u64,
        /// Whose.
        agency: String,
    },
}

/// A queue for frames to one node.
pub fn frame_queue() -> (mpsc::Sender<ToNode>, mpsc::Receiver<ToNode>) {
    mpsc::channel(QUEUE)
}

/// Owns sessions and the running jobs.
pub struct Hub {
    store: Store,
    scratch_folder: Arc<ScratchFolder>,
    identity: Arc<Identity>,
    timeouts: Timeouts,
    capacity: Capacity,
    started: Instant,
    sessions: HashMap<String, Session>,
    jobs: Slots<Running>,
    /// Questions that agencies have yet to accept, beside the one in its slot.
    postponed: VecDeque<Running>,
    /// Whether a question has ended since the others heard of one.
    question_over: bool,
    /// When agencies were asked again that had been busy.
    busy_asked: Instant,
    turns: Turns,
    askers: Askers,
    /// Jobs that wait for their agencies, by their identifier.
    waiting: HashMap<String, Waiting>,
    metrics: Arc<Metrics>,
    /// When the disk was looked at last.
    disk_looked: Option<Instant>,
    /// Told when a job was submitted.
    submitted: Arc<Notify>,
    draining: bool,
    /// True once the service is to stop.
    stop: watch::Receiver<bool>,
    /// Agencies whose session broke while frames were sent; told to the coordinators next.
    broken: Vec<String>,
    duplicates: DuplicateNodes,
    books: KnownBooks,
    withdrawals: withdrawals::Named,
    shown: Shown,
    recorded_sessions: RecordedSessions,
    studies: KnownStudies,
    begun: BegunJobs,
}

struct Session {
    id: u64,
    hello: Hello,
    frames: mpsc::Sender<ToNode>,
    /// While this is held the session's task reads on.
    _keep: oneshot::Sender<()>,
}

struct Running {
    id: String,
    coordinator: Coordinator,
    bridge: Bridge,
    began: Instant,
    /// Where it stood when the metrics were last told, and since when.
    stage: &'static str,
    since_stage: Instant,
    since_round: Instant,
    /// The progress that was last written for `status`, and when.
    progress_said: String,
    progress_at: Instant,
    sources: sources::Sources,
}

impl Running {
    fn new(id: String, coordinator: Coordinator, bridge: Bridge) -> Self {
        let (stage, now) = (coordinator.stage(), Instant::now());
        Self {
            id,
            coordinator,
            bridge,
            began: now,
            stage,
            since_stage: now,
            since_round: now,
            progress_said: String::new(),
            progress_at: now,
            sources: sources::Sources::default(),
        }
    }
}

impl Hub {
    /// A hub without sessions.
    pub fn new(
        store: Store,
        identity: Arc<Identity>,
        timeouts: Timeouts,
        capacity: Capacity,
    ) -> Self {
        Self {
            scratch_folder: scratch::folder(&store),
            store,
            identity,
            timeouts,
            capacity,
            started: Instant::now(),
            sessions: HashMap::new(),
            jobs: Slots::default(),
            postponed: VecDeque::new(),
            question_over: false,
            busy_asked: Instant::now(),
            turns: Turns::default(),
            askers: Askers::default(),
            waiting: HashMap::new(),
            metrics: Arc::new(Metrics::new()),
            disk_looked: None,
            submitted: Arc::default(),
            draining: false,
            stop: watch::channel(false).1,
            broken: Vec::new(),
            duplicates: DuplicateNodes::default(),
            books: KnownBooks::default(),
            withdrawals: withdrawals::Named::default(),
            shown: Shown::default(),
            recorded_sessions: RecordedSessions::default(),
            studies: KnownStudies::default(),
            begun: BegunJobs::default(),
        }
    }

    /// Tells these metrics what happens.
    pub fn with_metrics(mut self, metrics: Arc<Metrics>) -> Self {
        self.metrics = metrics;
        self
    }

    /// Looks at the queue as soon as it is told that a job was submitted, and not at the next tick.
    pub fn with_submissions(mut self, submitted: Arc<Notify>) -> Self {
        self.submitted = submitted;
        self
    }

    /// Runs until every sender is gone or `stop` resolves; then a running attempt may come to its
    /// end for as long as `drain`, and no other begins. State is durable at every moment, so stopping
    /// loses nothing but what is running even then. While the disk takes nothing, everything waits.
    ///
    /// # Errors
    /// When the state is damaged, or the service is to stop while the disk takes nothing.
    pub async fn run(
        mut self,
        mut events: mpsc::Receiver<FromSession>,
        stop: impl Future<Output = ()> + Send + 'static,
        drain: Duration,
    ) -> anyhow::Result<()> {
        let (tell, asked) = watch::channel(false);
        tokio::spawn(async move {
            stop.await;
            let _ = tell.send(true);
        });
        let stop = storing::asked(asked.clone());
        self.stop = asked;
        let mut until: Option<tokio::time::Instant> = None;
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        tokio::pin!(stop);
        let submitted = self.submitted.clone();
        // A job that was running is resumed before any node is heard.
        let first = self.tick().await;
        self.tolerate_temporary(first)?;
        loop {
            if until.is_some() && !self.in_attempt() {
                break;
            }
            if self.is_questions_turn() {
                tick.reset_immediately();
            }
            let over = async {
                match until {
                    Some(until) => tokio::time::sleep_until(until).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = &mut stop, if until.is_none() => {
                    until = Some(tokio::time::Instant::now() + drain);
                    self.drain();
                }
                () = over => break,
                () = submitted.notified() => tick.reset_immediately(),
                _ = tick.tick() => {
                    let done = self.tick().await;
                    self.tolerate_temporary(done)?;
                }
                event = events.recv() => match event {
                    Some(event) => {
                        let done = self.on_session(event).await;
                        self.tolerate_temporary(done)?;
                    }
                    None => break,
                },
            }
        }
        // What was heard since the last tick: the agencies' older copies are told by it.
        self.note_books().await;
        Ok(())
    }

    fn now(&self) -> Now {
        let unix = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Now {
            millis: self.started.elapsed().as_millis() as u64,
            unix: i64::try_from(unix.as_secs()).unwrap_or(i64::MAX),
        }
    }

    async fn tick(&mut self) -> anyhow::Result<()> {
        self.metrics.alive();
        self.look_at_disk();
        // Before the jobs that name them.
        self.offer_studies().await;
        if !self.draining {
            self.check_queue().await?;
        }
        self.show_sessions().await;
        self.note_withdrawals().await;
        self.note_offers().await;
        self.note_books().await;
        self.broadcast(JobEvent::Tick).await?;
        self.ask_busy().await?;
        self.settle().await
    }

    fn in_attempt(&self) -> bool {
        self.jobs.iter().any(|job| job.coordinator.in_attempt())
    }

    /// No further attempt and no further job begins.
    fn drain(&mut self) {
        self.draining = true;
        self.jobs.iter_mut().for_each(|job| job.coordinator.drain());
        if self.in_attempt() {
            tracing::info!("stopping; the running attempt may come to its end");
        }
    }

    async fn on_session(&mut self, event: FromSession) -> anyhow::Result<()> {
        match event {
            FromSession::Opened { id, agency, address, hello, frames, keep } => {
                let known = match self.known_book(&agency).await {
                    Ok(known) => known,
                    Err(error) => {
                        tracing::warn!(%agency, %error, "how far its budget book was cannot be read");
                        let text =
                            "the aggregator cannot read its own state now; this node tries again";
                        let session = Session { id, hello, frames, _keep: keep };
                        session.refuse(SessionRefusalCode::Busy, text);
                        return Ok(());
                    }
                };
                if self.has_to_compare(&agency, &hello, known) {
                    books::remind(&agency, &hello, known, &frames);
                    let text = "another node of this agency is connected: this one holds its budget book against the other's, \
                                and comes again";
                    let session = Session { id, hello, frames, _keep: keep };
                    session.refuse(SessionRefusalCode::Busy, text);
                    return Ok(());
                }
                let for_earlier = match self.judge(&agency, &address, &hello, known) {
                    Ok(text) => text,
                    Err((code, text)) => {
                        tracing::error!(%agency, %address, "{text}");
                        let session = Session { id, hello, frames, _keep: keep };
                        session.refuse(code, &text);
                        return Ok(());
                    }
                };
                tracing::info!(%agency, version = %hello.software_version, "agency connected");
                if let Some(old) = self.sessions.remove(&agency) {
                    old.refuse(SessionRefusalCode::Replaced, &for_earlier);
                    self.metrics.session_closed(&agency);
                    self.left(&agency).await?;
                }
                self.remind(&agency, &hello, known, &frames);
                self.withdrawals.hear(&agency, &hello);
                self.release(&agency, &hello, &frames).await?;
                self.answer_for_waiting(&hello, &frames).await?;
                self.metrics.session_opened(&agency);
                let session = Session { id, hello, frames, _keep: keep };
                self.sessions.insert(agency.clone(), session);
                self.send_studies();
                self.broadcast(JobEvent::Connected(&agency)).await?;
                self.settle().await
            }
            FromSession::Frame { id, agency, frame } => {
                let current = self.sessions.get(&agency).is_some_and(|s| s.id == id);
                if let FromNode::Secagg(frame) = &frame {
                    self.metrics.received(frame.frame.len());
                }
                let mut frame = match frame {
                    FromNode::Card(card) if current => {
                        self.take_card(&agency, card).await;
                        return Ok(());
                    }
                    FromNode::Book(book) if current => {
                        self.hear_book(&agency, book);
                        return Ok(());
                    }
                    FromNode::StudyReply(reply) if current => {
                        self.take_study_reply(&agency, &reply);
                        return Ok(());
                    }
                    other => other,
                };
                let Some(hash) = bridge::job_of(&frame).filter(|_| current) else { return Ok(()) };
                if let FromNode::JobReply(reply) = &mut frame {
                    self.take_source(&agency, reply).await;
                }
                let is_its =
                    |slot: &Slot| self.jobs.get(*slot).is_some_and(|job| job.bridge.job() == hash);
                let said = JobEvent::Frame(&agency, &frame);
                match Slot::ALL.into_iter().find(is_its) {
                    Some(slot) => self.on_event(slot, said).await?,
                    None => self.broadcast_to_postponed(said).await?,
                }
                self.settle().await
            }
            FromSession::Closed { id, agency } => {
                if self.sessions.get(&agency).is_some_and(|s| s.id == id) {
                    tracing::warn!(%agency, "agency disconnected");
                    self.sessions.remove(&agency);
                    self.note_away(&agency).await;
                    self.metrics.session_closed(&agency);
                    self.left(&agency).await?;
                }
                Ok(())
            }
        }
    }

    /// A node that is still in a job that is over here is let go, or it could never join another. One that this
    /// state has never heard of is not over: an older backup may have been restored.
    async fn release(
        &mut self,
        agency: &str,
        hello: &Hello,
        frames: &mpsc::Sender<ToNode>,
    ) -> anyhow::Result<()> {
        let Some(resume) = &hello.resume else { return Ok(()) };
        if self.jobs.iter().any(|job| job.bridge.job() == resume.job) {
            return Ok(());
        }
        match self.state_of(&resume.job).await? {
            Some(JobState::Done | JobState::Failed) => {}
            Some(_) => return Ok(()),
            None => {
                let job = hex::encode(resume.job);
                tracing::error!(
                    %agency, %job,
                    "the agency is in a job that this state has never heard of. If an older backup was restored, restore \
                     the newest aggregator.db instead; if it is lost, the agency ends the job with `agency-node job \
                     abandon`"
                );
                return Ok(());
            }
        }
        let _ = frames.try_send(ended_jobs::end_of(resume.job));
        Ok(())
    }

    /// An agency's place in the roster of a running job.
    fn index_of(&self, slot: Slot, agency: &str) -> Option<NodeIndex> {
        self.jobs.get(slot)?.coordinator.manifest().index_of(agency).map(NodeIndex)
    }

    /// Tells a job who is there. Callers let the rest follow when it knows of everybody ([`Hub::settle`]).
    async fn arrived(&mut self, slot: Slot, agency: &str) -> anyhow::Result<()> {
        let (Some(job), Some(session)) = (self.jobs.get(slot), self.sessions.get(agency)) else {
            // Without a job the next tick gathers.
            return Ok(());
        };
        let Some(node) = self.index_of(slot, agency) else { return Ok(()) };
        let resume = match slot {
            Slot::Training => job.bridge.resume(&session.hello),
            Slot::Question => job.bridge.resume_question(&session.hello, job.coordinator.epoch()),
        };
        // What it was told before must still be true.
        let checkpoint = job.coordinator.checkpoint().and_then(|head| job.bridge.checkpoint(head));
        self.send(slot, node, checkpoint.into_iter().collect());
        self.handle(slot, Event::Connected(node, resume)).await
    }

    async fn left(&mut self, agency: &str) -> anyhow::Result<()> {
        self.broadcast(JobEvent::Disconnected(agency)).await?;
        self.settle().await
    }

    async fn event(&mut self, slot: Slot, event: Event) -> anyhow::Result<()> {
        self.handle(slot, event).await?;
        self.settle().await
    }

    /// Gives a running job an event and does what it wants.
    async fn handle(&mut self, slot: Slot, event: Event) -> anyhow::Result<()> {
        let now = self.now();
        let Some(job) = self.jobs.get_mut(slot) else { return Ok(()) };
        let effects = blocking(|| job.coordinator.handle(now, event));
        self.carry_out(slot, effects).await?;
        self.watch();
        Ok(())
    }

    /// What follows for all jobs: sessions that broke meanwhile, and whose turn it is.
    async fn settle(&mut self) -> anyhow::Result<()> {
        loop {
            if let Some(agency) = self.broken.pop() {
                self.broadcast(JobEvent::Disconnected(&agency)).await?;
                continue;
            }
            let Some((slot, effects)) = self.take_turns() else { return Ok(()) };
            self.carry_out(slot, effects).await?;
            self.watch();
        }
    }
}

impl Session {
    /// Says why, then ends: the session's task stops when this is dropped.
    fn refuse(self, code: SessionRefusalCode, text: &str) {
        let _ = self.frames.try_send(ToNode::Refused(Refused { code, text: Text::clipped(text) }));
    }
}

/// Unmasking takes seconds of pure computing, and so do the first values of a large model: the sessions go on
/// meanwhile on other threads, if the runtime has any.
fn blocking<T>(compute: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(compute),
        _ => compute(),
    }
}

#[cfg(test)]
mod tests;
