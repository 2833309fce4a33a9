//! A deterministic in-memory network for the tests: a cluster of nodes that have completed key agreement (epoch setup),
//! and rounds in which every message is encoded, may be tampered with in transit, and nodes may crash at any point.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests may panic")]
#![allow(dead_code, reason = "each test binary uses a different subset of these helpers")]

pub mod attack;
pub mod keying;
pub mod malicious_node;
pub mod unchecked_node;

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroUsize;
use std::sync::Arc;

use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::{RngCore as _, SeedableRng as _};
use tributary_secagg::messages::Kind;
use tributary_secagg::{
    Abort, Digest, EpochFacts, Evidence, Fault, Identity, LaneBits, Lanes, Limits, NodeConfig,
    NodeEpoch, NodeEpochHello, NodeEpochKem, NodeEpochPeers, NodeIndex, NodeMessage, NodeOutput,
    NodePhase, NodeRound, NodeSet, ResultQc, Roster, RoundStart, RoundView, ServerConfig,
    ServerEpoch, ServerMessage, ServerOutput, ServerRound, Thresholds, hash,
};

/// The maximum number of attempts per round in all tests.
pub const MAX_ATTEMPTS: u16 = 4;

/// Nodes and an aggregator that have completed the key agreement for one key epoch.
pub struct Cluster {
    pub roster: Arc<Roster>,
    pub identities: Vec<Arc<Identity>>,
    pub aggregator: Arc<Identity>,
    pub node_configs: Vec<NodeConfig>,
    pub server: ServerConfig,
    pub epochs: Vec<NodeEpoch>,
    /// The aggregator's public information about the epoch, such as its members and transcript hash.
    pub facts: EpochFacts,
    pub rng: ChaCha20Rng,
}

/// Returns a roster, the nodes' signing identities and the aggregator's signing identity. The keys are deterministic.
pub fn parties(thresholds: Thresholds) -> (Arc<Roster>, Vec<Arc<Identity>>, Arc<Identity>) {
    let identity = |number: u16| {
        let seed = hash("test identity", &[&number.to_le_bytes()]).0;
        Arc::new(Identity::from_seed(&seed).unwrap())
    };
    let identities: Vec<_> = (0..thresholds.n).map(identity).collect();
    let aggregator = identity(u16::MAX);
    let keys = identities.iter().map(|identity| identity.verifying_key()).collect();
    let roster =
        Roster::new(hash("job", &[]), keys, aggregator.verifying_key(), thresholds).unwrap();
    (Arc::new(roster), identities, aggregator)
}

/// A node's state during epoch setup.
pub enum EpochSetupState {
    Hello(NodeEpochHello),
    Peers(NodeEpochPeers),
    Kem(NodeEpochKem),
    Done(Box<NodeEpoch>),
    Failed(Fault),
}

/// Returns a node's next state and its reply to an aggregator message during epoch setup.
pub fn epoch_setup_step(
    config: &NodeConfig,
    state: Option<EpochSetupState>,
    message: ServerMessage,
    rng: &mut ChaCha20Rng,
) -> (Option<EpochSetupState>, Option<NodeMessage>) {
    let step = || -> Result<(Option<EpochSetupState>, Option<NodeMessage>), Fault> {
        Ok(match (state, message) {
            (_, ServerMessage::EpochStart(start)) => {
                let (state, hello) = NodeEpochHello::open(config, &start, rng)?;
                (Some(EpochSetupState::Hello(state)), Some(hello))
            }
            (Some(EpochSetupState::Hello(state)), ServerMessage::EpochHellos(message)) => {
                let (state, reveal) = state.on_hellos(&message)?;
                (Some(EpochSetupState::Peers(state)), reveal)
            }
            (Some(EpochSetupState::Peers(state)), ServerMessage::EpochPeers(message)) => {
                let (state, kem) = state.on_peers(message)?;
                (Some(EpochSetupState::Kem(state)), Some(kem))
            }
            (Some(EpochSetupState::Kem(state)), ServerMessage::EpochKems(message)) => {
                let (epoch, result) = state.on_kems(&message)?;
                (Some(EpochSetupState::Done(Box::new(epoch))), Some(result))
            }
            (state, _) => (state, None),
        })
    };
    match step() {
        Ok(result) => result,
        Err(fault) => (Some(EpochSetupState::Failed(fault)), None),
    }
}

/// Runs epoch setup to completion. `tamper` may modify or withhold a node's messages. Deadlines expire when no messages
/// remain. Returns the aggregator's state machine, each node's final state and all of the aggregator's outputs.
pub fn key_agreement(
    node_configs: &[NodeConfig],
    server: &ServerConfig,
    mut tamper: impl FnMut(NodeIndex, NodeMessage) -> Option<NodeMessage>,
) -> (ServerEpoch, BTreeMap<NodeIndex, EpochSetupState>, Vec<ServerOutput>) {
    let mut rng = ChaCha20Rng::seed_from_u64(11);
    let limits = Limits::for_members(node_configs.len() as u16);
    let (mut machine, out) = ServerEpoch::open(server, 1, NodeSet::new(node_configs.len() as u16));
    let mut states: BTreeMap<NodeIndex, EpochSetupState> = BTreeMap::new();
    let mut log = Vec::new();
    let mut queue: VecDeque<ServerOutput> = out.into();
    // Each iteration lets one deadline expire. The limit only turns an endless loop into a test failure.
    for _ in 0..64 {
        while let Some(output) = queue.pop_front() {
            log.push(output.clone());
            for (node, message) in sends(vec![output]) {
                let message = over_the_wire(&message, &limits);
                let config = &node_configs[usize::from(node.0)];
                let (state, answer) =
                    epoch_setup_step(config, states.remove(&node), message, &mut rng);
                states.extend(state.map(|state| (node, state)));
                let Some(answer) = answer.and_then(|answer| tamper(node, answer)) else { continue };
                // A rejection affects only this message; the state machine continues.
                if let Ok(out) = machine.handle(node, over_the_wire(&answer, &limits)) {
                    queue.extend(out);
                }
            }
        }
        if machine.is_complete() || log.iter().any(|o| matches!(o, ServerOutput::Aborted(_))) {
            return (machine, states, log);
        }
        queue.extend(machine.deadline());
    }
    panic!("the set-up of the epoch does not end")
}

impl Cluster {
    /// Creates a cluster of `n` nodes that tolerates a fraction `gamma` of corrupt nodes and a fraction `delta` of
    /// dropouts, and requires at least `floor` survivors.
    pub fn new(n: u16, gamma: f64, delta: f64, floor: u16) -> Self {
        Self::from_thresholds(Thresholds::complete_graph(n, gamma, delta, floor).unwrap())
    }

    pub fn from_thresholds(thresholds: Thresholds) -> Self {
        let (roster, identities, aggregator) = parties(thresholds);
        let node_configs: Vec<NodeConfig> = (0u16..)
            .map(NodeIndex)
            .zip(&identities)
            .map(|(node, identity)| {
                NodeConfig::new(roster.clone(), node, identity.clone()).unwrap()
            })
            .collect();
        let server = ServerConfig::new(roster.clone(), aggregator.clone())
            .unwrap()
            .with_threads(NonZeroUsize::new(2).unwrap());
        let (machine, states, _) =
            key_agreement(&node_configs, &server, |_, message| Some(message));
        assert!(machine.is_complete());
        let epochs = states
            .into_values()
            .map(|state| match state {
                EpochSetupState::Done(epoch) => *epoch,
                EpochSetupState::Failed(fault) => panic!("{fault}"),
                _ => panic!("a node has no keys"),
            })
            .collect();
        let facts = machine.facts().unwrap().clone();
        let rng = ChaCha20Rng::seed_from_u64(7);
        Self { roster, identities, aggregator, node_configs, server, epochs, facts, rng }
    }

    pub fn size(&self) -> u16 {
        self.roster.size()
    }

    /// Returns an attempt's public parameters, as all honest parties derive them.
    pub fn view(&self, round: u32, attempt: u16, vector_len: u32) -> RoundView {
        RoundView {
            round,
            attempt,
            operation: 1,
            vector_len,
            lane_bits: LaneBits::FULL,
            state_hash: hash("state", &[&round.to_le_bytes()]),
            params_hash: hash("params", &[]),
            previous: Digest::ZERO,
        }
    }

    /// One random vector per node.
    pub fn vectors(&mut self, length: usize) -> Vec<Vec<u32>> {
        let rng = &mut self.rng;
        (0..self.roster.size()).map(|_| (0..length).map(|_| rng.next_u32()).collect()).collect()
    }

    /// Starts an attempt at one node, and returns its state machine and its first message (the commit).
    pub fn open_node(
        &mut self,
        node: NodeIndex,
        start: RoundStart,
        view: &RoundView,
    ) -> Result<(NodeRound, NodeMessage), Fault> {
        let position = usize::from(node.0);
        NodeRound::open(
            &self.node_configs[position],
            &mut self.epochs[position],
            MAX_ATTEMPTS,
            start,
            view,
            &mut self.rng,
        )
    }
}

/// Extracts the messages, with their recipients, from the aggregator's outputs.
pub fn sends(outputs: Vec<ServerOutput>) -> Vec<(NodeIndex, ServerMessage)> {
    let mut found = Vec::new();
    for output in outputs {
        match output {
            ServerOutput::Send(node, message) => found.push((node, message)),
            ServerOutput::SendAll(nodes, message) => {
                found.extend(nodes.iter().map(|node| (node, message.clone())));
            }
            _ => {}
        }
    }
    found
}

/// Encodes and decodes, as the network does.
pub trait OverTheWire: Sized {
    fn round_trip(&self, limits: &Limits) -> Self;
}

impl OverTheWire for NodeMessage {
    fn round_trip(&self, limits: &Limits) -> Self {
        Self::decode(&self.encode(), limits).unwrap()
    }
}

impl OverTheWire for ServerMessage {
    fn round_trip(&self, limits: &Limits) -> Self {
        Self::decode(&self.encode(), limits).unwrap()
    }
}

pub fn over_the_wire<M: OverTheWire>(message: &M, limits: &Limits) -> M {
    message.round_trip(limits)
}

type ServerHook<'a> = Box<dyn FnMut(NodeIndex, ServerMessage) -> Vec<ServerMessage> + 'a>;
type NodeHook<'a> = Box<dyn FnMut(NodeIndex, NodeMessage) -> Vec<NodeMessage> + 'a>;

/// The faults to inject into a round.
#[derive(Default)]
pub struct Script<'a> {
    /// Each listed node crashes instead of sending its first message of the given kind.
    pub dies_before: BTreeMap<NodeIndex, Kind>,
    /// If set, the aggregator is not told of the crashes in `dies_before`, and waits until the phase's deadline.
    pub silently: bool,
    /// A hook that replaces the aggregator's message to a node.
    pub server: Option<ServerHook<'a>>,
    /// A hook that replaces a node's message.
    pub node: Option<NodeHook<'a>>,
}

/// The observed outcome of an attempt.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The sum that the aggregator unmasked, and the nodes whose vectors are in it.
    pub unmasked: Option<(Vec<u32>, NodeSet)>,
    pub certified: Option<ResultQc>,
    pub aborted: Option<Abort>,
    /// The reason for each eviction.
    pub evicted: BTreeMap<NodeIndex, String>,
    /// Evidence against evicted nodes.
    pub evidence: BTreeMap<NodeIndex, Evidence>,
    /// Each complaint about secret shares: the complaining node, the accused node and the reason.
    pub complaints: Vec<(NodeIndex, NodeIndex, String)>,
    pub faults: BTreeMap<NodeIndex, Fault>,
    /// Sums as the nodes received them.
    pub sums: BTreeMap<NodeIndex, Vec<u32>>,
    /// Nodes that hold a certified result.
    pub node_certified: Vec<NodeIndex>,
    /// The abort message that each node received.
    pub node_aborted: BTreeMap<NodeIndex, Abort>,
    /// For each node that requested a privacy budget charge, the hash of its masked vector.
    pub charged: BTreeMap<NodeIndex, Digest>,
    /// The nodes' final state machines.
    pub nodes: BTreeMap<NodeIndex, NodeRound>,
}

/// Runs one attempt over the whole roster.
pub fn run(
    cluster: &mut Cluster,
    view: &RoundView,
    vectors: &[Vec<u32>],
    script: Script<'_>,
) -> Outcome {
    let cohort = NodeSet::full(cluster.size());
    run_cohort(cluster, view, cohort, vectors, script)
}

/// Runs one attempt with a cohort.
pub fn run_cohort(
    cluster: &mut Cluster,
    view: &RoundView,
    cohort: NodeSet,
    vectors: &[Vec<u32>],
    script: Script<'_>,
) -> Outcome {
    let (server, out) =
        ServerRound::open(&cluster.server, &cluster.facts, view.clone(), cohort).unwrap();
    let mut simulation = RoundSimulation {
        limits: Limits::for_members(cluster.size()),
        cluster,
        server,
        view,
        vectors,
        script,
        nodes: BTreeMap::new(),
        dead: Vec::new(),
        stopped: Vec::new(),
        queue: VecDeque::new(),
        outcome: Outcome::default(),
    };
    simulation.handle_server_outputs(out);
    simulation.run();
    Outcome { nodes: simulation.nodes, ..simulation.outcome }
}

enum Event {
    ToNode(NodeIndex, ServerMessage),
    ToServer(NodeIndex, NodeMessage),
    /// The node's caller supplies the vector.
    Provide(NodeIndex),
    /// The node's caller confirms the budget charge, which allows the upload to begin.
    Release(NodeIndex),
    /// The node's caller supplies the new state hash for signing.
    Attest(NodeIndex),
}

struct RoundSimulation<'a, 'b> {
    limits: Limits,
    cluster: &'a mut Cluster,
    server: ServerRound,
    view: &'a RoundView,
    vectors: &'a [Vec<u32>],
    script: Script<'b>,
    nodes: BTreeMap<NodeIndex, NodeRound>,
    dead: Vec<NodeIndex>,
    /// Nodes that stop once their queued messages are delivered.
    stopped: Vec<NodeIndex>,
    queue: VecDeque<Event>,
    outcome: Outcome,
}

impl RoundSimulation<'_, '_> {
    fn run(&mut self) {
        // Each iteration lets one deadline expire. The limit only turns an endless loop into a test failure.
        for _ in 0..16 {
            loop {
                if let Some(event) = self.queue.pop_front() {
                    self.step(event);
                } else if let Some(node) = self.stopped.pop() {
                    self.kill(node, false);
                } else {
                    break;
                }
            }
            if self.outcome.certified.is_some() || self.outcome.aborted.is_some() {
                return;
            }
            let out = self.server.deadline();
            self.handle_server_outputs(out);
        }
        panic!("the round does not end: {:?}", self.server);
    }

    fn step(&mut self, event: Event) {
        if let Event::Provide(node) | Event::Release(node) | Event::Attest(node) = event
            && (self.dead.contains(&node) || self.is_over(node))
        {
            return;
        }
        match event {
            Event::ToNode(node, message) => self.deliver(node, message),
            Event::ToServer(node, message) => {
                let message = over_the_wire(&message, &self.limits);
                match self.server.handle(node, message) {
                    Ok(out) => self.handle_server_outputs(out),
                    Err(Fault::Stale { .. }) => {}
                    Err(fault) => panic!("the server failed: {fault}"),
                }
            }
            Event::Provide(node) => {
                let x = lanes(self.view.lane_bits, &self.vectors[usize::from(node.0)]);
                let result = self.nodes.get_mut(&node).map(|round| round.provide_vector(x));
                self.handle_node_outputs(node, result);
            }
            Event::Release(node) => {
                let result = self.nodes.get_mut(&node).map(NodeRound::release_upload);
                self.handle_node_outputs(node, result);
            }
            Event::Attest(node) => {
                let state = state_of(&self.outcome.sums[&node]);
                let result = self.nodes.get_mut(&node).map(|round| round.acknowledge_result(state));
                self.handle_node_outputs(node, result);
            }
        }
    }

    fn deliver(&mut self, node: NodeIndex, message: ServerMessage) {
        if self.dead.contains(&node) {
            return;
        }
        let message = over_the_wire(&message, &self.limits);
        if let ServerMessage::RoundStart(start) = message {
            match self.cluster.open_node(node, start, self.view) {
                Ok((round, commit)) => {
                    self.nodes.insert(node, round);
                    self.handle_node_outputs(node, Some(Ok(vec![NodeOutput::Send(commit)])));
                }
                Err(fault) => self.handle_node_outputs(node, Some(Err(fault))),
            }
            return;
        }
        if self.is_over(node) {
            return;
        }
        let Some(round) = self.nodes.get_mut(&node) else { return };
        let result = round.handle(message);
        self.handle_node_outputs(node, Some(result));
    }

    /// Returns whether a node's attempt has ended, after which its state machine is no longer called.
    fn is_over(&self, node: NodeIndex) -> bool {
        let round = self.nodes.get(&node);
        round
            .is_some_and(|round| matches!(round.phase(), NodePhase::Certified | NodePhase::Aborted))
    }

    fn handle_node_outputs(
        &mut self,
        node: NodeIndex,
        result: Option<Result<Vec<NodeOutput>, Fault>>,
    ) {
        let outputs = match result {
            None => return,
            Some(Ok(outputs)) => outputs,
            Some(Err(fault)) => {
                self.outcome.faults.entry(node).or_insert(fault);
                self.kill(node, false);
                return;
            }
        };
        for output in outputs {
            if self.dead.contains(&node) {
                return;
            }
            match output {
                NodeOutput::Send(message) => self.send_from_node(node, message),
                NodeOutput::Upload(upload) => {
                    for message in upload {
                        if self.dead.contains(&node) {
                            return;
                        }
                        self.send_from_node(node, message);
                    }
                }
                NodeOutput::Complained { against, why } => {
                    self.outcome.complaints.push((node, against, why));
                }
                NodeOutput::Stopped(fault) => {
                    self.outcome.faults.entry(node).or_insert(fault);
                    self.stopped.push(node);
                }
                NodeOutput::VectorNeeded => self.queue.push_back(Event::Provide(node)),
                NodeOutput::ChargeNeeded { payload_hash } => {
                    self.outcome.charged.insert(node, payload_hash);
                    self.queue.push_back(Event::Release(node));
                }
                NodeOutput::Opened { sum, .. } => {
                    let sum = words(&sum);
                    self.outcome.sums.insert(node, sum);
                    self.queue.push_back(Event::Attest(node));
                }
                NodeOutput::Aborted(abort) => {
                    self.outcome.node_aborted.insert(node, abort);
                }
                NodeOutput::Certified(quorum) => {
                    quorum.verify(&self.cluster.roster).unwrap();
                    self.outcome.node_certified.push(node);
                }
            }
        }
    }

    fn send_from_node(&mut self, node: NodeIndex, message: NodeMessage) {
        if self.script.dies_before.get(&node) == Some(&message.kind()) {
            self.kill(node, self.script.silently);
            return;
        }
        let messages = match &mut self.script.node {
            Some(hook) => hook(node, message),
            None => vec![message],
        };
        for message in messages {
            self.queue.push_back(Event::ToServer(node, message));
        }
    }

    fn kill(&mut self, node: NodeIndex, silently: bool) {
        self.dead.push(node);
        if !silently {
            let out = self.server.drop_node(node);
            self.handle_server_outputs(out);
        }
    }

    fn handle_server_outputs(&mut self, outputs: Vec<ServerOutput>) {
        for output in outputs {
            match output {
                ServerOutput::Send(..) | ServerOutput::SendAll(..) => {
                    for (node, message) in sends(vec![output]) {
                        let messages = match &mut self.script.server {
                            Some(hook) => hook(node, message),
                            None => vec![message],
                        };
                        for message in messages {
                            self.queue.push_back(Event::ToNode(node, message));
                        }
                    }
                }
                ServerOutput::Opened { sum, survivors, .. } => {
                    let sum = words(&sum.unpack());
                    let state = state_of(&sum);
                    self.outcome.unmasked = Some((sum, survivors));
                    let out = self.server.provide_state(state);
                    self.handle_server_outputs(out);
                }
                ServerOutput::Certified(quorum) => self.outcome.certified = Some(quorum),
                ServerOutput::Aborted(abort) => self.outcome.aborted = Some(abort),
                ServerOutput::Evicted { node, why, evidence } => {
                    self.outcome.evicted.insert(node, why);
                    self.outcome.evidence.extend(evidence.map(|evidence| (node, evidence)));
                }
            }
        }
    }
}

/// Returns a vector's elements as 32-bit words.
pub fn words(lanes: &Lanes) -> Vec<u32> {
    match lanes {
        Lanes::Narrow(words) => words.iter().map(|word| u32::from(*word)).collect(),
        Lanes::Wide(words) => words.clone(),
    }
}

/// Converts words to a vector whose lanes (elements) are `bits` bits wide.
pub fn lanes(bits: LaneBits, words: &[u32]) -> Lanes {
    if bits.is_narrow() {
        Lanes::Narrow(words.iter().map(|word| *word as u16).collect())
    } else {
        Lanes::Wide(words.to_vec())
    }
}

/// Returns the hash of the sum, which the tests use as the hash of the model state.
pub fn state_of(sum: &[u32]) -> Digest {
    let bytes: Vec<u8> = sum.iter().flat_map(|lane| lane.to_le_bytes()).collect();
    hash("test state", &[&bytes])
}

/// The sum of the named nodes' vectors.
pub fn plain_sum(vectors: &[Vec<u32>], nodes: &NodeSet) -> Vec<u32> {
    let mut sum = vec![0u32; vectors[0].len()];
    for node in nodes.iter() {
        for (sum, lane) in sum.iter_mut().zip(&vectors[usize::from(node.0)]) {
            *sum = sum.wrapping_add(*lane);
        }
    }
    sum
}
