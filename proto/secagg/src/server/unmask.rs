//! The unmasking phase at the aggregator (R5 in `PROTOCOL.md`): verify every share against the hash that its dealer
//! published, reconstruct the seeds, verify them against the dealers' commitments and edge tags (hashes of the pairwise
//! mask secrets), and remove the masks from the sum. A seed never leaves the function that reconstructs it.

use std::collections::BTreeMap;

use super::phase_state::MaskedSum;
use super::result::Certifying;
use super::shared::{AttemptState, Phase, PhaseOutcome, Refusal, Shortfall};
use super::{ServerOutput, ServerPhase};
use crate::dealing::{escrow_share_hash, self_share_hash};
use crate::digest::Digest;
use crate::evidence::Evidence;
use crate::fault::Fault;
use crate::ids::{NodeIndex, NodeSet};
use crate::mask::{MaskKey, Sign};
use crate::messages::{
    AbortReason, NodeMessage, RoundCommit, RoundResult, ServerMessage, SignedMessage as _,
    UnmaskShares,
};
use crate::node::sign_towards;
use crate::secret::{EscrowSeed, SelfSeed};
use crate::shamir::Interpolation;
use crate::workers;

/// Waits for the survivors' shares.
pub(super) struct Unmasking {
    masked: MaskedSum,
    /// The hash of the survivor manifest.
    manifest: Digest,
    shares: BTreeMap<NodeIndex, UnmaskShares>,
}

impl Unmasking {
    pub(super) fn new(masked: MaskedSum, manifest: Digest) -> Self {
        Self { masked, manifest, shares: BTreeMap::new() }
    }

    /// Returns the dropouts: the nodes that were allowed to upload (P2 in `PROTOCOL.md`) but are not survivors (U).
    fn dropped(&self) -> NodeSet {
        self.masked.granted.difference(&self.masked.survivors)
    }

    /// Checks every share against the hash that its dealer published. The holder accepted that hash when the shares
    /// were relayed, so a mismatch is the holder's fault.
    fn check_shares(
        &self,
        core: &AttemptState,
        holder: NodeIndex,
        shares: &UnmaskShares,
    ) -> Result<(), Refusal> {
        // Returns the dealers in `set` that dealt shares to `holder`.
        let held = |set: &NodeSet| {
            let mut held = core.graph.peers(holder).intersection(set);
            if core.graph.is_complete() && set.contains(holder) {
                held.insert(holder);
            }
            held
        };
        let self_share_dealers = shares.self_shares.iter().map(|(node, _)| *node);
        let escrow_share_dealers = shares.escrow_shares.iter().map(|(node, _)| *node);
        if !self_share_dealers.eq(held(&self.masked.survivors).iter())
            || !escrow_share_dealers.eq(held(&self.dropped()).iter())
        {
            return Err("sent a set of shares that differs from the set that the survivor manifest requires".into());
        }
        let bad_share = |dealer: NodeIndex| Refusal {
            why: format!("sent a bad share of node {dealer}: it is not the one dealt to it"),
            evidence: self.bad_share_evidence(core, dealer, holder, shares),
        };
        for (dealer, share) in &shares.self_shares {
            let found = self_share_hash(&core.ctx, *dealer, holder, &share.0);
            if self.published_share_hashes(*dealer, holder).map(|[hash, _]| hash) != Some(found) {
                return Err(bad_share(*dealer));
            }
        }
        for (dealer, share) in &shares.escrow_shares {
            let found = escrow_share_hash(&core.ctx, *dealer, holder, &share.0);
            if self.published_share_hashes(*dealer, holder).map(|[_, hash]| hash) != Some(found) {
                return Err(bad_share(*dealer));
            }
        }
        Ok(())
    }

    /// Builds evidence of a bad share. The holder has signed the shares that it accepted: its signed `RoundCommit`
    /// message covers the share that it dealt to itself, and its signed `Ready` names the relay message that carried
    /// the other dealers' shares.
    fn bad_share_evidence(
        &self,
        core: &AttemptState,
        dealer: NodeIndex,
        holder: NodeIndex,
        shares: &UnmaskShares,
    ) -> Option<Evidence> {
        let shares = NodeMessage::from(shares.clone()).encode();
        if dealer == holder {
            let commit = self.masked.relays.commit(holder)?.clone();
            return Some(Evidence::BadOwnShare {
                commit: NodeMessage::from(commit).encode(),
                shares,
            });
        }
        let ready = core.seen.get(&(holder, crate::messages::Kind::Ready))?.clone();
        let relay = ServerMessage::from(self.masked.relays.relay(core, holder)).encode();
        Some(Evidence::BadShare { ready, relay, shares })
    }

    /// Returns the hashes that a dealer published for a holder's self seed share and escrow seed share, in that order.
    fn published_share_hashes(&self, dealer: NodeIndex, holder: NodeIndex) -> Option<[Digest; 2]> {
        self.masked.relays.commit(dealer)?.published_share_hashes(dealer, holder)
    }

    /// Returns the seeds to reconstruct: the self seed of every survivor, and the escrow seed of every dropout that
    /// shares a pairwise mask with a survivor.
    fn seeds_to_reconstruct(&self, core: &AttemptState) -> Vec<(NodeIndex, SeedKind)> {
        let survivors = self.masked.survivors.iter().map(|node| (node, SeedKind::SelfMask));
        let dropped = self.dropped();
        let dropped = dropped.iter().filter(|node| {
            !core.graph.peers(*node).intersection(&self.masked.survivors).is_empty()
        });
        survivors.chain(dropped.map(|node| (node, SeedKind::Escrow))).collect()
    }

    /// Returns every mask that remains on the sum, with the sign that removes it.
    ///
    /// # Errors
    /// `UnmaskError::Node` if a node's reconstructed secrets contradict its commit, or `UnmaskError::Failed` on an
    /// internal error.
    fn masks(&self, core: &AttemptState) -> Masks {
        let holders = NodeSet::from_nodes(core.config.roster.size(), self.shares.keys().copied());
        // In the complete graph, where all nodes are peers of each other, all seeds are reconstructed from the same
        // holders' shares.
        let shared = if core.graph.is_complete() {
            let first = self.masked.survivors.iter().next();
            first.map(|owner| self.interpolation(core, owner, &holders)).transpose()?
        } else {
            None
        };
        let opened =
            workers::map(core.config.threads, self.seeds_to_reconstruct(core), |(owner, kind)| {
                let per_owner;
                let opening = match &shared {
                    Some(shared) => shared,
                    None => {
                        per_owner = self.interpolation(core, owner, &holders)?;
                        &per_owner
                    }
                };
                match kind {
                    SeedKind::SelfMask => self.recover_self_mask(core, owner, opening),
                    SeedKind::Escrow => self.recover_pairwise_masks(core, owner, opening),
                }
            });
        let mut masks = Vec::new();
        for opened in opened {
            masks.extend(opened?);
        }
        Ok(masks)
    }

    /// Selects the `shamir_t` responding holders of `owner`'s shares that have the lowest node indices, and prepares
    /// their Lagrange interpolation.
    fn interpolation(
        &self,
        core: &AttemptState,
        owner: NodeIndex,
        responders: &NodeSet,
    ) -> Result<(Vec<NodeIndex>, Interpolation), UnmaskError> {
        let threshold = usize::from(core.config.roster.thresholds.shamir_t);
        let holders = core.graph.holders(owner).intersection(responders);
        let chosen: Vec<NodeIndex> = holders.iter().take(threshold).collect();
        let slots: Vec<u8> =
            chosen.iter().filter_map(|holder| core.graph.slot(owner, *holder)).collect();
        if slots.len() < threshold {
            return Err(UnmaskError::Failed);
        }
        let opening =
            Interpolation::at_zero(&slots).map_err(|error| Fault::misuse(error.to_string()))?;
        Ok((chosen, opening))
    }

    fn recover_self_mask(&self, core: &AttemptState, owner: NodeIndex, opening: &Opening) -> Masks {
        let mut shares = Vec::with_capacity(opening.0.len());
        for holder in &opening.0 {
            let holder_shares = self.shares.get(holder).ok_or(UnmaskError::Failed)?;
            shares.push(holder_shares.self_share(owner).ok_or(UnmaskError::Failed)?);
        }
        let seed =
            opening.1.reconstruct(&shares).map_err(|error| Fault::misuse(error.to_string()))?;
        let seed = SelfSeed::copied(&seed);
        if seed.commitment(&core.ctx, owner) != self.commit_of(owner)?.self_commitment {
            let why = "the self seed it shared is not the one it committed to";
            return Err(self.bad_dealing(owner, why, &opening.0));
        }
        Ok(vec![(seed.mask_key(&core.ctx)?, Sign::Minus)])
    }

    /// Reconstructs a dropout's escrow seed, decrypts its edges (pairwise mask secrets), and returns the masks that it
    /// shares with its surviving peers.
    fn recover_pairwise_masks(
        &self,
        core: &AttemptState,
        owner: NodeIndex,
        opening: &Opening,
    ) -> Masks {
        let mut shares = Vec::with_capacity(opening.0.len());
        for holder in &opening.0 {
            let holder_shares = self.shares.get(holder).ok_or(UnmaskError::Failed)?;
            shares.push(holder_shares.escrow_share(owner).ok_or(UnmaskError::Failed)?);
        }
        let seed =
            opening.1.reconstruct(&shares).map_err(|error| Fault::misuse(error.to_string()))?;
        let seed = EscrowSeed::copied(&seed);
        let commit = self.commit_of(owner)?;
        if seed.commitment(&core.ctx, owner) != commit.escrow_commitment {
            let why = "the escrow seed it shared is not the one it committed to";
            return Err(self.bad_dealing(owner, why, &opening.0));
        }
        let mut masks = Vec::new();
        for survivor in core.graph.peers(owner).intersection(&self.masked.survivors).iter() {
            let Some(entry) = commit.entry(survivor) else {
                let why = "it escrowed no pairwise mask secret for a surviving peer";
                return Err(self.bad_dealing(owner, why, &opening.0));
            };
            let edge = seed.open(&core.ctx, survivor, &entry.sealed_edge)?;
            if edge.tag(&core.ctx) != entry.parcel.edge_tag {
                let why = "a pairwise mask secret that it escrowed contradicts its published tag";
                return Err(self.bad_dealing(owner, why, &opening.0));
            }
            // Cancel the mask that the survivor applied.
            masks.push((edge.mask_key()?, sign_towards(survivor, owner).opposite()));
        }
        Ok(masks)
    }

    fn commit_of(&self, node: NodeIndex) -> Result<&RoundCommit, Fault> {
        self.masked
            .relays
            .commit(node)
            .ok_or_else(|| Fault::misuse(format!("node {node} has no commit")))
    }

    /// Blames `owner` for inconsistent shares, with its commit and the holders' shares as evidence.
    fn bad_dealing(
        &self,
        owner: NodeIndex,
        why: &'static str,
        holders: &[NodeIndex],
    ) -> UnmaskError {
        let commit = self.masked.relays.commit(owner);
        let evidence = commit.map(|commit| Evidence::BadDealing {
            commit: NodeMessage::from(commit.clone()).encode(),
            shares: holders
                .iter()
                .filter_map(|holder| self.shares.get(holder))
                .map(|shares| NodeMessage::from(shares.clone()).encode())
                .collect(),
        });
        UnmaskError::Node(owner, Box::new(Refusal { why: why.to_owned(), evidence }))
    }

    /// Returns the smallest number of shares available for any seed that must be reconstructed.
    fn min_available_shares(&self, core: &AttemptState, responders: &NodeSet) -> Option<usize> {
        let count = |(owner, _): &(NodeIndex, SeedKind)| {
            core.graph.holders(*owner).intersection(responders).len()
        };
        if core.graph.is_complete() {
            return Some(responders.len());
        }
        self.seeds_to_reconstruct(core).iter().map(count).min()
    }
}

/// The selected holders of a seed's shares, and the interpolation that reconstructs the seed from them.
type Opening = (Vec<NodeIndex>, Interpolation);
type Masks = Result<Vec<(MaskKey, Sign)>, UnmaskError>;

/// The seed to reconstruct: a survivor's self seed or a dropout's escrow seed.
#[derive(Clone, Copy)]
enum SeedKind {
    SelfMask,
    Escrow,
}

/// The reason why unmasking failed.
enum UnmaskError {
    /// The secrets that this node dealt or escrowed are inconsistent with its `RoundCommit` message.
    Node(NodeIndex, Box<Refusal>),
    /// An internal error, for which no node is blamed.
    Failed,
}

impl From<Fault> for UnmaskError {
    fn from(_: Fault) -> Self {
        Self::Failed
    }
}

impl Phase for Unmasking {
    fn phase(&self) -> ServerPhase {
        ServerPhase::Unmasking
    }

    fn awaited(&self, core: &AttemptState) -> NodeSet {
        let responders =
            NodeSet::from_nodes(core.config.roster.size(), self.shares.keys().copied());
        self.masked.survivors.intersection(&core.present).difference(&responders)
    }

    fn shortfall(&self, core: &AttemptState) -> Option<Shortfall> {
        let responders =
            NodeSet::from_nodes(core.config.roster.size(), self.shares.keys().copied());
        let have = self.min_available_shares(core, &responders.union(&self.awaited(core)))?;
        Shortfall::check(AbortReason::TooFewShares, have, core.config.roster.thresholds.shamir_t)
    }

    fn accept(
        &mut self,
        core: &AttemptState,
        from: NodeIndex,
        message: NodeMessage,
    ) -> Result<(), Refusal> {
        let NodeMessage::UnmaskShares(shares) = message else {
            return Err("sent a message other than shares".into());
        };
        core.verify_signature(from, &shares)?;
        self.check_shares(core, from, &shares)?;
        self.shares.insert(from, shares);
        Ok(())
    }

    fn close(
        self: Box<Self>,
        core: &mut AttemptState,
        out: &mut Vec<ServerOutput>,
    ) -> PhaseOutcome {
        let need = core.config.roster.thresholds.shamir_t;
        let responders =
            NodeSet::from_nodes(core.config.roster.size(), self.shares.keys().copied());
        let have = self.min_available_shares(core, &responders).unwrap_or(0);
        if let Some(short) = Shortfall::check(AbortReason::TooFewShares, have, need) {
            return PhaseOutcome::Abort(short);
        }
        let masks = match self.masks(core) {
            Ok(masks) => masks,
            Err(UnmaskError::Node(node, refusal)) => {
                core.evict(node, *refusal, out);
                let blamed = vec![node];
                return PhaseOutcome::Abort(Shortfall {
                    blamed,
                    ..Shortfall::new(AbortReason::BadSharing)
                });
            }
            Err(UnmaskError::Failed) => {
                return PhaseOutcome::Abort(Shortfall::new(AbortReason::Internal));
            }
        };
        let MaskedSum { survivors, sum, .. } = self.masked;
        let (sum, sum_root) =
            sum.unmask(&core.ctx, &masks, core.config.threads, &core.config.spare);
        drop(masks);
        for chunk in sum.messages(core.ctx) {
            core.send_all(&survivors, &chunk.into(), out);
        }
        let manifest = self.manifest;
        let result = RoundResult { context: core.ctx, manifest, sum_root, signature: [0; 64] }
            .signed_by(&core.config.identity);
        core.send_all(&survivors, &result.into(), out);
        out.push(ServerOutput::Opened { sum, survivors: survivors.clone(), sum_root });
        PhaseOutcome::Continue(Box::new(Certifying::new(survivors, manifest, sum_root)))
    }
}
