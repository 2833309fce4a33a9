//! A step-by-step tutorial on one round of secure aggregation.
//!
//! Five agencies sum their vectors. One of them loses its connection after it is granted permission to upload, but
//! before it uploads. Read this file from top to bottom to learn what is sent when, what a node's program has to do,
//! and what the aggregator sees.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic fails the test"
)]

use crate::common;

use std::collections::BTreeMap;

use common::{Cluster, plain_sum, sends, state_of, words};
use tributary_secagg::messages::{Kind, SumChunk};
use tributary_secagg::{
    NodeIndex, NodeMessage, NodeOutput, NodePhase, NodeRound, NodeSet, ServerMessage, ServerOutput,
    ServerPhase, ServerRound,
};

/// The agency whose connection fails.
const DROPOUT: NodeIndex = NodeIndex(3);

/// Delivers one message to each node and collects the nodes' outputs.
fn deliver(
    nodes: &mut BTreeMap<NodeIndex, NodeRound>,
    messages: Vec<ServerOutput>,
) -> Vec<(NodeIndex, NodeOutput)> {
    let mut node_outputs = Vec::new();
    for (node, message) in sends(messages) {
        let machine = nodes.get_mut(&node).unwrap();
        for output in machine.handle(message).unwrap() {
            node_outputs.push((node, output));
        }
    }
    node_outputs
}

/// Hands the aggregator everything the nodes send.
fn collect(
    server: &mut ServerRound,
    node_outputs: Vec<(NodeIndex, NodeOutput)>,
) -> Vec<ServerOutput> {
    let mut out = Vec::new();
    for (node, output) in node_outputs {
        let messages: Vec<NodeMessage> = match output {
            NodeOutput::Send(message) => vec![message],
            NodeOutput::Upload(upload) => upload.collect(),
            _ => Vec::new(),
        };
        for message in messages {
            out.extend(server.handle(node, message).unwrap());
        }
    }
    out
}

#[test]
fn five_nodes_complete_a_round_with_one_dropout() {
    // Before the first round, the nodes have agreed on pairwise keys (a key epoch). A fraction of 0.2 of the five
    // nodes, that is one node, may be corrupt, and one node may drop out. A quorum is therefore four signatures, four
    // shares reconstruct a seed, and a sum needs at least four survivors. R0 to R6 below are the steps of
    // `PROTOCOL.md`.
    let mut cluster = Cluster::new(5, 0.2, 0.2, 4);
    let t = cluster.roster.thresholds;
    assert_eq!((t.n, t.corrupt, t.quorum, t.shamir_t, t.u_min), (5, 1, 4, 4, 4));
    let vectors = cluster.vectors(10);
    let view = cluster.view(0, 0, 10);

    // R0. The aggregator invites all nodes to round 0, attempt 0.
    let (mut server, invitations) =
        ServerRound::open(&cluster.server, &cluster.facts, view.clone(), NodeSet::full(5)).unwrap();

    // R1. Each node compares the invitation with its own model hash, hash of the round's public parameters, and round
    // number, and computes the context (the hash that identifies this attempt) itself. It draws two seeds: b generates
    // its self mask, and z encrypts its edges (the secrets behind its pairwise masks). It deals Shamir shares of both
    // seeds to all nodes. The caller stores the advanced key ratchet before it sends the commit, the signed message
    // that carries those shares. The ratchet derives fresh keys for every attempt.
    let mut nodes = BTreeMap::new();
    let mut commits = Vec::new();
    for (node, message) in sends(invitations) {
        let ServerMessage::RoundStart(start) = message else { panic!("expected an invitation") };
        let (machine, commit) = cluster.open_node(node, start, &view).unwrap();
        assert_eq!(machine.ctx(), server.ctx());
        let _stored = cluster.epochs[usize::from(node.0)].to_secret_bytes();
        nodes.insert(node, machine);
        commits.push((node, NodeOutput::Send(commit)));
    }
    let relays = collect(&mut server, commits);
    assert_eq!(server.phase(), ServerPhase::Training);

    // Each node receives the shares that the other nodes dealt to it, and proof that a quorum signed the same context
    // hash. Invalid shares would be detected here. The state machine then asks its caller for the vector, which a real
    // node has been computing in the meantime.
    let node_outputs = deliver(&mut nodes, relays);
    assert!(node_outputs.iter().all(|(_, output)| *output == NodeOutput::VectorNeeded));

    // R2. The vectors are passed to the state machines. No vector data is sent yet.
    let mut ready = Vec::new();
    for (node, machine) in &mut nodes {
        let x = vectors[usize::from(node.0)].clone();
        let outputs = machine.provide_vector(x).unwrap();
        ready.extend(outputs.into_iter().map(|output| (*node, output)));
    }
    let grants = collect(&mut server, ready);
    assert_eq!(server.phase(), ServerPhase::Uploading);

    // R3. The grant lists the nodes that may upload (the set P2 in `PROTOCOL.md`), and each node adds one pairwise mask
    // for each other node in that set. The aggregator lets four nodes upload at a time. When a node's turn comes, its
    // state machine asks the caller to charge the privacy budget.
    let charges = deliver(&mut nodes, grants);
    assert_eq!(charges.len(), 4);

    // One agency now loses its connection permanently. Each other node has added a pairwise mask shared with that
    // agency, and those masks will not cancel in the sum.
    let mut uploads = Vec::new();
    for (node, output) in charges {
        assert!(matches!(output, NodeOutput::ChargeNeeded { .. }));
        if node == DROPOUT {
            continue;
        }
        // A real node persists the budget charge at this point.
        let outputs = nodes.get_mut(&node).unwrap().release_upload().unwrap();
        uploads.extend(outputs.into_iter().map(|output| (node, output)));
    }
    // The uploaded bytes are masked and differ from the vector.
    for (node, output) in &uploads {
        let NodeOutput::Upload(upload) = output else { panic!("expected an upload") };
        for message in upload.clone() {
            if let NodeMessage::MaskedChunk(chunk) = message {
                let bytes: Vec<u8> = vectors[usize::from(node.0)]
                    .iter()
                    .flat_map(|lane| lane.to_le_bytes())
                    .collect();
                assert_ne!(chunk.data, bytes);
            }
        }
    }
    // The fifth node gets its turn as soon as one upload completes.
    let turns = collect(&mut server, uploads);
    for (node, _) in deliver(&mut nodes, turns) {
        let outputs = nodes.get_mut(&node).unwrap().release_upload().unwrap();
        let last = outputs.into_iter().map(|output| (node, output)).collect();
        assert!(collect(&mut server, last).is_empty());
    }
    assert_eq!(server.waiting_for(), NodeSet::from_nodes(5, [DROPOUT]));
    let manifests = server.drop_node(DROPOUT);

    // R4. The aggregator fixes the survivors U. Every survivor checks and signs this list, the survivor manifest; it
    // will never sign another in this context.
    let survivors = NodeSet::from_nodes(5, [0, 1, 2, 4].map(NodeIndex));
    assert_eq!(server.survivors(), Some(&survivors));
    let acknowledgements = deliver(&mut nodes, manifests);
    let quorums = collect(&mut server, acknowledgements);

    // R5. Once a survivor sees four signatures on the manifest that it signed, it reveals shares that it holds: those
    // of the self seed b for each survivor, and that of the escrow seed z for the dropout.
    let shares = deliver(&mut nodes, quorums);
    for (_, output) in &shares {
        let NodeOutput::Send(NodeMessage::UnmaskShares(shares)) = output else {
            panic!("expected shares")
        };
        let owners: Vec<_> = shares.self_shares.iter().map(|(node, _)| *node).collect();
        assert_eq!(owners, survivors.iter().collect::<Vec<_>>());
        let owners: Vec<_> = shares.escrow_shares.iter().map(|(node, _)| *node).collect();
        assert_eq!(owners, [DROPOUT]);
    }

    // With b the aggregator removes the survivors' self masks. With z it decrypts the dropout's edges and removes the
    // pairwise masks that did not cancel.
    let results = collect(&mut server, shares);
    let sum = results
        .iter()
        .find_map(|output| match output {
            ServerOutput::Opened { sum, survivors: found, .. } => {
                assert_eq!(*found, survivors);
                Some(words(&sum.unpack()))
            }
            _ => None,
        })
        .unwrap();
    assert_eq!(sum, plain_sum(&vectors, &survivors));

    // R6. Every survivor gets the sum and computes the new state from it. In this test, the state is simply the hash of
    // the sum. The aggregator also computes the state.
    let state = state_of(&sum);
    assert!(server.provide_state(state).is_empty());
    let mut attestations = Vec::new();
    for (node, output) in deliver(&mut nodes, results) {
        let NodeOutput::Opened { sum: received, .. } = output else { panic!("expected the sum") };
        assert_eq!(words(&received), sum);
        let machine = nodes.get_mut(&node).unwrap();
        let outputs = machine.acknowledge_result(state_of(&words(&received))).unwrap();
        attestations.extend(outputs.into_iter().map(|output| (node, output)));
    }

    // Four signatures on one state certify the result. Only now may the resulting model be exported, and the next
    // round's context includes this certificate's digest.
    let certificates = collect(&mut server, attestations);
    assert_eq!(server.phase(), ServerPhase::Certified);
    let mut digests = Vec::new();
    for (_, output) in deliver(&mut nodes, certificates) {
        let NodeOutput::Certified(certificate) = output else { panic!("expected a certificate") };
        certificate.verify(&cluster.roster).unwrap();
        assert_eq!((certificate.state_hash, &certificate.survivors), (state, &survivors));
        digests.push(certificate.digest());
    }
    assert!(digests.len() == 4 && digests.iter().all(|digest| *digest == digests[0]));
    for (node, machine) in &nodes {
        let expected =
            if *node == DROPOUT { NodePhase::AwaitingCharge } else { NodePhase::Certified };
        assert_eq!(machine.phase(), expected);
    }
}

/// Each message is encoded as a self-contained frame, which the transport can treat as opaque bytes.
#[test]
fn message_round_trips_through_its_frame() {
    let chunk = SumChunk {
        context: tributary_secagg::hash("context", &[]),
        index: 7,
        data: vec![1, 2, 3].into(),
    };
    let message = ServerMessage::from(chunk);
    let bytes = message.encode();
    let limits = tributary_secagg::Limits::for_members(5);
    assert_eq!(ServerMessage::decode(&bytes, &limits).unwrap(), message);
    assert_eq!(message.kind(), Kind::SumChunk);
}
