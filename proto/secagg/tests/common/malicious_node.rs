//! Helpers that play a malicious node: it alters and re-signs its messages of one kind, and the protocol must identify
//! it as the cheater. The cluster has six nodes, of which one may be corrupt, so `quorum = shamir_t = u_min = 4`.
//! Vectors have two chunks.

use std::collections::BTreeMap;

use tributary_secagg::messages::{Kind, RoundCommit, SignedMessage as _};
use tributary_secagg::{
    AbortReason, CHUNK_LANES, Evidence, Identity, NodeIndex, NodeMessage, NodeSet, Party,
};

use super::attack::six_node_cluster;
use super::{Outcome, Script, plain_sum, run};

pub const CHEATER: NodeIndex = NodeIndex(2);
pub const VECTOR_LEN: usize = CHUNK_LANES + 4;

/// A round's outcome, and the nodes' input vectors.
pub type Round = (Outcome, Vec<Vec<u32>>);

/// Returns a set of the listed nodes, over a roster of six.
pub fn set_of_six(list: &[u16]) -> NodeSet {
    NodeSet::from_nodes(6, list.iter().copied().map(NodeIndex))
}

/// Runs a round in which the cheating node alters its messages of one kind. Each node in `dies_before` drops out just
/// before it would send a message of the kind listed for it.
pub fn cheat_with(
    dies_before: BTreeMap<NodeIndex, Kind>,
    kind: Kind,
    mut change: impl FnMut(&Identity, NodeMessage) -> Vec<NodeMessage>,
) -> Round {
    let mut cluster = six_node_cluster();
    let identity = cluster.identities[usize::from(CHEATER.0)].clone();
    let vectors = cluster.vectors(VECTOR_LEN);
    let view = cluster.view(0, 0, VECTOR_LEN as u32);
    let node = Box::new(move |node, message: NodeMessage| {
        if node == CHEATER && message.kind() == kind {
            change(&identity, message)
        } else {
            vec![message]
        }
    });
    let script = Script { dies_before, node: Some(node), ..Script::default() };
    (run(&mut cluster, &view, &vectors, script), vectors)
}

pub fn cheat(kind: Kind, change: impl FnMut(&Identity, NodeMessage) -> Vec<NodeMessage>) -> Round {
    cheat_with(BTreeMap::new(), kind, change)
}

/// Runs a round in which the cheating node alters its `RoundCommit` message and signs that message again.
pub fn with_altered_commit(change: impl Fn(&mut RoundCommit)) -> Round {
    with_altered_commit_and_dropouts(BTreeMap::new(), change)
}

pub fn with_altered_commit_and_dropouts(
    dies_before: BTreeMap<NodeIndex, Kind>,
    change: impl Fn(&mut RoundCommit),
) -> Round {
    cheat_with(dies_before, Kind::RoundCommit, |identity, message| {
        let NodeMessage::RoundCommit(mut commit) = message else { unreachable!() };
        change(&mut commit);
        vec![commit.signed_by(identity).into()]
    })
}

/// Asserts that the cheating node is evicted with a reason containing `expected_text`, and that the other five nodes
/// finish the round with the correct, certified sum. `in_the_sum` states whether the sum must include the cheating
/// node's vector, as it does after a complete upload.
#[track_caller]
pub fn assert_cheater_evicted(
    (outcome, vectors): Round,
    expected_text: &str,
    in_the_sum: bool,
) -> Outcome {
    let why = outcome
        .evicted
        .get(&CHEATER)
        .unwrap_or_else(|| panic!("the cheating node was not evicted: {outcome:?}"));
    assert!(why.contains(expected_text), "{why}");
    assert_eq!(outcome.evicted.len(), 1, "{outcome:?}");
    let mut expected = NodeSet::full(6);
    if !in_the_sum {
        expected.remove(CHEATER);
    }
    let (sum, survivors) = outcome.unmasked.as_ref().unwrap_or_else(|| panic!("{outcome:?}"));
    assert_eq!(*survivors, expected);
    assert_eq!(*sum, plain_sum(&vectors, &expected));
    assert_eq!(outcome.node_certified.len(), 5);
    assert_eq!(outcome.node_aborted[&CHEATER].reason, AbortReason::Evicted);
    outcome
}

/// Asserts that verifiable evidence against the cheating node exists, with a description containing `expected_text`.
#[track_caller]
pub fn assert_cheating_proven(outcome: &Outcome, expected_text: &str) -> Evidence {
    let evidence =
        outcome.evidence.get(&CHEATER).unwrap_or_else(|| panic!("no evidence: {outcome:?}"));
    let (who, what) = evidence.verify(&six_node_cluster().roster).unwrap();
    assert_eq!(who, Party::Node(CHEATER));
    assert!(what.contains(expected_text), "{what}");
    evidence.clone()
}
