//! The start and commit phases at a node (R0 and R1 in `PROTOCOL.md`): validate the start of an attempt against the
//! node's own view, derive the keys of this attempt's ratchet step, draw the seeds and deal the shares.

use rand_core::RngCore;
use std::collections::BTreeMap;

use super::chains::NodeEpoch;
use super::config::NodeConfig;
use super::relay::{Committed, PeerKeys};
use super::{Attempt, NodeRound, State};
use crate::context::{RoundView, context};
use crate::dealing;
use crate::digest::Digest;
use crate::fault::Fault;
use crate::fips::{self, ModuleRng};
use crate::ids::{NodeIndex, NodeSet};
use crate::messages::{
    CommitEntry, NodeMessage, RoundCommit, RoundStart, ShareParcel, SignedMessage as _,
    quorum_statement,
};
use crate::secret::{AckKey, EdgeKey, EscrowSeed, SelfSeed, ShareKey};

/// The keys for one peer from one ratchet step: the pairwise mask secret (`edge`), the share encryption keys of both
/// directions, and the acknowledgement MAC key.
struct StepKeys {
    edge: EdgeKey,
    outbound: ShareKey,
    inbound: ShareKey,
    ack: AckKey,
}

impl NodeRound {
    /// Validates the start of an attempt and commits to it (check 3 and R1 in `PROTOCOL.md`).
    ///
    /// This checks the aggregator's signature, the epoch number and the context. The cohort must consist of at least
    /// `u_min` members of the epoch, including this node. The aggregator's view must equal `view`, and (round, attempt)
    /// must be later than the last such pair for which this node produced a commit message in the epoch. `view` must
    /// come from this node's own manifest, model state and log. The caller is responsible for verifying the previous
    /// round certificate and enforcing the job's limits.
    ///
    /// On success `epoch` has moved past this attempt's ratchet step: write `epoch` to durable storage **before** the
    /// returned commit is sent. On a fault `epoch` is unchanged.
    ///
    /// `rng` generates the seeds and the coefficients of the Shamir polynomials; in FIPS mode the cryptographic
    /// module's generator is used instead.
    ///
    /// # Errors
    /// [`Fault`] identifying the party and the mismatch.
    pub fn open(
        config: &NodeConfig,
        epoch: &mut NodeEpoch,
        max_attempts: u16,
        start: RoundStart,
        view: &RoundView,
        rng: &mut dyn RngCore,
    ) -> Result<(Self, NodeMessage), Fault> {
        let me = config.me;
        if epoch.me() != me || !epoch.belongs_to(&config.roster) {
            return Err(Fault::misuse("the epoch belongs to another node or roster"));
        }
        let ctx = context(&config.roster, &epoch.transcript(), view, &start.cohort);
        let attempt = Attempt {
            shape: view.shape(),
            cohort: start.cohort.clone(),
            graph: epoch.graph().clone(),
            config: config.clone(),
            ctx,
        };
        attempt.check_start(&start, view, epoch)?;
        let members = attempt.cohort.clone();
        if view.attempt >= max_attempts && !config.allows_extra_attempts {
            return Err(Fault::aggregator(format!(
                "opened attempt {} of round {}; the job's attempt limit is {max_attempts}",
                view.attempt, view.round
            )));
        }
        let keys = epoch.spend((view.round, view.attempt), max_attempts, |peer, chain| {
            if !members.contains(peer) {
                return Ok(None);
            }
            Ok(Some(StepKeys {
                edge: chain.edge(&ctx)?,
                outbound: chain.share_key(&ctx, me, peer)?,
                inbound: chain.share_key(&ctx, peer, me)?,
                ack: chain.ack_key(&ctx)?,
            }))
        })?;
        let keys = keys.into_iter().filter_map(|(peer, keys)| keys.map(|keys| (peer, keys)));
        let (committed, commit) = attempt.commit(keys, rng)?;
        Ok((Self::start(attempt, State::Committed(committed)), commit.into()))
    }
}

impl Attempt {
    fn check_start(
        &self,
        start: &RoundStart,
        view: &RoundView,
        epoch: &NodeEpoch,
    ) -> Result<(), Fault> {
        self.check_signature(start)?;
        if start.epoch != epoch.epoch() {
            return Err(Fault::incompatible(format!(
                "it opened an attempt in epoch {}, but this node is in epoch {}",
                start.epoch,
                epoch.epoch()
            )));
        }
        self.check_set("invited nodes", &start.cohort, &NodeSet::full(self.config.roster.size()))?;
        let peers = self.peers_in(&start.cohort);
        let unkeyed_nodes =
            start.cohort.difference(epoch.members()).union(&peers.difference(&epoch.keyed_peers()));
        if !unkeyed_nodes.is_empty() {
            return Err(Fault::aggregator(format!(
                "invited nodes ({unkeyed_nodes}) with which this node shares no key in this epoch"
            )));
        }
        check_view(&start.view, view)?;
        if view.vector_len == 0 {
            return Err(Fault::misuse("the vector length is 0"));
        }
        if start.context != self.ctx {
            return Err(Fault::incompatible(
                "its context differs although every field agrees: it is in another epoch or has another roster",
            ));
        }
        Ok(())
    }

    fn commit(
        &self,
        keys: impl Iterator<Item = (NodeIndex, StepKeys)>,
        rng: &mut dyn RngCore,
    ) -> Result<(Committed, RoundCommit), Fault> {
        let (ctx, me) = (&self.ctx, self.config.me);
        let mut fips_rng = ModuleRng;
        let rng: &mut dyn RngCore = if fips::is_enabled() { &mut fips_rng } else { rng };
        // The self seed generates this node's own mask. The escrow seed encrypts the node's pairwise mask secrets, so
        // that those masks can be removed if this node drops out.
        let self_seed = SelfSeed::random(rng);
        let escrow_seed = EscrowSeed::random(rng);
        let threshold = self.config.roster.thresholds.shamir_t;
        let holders = dealing::holders(&self.graph, me, &self.cohort);
        let dealt = dealing::deal(&self_seed, &escrow_seed, threshold, &holders, rng)?;
        let mut keys: BTreeMap<NodeIndex, StepKeys> = keys.collect();
        let mut own_shares = None;
        let mut entries = Vec::with_capacity(dealt.len());
        let mut inbound = BTreeMap::new();
        for (peer, pair) in dealt {
            if peer == me {
                own_shares = Some(pair);
                continue;
            }
            let Some(StepKeys { edge, outbound, inbound: inbound_key, ack }) = keys.remove(&peer)
            else {
                return Err(Fault::misuse(format!("there is no key chain for node {peer}")));
            };
            let parcel = ShareParcel {
                from: me,
                to: peer,
                slot: self.graph.slot(me, peer).unwrap_or(0),
                edge_tag: edge.tag(ctx),
                sealed_shares: pair.seal(&outbound, ctx, me, peer, rng)?,
                self_share_hash: pair.self_hash(ctx, me, peer),
                escrow_share_hash: pair.escrow_hash(ctx, me, peer),
            };
            let sealed_edge = escrow_seed.seal(ctx, peer, &edge)?;
            entries.push(CommitEntry { sealed_edge, parcel });
            inbound.insert(peer, PeerKeys { edge, share_key: inbound_key, ack });
        }
        let commit = RoundCommit {
            context: *ctx,
            self_commitment: self_seed.commitment(ctx, me),
            escrow_commitment: escrow_seed.commitment(ctx, me),
            own_share_hashes: own_shares.as_ref().map(|own_shares| {
                [own_shares.self_hash(ctx, me, me), own_shares.escrow_hash(ctx, me, me)]
            }),
            entries,
            quorum_signature: self.config.identity.sign(&quorum_statement(ctx).0),
            signature: [0; 64],
        }
        .signed_by(&self.config.identity);
        Ok((Committed { self_seed, own_shares, inbound }, commit))
    }
}

/// Compares the aggregator's view with this node's, field by field, so that the fault names the field that differs. In
/// the messages, "its" refers to the aggregator.
fn check_view(theirs: &RoundView, ours: &RoundView) -> Result<(), Fault> {
    let numbers = [
        ("round", u64::from(theirs.round), u64::from(ours.round)),
        ("attempt", u64::from(theirs.attempt), u64::from(ours.attempt)),
        ("operation", u64::from(theirs.operation), u64::from(ours.operation)),
        ("vector length", u64::from(theirs.vector_len), u64::from(ours.vector_len)),
        ("lane width", theirs.lane_bits.bits().into(), ours.lane_bits.bits().into()),
    ];
    for (name, theirs, ours) in numbers {
        if theirs != ours {
            return Err(Fault::incompatible(format!(
                "its {name} is {theirs}, but this node's is {ours}"
            )));
        }
    }
    let hashes: [(&str, Digest, Digest); 3] = [
        ("state hash", theirs.state_hash, ours.state_hash),
        ("parameter hash", theirs.params_hash, ours.params_hash),
        ("previous result", theirs.previous, ours.previous),
    ];
    for (name, theirs, ours) in hashes {
        if theirs != ours {
            return Err(Fault::incompatible(format!(
                "its {name} is {theirs}, but this node's is {ours}"
            )));
        }
    }
    Ok(())
}
