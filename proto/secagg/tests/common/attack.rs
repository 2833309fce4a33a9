//! Helpers that play a malicious aggregator: they alter one kind of message to one victim, re-sign it, and check which
//! party is blamed.
//!
//! The default cluster has five nodes, of which one may be corrupt, so `quorum = shamir_t = u_min = 4`. The six-node
//! cluster has the same thresholds, so that a quorum remains after two nodes in a dispute with each other are both
//! evicted.

use std::cell::RefCell;
use std::collections::BTreeMap;

use tributary_secagg::messages::{
    Kind, ShareRelay, SignedMessage as _, SurvivorManifest, SurvivorQc, UploadGrant,
};
use tributary_secagg::{
    Fault, Identity, NodeIndex, NodeMessage, NodeOutput, NodeSet, Party, RoundStart, ServerMessage,
    Upload,
};

use super::{Cluster, Outcome, Script, run};

pub const VICTIM: NodeIndex = NodeIndex(0);

pub fn cluster() -> Cluster {
    let cluster = Cluster::new(5, 0.2, 0.2, 4);
    let t = cluster.roster.thresholds;
    assert_eq!((t.corrupt, t.quorum, t.shamir_t, t.u_min), (1, 4, 4, 4));
    cluster
}

pub fn six_node_cluster() -> Cluster {
    let cluster = Cluster::new(6, 0.1, 0.34, 4);
    let t = cluster.roster.thresholds;
    assert_eq!((t.corrupt, t.quorum, t.shamir_t, t.u_min), (1, 4, 4, 4));
    cluster
}

pub fn nodes(list: &[u16]) -> NodeSet {
    NodeSet::from_nodes(5, list.iter().copied().map(NodeIndex))
}

/// Runs a round in which the aggregator alters the messages of one kind that it sends to the victim, and returns the
/// outcome.
pub fn attack(
    kind: Kind,
    change: impl FnMut(&Identity, ServerMessage) -> Vec<ServerMessage>,
) -> Outcome {
    attack_with(BTreeMap::new(), kind, change)
}

/// Like `attack`, but each node in `dies_before` drops out instead of sending the given kind of message.
pub fn attack_with(
    dies_before: BTreeMap<NodeIndex, Kind>,
    kind: Kind,
    change: impl FnMut(&Identity, ServerMessage) -> Vec<ServerMessage>,
) -> Outcome {
    attack_in(&mut cluster(), dies_before, kind, change)
}

pub fn attack_in(
    cluster: &mut Cluster,
    dies_before: BTreeMap<NodeIndex, Kind>,
    kind: Kind,
    mut change: impl FnMut(&Identity, ServerMessage) -> Vec<ServerMessage>,
) -> Outcome {
    let aggregator = cluster.aggregator.clone();
    let vectors = cluster.vectors(6);
    // This is attempt 1 of round 3, with vectors of six elements.
    let view = cluster.view(3, 1, 6);
    let server = Box::new(move |node, message: ServerMessage| {
        if node == VICTIM && message.kind() == kind {
            change(&aggregator, message)
        } else {
            vec![message]
        }
    });
    let script = Script { dies_before, server: Some(server), ..Script::default() };
    run(cluster, &view, &vectors, script)
}

/// Asserts that the victim blames the aggregator with a message containing `expected_text`, and that it ends without a
/// certified result.
#[track_caller]
pub fn assert_refused(outcome: &Outcome, expected_text: &str) {
    let fault = outcome.faults.get(&VICTIM).unwrap_or_else(|| panic!("accepted: {outcome:?}"));
    assert_eq!(fault.blamed(), Some(Party::Aggregator), "{fault}");
    assert!(fault.to_string().contains(expected_text), "{fault}");
    assert!(!outcome.node_certified.contains(&VICTIM));
}

/// Asserts that a call failed and blamed `who` with a message containing `expected_text`.
#[track_caller]
pub fn assert_blames<T>(result: Result<T, Fault>, who: Party, expected_text: &str) {
    let fault = result.err().unwrap_or_else(|| panic!("accepted; expected: {expected_text}"));
    assert_eq!(fault.blamed(), Some(who), "{fault}");
    assert!(fault.to_string().contains(expected_text), "{fault}");
}

/// Asserts that a call failed with a dispute between `node` and the aggregator.
#[track_caller]
pub fn assert_disputes<T>(result: Result<T, Fault>, node: u16, expected_text: &str) {
    let fault = result.err().unwrap_or_else(|| panic!("accepted; expected: {expected_text}"));
    assert!(matches!(fault, Fault::Disputed { .. }), "{fault}");
    assert_eq!(fault.suspects(), [Party::Node(NodeIndex(node)), Party::Aggregator], "{fault}");
    assert!(fault.to_string().contains(expected_text), "{fault}");
}

/// Asserts that the victim stops, unable to determine whether `node` or the aggregator is at fault.
#[track_caller]
pub fn assert_disputed(outcome: &Outcome, node: u16, expected_text: &str) {
    let fault = outcome.faults.get(&VICTIM).unwrap_or_else(|| panic!("accepted: {outcome:?}"));
    assert_disputes::<()>(Err(fault.clone()), node, expected_text);
    assert!(!outcome.node_certified.contains(&VICTIM));
}

/// Runs a round in which the survivor manifest for the victim is altered and signed again.
pub fn with_manifest(change: impl Fn(&mut SurvivorManifest)) -> Outcome {
    attack(Kind::SurvivorManifest, |aggregator, message| {
        let ServerMessage::SurvivorManifest(mut manifest) = message else { unreachable!() };
        change(&mut manifest);
        vec![manifest.signed_by(aggregator).into()]
    })
}

pub fn restrict_survivors(manifest: &mut SurvivorManifest, survivors: NodeSet) {
    let survivor_roots = manifest.survivors.iter().zip(&manifest.roots);
    manifest.roots = survivor_roots
        .filter(|(node, _)| survivors.contains(*node))
        .map(|(_, root)| *root)
        .collect();
    manifest.survivors = survivors;
}

/// Runs a round in which the `RoundStart` for the victim is altered and signed again.
pub fn with_start(change: impl Fn(&mut RoundStart)) -> Outcome {
    attack(Kind::RoundStart, |aggregator, message| {
        let ServerMessage::RoundStart(mut start) = message else { unreachable!() };
        change(&mut start);
        vec![start.signed_by(aggregator).into()]
    })
}

/// Alters the secret shares that are relayed to the victim, and signs the relay again.
pub fn with_relay(change: impl Fn(&mut ShareRelay)) -> Outcome {
    with_relay_in(&mut cluster(), change)
}

pub fn with_relay_in(cluster: &mut Cluster, change: impl Fn(&mut ShareRelay)) -> Outcome {
    attack_in(cluster, BTreeMap::new(), Kind::ShareRelay, |aggregator, message| {
        let ServerMessage::ShareRelay(mut relay) = message else { unreachable!() };
        change(&mut relay);
        vec![relay.signed_by(aggregator).into()]
    })
}

/// Runs a round in which the victim's upload grant lists the nodes in `granted`.
pub fn with_grant(granted: &[u16]) -> Outcome {
    attack(Kind::UploadGrant, |aggregator, message| {
        let ServerMessage::UploadGrant(grant) = message else { unreachable!() };
        vec![UploadGrant { granted: nodes(granted), ..grant }.signed_by(aggregator).into()]
    })
}

/// Runs a round in which the `SurvivorQc` (a quorum's signatures on the survivor manifest) for the victim is altered.
pub fn with_quorum(change: impl Fn(&mut SurvivorQc)) -> Outcome {
    attack(Kind::SurvivorQc, |_, message| {
        let ServerMessage::SurvivorQc(mut quorum) = message else { unreachable!() };
        change(&mut quorum);
        vec![quorum.into()]
    })
}

/// Runs a round until the aggregator would send a message of `kind`. Returns the outcome, which holds the nodes' state
/// machines, and the message withheld from the victim.
pub fn run_until(cluster: &mut Cluster, kind: Kind) -> (Outcome, ServerMessage) {
    let withheld = RefCell::new(None);
    let hook = |node: NodeIndex, message: ServerMessage| {
        // A node whose grant is withheld gets no upload turn either.
        let is_withheld_turn = kind == Kind::UploadGrant && message.kind() == Kind::UploadTurn;
        if is_withheld_turn || message.kind() == Kind::Abort {
            return Vec::new();
        }
        if message.kind() != kind {
            return vec![message];
        }
        if node == VICTIM {
            *withheld.borrow_mut() = Some(message);
        }
        Vec::new()
    };
    let vectors = cluster.vectors(3);
    let view = cluster.view(0, 0, 3);
    let script = Script { server: Some(Box::new(hook)), ..Script::default() };
    let outcome = run(cluster, &view, &vectors, script);
    assert!(outcome.faults.is_empty(), "{outcome:?}");
    (outcome, withheld.into_inner().unwrap())
}

/// Asserts that `outputs` is exactly one `Send`, and returns its message.
pub fn only_send(outputs: Vec<NodeOutput>) -> NodeMessage {
    let [NodeOutput::Send(message)] = <[NodeOutput; 1]>::try_from(outputs).unwrap() else {
        panic!("expected one message")
    };
    message
}

/// Asserts that `outputs` is exactly one `Upload`, and returns it.
pub fn only_upload(outputs: Vec<NodeOutput>) -> Upload {
    let [NodeOutput::Upload(upload)] = <[NodeOutput; 1]>::try_from(outputs).unwrap() else {
        panic!("expected an upload")
    };
    upload
}

/// A recording of all messages of a round, as they were sent.
#[derive(Default)]
pub struct Tap {
    /// The aggregator's messages, each with its recipient.
    pub server: RefCell<Vec<(NodeIndex, ServerMessage)>>,
    /// The nodes' messages, each with its sender.
    pub node: RefCell<Vec<(NodeIndex, NodeMessage)>>,
}

impl Tap {
    /// Returns a script that records all messages without changing them.
    pub fn script(&self) -> Script<'_> {
        self.script_with_hooks(|_, message| vec![message], |_, message| vec![message])
    }

    /// Returns a script that applies these hooks and records their output.
    pub fn script_with_hooks<'a>(
        &'a self,
        mut server: impl FnMut(NodeIndex, ServerMessage) -> Vec<ServerMessage> + 'a,
        mut node: impl FnMut(NodeIndex, NodeMessage) -> Vec<NodeMessage> + 'a,
    ) -> Script<'a> {
        Script {
            server: Some(Box::new(move |to, message| {
                let sent = server(to, message);
                self.server.borrow_mut().extend(sent.iter().map(|sent| (to, sent.clone())));
                sent
            })),
            node: Some(Box::new(move |from, message| {
                let sent = node(from, message);
                self.node.borrow_mut().extend(sent.iter().map(|sent| (from, sent.clone())));
                sent
            })),
            ..Script::default()
        }
    }

    /// Returns the encoded bytes of the first message of the given kind that the aggregator sent to the node.
    pub fn frame_to_node(&self, node: u16, kind: Kind) -> Vec<u8> {
        self.sent_to(node, kind).encode()
    }

    /// Returns the first message of the given kind that the aggregator sent to the node.
    pub fn sent_to(&self, node: u16, kind: Kind) -> ServerMessage {
        let recorded = self.server.borrow();
        let found = recorded.iter().find(|(to, message)| to.0 == node && message.kind() == kind);
        found.unwrap_or_else(|| panic!("no {kind} to node {node}")).1.clone()
    }

    /// Returns the encoded bytes of the first message of the given kind that the node sent.
    pub fn frame_from_node(&self, node: u16, kind: Kind) -> Vec<u8> {
        self.sent_by(node, kind).encode()
    }

    /// Returns the first message of the given kind that the node sent.
    pub fn sent_by(&self, node: u16, kind: Kind) -> NodeMessage {
        let recorded = self.node.borrow();
        let found =
            recorded.iter().find(|(from, message)| from.0 == node && message.kind() == kind);
        found.unwrap_or_else(|| panic!("no {kind} of node {node}")).1.clone()
    }
}
