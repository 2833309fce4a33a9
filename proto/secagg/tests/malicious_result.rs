//! A malicious aggregator at the end of a round: wrong sums, different sums for
//! different nodes, and invalid certificates.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

use crate::common;

use common::attack::{
    VICTIM, assert_blames, assert_refused, attack, cluster, only_send, run_until,
};
use common::{Script, lanes, run, state_of, words};
use tributary_secagg::messages::{Kind, ResultAck, ResultQc, SignedMessage as _, SurvivorAck};
use tributary_secagg::{
    Digest, Fault, NodeIndex, NodeMessage, NodeOutput, NodePhase, Party, ServerMessage, VectorKind,
    hash, vector_root,
};

#[test]
fn node_rejects_a_sum_that_contradicts_its_root() {
    let outcome = attack(Kind::RoundResult, |aggregator, message| {
        let ServerMessage::RoundResult(mut result) = message else { unreachable!() };
        result.sum_root = Digest::ZERO;
        vec![result.signed_by(aggregator).into()]
    });
    assert_refused(&outcome, "signed the sum root");
    let outcome = attack(Kind::SumChunk, |_, message| {
        let ServerMessage::SumChunk(mut chunk) = message else { unreachable!() };
        let mut data = chunk.data.to_vec();
        data[0] ^= 1;
        chunk.data = data.into();
        vec![chunk.into()]
    });
    assert_refused(&outcome, "signed the sum root");
    let outcome = attack(Kind::SumChunk, |_, _| Vec::new());
    assert_refused(&outcome, "ended its vector after 0 of 1 chunks");
    let outcome = attack(Kind::SumChunk, |_, message| {
        let ServerMessage::SumChunk(chunk) = &message else { unreachable!() };
        let mut surplus_chunk = chunk.clone();
        surplus_chunk.index = 1;
        vec![message.clone(), surplus_chunk.into()]
    });
    // `attack` uses vectors of six lanes, which fit into one chunk.
    assert_refused(&outcome, "more than the 6 lanes");
}

/// The aggregator sends one node a different, validly signed sum. The node cannot detect this alone, but no quorum
/// certifies that sum, and the round certificate shows the node that the other nodes received another sum.
#[test]
fn certificate_exposes_a_different_sum_sent_to_one_node() {
    let mut cluster = cluster();
    let aggregator = cluster.aggregator.clone();
    let vectors = cluster.vectors(3);
    let view = cluster.view(0, 0, 3);
    let fake = vec![1u32, 2, 3];
    let bits = view.lane_bits;
    let hook = |node: NodeIndex, message: ServerMessage| match message {
        ServerMessage::SumChunk(mut chunk) if node == VICTIM => {
            chunk.data = lanes(bits, &fake).pack(bits).into();
            vec![chunk.into()]
        }
        ServerMessage::RoundResult(mut result) if node == VICTIM => {
            result.sum_root =
                vector_root(VectorKind::Sum, &result.context, bits, &lanes(bits, &fake));
            vec![result.signed_by(&aggregator).into()]
        }
        ServerMessage::Abort(_) => Vec::new(),
        other => vec![other],
    };
    let script = Script { server: Some(Box::new(hook)), ..Script::default() };
    let mut outcome = run(&mut cluster, &view, &vectors, script);
    assert_eq!(outcome.sums[&VICTIM], fake);
    let quorum = outcome.certified.clone().unwrap();
    assert!(quorum.signatures.iter().all(|(node, _)| *node != VICTIM));
    let victim = outcome.nodes.get_mut(&VICTIM).unwrap();
    let fault = victim.handle(quorum.into()).unwrap_err();
    assert!(fault.to_string().contains("sent this node a sum (root"), "{fault}");
}

#[test]
fn invalid_result_certificates_are_rejected() {
    let mut cluster = cluster();
    let vectors = cluster.vectors(2);
    let view = cluster.view(0, 0, 2);
    let outcome = run(&mut cluster, &view, &vectors, Script::default());
    let quorum = outcome.certified.unwrap();
    let roster = &cluster.roster;
    assert!(quorum.verify(roster).is_ok());
    assert_eq!(quorum.signatures.len(), 4, "exactly a quorum of signatures");
    // A certificate with a fifth signature is rejected, because no party verifies more signatures than the quorum size.
    let signed_by_all = ResultQc {
        signatures: (0u16..)
            .map(NodeIndex)
            .zip(&cluster.identities)
            .map(|(node, identity)| (node, ack_of(&quorum).signed_by(identity).signature))
            .collect(),
        ..quorum.clone()
    };
    let expected_text = "5 signatures exceed the quorum size of 4";
    assert_blames(signed_by_all.verify(roster), Party::Aggregator, expected_text);
    assert_eq!(signed_by_all.digest(), quorum.digest());
    // The certificate's digest does not depend on which quorum of nodes signed it.
    for left_out in 0..5 {
        let mut good = signed_by_all.clone();
        good.signatures.remove(left_out);
        assert!(good.verify(roster).is_ok());
        assert_eq!(good.digest(), quorum.digest());
        good.signatures.remove(1);
        let expected_text = "3 signatures are below the quorum of 4";
        assert_blames(good.verify(roster), Party::Aggregator, expected_text);
    }
    let good = quorum;
    let mut bad = vec![good.clone(); 7];
    bad[0].signatures[1] = bad[0].signatures[0];
    bad[1].signatures.swap(0, 1);
    bad[2].sum_root = Digest::ZERO;
    bad[3].state_hash = Digest::ZERO;
    bad[4].survivors.remove(NodeIndex(4));
    bad[5].context = Digest::ZERO;
    bad[6].signatures[3].1[3] ^= 1;
    for bad in bad {
        assert!(bad.verify(roster).is_err());
    }
    // A `SurvivorAck` signs a different statement, so its signature cannot be reused in a result certificate.
    let other = SurvivorAck {
        context: good.context,
        manifest: good.manifest_hash,
        signature: [0; 64],
        tags: Vec::new(),
    };
    assert_ne!(ack_of(&good).statement(), other.statement());
}

/// Returns the unsigned `ResultAck` that a certificate's signatures cover.
fn ack_of(certificate: &ResultQc) -> ResultAck {
    ResultAck {
        context: certificate.context,
        manifest: certificate.manifest_hash,
        sum_root: certificate.sum_root,
        state_hash: certificate.state_hash,
        survivors: certificate.survivors.clone(),
        signature: [0; 64],
    }
}

/// A certificate with more signatures than a quorum is rejected, which bounds the verification work that a sender can
/// cause.
#[test]
fn node_rejects_a_certificate_with_surplus_signatures() {
    let identities = cluster().identities;
    let outcome = attack(Kind::ResultQc, |_, message| {
        let ServerMessage::ResultQc(mut quorum) = message else { unreachable!() };
        assert_eq!(quorum.signatures.len(), 4);
        let missing = (0..5)
            .map(NodeIndex)
            .find(|node| quorum.signatures.iter().all(|(signer, _)| signer != node));
        let missing = missing.unwrap();
        let signature = ack_of(&quorum).signed_by(&identities[usize::from(missing.0)]).signature;
        quorum.signatures.push((missing, signature));
        quorum.signatures.sort();
        vec![quorum.into()]
    });
    assert_refused(
        &outcome,
        "presented a bad result certificate: 5 signatures exceed the quorum size of 4",
    );
}

/// A slow node may receive the certificate before it has computed the new model state. The node compares its state with
/// the certificate's afterwards: an equal state is certified, and a different state returns `Fault::Incompatible`.
#[test]
fn early_certificate_is_checked_against_the_nodes_state() {
    let mut cluster = cluster();
    let (mut outcome, message) = run_until(&mut cluster, Kind::RoundResult);
    let ServerMessage::RoundResult(result) = message else { unreachable!() };
    let (sum, survivors) = outcome.unmasked.clone().unwrap();
    let state = state_of(&sum);
    // The nodes `slow` and `wrong` receive the certificate before they have computed the new model state. `slow` then
    // computes the certified state, and `wrong` a different one.
    let (slow, wrong) = (VICTIM, NodeIndex(1));
    let mut signatures = Vec::new();
    for (node, machine) in &mut outcome.nodes {
        let outputs = machine.handle(result.clone().into()).unwrap();
        assert!(matches!(&outputs[..], [NodeOutput::Opened { sum: found, .. }]
            if words(found) == sum));
        // The test signs for `slow` and `wrong` directly, so their state machines are still waiting for the new model
        // state.
        let ack = match *node {
            node if node == slow || node == wrong => ResultAck {
                context: result.context,
                manifest: result.manifest,
                sum_root: result.sum_root,
                state_hash: state,
                survivors: survivors.clone(),
                signature: [0; 64],
            }
            .signed_by(&cluster.identities[usize::from(node.0)]),
            _ => match only_send(machine.acknowledge_result(state).unwrap()) {
                NodeMessage::ResultAck(ack) => ack,
                other => panic!("unexpected {other:?}"),
            },
        };
        signatures.push((*node, ack.signature));
    }
    signatures.truncate(4);
    let certificate = ResultQc {
        context: result.context,
        manifest_hash: result.manifest,
        sum_root: result.sum_root,
        state_hash: state,
        survivors,
        signatures,
    };
    let machine = outcome.nodes.get_mut(&slow).unwrap();
    assert!(machine.handle(certificate.clone().into()).unwrap().is_empty());
    assert_eq!(machine.phase(), NodePhase::Opened);
    let outputs = machine.acknowledge_result(state).unwrap();
    assert_eq!(outputs.last(), Some(&NodeOutput::Certified(certificate.clone())));
    assert_eq!(machine.phase(), NodePhase::Certified);
    let machine = outcome.nodes.get_mut(&wrong).unwrap();
    assert!(machine.handle(certificate.into()).unwrap().is_empty());
    let fault = machine.acknowledge_result(hash("another state", &[])).unwrap_err();
    assert!(matches!(fault, Fault::Incompatible { .. }), "{fault}");
}
