//! Tests the sparse graph with a malicious aggregator or node. Every node set that the aggregator sends must contain
//! enough holders of the receiver's shares. The ring has sixteen nodes of degree twelve, with a Shamir threshold of
//! eight, a quorum of nine and at least nine survivors.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

use crate::common;

use std::collections::BTreeMap;

use common::attack::{Tap, VICTIM, assert_refused, attack_in, restrict_survivors};
use common::keying::ring_thresholds;
use common::{Cluster, Outcome, Script, plain_sum, run};
use tributary_secagg::messages::{Kind, SignedMessage as _, UploadGrant};
use tributary_secagg::{
    AbortReason, Digest, Evidence, EvidenceError, NodeIndex, NodeMessage, NodeSet, Party, Roster,
    ServerMessage, Thresholds, hash,
};

fn cluster() -> Cluster {
    Cluster::from_thresholds(ring_thresholds())
}

/// Returns a set that meets the survivor minimum but contains only seven of the victim's twelve neighbours.
fn few_holders(cluster: &Cluster) -> NodeSet {
    let peers = cluster.epochs[0].graph().peers(VICTIM);
    let mut set = NodeSet::full(16);
    for peer in peers.iter().take(5) {
        set.remove(peer);
    }
    assert!(set.contains(VICTIM) && set.len() >= usize::from(cluster.roster.thresholds.u_min));
    set
}

#[track_caller]
fn assert_too_few_holders(outcome: &Outcome, name: &str) {
    let expected_text = format!(
        "sent a set of {name} that includes 7 holders of this node's shares, fewer than shamir_t = 8"
    );
    assert_refused(outcome, &expected_text);
}

#[test]
fn node_rejects_a_cohort_with_too_few_share_holders() {
    let mut cluster = cluster();
    let set = few_holders(&cluster);
    let outcome = attack_in(&mut cluster, BTreeMap::new(), Kind::RoundStart, |key, message| {
        let ServerMessage::RoundStart(mut start) = message else { unreachable!() };
        start.cohort = set.clone();
        vec![start.signed_by(key).into()]
    });
    assert_too_few_holders(&outcome, "invited nodes");
}

#[test]
fn node_rejects_a_relay_with_too_few_share_holders() {
    let mut cluster = cluster();
    let set = few_holders(&cluster);
    let outcome = attack_in(&mut cluster, BTreeMap::new(), Kind::ShareRelay, |key, message| {
        let ServerMessage::ShareRelay(mut relay) = message else { unreachable!() };
        relay.committed = set.clone();
        relay.parcels.retain(|parcel| set.contains(parcel.from));
        vec![relay.signed_by(key).into()]
    });
    assert_too_few_holders(&outcome, "committed nodes");
    assert!(!outcome.charged.contains_key(&VICTIM));
}

#[test]
fn node_rejects_a_grant_with_too_few_share_holders() {
    let mut cluster = cluster();
    let set = few_holders(&cluster);
    let outcome = attack_in(&mut cluster, BTreeMap::new(), Kind::UploadGrant, |key, message| {
        let ServerMessage::UploadGrant(grant) = message else { unreachable!() };
        vec![UploadGrant { granted: set.clone(), ..grant }.signed_by(key).into()]
    });
    assert_too_few_holders(&outcome, "granted nodes");
    assert!(!outcome.charged.contains_key(&VICTIM));
}

#[test]
fn node_rejects_survivors_with_too_few_share_holders() {
    let mut cluster = cluster();
    let set = few_holders(&cluster);
    let outcome =
        attack_in(&mut cluster, BTreeMap::new(), Kind::SurvivorManifest, |key, message| {
            let ServerMessage::SurvivorManifest(mut manifest) = message else { unreachable!() };
            restrict_survivors(&mut manifest, set.clone());
            vec![manifest.signed_by(key).into()]
        });
    assert_too_few_holders(&outcome, "survivors");
    let evidence = outcome.nodes[&VICTIM].evidence();
    assert!(evidence.is_none(), "a single manifest cannot prove equivocation");
}

/// A peer whose shares the victim cannot decrypt no longer counts as a holder of the victim's shares.
#[test]
fn too_many_altered_ciphertexts_leave_too_few_holders() {
    let mut cluster = cluster();
    let mut dealers = Vec::new();
    let outcome = attack_in(&mut cluster, BTreeMap::new(), Kind::ShareRelay, |key, message| {
        let ServerMessage::ShareRelay(mut relay) = message else { unreachable!() };
        for parcel in &mut relay.parcels[..5] {
            parcel.sealed_shares[20] ^= 1;
            dealers.push(parcel.from);
        }
        vec![relay.signed_by(key).into()]
    });
    let fault = &outcome.faults[&VICTIM];
    let refused = NodeSet::from_nodes(16, dealers.iter().copied());
    let expected_text =
        format!("the shares of nodes {refused}, and too few nodes remain to continue");
    assert!(fault.to_string().contains(&expected_text), "{fault}");
    assert_eq!(fault.suspects(), [Party::Node(dealers[0]), Party::Aggregator]);
}

/// The attempt continues after one complaint: the accuser and the accused dealer are evicted, and the sum over the
/// other nodes is unmasked.
#[test]
fn one_altered_ciphertext_evicts_its_dealer_and_its_recipient() {
    let mut cluster = cluster();
    let vectors = cluster.vectors(6);
    let view = cluster.view(0, 0, 6);
    let dealer = cluster.epochs[0].graph().peers(VICTIM).iter().next().unwrap();
    let identity = cluster.identities[usize::from(dealer.0)].clone();
    let node = |from: NodeIndex, message: NodeMessage| match message {
        NodeMessage::RoundCommit(mut commit) if from == dealer => {
            let to_victim = commit.entries.iter_mut().find(|entry| entry.parcel.to == VICTIM);
            to_victim.unwrap().parcel.sealed_shares[20] ^= 1;
            vec![commit.signed_by(&identity).into()]
        }
        other => vec![other],
    };
    let script = Script { node: Some(Box::new(node)), ..Script::default() };
    let outcome = run(&mut cluster, &view, &vectors, script);
    let [(by, accused, _)] = outcome.complaints.as_slice() else { panic!("{outcome:?}") };
    assert_eq!((*by, *accused), (VICTIM, dealer));
    let evicted = NodeSet::from_nodes(16, [VICTIM, dealer]);
    assert_eq!(NodeSet::from_nodes(16, outcome.evicted.keys().copied()), evicted);
    let rest = NodeSet::full(16).difference(&evicted);
    assert_eq!(outcome.unmasked.unwrap(), (plain_sum(&vectors, &rest), rest));
}

/// The minimum Shamir threshold is recomputed from the degree and the number of corrupt nodes. A roster with a lower
/// threshold is rejected.
#[test]
fn roster_rejects_a_lowered_sparse_shamir_threshold() {
    let good = cluster().roster;
    let build = |thresholds| {
        Roster::new(good.job, good.members.clone(), good.aggregator, thresholds).map(drop)
    };
    assert!(build(ring_thresholds()).is_ok());
    let error = build(Thresholds { shamir_t: 7, ..ring_thresholds() }).unwrap_err().to_string();
    assert!(error.starts_with("shamir_t is 7, it must be at least 8"), "{error}");
    let error = build(Thresholds { degree: 14, ..ring_thresholds() }).unwrap_err().to_string();
    assert!(error.starts_with("shamir_t is 8, it must be at least 9"), "{error}");
    let error =
        build(Thresholds { corrupt: 2, quorum: 10, u_min: 10, ..ring_thresholds() }).unwrap_err();
    assert!(error.to_string().starts_with("shamir_t is 8"), "{error}");
}

// ---- malicious nodes

/// Runs a round in which `change` alters node 2's messages of the given `kind`. `change` also receives that node's
/// peers. Each node in `dies_before` drops out before it sends a message of the listed kind.
fn cheat(
    tap: &Tap,
    cluster: &mut Cluster,
    dies_before: BTreeMap<NodeIndex, Kind>,
    kind: Kind,
    change: impl Fn(&NodeSet, NodeMessage) -> NodeMessage,
) -> Outcome {
    let vectors = cluster.vectors(4);
    let view = cluster.view(0, 0, 4);
    let peers = cluster.epochs[2].graph().peers(NodeIndex(2));
    let node = move |from: NodeIndex, message: NodeMessage| {
        if from.0 == 2 && message.kind() == kind {
            return vec![change(&peers, message)];
        }
        vec![message]
    };
    let script = Script { dies_before, ..tap.script_with_hooks(|_, message| vec![message], node) };
    run(cluster, &view, &vectors, script)
}

/// A node commits to one self seed but deals shares of a different seed. Its commit lists the shares' x-coordinates, so
/// the proof does not need the graph's random seed (the coin), about which a third party could be misled.
#[test]
fn an_inconsistent_dealing_is_proved_without_the_coin() {
    let mut cluster = cluster();
    let identity = cluster.identities[2].clone();
    let tap = Tap::default();
    let outcome = cheat(&tap, &mut cluster, BTreeMap::new(), Kind::RoundCommit, |_, message| {
        let NodeMessage::RoundCommit(mut commit) = message else { unreachable!() };
        assert_eq!(commit.entries.len(), 12);
        assert!(commit.own_share_hashes.is_none());
        commit.self_commitment = hash("another seed", &[]);
        commit.signed_by(&identity).into()
    });
    assert_eq!(outcome.aborted.unwrap().reason, AbortReason::BadSharing);
    let evidence = &outcome.evidence[&NodeIndex(2)];
    let Evidence::BadDealing { shares, .. } = evidence else { panic!("{evidence:?}") };
    assert_eq!(shares.len(), 8, "exactly shamir_t holders");
    let (who, what) = evidence.verify(&cluster.roster).unwrap();
    assert_eq!(who, Party::Node(NodeIndex(2)));
    assert!(what.contains("shared a self seed that contradicts"), "{what}");
}

/// No run of eight (`shamir_t`) consecutive honest holders' shares, forwards or backwards, is accepted as evidence
/// against an honest dealer.
#[test]
fn no_subset_of_holders_convicts_an_honest_dealer() {
    let mut cluster = cluster();
    let tap = Tap::default();
    // Node 5 drops out, so it sends no shares for unmasking. No message is altered.
    let dies = BTreeMap::from([(NodeIndex(5), Kind::MaskedDone)]);
    let outcome = cheat(&tap, &mut cluster, dies, Kind::Ready, |_, message| message);
    assert!(outcome.certified.is_some() && outcome.evicted.is_empty());
    for dealer in 0..16u16 {
        let commit = tap.frame_from_node(dealer, Kind::RoundCommit);
        let holders = cluster.epochs[usize::from(dealer)].graph().peers(NodeIndex(dealer));
        let frames: Vec<_> = holders
            .iter()
            .filter(|node| node.0 != 5)
            .map(|node| tap.frame_from_node(node.0, Kind::UnmaskShares))
            .collect();
        for first in 0..=frames.len() - 8 {
            for backwards in [false, true] {
                let mut shares = frames[first..first + 8].to_vec();
                if backwards {
                    shares.reverse();
                }
                let evidence = Evidence::BadDealing { commit: commit.clone(), shares };
                let verdict = evidence.verify(&cluster.roster);
                assert!(matches!(verdict, Err(EvidenceError::Inconclusive(_))), "{verdict:?}");
            }
        }
    }
    // A node that is not a neighbour of the dealer holds no shares of the dealer's seeds.
    let peers = cluster.epochs[0].graph().peers(VICTIM);
    let non_peer = (1..16).find(|node| *node != 5 && !peers.contains(NodeIndex(*node))).unwrap();
    let evidence = Evidence::BadDealing {
        commit: tap.frame_from_node(0, Kind::RoundCommit),
        shares: vec![tap.frame_from_node(non_peer, Kind::UnmaskShares); 8],
    };
    assert!(evidence.verify(&cluster.roster).is_err());
}

#[test]
fn altered_share_convicts_its_holder_in_the_sparse_graph() {
    let mut cluster = cluster();
    let identity = cluster.identities[2].clone();
    let tap = Tap::default();
    let outcome = cheat(&tap, &mut cluster, BTreeMap::new(), Kind::UnmaskShares, |_, message| {
        let NodeMessage::UnmaskShares(mut shares) = message else { unreachable!() };
        assert_eq!(shares.self_shares.len(), 12, "one share per peer, and none of its own seed");
        shares.self_shares[0].1.0[0] ^= 1;
        shares.signed_by(&identity).into()
    });
    assert!(outcome.certified.is_some());
    let (who, _) = outcome.evidence[&NodeIndex(2)].verify(&cluster.roster).unwrap();
    assert_eq!(who, Party::Node(NodeIndex(2)));
}

#[test]
fn dealer_that_keeps_own_shares_is_evicted() {
    let mut cluster = cluster();
    let identity = cluster.identities[2].clone();
    let tap = Tap::default();
    let outcome = cheat(&tap, &mut cluster, BTreeMap::new(), Kind::RoundCommit, |_, message| {
        let NodeMessage::RoundCommit(mut commit) = message else { unreachable!() };
        commit.own_share_hashes = Some([Digest::ZERO; 2]);
        commit.signed_by(&identity).into()
    });
    assert!(outcome.evicted[&NodeIndex(2)].contains("kept shares of its own"));
}

/// A node receives shares only from its neighbours, so its complaint about any other node is invalid.
#[test]
fn complaint_about_a_non_peer_evicts_its_sender() {
    let mut cluster = cluster();
    let identity = cluster.identities[2].clone();
    let tap = Tap::default();
    let outcome = cheat(&tap, &mut cluster, BTreeMap::new(), Kind::Ready, |peers, message| {
        let non_peer = (0..16).map(NodeIndex).find(|node| node.0 != 2 && !peers.contains(*node));
        let against = NodeSet::from_nodes(16, non_peer);
        tributary_secagg::messages::Complaint {
            context: message.context(),
            against,
            signature: [0; 64],
        }
        .signed_by(&identity)
        .into()
    });
    assert_eq!(outcome.evicted.len(), 1);
    let why = &outcome.evicted[&NodeIndex(2)];
    assert!(why.contains("complained about nodes that dealt it no shares"), "{why}");
}
