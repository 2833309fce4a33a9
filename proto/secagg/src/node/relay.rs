//! Validation of the share relay at a node (check 4 in `PROTOCOL.md`): a quorum is in the same context, every peer's
//! share decrypts and matches the hash that its dealer published, and both ends of every edge have the same key. A bad
//! share is detected before any vector is sent: the node complains, continues without that dealer, and rejects any
//! grant that includes it.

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

/// The keys that a committed node keeps for one peer.
pub(super) struct Inbound {
    pub(super) edge: EdgeKey,
    pub(super) share_key: ShareKey,
    pub(super) ack: AckKey,
}

/// The state of a node that has sent its commit. The escrow key was wiped after sealing the edges, and only the
/// holders' shares can reconstruct it.
pub(super) struct Committed {
    pub(super) self_seed: SelfSeed,
    /// In the complete graph a node holds a share of its own seeds.
    pub(super) own: Option<SharePair>,
    pub(super) inbound: BTreeMap<NodeIndex, Inbound>,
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

        let Self { self_seed, own, mut inbound } = self;
        let mut held: BTreeMap<_, _> = own.map(|own| (me, own)).into_iter().collect();
        let mut refused = NodeSet::new(roster.size());
        let mut edges = BTreeMap::new();
        let mut ack_keys = BTreeMap::new();
        let mut outputs = Vec::new();
        for parcel in &relay.parcels {
            let from = parcel.from;
            let Some(keys) = inbound.remove(&from) else {
                return Err(Fault::aggregator(format!("passed on shares of node {from} twice")));
            };
            match open_parcel(attempt, parcel, &keys)? {
                Ok(pair) => {
                    held.insert(from, pair);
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
            // The complaint is still sent, so that the aggregator can identify the offender.
            outputs.push(NodeOutput::Stopped(Fault::disputed(
                refused.iter().next(),
                format!("this node cannot use the shares of nodes {refused}, too many to go on"),
            )));
            return Ok((State::Faulted, outputs));
        }
        outputs.push(NodeOutput::VectorNeeded);
        let relay = relay.statement();
        let next = AwaitingVector { accepted, relay, self_seed, edges, held, ack_keys };
        Ok((State::AwaitingVector(next), outputs))
    }
}

fn check_parcels(me: NodeIndex, expected: &NodeSet, parcels: &[ShareParcel]) -> Result<(), Fault> {
    if parcels.iter().any(|parcel| parcel.to != me) {
        return Err(Fault::aggregator("passed on shares that are for another node"));
    }
    if !parcels.iter().map(|parcel| parcel.from).eq(expected.iter()) {
        return Err(Fault::aggregator(
            "passed on other shares than those of the nodes it says committed",
        ));
    }
    Ok(())
}

/// Decrypts and validates one dealer's parcel. A defect may be the fault of the dealer or of the aggregator that
/// relayed it.
fn open_parcel(
    attempt: &Attempt,
    parcel: &ShareParcel,
    keys: &Inbound,
) -> Result<Result<SharePair, &'static str>, Fault> {
    let (from, me, ctx) = (parcel.from, attempt.config.me, &attempt.ctx);
    if attempt.graph.slot(from, me) != Some(parcel.slot) {
        return Ok(Err("the shares are for another slot than the graph gives this node"));
    }
    if !constant_time_eq(&keys.edge.tag(ctx), &parcel.edge_tag) {
        return Ok(Err("the published tag is of another edge key than the pair's"));
    }
    let Some(pair) = SharePair::open(&keys.share_key, ctx, from, me, &parcel.sealed_shares)? else {
        return Ok(Err("the shares do not open under the pair's key and this context"));
    };
    if pair.self_hash(ctx, from, me) != parcel.self_share_hash
        || pair.escrow_hash(ctx, from, me) != parcel.escrow_share_hash
    {
        return Ok(Err("the shares are others than those whose hashes were published"));
    }
    Ok(Ok(pair))
}
