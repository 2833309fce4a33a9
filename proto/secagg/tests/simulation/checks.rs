//! Invariants that must hold after every event, under any network or disk fault. The checker observes what the parties
//! send and store, and keeps the first violation.

use std::collections::{BTreeMap, BTreeSet};

use tributary_secagg::{
    Digest, Fault, LaneBits, Lanes, NodeIndex, NodeMessage, NodeSet, ResultQc, RoundStart, hash,
};

use crate::common::{lanes, words};

/// A round number and an attempt number.
pub type RoundAttempt = (u32, u16);

/// The history against which the invariants are checked.
#[derive(Default)]
pub struct Checks {
    /// Each node's input vector per context.
    vectors: BTreeMap<(NodeIndex, Digest), Vec<u32>>,
    /// Which attempt a context belongs to.
    attempts: BTreeMap<Digest, RoundAttempt>,
    /// The context of a node's attempt.
    context_by_attempt: BTreeMap<(NodeIndex, RoundAttempt), Digest>,
    /// The hash of the first version of each message that a node may send only once per context.
    sent_once: BTreeMap<(NodeIndex, Digest, String), Digest>,
    /// The nodes that uploaded in each attempt.
    uploads: BTreeSet<(NodeIndex, RoundAttempt)>,
    /// The kind of share, "self" or "escrow", that was revealed, by context and by the node whose secret was shared.
    revealed: BTreeMap<(Digest, NodeIndex), &'static str>,
    /// Digest of the certified result of a round.
    certified: BTreeMap<u32, Digest>,
    violation: Option<String>,
}

impl Checks {
    /// The first violation.
    pub fn violation(&self) -> Option<&str> {
        self.violation.as_deref()
    }

    fn require(&mut self, holds: bool, what: impl FnOnce() -> String) {
        if !holds && self.violation.is_none() {
            self.violation = Some(what());
        }
    }

    /// Records that the aggregator started an attempt.
    pub fn record_attempt(&mut self, start: &RoundStart) {
        let round_attempt = (start.view.round, start.view.attempt);
        let already_started = self.attempts.values().any(|known| *known == round_attempt);
        self.require(!already_started, || format!("the aggregator opened {round_attempt:?} twice"));
        self.attempts.insert(start.context, round_attempt);
    }

    /// Records a node's input vector.
    pub fn record_vector(&mut self, node: NodeIndex, ctx: Digest, x: Vec<u32>) {
        let first = self.vectors.insert((node, ctx), x).is_none();
        self.require(first, || format!("node {node} supplied two vectors under one context"));
    }

    /// Checks a sum that was unmasked at a node, or at the aggregator (`None`).
    pub fn check_unmasked_sum(
        &mut self,
        unmasking_node: Option<NodeIndex>,
        ctx: Digest,
        bits: LaneBits,
        sum: &Lanes,
        survivors: &NodeSet,
    ) {
        let mut expected: Option<Vec<u32>> = None;
        for node in survivors.iter() {
            let Some(x) = self.vectors.get(&(node, ctx)) else {
                return self
                    .require(false, || format!("node {node} is in a sum and gave no vector"));
            };
            match &mut expected {
                None => expected = Some(x.clone()),
                Some(sum) => {
                    for (sum, lane) in sum.iter_mut().zip(x) {
                        *sum = sum.wrapping_add(*lane);
                    }
                }
            }
        }
        let expected = lanes(bits, &expected.unwrap_or_default()).reduced(bits);
        let is_correct = words(sum) == words(&expected);
        self.require(is_correct, || format!("a wrong sum over {survivors} at {unmasking_node:?}"));
    }

    /// Checks a message that a node sends, whether or not it arrives. `charges` lists the attempts whose privacy budget
    /// charge is on the node's disk.
    pub fn check_outgoing(
        &mut self,
        node: NodeIndex,
        message: &NodeMessage,
        charges: &[RoundAttempt],
    ) {
        let ctx = message.context();
        let frame_hash = hash("frame", &[&message.encode()]);
        let name = match message {
            NodeMessage::MaskedChunk(chunk) => format!("chunk {}", chunk.index),
            other => other.kind().to_string(),
        };
        let known = *self.sent_once.entry((node, ctx, name.clone())).or_insert(frame_hash);
        self.require(known == frame_hash, || {
            format!("node {node} sent conflicting messages under one context: {name}")
        });
        match message {
            NodeMessage::RoundCommit(_) => {
                let Some(round_attempt) = self.attempts.get(&ctx).copied() else {
                    return self
                        .require(false, || format!("node {node} committed to an unknown context"));
                };
                let known = *self.context_by_attempt.entry((node, round_attempt)).or_insert(ctx);
                self.require(known == ctx, || {
                    format!("node {node} opens two contexts for {round_attempt:?}")
                });
            }
            NodeMessage::MaskedChunk(_) | NodeMessage::MaskedDone(_) => {
                let round_attempt = self.attempts.get(&ctx).copied().unwrap_or_default();
                self.uploads.insert((node, round_attempt));
                let charged = charges.iter().filter(|charge| **charge == round_attempt).count();
                self.require(charged == 1, || {
                    format!(
                        "node {node} uploads in {round_attempt:?}, durably charged {charged} times"
                    )
                });
                let uploads = self.uploads.iter().filter(|(who, _)| *who == node).count();
                self.require(charges.len() >= uploads, || {
                    format!("node {node} uploaded {uploads} times, charged {}", charges.len())
                });
            }
            NodeMessage::UnmaskShares(shares) => {
                let self_shares = shares.self_shares.iter().map(|(owner, _)| (*owner, "self"));
                let escrow_shares =
                    shares.escrow_shares.iter().map(|(owner, _)| (*owner, "escrow"));
                for (owner, kind) in self_shares.chain(escrow_shares) {
                    let known = *self.revealed.entry((ctx, owner)).or_insert(kind);
                    self.require(known == kind, || {
                        format!("both kinds of shares of node {owner} are revealed")
                    });
                }
            }
            _ => {}
        }
    }

    /// Records that a party holds a certified result.
    pub fn certified(&mut self, round: u32, certificate: &ResultQc) {
        let digest = certificate.digest();
        let known = *self.certified.entry(round).or_insert(digest);
        self.require(known == digest, || format!("two certified results of round {round}"));
    }

    /// Checks an eviction. An honest node may be evicted only for not revealing its randomness for the communication
    /// graph. That eviction is justified, because withholding the randomness would otherwise let a node choose among
    /// graphs.
    pub fn check_eviction(&mut self, node: NodeIndex, why: &str) {
        let is_justified = why == "it did not reveal its randomness for the communication graph";
        self.require(is_justified, || format!("an honest node is blamed: node {node} {why}"));
    }

    /// Records a party's protocol fault as a violation. All parties are honest, so no fault may occur.
    pub fn record_fault(&mut self, who: &str, fault: &Fault) {
        self.require(false, || format!("{who} stopped with a fault: {fault}"));
    }

    /// How many rounds are certified.
    pub fn rounds(&self) -> usize {
        self.certified.len()
    }

    /// Returns the number of uploads sent, over all nodes and attempts.
    pub fn uploads(&self) -> usize {
        self.uploads.len()
    }

    /// Records any other violation.
    pub fn record_violation(&mut self, what: String) {
        self.require(false, || what);
    }
}
