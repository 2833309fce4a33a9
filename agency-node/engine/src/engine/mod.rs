//! The node's state machine, which handles each frame from the aggregator. It checks jobs, trains, charges the privacy
//! budget and sends the results.
//!
//! The engine uses no socket, file, database or clock. It receives frames and the time, and returns state to persist
//! and frames to send, in the order in which the driver must process them. The driver is the daemon or the simulator.
//!
//! A round's secrets exist only in memory. After a crash the running attempt is lost and never repeated under the same
//! attempt number, because that number was durably marked as used before its first message was sent.

pub(crate) mod admission;
pub mod audit;
mod cache_fill;
mod cards;
#[expect(clippy::indexing_slicing, reason = "each index is drawn below the length of a local list")]
mod constant_time;
mod ending;
mod error;
mod exact;
mod hello;
mod job;
mod loading;
mod model;
mod permission;
mod published_limits;
mod restored;
mod slots;
mod studies;
pub mod unmasked;
mod waits;
mod withdrawn;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;
use std::sync::Arc;

use tributary_data::Dataset;
use tributary_dp::{DpError, SecretRng};
use tributary_job::{EncodedState, Job, Manifest, RunnableJob};
use tributary_ledger::Entry;
use tributary_secagg::{Identity, ServerMessage, Upload, VerifyingKey};
use tributary_training::Trainer;
use tributary_wire::Text;
use tributary_wire::reasons::stored;
use tributary_wire::session::{
    self, FromNode, JobReply, Report, ReportCode, Secagg, ToNode, Withdrawal,
};

use crate::audit::Event;
use crate::budget_ledger::{BudgetError, BudgetLedger};
use crate::consent::columns::CardLookup;
use crate::consent::{Consent, Decision, PeerRow, VersionError};
use crate::policy::Policy;

pub use admission::deferral::Obstacle;
pub use admission::trial::TrialOutcome;
pub use error::{AgencyModelError, MakeTrainerError};
pub use job::checkpoints::StoredCheckpoint;
pub use job::{ActiveJob, job_cost};
pub use loading::{
    AnalysisReader, DatasetProblem, DatasetSource, FeatureRequest, LoadFlags, Preparation,
    QuerySumComputer, Recency, SourceVersion, Spawner, SplitOrigin,
};
pub use model::{AgencyModel, personalise_release};
pub use restored::survives_restore;
pub use waits::BlockedJob;

/// The engine's configuration and dependencies.
pub struct EngineSetup {
    /// This agency's name.
    pub agency: String,
    /// Key that signs protocol messages.
    pub identity: Arc<Identity>,
    /// The aggregator's key, pinned at enrolment.
    pub aggregator: VerifyingKey,
    /// The agency's rules for the jobs that it accepts.
    pub policy: Policy,
    /// Registered datasets.
    pub datasets: BTreeMap<String, DatasetSource>,
    /// Runs everything that reads a source or loads a model.
    pub spawn: Spawner,
    /// The time after which a training job reads a database again.
    pub reread_interval: std::time::Duration,
    /// Is shown every table that a training job has loaded.
    pub on_table_loaded: TableObserver,
    /// Creates the trainer for a job's model.
    pub trainers: TrainerFactory,
    /// Tells which job trained an installed base.
    pub base_origin: BaseOrigin,
    /// Reads a job's installed tensor file.
    pub tensor_files: TensorReader,
    /// Threads that mask and hash a vector.
    pub threads: NonZeroUsize,
    /// Whether training rounds are padded with extra gradient computations so that their duration hides the sample
    /// size. Simulations do not need this.
    pub constant_time: bool,
    /// Whether this agency is simulated. Real agencies refuse jobs that are marked as simulations, because the evidence
    /// of such jobs needs no agency's signature.
    pub simulated: bool,
    /// Makes a source of secret randomness.
    pub randomness: Box<dyn Fn() -> Result<SecretRng, DpError> + Send>,
}

/// The result of creating a trainer.
pub type TrainerResult = Result<Box<dyn Trainer>, MakeTrainerError>;

/// Creates a trainer for a job under the current policy.
pub type TrainerFactory = Arc<dyn Fn(&Job, &Policy) -> TrainerResult + Send + Sync>;

/// Returns the contents of the installed file with this SHA-256.
pub type TensorReader = Box<dyn Fn(&str) -> Option<Vec<u8>> + Send>;

/// Returns the hash of the job that the installed file of weights with this SHA-256 names as its origin.
pub type BaseOrigin = Arc<dyn Fn(&str) -> Option<String> + Send + Sync>;

/// Examines a job's records for the agency's own staff. It returns nothing, so its findings cannot affect the engine.
pub type TableObserver = Arc<dyn Fn(&Job, &Dataset) + Send + Sync>;

/// The state machine of one node.
pub struct Engine {
    setup: EngineSetup,
    ledger: BudgetLedger,
    /// The jobs in progress.
    jobs: slots::JobSlots,
    /// Accepted queries that wait for other agencies and do not occupy the query slot.
    postponed_queries: Vec<Box<ActiveJob>>,
    /// Stored jobs that cannot be resumed. No other training job is accepted until they are repaired, abandoned or
    /// ended by the aggregator.
    unresumable_jobs: Vec<UnresumableJob>,
    /// The agency's stewards, decisions and pinned keys.
    consent: Consent,
    /// Offers that wait for an approval, for an hour of the day that the policy permits, or for their input.
    waiting: Vec<admission::offer::PendingOffer>,
    offer_loads: loading::OfferLoads,
    /// Jobs that the aggregator offered in an earlier session, that are still waiting, and that it has not offered
    /// again in this session.
    earlier_requests: BTreeSet<[u8; 32]>,
    /// Distinguishes this process from a copy of the node that runs elsewhere.
    process_id: Option<[u8; 16]>,
    /// The published dataset cards as canonical text, by dataset.
    cards: BTreeMap<String, String>,
    /// The same cards in parsed form, because a job's permission is checked against its card at most protocol steps.
    parsed_cards: BTreeMap<String, CardLookup>,
    recent_samplers: job::samplers::RecentSamplers,
    sample_seeds: job::sample_seeds::SampleSeeds,
    /// Datasets that no new job may use. Their sources remain available while a running job needs them.
    retired: BTreeSet<String>,
    /// Datasets that no job may use any more.
    withdrawals: Vec<Withdrawal>,
    offer_limiter: admission::rate_limit::OfferLimiter,
    study_replies: studies::StudyReplies,
    /// The limits and the pinned keys that were published to the aggregator in this session.
    published: tributary_catalogue::PublishedPolicy,
    /// The number of protocol messages and state chunks that have arrived.
    job_frames: u64,
}

/// A stored job that cannot be resumed.
struct UnresumableJob {
    job: [u8; 32],
    /// The job's dataset; see [`StoredJob::dataset`].
    dataset: Option<String>,
    /// Whether the job has personalised tensors; see [`StoredJob::keeps_tensors`].
    keeps_tensors: bool,
    /// Why the job cannot be resumed.
    cause: String,
}

impl UnresumableJob {
    fn new(stored: &StoredJob, cause: String) -> Self {
        Self {
            job: stored.hash(),
            dataset: stored.dataset(),
            keeps_tensors: stored.keeps_tensors(),
            cause,
        }
    }
}

/// The driver's current time, in RFC 3339 format and UTC.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Now(pub String);

impl Now {
    /// Parses the time. Returns `None` if it is not a valid timestamp.
    pub fn time(&self) -> Option<time::OffsetDateTime> {
        crate::consent::statement::parse_time(&self.0)
    }
}

/// An action for the driver. Outputs must be processed in order.
#[derive(Debug)]
pub enum Output {
    /// Persist the change durably before processing any later output.
    Persist(StateChange),
    /// Send to the aggregator.
    Send(FromNode),
    /// Send the messages of an upload one by one, as fast as the connection takes them, then call
    /// [`Engine::confirm_upload`]. The driver should verify that the upload's privacy budget charge was persisted
    /// first.
    Upload {
        /// The job's hash.
        job: [u8; 32],
        /// The messages.
        upload: Upload,
    },
    /// Append the event durably to the audit log before processing any later output.
    Audit(Event),
    /// A line for the local log. It may contain information that must not leave the agency.
    Note(String),
    /// This many privacy units of a round had a non-finite gradient and added nothing. Only the agency may learn this.
    SkippedGradients(usize),
}

/// A state change that must survive a crash.
#[derive(Debug)]
pub enum StateChange {
    /// An entry of the budget ledger.
    Ledger(Entry),
    /// An accepted job with its budget ledger entry, to be stored atomically.
    Accepted {
        /// The ledger entry, or `None` if the ledger already has it.
        entry: Option<Entry>,
        /// The job's hash, hex.
        job: String,
        /// Canonical manifest.
        manifest: String,
    },
    /// An accepted job is preempted by an older one before key agreement. The preempted job is removed, and may be
    /// accepted again.
    Preempted {
        /// The budget ledger entry.
        entry: Entry,
        /// The job's hash, hex.
        job: String,
    },
    /// The key epoch's secret keys and the latest attempt that has used them.
    Epoch {
        /// The job's hash, hex.
        job: String,
        /// The keys.
        secret: Secret,
    },
    /// The key epoch whose start message this node is about to answer.
    EpochAnswered {
        /// The job's hash, hex.
        job: String,
        /// The key epoch's number and its restart count.
        number: (u32, u8),
    },
    /// A certified state with the resulting client state (what the agency keeps privately between rounds), to be stored
    /// atomically.
    State {
        /// The job's hash, hex.
        job: String,
        /// The model state in its canonical encoding.
        state: EncodedState,
        /// The round certificate: a quorum's signatures on the sum and the state.
        certificate: Vec<u8>,
        /// The secret client state. `None` in a job without one, which leaves the stored value unchanged.
        client_state: Option<Secret>,
    },
    /// The initial state of a job that continues from another job's model. It is obsolete once a round is certified.
    Start {
        /// The job's hash, hex.
        job: String,
        /// The model state in its canonical encoding.
        state: EncodedState,
    },
    /// The client state, including the pending update from the vector that is about to be sent. An analysis stores its
    /// noisy vector in place of a client state.
    ClientState {
        /// The job's hash, hex.
        job: String,
        /// The encoded client state.
        client_state: Secret,
    },
    /// The published sum of a certified evaluation, which an aggregator cannot recompute if a restore has lost it.
    EvaluationSum {
        /// The job's hash, hex.
        job: String,
        /// The sum as packed integers.
        sum: Vec<u8>,
    },
    /// The aggregator's signature on the head of a job log.
    Checkpoint {
        /// The job's hash, hex.
        job: String,
        /// Number of entries in the job log.
        length: u64,
        /// Hash of the last job log entry.
        head: [u8; 32],
        /// The signature.
        signature: [u8; 64],
        /// Description of the conflict, if the checkpoint contradicts another.
        conflict: Option<String>,
    },
    /// The end of a job with its budget ledger entry, to be stored atomically.
    Ended {
        /// The ledger entry, or `None` if the job was already closed in the ledger.
        entry: Option<Entry>,
        /// The job's hash, hex.
        job: String,
        /// Description of how the job ended.
        outcome: String,
        /// Whether the client state holds this agency's personalised tensors, which are kept for the operator after the
        /// job ends.
        keeps_tensors: bool,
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
    /// A pending job ended before it started at this node.
    RequestClosed {
        /// The job's hash, hex.
        job: String,
        /// Description of how the job ended.
        outcome: String,
    },
    /// Another agency's key, pinned under trust on first use.
    Pinned(PeerRow),
    /// A dataset has got its first standing set of agencies.
    FirstStandingSet {
        /// The dataset.
        dataset: String,
        /// The agencies.
        agencies: BTreeSet<String>,
    },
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
    /// A study ended before its end date, so no more jobs may run under it.
    StudyEnded {
        /// The study's hash, hex.
        study: String,
        /// The decision that supersedes all earlier ones.
        decision: Decision,
        /// Hex hashes of previously ended studies that are deleted to stay within `MAX_ENDED_STUDIES`.
        forgotten: Vec<String>,
    },
}

/// Secret keys, or values derived from records, to be stored in the state database. The bytes are wiped when dropped
/// and are never printed.
pub struct Secret(pub zeroize::Zeroizing<Vec<u8>>);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret(<redacted>)")
    }
}

/// The persisted state from which a job is resumed.
pub struct StoredJob {
    /// Canonical manifest.
    pub manifest: String,
    /// The encoded secret keys of the key epoch.
    pub epoch: Option<Vec<u8>>,
    /// The initial state, if it came from another job and no round is certified yet.
    pub start: Option<Vec<u8>>,
    /// The encoded certified state and its round certificate. This state or the initial one is empty if its file is lost.
    pub state: Option<(Vec<u8>, Vec<u8>)>,
    /// The number and restart count of the latest key epoch whose start message this node answered.
    pub answered: Option<(u32, u8)>,
    /// The encoded client state, or the latest charged vector of an analysis.
    pub client_state: Option<Vec<u8>>,
}

impl StoredJob {
    /// The job's hash.
    pub fn hash(&self) -> [u8; 32] {
        tributary_job::JobHash::from_canonical(self.manifest.as_bytes()).0
    }

    /// Returns whether the model has personalised tensors, which stay at this node after the job ends.
    pub fn keeps_tensors(&self) -> bool {
        let manifest = Manifest::from_canonical(&self.manifest);
        manifest.is_ok_and(|manifest| !manifest.spec.training.personal.is_empty())
    }

    /// Returns whether an earlier release has begun the job, so that it cannot run any more.
    pub fn is_outdated(&self) -> bool {
        Job::from_canonical(&self.manifest).is_ok_and(|job| RunnableJob::check(&job).is_err())
    }

    /// Returns whether the job is a query.
    pub fn is_query(&self) -> bool {
        let manifest = Manifest::from_canonical(&self.manifest);
        manifest.is_ok_and(|manifest| manifest.spec.is_query())
    }

    /// Returns the job's dataset, or `None` if the manifest cannot be parsed.
    pub fn dataset(&self) -> Option<String> {
        Manifest::from_canonical(&self.manifest).ok().map(|manifest| manifest.spec.dataset)
    }
}

/// A job that cannot be resumed.
#[derive(Debug, thiserror::Error)]
#[error("the job in progress cannot be resumed: {0}")]
pub struct ResumeError(error::RestoreError);

impl Engine {
    /// Creates an engine without any jobs.
    pub fn new(setup: EngineSetup, ledger: BudgetLedger) -> Self {
        Self {
            setup,
            ledger,
            jobs: slots::JobSlots::default(),
            postponed_queries: Vec::new(),
            unresumable_jobs: Vec::new(),
            consent: Consent::default(),
            waiting: Vec::new(),
            offer_loads: Default::default(),
            earlier_requests: BTreeSet::new(),
            process_id: None,
            cards: BTreeMap::new(),
            parsed_cards: BTreeMap::new(),
            recent_samplers: Default::default(),
            sample_seeds: Default::default(),
            retired: BTreeSet::new(),
            withdrawals: Vec::new(),
            offer_limiter: admission::rate_limit::OfferLimiter::default(),
            study_replies: studies::StudyReplies::default(),
            published: Default::default(),
            job_frames: 0,
        }
    }

    /// Replaces the consent state. The driver calls this before the first frame, and again before the next frame
    /// whenever the consent state has changed.
    pub fn set_consent(&mut self, consent: Consent) {
        if self.consent != consent {
            self.study_replies.invalidate();
        }
        self.consent = consent;
    }

    /// Sets the identifier that distinguishes this process from a copy of the node: the process's start time in Unix
    /// milliseconds, and 8 random bytes.
    pub fn set_process_id(&mut self, process: [u8; 16]) {
        self.process_id = Some(process);
    }

    /// Replaces the policy. The new policy also applies to running jobs, as soon as they next start a round or charge
    /// an attempt.
    pub fn set_policy(&mut self, policy: Policy) {
        // Keep the settings that come from `node.toml` or the machine, and not from the policy file.
        let Policy { ref machine, prepared_limit_mib, machine_memory_mib, .. } = self.setup.policy;
        let policy = policy.within_memory(machine_memory_mib);
        self.setup.policy = Policy { machine: machine.clone(), prepared_limit_mib, ..policy };
        self.study_replies.invalidate();
        self.recheck_policy();
    }

    /// Checks the jobs in progress against the policy.
    fn recheck_policy(&mut self) {
        for job in self.jobs.iter_mut().chain(self.postponed_queries.iter_mut().map(Box::as_mut)) {
            let refusal = self.setup.policy.check(&job.job, &self.setup.agency).err();
            job.obstacles.policy_violation = refusal.map(|refusal| refusal.to_string());
        }
    }

    /// Resumes a stored training job, even if the policy now allows fewer concurrent jobs.
    ///
    /// # Errors
    /// Fails if the stored state is inconsistent or does not fit the registration. The engine remains usable, but refuses
    /// training jobs until the operator has repaired or abandoned the stored job.
    pub fn resume(&mut self, stored: &StoredJob) -> Result<(), ResumeError> {
        self.restore_job(stored).map_err(|problem| {
            let error = ResumeError(problem);
            self.unresumable_jobs.push(UnresumableJob::new(stored, error.to_string()));
            error
        })
    }

    /// Resumes a stored query or analysis. If that fails, the query ends at this node and blocks no other job. The
    /// returned outputs must be persisted.
    pub fn resume_query(&mut self, now: &Now, stored: &StoredJob) -> Vec<Output> {
        let Err(problem) = self.restore_job(stored) else { return Vec::new() };
        let mut out = vec![Output::Note(format!("a query cannot be resumed: {problem}"))];
        out.extend(self.end_stored(now, stored, "the node restarted while the query was running"));
        out
    }

    fn restore_job(&mut self, stored: &StoredJob) -> Result<(), error::RestoreError> {
        let planned = RunnableJob::new(Job::from_canonical(&stored.manifest)?)?;
        let placement = self.place_stored_job(&planned);
        self.free_memory_for(&planned, placement);
        let periods = self.period_filter(&planned).map_err(error::RestoreError::Unavailable)?;
        let mut job =
            ActiveJob::restore(&self.setup, (planned, periods), placement, (stored, &self.ledger))?;
        self.load_restored(&mut job).map_err(error::RestoreError::Unavailable)?;
        job.prepare_noise(&self.setup.randomness);
        self.postponed_queries.extend(self.jobs.add(job));
        self.recheck_policy();
        Ok(())
    }

    /// Returns the budget ledger.
    pub fn ledger(&self) -> &BudgetLedger {
        &self.ledger
    }

    /// Applies the budget ledger entries and dataset changes that an `agency-node` command made while the daemon was
    /// running. A training job reads a changed dataset before its next round, as it does when the file changes.
    ///
    /// # Errors
    /// Fails if the entries do not extend the engine's ledger. The engine must not be used afterwards.
    pub fn apply_external_changes(
        &mut self,
        entries: &[Entry],
        datasets: BTreeMap<String, DatasetSource>,
    ) -> Result<(), BudgetError> {
        self.ledger.catch_up(entries)?;
        self.replace_datasets(datasets);
        Ok(())
    }

    /// Adds these datasets, or replaces the readers of those that the engine has.
    pub fn replace_datasets(&mut self, datasets: BTreeMap<String, DatasetSource>) {
        self.setup.datasets.extend(datasets);
        self.study_replies.invalidate();
    }

    /// Ends a stored job that [is outdated](StoredJob::is_outdated). Its reservation is released, and its charges stay. The
    /// returned outputs must be persisted.
    pub fn end_outdated(&mut self, now: &Now, stored: &StoredJob) -> Vec<Output> {
        self.end_stored(
            now,
            stored,
            "this node was upgraded, and cannot run a job of an earlier release",
        )
    }

    /// Ends a stored job that has not been resumed, with the given outcome.
    fn end_stored(&mut self, now: &Now, stored: &StoredJob, outcome: &str) -> Vec<Output> {
        let manifest = Manifest::from_canonical(&stored.manifest);
        let name = manifest.map_or_else(|_| "?".to_owned(), |manifest| manifest.spec.name);
        // Listing the job as unresumable keeps its personalised tensors, like those of any finished job.
        self.unresumable_jobs.push(UnresumableJob::new(stored, outcome.to_owned()));
        let mut out = Vec::new();
        self.end_job_locally(now, stored.hash(), &name, outcome.to_owned(), &mut out);
        out
    }

    /// Returns the training jobs in progress, oldest first.
    pub fn training_jobs(&self) -> &[ActiveJob] {
        &self.jobs.training
    }

    /// Returns the oldest training job.
    pub fn job(&self) -> Option<&ActiveJob> {
        self.jobs.training.first()
    }

    /// Returns whether the daemon can restart without losing work. A restart would interrupt an attempt, and make the
    /// node read its table again for each accepted query.
    pub fn can_restart(&self) -> bool {
        self.jobs.iter().all(ActiveJob::is_idle)
            && self.jobs.query.is_none()
            && self.postponed_queries.is_empty()
    }

    /// Returns whether this node is in an attempt of any job's round.
    pub fn in_attempt(&self) -> bool {
        self.jobs.iter().any(|job| job.running.is_some())
    }

    /// Names of the registered datasets.
    pub fn datasets(&self) -> impl Iterator<Item = &str> {
        self.setup.datasets.keys().map(String::as_str)
    }

    /// Returns the version of a dataset's current contents or its read error, or `None` if it is not registered.
    pub fn dataset_version(&self, name: &str) -> Option<Result<String, VersionError>> {
        self.source_version(name).map(|version| Ok(version?.content))
    }

    fn source_version(&self, name: &str) -> Option<Result<SourceVersion, VersionError>> {
        self.setup.datasets.get(name).map(|source| (source.version)())
    }

    /// Handles a frame from the aggregator.
    pub fn handle(&mut self, now: &Now, frame: ToNode) -> Vec<Output> {
        let mut out = Vec::new();
        self.job_frames += u64::from(matches!(frame, ToNode::Secagg(_) | ToNode::StateChunk(_)));
        match frame {
            ToNode::Welcome(welcome) => {
                out.push(Output::Note(format!(
                    "session with the aggregator is open (aggregator version {})",
                    welcome.software_version
                )));
            }
            ToNode::Refused(refused) => out.push(Output::Note(format!(
                "the aggregator ended the session: {}: {}",
                refused.code, refused.text
            ))),
            ToNode::Idle { text } => {
                out.push(Output::Note(format!("not participating for now: {text}")))
            }
            ToNode::JobOffer(offer) => self.handle_offer(now, &offer, &mut out),
            ToNode::Secagg(frame) => self.handle_secagg(now, &frame, &mut out),
            ToNode::StateChunk(chunk) => self.handle_state_chunk(&chunk, &mut out),
            ToNode::Resumed { job, continues } => {
                if let Some(job) = self.jobs.get_mut(&job) {
                    job.resume_attempt(continues, &mut out);
                }
            }
            ToNode::JobEnd(end) => {
                self.with_job_in_slot(&end.job, |engine| {
                    engine.handle_job_end(now, &end, &mut out)
                });
            }
            ToNode::Checkpoint(checkpoint) => self.handle_checkpoint(&checkpoint, &mut out),
            ToNode::CardRequest { dataset } => self.send_card(dataset, &mut out),
            ToNode::StudyOffer(offer) => self.handle_study_offer(now, &offer, &mut out),
            // The daemon's session code handles these frames, because they concern stored data.
            ToNode::KnownLedger(_) | ToNode::StateRequest { .. } => {}
        }
        for job in self.jobs.iter_mut() {
            job.prepare_noise(&self.setup.randomness);
        }
        out
    }

    /// Reports that all messages of a job's latest [`Output::Upload`] were passed to the connection. The returned
    /// outputs must be persisted. If this is never called, because of a crash or disconnection, the attempt remains
    /// charged.
    pub fn confirm_upload(&mut self, now: &Now, job: [u8; 32]) -> Vec<Output> {
        let mut out = Vec::new();
        if let Some(active) = self.jobs.get_mut(&job) {
            active.confirm_upload(now, &self.setup, &mut self.ledger, &mut out);
        }
        out
    }

    /// Passes a state chunk to the jobs that await it as their initial state, or otherwise to the job that `chunk.job`
    /// names.
    fn handle_state_chunk(&mut self, chunk: &session::StateChunk, out: &mut Vec<Output>) {
        self.activate_query(&chunk.job);
        let mut is_awaited = false;
        for job in &mut self.jobs.training {
            if job.lacks_initial_state() && job.starts_from(&chunk.job) {
                job.handle_initial_chunk(chunk, out);
                is_awaited = true;
            }
        }
        if let Some(job) = self.jobs.get_mut(&chunk.job).filter(|_| !is_awaited) {
            job.pending_start = None;
            job.handle_state_chunk(chunk, out);
            job.compare_with_ledger(&self.ledger, out);
        }
    }

    /// Decodes a secure aggregation message, rechecks that its job may proceed, and passes the message to the job.
    fn handle_secagg(&mut self, now: &Now, frame: &Secagg, out: &mut Vec<Output>) {
        let hash = &frame.job;
        self.activate_query(hash);
        self.jobs.mark_latest(hash);
        let Some(job) = self.jobs.get_mut(hash) else {
            out.push(Output::Note(
                "ignored a frame for a job in which this node does not participate".into(),
            ));
            return;
        };
        let message = match ServerMessage::decode(&frame.frame, &job.message_limits()) {
            Ok(message) => message,
            Err(error) => {
                let text = format!("received a frame that cannot be read: {error}");
                job.report_failure(ReportCode::ProtocolFault, &text, out);
                return;
            }
        };
        if let ServerMessage::RoundStart(start) = message {
            return self.handle_round_start(now, hash, start, out);
        }
        // The aggregator no longer waits for this node to join the attempt.
        job.pending_start = None;
        if job.may_charge() && !self.may_proceed(now, hash, false, out) {
            return;
        }
        let Some(job) = self.jobs.get_mut(hash) else { return };
        match message {
            ServerMessage::EpochStart(_)
            | ServerMessage::EpochHellos(_)
            | ServerMessage::EpochPeers(_)
            | ServerMessage::EpochKems(_) => job.handle_epoch_message(&self.setup, message, out),
            message => {
                let (ledger, seeds) = (&mut self.ledger, &mut self.sample_seeds);
                job.handle_round_message(now, &self.setup, ledger, seeds, message, out);
            }
        }
    }

    /// Handles the aggregator's notice that a job has ended, whether the job is waiting, running or unresumable.
    fn handle_job_end(&mut self, now: &Now, end: &session::JobEnd, out: &mut Vec<Output>) {
        let mut outcome = stored::outcome_text(end.outcome, &end.text.to_string());
        // Close the job's stored approval request unconditionally, because it may predate this process and so not be
        // in memory.
        self.close_request(end.job, outcome.clone(), out);
        let was_earlier_request = self.earlier_requests.remove(&end.job);
        let waiting_count = self.waiting.len();
        self.waiting.retain(|waiting| waiting.hash != end.job);
        self.offer_loads.mark_mentioned(&end.job);
        self.cancel_unwanted_loads();
        if was_earlier_request || self.waiting.len() < waiting_count {
            out.push(Output::Note(format!("a waiting job has ended: {outcome}")));
            if self.offer_limiter.admit_event(now) {
                let (job, outcome) = (hex::encode(end.job), outcome.clone());
                out.push(Output::Audit(Event::JobEnded { job, outcome }));
            }
        }
        let name = match self.jobs.get(&end.job) {
            Some(job) => {
                if let Some(conflict) = job.completion_conflict(end) {
                    out.push(Output::Note(conflict.clone()));
                    outcome = format!(
                        "stopped, although the aggregator reports the job as completed: {conflict}"
                    );
                } else if job.missed_final_rounds(end) {
                    outcome +=
                        "; this node did not see the last rounds and cannot verify this outcome";
                }
                job.manifest().spec.name.clone()
            }
            // The end of a job that could not be resumed unblocks this node.
            None if self.unresumable_jobs.iter().any(|unresumable| unresumable.job == end.job) => {
                outcome += "; this node could not resume the job and cannot verify this outcome";
                // This phrase takes the place of the job's name in the log message.
                "that could not be resumed".to_owned()
            }
            None if self.restored_jobs().any(|job| job == end.job) => hex::encode(end.job),
            None => return,
        };
        self.end_job_locally(now, end.job, &name, outcome, out);
    }
}

/// Builds a refusal or deferral of an offer. [`ActiveJob::acceptance`] builds the acceptance.
fn reply(job: [u8; 32], answer: session::JobDecision) -> Output {
    Output::Send(FromNode::JobReply(JobReply { job, answer, source: None }))
}

/// Builds a failure report for the aggregator. It has only a code and public numbers; the explanation goes to the local
/// log.
fn report(job: [u8; 32], round: u32, attempt: u16, code: ReportCode) -> Output {
    let text = Text::clipped("");
    Output::Send(FromNode::Report(Report { job, round, attempt, code, text }))
}

#[cfg(test)]
mod tests;
