//! A test federation of minimal protocol nodes around a coordinator, with zero vectors instead of training and a manual
//! clock. Effects are carried out immediately and in order.

#![allow(clippy::unwrap_used, clippy::panic, dead_code)]

pub mod memory;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::SeedableRng;
use tributary_coordinator::{
    Capacity, Coordinator, DurableUpdate, Effect, Event, Now, Refusal, Resume, Setup, Snapshot,
    Timeouts,
};
use tributary_job::manifest::{MANIFEST_VERSION, RosterEntry};
use tributary_job::{
    AttemptKind, AttemptPlan, Job, JobSpec, Manifest, ModelState, Predecessor, RunnableJob,
    StartModel, Summands,
};
use tributary_secagg::{
    Digest, Identity, Limits, NodeConfig, NodeEpoch, NodeEpochHello, NodeEpochKem, NodeEpochPeers,
    NodeIndex, NodeMessage, NodeOutput, NodePhase, NodeRound, ResultQc, RoundView, ServerMessage,
};
use tributary_wire::reasons::stored::parse_refusal;
use tributary_wire::session::{AttemptProgress, HeldState, StateChunk, UsedNumbers};

pub const TIMEOUTS: Timeouts = Timeouts {
    gather: 1000,
    step: 100,
    train: 500,
    resume: 1000,
    rejoin: 5000,
    max_computing: None,
};

const JOB: &str = r#"
name = "toy"
description = "A small job for tests."
agencies = ["a", "b", "c", "d", "e"]
dataset = "d"

[data]
label = { column = "y", positive = "1", negative = "0" }
features = [{ kind = "numeric", column = "x", min = 0.0, max = 10.0 }]

[model]
family = "mlp"
hidden = []

[training]
rounds = 3
learning_rate = 0.5

[privacy]
mode = "record"
noise_multiplier = 4.0
delta = 1e-6
clip_norm = 1.0
sampling_rate = 0.1

[secure_aggregation]
min_survivors = 4
spare_attempts = 3
"#;

/// Settings under which every attempt tolerates dropouts, and a round whose charged attempt fails is repeated.
const TOLERANT: &str = "always_allow_dropouts = true\nreserve_spare_attempts = true\n";

const QUERY_JOB: &str = r#"
name = "query-toy"
description = "How many rows there are."
agencies = ["a", "b", "c", "d", "e"]
dataset = "d"

[privacy]
mode = "record"
delta = 1e-6

[query]
columns = {}
tables = [{ rows = true }]
methods = "version14"
noise_multiplier = 20.0
answer = { columns = [{ name = "n", formula = { rows = { table = 0 } } }] }

[secure_aggregation]
min_survivors = 4
spare_attempts = 0
"#;

/// A node's stage in the key agreement.
enum Keys {
    None,
    Hello(Box<NodeEpochHello>),
    Peers(Box<NodeEpochPeers>),
    Kem(Box<NodeEpochKem>),
    Ready(Box<NodeEpoch>),
}

/// A node without data.
pub struct Node {
    identity: Arc<Identity>,
    index: NodeIndex,
    keys: Keys,
    round: Option<NodeRound>,
    kind: AttemptKind,
    state: ModelState,
    next_state: Option<ModelState>,
    certificate: Option<ResultQc>,
    pub online: bool,
    /// Whether the node refuses the job when the coordinator offers it.
    pub refuses: bool,
    /// The reason that it then gives.
    pub refusal: &'static str,
    /// The number of further frames after which the node's connection breaks.
    pub frames_until_reset: Option<usize>,
    /// Whether the node ignores all protocol frames.
    pub mute: bool,
    /// Selects the node's messages that wait in `held` until the test sends them.
    pub hold: Option<fn(&NodeMessage) -> bool>,
    pub held: VecDeque<NodeMessage>,
    /// The round and number of the latest attempt that the node has joined.
    joined: Option<(u32, u16)>,
    /// The same for the latest attempt that it has charged.
    pub last_charge: Option<(u32, u16)>,
    /// Whether the node changes a parameter of the state that it returns to the coordinator.
    pub alters_state: bool,
    /// The number of times that the node's process has started.
    starts: u8,
    /// The node's messages in its attempt, except for its vector.
    sent: Vec<NodeMessage>,
    /// The number of chunks of sums that were delivered to the node.
    pub sum_chunks: usize,
}

pub struct Federation {
    pub coordinator: Coordinator,
    pub identity: Arc<Identity>,
    pub job: RunnableJob,
    pub nodes: Vec<Node>,
    pub durable_updates: Vec<DurableUpdate>,
    /// Set when the job has ended: whether it completed, and the reason.
    pub finished: Option<(bool, String)>,
    /// The coordinator's log lines.
    pub notes: Vec<String>,
    /// States that were sent to nodes that missed rounds.
    pub states: Vec<(NodeIndex, Bytes)>,
    /// The starting model, if this job continues another job.
    pub start: Option<StartModel>,
    /// The nodes that were sent that model.
    pub sent_start_model: Vec<NodeIndex>,
    /// The nodes that were notified of the job's end.
    pub notified_of_end: Vec<NodeIndex>,
    pub now: Now,
    queue: VecDeque<Event>,
    rng: ChaCha20Rng,
}

impl Federation {
    /// Creates a federation whose private job has the [`TOLERANT`] settings.
    pub fn new() -> Self {
        Self::with_hidden("[]")
    }

    /// As [`Self::new`], for a model with these hidden layer widths.
    pub fn with_hidden(hidden: &str) -> Self {
        let job = JOB.replace("hidden = []", &format!("hidden = {hidden}"));
        Self::from_job_file(&format!("{job}{TOLERANT}"))
    }

    /// As [`Self::new`], with `lines` appended to the job file.
    pub fn with_lines(lines: &str) -> Self {
        Self::from_job_file(&format!("{JOB}{TOLERANT}{lines}"))
    }

    /// Creates a federation whose job has no differential privacy, and so needs all agencies.
    pub fn without_noise() -> Self {
        Self::from_job_file(&job_without_noise())
    }

    /// Creates a federation whose private job has the default kinds of attempt and `rounds` training rounds, with `lines`
    /// appended to the job file.
    pub fn with_noise(rounds: u32, lines: &str) -> Self {
        let job = JOB.replace("rounds = 3", &format!("rounds = {rounds}"));
        Self::from_job_file(&format!("{job}{lines}"))
    }

    /// Creates a federation that runs a query job.
    pub fn for_query() -> Self {
        Self::from_job_file(QUERY_JOB)
    }

    /// Creates a federation that runs an analysis.
    pub fn for_analysis() -> Self {
        let (job, _) = QUERY_JOB.split_once("[query]").unwrap();
        let query = r#"[query]
tables = []
answer = { columns = [] }
methods = "version14"
noise_multiplier = 20.0
analysis = { marginals = { columns = [{ name = "x" }, { name = "y" }] } }

[query.columns]
x = { number = { min = 0.0, max = 9.0 } }
y = { text = { values = ["0", "1"] } }
"#;
        Self::from_job_file(&format!("{job}{query}"))
    }

    fn from_job_file(job: &str) -> Self {
        Self::create(job, None)
    }

    /// Creates a job, with a new training seed and new signing keys, that continues the current model of `from`.
    pub fn continuing(from: &Self) -> Self {
        let job = job_without_noise().replace("rounds = 3", "rounds = 3\nseed = 9");
        Self::create(&job, Some(from))
    }

    /// Returns a federation whose job completes the plan of the job of `from`.
    pub fn completing(from: &Self) -> Self {
        let spec = from.job.continuation(from.coordinator.state().completed).unwrap();
        Self::create(&spec.to_full_toml().unwrap(), Some(from))
    }

    fn create(job: &str, from: Option<&Self>) -> Self {
        Self::create_with_records(job, from, &[100; 5])
    }

    /// Creates a private job with 12 training rounds and an evaluation, whose five or six agencies declare these counts.
    pub fn with_records(declared: &[u64]) -> Self {
        let job = JOB.replace("rounds = 3", "rounds = 12") + "[evaluation]\n";
        let job = match declared.len() {
            // Four of the six must suffice, as four of five do.
            6 => job.replace("\"e\"]", "\"e\", \"f\"]").replace(
                "min_survivors = 4",
                "min_survivors = 4\ncorrupt_fraction = 0.1\ndropout_fraction = 0.35",
            ),
            _ => job,
        };
        Self::create_with_records(&job, None, declared)
    }

    /// Returns a job of five equal agencies with two targets, of which only `a` offers `part`.
    pub fn with_targets() -> Self {
        let targets = r#"label.targets = [{ column = "y", positive = "1" }, { column = "part", positive = "1" }]
absent_targets = { b = ["part"], c = ["part"], d = ["part"], e = ["part"] }"#;
        let job = JOB
            .replace(r#"label = { column = "y", positive = "1", negative = "0" }"#, targets)
            .replace("rounds = 3", "rounds = 12");
        Self::create_with_records(&job, None, &[1000; 5])
    }

    fn create_with_records(job: &str, from: Option<&Self>, declared: &[u64]) -> Self {
        let identity = Arc::new(Identity::generate().unwrap());
        let keys: Vec<_> =
            declared.iter().map(|_| Arc::new(Identity::generate().unwrap())).collect();
        let spec = JobSpec::from_toml(job).unwrap();
        let roster = spec.agencies.iter().zip(&keys).zip(declared).map(
            |((agency, key), &declared_records)| RosterEntry {
                agency: agency.clone(),
                signing_key: key.verifying_key().to_string(),
                declared_records,
            },
        );
        let certified = from.map(|old| {
            let coordinator = &old.coordinator;
            (
                &old.job,
                coordinator.certificate().unwrap().encode(),
                coordinator.state().load().unwrap(),
            )
        });
        let manifest = Manifest {
            version: MANIFEST_VERSION,
            roster: roster.collect(),
            spec,
            aggregator_key: identity.verifying_key().to_string(),
            nonce: "00".into(),
            start: None,
        };
        let start = certified
            .as_ref()
            .map(|(old, qc, _)| tributary_job::start_from_certificate(old, qc, &manifest).unwrap());
        let job = RunnableJob::new(Job::new(Manifest { start, ..manifest }).unwrap()).unwrap();
        let start = certified.map(|(old, qc, state)| {
            let origin = Predecessor::verify(job.manifest(), old.text().as_bytes(), &qc).unwrap();
            origin.model(&state.encode()).unwrap()
        });
        let node = |(i, identity)| Node {
            identity,
            index: NodeIndex(i as u16),
            keys: Keys::None,
            round: None,
            kind: AttemptKind::Tolerant,
            state: job.initial_state(),
            next_state: None,
            certificate: None,
            online: false,
            refuses: false,
            refusal: "policy-epsilon: 3, at most 2",
            frames_until_reset: None,
            mute: false,
            hold: None,
            held: VecDeque::new(),
            joined: None,
            last_charge: None,
            alters_state: false,
            starts: 0,
            sent: Vec::new(),
            sum_chunks: 0,
        };
        let nodes = keys.into_iter().enumerate().map(node).collect();
        let now = Now { millis: 0, unix: 1_700_000_000 };
        let begun = memory::with_counting(true, || {
            Coordinator::begin(job.clone(), start.clone(), setup(&identity), now)
        });
        let (coordinator, effects) = begun.unwrap();
        let mut federation = Self {
            coordinator,
            identity,
            job,
            nodes,
            durable_updates: Vec::new(),
            finished: None,
            notes: Vec::new(),
            states: Vec::new(),
            start,
            sent_start_model: Vec::new(),
            notified_of_end: Vec::new(),
            now,
            queue: VecDeque::new(),
            rng: ChaCha20Rng::seed_from_u64(1),
        };
        federation.carry_out(effects);
        federation
    }

    pub fn connect(&mut self, i: usize) {
        // Frames of the old session are lost; those of the new one begin with the offer.
        let node = &mut self.nodes[i];
        node.online = false;
        node.round = None;
        node.held.clear();
        let epoch = match &node.keys {
            Keys::Ready(keys) => Some(keys.epoch()),
            _ => None,
        };
        let round = node.state.completed;
        let after = |used: Option<(u32, u16)>| {
            used.filter(|used| used.0 == round).map_or(0, |(_, attempt)| attempt + 1)
        };
        let used = UsedNumbers {
            epoch: epoch.unwrap_or(0),
            next_attempt: after(node.joined),
            charged_attempts: after(node.last_charge),
        };
        node.starts += 1;
        let process = Some([node.starts; 16]);
        let resume = Resume {
            completed: Some(round),
            epoch,
            process,
            used: (round, used),
            ..Resume::default()
        };
        let me = node.index;
        self.queue_event(Event::Connected(me, resume));
    }

    /// Reconnects a node that is still in its attempt. Its unsent messages are lost.
    pub fn reconnect(&mut self, i: usize) {
        let node = &mut self.nodes[i];
        node.held.clear();
        node.online = true;
        let Keys::Ready(keys) = &node.keys else { panic!("the node has no epoch keys") };
        let resume = Resume {
            completed: Some(node.state.completed),
            epoch: Some(keys.epoch()),
            process: Some([node.starts; 16]),
            attempt: node
                .round
                .as_ref()
                .filter(|round| !matches!(round.phase(), NodePhase::Certified | NodePhase::Aborted))
                .map(|round| AttemptProgress {
                    context: round.ctx().0,
                    sum_chunks: round.sum_chunks(),
                    awaits_certificate: round.phase() == NodePhase::Attested,
                }),
            ..Resume::default()
        };
        let me = node.index;
        self.queue_event(Event::Connected(me, resume));
    }

    /// Connects a node that claims to be `rounds` rounds ahead of the coordinator.
    pub fn connect_ahead(&mut self, i: usize, rounds: u32) {
        self.nodes[i].round = None;
        let Keys::Ready(keys) = &self.nodes[i].keys else { panic!("the node has no epoch keys") };
        let completed = Some(self.coordinator.state().completed + rounds);
        let resume = Resume { completed, epoch: Some(keys.epoch()), ..Resume::default() };
        self.queue_event(Event::Connected(NodeIndex(i as u16), resume));
    }

    pub fn connect_all(&mut self) {
        (0..self.nodes.len()).for_each(|i| self.connect(i));
    }

    /// Sets the coordinator's limit on concurrent uploads.
    pub fn set_uploads(&mut self, uploads: usize) {
        let uploads = uploads.try_into().unwrap();
        self.coordinator.set_capacity(Capacity {
            uploads,
            small_upload_bytes: 0,
            ..Capacity::default()
        });
    }

    /// Runs until `completed` rounds are certified.
    pub fn run_to_round(&mut self, completed: u32) {
        while self.coordinator.state().completed < completed {
            assert!(self.run(1) > 0);
        }
    }

    /// Sends the next message that a node holds back; false if there is none.
    pub fn send_held_message(&mut self, i: usize) -> bool {
        let Some(message) = self.nodes[i].held.pop_front() else { return false };
        self.queue_event(Event::Secagg(NodeIndex(i as u16), message.encode().into()));
        self.run(100_000);
        true
    }

    pub fn identity_of(&self, i: usize) -> &Identity {
        &self.nodes[i].identity
    }

    pub fn disconnect(&mut self, i: usize) {
        self.nodes[i].online = false;
        self.queue_event(Event::Disconnected(NodeIndex(i as u16)));
    }

    /// Breaks a node's connection, which loses the frames that it has sent and the coordinator has not handled.
    pub fn reset(&mut self, i: usize) {
        let node = NodeIndex(i as u16);
        self.nodes[i].online = false;
        self.queue.retain(|event| !matches!(event, Event::Secagg(from, _) if *from == node));
        self.queue_event(Event::SessionLost(node));
    }

    /// Queues an event.
    pub fn queue_event(&mut self, event: Event) {
        self.queue.push_back(event);
    }

    /// Discards all queued events, such as offer replies and frames in transit.
    pub fn discard_queued_events(&mut self) {
        self.queue.clear();
    }

    /// Handles at most `limit` events; returns how many it handled.
    pub fn run(&mut self, limit: usize) -> usize {
        for done in 0..limit {
            let Some(event) = self.queue.pop_front() else { return done };
            let effects = memory::with_counting(true, || self.coordinator.handle(self.now, event));
            self.carry_out(effects);
        }
        limit
    }

    /// Handles the queued events but not those that they cause, which is one round trip.
    pub fn run_round_trip(&mut self) {
        assert!(self.run(self.queue.len()) > 0);
    }

    /// Advances the clock and handles all resulting events.
    pub fn advance_clock(&mut self, millis: u64) {
        self.now.millis += millis;
        self.queue_event(Event::Tick);
        self.run(100_000);
    }

    /// Undoes `Coordinator::yield_turn`, so that the job may start attempts and key agreements again.
    pub fn take_turn(&mut self) {
        let effects = self.coordinator.take_turn(self.now);
        self.carry_out(effects);
    }

    /// Holds or resumes the job as a user does.
    pub fn request_hold(&mut self, is_held: bool) {
        let mut effects = self.coordinator.request_hold(self.now, is_held);
        if !is_held {
            effects.extend(self.coordinator.lift_own_hold(self.now));
        }
        self.carry_out(effects);
    }

    /// Throws the coordinator away and restores it from what was persisted.
    pub fn restart(&mut self) {
        let snapshot = self.durable_updates.iter().rev().find_map(|s| s.snapshot.as_ref()).unwrap();
        let snapshot: Snapshot = serde_json::from_slice(snapshot).unwrap();
        let certified = self.durable_updates.iter().rev().find_map(|s| s.certified.as_ref());
        let certified = certified.map(|c| (c.state.to_vec().unwrap(), c.certificate.clone()));
        self.queue.clear();
        self.coordinator = Coordinator::restore(
            self.job.clone(),
            self.start.clone(),
            setup(&self.identity),
            self.now,
            &snapshot,
            certified,
        )
        .unwrap();
        self.nodes.iter_mut().for_each(|n| n.online = false);
    }

    /// Restarts the coordinator from a backup that holds only its first `writes` durable updates.
    pub fn restore_backup(&mut self, writes: usize) {
        self.durable_updates.truncate(writes);
        self.finished = None;
        self.restart();
    }

    /// Bodies of the job log's entries of one kind.
    pub fn entries(&self, kind: &str) -> Vec<serde_json::Value> {
        let entries = self.durable_updates.iter().flat_map(|s| &s.entries);
        entries.filter(|e| e.kind == kind).map(|e| e.body.clone()).collect()
    }

    fn carry_out(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            match effect {
                Effect::Persist(mut update) => {
                    // Copy the blobs out of scratch space, as a real store would.
                    for blob in update.certified.iter_mut().flat_map(|c| [&mut c.sum, &mut c.state])
                    {
                        let bytes = std::mem::take(blob).to_vec().unwrap();
                        blob.push_bytes(bytes);
                    }
                    self.durable_updates.push(*update);
                }
                Effect::Offer(n) => {
                    let node = &mut self.nodes[usize::from(n.0)];
                    node.online = true;
                    self.queue.push_back(if node.refuses {
                        Event::Refused(n, Refusal::Final, parse_refusal(node.refusal))
                    } else {
                        Event::Accepted(n)
                    });
                }
                Effect::Secagg(n, frame) => self.deliver_frame(n, &frame),
                Effect::State { node, state, certificate, .. } => {
                    self.states.push((node, state.clone()));
                    let node = &mut self.nodes[usize::from(node.0)];
                    let (state, certificate) =
                        self.job.read_certified_state(&state, &certificate).unwrap();
                    (node.state, node.certificate) = (state, Some(certificate));
                }
                Effect::RequestState(n, _) => {
                    let (node, job) = (&self.nodes[usize::from(n.0)], self.job.hash().0);
                    let mut state = node.state.clone();
                    state.parameters[0] += f32::from(u8::from(node.alters_state));
                    // The states of these tests fit into one chunk.
                    let chunk = node.certificate.as_ref().and_then(|certificate| {
                        StateChunk::split(job, 0, &state.encode().into(), &certificate.encode())
                            .next()
                    });
                    let held = HeldState { job, chunk, evaluation_sum: Vec::new() };
                    self.queue.push_back(Event::HeldState(n, held));
                }
                Effect::Start(n, _) => {
                    let first = self.job.first_state(self.start.clone()).unwrap();
                    self.nodes[usize::from(n.0)].state = first;
                    self.sent_start_model.push(n);
                }
                Effect::Finished { complete, reason } => self.finished = Some((complete, reason)),
                Effect::Note(text) => self.notes.push(text),
                Effect::End { node, .. } => self.notified_of_end.push(node),
                Effect::Resumed(n, continues) => {
                    let node = &mut self.nodes[usize::from(n.0)];
                    node.round = node.round.take().filter(|_| continues);
                    let repeated = node.sent.iter().filter(|_| continues);
                    self.queue
                        .extend(repeated.map(|message| Event::Secagg(n, message.encode().into())));
                }
                Effect::Idle(..) => {}
                Effect::Disconnect(n, _) => self.nodes[usize::from(n.0)].online = false,
            }
        }
    }

    fn deliver_frame(&mut self, n: NodeIndex, frame: &[u8]) {
        let limits = Limits::for_members(self.job.roster().size());
        let message = ServerMessage::decode(frame, &limits).unwrap();
        // No node may receive a certificate before the certified state is durable. Otherwise a crash would leave the
        // nodes permanently one round ahead of the coordinator.
        if let ServerMessage::ResultQc(qc) = &message {
            let durable = self.durable_updates.iter().filter_map(|s| s.certified.as_ref());
            assert!(durable.into_iter().any(|c| c.certificate == qc.encode()));
        }
        let node = &mut self.nodes[usize::from(n.0)];
        if !node.online || node.mute {
            return;
        }
        if node.frames_until_reset.take_if(|frames| *frames == 0).is_some() {
            return self.reset(n.0.into());
        }
        node.frames_until_reset = node.frames_until_reset.map(|frames| frames - 1);
        node.sum_chunks += usize::from(matches!(message, ServerMessage::SumChunk(_)));
        if let ServerMessage::RoundStart(start) = &message {
            if node.round.as_ref().is_some_and(|round| round.ctx() == start.context) {
                return;
            }
            node.sent.clear();
        }
        let replies = node.answer(&self.job, message, &mut self.rng);
        let is_small = |reply: &&NodeMessage| {
            !matches!(reply, NodeMessage::MaskedChunk(_) | NodeMessage::MaskedDone(_))
        };
        node.sent.extend(replies.iter().filter(is_small).cloned());
        for reply in replies {
            match node.hold {
                Some(hold) if hold(&reply) => node.held.push_back(reply),
                _ => self.queue.push_back(Event::Secagg(n, reply.encode().into())),
            }
        }
    }
}

fn job_without_noise() -> String {
    JOB.replace("mode = \"record\"\nnoise_multiplier = 4.0", "mode = \"none\"")
}

fn setup(identity: &Arc<Identity>) -> Setup {
    Setup { identity: identity.clone(), timeouts: TIMEOUTS, scratch: memory::disk() }
}

impl Node {
    /// Returns the node's newest certified state.
    pub fn state(&self) -> &ModelState {
        &self.state
    }

    /// Erases the node's keys, as a restore does.
    pub fn lose_keys(&mut self) {
        self.keys = Keys::None;
    }

    fn config(&self, job: &Job) -> NodeConfig {
        NodeConfig::new(job.roster().clone(), self.index, self.identity.clone()).unwrap()
    }

    fn answer(
        &mut self,
        job: &Job,
        message: ServerMessage,
        rng: &mut ChaCha20Rng,
    ) -> Vec<NodeMessage> {
        let plan = job.plan();
        match (message, std::mem::replace(&mut self.keys, Keys::None)) {
            (ServerMessage::EpochStart(start), _) => {
                let (hello, message) =
                    NodeEpochHello::open(&self.config(job), &start, rng).unwrap();
                self.keys = Keys::Hello(Box::new(hello));
                vec![message]
            }
            (ServerMessage::EpochHellos(hellos), Keys::Hello(hello)) => {
                let (peers, reveal) = hello.on_hellos(&hellos).unwrap();
                self.keys = Keys::Peers(Box::new(peers));
                reveal.into_iter().collect()
            }
            (ServerMessage::EpochPeers(message), Keys::Peers(peers)) => {
                let (kem, message) = peers.on_peers(message).unwrap();
                self.keys = Keys::Kem(Box::new(kem));
                vec![message]
            }
            (ServerMessage::EpochKems(kems), Keys::Kem(kem)) => {
                let (keys, done) = kem.on_kems(&kems).unwrap();
                self.keys = Keys::Ready(Box::new(keys));
                vec![done]
            }
            (ServerMessage::RoundStart(start), Keys::Ready(mut keys)) => {
                let operation = plan.operation(self.state.completed).unwrap();
                let attempt =
                    plan.announced_attempt(operation, start.view.params_hash, start.cohort.len());
                let AttemptPlan { kind, operation, params_hash } = attempt.unwrap();
                self.kind = kind;
                self.joined = Some((start.view.round, start.view.attempt));
                let view = RoundView {
                    round: self.state.completed,
                    attempt: start.view.attempt,
                    operation: operation.operation.code(),
                    vector_len: operation.vector_len,
                    lane_bits: operation.lanes(),
                    state_hash: self.state.hash(&job.hash()),
                    params_hash,
                    previous: self.certificate.as_ref().map_or(Digest::ZERO, ResultQc::digest),
                };
                let opened = NodeRound::open(
                    &self
                        .config(job)
                        .with_min_survivors(operation.min_survivors())
                        .with_extra_attempts(plan.allows_extra_attempts(job.spec())),
                    &mut keys,
                    plan.max_attempts,
                    start,
                    &view,
                    rng,
                );
                let (round, commit) = opened.unwrap();
                self.keys = Keys::Ready(keys);
                self.round = Some(round);
                vec![commit]
            }
            (message, keys) => {
                self.keys = keys;
                let Some(round) = &mut self.round else { return Vec::new() };
                if message.context() != round.ctx() {
                    return Vec::new();
                }
                let outputs = round.handle(message).unwrap();
                self.handle_outputs(job, outputs)
            }
        }
    }

    fn handle_outputs(&mut self, job: &Job, outputs: Vec<NodeOutput>) -> Vec<NodeMessage> {
        let plan = job.plan();
        let mut sent = Vec::new();
        for output in outputs {
            let round = self.round.as_mut().unwrap();
            let next = match output {
                NodeOutput::Send(message) => {
                    sent.push(message);
                    continue;
                }
                NodeOutput::Upload(upload) => {
                    sent.extend(upload);
                    continue;
                }
                NodeOutput::Complained { against, why } => panic!("{against}: {why}"),
                NodeOutput::Stopped(fault) => panic!("{fault}"),
                NodeOutput::VectorNeeded => {
                    let operation = plan.operation(self.state.completed).unwrap();
                    let zeros = vec![0; operation.vector_len as usize];
                    round.provide_vector(operation.to_lanes(&zeros)).unwrap()
                }
                NodeOutput::ChargeNeeded { .. } => {
                    self.last_charge = self.joined;
                    round.release_upload().unwrap()
                }
                NodeOutput::Opened { sum, survivors, .. } => {
                    let operation = plan.operation(self.state.completed).unwrap();
                    let sum = operation.from_lanes(&sum);
                    let summands = Summands::new(self.kind, survivors.len());
                    let next = job.apply(&self.state, &sum, summands).unwrap();
                    let hash = next.hash(&job.hash());
                    self.next_state = Some(next);
                    round.acknowledge_result(hash).unwrap()
                }
                NodeOutput::Certified(qc) => {
                    self.state = self.next_state.take().unwrap();
                    self.certificate = Some(qc);
                    continue;
                }
                NodeOutput::Aborted(_) => {
                    self.round = None;
                    return sent;
                }
            };
            sent.extend(self.handle_outputs(job, next));
        }
        sent
    }
}
