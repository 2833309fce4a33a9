//! Malicious dealers and false complaints. A provable violation yields evidence, an unprovable dispute evicts both
//! nodes, and a node that cheats many peers is evicted alone.
//!
//! A *dealer* sends each *holder* a *parcel* with encrypted Shamir shares of the dealer's seeds, the shares' *slot*
//! (x-coordinate), and the *edge tag*, a hash of the pair's mask secret. The cheating node, `CHEATER`, is node 2, so
//! with six nodes its `commit.entries` are for the nodes 0, 1, 3, 4 and 5, in that order. The last argument of
//! `assert_cheater_evicted` is whether the cheating node's vector is still in the sum.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

use crate::common;

use std::collections::BTreeMap;

use common::attack::{assert_disputes, six_node_cluster};
use common::malicious_node::{
    CHEATER, Round, assert_cheater_evicted, assert_cheating_proven, cheat, cheat_with, set_of_six,
    with_altered_commit, with_altered_commit_and_dropouts,
};
use common::{Cluster, Outcome, Script, plain_sum, run};
use tributary_secagg::messages::{Complaint, Kind, RoundCommit, SignedMessage as _};
use tributary_secagg::{
    AbortReason, Digest, Evidence, Identity, NodeIndex, NodeMessage, NodePhase, NodeSet, hash,
};

#[test]
fn malformed_or_unsigned_commit_evicts_its_sender() {
    let wrong_recipients = "its list of share recipients differs from its peers in the cohort";
    assert_cheater_evicted(
        with_altered_commit(|commit| commit.entries.truncate(4)),
        wrong_recipients,
        false,
    );
    assert_cheater_evicted(
        with_altered_commit(|commit| commit.entries.swap(0, 1)),
        wrong_recipients,
        false,
    );
    assert_cheater_evicted(
        with_altered_commit(|commit| commit.entries[1] = commit.entries[0].clone()),
        wrong_recipients,
        false,
    );
    assert_cheater_evicted(
        with_altered_commit(|commit| commit.quorum_signature[0] ^= 1),
        "signed another context",
        false,
    );
    assert_cheater_evicted(
        with_altered_commit(|commit| commit.own_share_hashes = None),
        "kept none in a complete graph",
        false,
    );
    let in_anothers_name =
        with_altered_commit(|commit| commit.entries[0].parcel.from = NodeIndex(1));
    assert_cheater_evicted(in_anothers_name, "dealt shares in another node's name", false);
    let unsigned = cheat(Kind::RoundCommit, |_, message| {
        let NodeMessage::RoundCommit(mut commit) = message else { unreachable!() };
        commit.signature[5] ^= 1;
        vec![commit.into()]
    });
    assert_cheater_evicted(
        unsigned,
        "sent a message of type RoundCommit with a bad signature",
        false,
    );
}

#[test]
fn conflicting_commits_yield_equivocation_evidence() {
    let conflicting = cheat(Kind::RoundCommit, |identity, message| {
        let NodeMessage::RoundCommit(mut other) = message.clone() else { unreachable!() };
        other.self_commitment = hash("another seed", &[]);
        vec![message, other.signed_by(identity).into()]
    });
    let outcome = assert_cheater_evicted(conflicting, "sent two different RoundCommit", false);
    let evidence = assert_cheating_proven(&outcome, "signed two different RoundCommit messages");
    assert!(matches!(evidence, Evidence::Equivocation { .. }));
}

#[test]
fn wrong_edge_tags_evict_the_liar_or_both_peers() {
    let towards_all = with_altered_commit(|commit| {
        for entry in &mut commit.entries {
            entry.parcel.edge_tag[0] ^= 1;
        }
    });
    assert_cheater_evicted(
        towards_all,
        "its edge tags contradict those of node 0, 1, 3, 4, 5",
        false,
    );
    // A single wrong tag cannot be attributed to either node of the pair, so both nodes are blamed and excluded.
    let (outcome, vectors) =
        with_altered_commit(|commit| commit.entries[4].parcel.edge_tag[0] ^= 1);
    let separated: Vec<_> =
        outcome.evicted.iter().map(|(node, why)| (node.0, why.as_str())).collect();
    let expected_text =
        ["its edge tags contradict those of node 5", "its edge tags contradict those of node 2"];
    assert_eq!(separated, [(2, expected_text[0]), (5, expected_text[1])]);
    let rest = set_of_six(&[0, 1, 3, 4]);
    assert_eq!(outcome.unmasked.unwrap(), (plain_sum(&vectors, &rest), rest));
    assert!(outcome.evidence.is_empty());
}

/// Asserts that the cheating node and node 1 are evicted as a disputing pair, and that all other nodes continue.
#[track_caller]
fn assert_pair_evicted((outcome, vectors): Round) -> Outcome {
    let expected_text =
        |node| format!("shares between it and node {node} were refused by their recipient");
    let expected = BTreeMap::from([(NodeIndex(1), expected_text(2)), (CHEATER, expected_text(1))]);
    assert_eq!(outcome.evicted, expected);
    assert!(outcome.evidence.is_empty(), "a dispute yields no evidence");
    let rest = set_of_six(&[0, 3, 4, 5]);
    assert_eq!(outcome.unmasked.clone().unwrap(), (plain_sum(&vectors, &rest), rest));
    assert_eq!(outcome.node_certified.len(), 4);
    for node in [NodeIndex(1), CHEATER] {
        assert!(!outcome.charged.contains_key(&node), "eviction precedes the budget charge");
        assert_eq!(outcome.node_aborted[&node].reason, AbortReason::Evicted);
    }
    outcome
}

/// A holder detects a bad parcel when the aggregator relays it, before any upload, and complains.
#[test]
fn bad_shares_for_one_holder_evict_dealer_and_holder() {
    type Cheat = (fn(&mut RoundCommit), &'static str);
    let cheats: [Cheat; 6] = [
        (|commit| commit.entries[1].parcel.slot += 1, "share index differs"),
        (|commit| commit.entries[1].parcel.slot = 0, "share index differs"),
        (|commit| commit.entries[1].parcel.sealed_shares[19] ^= 1, "do not decrypt"),
        (
            |commit| {
                let other = commit.entries[0].parcel.sealed_shares;
                commit.entries[1].parcel.sealed_shares = other;
            },
            "do not decrypt",
        ),
        (
            |commit| commit.entries[1].parcel.self_share_hash = Digest::ZERO,
            "their published hashes",
        ),
        (|commit| commit.entries[1].parcel.escrow_share_hash = Digest::ZERO, "hashes"),
    ];
    for (change, expected_text) in cheats {
        let outcome = assert_pair_evicted(with_altered_commit(change));
        let [(complainant, dealer, why)] = outcome.complaints.as_slice() else {
            panic!("{outcome:?}")
        };
        assert_eq!((*complainant, *dealer), (NodeIndex(1), CHEATER));
        assert!(why.contains(expected_text), "{why}");
    }
}

/// A dealer that cheats more holders than the tolerated number of corrupt nodes is evicted alone.
#[test]
fn bad_shares_for_many_holders_evict_only_the_dealer() {
    let many = with_altered_commit(|commit| {
        for entry in &mut commit.entries[..3] {
            entry.parcel.sealed_shares[50] ^= 1;
        }
    });
    let expected_text = "shares between it and node 0, 1, 3 were refused";
    let outcome = assert_cheater_evicted(many, expected_text, false);
    let complaints: Vec<_> = outcome
        .complaints
        .iter()
        .map(|(complainant, dealer, _)| (complainant.0, dealer.0))
        .collect();
    assert_eq!(complaints, [(0, 2), (1, 2), (3, 2)]);
}

/// Shares with swapped slots would reconstruct a different seed. Both holders detect the swap.
#[test]
fn swapped_slots_are_complained_about_by_both_holders() {
    let swapped = with_altered_commit(|commit| {
        let slot = commit.entries[0].parcel.slot;
        commit.entries[0].parcel.slot = commit.entries[1].parcel.slot;
        commit.entries[1].parcel.slot = slot;
    });
    let outcome =
        assert_cheater_evicted(swapped, "shares between it and node 0, 1 were refused", false);
    for (expected_holder, (complainant, dealer, why)) in (0u16..).zip(&outcome.complaints) {
        assert_eq!((*complainant, *dealer), (NodeIndex(expected_holder), CHEATER));
        assert!(
            why.contains("share index differs from the one that the graph assigns to this node"),
            "{why}"
        );
    }
    assert_eq!(outcome.complaints.len(), 2);
}

/// A dealer cheats all holders after node 4 has dropped out. The attempt aborts, but the dealer is still identified so
/// that the next attempt can exclude it.
#[test]
fn dealer_that_cheats_many_holders_is_identified_even_if_the_attempt_aborts() {
    let mut cluster = common::attack::cluster();
    let identity = cluster.identities[2].clone();
    let vectors = cluster.vectors(3);
    let view = cluster.view(0, 0, 3);
    let node = |node, message: NodeMessage| match message {
        NodeMessage::RoundCommit(mut commit) if node == CHEATER => {
            for entry in &mut commit.entries {
                entry.parcel.sealed_shares[33] ^= 1;
            }
            vec![commit.signed_by(&identity).into()]
        }
        other => vec![other],
    };
    let dies_before = BTreeMap::from([(NodeIndex(4), Kind::RoundCommit)]);
    let script = Script { dies_before, node: Some(Box::new(node)), ..Script::default() };
    let outcome = run(&mut cluster, &view, &vectors, script);
    let abort = outcome.aborted.as_ref().unwrap();
    assert_eq!(abort.reason, AbortReason::TooFewReady);
    let expected_text =
        "shares between it and node 0, 1, 3 were refused by their recipient".to_owned();
    assert_eq!(outcome.evicted, BTreeMap::from([(CHEATER, expected_text)]));
    // Each cheated holder sends its complaint, and then stops with a fault because too few nodes remain.
    assert_eq!(outcome.complaints.len(), 3);
    for complainant in [0, 1, 3].map(NodeIndex) {
        let expected_text =
            "cannot use the shares of nodes 2, and too few nodes remain to continue";
        assert_disputes::<()>(Err(outcome.faults[&complainant].clone()), 2, expected_text);
        assert_eq!(outcome.nodes[&complainant].phase(), NodePhase::Faulted);
    }
    assert!(outcome.charged.is_empty());
}

/// Runs a round of eleven nodes in which the colluding nodes 0 and 1 apply `change` to their messages of the given
/// kind.
fn collude(kind: Kind, change: impl Fn(&Identity, NodeMessage) -> Vec<NodeMessage>) -> Round {
    let mut cluster = Cluster::new(11, 0.15, 0.2, 6);
    let t = cluster.roster.thresholds;
    assert_eq!((t.corrupt, t.quorum, t.u_min), (2, 7, 9));
    let identities = cluster.identities.clone();
    let vectors = cluster.vectors(3);
    let view = cluster.view(0, 0, 3);
    let node = |node: NodeIndex, message: NodeMessage| {
        if node.0 < 2 && message.kind() == kind {
            return change(&identities[usize::from(node.0)], message);
        }
        vec![message]
    };
    let script = Script { node: Some(Box::new(node)), ..Default::default() };
    (run(&mut cluster, &view, &vectors, script), vectors)
}

/// The first colluder is evicted with the node that it accuses, and the second colluder is not evicted. Thus one
/// corrupt node is evicted for every honest node that is evicted.
#[track_caller]
fn assert_one_colluder_and_victim_evicted((outcome, vectors): Round) {
    let evicted = NodeSet::from_nodes(11, [0, 5].map(NodeIndex));
    assert_eq!(NodeSet::from_nodes(11, outcome.evicted.keys().copied()), evicted, "{outcome:?}");
    let rest = NodeSet::full(11).difference(&evicted);
    assert_eq!(outcome.unmasked.unwrap(), (plain_sum(&vectors, &rest), rest));
}

#[test]
fn evicting_an_honest_node_also_evicts_one_of_two_colluders() {
    assert_one_colluder_and_victim_evicted(collude(Kind::Ready, |identity, message| {
        let (context, against) = (message.context(), NodeSet::from_nodes(11, [NodeIndex(5)]));
        let complaint = Complaint { context, against, signature: [0; 64] };
        vec![complaint.signed_by(identity).into(), message]
    }));
    assert_one_colluder_and_victim_evicted(collude(Kind::RoundCommit, |identity, message| {
        let NodeMessage::RoundCommit(mut commit) = message else { unreachable!() };
        let entry = commit.entries.iter_mut().find(|entry| entry.parcel.to.0 == 5);
        entry.unwrap().parcel.edge_tag[0] ^= 1;
        vec![commit.signed_by(identity).into()]
    }));
    assert_one_colluder_and_victim_evicted(collude(Kind::RoundCommit, |identity, message| {
        let NodeMessage::RoundCommit(mut commit) = message else { unreachable!() };
        let entry = commit.entries.iter_mut().find(|entry| entry.parcel.to.0 == 5);
        entry.unwrap().parcel.sealed_shares[40] ^= 1;
        vec![commit.signed_by(identity).into()]
    }));
}

/// Disputes with up to C nodes (the tolerated number of corrupt nodes) are resolved pair by pair. A node with more
/// disputes is evicted alone.
#[test]
fn node_that_accuses_more_than_c_nodes_is_evicted_alone() {
    let accuse_falsely = |accused_count: u16| {
        collude(Kind::Ready, move |identity, message| {
            let against = NodeSet::from_nodes(11, (5..5 + accused_count).map(NodeIndex));
            let complaint = Complaint { context: message.context(), against, signature: [0; 64] };
            vec![complaint.signed_by(identity).into(), message]
        })
    };
    let evicted = |(outcome, _): Round| {
        (outcome.evicted.keys().map(|node| node.0).collect::<Vec<_>>(), outcome.unmasked.is_some())
    };
    assert_eq!(evicted(accuse_falsely(3)), (vec![0, 1], true));
    // Four of eleven nodes are evicted, including both liars, which leaves too few to unmask the sum.
    assert_eq!(evicted(accuse_falsely(2)), (vec![0, 1, 5, 6], false));
}

/// Runs a round in which the cheating node complains before it sends `Ready`.
fn run_with_complaint(against: &[u16]) -> Round {
    let against = set_of_six(against);
    cheat(Kind::Ready, move |identity, message| {
        let (context, against) = (message.context(), against.clone());
        let complaint = Complaint { context, against, signature: [0; 64] };
        vec![complaint.signed_by(identity).into(), message]
    })
}

#[test]
fn false_complaint_evicts_accuser_and_accused() {
    let outcome = assert_pair_evicted(run_with_complaint(&[1]));
    assert!(outcome.complaints.is_empty(), "no honest node complained");
}

#[test]
fn many_false_complaints_evict_only_the_accuser() {
    let expected_text = "shares between it and node 0, 1, 4, 5 were refused";
    assert_cheater_evicted(run_with_complaint(&[0, 1, 4, 5]), expected_text, false);
}

#[test]
fn invalid_complaint_evicts_its_sender() {
    let expected_text = "complained about nodes that dealt it no shares";
    assert_cheater_evicted(run_with_complaint(&[]), expected_text, false);
    assert_cheater_evicted(run_with_complaint(&[2]), expected_text, false);
    // Node 5 never committed, so it dealt no shares.
    let dies = BTreeMap::from([(NodeIndex(5), Kind::RoundCommit)]);
    let (outcome, _) = cheat_with(dies, Kind::Ready, |identity, message| {
        let against = set_of_six(&[5]);
        let complaint = Complaint { context: message.context(), against, signature: [0; 64] };
        vec![complaint.signed_by(identity).into(), message]
    });
    assert_eq!(outcome.evicted[&CHEATER], expected_text);
    assert_eq!(outcome.evicted.len(), 1);
    let in_anothers_name = cheat(Kind::Ready, |_, message| {
        let against = set_of_six(&[1]);
        let complaint = Complaint { context: message.context(), against, signature: [0; 64] };
        vec![complaint.signed_by(&six_node_cluster().identities[3]).into(), message]
    });
    assert_cheater_evicted(
        in_anothers_name,
        "sent a message of type Complaint with a bad signature",
        false,
    );
    let early = cheat(Kind::RoundCommit, |identity, message| {
        let against = set_of_six(&[1]);
        let complaint = Complaint { context: message.context(), against, signature: [0; 64] };
        vec![complaint.signed_by(identity).into(), message]
    });
    assert_cheater_evicted(
        early,
        "sent a message of type Complaint while the round was waiting for commitments",
        false,
    );
}

#[test]
fn conflicting_complaints_yield_equivocation_evidence() {
    let conflicting = cheat(Kind::Ready, |identity, message| {
        let complaint = |list| {
            let against = set_of_six(list);
            let complaint = Complaint { context: message.context(), against, signature: [0; 64] };
            NodeMessage::from(complaint.signed_by(identity))
        };
        vec![complaint(&[1]), complaint(&[3]), message.clone()]
    });
    // The cheating node's first complaint was still pending, but the node that it accused is not evicted with it.
    let outcome = assert_cheater_evicted(conflicting, "sent two different Complaint", false);
    assert_cheating_proven(&outcome, "signed two different Complaint messages");
}

// Tests of commitments that do not match the seeds whose shares were dealt.

#[test]
fn wrong_self_seed_commitment_is_blamed_on_the_dealer() {
    let (outcome, _) =
        with_altered_commit(|commit| commit.self_commitment = hash("another seed", &[]));
    assert_dealer_blamed(&outcome, "self seed");
    let evidence =
        assert_cheating_proven(&outcome, "shared a self seed that contradicts its commitment");
    assert!(matches!(evidence, Evidence::BadDealing { .. }));
}

#[test]
fn wrong_escrow_commitment_is_blamed_on_the_dropout() {
    let dies = || BTreeMap::from([(CHEATER, Kind::MaskedDone)]);
    let change = |commit: &mut RoundCommit| commit.escrow_commitment = hash("another key", &[]);
    let (outcome, _) = with_altered_commit_and_dropouts(dies(), change);
    assert_dealer_blamed(&outcome, "escrow seed");
    assert_cheating_proven(&outcome, "shared an escrow seed that contradicts its commitment");
}

#[test]
fn wrong_escrowed_edge_is_blamed_on_the_dropout() {
    let dies = BTreeMap::from([(CHEATER, Kind::MaskedDone)]);
    let (outcome, _) =
        with_altered_commit_and_dropouts(dies, |commit| commit.entries[3].sealed_edge[0] ^= 1);
    assert_dealer_blamed(&outcome, "escrowed");
    assert_cheating_proven(
        &outcome,
        "escrowed a pairwise mask secret that contradicts its published tag",
    );
    // Unless the node drops out, its encrypted pairwise mask secrets are never decrypted, so corrupting one has no
    // effect.
    let (outcome, _) = with_altered_commit(|commit| commit.entries[3].sealed_edge[0] ^= 1);
    assert_eq!(outcome.node_certified.len(), 6);
}

#[track_caller]
fn assert_dealer_blamed(outcome: &Outcome, expected_text: &str) {
    assert!(outcome.unmasked.is_none());
    let abort = outcome.aborted.as_ref().unwrap();
    assert_eq!(abort.reason, AbortReason::BadSharing);
    assert_eq!(abort.blamed, set_of_six(&[2]));
    assert!(outcome.evicted[&CHEATER].contains(expected_text), "{outcome:?}");
    assert!(abort.to_string().contains("caused by node 2"), "{abort}");
}
