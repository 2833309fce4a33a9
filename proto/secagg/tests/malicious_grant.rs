//! Tests an aggregator that misbehaves between the *grant* (the list of nodes that may upload) and the upload, and
//! out-of-order calls by the code that drives a node's state machine. A *turn* asks one node to start or resume its
//! upload. A node sends only one vector per attempt, and only after the privacy budget charge.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

use crate::common;

use std::collections::BTreeMap;

use common::attack::{
    Tap, VICTIM, assert_blames, assert_refused, attack, attack_with, cluster, nodes, only_upload,
    run_until, six_node_cluster, with_grant,
};
use common::run;
use tributary_secagg::messages::{Kind, SignedMessage as _, SurvivorQc, UploadGrant, UploadTurn};
use tributary_secagg::{
    Digest, Fault, NodeIndex, NodeMessage, NodeOutput, NodePhase, NodeSet, Party, ServerMessage,
};

#[test]
fn node_rejects_a_grant_with_too_few_or_uncommitted_nodes() {
    let small = with_grant(&[0, 1, 2]);
    assert_refused(&small, "fewer than u_min");
    assert!(!small.charged.contains_key(&VICTIM), "nothing was charged");
    let absent = BTreeMap::from([(NodeIndex(4), Kind::RoundCommit)]);
    let outcome = attack_with(absent, Kind::UploadGrant, |aggregator, message| {
        let ServerMessage::UploadGrant(grant) = message else { unreachable!() };
        vec![UploadGrant { granted: NodeSet::full(5), ..grant }.signed_by(aggregator).into()]
    });
    assert_refused(&outcome, "includes nodes (by index: 4) outside the previous phase's set");
}

/// If the aggregator ignores a complaint, the node rejects the grant that includes the accused dealer (the sender of
/// the invalid shares), and so never uses a pairwise mask with that dealer.
#[test]
fn node_rejects_a_grant_that_includes_an_accused_dealer() {
    let mut cluster = six_node_cluster();
    let dealer = cluster.identities[2].clone();
    let corrupt_and_drop_complaint = |node: NodeIndex, message: NodeMessage| match message {
        NodeMessage::RoundCommit(mut commit) if node.0 == 2 => {
            commit.entries[0].parcel.sealed_shares[40] ^= 1;
            vec![commit.signed_by(&dealer).into()]
        }
        NodeMessage::Complaint(complaint) => {
            assert_eq!((node, complaint.against.to_string().as_str()), (VICTIM, "2"));
            Vec::new()
        }
        other => vec![other],
    };
    let vectors = cluster.vectors(2);
    let view = cluster.view(0, 0, 2);
    let tap = Tap::default();
    let outcome = run(
        &mut cluster,
        &view,
        &vectors,
        tap.script_with_hooks(|_, message| vec![message], corrupt_and_drop_complaint),
    );
    assert_refused(
        &outcome,
        "sent a set of granted nodes that includes nodes (by index: 2) outside the previous phase's set",
    );
    assert!(!outcome.charged.contains_key(&VICTIM));
}

#[test]
fn conflicting_grants_yield_equivocation_evidence() {
    let outcome = attack(Kind::UploadGrant, |aggregator, message| {
        let ServerMessage::UploadGrant(grant) = &message else { unreachable!() };
        let other =
            UploadGrant { granted: nodes(&[0, 1, 2, 3]), ..grant.clone() }.signed_by(aggregator);
        vec![message.clone(), message.clone(), other.into()]
    });
    assert_refused(&outcome, "two different UploadGrant");
    let (who, what) = verify_victim_evidence(&outcome);
    assert_eq!(who, Party::Aggregator);
    assert!(what.contains("two different UploadGrant messages in one context"), "{what}");
}

/// A node uploads only one vector per attempt, so it sends nothing new if a second grant arrives after the upload.
#[test]
fn second_grant_after_the_upload_causes_no_further_upload() {
    let mut cluster = cluster();
    let (mut outcome, grant) = run_until(&mut cluster, Kind::UploadGrant);
    let ServerMessage::UploadGrant(grant) = grant else { unreachable!() };
    let node = outcome.nodes.get_mut(&VICTIM).unwrap();
    assert!(node.handle(grant.clone().into()).unwrap().is_empty());
    let turn = UploadTurn { context: grant.context, first_chunk: 0 };
    node.handle(turn.into()).unwrap();
    only_upload(node.release_upload().unwrap());
    assert!(node.handle(grant.clone().into()).unwrap().is_empty(), "a duplicate grant is ignored");
    let other =
        UploadGrant { granted: nodes(&[0, 1, 2, 4]), ..grant }.signed_by(&cluster.aggregator);
    assert_blames(node.handle(other.into()), Party::Aggregator, "two different UploadGrant");
    assert_eq!(node.phase(), NodePhase::Faulted);
    let evidence = node.evidence().unwrap();
    assert_eq!(evidence.verify(&cluster.roster).unwrap().0, Party::Aggregator);
}

/// Verifies the evidence that the victim collected. Returns the guilty party and a description of its violation.
fn verify_victim_evidence(outcome: &common::Outcome) -> (Party, String) {
    let evidence = outcome.nodes[&VICTIM].evidence().expect("a proof");
    evidence.verify(&cluster().roster).unwrap()
}

#[test]
fn node_rejects_an_upload_turn_that_skips_chunks() {
    let skip = |first_chunk| {
        attack(Kind::UploadTurn, move |_, message| {
            vec![UploadTurn { context: message.context(), first_chunk }.into()]
        })
    };
    let outcome = skip(1);
    assert_refused(&outcome, "requested chunk 1 before the upload had started");
    assert!(!outcome.charged.contains_key(&VICTIM));
    assert_refused(&skip(u32::MAX), "requested chunk 4294967295");
    // After the upload, a request past the last chunk is also rejected.
    let mut cluster = cluster();
    let (mut outcome, message) = run_until(&mut cluster, Kind::SurvivorManifest);
    let node = outcome.nodes.get_mut(&VICTIM).unwrap();
    let turn = UploadTurn { context: message.context(), first_chunk: 2 };
    assert_blames(
        node.handle(turn.into()),
        Party::Aggregator,
        "asked for chunk 2, but the upload's chunk count is 1",
    );
}

/// The node reconnects while its charge is being persisted, and the aggregator repeats the turn. This is not a
/// violation.
#[test]
fn repeated_upload_turn_during_the_charge_is_ignored() {
    let mut cluster = cluster();
    let (mut outcome, grant) = run_until(&mut cluster, Kind::UploadGrant);
    let node = outcome.nodes.get_mut(&VICTIM).unwrap();
    node.handle(grant.clone()).unwrap();
    let turn = UploadTurn { context: grant.context(), first_chunk: 0 };
    node.handle(turn.clone().into()).unwrap();
    assert!(node.handle(turn.clone().into()).unwrap().is_empty());
    assert_eq!(node.phase(), NodePhase::AwaitingCharge);
    only_upload(node.release_upload().unwrap());
}

#[test]
fn node_rejects_an_upload_turn_before_the_grant() {
    let mut cluster = cluster();
    let (mut outcome, grant) = run_until(&mut cluster, Kind::UploadGrant);
    let node = outcome.nodes.get_mut(&VICTIM).unwrap();
    let turn = UploadTurn { context: grant.context(), first_chunk: 0 };
    let expected_text =
        "sent a message of type UploadTurn while this node was waiting for permission";
    assert_blames(node.handle(turn.into()), Party::Aggregator, expected_text);
}

/// A node that is asked to upload again sends identical bytes.
#[test]
fn repeated_upload_turn_sends_identical_bytes() {
    let mut cluster = cluster();
    let (mut outcome, grant) = run_until(&mut cluster, Kind::UploadGrant);
    let node = outcome.nodes.get_mut(&VICTIM).unwrap();
    node.handle(grant.clone()).unwrap();
    let turn = |first_chunk| UploadTurn { context: grant.context(), first_chunk }.into();
    node.handle(turn(0)).unwrap();
    let frames = |outputs| only_upload(outputs).map(|m| m.encode()).collect::<Vec<_>>();
    let first = frames(node.release_upload().unwrap());
    assert_eq!(first.len(), 2, "an upload consists of one chunk and the closing MaskedDone");
    for _ in 0..2 {
        assert_eq!(frames(node.handle(turn(0)).unwrap()), first);
    }
    assert_eq!(frames(node.handle(turn(1)).unwrap()), first[1..]);
}

/// A broken connection may need a few repeated uploads, but the node limits them, so that an aggregator cannot exhaust
/// the node's bandwidth.
#[test]
fn node_rejects_more_than_sixteen_upload_turns() {
    let mut cluster = cluster();
    let (mut outcome, grant) = run_until(&mut cluster, Kind::UploadGrant);
    let node = outcome.nodes.get_mut(&VICTIM).unwrap();
    node.handle(grant.clone()).unwrap();
    let turn = |first_chunk| UploadTurn { context: grant.context(), first_chunk }.into();
    node.handle(turn(0)).unwrap();
    only_upload(node.release_upload().unwrap());
    // The first request for chunk 1 shows progress, and does not count.
    only_upload(node.handle(turn(1)).unwrap());
    for request_number in 2..=16u32 {
        only_upload(node.handle(turn(request_number % 2)).unwrap());
    }
    let expected_text = "asked for the upload 17 times";
    assert_blames(node.handle(turn(0)), Party::Aggregator, expected_text);
    assert_eq!(node.phase(), NodePhase::Faulted);
}

/// Late upload turns and late sum chunks cause no further upload and are not violations.
#[test]
fn late_upload_turns_and_sum_chunks_are_ignored() {
    let mut cluster = cluster();
    let append_late_turn = |message: ServerMessage| {
        let context = message.context();
        let turn = ServerMessage::from(UploadTurn { context, first_chunk: 0 });
        match message {
            message @ (ServerMessage::SurvivorManifest(_)
            | ServerMessage::SurvivorQc(_)
            | ServerMessage::SumChunk(_)
            | ServerMessage::ResultQc(_)) => vec![message, turn],
            other => vec![other],
        }
    };
    let mut sum = None;
    let server = |node, message: ServerMessage| {
        if node != VICTIM {
            return vec![message];
        }
        if message.kind() == Kind::SumChunk {
            sum = Some(message.clone());
        }
        let repeated = (message.kind() == Kind::RoundResult).then(|| sum.clone().unwrap());
        let mut sent = append_late_turn(message);
        sent.extend(repeated);
        sent
    };
    let tap = Tap::default();
    let vectors = cluster.vectors(2);
    let view = cluster.view(0, 0, 2);
    let outcome = run(
        &mut cluster,
        &view,
        &vectors,
        tap.script_with_hooks(server, |_, message| vec![message]),
    );
    assert!(outcome.faults.is_empty(), "{outcome:?}");
    assert_eq!(outcome.node_certified.len(), 5);
    let recorded = tap.node.borrow();
    let uploads = recorded
        .iter()
        .filter(|(node, message)| *node == VICTIM && message.kind() == Kind::MaskedDone);
    assert_eq!(uploads.count(), 1, "a late turn causes no second upload");
    drop(recorded);
    // A sum chunk that arrives before the node has revealed its shares is a violation.
    let (mut outcome, manifest) = run_until(&mut self::cluster(), Kind::SurvivorManifest);
    let chunk = tributary_secagg::messages::SumChunk {
        context: manifest.context(),
        index: 0,
        data: vec![0; 12].into(),
    };
    let node = outcome.nodes.get_mut(&VICTIM).unwrap();
    let expected_text =
        "sent a message of type SumChunk while this node was waiting for the list of survivors";
    assert_blames(node.handle(chunk.into()), Party::Aggregator, expected_text);
}

// Out-of-order calls by the node's caller, and messages of the wrong context or phase.

#[test]
fn out_of_order_calls_are_reported_as_misuse() {
    let mut cluster = cluster();
    let (mut outcome, _) = run_until(&mut cluster, Kind::UploadGrant);
    let node = outcome.nodes.get_mut(&NodeIndex(0)).unwrap();
    let fault = node.provide_vector(vec![9u32; 3]).unwrap_err();
    assert!(matches!(fault, Fault::Misuse { .. }));
    assert_eq!(node.phase(), NodePhase::Faulted);
    let node = outcome.nodes.get_mut(&NodeIndex(1)).unwrap();
    assert!(matches!(node.release_upload().unwrap_err(), Fault::Misuse { .. }));
    let node = outcome.nodes.get_mut(&NodeIndex(2)).unwrap();
    assert!(matches!(node.acknowledge_result(Digest::ZERO).unwrap_err(), Fault::Misuse { .. }));
}

/// An upload turn makes the state machine request the budget charge, and sends no part of the vector.
#[test]
fn no_vector_is_sent_before_the_budget_charge() {
    let mut cluster = cluster();
    let (mut outcome, grant) = run_until(&mut cluster, Kind::UploadGrant);
    let node = outcome.nodes.get_mut(&VICTIM).unwrap();
    node.handle(grant.clone()).unwrap();
    let turn = UploadTurn { context: grant.context(), first_chunk: 0 };
    let outputs = node.handle(turn.into()).unwrap();
    assert!(matches!(outputs[..], [NodeOutput::ChargeNeeded { .. }]));
    assert_eq!(node.phase(), NodePhase::AwaitingCharge);
}

#[test]
fn node_rejects_a_message_of_another_context_or_phase() {
    let outcome = attack(Kind::UploadGrant, |aggregator, message| {
        let ServerMessage::UploadGrant(grant) = message else { unreachable!() };
        vec![UploadGrant { context: Digest::ZERO, ..grant }.signed_by(aggregator).into()]
    });
    assert_refused(&outcome, "for another context");
    let outcome = attack(Kind::UploadGrant, |_, message| {
        let context = message.context();
        let quorum = SurvivorQc {
            context,
            manifest: Digest::ZERO,
            signatures: Vec::new(),
            tags: Vec::new(),
        };
        vec![quorum.into(), message]
    });
    assert_refused(&outcome, "while this node was waiting for permission to upload");
}
