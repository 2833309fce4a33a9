//! Fuzz targets for the decoders, the stored key epoch, and the state machines of the node and the aggregator.
//! `fuzz_smoke.rs` runs them with its own mutator, and the cargo-fuzz crate in the workspace's `tests/fuzz` uses them
//! too.
//!
//! Each target panics unless all of these invariants hold: a decoded value re-encodes to the same bytes, no input makes
//! a state machine panic, a faulted state machine rejects all further input, and the aggregator never unmasks a wrong
//! sum.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]
#![allow(dead_code, reason = "each program uses a different part of this module")]

pub mod fixture;

use std::borrow::Cow;
use std::collections::BTreeMap;

use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::SeedableRng as _;
use tributary_secagg::messages::SignedMessage;
use tributary_secagg::{
    Evidence, Fault, Identity, Lanes, NodeEpoch, NodeEpochHello, NodeIndex, NodeMessage,
    NodeOutput, NodePhase, NodeRound, ResultQc, ServerEpoch, ServerMessage, ServerOutput,
    ServerRound, hash,
};

use fixture::{Fixture, MAX_ATTEMPTS, fixture};

/// A fuzz target, which accepts arbitrary bytes.
pub type Target = fn(&[u8]);

/// The targets by name.
pub const TARGETS: [(&str, Target); 7] = [
    ("decode_node_message", decode_node_message),
    ("decode_server_message", decode_server_message),
    ("decode_result_qc", decode_result_qc),
    ("decode_evidence", decode_evidence),
    ("epoch_secret_bytes", epoch_secret_bytes),
    ("node_machine", node_machine),
    ("server_machine", server_machine),
];

/// Returns the seed corpus of a target.
pub fn corpus(name: &str) -> Vec<Vec<u8>> {
    let fixture = fixture();
    match name {
        "decode_node_message" => fixture.node_frames(),
        "decode_server_message" => fixture.server_frames(),
        "decode_result_qc" => vec![fixture.certificate.encode()],
        "decode_evidence" => fixture.evidence(),
        "epoch_secret_bytes" => fixture.epochs.clone(),
        _ => machine_corpus(),
    }
}

/// Returns mutation scripts: a separate script for each combination of mode, kind of mutation and position in the
/// script.
fn machine_corpus() -> Vec<Vec<u8>> {
    // Mode 0 selects a round and mode 3 epoch setup. `MutationScript::frames` documents the opcodes.
    let opcodes = [0u8, 1, 3, 4, 5, 6, 0x81, 0x86, 0x99];
    let mut programs = vec![vec![0]];
    for mode in [0, 3] {
        for opcode in opcodes {
            for place in 0..12usize {
                let mut program = vec![mode];
                program.resize(1 + place, 0);
                // For a corruption, the bytes after the opcode give its offset (40, as a `u16`) and XOR mask (1).
                program.extend([opcode, 40, 0, 1, 0xff, 0xfe, 7, 9]);
                programs.push(program);
            }
        }
    }
    programs
}

pub fn decode_node_message(bytes: &[u8]) {
    if let Ok(message) = NodeMessage::decode(bytes, &fixture().limits) {
        assert_eq!(message.encode(), bytes, "the encoding must be canonical");
        let _ = (message.kind(), message.context(), message.signed_statement());
        let _ = format!("{message:?}");
    }
}

pub fn decode_server_message(bytes: &[u8]) {
    if let Ok(message) = ServerMessage::decode(bytes, &fixture().limits) {
        assert_eq!(message.encode(), bytes, "the encoding must be canonical");
        let _ = (message.kind(), message.context(), message.signed_statement());
        let _ = format!("{message:?}");
    }
}

pub fn decode_result_qc(bytes: &[u8]) {
    let fixture = fixture();
    if let Ok(certificate) = ResultQc::decode(bytes, &fixture.limits) {
        assert_eq!(certificate.encode(), bytes, "the encoding must be canonical");
        // The digest covers everything except the signatures, so any certificate that verifies has the digest of the
        // fixture's certificate.
        let genuine = certificate.verify(&fixture.roster).is_ok();
        assert!(!genuine || certificate.digest() == fixture.certificate.digest());
    }
}

pub fn decode_evidence(bytes: &[u8]) {
    let fixture = fixture();
    if let Ok(evidence) = Evidence::decode(bytes, &fixture.limits) {
        assert_eq!(evidence.encode(), bytes, "the encoding must be canonical");
        // Every party in the fixture is honest.
        assert!(evidence.verify(&fixture.roster).is_err());
    }
}

/// A corrupted stored key epoch is either rejected or usable without a panic.
pub fn epoch_secret_bytes(bytes: &[u8]) {
    let fixture = fixture();
    let Ok(mut epoch) = NodeEpoch::from_secret_bytes(&fixture.roster, bytes) else { return };
    let reencoded = epoch.to_secret_bytes();
    let other = NodeEpoch::from_secret_bytes(&fixture.roster, &reencoded).unwrap();
    assert_eq!(*other.to_secret_bytes(), *reencoded);
    let ServerMessage::RoundStart(start) =
        ServerMessage::decode(&fixture.to_node[0], &fixture.limits).unwrap()
    else {
        panic!("expected the start")
    };
    let mut rng = ChaCha20Rng::seed_from_u64(1);
    let _ = NodeRound::open(
        &fixture.node_configs[0],
        &mut epoch,
        MAX_ATTEMPTS,
        start,
        &fixture.view,
        &mut rng,
    );
    let _ = format!("{epoch:?}");
}

/// A mutation script, read from the fuzz input. Once the input is exhausted, nothing more is mutated.
struct MutationScript<'a>(&'a [u8]);

impl MutationScript<'_> {
    fn byte(&mut self) -> u8 {
        let Some((first, rest)) = self.0.split_first() else { return 0 };
        self.0 = rest;
        *first
    }

    fn number(&mut self) -> usize {
        usize::from(u16::from_le_bytes([self.byte(), self.byte()]))
    }

    /// Returns the frames that replace frame `at`, each with a flag for re-signing it. The low three bits of the next
    /// script byte select the mutation: 1 or 2 corrupts the frame, 3 drops it, 4 duplicates it, 5 prepends another
    /// frame, and 6 appends a corrupted copy. For 1 and 2, bits 3 and 4 give the number of corrupted bytes minus one.
    /// The high bit requests re-signing.
    fn frames<'a>(&mut self, at: usize, all: &'a [Vec<u8>]) -> Vec<(Cow<'a, [u8]>, bool)> {
        let original = &all[at];
        let op = self.byte();
        let sign = op & 0x80 != 0;
        match op & 7 {
            1 | 2 => {
                let mut changed = original.clone();
                for _ in 0..=(op >> 3 & 3) {
                    let place = self.number() % changed.len();
                    changed[place] ^= self.byte().max(1);
                }
                vec![(changed.into(), sign)]
            }
            3 => Vec::new(),
            4 => vec![(original.into(), false), (original.into(), false)],
            5 => {
                let other = &all[self.number() % all.len()];
                vec![(other.into(), false), (original.into(), false)]
            }
            6 => {
                let mut changed = original.clone();
                let place = self.number() % changed.len();
                changed[place] ^= self.byte().max(1);
                vec![(original.into(), false), (changed.into(), sign)]
            }
            _ => vec![(original.into(), false)],
        }
    }
}

fn signed_by_aggregator(message: ServerMessage, key: &Identity) -> ServerMessage {
    match message {
        ServerMessage::EpochStart(message) => message.signed_by(key).into(),
        ServerMessage::RoundStart(message) => message.signed_by(key).into(),
        ServerMessage::ShareRelay(message) => message.signed_by(key).into(),
        ServerMessage::UploadGrant(message) => message.signed_by(key).into(),
        ServerMessage::SurvivorManifest(message) => message.signed_by(key).into(),
        ServerMessage::RoundResult(message) => message.signed_by(key).into(),
        ServerMessage::Abort(message) => message.signed_by(key).into(),
        other => other,
    }
}

fn signed_by_node(message: NodeMessage, key: &Identity) -> NodeMessage {
    match message {
        NodeMessage::RoundCommit(message) => message.signed_by(key).into(),
        NodeMessage::Complaint(message) => message.signed_by(key).into(),
        NodeMessage::Ready(message) => message.signed_by(key).into(),
        NodeMessage::MaskedDone(message) => message.signed_by(key).into(),
        NodeMessage::SurvivorAck(message) => message.signed_by(key).into(),
        NodeMessage::UnmaskShares(message) => message.signed_by(key).into(),
        NodeMessage::ResultAck(message) => message.signed_by(key).into(),
        NodeMessage::EpochDone(message) => message.signed_by(key).into(),
        other => other,
    }
}

/// Feeds mutated aggregator messages to a node, in a round or in epoch setup.
pub fn node_machine(bytes: &[u8]) {
    let mut changes = MutationScript(bytes);
    if changes.byte() & 3 == 3 { node_in_set_up(changes) } else { node_in_round(changes) }
}

fn node_in_round(mut changes: MutationScript<'_>) {
    let fixture = fixture();
    let mut epoch = NodeEpoch::from_secret_bytes(&fixture.roster, &fixture.epochs[0]).unwrap();
    let mut rng = Fixture::rng_of(0);
    let mut machine: Option<NodeRound> = None;
    for at in 0..fixture.to_node.len() {
        for (frame, sign) in changes.frames(at, &fixture.to_node) {
            let Ok(mut message) = ServerMessage::decode(&frame, &fixture.limits) else { continue };
            if sign {
                message = signed_by_aggregator(message, &fixture.aggregator);
            }
            let Some(round) = &mut machine else {
                let ServerMessage::RoundStart(start) = message else { continue };
                let config = &fixture.node_configs[0];
                let before = epoch.to_secret_bytes();
                match NodeRound::open(
                    config,
                    &mut epoch,
                    MAX_ATTEMPTS,
                    start,
                    &fixture.view,
                    &mut rng,
                ) {
                    Ok((round, _)) => machine = Some(round),
                    Err(_) => assert_eq!(*epoch.to_secret_bytes(), *before),
                }
                continue;
            };
            let is_finished = matches!(
                round.phase(),
                NodePhase::Certified | NodePhase::Aborted | NodePhase::Faulted
            );
            match round.handle(message) {
                Ok(outputs) => {
                    assert!(!is_finished, "a finished state machine accepted a message");
                    execute_node_outputs(fixture, round, outputs);
                }
                Err(fault) => {
                    assert!(!is_finished || matches!(fault, Fault::Misuse { .. }));
                    let _ = (fault.to_string(), fault.suspects());
                    if let Some(evidence) = round.evidence() {
                        assert!(evidence.verify(&fixture.roster).is_ok());
                    }
                }
            }
        }
    }
}

/// Performs the actions that a node's state machine requests.
fn execute_node_outputs(fixture: &Fixture, machine: &mut NodeRound, outputs: Vec<NodeOutput>) {
    for output in outputs {
        let more = match output {
            NodeOutput::VectorNeeded => {
                machine.provide_vector(Lanes::Wide(fixture.vectors[0].clone()))
            }
            NodeOutput::ChargeNeeded { .. } => machine.release_upload(),
            NodeOutput::Opened { .. } => machine.acknowledge_result(hash("state", &[])),
            NodeOutput::Upload(upload) => {
                for message in upload {
                    decode_node_message(&message.encode());
                }
                continue;
            }
            NodeOutput::Send(message) => {
                decode_node_message(&message.encode());
                continue;
            }
            _ => continue,
        };
        if let Ok(more) = more {
            execute_node_outputs(fixture, machine, more);
        }
    }
}

/// A node's epoch setup uses fresh keys and cannot be replayed, so this runs the other parties' state machines instead
/// of using recorded frames.
fn node_in_set_up(mut changes: MutationScript<'_>) {
    let fixture = fixture();
    fixture::set_up(&fixture.node_configs, &fixture.server, |node, message| {
        if node != NodeIndex(0) {
            return vec![message];
        }
        let original = [message.encode()];
        let frames = changes.frames(0, &original);
        let decode = |(frame, sign): (Cow<'_, [u8]>, bool)| {
            let message = ServerMessage::decode(&frame, &fixture.limits).ok()?;
            Some(if sign { signed_by_aggregator(message, &fixture.aggregator) } else { message })
        };
        frames.into_iter().filter_map(decode).collect()
    });
    let mut rng = ChaCha20Rng::seed_from_u64(3);
    if let Ok(ServerMessage::EpochStart(start)) =
        ServerMessage::decode(&fixture.setup_start, &fixture.limits)
    {
        let _ = NodeEpochHello::open(&fixture.node_configs[0], &start, &mut rng);
    }
}

/// Feeds mutated node messages to the aggregator, in a round or in epoch setup.
pub fn server_machine(bytes: &[u8]) {
    let mut changes = MutationScript(bytes);
    if changes.byte() & 3 == 3 { server_in_set_up(changes) } else { server_in_round(changes) }
}

fn server_in_set_up(mut changes: MutationScript<'_>) {
    let fixture = fixture();
    let (mut machine, _) = ServerEpoch::open(&fixture.server, 1, fixture.empty_set());
    let frames: Vec<Vec<u8>> =
        fixture.setup_to_server.iter().map(|(_, frame)| frame.clone()).collect();
    for (at, (from, _)) in fixture.setup_to_server.iter().enumerate() {
        for (frame, sign) in changes.frames(at, &frames) {
            let Ok(mut message) = NodeMessage::decode(&frame, &fixture.limits) else { continue };
            if sign {
                message = signed_by_node(message, &fixture.identities[usize::from(from.0)]);
            }
            let _ = machine.handle(*from, message);
        }
        if changes.byte() == 0xff {
            let _ = machine.deadline();
        }
    }
    // Expire enough deadlines for every remaining phase to end.
    for _ in 0..4 {
        let _ = machine.deadline();
    }
    assert!(machine.waiting_for().is_empty());
}

fn server_in_round(mut changes: MutationScript<'_>) {
    let fixture = fixture();
    let cohort = fixture.facts.members.clone();
    let (mut machine, _) =
        ServerRound::open(&fixture.server, &fixture.facts, fixture.view.clone(), cohort).unwrap();
    let frames: Vec<Vec<u8>> = fixture.to_server.iter().map(|(_, frame)| frame.clone()).collect();
    let mut resigning_nodes = BTreeMap::new();
    for (at, (from, _)) in fixture.to_server.iter().enumerate() {
        for (frame, sign) in changes.frames(at, &frames) {
            let Ok(mut message) = NodeMessage::decode(&frame, &fixture.limits) else { continue };
            if sign {
                message = signed_by_node(message, &fixture.identities[usize::from(from.0)]);
                resigning_nodes.insert(*from, ());
            }
            if let Ok(outputs) = machine.handle(*from, message) {
                check_server_outputs(fixture, &mut machine, outputs, resigning_nodes.is_empty());
            }
        }
        let outputs = match changes.byte() {
            0xff => machine.deadline(),
            0xfe => machine.drop_node(*from),
            0xfd => machine.resume_upload(*from),
            0xfc => machine.widen_uploads(),
            _ => continue,
        };
        check_server_outputs(fixture, &mut machine, outputs, resigning_nodes.is_empty());
    }
    // Expire enough deadlines for every remaining phase to end.
    for _ in 0..8 {
        let outputs = machine.deadline();
        check_server_outputs(fixture, &mut machine, outputs, resigning_nodes.is_empty());
    }
    assert!(machine.waiting_for().is_empty(), "the round must end once all deadlines have passed");
}

/// Asserts that the aggregator's outputs are valid. `honest` means that no node has re-signed an altered message.
fn check_server_outputs(
    fixture: &Fixture,
    machine: &mut ServerRound,
    outputs: Vec<ServerOutput>,
    honest: bool,
) {
    for output in outputs {
        match output {
            ServerOutput::Send(_, message) | ServerOutput::SendAll(_, message) => {
                decode_server_message(&message.encode());
            }
            ServerOutput::Opened { sum, survivors, .. } => {
                let Lanes::Wide(sum) = sum.unpack() else { panic!("expected 32-bit lanes") };
                let expected = |lane: usize| {
                    let lanes =
                        survivors.iter().map(|node| fixture.vectors[usize::from(node.0)][lane]);
                    lanes.fold(0u32, u32::wrapping_add)
                };
                // The sum is checked only if all nodes are honest, because a node that re-signs its altered messages
                // may send any vector.
                assert!(!honest || (0..sum.len()).all(|lane| sum[lane] == expected(lane)));
                let more = machine.provide_state(hash("state", &[]));
                check_server_outputs(fixture, machine, more, honest);
            }
            ServerOutput::Evicted { evidence, .. } => {
                if let Some(evidence) = evidence {
                    assert!(evidence.verify(&fixture.roster).is_ok());
                }
            }
            ServerOutput::Certified(certificate) => certificate.verify(&fixture.roster).unwrap(),
            ServerOutput::Aborted(_) => {}
        }
    }
}
