//! The state machine of one job: offer, key agreement, rounds, end.
//!
//! It must stay independent of transport, storage and clocks. It identifies agencies by roster index, and never holds a
//! single agency's unmasked vector, only sums.

use std::sync::Arc;

use tributary_job::{
    AttemptKind, Job, Manifest, ModelState, RunnableJob, SpooledState, StartError, StartModel,
};
use tributary_ledger::{Chain, Head};
use tributary_secagg::{
    Digest, EpochFacts, Fault, Identity, NodeIndex, NodeSet, PackedSum, ResultQc, Scratch,
    ServerConfig, ServerEpoch, ServerPhase, ServerRound,
};
use tributary_value::calendar::format_utc;
use tributary_wire::reasons::EndReason;
use tributary_wire::session::ReportCode;

use crate::attempts::AttemptPolicy;
use crate::event::{Capacity, DurableUpdate, Effect, Event, Now, Setup, Timeouts};
use crate::record::{KIND_END, KIND_MANIFEST, end_body};
use crate::snapshot::Snapshot;

mod deadlines;
mod hold;
mod key_agreement;
mod lost_records;
mod members;
mod recovery;
mod refresh;
mod resumption;
mod retries;
mod rounds;
mod status;
mod time_limits;
mod turns;
mod weight;

use deadlines::{TransferSizes, UploadTurns};
use hold::Hold;
use members::Member;
use recovery::Recovery;
use resumption::SentFrame;
use retries::Retries;
use time_limits::Absence;
use weight::WeightRule;

pub use turns::TurnReadiness;

/// Coordinates one job.
pub struct Coordinator {
    job: RunnableJob,
    config: ServerConfig,
    identity: Arc<Identity>,
    timeouts: Timeouts,
    capacity: Capacity,
    scratch: Scratch,
    state: SpooledState,
    certificate: Option<ResultQc>,
    /// The hash chain of the job log.
    chain: Chain,
    members: Vec<Member>,
    stage: Stage,
    absence: Absence,
    /// The number of the newest key epoch, or 0 before the first.
    epoch: u32,
    /// The outcome of the newest key epoch, including the nodes that hold its keys. A node that reports lacking the
    /// keys cannot take part in attempts, but merely claiming to have them never makes a node a key holder.
    epoch_facts: Option<EpochFacts>,
    /// The number of the next attempt within the current round, counted from 0.
    next_attempt: u16,
    retries: Retries,
    /// The number of attempts begun in all rounds, except those of kind `AttemptKind::Empty` and those that failed
    /// before uploads were granted. Attempts that resend the vectors of an earlier attempt are not counted either.
    total_attempts: u32,
    attempt_policy: AttemptPolicy,
    /// The agencies whose vectors are in the sum of the newest round that this process certified.
    survivors_last: Vec<String>,
    /// Head of the job log after the newest certified round or, if the job has ended, after its final entry.
    checkpoint: Option<Head>,
    /// Set when the service is shutting down, so that no further attempt begins.
    draining: bool,
    /// The reason for a halt, after which no attempt begins until the service is restarted.
    halted: Option<String>,
    /// Set while the scheduler runs another job instead of this one, so that no attempt or key agreement begins.
    lacks_turn: bool,
    hold: Hold,
    weight: WeightRule,
    recovery: Recovery,
    /// Duration in milliseconds of the latest attempt without a dropout.
    last_attempt_millis: u64,
}

enum Stage {
    /// Every agency must connect and accept the job by the deadline.
    Offering { deadline: u64 },
    /// The agencies agree on keys: all of them at first, and those that are present later in the job.
    Keying {
        epoch: Box<ServerEpoch>,
        deadline: u64,
        /// Nodes that were absent, or left during the key agreement. They stay out of this epoch even if they reconnect.
        left: NodeSet,
    },
    /// An attempt at a round is in progress.
    Running(Box<Attempt>),
    /// No attempt runs. The next may begin at `not_before`, and `deadline` limits the wait for enough agencies.
    /// Both times are `u64::MAX` while the job lacks the turn, or is halted, shutting down or held by a user.
    Waiting { deadline: u64, not_before: u64 },
    /// The job has ended.
    Ended { end: EndReason, reason: String },
}

/// The state of one execution of a round. Times are in monotonic milliseconds.
struct Attempt {
    round: ServerRound,
    attempt: u16,
    kind: AttemptKind,
    cohort: NodeSet,
    started: u64,
    phase: ServerPhase,
    phase_started: u64,
    deadline: u64,
    /// The nodes that were sent a state for this attempt.
    catching_up: NodeSet,
    /// The sizes of what each node may have to transfer.
    sizes: TransferSizes,
    /// The number of vectors that the sum needs.
    min_survivors: u16,
    /// The number of signatures that each certificate needs.
    quorum: u16,
    /// Whether an upload is charged to a privacy budget.
    costs_budget: bool,
    /// The bytes received from the nodes that take part in this attempt.
    bytes_up: u64,
    /// Whether uploads were permitted (the upload grant), after which nodes may have charged privacy budget.
    upload_granted: bool,
    /// Whether the newest snapshot states that uploads were not permitted.
    is_stored_as_unpaid: bool,
    /// The first report of a node that gave up, with the agency's name.
    first_report: Option<String>,
    /// Whether a node gave up for a reason that waiting does not remove.
    has_lasting_failure: bool,
    /// Why the coordinator itself has cancelled the attempt, if it has. The names of the dropouts complete the text.
    cancelled_because: Option<&'static str>,
    /// Nodes that left, gave up or were evicted. They receive no more messages of this attempt.
    dropped: NodeSet,
    /// Nodes that left or gave up after the upload grant.
    left_after_grant: NodeSet,
    /// Nodes that missed a deadline.
    late: NodeSet,
    /// The state of upload scheduling.
    turns: UploadTurns,
    /// The frames of the current phase, for nodes that reconnect.
    sent: Vec<SentFrame>,
    /// The sum and the next state, once the sum is unmasked.
    unmasked: Option<(PackedSum, SpooledState)>,
}

/// An error in creating or restoring a coordinator.
#[derive(Debug, thiserror::Error)]
pub enum CoordinatorError {
    /// The starting model does not match the manifest.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The aggregator's signing key does not match the manifest.
    #[error(transparent)]
    Identity(#[from] Fault),
    /// The job's persisted snapshot, model state or round certificate is malformed or does not match the others.
    #[error(
        "cannot use the stored state of the job: {0}; restore a backup or submit the job again"
    )]
    Stored(String),
}

impl Coordinator {
    /// Begins a job. If it continues another job, `start` is that job's model. The returned effects persist the
    /// manifest as the first entry of the job log.
    ///
    /// # Errors
    /// If the job needs a starting model and `start` is not that model, or the identity is not the manifest's
    /// aggregator.
    pub fn begin(
        job: RunnableJob,
        start: Option<StartModel>,
        setup: Setup,
        now: Now,
    ) -> Result<(Self, Vec<Effect>), CoordinatorError> {
        let state = job.first_state(start)?;
        let mut coordinator = Self::new(job, state, setup, now)?;
        let body =
            tributary_job::json::manifest_to_value(coordinator.manifest()).unwrap_or_default();
        let mut update = DurableUpdate::default();
        coordinator.append_entry(&mut update, now, KIND_MANIFEST, body);
        let effects = vec![coordinator.persist(update)];
        Ok((coordinator, effects))
    }

    fn new(
        job: RunnableJob,
        state: ModelState,
        setup: Setup,
        now: Now,
    ) -> Result<Self, CoordinatorError> {
        let Setup { identity, timeouts, scratch } = setup;
        let config = ServerConfig::new(job.roster().clone(), identity.clone())?;
        let state = job.spool(state, &scratch);
        Ok(Self {
            config: config.with_scratch(scratch.clone()),
            epoch_facts: None,
            members: vec![Member::default(); job.manifest().roster.len()],
            stage: Stage::Offering { deadline: now.millis + timeouts.gather },
            absence: Absence::default(),
            hold: Hold::for_job(&job),
            weight: WeightRule::for_job(&job),
            recovery: Recovery::default(),
            // Each inherited round counts as one attempt.
            total_attempts: job.plan().first_round,
            job,
            identity,
            timeouts,
            capacity: Capacity::default(),
            scratch,
            state,
            certificate: None,
            chain: Chain::new(),
            epoch: 0,
            next_attempt: 0,
            retries: Retries::default(),
            attempt_policy: AttemptPolicy::default(),
            survivors_last: Vec::new(),
            checkpoint: None,
            draining: false,
            halted: None,
            lacks_turn: false,
            last_attempt_millis: 0,
        })
    }

    /// Resumes from the persisted data after a restart. `certified` is the newest certified state and its certificate,
    /// both encoded. `start`, the model that the job started from, is needed only until a round is certified.
    ///
    /// # Errors
    /// If the snapshot, the model state and the certificate do not match each other or the job.
    pub fn restore(
        job: RunnableJob,
        start: Option<StartModel>,
        setup: Setup,
        now: Now,
        snapshot: &Snapshot,
        certified: Option<(Vec<u8>, Vec<u8>)>,
    ) -> Result<Self, CoordinatorError> {
        let (state, certificate) = match certified {
            Some((state, certificate)) => {
                let certified = job.read_certified_state(&state, &certificate);
                let (state, certificate) =
                    certified.map_err(|e| CoordinatorError::Stored(e.to_string()))?;
                (state, Some(certificate))
            }
            None => (job.first_state(start)?, None),
        };
        let mut coordinator = Self::new(job, state, setup, now)?;
        coordinator.certificate = certificate;
        if coordinator.state.completed != snapshot.completed {
            return Err(CoordinatorError::Stored(
                "the snapshot and the model state have different round counts".into(),
            ));
        }
        if let (Some(transcript), Some(coin)) = (&snapshot.transcript, &snapshot.coin) {
            let damaged = |_| {
                CoordinatorError::Stored(
                    "the key epoch's transcript hash or coin is malformed".into(),
                )
            };
            let mut members = NodeSet::new(coordinator.job.roster().size());
            for member in &snapshot.epoch_members {
                members.insert(NodeIndex(*member));
            }
            coordinator.epoch_facts = Some(EpochFacts {
                epoch: snapshot.epoch,
                transcript: Digest::from_hex(transcript).map_err(damaged)?,
                coin: Digest::from_hex(coin).map_err(damaged)?,
                members,
            });
            coordinator.stage = Stage::Waiting {
                deadline: now.millis + coordinator.timeouts.rejoin,
                not_before: now.millis,
            };
        }
        coordinator.absence.deferring =
            (0..).map(NodeIndex).take(coordinator.members.len()).collect();
        coordinator.epoch = snapshot.epoch;
        coordinator.next_attempt = snapshot.next_attempt;
        coordinator.retries.uncounted = snapshot.uncounted_attempts;
        coordinator.retries.interrupted.clone_from(&snapshot.unpaid_attempt);
        coordinator.hold.since = snapshot.held_since;
        coordinator.hold.accepted_records = snapshot.accepted_records;
        coordinator.hold.own.clone_from(&snapshot.own_hold);
        for node in &snapshot.weight_dropouts {
            coordinator.weight.dropouts.insert(NodeIndex(*node));
        }
        coordinator.recovery.has_lost_rounds = snapshot.has_lost_rounds;
        coordinator.total_attempts = snapshot.spent;
        coordinator.attempt_policy = snapshot.attempt_policy;
        coordinator.chain = Chain::resume(snapshot.head.clone());
        coordinator.checkpoint = snapshot.checkpoint.clone();
        for (node, why) in &snapshot.excluded {
            if let Some(member) = coordinator.member_mut(NodeIndex(*node)) {
                member.excluded = Some(why.clone());
            }
        }
        for (node, rounds) in &snapshot.missed_rounds {
            if let Some(member) = coordinator.member_mut(NodeIndex(*node)) {
                member.missed_rounds = *rounds;
            }
        }
        // `strikes` is the node's number of protocol violations.
        for (node, strikes) in &snapshot.evictions {
            if let Some(member) = coordinator.member_mut(NodeIndex(*node)) {
                member.strikes = *strikes;
            }
        }
        Ok(coordinator)
    }

    /// Sets the job's resource limits, from its next attempt on.
    pub fn set_capacity(&mut self, capacity: Capacity) {
        let config = self.config.clone();
        self.capacity = capacity;
        self.config = config.with_threads(capacity.threads);
    }

    /// The job.
    pub fn job(&self) -> &Job {
        &self.job
    }

    /// Returns the job's manifest.
    pub fn manifest(&self) -> &Manifest {
        self.job.manifest()
    }

    /// The newest certified state.
    pub fn state(&self) -> &SpooledState {
        &self.state
    }

    /// Certificate of the newest certified state.
    pub fn certificate(&self) -> Option<&ResultQc> {
        self.certificate.as_ref()
    }

    /// Returns the head of the job log after the latest certified round or the job's end.
    pub fn checkpoint(&self) -> Option<&Head> {
        self.checkpoint.as_ref()
    }

    /// Returns the number of the newest key epoch (key agreement), or 0 before the first.
    pub fn epoch(&self) -> u32 {
        self.epoch
    }

    /// Returns the name of the current stage, from a small fixed set.
    pub fn stage(&self) -> &'static str {
        match &self.stage {
            Stage::Offering { .. } => "offering",
            Stage::Keying { .. } => "keying",
            Stage::Running(attempt) => match attempt.round.phase() {
                ServerPhase::Committing => "committing",
                ServerPhase::Training => "training",
                ServerPhase::Uploading => "uploading",
                ServerPhase::Acknowledging => "acknowledging",
                ServerPhase::Unmasking => "unmasking",
                ServerPhase::Certifying => "certifying",
                ServerPhase::Certified | ServerPhase::Aborted => "ending",
            },
            Stage::Waiting { .. } => "waiting",
            Stage::Ended { .. } => "ended",
        }
    }

    /// Whether an attempt at a round is in progress.
    pub fn in_attempt(&self) -> bool {
        matches!(self.stage, Stage::Running(_))
    }

    /// Prevents further attempts, but lets the running attempt finish.
    pub fn drain(&mut self) {
        self.draining = true;
    }

    /// Whether the job is over.
    pub fn is_ended(&self) -> bool {
        matches!(self.stage, Stage::Ended { .. })
    }

    /// Processes an event and returns the effects to carry out.
    pub fn handle(&mut self, now: Now, event: Event) -> Vec<Effect> {
        let mut effects = Vec::new();
        match event {
            Event::Connected(node, resume) => self.on_connected(now, node, resume, &mut effects),
            Event::Disconnected(node) => self.on_disconnected(now, node, &mut effects),
            Event::SessionLost(node) => self.on_session_lost(now, node, &mut effects),
            Event::Accepted(node) => self.on_accepted(now, node, &mut effects),
            Event::Refused(node, refusal, reason) => {
                self.on_refused(now, node, refusal, reason, &mut effects);
            }
            Event::Secagg(node, frame) => self.on_secagg_frame(now, node, &frame, &mut effects),
            Event::Computing(node) => self.on_still_computing(now, node),
            Event::HeldState(node, held) => self.on_held_state(now, node, held, &mut effects),
            Event::Reported { node, round, attempt, code, text } => {
                // Record that the node lacks the certified state even if its report refers to an attempt that is
                // already over.
                if matches!(code, ReportCode::StateMissing | ReportCode::StateMismatch) {
                    self.forget_state(node);
                }
                self.on_report(now, node, (round, attempt), (code, &text), &mut effects);
            }
            Event::Cancelled(reason) => self.end(now, EndReason::Other, reason, &mut effects),
            Event::Tick => self.tick(now, &mut effects),
        }
        if !self.in_attempt() {
            self.expire_pauses(now, &mut effects);
        }
        self.advance_recovery(now, &mut effects);
        effects
    }

    fn on_secagg_frame(
        &mut self,
        now: Now,
        node: NodeIndex,
        frame: &[u8],
        effects: &mut Vec<Effect>,
    ) {
        match &self.stage {
            Stage::Keying { .. } => self.on_keying_frame(now, node, frame, effects),
            Stage::Running(_) => self.on_round_frame(now, node, frame, effects),
            // Ignore late frames of an attempt that is over.
            _ => {}
        }
    }

    fn tick(&mut self, now: Now, effects: &mut Vec<Effect>) {
        self.check_time_limits(now, effects);
        let has_passed = |deadline: u64| now.millis >= deadline;
        match &mut self.stage {
            Stage::Keying { deadline, .. } if has_passed(*deadline) => {
                *deadline = now.millis + self.timeouts.step;
                self.on_keying_deadline(now, effects);
            }
            Stage::Running(_) => {
                self.on_round_tick(now, effects);
                self.store_long_attempt_as_unpaid(now, effects);
            }
            Stage::Waiting { not_before, .. } if has_passed(*not_before) => {
                self.begin_attempt(now, effects);
            }
            _ => {}
        }
    }

    fn end(&mut self, now: Now, end: EndReason, reason: String, effects: &mut Vec<Effect>) {
        if self.is_ended() {
            return;
        }
        let complete = end == EndReason::Completed;
        self.stage = Stage::Ended { end: end.clone(), reason: reason.clone() };
        (self.hold.since, self.hold.own) = (None, None);
        let mut update = DurableUpdate::default();
        self.log_interrupted_attempt(&mut update, now);
        let body = end_body(complete, &reason, self.state.completed, self.total_attempts);
        self.append_entry(&mut update, now, KIND_END, body);
        self.checkpoint = Some(self.chain.head().clone());
        update.finished = Some((complete, reason.clone()));
        update.end_reason = Some(end);
        effects.push(self.persist(update));
        let certificate = self.certificate.as_ref().map(ResultQc::encode);
        // Notify excluded and busy nodes too, because a node that could not continue accepts no other job until this
        // one has ended.
        for node in (0..self.members.len() as u16).map(NodeIndex) {
            let (reason, certificate) = (reason.clone(), certificate.clone());
            effects.push(Effect::End { node, complete, reason, certificate });
        }
        effects.push(Effect::Finished { complete, reason });
    }

    /// Appends an entry to the job log. Bodies are plain JSON values, which always serialise.
    fn append_entry(
        &mut self,
        update: &mut DurableUpdate,
        now: Now,
        kind: &str,
        body: serde_json::Value,
    ) {
        let identity = self.identity.clone();
        let sign = |bytes: &[u8]| identity.sign(bytes);
        if let Ok(entry) = self.chain.append(&format_utc(now.unix), kind, body, sign) {
            update.entries.push(entry);
        }
    }

    fn persist(&self, mut update: DurableUpdate) -> Effect {
        self.complete_update(&mut update);
        Effect::Persist(Box::new(update))
    }

    /// Adds the snapshot, the progress and any checkpoint to an update.
    fn complete_update(&self, update: &mut DurableUpdate) {
        if update.certified.is_some() || update.finished.is_some() {
            update.checkpoint.clone_from(&self.checkpoint);
        }
        let members = || (0_u16..).zip(&self.members);
        let excluded = members().filter_map(|(i, m)| Some((i, m.excluded.clone()?)));
        let with_strikes = members().filter(|(_, m)| m.strikes > 0);
        let mut snapshot = Snapshot {
            epoch: self.epoch,
            transcript: self.epoch_facts.as_ref().map(|facts| facts.transcript.to_string()),
            coin: self.epoch_facts.as_ref().map(|facts| facts.coin.to_string()),
            epoch_members: self.epoch_members().iter().map(|n| n.0).collect(),
            completed: self.state.completed,
            next_attempt: self.next_attempt,
            spent: self.total_attempts,
            attempt_policy: self.attempt_policy,
            head: self.chain.head().clone(),
            checkpoint: self.checkpoint.clone(),
            excluded: excluded.collect(),
            evictions: with_strikes.map(|(i, m)| (i, m.strikes)).collect(),
            missed_rounds: members()
                .filter(|(_, m)| m.missed_rounds > 0)
                .map(|(i, m)| (i, m.missed_rounds))
                .collect(),
            uncounted_attempts: self.retries.uncounted,
            unpaid_attempt: self.retries.interrupted.clone(),
            held_since: self.hold.since,
            accepted_records: self.hold.accepted_records,
            own_hold: self.hold.own.clone(),
            weight_dropouts: self.weight.dropouts.iter().map(|node| node.0).collect(),
            has_lost_rounds: self.recovery.has_lost_rounds,
        };
        self.describe_unpaid_attempt(&mut snapshot);
        update.snapshot = serde_json::to_vec(&snapshot).ok();
        update.has_own_hold = self.hold.own.is_some();
        update.progress = Some(self.progress());
    }
}
