//! A step-by-step key epoch setup, for tests that alter one of its messages. Initially every node has created its
//! *hello* (public keys and a commitment to its *coin*, a random contribution to the choice of which nodes are peers),
//! and the aggregator has received no hello.

use std::collections::BTreeMap;
use std::sync::Arc;

use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::SeedableRng as _;
use tributary_secagg::messages::{
    EpochHello, EpochHellos, EpochKems, EpochPeers, KemParcel, PublicKeys,
};
use tributary_secagg::{
    EpochStart, Fault, Identity, NodeConfig, NodeEpochHello, NodeEpochKem, NodeEpochPeers,
    NodeIndex, NodeMessage, NodeSet, Roster, ServerConfig, ServerEpoch, ServerMessage,
    ServerOutput, Thresholds,
};

use super::{parties, sends};

/// Four nodes, all peers of each other; one may be missing.
pub fn four_node_thresholds() -> Thresholds {
    Thresholds::complete_graph(4, 0.0, 0.25, 3).unwrap()
}

/// Sixteen nodes on a ring, each with six neighbours on each side. Any eight of a node's twelve neighbours can
/// reconstruct its seeds, so any four nodes may be missing.
pub fn ring_thresholds() -> Thresholds {
    let ring = Thresholds { n: 16, corrupt: 0, quorum: 9, shamir_t: 8, u_min: 9, degree: 12 };
    ring.check().unwrap();
    ring
}

pub struct Setup {
    pub roster: Arc<Roster>,
    pub identities: Vec<Arc<Identity>>,
    pub aggregator: Arc<Identity>,
    pub node_configs: Vec<NodeConfig>,
    pub server: ServerEpoch,
    pub start: EpochStart,
    pub hellos: Vec<EpochHello>,
    nodes: BTreeMap<NodeIndex, NodeEpochHello>,
    /// The aggregator's `EpochPeers` message to each node, which contains all coins and the public keys of that node's
    /// peers.
    pub peers: BTreeMap<NodeIndex, EpochPeers>,
}

impl Setup {
    pub fn new(thresholds: Thresholds) -> Self {
        let (roster, identities, aggregator) = parties(thresholds);
        let node_configs: Vec<NodeConfig> = (0u16..)
            .zip(&identities)
            .map(|(node, key)| {
                NodeConfig::new(roster.clone(), NodeIndex(node), key.clone()).unwrap()
            })
            .collect();
        let config = ServerConfig::new(roster.clone(), aggregator.clone()).unwrap();
        let (server, out) = ServerEpoch::open(&config, 9, NodeSet::new(roster.size()));
        let Some((_, ServerMessage::EpochStart(start))) = sends(out).pop() else {
            panic!("expected a start")
        };
        let mut rng = ChaCha20Rng::seed_from_u64(3);
        let (mut nodes, mut hellos) = (BTreeMap::new(), Vec::new());
        for config in &node_configs {
            let (state, hello) = NodeEpochHello::open(config, &start, &mut rng).unwrap();
            let NodeMessage::EpochHello(hello) = hello else { panic!("expected a hello") };
            nodes.insert(config.me(), state);
            hellos.push(hello);
        }
        let peers = BTreeMap::new();
        Self { roster, identities, aggregator, node_configs, server, start, hellos, nodes, peers }
    }

    /// Passes all hellos to the aggregator and returns the list that it broadcasts (the roll).
    pub fn collect_hellos(&mut self) -> EpochHellos {
        let mut out = Vec::new();
        for hello in self.hellos.clone() {
            out.extend(self.server.handle(hello.entry.from, hello.into()).unwrap());
        }
        let roll = sends(out.clone()).into_iter().find_map(|(_, message)| match message {
            ServerMessage::EpochHellos(list) => Some(list),
            _ => None,
        });
        self.store_peer_messages(out);
        roll.unwrap()
    }

    /// Delivers the list of all hellos to one node.
    pub fn deliver_hellos(
        &mut self,
        node: u16,
        list: &EpochHellos,
    ) -> Result<(NodeEpochPeers, Option<NodeMessage>), Fault> {
        self.nodes.remove(&NodeIndex(node)).unwrap().on_hellos(list)
    }

    /// Advances all nodes until they have received the list of all hellos and, in the sparse graph, revealed their
    /// coins.
    pub fn deliver_hellos_to_all(&mut self) -> Vec<NodeEpochPeers> {
        let list = self.collect_hellos();
        let mut states = Vec::new();
        for node in 0..self.roster.size() {
            let (state, reveal) = self.deliver_hellos(node, &list).unwrap();
            states.push(state);
            if let Some(reveal) = reveal {
                let out = self.server.handle(NodeIndex(node), reveal).unwrap();
                self.store_peer_messages(out);
            }
        }
        states
    }

    /// Advances all nodes through encapsulation, and returns each with the parcels (ML-KEM ciphertexts with key
    /// confirmations) relayed to it.
    pub fn kems(&mut self) -> Vec<(NodeEpochKem, EpochKems)> {
        let (mut states, mut relayed) = (Vec::new(), Vec::new());
        for (node, state) in (0u16..).map(NodeIndex).zip(self.deliver_hellos_to_all()) {
            let (state, kem) = state.on_peers(self.peers[&node].clone()).unwrap();
            states.push(state);
            relayed.extend(sends(self.server.handle(node, kem).unwrap()));
        }
        let relayed = relayed.into_iter().map(|(_, message)| match message {
            ServerMessage::EpochKems(kems) => kems,
            other => panic!("unexpected {other:?}"),
        });
        states.into_iter().zip(relayed).collect()
    }

    fn store_peer_messages(&mut self, out: Vec<ServerOutput>) {
        for (node, message) in sends(out) {
            if let ServerMessage::EpochPeers(peers) = message {
                self.peers.insert(node, peers);
            }
        }
    }

    /// Signs a hello again, as its node would after changing it.
    pub fn resign_hello(&self, hello: &mut EpochHello) {
        let identity = &self.identities[usize::from(hello.entry.from.0)];
        hello.entry.signature = identity.sign(&hello.entry.statement(&hello.context).0);
    }

    /// Signs a parcel again, as its node would after changing it.
    pub fn resign_parcel(&self, parcel: &mut KemParcel, kems: &EpochKems) {
        let identity = &self.identities[usize::from(parcel.from.0)];
        parcel.signature = identity.sign(&parcel.statement(&kems.transcript).0);
    }
}

/// Alters a hello's keys and updates their digest, without signing it again.
pub fn with_keys(hello: &mut EpochHello, change: impl Fn(&mut PublicKeys)) {
    change(&mut hello.keys);
    hello.entry.keys = hello.keys.digest();
}
