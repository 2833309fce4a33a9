//! Tests a malicious aggregator at the start of an attempt, and when it relays the *parcels* of secret shares from
//! their senders (*dealers*). The nodes reject every attack and identify the offender before any privacy budget is
//! charged. `VICTIM` is node 0. `cluster()` has five nodes and tolerates one corrupt node; its quorum, Shamir threshold
//! and `u_min` are all 4.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

use crate::common;

use std::collections::BTreeMap;

use common::attack::{
    Tap, VICTIM, assert_refused, attack, attack_in, cluster, nodes, six_node_cluster, with_grant,
    with_relay, with_relay_in, with_start,
};
use common::run;
use tributary_secagg::messages::{Kind, SignedMessage as _};
use tributary_secagg::{
    Digest, Evidence, Fault, Identity, LaneBits, NodeIndex, NodeSet, ParameterError, Party, Roster,
    ServerMessage, Thresholds, context, hash,
};

#[test]
fn an_untouched_round_succeeds() {
    let outcome = attack(Kind::SurvivorManifest, |_, message| vec![message]);
    assert_eq!(outcome.node_certified.len(), 5);
}

// ---- the start of an attempt

#[test]
fn node_rejects_a_start_with_a_different_state_hash() {
    let outcome = with_start(|start| start.view.state_hash = hash("other model", &[]));
    assert_refused(&outcome, "state hash");
}

#[test]
fn node_rejects_a_start_with_any_mismatched_field() {
    assert_refused(&with_start(|start| start.view.params_hash = Digest::ZERO), "parameter hash");
    assert_refused(&with_start(|start| start.view.operation = 2), "operation");
    assert_refused(&with_start(|start| start.view.vector_len = 7), "vector length");
    let narrow = LaneBits::new(16).unwrap();
    assert_refused(&with_start(|start| start.view.lane_bits = narrow), "lane width");
    assert_refused(&with_start(|start| start.view.previous = hash("fork", &[])), "previous result");
    assert_refused(&with_start(|start| start.view.round = 4), "round");
    assert_refused(&with_start(|start| start.view.attempt = 2), "attempt");
    assert_refused(&with_start(|start| start.epoch = 2), "epoch");
    assert_refused(&with_start(|start| start.context = Digest::ZERO), "context differs");
}

#[test]
fn node_rejects_a_cohort_below_u_min() {
    assert_refused(&with_start(|start| start.cohort = nodes(&[0, 1, 2])), "fewer than u_min");
}

/// A different cohort gives a different context, which no quorum of nodes signs.
#[test]
fn inconsistent_cohorts_give_incompatible_contexts() {
    assert_refused(&with_start(|start| start.cohort = nodes(&[0, 1, 2, 3])), "context differs");
    let mut cluster = cluster();
    let (roster, transcript) = (cluster.roster.clone(), cluster.facts.transcript);
    let outcome = attack_in(&mut cluster, BTreeMap::new(), Kind::RoundStart, |key, message| {
        let ServerMessage::RoundStart(mut start) = message else { unreachable!() };
        start.cohort = nodes(&[0, 1, 2, 3]);
        start.context = context(&roster, &transcript, &start.view, &start.cohort);
        vec![start.signed_by(key).into()]
    });
    // The victim has a different context, so it and the other parties reject each other's messages.
    assert_refused(&outcome, "for another context");
    assert!(!outcome.charged.contains_key(&VICTIM));
}

#[test]
fn node_rejects_any_node_set_that_omits_it() {
    let expected_text = "omits this node";
    assert_refused(&with_start(|start| start.cohort = nodes(&[1, 2, 3, 4])), expected_text);
    assert_refused(&with_relay(|relay| relay.committed = nodes(&[1, 2, 3, 4])), expected_text);
    let granted = with_grant(&[1, 2, 3, 4]);
    assert_refused(&granted, expected_text);
    assert!(!granted.charged.contains_key(&VICTIM), "nothing was charged");
}

/// No node can be counted twice, because sets are bitmaps and every list must be strictly ascending.
#[test]
fn duplicate_dealers_signers_and_keys_are_rejected() {
    let twice = with_relay(|relay| relay.parcels[1] = relay.parcels[0].clone());
    assert_refused(&twice, "dealers differ from the committed nodes");
    assert_refused(&with_relay(|relay| relay.quorum[1] = relay.quorum[0]), "counted twice");
    let honest = cluster().roster;
    let mut members = honest.members.clone();
    members[1] = members[0];
    let refusal = Roster::new(honest.job, members, honest.aggregator, honest.thresholds);
    assert!(matches!(refusal, Err(ParameterError::DuplicateKey { .. })));
    let as_member = honest.members[0];
    let refusal = Roster::new(honest.job, honest.members.clone(), as_member, honest.thresholds);
    assert!(
        matches!(refusal, Err(ParameterError::DuplicateKey { .. })),
        "the aggregator cannot share a member's key"
    );
}

#[test]
fn altered_thresholds_are_rejected_or_change_the_context() {
    // A roster with weak thresholds cannot be created ...
    let honest = cluster().roster;
    let good = honest.thresholds;
    let members = honest.members.clone();
    for (weak, threshold_name) in [
        (Thresholds { quorum: 3, ..good }, "quorum"),
        (Thresholds { shamir_t: 3, ..good }, "shamir_t"),
        (Thresholds { u_min: 3, ..good }, "u_min"),
        (Thresholds { corrupt: 3, ..good }, "quorum"),
    ] {
        let refusal = Roster::new(honest.job, members.clone(), honest.aggregator, weak);
        let message = refusal.unwrap_err().to_string();
        assert!(message.starts_with(&format!("{threshold_name} is")), "{message}");
    }
    // ... and one with other, still sound, thresholds gives another context.
    let other = Thresholds { u_min: 5, ..honest.thresholds };
    let other = Roster::new(honest.job, members, honest.aggregator, other).unwrap();
    assert_ne!(other.digest(), honest.digest());
    let outcome = with_start(|start| {
        let view = start.view.clone();
        let transcript = hash("epoch of the other roster", &[&other.digest().0]);
        start.context = context(&other, &transcript, &view, &start.cohort);
    });
    assert_refused(&outcome, "context differs");
}

#[test]
fn node_rejects_messages_not_signed_by_the_aggregator() {
    let stranger = Identity::generate().unwrap();
    for kind in [
        Kind::RoundStart,
        Kind::ShareRelay,
        Kind::UploadGrant,
        Kind::SurvivorManifest,
        Kind::RoundResult,
    ] {
        let outcome = attack(kind, |_, message| {
            vec![match message {
                ServerMessage::RoundStart(m) => m.signed_by(&stranger).into(),
                ServerMessage::ShareRelay(m) => m.signed_by(&stranger).into(),
                ServerMessage::UploadGrant(m) => m.signed_by(&stranger).into(),
                ServerMessage::SurvivorManifest(m) => m.signed_by(&stranger).into(),
                ServerMessage::RoundResult(m) => m.signed_by(&stranger).into(),
                other => other,
            }]
        });
        assert_refused(&outcome, "bad signature");
    }
}

// ---- the relay of the shares

/// The victim cannot distinguish tampering by the aggregator from a bad dealer, so it complains and would continue
/// without the dealer. The victim's vector is not in the sum, and the dealer's signed commit and the aggregator's
/// signed relay together prove that the aggregator altered the shares.
#[test]
fn tampered_share_ciphertexts_convict_the_aggregator() {
    type Change = fn(&mut tributary_secagg::messages::ShareRelay);
    let changes: [(Change, &str); 5] = [
        (
            |relay| relay.parcels[1].slot += 1,
            "share index differs from the one that the graph assigns to this node",
        ),
        (|relay| relay.parcels[1].sealed_shares = relay.parcels[2].sealed_shares, "do not decrypt"),
        (|relay| relay.parcels[1].sealed_shares[30] ^= 1, "do not decrypt"),
        (|relay| relay.parcels[1].edge_tag[0] ^= 1, "published edge tag"),
        (|relay| relay.parcels[1].escrow_share_hash = Digest::ZERO, "their published hashes"),
    ];
    for (change, expected_text) in changes {
        let mut cluster = six_node_cluster();
        let aggregator = cluster.aggregator.clone();
        let tap = Tap::default();
        let server = move |node, message: ServerMessage| match message {
            ServerMessage::ShareRelay(mut relay) if node == VICTIM => {
                change(&mut relay);
                vec![relay.signed_by(&aggregator).into()]
            }
            other => vec![other],
        };
        let vectors = cluster.vectors(3);
        let view = cluster.view(0, 0, 3);
        let script = tap.script_with_hooks(server, |_, message| vec![message]);
        let outcome = run(&mut cluster, &view, &vectors, script);
        let [(by, dealer, why)] = outcome.complaints.as_slice() else { panic!("{outcome:?}") };
        assert_eq!((*by, *dealer), (VICTIM, NodeIndex(2)));
        assert!(why.contains(expected_text), "{why}");
        // The aggregator's state machine is honest and sent no such relay, so it evicts the victim for acknowledging
        // the tampered relay. It evicts no other node.
        let expected_text = "acknowledged a share relay other than the one it was sent";
        assert_eq!(outcome.evicted, BTreeMap::from([(VICTIM, expected_text.to_owned())]));
        assert!(outcome.evidence.is_empty(), "there is no evidence against the victim");
        let rest = NodeSet::from_nodes(6, [1, 2, 3, 4, 5].map(NodeIndex));
        assert_eq!(outcome.unmasked.unwrap().1, rest);
        assert!(!outcome.charged.contains_key(&VICTIM));
        let evidence = Evidence::AlteredRelay {
            commit: tap.frame_from_node(2, Kind::RoundCommit),
            relay: tap.frame_to_node(0, Kind::ShareRelay),
        };
        let (who, what) = evidence.verify(&cluster.roster).unwrap();
        assert_eq!(who, Party::Aggregator);
        assert!(what.contains("altered the shares of node 2 for node 0"), "{what}");
    }
}

/// If too few dealers remain, the node stops and names two suspects: the first dealer with invalid shares, and the
/// aggregator.
#[test]
fn node_stops_if_too_many_share_ciphertexts_are_invalid() {
    let outcome = with_relay(|relay| {
        let [first, second, ..] = relay.parcels.as_mut_slice() else { unreachable!() };
        std::mem::swap(&mut first.sealed_shares, &mut second.sealed_shares);
    });
    let fault = &outcome.faults[&VICTIM];
    assert!(matches!(fault, Fault::Disputed { node: NodeIndex(1), .. }), "{fault}");
    assert!(
        fault.to_string().contains("nodes 1, 2, and too few nodes remain to continue"),
        "{fault}"
    );
    assert_eq!(fault.suspects(), [Party::Node(NodeIndex(1)), Party::Aggregator]);
    assert_eq!(fault.blamed(), None);
    assert!(!outcome.charged.contains_key(&VICTIM));
}

#[test]
fn node_rejects_missing_or_misrouted_share_parcels() {
    let swapped = with_relay(|relay| relay.parcels.swap(0, 1));
    assert_refused(&swapped, "dealers differ from the committed nodes");
    assert_refused(&with_relay(|relay| relay.parcels[0].to = NodeIndex(2)), "for another node");
    let missing = with_relay(|relay| relay.parcels.truncate(3));
    assert_refused(&missing, "dealers differ from the committed nodes");
}

/// Shares from an earlier attempt cannot be decrypted with this attempt's keys.
#[test]
fn node_rejects_shares_replayed_from_an_earlier_attempt() {
    let mut cluster = six_node_cluster();
    let aggregator = cluster.aggregator.clone();
    let first = Tap::default();
    let vectors = cluster.vectors(2);
    let view = cluster.view(0, 0, 2);
    run(&mut cluster, &view, &vectors, first.script());
    let ServerMessage::ShareRelay(old) = first.sent_to(0, Kind::ShareRelay) else { panic!() };
    let second = Tap::default();
    let server = |node, message: ServerMessage| match message {
        ServerMessage::ShareRelay(mut relay) if node == VICTIM => {
            let (old, new) = (&old.parcels[1], &mut relay.parcels[1]);
            new.sealed_shares = old.sealed_shares;
            (new.self_share_hash, new.escrow_share_hash) =
                (old.self_share_hash, old.escrow_share_hash);
            vec![relay.signed_by(&aggregator).into()]
        }
        other => vec![other],
    };
    let view = cluster.view(0, 1, 2);
    let script = second.script_with_hooks(server, |_, message| vec![message]);
    let outcome = run(&mut cluster, &view, &vectors, script);
    let [(VICTIM, NodeIndex(2), why)] = outcome.complaints.as_slice() else { panic!() };
    assert!(why.contains("do not decrypt under the pair's key and this context"), "{why}");
    let evidence = Evidence::AlteredRelay {
        commit: second.frame_from_node(2, Kind::RoundCommit),
        relay: second.frame_to_node(0, Kind::ShareRelay),
    };
    assert_eq!(evidence.verify(&cluster.roster).unwrap().0, Party::Aggregator);
    // Replaying the earlier attempt's entire `ShareRelay` fails too, because its context differs.
    let view = cluster.view(0, 2, 2);
    let script = common::Script {
        server: Some(Box::new(|node, message: ServerMessage| {
            if node == VICTIM && message.kind() == Kind::ShareRelay {
                return vec![old.clone().into()];
            }
            vec![message]
        })),
        ..common::Script::default()
    };
    assert_refused(&run(&mut cluster, &view, &vectors, script), "for another context");
}

/// Every node signs the context, but exactly a quorum of the signatures is relayed. A certificate with more signatures
/// is rejected even if all of them are valid.
#[test]
fn context_certificate_with_surplus_signers_is_rejected() {
    let mut cluster = cluster();
    let identity = cluster.identities[4].clone();
    let outcome = with_relay_in(&mut cluster, |relay| {
        assert_eq!(relay.quorum.len(), 4);
        let statement = tributary_secagg::messages::quorum_statement(&relay.context);
        relay.quorum.push((NodeIndex(4), identity.sign(&statement.0)));
    });
    assert_refused(&outcome, "5 signatures exceed the quorum size of 4");
    assert!(!outcome.charged.contains_key(&VICTIM));
}

#[test]
fn context_certificate_with_invalid_signers_is_rejected() {
    assert_refused(
        &with_relay(|relay| relay.quorum.truncate(3)),
        "3 signatures are below the quorum of 4",
    );
    assert_refused(&with_relay(|relay| relay.quorum[1] = relay.quorum[0]), "counted twice");
    assert_refused(&with_relay(|relay| relay.quorum.swap(0, 1)), "counted twice or out of order");
    assert_refused(&with_relay(|relay| relay.quorum[2].1[7] ^= 1), "signature of node 2 is forged");
    let outcome = with_relay(|relay| {
        relay.committed = nodes(&[0, 1, 2]);
        relay.parcels.truncate(2);
    });
    assert_refused(&outcome, "fewer than u_min");
    // The aggregator's set of committed nodes omits node 5.
    let mut cluster = six_node_cluster();
    let outcome = with_relay_in(&mut cluster, |relay| {
        relay.committed.remove(NodeIndex(5));
        relay.parcels.pop();
        let last = relay.quorum[3].1;
        relay.quorum[3] = (NodeIndex(5), last);
    });
    assert_refused(&outcome, "signer 5 is not eligible");
}
