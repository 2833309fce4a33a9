//! Interoperability tests with a Python implementation of the node.
//!
//! That implementation, in `tests/interop` at the repository root, shares no code or library with this crate. It joins
//! key epochs and rounds alongside Rust nodes. Every sum must be exact, all nodes must hold the same certificate, and
//! the Python node must reject invalid messages. Without `python3` the tests print a notice and pass, unless
//! `TRIBUTARY_REQUIRE_PYTHON=1` is set.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests may panic")]

use crate::common;
mod attacks;
mod mixed;
mod python;
mod rust_node;

use std::cell::RefCell;
use std::collections::VecDeque;

use attacks::{LIES, Lie, SETUP_LIES, VICTIM};
use common::{sends, state_of, words};
use mixed::{Hook, MixedCluster, Script};
use python::{folder, program, python};
use rust_node::Plan;
use tributary_secagg::messages::{Kind, ShareParcel, SignedMessage as _, UploadTurn};
use tributary_secagg::{
    Digest, Fault, Identity, NodeIndex, NodeMessage, NodeSet, ResultQc, ServerMessage,
    ServerOutput, ServerRound, Thresholds, hash,
};

/// The expected log of each node: one certificate per round that it completed.
struct ExpectedLogs(Vec<Vec<String>>);

impl ExpectedLogs {
    fn round(&mut self, nodes: &NodeSet, certificate: &ResultQc) {
        for node in nodes.iter() {
            self.0[usize::from(node.0)].push(format!("certified {}", certificate.digest()));
        }
    }
}

/// Returns a script in which each listed node drops out before the given kind of message.
fn dropout_script(nodes: &[(u16, Kind)]) -> Script<'static> {
    let drops_out_at = nodes.iter().map(|(node, kind)| (NodeIndex(*node), *kind)).collect();
    Script { drops_out_at, ..Script::default() }
}

const EVERY_KIND: [Kind; 8] = [
    Kind::RoundStart,
    Kind::RoundCommit,
    Kind::Ready,
    Kind::MaskedChunk,
    Kind::MaskedDone,
    Kind::SurvivorAck,
    Kind::UnmaskShares,
    Kind::ResultAck,
];

/// Two of five nodes run in Python, for two rounds at each of four lane widths (bits per vector element). One Python
/// node and one Rust node drop out of each round. Over all rounds, a Python node drops out once before every kind of
/// message.
#[test]
fn python_nodes_interoperate_with_dropouts_at_every_step() {
    let Some(python) = python() else { return };
    let widths = [32, 32, 26, 26, 16, 16, 11, 11];
    let lengths = [100, 33, 7, 1, 64, 65_540, 90, 5];
    let rounds: Vec<(u8, u32)> = widths.into_iter().zip(lengths).collect();
    let plan = Plan::new(5, &rounds);
    let thresholds = Thresholds::complete_graph(5, 0.0, 0.4, 3).unwrap();
    let mut cluster = MixedCluster::new(python, thresholds, &[1, 3], &plan);
    cluster.set_up_epoch(&Script::default());
    assert_eq!(cluster.facts.as_ref().unwrap().members, NodeSet::full(5));
    let mut expected = ExpectedLogs(vec![Vec::new(); 5]);
    for (at, kind) in EVERY_KIND.into_iter().enumerate() {
        let (python_node, rust_node) = if at % 2 == 0 { (1, 4) } else { (3, 0) };
        let mut script =
            dropout_script(&[(python_node, kind), (rust_node, EVERY_KIND[(at + 3) % 8])]);
        // Only round 5 has a vector of two chunks, so only its upload can be interrupted between chunks.
        script.interrupted_upload = (at == 5).then_some(NodeIndex(1));
        let (certificate, evicted) = cluster.run(at, &script);
        let lost = NodeSet::from_nodes(5, [python_node, rust_node].map(NodeIndex));
        assert_eq!(cluster.dropouts, lost, "round {at}");
        assert!(evicted.is_empty());
        expected.round(&NodeSet::full(5).difference(&lost), &certificate);
    }
    assert_eq!(cluster.end(), expected.0);
}

/// Twenty nodes form a sparse graph, three of them in Python. One node never responds, and another withholds its coin
/// (its randomness for the graph), which restarts the setup. Three rounds with dropouts follow.
#[test]
fn python_nodes_interoperate_in_a_restarted_sparse_epoch() {
    let Some(python) = python() else { return };
    let plan = Plan::new(20, &[(26, 50), (11, 40), (32, 3)]);
    let thresholds =
        Thresholds { n: 20, corrupt: 0, quorum: 11, shamir_t: 8, u_min: 11, degree: 12 };
    let mut cluster = MixedCluster::new(python, thresholds, &[0, 7, 13], &plan);
    cluster.set_up_epoch(&dropout_script(&[(4, Kind::EpochStart), (9, Kind::EpochReveal)]));
    let members = cluster.facts.as_ref().unwrap().members.clone();
    assert_eq!(
        members,
        NodeSet::full(20).difference(&NodeSet::from_nodes(20, [4, 9].map(NodeIndex)))
    );
    let mut expected = ExpectedLogs(vec![Vec::new(); 20]);
    let lost = [
        [(7, Kind::MaskedDone), (11, Kind::MaskedChunk)],
        [(13, Kind::UnmaskShares), (19, Kind::Ready)],
        [(0, Kind::RoundStart), (1, Kind::SurvivorAck)],
    ];
    for (at, lost) in lost.iter().enumerate() {
        let (certificate, evicted) = cluster.run(at, &dropout_script(lost));
        assert!(evicted.is_empty());
        let lost = NodeSet::from_nodes(20, lost.map(|(node, _)| NodeIndex(node)));
        expected.round(&members.difference(&lost), &certificate);
    }
    assert_eq!(cluster.end(), expected.0);
}

/// The Python node rejects invalid epoch setup messages.
#[test]
fn python_node_rejects_tampered_epoch_messages() {
    let Some(python) = python() else { return };
    let thresholds = Thresholds { n: 8, corrupt: 0, quorum: 5, shamir_t: 5, u_min: 5, degree: 6 };
    let plan = Plan::new(8, &[(32, 1)]);
    for Lie(expected_text, change) in &SETUP_LIES {
        let mut cluster = MixedCluster::new(python, thresholds, &[VICTIM.0], &plan);
        cluster
            .set_up_epoch(&Script { lie: Some((VICTIM, Box::new(change))), ..Script::default() });
        assert!(!cluster.facts.as_ref().unwrap().members.contains(VICTIM), "{expected_text}");
        let logs = cluster.end().swap_remove(usize::from(VICTIM.0));
        assert!(
            logs.len() == 1 && logs[0].contains(expected_text),
            "{logs:?}, not {expected_text}"
        );
    }
}

/// The Python node rejects invalid round messages, and the other nodes continue without it.
#[test]
fn python_node_rejects_tampered_round_messages() {
    let Some(python) = python() else { return };
    let plan = Plan::new(5, &[(26, 10); LIES.len() + 2]);
    let thresholds = Thresholds::complete_graph(5, 0.0, 0.4, 3).unwrap();
    let mut cluster = MixedCluster::new(python, thresholds, &[VICTIM.0], &plan);
    cluster.set_up_epoch(&Script::default());
    for (at, Lie(_, change)) in LIES.iter().enumerate() {
        let lie = Some((VICTIM, Box::new(change) as Hook<'_>));
        let (certificate, _) = cluster.run(at, &Script { lie, ..Script::default() });
        certificate.verify(&cluster.roster).unwrap();
        assert!(cluster.dropouts.contains(VICTIM), "round {at}");
    }
    // The Python node signs one survivor manifest and then receives a conflicting one.
    let second_manifest: Hook<'_> = Box::new(|aggregator, message| {
        let ServerMessage::SurvivorManifest(manifest) = message else { return None };
        let mut second = manifest.clone();
        second.granted_hash = Digest::ZERO;
        Some(vec![message.clone(), second.signed_by(aggregator).into()])
    });
    cluster.run(LIES.len(), &Script { lie: Some((VICTIM, second_manifest)), ..Script::default() });
    let mut logs = cluster.end().swap_remove(usize::from(VICTIM.0));
    assert_eq!(logs.pop().unwrap(), "refused two different SurvivorManifest messages");
    assert_eq!(logs.len(), LIES.len(), "{logs:?}");
    for (log_line, Lie(expected_text, _)) in logs.iter().zip(&LIES) {
        assert!(
            log_line.starts_with("refused ") && log_line.contains(expected_text),
            "{log_line}, not {expected_text}"
        );
    }
}

/// The Python node ignores duplicate chunks of the sum, as well as upload requests (turns) that arrive after the
/// survivor manifest. It obtains the same certificate as the other nodes.
#[test]
fn python_node_ignores_late_turns_and_repeated_chunks() {
    let Some(python) = python() else { return };
    let plan = Plan::new(5, &[(26, 10)]);
    let thresholds = Thresholds::complete_graph(5, 0.0, 0.4, 3).unwrap();
    let mut cluster = MixedCluster::new(python, thresholds, &[VICTIM.0], &plan);
    cluster.set_up_epoch(&Script::default());
    let sum = RefCell::new(None);
    let add_late_messages: Hook<'_> = Box::new(|_, message| {
        let turn = UploadTurn { context: message.context(), first_chunk: 0 };
        let late = match message.kind() {
            Kind::SumChunk => {
                *sum.borrow_mut() = Some(message.clone());
                return Some(vec![turn.into(), message.clone(), message.clone()]);
            }
            Kind::SurvivorManifest | Kind::SurvivorQc => turn.into(),
            Kind::RoundResult => sum.borrow().clone().unwrap(),
            _ => return None,
        };
        Some(vec![message.clone(), late])
    });
    let script = Script { substitute: Some((VICTIM, add_late_messages)), ..Script::default() };
    let (certificate, evicted) = cluster.run(0, &script);
    assert!(evicted.is_empty() && cluster.dropouts.is_empty());
    let mut expected = ExpectedLogs(vec![Vec::new(); 5]);
    expected.round(&NodeSet::full(5), &certificate);
    assert_eq!(cluster.end(), expected.0);
}

/// The evicted nodes, the survivors, and each node's log.
type DealingOutcome = (NodeSet, Option<NodeSet>, Vec<Vec<String>>);

/// Runs a round of seven nodes, two of them in Python. The Rust nodes in `dealers` apply `change` to the secret shares
/// for the victim, a Python node, and sign their altered `RoundCommit` messages.
fn run_with_bad_dealers(
    dealers: &[u16],
    change: impl Fn(&mut ShareParcel),
) -> Option<DealingOutcome> {
    let python = python()?;
    let plan = Plan::new(7, &[(16, 10)]);
    // One node may be corrupt, and at least five must survive.
    let thresholds = Thresholds::complete_graph(7, 0.1, 0.3, 4).unwrap();
    let mut cluster = MixedCluster::new(python, thresholds, &[1, VICTIM.0], &plan);
    cluster.set_up_epoch(&Script::default());
    let (view, _) = cluster.plan.0[0].clone();
    let facts = cluster.facts.clone().unwrap();
    let (mut server, out) =
        ServerRound::open(&cluster.server, &facts, view, NodeSet::full(7)).unwrap();
    let (mut evicted, mut summed_nodes) = (NodeSet::new(7), None);
    let mut queue = VecDeque::from(out);
    while let Some(output) = queue.pop_front() {
        match output {
            ServerOutput::Evicted { node, .. } => {
                evicted.insert(node);
            }
            ServerOutput::Opened { sum, survivors, .. } => {
                let sum = sum.unpack();
                queue.extend(server.provide_state(state_of(&words(&sum))));
                summed_nodes = Some(survivors);
            }
            output => {
                for (node, message) in sends(vec![output]) {
                    for answer in cluster.deliver(node, &message, &Script::default()) {
                        let answer = match answer {
                            NodeMessage::RoundCommit(mut commit) if dealers.contains(&node.0) => {
                                let entry =
                                    commit.entries.iter_mut().find(|e| e.parcel.to == VICTIM);
                                change(&mut entry.unwrap().parcel);
                                let seed = hash("test identity", &[&node.0.to_le_bytes()]);
                                commit.signed_by(&Identity::from_seed(&seed.0).unwrap()).into()
                            }
                            other => other,
                        };
                        match server.handle(node, answer) {
                            Ok(more) => queue.extend(more),
                            Err(Fault::Stale { .. }) => {}
                            Err(fault) => panic!("{fault}"),
                        }
                    }
                }
            }
        }
        if queue.is_empty() && !server.waiting_for().is_empty() {
            queue.extend(server.deadline());
        }
    }
    Some((evicted, summed_nodes, cluster.end()))
}

/// The Python node receives corrupted shares or a wrong share index. It complains, and the aggregator evicts both the
/// Python node and the dealer (the node that sent the shares).
#[test]
fn aggregator_acts_on_the_python_nodes_complaint() {
    let changes: [fn(&mut ShareParcel); 2] =
        [|parcel| parcel.sealed_shares[20] ^= 1, |parcel| parcel.slot ^= 1];
    for change in changes {
        let Some((evicted, summed_nodes, logs)) = run_with_bad_dealers(&[0], change) else {
            return;
        };
        assert_eq!(evicted, NodeSet::from_nodes(7, [NodeIndex(0), VICTIM]));
        assert_eq!(summed_nodes, Some(NodeSet::from_nodes(7, [1, 2, 4, 5, 6].map(NodeIndex))));
        // The victim complained about node 0. Abort reason 11 is `AbortReason::Evicted`.
        assert_eq!(logs[usize::from(VICTIM.0)], ["complained 0", "aborted 11"]);
        assert!(logs[1].len() == 1 && logs[1] == logs[2]);
    }
}

/// With too few usable dealers left, the Python node sends its complaint before it stops. It is in dispute with three
/// nodes although at most one node is corrupt, so it is treated as the corrupt node.
#[test]
fn python_node_sends_its_complaint_before_stopping() {
    let Some((evicted, summed_nodes, logs)) =
        run_with_bad_dealers(&[0, 2, 4], |parcel| parcel.sealed_shares[20] ^= 1)
    else {
        return;
    };
    assert_eq!(evicted, NodeSet::from_nodes(7, [VICTIM]));
    assert_eq!(summed_nodes, Some(NodeSet::full(7).difference(&NodeSet::from_nodes(7, [VICTIM]))));
    let [complained, stopped, ..] = logs[usize::from(VICTIM.0)].as_slice() else {
        panic!("{logs:?}")
    };
    assert_eq!((complained.as_str(), &stopped[..8]), ("complained 0 2 4", "stopped "));
}

/// The Python implementation recomputes the known-answer test vectors in `tests/vectors`.
#[test]
fn python_implementation_reproduces_the_test_vectors() {
    let Some(python) = python() else { return };
    let file = folder().join("../vectors/secagg-v3.json");
    let output = program(python, "check_vectors.py").arg(file).output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stdout}{stderr}");
    println!("{stdout}");
}
