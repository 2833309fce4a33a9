//! A small federation with an agreed key epoch, and the frames of one honest round. The frames provide the fuzzing
//! corpus, and the federation provides the initial state of the fuzzed state machines. Both are built once per process.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests may panic")]

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroUsize;
use std::sync::{Arc, LazyLock};

use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::{RngCore as _, SeedableRng as _};
use tributary_secagg::messages::{Abort, Complaint, EpochReveal, SignedMessage as _};
use tributary_secagg::{
    AbortReason, Digest, EpochFacts, Evidence, Identity, LaneBits, Lanes, Limits, NodeConfig,
    NodeEpoch, NodeEpochHello, NodeEpochKem, NodeEpochPeers, NodeIndex, NodeMessage, NodeOutput,
    NodeRound, NodeSet, ResultQc, Roster, RoundView, ServerConfig, ServerEpoch, ServerMessage,
    ServerOutput, ServerRound, Thresholds, hash,
};

/// Maximum number of attempts per round.
pub const MAX_ATTEMPTS: u16 = 4;

/// Number of nodes, of which one may drop out.
const NODES: u16 = 4;

pub struct Fixture {
    pub roster: Arc<Roster>,
    pub limits: Limits,
    pub identities: Vec<Arc<Identity>>,
    pub aggregator: Arc<Identity>,
    pub node_configs: Vec<NodeConfig>,
    pub server: ServerConfig,
    pub facts: EpochFacts,
    /// Each node's serialised key epoch, from before the round.
    pub epochs: Vec<Vec<u8>>,
    pub view: RoundView,
    /// Each node's unmasked input vector.
    pub vectors: Vec<Vec<u32>>,
    /// The frames that the aggregator sent to node 0 during the round.
    pub to_node: Vec<Vec<u8>>,
    /// The frames that the nodes sent during the round, each with its sender.
    pub to_server: Vec<(NodeIndex, Vec<u8>)>,
    /// The `EpochStart` frame.
    pub setup_start: Vec<u8>,
    /// The frames that the nodes sent during epoch setup, each with its sender.
    pub setup_to_server: Vec<(NodeIndex, Vec<u8>)>,
    /// The frames that the aggregator sent during epoch setup.
    pub setup_from_server: Vec<Vec<u8>>,
    pub certificate: ResultQc,
}

static FIXTURE: LazyLock<Fixture> = LazyLock::new(Fixture::new);

pub fn fixture() -> &'static Fixture {
    &FIXTURE
}

enum EpochSetupState {
    Hello(NodeEpochHello),
    Peers(NodeEpochPeers),
    Kem(NodeEpochKem),
    Done(Box<NodeEpoch>),
}

/// The result of an epoch setup.
pub struct SetUp {
    pub facts: Option<EpochFacts>,
    epochs: BTreeMap<NodeIndex, NodeEpoch>,
    to_server: Vec<(NodeIndex, Vec<u8>)>,
    from_server: Vec<Vec<u8>>,
}

/// Runs epoch setup with real state machines. `tamper` returns the messages that a node receives in place of each
/// aggregator message.
pub fn set_up(
    node_configs: &[NodeConfig],
    server: &ServerConfig,
    mut tamper: impl FnMut(NodeIndex, ServerMessage) -> Vec<ServerMessage>,
) -> SetUp {
    let mut rng = ChaCha20Rng::seed_from_u64(11);
    let (mut machine, out) = ServerEpoch::open(server, 1, NodeSet::new(NODES));
    let mut states: BTreeMap<NodeIndex, EpochSetupState> = BTreeMap::new();
    let (mut to_server, mut from_server) = (Vec::new(), Vec::new());
    let mut queue: VecDeque<(NodeIndex, ServerMessage)> = sends(out).into();
    // Epoch setup has at most four stages: hellos, reveals, KEM ciphertexts and confirmations. Each iteration delivers
    // the queued messages and then expires the current stage's deadline.
    for _ in 0..4 {
        while let Some((node, message)) = queue.pop_front() {
            from_server.push(message.encode());
            for message in tamper(node, message) {
                let config = &node_configs[usize::from(node.0)];
                let Some(answer) = step(config, &mut states, node, message, &mut rng) else {
                    continue;
                };
                to_server.push((node, answer.encode()));
                if let Ok(out) = machine.handle(node, answer) {
                    queue.extend(sends(out));
                }
            }
        }
        queue.extend(sends(machine.deadline()));
    }
    let done = |(node, state)| match state {
        EpochSetupState::Done(epoch) => Some((node, *epoch)),
        _ => None,
    };
    let epochs = states.into_iter().filter_map(done).collect();
    SetUp { facts: machine.facts().cloned(), epochs, to_server, from_server }
}

fn step(
    config: &NodeConfig,
    states: &mut BTreeMap<NodeIndex, EpochSetupState>,
    node: NodeIndex,
    message: ServerMessage,
    rng: &mut ChaCha20Rng,
) -> Option<NodeMessage> {
    let (state, answer) = match (states.remove(&node), message) {
        (_, ServerMessage::EpochStart(start)) => {
            let (state, hello) = NodeEpochHello::open(config, &start, rng).ok()?;
            (EpochSetupState::Hello(state), Some(hello))
        }
        (Some(EpochSetupState::Hello(state)), ServerMessage::EpochHellos(message)) => {
            let (state, reveal) = state.on_hellos(&message).ok()?;
            (EpochSetupState::Peers(state), reveal)
        }
        (Some(EpochSetupState::Peers(state)), ServerMessage::EpochPeers(message)) => {
            let (state, kem) = state.on_peers(message).ok()?;
            (EpochSetupState::Kem(state), Some(kem))
        }
        (Some(EpochSetupState::Kem(state)), ServerMessage::EpochKems(message)) => {
            let (epoch, done) = state.on_kems(&message).ok()?;
            (EpochSetupState::Done(Box::new(epoch)), Some(done))
        }
        (state, _) => (state?, None),
    };
    states.insert(node, state);
    answer
}

fn sends(outputs: Vec<ServerOutput>) -> Vec<(NodeIndex, ServerMessage)> {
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

impl Fixture {
    /// Returns a node's deterministic RNG, so that the recorded frames match a newly started state machine.
    pub fn rng_of(node: u16) -> ChaCha20Rng {
        ChaCha20Rng::seed_from_u64(100 + u64::from(node))
    }

    fn new() -> Self {
        // No node is corrupt, a quarter of the nodes may drop out, and a sum needs at least three survivors.
        let thresholds = Thresholds::complete_graph(NODES, 0.0, 0.25, 3).unwrap();
        let identity = |number: u16| {
            let seed = hash("fuzz identity", &[&number.to_le_bytes()]).0;
            Arc::new(Identity::from_seed(&seed).unwrap())
        };
        let identities: Vec<_> = (0..NODES).map(identity).collect();
        let aggregator = identity(u16::MAX);
        let keys = identities.iter().map(|identity| identity.verifying_key()).collect();
        let job = hash("fuzz job", &[]);
        let roster = Roster::new(job, keys, aggregator.verifying_key(), thresholds).unwrap();
        let roster = Arc::new(roster);
        let node_configs: Vec<_> = (0..NODES)
            .map(NodeIndex)
            .zip(&identities)
            .map(|(node, identity)| {
                NodeConfig::new(roster.clone(), node, identity.clone()).unwrap()
            })
            .collect();
        let server = ServerConfig::new(roster.clone(), aggregator.clone())
            .unwrap()
            .with_uploads(NonZeroUsize::new(2).unwrap());
        let setup = set_up(&node_configs, &server, |_, message| vec![message]);
        let view = RoundView {
            round: 0,
            attempt: 0,
            operation: 1,
            vector_len: 7,
            lane_bits: LaneBits::FULL,
            state_hash: hash("state before", &[]),
            params_hash: hash("parameters", &[]),
            previous: Digest::ZERO,
        };
        let mut rng = ChaCha20Rng::seed_from_u64(5);
        let vectors = (0..NODES).map(|_| (0..7).map(|_| rng.next_u32()).collect()).collect();
        let facts = setup.facts.unwrap();
        let epochs: Vec<Vec<u8>> =
            setup.epochs.values().map(|epoch| epoch.to_secret_bytes().to_vec()).collect();
        let mut fixture = Self {
            limits: Limits::for_members(NODES),
            setup_start: setup.from_server[0].clone(),
            setup_to_server: setup.to_server,
            setup_from_server: setup.from_server,
            to_node: Vec::new(),
            to_server: Vec::new(),
            certificate: ResultQc {
                context: Digest::ZERO,
                manifest_hash: Digest::ZERO,
                sum_root: Digest::ZERO,
                state_hash: Digest::ZERO,
                survivors: NodeSet::new(NODES),
                signatures: Vec::new(),
            },
            roster,
            identities,
            aggregator,
            node_configs,
            server,
            facts,
            epochs,
            view,
            vectors,
        };
        fixture.record();
        fixture
    }

    /// Runs the round and keeps its frames.
    fn record(&mut self) {
        let cohort = self.facts.members.clone();
        let (mut server, out) =
            ServerRound::open(&self.server, &self.facts, self.view.clone(), cohort).unwrap();
        let mut machines: BTreeMap<NodeIndex, NodeRound> = BTreeMap::new();
        let mut queue: VecDeque<(NodeIndex, ServerMessage)> = sends(out).into();
        while let Some((node, message)) = queue.pop_front() {
            if node == NodeIndex(0) {
                self.to_node.push(message.encode());
            }
            let mut answers = Vec::new();
            if let ServerMessage::RoundStart(start) = message {
                let position = usize::from(node.0);
                let (bytes, mut rng) = (&self.epochs[position], Self::rng_of(node.0));
                let mut epoch = NodeEpoch::from_secret_bytes(&self.roster, bytes).unwrap();
                let (config, view) = (&self.node_configs[position], &self.view);
                let (machine, commit) =
                    NodeRound::open(config, &mut epoch, MAX_ATTEMPTS, start, view, &mut rng)
                        .unwrap();
                machines.insert(node, machine);
                answers.push(commit);
            } else {
                let machine = machines.get_mut(&node).unwrap();
                let outputs = machine.handle(message).unwrap();
                self.execute_outputs(node, machine, outputs, &mut answers);
            }
            for answer in answers {
                self.to_server.push((node, answer.encode()));
                let mut outputs = server.handle(node, answer).unwrap();
                outputs.extend(server.provide_state(hash("state", &[])));
                for output in &outputs {
                    if let ServerOutput::Certified(certificate) = output {
                        self.certificate = certificate.clone();
                    }
                }
                queue.extend(sends(outputs));
            }
        }
        assert!(self.certificate.verify(&self.roster).is_ok());
    }

    fn execute_outputs(
        &self,
        node: NodeIndex,
        machine: &mut NodeRound,
        outputs: Vec<NodeOutput>,
        answers: &mut Vec<NodeMessage>,
    ) {
        for output in outputs {
            let more = match output {
                NodeOutput::Send(message) => {
                    answers.push(message);
                    continue;
                }
                NodeOutput::Upload(upload) => {
                    answers.extend(upload);
                    continue;
                }
                NodeOutput::VectorNeeded => {
                    let x = self.vectors[usize::from(node.0)].clone();
                    machine.provide_vector(Lanes::Wide(x))
                }
                NodeOutput::ChargeNeeded { .. } => machine.release_upload(),
                NodeOutput::Opened { .. } => machine.acknowledge_result(hash("state", &[])),
                _ => continue,
            };
            self.execute_outputs(node, machine, more.unwrap(), answers);
        }
    }

    /// Returns the empty node set.
    pub fn empty_set(&self) -> NodeSet {
        NodeSet::new(NODES)
    }

    /// Returns valid frames of every node message kind.
    pub fn node_frames(&self) -> Vec<Vec<u8>> {
        let context = hash("ctx", &[]);
        let against = NodeSet::from_nodes(NODES, [NodeIndex(2)]);
        let complaint = Complaint { context, against, signature: [0; 64] };
        let reveal = EpochReveal { context, roll: hash("roll", &[]), coin: [7; 32] };
        let others: [NodeMessage; 2] =
            [complaint.signed_by(&self.identities[1]).into(), reveal.into()];
        let recorded = self.setup_to_server.iter().chain(&self.to_server);
        let mut frames: Vec<Vec<u8>> = recorded.map(|(_, frame)| frame.clone()).collect();
        frames.extend(others.iter().map(NodeMessage::encode));
        frames
    }

    /// Returns valid frames of every aggregator message kind.
    pub fn server_frames(&self) -> Vec<Vec<u8>> {
        let blamed = NodeSet::from_nodes(NODES, [NodeIndex(3)]);
        let (context, reason) = (hash("ctx", &[]), AbortReason::TooFewUploads);
        let abort = Abort { context, reason, have: 2, need: 3, blamed, signature: [0; 64] };
        let abort = ServerMessage::from(abort.signed_by(&self.aggregator)).encode();
        self.setup_from_server.iter().chain(&self.to_node).cloned().chain([abort]).collect()
    }

    /// Returns encoded `Evidence` of every kind, built from honest frames, so that none of it is valid proof of
    /// misbehaviour. Byte 2 of a frame is its type: 0x03 is `RoundCommit`, 0x04 `Ready`, 0x08 `UnmaskShares` and 0x44
    /// `ShareRelay`.
    pub fn evidence(&self) -> Vec<Vec<u8>> {
        let frame_of_kind = |kind: u8| {
            let mut frames = self.to_server.iter().map(|(_, frame)| frame);
            frames.find(|frame| frame[2] == kind).unwrap().clone()
        };
        let (commit, shares) = (frame_of_kind(0x03), frame_of_kind(0x08));
        let relay = self.to_node.iter().find(|frame| frame[2] == 0x44).unwrap().clone();
        [
            Evidence::Equivocation { first: commit.clone(), second: frame_of_kind(0x04) },
            Evidence::BadShare {
                ready: frame_of_kind(0x04),
                relay: relay.clone(),
                shares: shares.clone(),
            },
            Evidence::BadOwnShare { commit: commit.clone(), shares: shares.clone() },
            Evidence::BadDealing { commit: commit.clone(), shares: vec![shares] },
            Evidence::AlteredRelay { commit, relay },
        ]
        .iter()
        .map(Evidence::encode)
        .collect()
    }
}
