//! What a node does with each frame of the aggregator: check, train, charge, send.
//!
//! No socket, file, database or clock in here: frames and time go in; things to persist and frames
//! to send come out, in the order in which the driver must carry them out. The daemon and the
//! simulator drive the same engine.
//!
//! A round's secrets live in memory only. After a crash the running attempt is lost, never
//! repeated: its number was marked as used durably before the first message of it left.

pub(crate) mod admission;
pub mod audit;
mod cache_fill;
mod cards;
mod constant_time;
mod ending;
mod error;
mod exact;
mod held;
mod hello;
mod input;
mod job;
mod model;
mod permission;
mod published_limits;
mod studies;
mod trainer;
pub mod unmasked;
mod withdrawn;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::Arc;

use tributary_data::Dataset;
use tributary_dp::{DpError, SecretRng};
use tributary_job::Manifest;
use tributary_job::query::{Grid, QuerySpec};
use tributary_job::spec::DataSpec;
use tributary_ledger::Entry;
use tributary_secagg::{Identity, ServerMessage, Upload, VerifyingKey};
use tributary_wire::Text;
use tributary_wire::reasons::released;
use tributary_wire::session::{
    self, FromNode, JobReply, Report, ReportCode, Secagg, ToNode, Withdrawal,
};

use crate::audit::Event;
use crate::book::{Book, BookError};
use crate::consent::{Consent, Decision, PeerRow, VersionError};
use crate::policy::Policy;

pub use error::{AgencyModelError, MakeTrainerError};
pub use input::DatasetProblem;
pub use job::history::StoredCheckpoint;
pub use job::{ActiveJob, job_cost};
pub use model::AgencyModel;
pub use trainer::{MadeTrainer, NewTrainer, TrainerFactory};

/// Everything the engine is given once.
pub struct Setup {
    /// This agency's name.
    pub agency: String,
    /// Key that signs protocol messages.
    pub identity: Arc<Identity>,
    /// The aggregator's key, pinned at enrolment.
    pub aggregator: VerifyingKey,
    /// What may run here.
    pub policy: Policy,
    /// Registered datasets.
    pub datasets: BTreeMap<String, DatasetSource>,
    /// Makes a trainer for a model from so many inputs to so many logits.
    pub trainers: TrainerFactory,
    /// Threads that mask and hash a vector.
    pub threads: NonZeroUsize,
    /// Whether a round of training takes as long whatever was drawn. A simulation has nobody who looks at the time.
    pub constant_time: bool,
    /// Whether this is an agency of a simulation. No other takes part in a job that calls itself one: its evidence needs no
    /// agency's signature.
    pub simulated: bool,
    /// Makes a source of secret randomness.
    pub randomness: Box<dyn Fn() -> Result<SecretRng, DpError> + Send>,
}

/// Reads a dataset's rows as a job wants them.
pub type DatasetLoader = Box<dyn Fn(&DataSpec) -> Result<Dataset, DatasetProblem> + Send>;

/// A registered dataset.
pub struct DatasetSource {
    /// The public constant N_i.
    pub declared_records: u64,
    /// Reads the rows as a job wants them. What it answers decides what the aggregator is told, so
    /// it must not fail over a cell ([`Dataset::load_tolerant`]). The error text stays at the
    /// agency.
    pub load: DatasetLoader,
    /// Counts a question's sums in the whole table. What it answers decides what the aggregator is told, as above.
    pub count: QueryCounter,
    /// Reads the rows that a statistical analysis uses. No cell may make it fail, as above.
    pub read_analysis: AnalysisReader,
    /// Names what the source holds now: equal for equal bytes, and nothing that anybody else could
    /// compute. Asked before every round, so it should be quick where nothing has changed.
    pub version: DatasetVersion,
}

/// Counts a question's sums, in steps of a grid. The names are those of columns that count as missing.
pub type QueryCounter = Box<
    dyn Fn(&QuerySpec, &[String], Grid, &mut SecretRng) -> Result<Vec<i64>, DatasetProblem> + Send,
>;

/// Reads the rows of an analysis. The names are those of the columns that it must not read.
pub type AnalysisReader = Box<
    dyn Fn(
            &QuerySpec,
            &[String],
            &mut SecretRng,
        ) -> Result<tributary_job::analyses::Table, DatasetProblem>
        + Send,
>;

/// Names what a dataset holds now.
pub type DatasetVersion = Box<dyn Fn() -> Result<String, VersionError> + Send>;

/// The engine.
pub struct Engine {
    setup: Setup,
    book: Book,
    /// The jobs in progress.
    jobs: held::Held,
    /// Questions that are accepted, too, and wait for other agencies.
    postponed: Vec<Box<ActiveJob>>,
    /// Stored jobs that cannot be resumed. No other one that trains is accepted until the operator has acted.
    stuck: Vec<Stuck>,
    /// What this agency's people have decided.
    consent: Consent,
    /// Offers that wait for an approval, a permitted hour or a trainer.
    waiting: Vec<admission::offer::Waiting>,
    /// A trainer that is made for an offer which lacks nothing else, with the job's hash.
    trainer: Option<([u8; 32], NewTrainer)>,
    /// Jobs of earlier sessions that still wait here, as far as this session has not heard of them.
    earlier: BTreeSet<[u8; 32]>,
    /// Tells this process from a copy of this node that runs elsewhere.
    process: Option<[u8; 16]>,
    /// What others are told about datasets: canonical text by dataset.
    cards: BTreeMap<String, String>,
    /// Datasets that no new job may use. The source of one is here all the same while a job in progress needs it.
    retired: BTreeSet<String>,
    /// Datasets that no job may use any more.
    withdrawals: Vec<Withdrawal>,
    refusals: admission::refusals::Refusals,
    told_studies: studies::ToldStudies,
    /// The limits that the aggregator was told in this session, by dataset.
    told_limits: BTreeMap<String, tributary_job::catalogue::Limits>,
}

/// A stored job that cannot be resumed.
struct Stuck {
    job: [u8; 32],
    /// As [`StoredJob::dataset`].
    dataset: Option<String>,
    /// As [`StoredJob::keeps`].
    keeps: bool,
}

impl Stuck {
    fn new(stored: &StoredJob) -> Self {
        Self { job: stored.hash(), dataset: stored.dataset(), keeps: stored.keeps() }
    }
}

/// Time as the driver sees it, RFC 3339 in UTC.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Now(pub String);

impl Now {
    /// The time; `None` if the driver has none that can be read.
    pub fn time(&self) -> Option<time::OffsetDateTime> {
        crate::consent::statement::parse_time(&self.0)
    }
}

/// What the driver must do, in this order.
#[derive(Debug)]
pub enum Output {
    /// Make durable before anything that follows.
    Persist(Record),
    /// Send to the aggregator.
    Send(FromNode),
    /// Send the messages of an upload one by one, as fast as the connection takes them, then call
    /// [`Engine::uploaded`]. Its charge comes before it; a driver had better check.
    Upload {
        /// The job's hash.
        job: [u8; 32],
        /// The messages.
        upload: Upload,
    },
    /// Append to the audit record, durably, before anything that follows.
    Audit(Event),
    /// A line for the local log; may hold what must not leave.
    Note(String),
}

/// What must survive a crash.
#[derive(Debug)]
pub enum Record {
    /// An entry of the budget book.
    Book(Entry),
    /// The job this node has accepted, with what the book says about it: all of it durable, or none.
    Accepted {
        /// The book's entry; `None` if the book had it already.
        entry: Option<Entry>,
        /// The job's hash, hex.
        job: String,
        /// Canonical manifest.
        manifest: String,
    },
    /// An accepted job gives way to an older one before any key agreement. It is forgotten, and may be accepted again.
    Released {
        /// The book's entry.
        entry: Entry,
        /// The job's hash, hex.
        job: String,
    },
    /// The epoch's keys and the newest attempt that is used up. Secret.
    Epoch {
        /// The job's hash, hex.
        job: String,
        /// The keys.
        secret: Secret,
    },
    /// An epoch's start that this node is about to answer.
    Answered {
        /// The job's hash, hex.
        job: String,
        /// Epoch and restart.
        number: (u32, u8),
    },
    /// A certified state, with what follows from it at this agency: all of it durable, or none.
    State {
        /// The job's hash, hex.
        job: String,
        /// Canonical bytes.
        state: Vec<u8>,
        /// The result quorum's certificate.
        certificate: Vec<u8>,
        /// What this agency keeps for itself; `None`, and what is there stays, in a job without. Secret.
        client_state: Option<Secret>,
    },
    /// The state that a job begins with which goes on from another job's model. Of no use once a round is certified.
    Start {
        /// The job's hash, hex.
        job: String,
        /// Canonical bytes.
        state: Vec<u8>,
    },
    /// What this agency keeps for itself, with what the vector that is about to leave would make of it.
    ClientState {
        /// The job's hash, hex.
        job: String,
        /// Secret.
        client_state: Secret,
    },
    /// The table by which a job holds records out from its next release on.
    HeldOut {
        /// The job's hash, hex.
        job: String,
        /// Names it, and says nothing to others.
        table: String,
    },
    /// The aggregator's signed statement of where its record ends.
    Checkpoint {
        /// The job's hash, hex.
        job: String,
        /// Entries of the record.
        length: u64,
        /// Hash of the last one.
        head: [u8; 32],
        /// The signature.
        signature: [u8; 64],
        /// What it contradicts, if it does.
        conflict: Option<String>,
    },
    /// The job is over, in the book too: both durable, or neither.
    Ended {
        /// The book's entry; `None` if it was closed there already.
        entry: Option<Entry>,
        /// The job's hash, hex.
        job: String,
        /// How it ended, in words.
        outcome: String,
        /// Whether what this agency kept for itself is its part of the model, and stays for its operator.
        keeps: bool,
    },
    /// A job that waits for an approval.
    Requested {
        /// The job's hash, hex.
        job: String,
        /// Canonical manifest.
        manifest: String,
        /// When it was offered.
        at: String,
    },
    /// A job that waited is over before it began here.
    RequestClosed {
        /// The job's hash, hex.
        job: String,
        /// How it ended, in words.
        outcome: String,
    },
    /// A peer's key, pinned by its first use.
    Pinned(PeerRow),
    /// A study that a data steward may decide about.
    StudyOffered {
        /// The study's hash, hex.
        study: String,
        /// Canonical text.
        text: String,
        /// Its last day, `YYYY-MM-DD`.
        until: String,
        /// When it was offered.
        at: String,
    },
    /// A study is over before its last day: nothing runs under it any more.
    StudyEnded {
        /// The study's hash, hex.
        study: String,
        /// What takes the place of whatever was decided about it.
        decision: Decision,
        /// Hashes of studies that ended earlier and make room, hex.
        forgotten: Vec<String>,
    },
}

/// Bytes of secret keys, or of what is derived from records, on their way to the state database: wiped when dropped, never printed.
pub struct Secret(pub zeroize::Zeroizing<Vec<u8>>);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret(<redacted>)")
    }
}

/// What was persisted of a job, to go on with it.
pub struct StoredJob {
    /// Canonical manifest.
    pub manifest: String,
    /// Secret bytes of the epoch.
    pub epoch: Option<Vec<u8>>,
    /// The state that it began with, where that came from another job and no round is certified yet.
    pub start: Option<Vec<u8>>,
    /// State and certificate.
    pub state: Option<(Vec<u8>, Vec<u8>)>,
    /// The newest epoch and restart that were answered.
    pub answered: Option<(u32, u8)>,
    /// Bytes of what the agency keeps for itself.
    pub client_state: Option<Vec<u8>>,
    /// Names the table by which records are held out; `None` before a release that counts on it.
    pub held_out: Option<String>,
}

impl StoredJob {
    /// The job's hash.
    pub fn hash(&self) -> [u8; 32] {
        tributary_job::JobHash::of(self.manifest.as_bytes()).0
    }

    /// Whether tensors of its model stay at the agencies, and so here when it ends.
    pub fn keeps(&self) -> bool {
        let manifest = Manifest::from_canonical(&self.manifest);
        manifest.is_ok_and(|manifest| !manifest.spec.training.personal.is_empty())
    }

    /// Whether it is a question.
    pub fn is_question(&self) -> bool {
        let manifest = Manifest::from_canonical(&self.manifest);
        manifest.is_ok_and(|manifest| manifest.spec.is_question())
    }

    /// Its dataset; `None` if the manifest cannot be read.
    pub fn dataset(&self) -> Option<String> {
        Manifest::from_canonical(&self.manifest).ok().map(|manifest| manifest.spec.dataset)
    }
}

/// A job that cannot be resumed.
#[derive(Debug, thiserror::Error)]
#[error("the job in progress cannot be resumed: {0}")]
pub struct ResumeError(error::RestoreError);

impl Engine {
    /// An engine without a job.
    pub fn new(setup: Setup, book: Book) -> Self {
        Self {
            setup,
            book,
            jobs: held::Held::default(),
            postponed: Vec::new(),
            stuck: Vec::new(),
            consent: Consent::default(),
            waiting: Vec::new(),
            trainer: None,
            earlier: BTreeSet::new(),
            process: None,
            cards: BTreeMap::new(),
            retired: BTreeSet::new(),
            withdrawals: Vec::new(),
            refusals: admission::refusals::Refusals::default(),
            told_studies: studies::ToldStudies::default(),
            told_limits: BTreeMap::new(),
        }
    }

    /// Takes what this agency's people have decided so far. The driver gives it before the first frame
    /// and again before every frame that follows a change.
    pub fn set_consent(&mut self, consent: Consent) {
        if self.consent != consent {
            self.told_studies.look_again();
        }
        self.consent = consent;
    }

    /// Takes what this process is told from a copy of this node by: when it started, in milliseconds since 1970, and 8
    /// random bytes.
    pub fn set_process(&mut self, process: [u8; 16]) {
        self.process = Some(process);
    }

    /// Takes a policy that was saved again. It counts for the jobs in progress too, from their next step on.
    pub fn set_policy(&mut self, policy: Policy) {
        // The machine's settings are not in the policy file.
        let policy = Policy { machine: self.setup.policy.machine, ..policy };
        self.setup.policy = policy;
        self.told_studies.look_again();
        self.recheck_policy();
    }

    /// Holds the policy against the jobs in progress.
    fn recheck_policy(&mut self) {
        for job in self.jobs.iter_mut().chain(self.postponed.iter_mut().map(Box::as_mut)) {
            let refusal = self.setup.policy.check(&job.job).err();
            job.obstacles.objection = refusal.map(|refusal| refusal.to_string());
        }
    }

    /// Takes up a job that was in progress, however many the policy allows by now.
    ///
    /// # Errors
    /// If what was stored does not belong together or the dataset cannot be read any more. The engine can be used all the same; it refuses jobs until the operator has
    /// mended or abandoned this one.
    pub fn resume(&mut self, stored: &StoredJob) -> Result<(), ResumeError> {
        match ActiveJob::restore(&self.setup, stored) {
            Ok(mut job) => {
                job.prepare_noise(&self.setup.randomness);
                self.jobs.add(job);
                self.recheck_policy();
            }
            Err(problem) => {
                self.stuck.push(Stuck::new(stored));
                return Err(ResumeError(problem));
            }
        }
        Ok(())
    }

    /// The budget book.
    pub fn book(&self) -> &Book {
        &self.book
    }

    /// Takes the book as a command has left it, and the datasets that it has registered or changed. Jobs in progress keep
    /// the records that they have read, as when a file changes.
    ///
    /// # Errors
    /// If the entries do not go on from those that this engine knows. It is of no use any more then.
    pub fn take_changes(
        &mut self,
        entries: &[Entry],
        datasets: BTreeMap<String, DatasetSource>,
    ) -> Result<(), BookError> {
        self.book.catch_up(entries)?;
        self.setup.datasets.extend(datasets);
        self.told_studies.look_again();
        Ok(())
    }

    /// Ends a question that ran when the process did: it is not gone on with.
    pub fn end_interrupted(&mut self, now: &Now, stored: &StoredJob) -> Vec<Output> {
        self.end_stored(now, stored, "the node restarted while it ran")
    }

    fn end_stored(&mut self, now: &Now, stored: &StoredJob, outcome: &str) -> Vec<Output> {
        let manifest = Manifest::from_canonical(&stored.manifest);
        let name = manifest.map_or_else(|_| "?".to_owned(), |manifest| manifest.spec.name);
        let mut out = Vec::new();
        self.end_here(now, stored.hash(), &name, outcome.to_owned(), &mut out);
        out
    }

    /// The jobs in progress that train, the oldest first.
    pub fn training_jobs(&self) -> &[ActiveJob] {
        &self.jobs.training
    }

    /// The oldest of them.
    pub fn job(&self) -> Option<&ActiveJob> {
        self.jobs.training.first()
    }

    /// Whether this process may end and come back without anybody noticing more than a short absence: a question that was
    /// accepted would be over.
    pub fn may_step_aside(&self) -> bool {
        self.jobs.iter().all(ActiveJob::is_quiet)
            && self.jobs.question.is_none()
            && self.postponed.is_empty()
    }

    /// Whether an attempt of a round runs here.
    pub fn in_attempt(&self) -> bool {
        self.jobs.iter().any(|job| job.running.is_some())
    }

    /// Names of the registered datasets.
    pub fn datasets(&self) -> impl Iterator<Item = &str> {
        self.setup.datasets.keys().map(String::as_str)
    }

    /// Names what a registered dataset holds now, or says why it cannot be read; `None` if there is no such dataset.
    pub fn dataset_version(&self, name: &str) -> Option<Result<String, VersionError>> {
        self.setup.datasets.get(name).map(|source| (source.version)())
    }

    /// Takes a frame.
    pub fn handle(&mut self, now: &Now, frame: ToNode) -> Vec<Output> {
        let mut out = Vec::new();
        match frame {
            ToNode::Welcome(welcome) => out.push(Output::Note(format!(
                "session with the aggregator is open (its version {})",
                welcome.software_version
            ))),
            ToNode::Refused(refused) => out.push(Output::Note(format!(
                "the aggregator ended the session: {}: {}",
                refused.code, refused.text
            ))),
            ToNode::Idle { text } => out.push(Output::Note(format!("sitting out: {text}"))),
            ToNode::JobOffer(offer) => self.offered(now, &offer, &mut out),
            ToNode::Secagg(frame) => self.secagg(now, &frame, &mut out),
            ToNode::StateChunk(chunk) => self.state_chunk(&chunk, &mut out),
            ToNode::JobEnd(end) => {
                self.in_slot(&end.job, |engine| engine.ended(now, &end, &mut out));
            }
            ToNode::Checkpoint(checkpoint) => self.checkpoint(&checkpoint, &mut out),
            ToNode::CardRequest { dataset } => self.send_card(dataset, &mut out),
            ToNode::StudyOffer(offer) => self.study_offered(now, &offer, &mut out),
            // The session has held it against the book.
            ToNode::KnownBook(_) => {}
        }
        for job in self.jobs.iter_mut() {
            job.prepare_noise(&self.setup.randomness);
        }
        out
    }

    /// Says that every message of the newest [`Output::Upload`] of a job was handed to the
    /// connection. What comes back must be made durable; if this is never called (a crash, a cut)
    /// the attempt is paid for all the same.
    pub fn uploaded(&mut self, now: &Now, job: [u8; 32]) -> Vec<Output> {
        let mut out = Vec::new();
        if let Some(active) = self.jobs.get_mut(&job) {
            active.uploaded(now, &self.setup, &mut self.book, &mut out);
        }
        out
    }

    /// A piece of a state: for the jobs that wait to begin with it, or else for its own job.
    fn state_chunk(&mut self, chunk: &session::StateChunk, out: &mut Vec<Output>) {
        let mut is_awaited = false;
        for job in &mut self.jobs.training {
            if job.lacks_start() && job.starts_from(&chunk.job) {
                job.start_chunk(chunk, out);
                is_awaited = true;
            }
        }
        if let Some(job) = self.jobs.get_mut(&chunk.job).filter(|_| !is_awaited) {
            job.state_chunk(chunk, out);
            job.compare_with_book(&self.book, out);
        }
    }

    fn secagg(&mut self, now: &Now, frame: &Secagg, out: &mut Vec<Output>) {
        let hash = &frame.job;
        self.take_up(hash);
        self.jobs.heard_of(hash);
        let Some(job) = self.jobs.get_mut(hash) else {
            out.push(Output::Note("a frame for a job this node is not in; ignored".into()));
            return;
        };
        let message = match ServerMessage::decode(&frame.frame, &job.limits()) {
            Ok(message) => message,
            Err(error) => {
                let text = format!("a frame that cannot be read: {error}");
                job.report(ReportCode::ProtocolFault, &text, out);
                return;
            }
        };
        let begins = matches!(message, ServerMessage::RoundStart(_));
        if (begins || job.may_charge()) && !self.may_proceed(now, hash, begins, out) {
            return;
        }
        let Some(job) = self.jobs.get_mut(hash) else { return };
        match message {
            ServerMessage::EpochStart(_)
            | ServerMessage::EpochHellos(_)
            | ServerMessage::EpochPeers(_)
            | ServerMessage::EpochKems(_) => job.epoch_message(&self.setup, message, out),
            ServerMessage::RoundStart(start) if job.lacks_start() => {
                let (number, code) =
                    ((start.view.round, start.view.attempt), ReportCode::StateMissing);
                job.report_of(number, code, "the model that the job begins with is not here", out);
            }
            ServerMessage::RoundStart(start) => {
                job.start_round(&self.setup, &self.book, start, out);
            }
            message => job.round_message(now, &self.setup, &mut self.book, message, out),
        }
    }

    fn ended(&mut self, now: &Now, end: &session::JobEnd, out: &mut Vec<Output>) {
        let mut outcome = released::outcome_text(end.outcome, &end.text.to_string());
        // Also one that waited before this process began, and is not known to wait here.
        self.close_request(end.job, outcome.clone(), out);
        let earlier = self.earlier.remove(&end.job);
        let before = self.waiting.len();
        self.waiting.retain(|waiting| waiting.hash != end.job);
        if earlier || self.waiting.len() < before {
            out.push(Output::Note(format!("a job that waited is over: {outcome}")));
            if self.refusals.may_note(now) {
                let (job, outcome) = (hex::encode(end.job), outcome.clone());
                out.push(Output::Audit(Event::JobEnded { job, outcome }));
            }
        }
        let name = match self.jobs.get(&end.job) {
            Some(job) => {
                if let Some(why) = job.contradicts(end) {
                    out.push(Output::Note(why.clone()));
                    outcome = format!("stopped, and not completed as the aggregator says: {why}");
                } else if job.missed_the_end(end) {
                    outcome += "; this node did not see the last rounds and cannot check that";
                }
                job.manifest().spec.name.clone()
            }
            // Also one that could not be gone on with: its end sets this node free again.
            None if self.stuck.iter().any(|stuck| stuck.job == end.job) => {
                outcome += "; this node could not go on with it and cannot check that";
                "that could not be resumed".to_owned()
            }
            None => return,
        };
        self.end_here(now, end.job, &name, outcome, out);
    }
}

/// No, or not yet, to an offer. The yes is [`ActiveJob::accepted`].
fn reply(job: [u8; 32], answer: session::JobAnswer) -> Output {
    Output::Send(FromNode::JobReply(JobReply { job, answer, source: None }))
}

/// A report with public numbers only; the local text goes to the log.
fn report(job: [u8; 32], round: u32, attempt: u16, code: ReportCode) -> Output {
    let text = Text::clipped("");
    Output::Send(FromNode::Report(Report { job, round, attempt, code, text }))
}

#[cfg(test)]
mod tests;
