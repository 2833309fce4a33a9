//! Validation of the secret shares that the aggregator relays to a node (check 4 in `PROTOCOL.md`).
//!
//! A quorum must have signed the same context hash as this node. The *parcel* of shares from each peer (its *dealer*)
//! must decrypt and match the published hashes, and the dealer and this node must have the same *edge*, the secret
//! behind their pairwise mask. A bad share is detected before any vector is sent: the node complains, continues without
//! that dealer, and rejects any upload grant (the aggregator's list of the nodes that may send a vector) that includes
//! that dealer.

use std::collections::BTreeMap;

use super::upload::AwaitingVector;
use super::{Attempt, NodeOutput, State, Transition};
use crate::dealing::SharePair;
use crate::fault::Fault;
use crate::ids::{NodeIndex, NodeSet};
use crate::keys::constant_time_eq;
use crate::messages::{
    Complaint, ShareParcel, ShareRelay, SignedMessage as _, check_quorum, quorum_statement,
};
use crate::secret::{AckKey, EdgeKey, SelfSeed, ShareKey};

/// The keys that this node keeps for one peer after it has sent its commit message.
pub(super) struct PeerKeys {
    pub(super) edge: EdgeKey,
    pub(super) share_key: ShareKey,
    pub(super) ack: AckKey,
}

/// The protocol state of a node that has sent its commit message. The node wiped its escrow seed after using it to
/// encrypt the edges, so that seed can be reconstructed only from its secret shares.
pub(super) struct Committed {
    pub(super) self_seed: SelfSeed,
    /// This node's shares of its own self-mask seed and escrow seed. A node holds them only in the complete graph,
    /// where all nodes are peers.
    pub(super) own_shares: Option<SharePair>,
    pub(super) inbound: BTreeMap<NodeIndex, PeerKeys>,
}

impl Committed {
    pub(super) fn on_relay(self, attempt: &Attempt, relay: &ShareRelay) -> Transition {
        attempt.check_signature(relay)?;
        attempt.check_set("committed nodes", &relay.committed, &attempt.cohort)?;
        let (roster, me) = (&attempt.config.roster, attempt.config.me);
        let statement = quorum_statement(&attempt.ctx);
        check_quorum(roster, &relay.committed, &statement, &relay.quorum)
            .map_err(|what| Fault::aggregator(format!("has no quorum in this context: {what}")))?;
        check_parcels(me, &attempt.peers_in(&relay.committed), &relay.parcels)?;

        let Self { self_seed, own_shares, mut inbound } = self;
        let mut held_shares: BTreeMap<_, _> =
            own_shares.map(|own_shares| (me, own_shares)).into_iter().collect();
        let mut refused = NodeSet::new(roster.size());
        let mut edges = BTreeMap::new();
        let mut ack_keys = BTreeMap::new();
        let mut outputs = Vec::new();
        for parcel in &relay.parcels {
            let from = parcel.from;
            let Some(keys) = inbound.remove(&from) else {
                return Err(Fault::aggregator(format!("relayed shares of node {from} twice")));
            };
            match open_parcel(attempt, parcel, &keys)? {
                Ok(pair) => {
                    held_shares.insert(from, pair);
                    edges.insert(from, keys.edge);
                    ack_keys.insert(from, keys.ack);
                }
                Err(why) => {
                    refused.insert(from);
                    outputs.push(NodeOutput::Complained { against: from, why: why.to_owned() });
                }
            }
        }
        if !refused.is_empty() {
            let against = refused.clone();
            let complaint = Complaint { context: attempt.ctx, against, signature: [0; 64] };
            outputs.push(Attempt::send(complaint.signed_by(&attempt.config.identity)));
        }
        let accepted = relay.committed.difference(&refused);
        if let Err(Fault::PeerMisbehaved { .. }) =
            attempt.check_set("committed nodes", &accepted, &attempt.cohort)
        {
            // Too few acceptable dealers remain. Stop through an output instead of an error, so that the complaint is
            // still sent and the aggregator can identify the offender.
            outputs.push(NodeOutput::Stopped(Fault::disputed(
                refused.iter().next(),
                format!("this node cannot use the shares of nodes {refused}, and too few nodes remain to continue"),
            )));
            return Ok((State::Faulted, outputs));
        }
        outputs.push(NodeOutput::VectorNeeded);
        let relay = relay.statement();
        let next = AwaitingVector { accepted, relay, self_seed, edges, held_shares, ack_keys };
        Ok((State::AwaitingVector(next), outputs))
    }
}

/// Verifies that the parcels are addressed to this node, one from each `expected` dealer, in ascending order of node
/// index.
fn check_parcels(me: NodeIndex, expected: &NodeSet, parcels: &[ShareParcel]) -> Result<(), Fault> {
    if parcels.iter().any(|parcel| parcel.to != me) {
        return Err(Fault::aggregator("relayed shares that are for another node"));
    }
    if !parcels.iter().map(|parcel| parcel.from).eq(expected.iter()) {
        return Err(Fault::aggregator(
            "relayed shares whose dealers differ from the committed nodes",
        ));
    }
    Ok(())
}

/// Decrypts and validates one dealer's parcel. The inner `Err` describes a defect of the parcel, which may be the fault
/// of the dealer or of the aggregator that relayed it.
fn open_parcel(
    attempt: &Attempt,
    parcel: &ShareParcel,
    keys: &PeerKeys,
) -> Result<Result<SharePair, &'static str>, Fault> {
    let (from, me, ctx) = (parcel.from, attempt.config.me, &attempt.ctx);
    if attempt.graph.slot(from, me) != Some(parcel.slot) {
        return Ok(Err("the share index differs from the one that the graph assigns to this node"));
    }
    if !constant_time_eq(&keys.edge.tag(ctx), &parcel.edge_tag) {
        return Ok(Err("the published edge tag does not match the pair's edge key"));
    }
    let Some(pair) = SharePair::open(&keys.share_key, ctx, from, me, &parcel.sealed_shares)? else {
        return Ok(Err("the shares do not decrypt under the pair's key and this context"));
    };
    if pair.self_hash(ctx, from, me) != parcel.self_share_hash
        || pair.escrow_hash(ctx, from, me) != parcel.escrow_share_hash
    {
        return Ok(Err("the shares do not match their published hashes"));
    }
    Ok(Ok(pair))
}
