//! Test vectors of complete rounds with fixed ratchet keys and randomness, and of evidence of protocol violations built
//! from their frames. `PROTOCOL.md` defines the terms.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tributary_secagg::messages::{Kind, RoundCommit, ShareRelay, SignedMessage as _, UnmaskShares};
use tributary_secagg::{
    Digest, EpochFacts, Evidence, LaneBits, Lanes, Limits, NodeConfig, NodeEpoch, NodeIndex,
    NodeMessage, NodeOutput, NodeRound, NodeSet, Party, Roster, RoundView, ServerConfig,
    ServerMessage, ServerOutput, ServerRound, Thresholds, hash,
};

use super::{
    HashRng, digest, hex_json, identity, lanes, list, number, object, roster, set, text,
    thresholds_json,
};
use super::{view, view_fields, words};

const MAX_ATTEMPTS: u16 = 4;

/// A test case. `thresholds` and `coin` determine the communication graph, and a vector has `length` lanes of `bits`
/// bits. `lost` holds the index of the node that drops out and the first kind of message that it fails to send.
struct Case {
    thresholds: Thresholds,
    coin: Digest,
    bits: u8,
    length: u32,
    lost: (u16, Kind),
}

fn cases() -> Vec<Case> {
    let complete = Thresholds::complete_graph(4, 0.0, 0.25, 3).unwrap();
    let sparse = Thresholds { n: 8, corrupt: 0, quorum: 5, shamir_t: 5, u_min: 5, degree: 6 };
    let case = |thresholds, coin, bits, length, lost| Case { thresholds, coin, bits, length, lost };
    vec![
        case(complete, Digest::ZERO, 26, 5, (1, Kind::MaskedDone)),
        case(complete, Digest::ZERO, 32, 3, (0, Kind::Ready)),
        case(sparse, digest("coin"), 11, 9, (6, Kind::MaskedDone)),
        case(sparse, digest("coin"), 16, 4, (2, Kind::UnmaskShares)),
    ]
}

/// The recorded messages of a round.
struct RoundTranscript {
    roster: Roster,
    coin: Digest,
    /// The round's JSON object for the file of test vectors.
    entry: String,
    /// The messages that each node sent.
    sent: BTreeMap<(NodeIndex, Kind), NodeMessage>,
    /// The messages that each node received.
    received: BTreeMap<(NodeIndex, Kind), ServerMessage>,
}

pub fn rounds() -> Vec<String> {
    cases().iter().map(|case| run_case(case).entry).collect()
}

/// Returns the initial chain key of two nodes.
fn initial_chain_key(one: u16, other: u16) -> [u8; 32] {
    let (low, high) = (one.min(other), one.max(other));
    hash("test chain", &[&low.to_le_bytes(), &high.to_le_bytes()]).0
}

/// Returns epoch 3 in the format of `NodeEpoch::to_secret_bytes`, with all nodes as members and the ratchet at step
/// zero.
fn encode_fresh_epoch(roster: &Roster, me: u16, coin: &Digest, peers: &NodeSet) -> Vec<u8> {
    // The first byte is the format version.
    let mut bytes = vec![2u8];
    bytes.extend(roster.digest().0);
    bytes.extend(me.to_le_bytes());
    bytes.extend(3u32.to_le_bytes());
    bytes.extend(digest("transcript").0);
    bytes.extend(coin.0);
    bytes.extend(NodeSet::full(roster.size()).encode());
    // The attempt limit, the last spent attempt (presence flag, round and attempt) and the ratchet step are all zero.
    bytes.extend([0; 2 + 1 + 4 + 2 + 8]);
    bytes.extend(peers.encode());
    bytes.extend(peers.iter().flat_map(|peer| initial_chain_key(me, peer.0)));
    bytes
}

/// A node with its own deterministic RNG.
struct TestNode {
    config: NodeConfig,
    epoch: NodeEpoch,
    draws: HashRng,
    vector: Lanes,
    round: Option<NodeRound>,
}

impl TestNode {
    fn handle_message(&mut self, message: ServerMessage, view: &RoundView) -> Vec<NodeMessage> {
        let outputs = match message {
            ServerMessage::RoundStart(start) => {
                let (config, draws) = (&self.config, &mut self.draws);
                let epoch = &mut self.epoch;
                let (round, commit) =
                    NodeRound::open(config, epoch, MAX_ATTEMPTS, start, view, draws).unwrap();
                self.round = Some(round);
                vec![NodeOutput::Send(commit)]
            }
            message => self.round.as_mut().unwrap().handle(message).unwrap(),
        };
        let mut sent = Vec::new();
        self.execute_outputs(outputs, &mut sent);
        sent
    }

    fn execute_outputs(&mut self, outputs: Vec<NodeOutput>, sent: &mut Vec<NodeMessage>) {
        let round = self.round.as_mut().unwrap();
        for output in outputs {
            let more = match output {
                NodeOutput::Send(message) => {
                    sent.push(message);
                    continue;
                }
                NodeOutput::Upload(upload) => {
                    sent.extend(upload);
                    continue;
                }
                NodeOutput::VectorNeeded => round.provide_vector(self.vector.clone()),
                NodeOutput::ChargeNeeded { .. } => round.release_upload(),
                NodeOutput::Opened { sum, .. } => round.acknowledge_result(state_of(&sum)),
                _ => continue,
            };
            return self.execute_outputs(more.unwrap(), sent);
        }
    }
}

/// Returns the hash of the sum (4 bytes per element), which serves as the hash of the model state.
fn state_of(sum: &Lanes) -> Digest {
    let bytes: Vec<u8> = match sum {
        Lanes::Narrow(words) => {
            words.iter().flat_map(|word| u32::from(*word).to_le_bytes()).collect()
        }
        Lanes::Wide(words) => words.iter().flat_map(|word| word.to_le_bytes()).collect(),
    };
    hash("test state", &[&bytes])
}

fn run_case(case: &Case) -> RoundTranscript {
    let roster = roster(case.thresholds);
    let (n, shared) = (roster.size(), Arc::new(roster.clone()));
    let graph = tributary_secagg::Graph::new(&case.thresholds, &case.coin);
    let view = view(case.bits, case.length);
    let bits = LaneBits::new(case.bits).unwrap();
    let test_node = |node: u16| {
        let peers = graph.peers(NodeIndex(node));
        let bytes = encode_fresh_epoch(&roster, node, &case.coin, &peers);
        // Node `i` skips the first `i` values of a fixed sequence, so that the nodes' vectors differ.
        let mut vector = lanes(bits, usize::from(node) + case.length as usize).reduced(bits);
        match &mut vector {
            Lanes::Narrow(words) => drop(words.drain(..usize::from(node))),
            Lanes::Wide(words) => drop(words.drain(..usize::from(node))),
        }
        let identity = Arc::new(identity(node));
        TestNode {
            config: NodeConfig::new(shared.clone(), NodeIndex(node), identity).unwrap(),
            epoch: NodeEpoch::from_secret_bytes(&roster, &bytes).unwrap(),
            draws: HashRng::new(&node.to_le_bytes()),
            vector,
            round: None,
        }
    };
    let mut test_nodes: Vec<TestNode> = (0..n).map(test_node).collect();
    let vectors = list(test_nodes.iter().map(|test_node| words(&test_node.vector)));
    let server = ServerConfig::new(shared, Arc::new(identity(u16::MAX))).unwrap();
    let cohort = NodeSet::full(n);
    let transcript = digest("transcript");
    let facts = EpochFacts { epoch: 3, transcript, coin: case.coin, members: cohort.clone() };
    let (mut machine, out) =
        ServerRound::open(&server, &facts, view.clone(), cohort.clone()).unwrap();
    let lost = (NodeIndex(case.lost.0), case.lost.1);
    let (mut sent, mut received) = (BTreeMap::new(), BTreeMap::new());
    let (mut frames, mut has_dropped_out, mut result) = (Vec::new(), false, None);
    let mut queue: VecDeque<ServerOutput> = out.into();
    while let Some(output) = queue.pop_front() {
        let (to, message) = match output {
            ServerOutput::Send(node, message) => (NodeSet::from_nodes(n, [node]), message),
            ServerOutput::SendAll(nodes, message) => (nodes, message),
            ServerOutput::Opened { sum, survivors, .. } => {
                let sum = sum.unpack();
                queue.extend(machine.provide_state(state_of(&sum)));
                result = Some((sum, survivors));
                continue;
            }
            ServerOutput::Certified(_) => continue,
            other => panic!("{other:?}"),
        };
        for node in to.iter() {
            if has_dropped_out && node == lost.0 {
                continue;
            }
            let answers = test_nodes[usize::from(node.0)].handle_message(message.clone(), &view);
            frames.push(frame("to", node, &message.encode()));
            received.insert((node, message.kind()), message.clone());
            for answer in answers {
                if (node, answer.kind()) == lost {
                    has_dropped_out = true;
                    queue.extend(machine.drop_node(node));
                    break;
                }
                frames.push(frame("by", node, &answer.encode()));
                sent.insert((node, answer.kind()), answer.clone());
                queue.extend(machine.handle(node, answer).unwrap());
            }
        }
    }
    let (sum, survivors) = result.expect("a result");
    let stored =
        test_nodes.iter().map(|test_node| hex_json(test_node.epoch.to_secret_bytes().as_slice()));
    let entry = object([
        ("thresholds", thresholds_json(&case.thresholds)),
        ("coin", text(case.coin)),
        ("epoch", number(3)),
        ("transcript", text(transcript)),
        ("max_attempts", number(MAX_ATTEMPTS)),
        ("view", object(view_fields(&view))),
        ("vectors", vectors),
        ("lost", object([("node", number(lost.0)), ("at", text(lost.1))])),
        ("sum", words(&sum)),
        ("survivors", set(&survivors)),
        ("stored_epochs_afterwards", list(stored)),
        ("frames", list(frames)),
    ]);
    RoundTranscript { roster, coin: case.coin, entry, sent, received }
}

fn frame(direction: &str, node: NodeIndex, bytes: &[u8]) -> String {
    object([(direction, number(node)), ("frame", hex_json(bytes))])
}

/// Returns valid and invalid evidence of every kind.
pub fn evidence() -> Vec<String> {
    let cases = cases();
    let mut entries = Vec::new();
    for case in [&cases[0], &cases[2]] {
        let round = run_case(case);
        for (what, evidence) in evidence_cases(&round) {
            let verdict = evidence.verify(&round.roster);
            let blamed = match verdict {
                Ok((Party::Aggregator, _)) => text("aggregator"),
                Ok((Party::Node(node), _)) => number(node),
                Err(_) => "null".to_owned(),
            };
            let bytes = evidence.encode();
            let limits = Limits::for_members(round.roster.size());
            assert_eq!(Evidence::decode(&bytes, &limits).unwrap(), evidence);
            entries.push(object([
                ("what", text(what)),
                ("thresholds", thresholds_json(&case.thresholds)),
                ("blamed", blamed),
                ("evidence", hex_json(bytes)),
            ]));
        }
    }
    entries
}

/// Builds the evidence cases. Node 0 deals shares, one of its peers holds them, and the survivors' shares reconstruct
/// the dropout's escrow seed. The case labels are stored in the vector file, so their wording is frozen. In "a wrong
/// share of a framed holder", the share is correct and the aggregator has altered its hash. In "another self seed" and
/// "another edge", a dealer has signed a seed commitment or a sealed edge that is inconsistent with the seed that its
/// shares reconstruct.
fn evidence_cases(round: &RoundTranscript) -> Vec<(&'static str, Evidence)> {
    let graph = tributary_secagg::Graph::new(&round.roster.thresholds, &round.coin);
    // The dropout is node 1 in `cases()[0]`, whose coin is zero, and node 6 in `cases()[2]`.
    let lost = NodeIndex(if round.coin == Digest::ZERO { 1 } else { 6 });
    let dealer = NodeIndex(0);
    let holder = graph.peers(dealer).iter().find(|node| *node != lost).unwrap();
    let sent = |node, kind| round.sent[&(node, kind)].clone();
    let received = |node, kind| round.received[&(node, kind)].clone();
    let (dealer_identity, holder_identity) = (identity(dealer.0), identity(holder.0));
    let aggregator = identity(u16::MAX);
    let NodeMessage::RoundCommit(commit) = sent(dealer, Kind::RoundCommit) else { panic!() };
    let NodeMessage::UnmaskShares(shares) = sent(holder, Kind::UnmaskShares) else { panic!() };
    let NodeMessage::Ready(ready) = sent(dealer, Kind::Ready) else { panic!() };
    let holder_ready = sent(holder, Kind::Ready).encode();
    let ServerMessage::ShareRelay(relay) = received(holder, Kind::ShareRelay) else { panic!() };
    let ServerMessage::UploadGrant(grant) = received(holder, Kind::UploadGrant) else { panic!() };
    let encode_node = |message: NodeMessage| message.encode();
    let encode_server = |message: ServerMessage| message.encode();
    let all_share_frames: Vec<Vec<u8>> = round
        .sent
        .values()
        .filter(|message| message.kind() == Kind::UnmaskShares)
        .map(NodeMessage::encode)
        .collect();
    let threshold_shares = |from: NodeIndex| -> Vec<Vec<u8>> {
        let holds = |node: &NodeIndex| graph.slot(from, *node).is_some();
        round
            .sent
            .iter()
            .filter(|((node, kind), _)| *kind == Kind::UnmaskShares && holds(node))
            .map(|(_, message)| message.encode())
            .take(usize::from(round.roster.thresholds.shamir_t))
            .collect()
    };

    let mut another_ready = ready.clone();
    another_ready.relay = Digest::ZERO;
    let another_ready = another_ready.signed_by(&dealer_identity);
    let mut forged_ready = another_ready.clone();
    forged_ready.signature[3] ^= 1;
    let mut another_grant = grant.clone();
    another_grant.granted.remove(NodeIndex(3));
    let another_grant = another_grant.signed_by(&aggregator);
    let ServerMessage::ShareRelay(other_relay) = received(dealer, Kind::ShareRelay) else {
        panic!()
    };
    let mut wrong_shares = shares.clone();
    let is_dealer = |(node, _): &&mut (NodeIndex, _)| *node == dealer;
    wrong_shares.self_shares.iter_mut().find(is_dealer).unwrap().1.0[5] ^= 1;
    let wrong_shares = wrong_shares.signed_by(&holder_identity);
    let mut wrong_seed = commit.clone();
    wrong_seed.self_commitment = Digest::ZERO;
    let wrong_seed = wrong_seed.signed_by(&dealer_identity);
    let NodeMessage::RoundCommit(dropout_commit) = sent(lost, Kind::RoundCommit) else { panic!() };
    let mut wrong_edge = dropout_commit.clone();
    wrong_edge.entries[1].sealed_edge[0] ^= 1;
    let wrong_edge = wrong_edge.signed_by(&identity(lost.0));
    let mut altered = relay.clone();
    let at = altered.parcels.iter().position(|parcel| parcel.from == dealer).unwrap();
    altered.parcels[at].sealed_shares[30] ^= 1;
    let altered = altered.signed_by(&aggregator);

    // The aggregator tries to incriminate an honest holder by altering a share's hash in the relay afterwards.
    let mut incriminating_relay = relay.clone();
    incriminating_relay.parcels[at].self_share_hash = Digest::ZERO;
    let incriminating_relay = incriminating_relay.signed_by(&aggregator);
    let NodeMessage::RoundCommit(holder_commit) = sent(holder, Kind::RoundCommit) else { panic!() };
    let mut wrong_own = shares.clone();
    let is_holder = |(node, _): &&mut (NodeIndex, _)| *node == holder;
    if let Some((_, share)) = wrong_own.self_shares.iter_mut().find(is_holder) {
        share.0[5] ^= 1;
    }
    let wrong_own = wrong_own.signed_by(&holder_identity);

    let bad_share =
        |ready: &Vec<u8>, relay: &ShareRelay, shares: &UnmaskShares| Evidence::BadShare {
            ready: ready.clone(),
            relay: ServerMessage::from(relay.clone()).encode(),
            shares: NodeMessage::from(shares.clone()).encode(),
        };
    let own_share = |commit: &RoundCommit, shares: &UnmaskShares| Evidence::BadOwnShare {
        commit: NodeMessage::from(commit.clone()).encode(),
        shares: NodeMessage::from(shares.clone()).encode(),
    };
    let equivocation = |first, second| Evidence::Equivocation { first, second };
    let dealing = |commit, shares| Evidence::BadDealing { commit, shares };
    let commit_frame = encode_node(commit.into());
    let ready = encode_node(ready.into());
    vec![
        ("two ready", equivocation(ready.clone(), encode_node(another_ready.into()))),
        ("the same ready twice", equivocation(ready.clone(), ready.clone())),
        ("a forged ready", equivocation(ready.clone(), encode_node(forged_ready.into()))),
        ("two kinds", equivocation(ready.clone(), commit_frame.clone())),
        (
            "two grants",
            equivocation(encode_server(grant.into()), encode_server(another_grant.clone().into())),
        ),
        (
            "relays of two nodes",
            equivocation(encode_server(relay.clone().into()), encode_server(other_relay.into())),
        ),
        (
            "two relays of one node",
            equivocation(
                encode_server(relay.clone().into()),
                encode_server(altered.clone().into()),
            ),
        ),
        ("a wrong share", bad_share(&holder_ready, &relay, &wrong_shares)),
        ("a right share", bad_share(&holder_ready, &relay, &shares)),
        (
            "a share of a relay that was not accepted",
            bad_share(&holder_ready, &altered, &wrong_shares),
        ),
        (
            "a wrong share of a framed holder",
            bad_share(&holder_ready, &incriminating_relay, &shares),
        ),
        ("a ready of another", bad_share(&ready, &relay, &wrong_shares)),
        ("a wrong share of its own", own_share(&holder_commit, &wrong_own)),
        ("a right share of its own", own_share(&holder_commit, &shares)),
        ("another self seed", dealing(encode_node(wrong_seed.into()), threshold_shares(dealer))),
        ("another edge", dealing(encode_node(wrong_edge.into()), threshold_shares(lost))),
        ("an honest dealer", dealing(commit_frame.clone(), threshold_shares(dealer))),
        (
            "an honest lost dealer",
            dealing(encode_node(dropout_commit.into()), threshold_shares(lost)),
        ),
        ("too few shares", dealing(commit_frame.clone(), all_share_frames[..1].to_vec())),
        (
            "an altered relay",
            Evidence::AlteredRelay {
                commit: commit_frame.clone(),
                relay: encode_server(altered.into()),
            },
        ),
        (
            "an unaltered relay",
            Evidence::AlteredRelay { commit: commit_frame, relay: encode_server(relay.into()) },
        ),
    ]
}
