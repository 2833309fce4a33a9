//! Key epoch setup at the aggregator, which relays public keys and encapsulations and learns no secret key.
//!
//! It collects each node's *hello* (public keys and a coin commitment) and broadcasts their list, the *roll*. If the
//! communication graph is sparse, the aggregator then collects the *coins*, the nodes' random contributions to the
//! graph.

use std::collections::BTreeMap;

use super::ServerOutput;
use super::config::{EpochFacts, ServerConfig};
use super::disputes::resolve_disputes;
use crate::agreement::check_keys;
use crate::context::epoch_context;
use crate::digest::Digest;
use crate::fault::Fault;
use crate::graph::Graph;
use crate::ids::{NodeIndex, NodeSet, Party};
use crate::messages::{
    Abort, AbortReason, EpochDone, EpochHello, EpochHellos, EpochKem, EpochKems, EpochPeers,
    EpochReveal, EpochStart, KemParcel, MAX_RESTARTS, NodeMessage, PublicKeys, SignedMessage as _,
    coin_commitment, joint_coin, transcript,
};
use crate::workers;

/// The aggregator's state machine for the setup of one epoch.
///
/// It waits for every node of the roster. [`Self::deadline`] continues without the missing nodes, which are then not
/// members of the epoch and cannot be invited to its rounds. The exception is a node that does not reveal its coin: the
/// epoch then restarts without that node. If setup simply continued, the last node to reveal could choose among graphs
/// at no cost.
pub struct ServerEpoch {
    config: ServerConfig,
    epoch: u32,
    restart: u8,
    /// Nodes that were left out of this setup from its start: the `without` argument of `open`.
    uninvited: NodeSet,
    /// Nodes that did not reveal their coin in this epoch.
    excluded: NodeSet,
    context: Digest,
    stage: Stage,
}

/// The stage of setup. The first four stages each collect one message from every node: `EpochHello`,
/// `EpochReveal`, `EpochKem` and `EpochDone`.
enum Stage {
    Hellos(BTreeMap<NodeIndex, EpochHello>),
    Reveals {
        roll: HelloList,
        coins: BTreeMap<NodeIndex, [u8; 32]>,
    },
    Kems {
        facts: EpochFacts,
        graph: Graph,
        kems: BTreeMap<NodeIndex, EpochKem>,
    },
    Confirmations {
        facts: EpochFacts,
        graph: Graph,
        recipients: NodeSet,
        dones: BTreeMap<NodeIndex, EpochDone>,
    },
    Complete(EpochFacts),
    Aborted,
}

/// The *roll* (the hellos of all nodes that answered) and its digest.
struct HelloList {
    hellos: BTreeMap<NodeIndex, EpochHello>,
    digest: Digest,
}

impl ServerEpoch {
    /// Invites every node of the roster but those in `without`, which broke the protocol or refused the job. `epoch`
    /// must be higher than the job's earlier epoch numbers.
    #[must_use]
    pub fn open(config: &ServerConfig, epoch: u32, without: NodeSet) -> (Self, Vec<ServerOutput>) {
        let size = config.roster.size();
        let mut new = Self {
            config: config.clone(),
            epoch,
            restart: 0,
            uninvited: without,
            excluded: NodeSet::new(size),
            context: Digest::ZERO,
            stage: Stage::Aborted,
        };
        let mut out = Vec::new();
        new.begin(&mut out);
        (new, out)
    }

    /// Handles a node's reply. Duplicates are ignored.
    ///
    /// # Errors
    /// [`Fault::PeerMisbehaved`] naming the node and what it did, or [`Fault::Stale`] for messages of another epoch. In
    /// both cases, the message is rejected and the state machine is unchanged.
    pub fn handle(
        &mut self,
        from: NodeIndex,
        message: NodeMessage,
    ) -> Result<Vec<ServerOutput>, Fault> {
        let stale = |what: &str| Fault::Stale { who: Party::Node(from), what: what.to_owned() };
        if self.config.roster.member(from).is_none() {
            return Err(Fault::misuse(format!("node {from} is not on the roster")));
        }
        if message.context() != self.context {
            return Err(stale("the message belongs to another epoch, job or roster"));
        }
        if self.excluded.contains(from) || self.uninvited.contains(from) {
            return Err(stale("the sender is left out of this epoch"));
        }
        match message {
            NodeMessage::EpochHello(hello) => self.on_hello(from, hello)?,
            NodeMessage::EpochReveal(reveal) => self.on_reveal(from, &reveal)?,
            NodeMessage::EpochKem(kem) => self.on_kem(from, kem)?,
            NodeMessage::EpochDone(done) => self.on_done(from, done)?,
            other => {
                return Err(Fault::node(
                    from,
                    format!("sent a message of type {} during key epoch setup", other.kind()),
                ));
            }
        }
        let mut out = Vec::new();
        if self.waiting_for().is_empty() {
            self.close(&mut out);
        }
        Ok(out)
    }

    /// Signals that the current stage's deadline has passed. Setup continues without the nodes that have not responded,
    /// or aborts if fewer than `u_min` remain.
    pub fn deadline(&mut self) -> Vec<ServerOutput> {
        let mut out = Vec::new();
        self.close(&mut out);
        out
    }

    /// Returns the nodes whose message for the current stage is still missing.
    #[must_use]
    pub fn waiting_for(&self) -> NodeSet {
        let size = self.config.roster.size();
        match &self.stage {
            Stage::Hellos(hellos) => {
                self.invited().difference(&NodeSet::from_nodes(size, hellos.keys().copied()))
            }
            Stage::Reveals { roll, coins } => {
                NodeSet::from_nodes(size, roll.hellos.keys().copied())
                    .difference(&NodeSet::from_nodes(size, coins.keys().copied()))
            }
            Stage::Kems { facts, kems, .. } => {
                facts.members.difference(&NodeSet::from_nodes(size, kems.keys().copied()))
            }
            Stage::Confirmations { recipients, dones, .. } => {
                recipients.difference(&NodeSet::from_nodes(size, dones.keys().copied()))
            }
            Stage::Complete(_) | Stage::Aborted => NodeSet::new(size),
        }
    }

    /// Whether setup is complete: every member has confirmed its pairwise keys.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        matches!(self.stage, Stage::Complete(_))
    }

    /// Number of the epoch.
    #[must_use]
    pub fn epoch(&self) -> u32 {
        self.epoch
    }

    /// Returns the result of the setup once it is complete.
    #[must_use]
    pub fn facts(&self) -> Option<&EpochFacts> {
        match &self.stage {
            Stage::Complete(facts) => Some(facts),
            _ => None,
        }
    }

    fn begin(&mut self, out: &mut Vec<ServerOutput>) {
        let roster = &self.config.roster;
        self.context = epoch_context(roster, self.epoch, self.restart, &self.excluded);
        self.stage = Stage::Hellos(BTreeMap::new());
        let excluded = self.excluded.clone();
        let start =
            EpochStart::new(roster, &self.config.identity, self.epoch, self.restart, excluded);
        out.push(ServerOutput::SendAll(self.invited(), start.into()));
    }

    fn invited(&self) -> NodeSet {
        let all_nodes = NodeSet::full(self.config.roster.size());
        all_nodes.difference(&self.excluded).difference(&self.uninvited)
    }

    fn on_hello(&mut self, from: NodeIndex, hello: EpochHello) -> Result<(), Fault> {
        let refuse = |what: &str| Err(Fault::node(from, what));
        let context = self.context;
        let Stage::Hellos(hellos) = &mut self.stage else { return Ok(()) };
        if hello.entry.from != from {
            return refuse("sent epoch keys in another node's name");
        }
        let key = self.config.roster.member(from);
        if !key.is_some_and(|key| hello.entry.is_signed_by(key, &context)) {
            return refuse("sent epoch keys with a bad signature");
        }
        if hello.entry.keys != hello.keys.digest() {
            return refuse("sent epoch keys that differ from those it signed");
        }
        for (other, known) in hellos.iter() {
            if *other == from {
                return if *known == hello {
                    Ok(())
                } else {
                    refuse("sent two different epoch keys for one epoch")
                };
            }
            if known.keys.x25519 == hello.keys.x25519 || known.keys.kem_key == hello.keys.kem_key {
                return refuse("offered the epoch keys of another node");
            }
        }
        // Reject a bad key here. Otherwise every peer of that node would refuse the epoch.
        if let Err(what) = check_keys(&hello.keys) {
            return Err(Fault::node(from, format!("offered a bad epoch key: {what}")));
        }
        hellos.insert(from, hello);
        Ok(())
    }

    fn on_reveal(&mut self, from: NodeIndex, reveal: &EpochReveal) -> Result<(), Fault> {
        let refuse = |what: &str| Err(Fault::node(from, what));
        let context = self.context;
        let (roll, coins) = match &mut self.stage {
            Stage::Reveals { roll, coins } => (roll, coins),
            Stage::Hellos(_) => {
                return refuse(
                    "revealed its graph randomness before it received the other nodes' commitments",
                );
            }
            _ => return Ok(()),
        };
        let Some(hello) = roll.hellos.get(&from) else {
            let what = "the sender is not in the epoch".to_owned();
            return Err(Fault::Stale { who: Party::Node(from), what });
        };
        if reveal.roll != roll.digest {
            return refuse("revealed its graph randomness for a different member list");
        }
        if coin_commitment(&context, from, &reveal.coin) != hello.entry.coin {
            return refuse("sent graph randomness that does not match its commitment");
        }
        coins.insert(from, reveal.coin);
        Ok(())
    }

    /// Validates and records a node's key encapsulations, one for each of its peers.
    fn on_kem(&mut self, from: NodeIndex, kem: EpochKem) -> Result<(), Fault> {
        let refuse = |what: &str| Err(Fault::node(from, what));
        let (facts, graph, kems) = match &mut self.stage {
            Stage::Kems { facts, graph, kems } => (facts, graph, kems),
            Stage::Hellos(_) | Stage::Reveals { .. } => {
                return refuse("sent encapsulations before it received any epoch keys");
            }
            _ => return Ok(()),
        };
        if let Some(known) = kems.get(&from) {
            return if *known == kem {
                Ok(())
            } else {
                refuse("sent two different sets of encapsulations")
            };
        }
        if kem.transcript != facts.transcript {
            return refuse("sent encapsulations under another transcript");
        }
        if !facts.members.contains(from) {
            let what = "the sender is not in the epoch".to_owned();
            return Err(Fault::Stale { who: Party::Node(from), what });
        }
        let peers = graph.peers(from).intersection(&facts.members);
        if !kem.parcels.iter().map(|parcel| parcel.to).eq(peers.iter()) {
            return refuse("sent encapsulations for a set of nodes that differs from its peers");
        }
        let Some(key) = self.config.roster.member(from) else { return Ok(()) };
        let valid = |parcel: &KemParcel| {
            let statement = parcel.statement(&facts.transcript);
            parcel.from == from && key.verify(&statement.0, &parcel.signature).is_ok()
        };
        let checked = workers::map(self.config.threads, kem.parcels.iter().collect(), valid);
        if !checked.into_iter().all(|valid| valid) {
            return refuse("sent an encapsulation with a bad signature");
        }
        kems.insert(from, kem);
        Ok(())
    }

    /// Validates and records a node's confirmation that it has derived its pairwise keys.
    fn on_done(&mut self, from: NodeIndex, done: EpochDone) -> Result<(), Fault> {
        let refuse = |what: &str| Err(Fault::node(from, what));
        let (facts, graph, recipients, dones) = match &mut self.stage {
            Stage::Confirmations { facts, graph, recipients, dones } => {
                (facts, graph, recipients, dones)
            }
            Stage::Complete(_) | Stage::Aborted => return Ok(()),
            _ => return refuse("confirmed its keys before the key exchange finished"),
        };
        if !recipients.contains(from) {
            let what = "the sender is not in the epoch".to_owned();
            return Err(Fault::Stale { who: Party::Node(from), what });
        }
        if done.transcript != facts.transcript {
            return refuse("confirmed keys under another transcript");
        }
        if !self.config.roster.member(from).is_some_and(|key| done.is_signed_by(key)) {
            return refuse("confirmed its keys with a bad signature");
        }
        if !done.without.is_subset(&graph.peers(from).intersection(recipients)) {
            return refuse("disputed encapsulations that were never sent to it");
        }
        match dones.get(&from) {
            Some(known) if *known != done => {
                return refuse("confirmed its keys in two different messages");
            }
            _ => {}
        }
        dones.insert(from, done);
        Ok(())
    }

    /// Ends the current stage with the messages received so far, and enters the next stage.
    fn close(&mut self, out: &mut Vec<ServerOutput>) {
        self.stage = match std::mem::replace(&mut self.stage, Stage::Aborted) {
            Stage::Hellos(hellos) => self.close_hellos(hellos, out),
            Stage::Reveals { roll, coins } => self.close_reveals(roll, coins, out),
            Stage::Kems { facts, graph, kems } => self.close_kems(facts, graph, &kems, out),
            Stage::Confirmations { facts, recipients, dones, .. } => {
                self.close_dones(facts, &recipients, &dones, out)
            }
            finished => finished,
        };
    }

    fn close_hellos(
        &mut self,
        hellos: BTreeMap<NodeIndex, EpochHello>,
        out: &mut Vec<ServerOutput>,
    ) -> Stage {
        let roster = &self.config.roster;
        let members = NodeSet::from_nodes(roster.size(), hellos.keys().copied());
        if self.abort_if_too_few(&members, out) {
            return Stage::Aborted;
        }
        let entries = hellos.values().map(|hello| hello.entry.clone()).collect();
        let message = EpochHellos { context: self.context, hellos: entries };
        let roll = HelloList { hellos, digest: message.roll(roster) };
        out.push(ServerOutput::SendAll(members, message.into()));
        // A complete communication graph needs no randomness, so the nodes do not reveal their coins.
        if roster.thresholds.is_complete() {
            return self.send_peers(roll, Vec::new(), Digest::ZERO, out);
        }
        Stage::Reveals { roll, coins: BTreeMap::new() }
    }

    fn close_reveals(
        &mut self,
        roll: HelloList,
        coins: BTreeMap<NodeIndex, [u8; 32]>,
        out: &mut Vec<ServerOutput>,
    ) -> Stage {
        let silent: Vec<NodeIndex> =
            roll.hellos.keys().filter(|node| !coins.contains_key(node)).copied().collect();
        if silent.is_empty() {
            let coins: Vec<_> = coins.into_iter().collect();
            let coin = joint_coin(&roll.digest, &coins);
            return self.send_peers(roll, coins, coin, out);
        }
        for node in silent {
            self.excluded.insert(node);
            let why = "it did not reveal its randomness for the communication graph".to_owned();
            out.push(ServerOutput::Evicted { node, why, evidence: None });
        }
        let remaining = self.invited();
        if self.restart >= MAX_RESTARTS || self.abort_if_too_few(&remaining, out) {
            if self.restart >= MAX_RESTARTS {
                let abort = self.abort(AbortReason::CoinNotOpened, 0, 0);
                out.push(ServerOutput::SendAll(remaining, abort.clone().into()));
                out.push(ServerOutput::Aborted(abort));
            }
            return Stage::Aborted;
        }
        // `begin` stores the new stage in `self.stage`. It is taken out again because the caller assigns the returned
        // stage.
        self.restart += 1;
        self.begin(out);
        std::mem::replace(&mut self.stage, Stage::Aborted)
    }

    fn send_peers(
        &self,
        roll: HelloList,
        coins: Vec<(NodeIndex, [u8; 32])>,
        coin: Digest,
        out: &mut Vec<ServerOutput>,
    ) -> Stage {
        let roster = &self.config.roster;
        let members = NodeSet::from_nodes(roster.size(), roll.hellos.keys().copied());
        let graph = Graph::new(&roster.thresholds, &coin);
        for node in members.iter() {
            let peers = graph.peers(node).intersection(&members);
            let keys_of = |peer: NodeIndex| -> Option<(NodeIndex, PublicKeys)> {
                roll.hellos.get(&peer).map(|hello| (peer, hello.keys.clone()))
            };
            let keys = peers.iter().filter_map(keys_of).collect();
            let message = EpochPeers { context: self.context, coins: coins.clone(), keys };
            out.push(ServerOutput::Send(node, message.into()));
        }
        let transcript = transcript(&roll.digest, &coin);
        let facts = EpochFacts { epoch: self.epoch, transcript, coin, members };
        Stage::Kems { facts, graph, kems: BTreeMap::new() }
    }

    fn close_kems(
        &self,
        facts: EpochFacts,
        graph: Graph,
        kems: &BTreeMap<NodeIndex, EpochKem>,
        out: &mut Vec<ServerOutput>,
    ) -> Stage {
        // Leave out any node that has fewer than `shamir_t` share holders among the nodes that answered. That node
        // would refuse the epoch anyway.
        let answered = NodeSet::from_nodes(self.config.roster.size(), kems.keys().copied());
        let members = graph.openable_subset(answered, self.config.roster.thresholds.shamir_t);
        if self.abort_if_too_few(&members, out) {
            return Stage::Aborted;
        }
        self.leave_out(&facts.members.difference(&members), out);
        for node in members.iter() {
            let to_node = |peer: NodeIndex| {
                let parcels = &kems.get(&peer)?.parcels;
                let at = parcels.binary_search_by_key(&node, |parcel| parcel.to).ok()?;
                parcels.get(at).cloned()
            };
            let message = EpochKems {
                context: self.context,
                transcript: facts.transcript,
                parcels: graph
                    .peers(node)
                    .intersection(&members)
                    .iter()
                    .filter_map(to_node)
                    .collect(),
            };
            out.push(ServerOutput::Send(node, message.into()));
        }
        Stage::Confirmations { facts, graph, recipients: members, dones: BTreeMap::new() }
    }

    /// Completes the epoch's setup. A failed key confirmation cannot be attributed to either node of the pair, so the
    /// dispute resolution in the `disputes` module decides which nodes to exclude.
    fn close_dones(
        &self,
        facts: EpochFacts,
        recipients: &NodeSet,
        dones: &BTreeMap<NodeIndex, EpochDone>,
        out: &mut Vec<ServerOutput>,
    ) -> Stage {
        let mut members = NodeSet::from_nodes(self.config.roster.size(), dones.keys().copied());
        let responders = members.clone();
        let disputed_pairs = dones
            .iter()
            .flat_map(|(node, done)| done.without.iter().map(|other| (*node, other)))
            .filter(|(_, other)| members.contains(*other))
            .collect();
        for (node, against) in
            resolve_disputes(disputed_pairs, &responders, self.config.roster.thresholds.corrupt)
        {
            members.remove(node);
            let why = format!("its key confirmation and that of node {against} do not match");
            out.push(ServerOutput::Evicted { node, why, evidence: None });
        }
        if self.abort_if_too_few(&members, out) {
            return Stage::Aborted;
        }
        self.leave_out(&recipients.difference(&members), out);
        Stage::Complete(EpochFacts { members, ..facts })
    }

    /// Notifies the `omitted` nodes that the epoch continues without them.
    fn leave_out(&self, omitted: &NodeSet, out: &mut Vec<ServerOutput>) {
        if !omitted.is_empty() {
            let abort = self.abort(AbortReason::NotIncluded, 0, 0);
            out.push(ServerOutput::SendAll(omitted.clone(), abort.into()));
        }
    }

    fn abort_if_too_few(&self, members: &NodeSet, out: &mut Vec<ServerOutput>) -> bool {
        let need = self.config.roster.thresholds.u_min;
        let have = u16::try_from(members.len()).unwrap_or(u16::MAX);
        if have >= need {
            return false;
        }
        let abort = self.abort(AbortReason::TooFewInEpoch, have, need);
        out.push(ServerOutput::SendAll(members.clone(), abort.clone().into()));
        out.push(ServerOutput::Aborted(abort));
        true
    }

    fn abort(&self, reason: AbortReason, have: u16, need: u16) -> Abort {
        let blamed = self.excluded.clone();
        Abort { context: self.context, reason, have, need, blamed, signature: [0; 64] }
            .signed_by(&self.config.identity)
    }
}
