//! Tests a malicious aggregator after the upload. It tries to unmask a second sum in the same attempt, to unmask a sum
//! over too few nodes, and to forge the quorum on the survivor manifest. A *tag* is a pairwise MAC that accompanies a
//! signature on the manifest. `VICTIM` is node 0. `cluster()` has five nodes, and its quorum and `u_min` are both 4.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

use crate::common;

use std::cell::RefCell;
use std::collections::BTreeMap;

use common::attack::{
    Tap, VICTIM, assert_blames, assert_disputed, assert_refused, attack, attack_with, cluster,
    nodes, only_send, only_upload, restrict_survivors, run_until, with_manifest, with_quorum,
};
use common::{Cluster, Script, plain_sum, run};
use tributary_secagg::messages::{
    Kind, SignedMessage as _, SurvivorAck, SurvivorManifest, SurvivorQc, UploadGrant, UploadTurn,
};
use tributary_secagg::{
    Digest, Fault, NodeIndex, NodeMessage, NodePhase, NodeSet, Party, ServerMessage, hash,
};

// ---- the survivors

#[test]
fn node_rejects_fewer_survivors_than_u_min() {
    assert_refused(
        &with_manifest(|m| restrict_survivors(m, nodes(&[0, 1, 2]))),
        "fewer than u_min",
    );
}

#[test]
fn node_rejects_a_survivor_set_that_omits_it() {
    assert_refused(
        &with_manifest(|m| restrict_survivors(m, nodes(&[1, 2, 3, 4]))),
        "omits this node",
    );
}

#[test]
fn node_rejects_survivors_outside_the_granted_set() {
    let absent = BTreeMap::from([(NodeIndex(4), Kind::Ready)]);
    let outcome = attack_with(absent, Kind::SurvivorManifest, |aggregator, message| {
        let ServerMessage::SurvivorManifest(mut manifest) = message else { unreachable!() };
        manifest.survivors.insert(NodeIndex(4));
        manifest.roots.push(Digest::ZERO);
        vec![manifest.signed_by(aggregator).into()]
    });
    assert_refused(&outcome, "includes nodes (by index: 4) outside the previous phase's set");
}

#[test]
fn node_rejects_a_manifest_with_a_wrong_grant_or_roots() {
    // P2 is the protocol's name for the set of nodes that were granted an upload.
    assert_refused(&with_manifest(|m| m.granted_hash = Digest::ZERO), "different P2");
    assert_refused(
        &with_manifest(|m| m.roots[0] = Digest::ZERO),
        "the wrong root hash for this node",
    );
    assert_refused(&with_manifest(|m| m.roots.swap(0, 1)), "the wrong root hash for this node");
    assert_refused(&with_manifest(|m| m.roots.truncate(4)), "number of root hashes");
}

#[test]
fn conflicting_manifests_yield_equivocation_evidence() {
    let outcome = attack(Kind::SurvivorManifest, |aggregator, message| {
        let ServerMessage::SurvivorManifest(manifest) = &message else { unreachable!() };
        let mut other = manifest.clone();
        restrict_survivors(&mut other, nodes(&[0, 1, 2, 3]));
        vec![message.clone(), other.signed_by(aggregator).into()]
    });
    assert_refused(&outcome, "two different SurvivorManifest");
    let evidence = outcome.nodes[&VICTIM].evidence().expect("a proof");
    let (who, what) = evidence.verify(&cluster().roster).unwrap();
    assert_eq!(who, Party::Aggregator);
    assert!(what.contains("two different SurvivorManifest messages"), "{what}");
}

/// A node cannot be both a survivor and a dropout. The survivor set determines whether the shares of its self seed (for
/// a survivor) or of its escrow seed (for a dropout) are revealed.
#[test]
fn peer_cannot_be_both_survivor_and_dropout() {
    let mut cluster = cluster();
    let vectors = cluster.vectors(3);
    let view = cluster.view(0, 0, 3);
    let tap = Tap::default();
    let dies_before = BTreeMap::from([(NodeIndex(4), Kind::MaskedDone)]);
    let script = Script { dies_before, ..tap.script() };
    let outcome = run(&mut cluster, &view, &vectors, script);
    assert!(outcome.certified.is_some());
    for node in 0..4 {
        let NodeMessage::UnmaskShares(shares) = tap.sent_by(node, Kind::UnmaskShares) else {
            unreachable!()
        };
        let self_share_dealers: Vec<u16> =
            shares.self_shares.iter().map(|(node, _)| node.0).collect();
        let escrow_share_dealers: Vec<u16> =
            shares.escrow_shares.iter().map(|(node, _)| node.0).collect();
        assert_eq!(
            (self_share_dealers.as_slice(), escrow_share_dealers.as_slice()),
            (&[0, 1, 2, 3][..], &[4][..])
        );
    }
    // A manifest is rejected if it lists the root hash of node 4's upload without listing node 4 as a survivor.
    let both = with_manifest(|manifest| {
        manifest.survivors = nodes(&[0, 1, 2, 3]);
    });
    assert_refused(&both, "root hashes that differs from the number of survivors");
}

/// The survivor manifest is withheld from a node that uploaded. Its vector stays in the sum, because the others
/// reconstruct its self mask. The node itself reveals no shares and does not obtain the sum.
#[test]
fn node_without_a_manifest_reveals_no_shares() {
    let mut cluster = cluster();
    let vectors = cluster.vectors(3);
    let view = cluster.view(0, 0, 3);
    let tap = Tap::default();
    let server = |node, message: ServerMessage| {
        let is_sent_after_upload = matches!(
            message.kind(),
            Kind::SurvivorManifest
                | Kind::SurvivorQc
                | Kind::SumChunk
                | Kind::RoundResult
                | Kind::ResultQc
                | Kind::Abort
        );
        if node == VICTIM && is_sent_after_upload { Vec::new() } else { vec![message] }
    };
    let outcome = run(
        &mut cluster,
        &view,
        &vectors,
        tap.script_with_hooks(server, |_, message| vec![message]),
    );
    let full = NodeSet::full(5);
    assert_eq!(outcome.unmasked.unwrap(), (plain_sum(&vectors, &full), full));
    assert_eq!(outcome.node_certified, [1, 2, 3, 4].map(NodeIndex));
    assert_eq!(outcome.nodes[&VICTIM].phase(), NodePhase::Uploaded);
    assert!(outcome.charged.contains_key(&VICTIM), "the node's privacy budget is still charged");
    let sent_kinds: Vec<Kind> = tap
        .node
        .borrow()
        .iter()
        .filter(|(node, _)| *node == VICTIM)
        .map(|(_, message)| message.kind())
        .collect();
    assert_eq!(sent_kinds.last(), Some(&Kind::MaskedDone), "{sent_kinds:?}");
    assert!(!sent_kinds.contains(&Kind::UnmaskShares));
    // The victim rejects the quorum's signatures, because it has not received the manifest.
    let mut nodes = outcome.nodes;
    let quorum = tap.sent_to(1, Kind::SurvivorQc);
    let expected_text =
        "sent a message of type SurvivorQc while this node was waiting for the list of survivors";
    assert_blames(nodes.get_mut(&VICTIM).unwrap().handle(quorum), Party::Aggregator, expected_text);
}

/// The main attack on secure aggregation: after obtaining the shares of a survivor's self seed, the aggregator also
/// requests the shares of that survivor's escrow seed. The two seeds together would unmask the survivor's vector.
#[test]
fn node_never_reveals_both_share_kinds_for_one_peer() {
    let revealed = RefCell::new(Vec::new());
    let mut cluster = cluster();
    let aggregator = cluster.aggregator.clone();
    let vectors = cluster.vectors(3);
    let view = cluster.view(0, 0, 3);
    let manifest = RefCell::new(None);
    let server = |node: NodeIndex, message: ServerMessage| match message {
        ServerMessage::SurvivorManifest(found) => {
            *manifest.borrow_mut() = Some(found.clone());
            vec![found.into()]
        }
        // After the quorum has signed the real manifest, request shares again with a manifest in which node 4 has
        // dropped out.
        ServerMessage::SurvivorQc(quorum) if node == VICTIM => {
            let mut other: SurvivorManifest = manifest.borrow().clone().unwrap();
            restrict_survivors(&mut other, nodes(&[0, 1, 2, 3]));
            let other = other.signed_by(&aggregator);
            let again = SurvivorQc { manifest: other.digest(), ..quorum.clone() };
            vec![quorum.into(), other.into(), again.into()]
        }
        other => vec![other],
    };
    let node = |node: NodeIndex, message: NodeMessage| {
        if let (VICTIM, NodeMessage::UnmaskShares(shares)) = (node, &message) {
            revealed.borrow_mut().push(shares.clone());
        }
        vec![message]
    };
    let script =
        Script { server: Some(Box::new(server)), node: Some(Box::new(node)), ..Script::default() };
    let outcome = run(&mut cluster, &view, &vectors, script);
    assert_refused(&outcome, "two different SurvivorManifest");
    let revealed = revealed.into_inner();
    assert_eq!(revealed.len(), 1, "shares are revealed only once");
    assert!(revealed[0].escrow_shares.is_empty(), "only one kind of share is revealed per node");
}

#[test]
fn node_rejects_a_quorum_on_another_manifest() {
    let outcome = with_quorum(|quorum| quorum.manifest = hash("another manifest", &[]));
    assert_refused(&outcome, "a manifest other than the one this node signed");
}

#[test]
fn node_rejects_a_quorum_with_forged_signatures() {
    assert_refused(&with_quorum(|quorum| quorum.signatures[3].1[0] ^= 1), "node 3 is forged");
    assert_refused(
        &with_quorum(|quorum| quorum.signatures[1].1 = quorum.signatures[2].1),
        "forged",
    );
}

/// A node verifies signatures only until it has a quorum. The forged fifth signature therefore has no effect, unless an
/// invalid tag excludes an earlier signer. The victim gets no tag from itself, so `tags[0]` is that of node 1.
#[test]
fn forged_signature_beyond_the_quorum_is_ignored() {
    let outcome = with_quorum(|quorum| quorum.signatures[4].1[0] ^= 1);
    assert!(outcome.faults.is_empty(), "four valid signatures are a quorum: {outcome:?}");
    let outcome = with_quorum(|quorum| {
        quorum.tags[0].1[0] ^= 1;
        quorum.signatures[4].1[0] ^= 1;
    });
    assert_disputed(
        &outcome,
        1,
        "after excluding nodes 1, whose acknowledgement tags are invalid: the signature of node 4 is forged",
    );
}

#[test]
fn node_rejects_a_quorum_with_duplicate_signers() {
    let expected_text = "counted twice or out of order";
    assert_refused(
        &with_quorum(|quorum| quorum.signatures[1] = quorum.signatures[0]),
        expected_text,
    );
    assert_refused(&with_quorum(|quorum| quorum.signatures.swap(1, 2)), expected_text);
}

#[test]
fn node_rejects_a_quorum_signed_by_a_non_survivor() {
    let absent = BTreeMap::from([(NodeIndex(4), Kind::MaskedDone)]);
    let outcome = attack_with(absent, Kind::SurvivorQc, |_, message| {
        let ServerMessage::SurvivorQc(mut quorum) = message else { unreachable!() };
        let last = *quorum.signatures.last().unwrap();
        quorum.signatures.push((NodeIndex(4), last.1));
        vec![quorum.into()]
    });
    assert_refused(&outcome, "signer 4 is not eligible");
}

#[test]
fn node_rejects_a_quorum_with_too_few_signers_or_tags() {
    let too_few = with_quorum(|quorum| {
        quorum.signatures.truncate(3);
        quorum.tags.truncate(2);
    });
    assert_refused(&too_few, "3 signatures are below the quorum of 4");
    assert_refused(
        &with_quorum(|quorum| quorum.tags.truncate(2)),
        "tags that do not match the signers",
    );
    assert_refused(
        &with_quorum(|quorum| quorum.tags[1] = quorum.tags[0]),
        "tags that do not match the signers",
    );
}

/// Signers that send invalid tags to one node can leave that node without a quorum. The aggregator cannot check tags,
/// so the node reports a dispute between the first such signer and the aggregator, instead of blaming the aggregator
/// alone.
#[test]
fn invalid_tags_of_colluders_are_reported_as_a_dispute() {
    let mut cluster = Cluster::new(11, 0.15, 0.2, 6);
    let t = cluster.roster.thresholds;
    assert_eq!((t.corrupt, t.quorum, t.u_min), (2, 7, 9));
    let vectors = cluster.vectors(3);
    let view = cluster.view(0, 0, 3);
    // Of eleven nodes, two drop out before acknowledging, so nine sign. Two of these send the victim invalid tags, so
    // the victim counts seven signatures.
    let colluders = |colluding_nodes: &'static [u16]| {
        move |node: NodeIndex, message: NodeMessage| match message {
            NodeMessage::SurvivorAck(mut ack) if colluding_nodes.contains(&node.0) => {
                for (to, tag) in &mut ack.tags {
                    tag[0] ^= u8::from(*to == VICTIM);
                }
                vec![ack.into()]
            }
            other => vec![other],
        }
    };
    let dropouts: BTreeMap<_, _> = [9, 10].map(|node| (NodeIndex(node), Kind::SurvivorAck)).into();
    let script = Script {
        dies_before: dropouts.clone(),
        node: Some(Box::new(colluders(&[4, 6]))),
        ..Script::default()
    };
    let outcome = run(&mut cluster, &view, &vectors, script);
    assert!(outcome.faults.is_empty(), "seven signatures are a quorum: {outcome:?}");
    // After a third dropout, the victim has only six valid signers. The other nodes complete the round.
    let view = cluster.view(1, 0, 3);
    let mut dropouts = dropouts;
    dropouts.insert(NodeIndex(8), Kind::SurvivorAck);
    let script = Script {
        dies_before: dropouts,
        node: Some(Box::new(colluders(&[4, 6]))),
        ..Script::default()
    };
    let outcome = run(&mut cluster, &view, &vectors, script);
    let expected_text = "no quorum on the manifest after excluding nodes 4, 6, whose acknowledgement tags are \
        invalid: 6 signatures";
    assert_disputed(&outcome, 4, expected_text);
    assert_eq!(outcome.faults.len(), 1);
    assert!(outcome.evicted.is_empty() && outcome.certified.is_some(), "{outcome:?}");
}

#[test]
fn a_signature_without_its_pairwise_tag_does_not_count() {
    // If one of the five signers has an invalid tag, a quorum of four remains.
    let outcome = with_quorum(|quorum| quorum.tags[0].1[0] ^= 1);
    assert!(outcome.faults.is_empty(), "{outcome:?}");
    let outcome = with_quorum(|quorum| {
        quorum.tags[0].1[0] ^= 1;
        quorum.tags[1].1[0] ^= 1;
    });
    assert_disputed(
        &outcome,
        1,
        "after excluding nodes 1, 2, whose acknowledgement tags are invalid: 3 signatures are below the quorum of 4",
    );
}

/// The aggregator shows a different manifest to each half of the honest nodes. Even if the corrupt node signs both,
/// neither reaches a quorum, so no share is revealed.
#[test]
fn no_two_manifests_can_both_find_a_quorum() {
    let mut cluster = cluster();
    let (mut outcome, message) = run_until(&mut cluster, Kind::SurvivorManifest);
    let ServerMessage::SurvivorManifest(full) = message else { unreachable!() };
    let mut reduced = full.clone();
    restrict_survivors(&mut reduced, nodes(&[0, 1, 2, 3]));
    let reduced = reduced.signed_by(&cluster.aggregator);
    let corrupt = &cluster.identities[4];
    for (manifest, shown_to) in [(&full, [0u16, 1]), (&reduced, [2, 3])] {
        let mut signatures = Vec::new();
        let mut tags = Vec::new();
        for node in shown_to.map(NodeIndex) {
            let machine = outcome.nodes.get_mut(&node).unwrap();
            let NodeMessage::SurvivorAck(ack) =
                only_send(machine.handle(manifest.clone().into()).unwrap())
            else {
                unreachable!()
            };
            signatures.push((node, ack.signature));
            let to_first = ack.tags.iter().find(|(to, _)| to.0 == shown_to[0]);
            tags.extend(to_first.map(|(_, tag)| (node, *tag)));
        }
        let ack = SurvivorAck {
            context: manifest.context,
            manifest: manifest.digest(),
            signature: [0; 64],
            tags: Vec::new(),
        }
        .signed_by(corrupt);
        if manifest.survivors.contains(NodeIndex(4)) {
            signatures.push((NodeIndex(4), ack.signature));
            tags.push((NodeIndex(4), [0; 16]));
        }
        let quorum =
            SurvivorQc { context: manifest.context, manifest: manifest.digest(), signatures, tags };
        let first = outcome.nodes.get_mut(&NodeIndex(shown_to[0])).unwrap();
        let fault = first.handle(quorum.into()).unwrap_err();
        assert!(fault.to_string().contains("below the quorum of 4"), "{fault}");
        assert_eq!(first.phase(), NodePhase::Faulted);
    }
}

/// The aggregator sends two different upload grants. Nodes refuse to sign a manifest based on a grant other than the
/// one they received.
#[test]
fn inconsistent_grants_are_detected_at_the_manifest() {
    let mut cluster = cluster();
    let (mut outcome, message) = run_until(&mut cluster, Kind::UploadGrant);
    let ServerMessage::UploadGrant(full) = message else { unreachable!() };
    let reduced = UploadGrant { granted: nodes(&[1, 2, 3, 4]), ..full.clone() }
        .signed_by(&cluster.aggregator);
    let mut roots = Vec::new();
    let mut hashes = Vec::new();
    for (node, machine) in &mut outcome.nodes {
        let grant = if node.0 < 2 { &full } else { &reduced };
        machine.handle(grant.clone().into()).unwrap();
        machine.handle(UploadTurn { context: full.context, first_chunk: 0 }.into()).unwrap();
        let upload = only_upload(machine.release_upload().unwrap());
        let Some(NodeMessage::MaskedDone(done)) = upload.last() else {
            panic!("expected the end of the upload")
        };
        roots.push(done.root);
        hashes.push(done.granted_hash);
    }
    assert_ne!(hashes[0], hashes[4]);
    let manifest = SurvivorManifest {
        context: full.context,
        granted_hash: hashes[0],
        survivors: NodeSet::full(5),
        roots,
        signature: [0; 64],
    }
    .signed_by(&cluster.aggregator);
    for (node, machine) in &mut outcome.nodes {
        let answer = machine.handle(manifest.clone().into());
        if node.0 < 2 {
            assert!(answer.is_ok());
        } else {
            assert!(answer.unwrap_err().to_string().contains("different P2"));
        }
    }
}

#[test]
fn after_a_fault_everything_is_refused() {
    let mut cluster = cluster();
    let (mut outcome, message) = run_until(&mut cluster, Kind::SurvivorManifest);
    let ServerMessage::SurvivorManifest(honest) = message else { unreachable!() };
    let node = outcome.nodes.get_mut(&VICTIM).unwrap();
    let mut bad = honest.clone();
    restrict_survivors(&mut bad, nodes(&[0, 1, 2]));
    assert!(node.handle(bad.signed_by(&cluster.aggregator).into()).is_err());
    assert_eq!(node.phase(), NodePhase::Faulted);
    let fault = node.handle(honest.into()).unwrap_err();
    assert!(matches!(fault, Fault::Misuse { .. }), "{fault}");
}
