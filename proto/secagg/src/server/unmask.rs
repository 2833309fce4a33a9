//! The unmasking phase at the aggregator (R5 in `PROTOCOL.md`): verify every share against the hash that its dealer
//! published, reconstruct the seeds, verify them against the dealers' commitments and tags, and remove the masks from
//! the sum. Each seed exists only within one function.

use std::collections::BTreeMap;

use super::carried::MaskedSum;
use super::result::Certifying;
use super::shared::{AttemptState, Next, Phase, Refusal, Shortfall};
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
    manifest: Digest,
    shares: BTreeMap<NodeIndex, UnmaskShares>,
}

impl Unmasking {
    pub(super) fn new(masked: MaskedSum, manifest: Digest) -> Self {
        Self { masked, manifest, shares: BTreeMap::new() }
    }

    /// Returns the dropouts: the granted nodes (P2) that are not survivors (U).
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
        let held = |set: &NodeSet| {
            let mut held = core.graph.peers(holder).intersection(set);
            if core.graph.is_complete() && set.contains(holder) {
                held.insert(holder);
            }
            held
        };
        let of_self = shares.self_shares.iter().map(|(node, _)| *node);
        let of_escrow = shares.escrow_shares.iter().map(|(node, _)| *node);
        if !of_self.eq(held(&self.masked.survivors).iter())
            || !of_escrow.eq(held(&self.dropped()).iter())
        {
            return Err("sent shares of other nodes than the manifest asks for".into());
        }
        let bad = |dealer: NodeIndex| Refusal {
            why: format!("sent a bad share of node {dealer}: it is not the one dealt to it"),
            evidence: self.bad_share_evidence(core, dealer, holder, shares),
        };
        for (dealer, share) in &shares.self_shares {
            let found = self_share_hash(&core.ctx, *dealer, holder, &share.0);
            if self.published(*dealer, holder).map(|[hash, _]| hash) != Some(found) {
                return Err(bad(*dealer));
            }
        }
        for (dealer, share) in &shares.escrow_shares {
            let found = escrow_share_hash(&core.ctx, *dealer, holder, &share.0);
            if self.published(*dealer, holder).map(|[_, hash]| hash) != Some(found) {
                return Err(bad(*dealer));
            }
        }
        Ok(())
    }

    /// Builds evidence of a bad share. The holder has signed the shares that it accepted: its own in its commit, and
    /// the others through the relay named in its `Ready`.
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

    /// The hashes a dealer published of a holder's two shares.
    fn published(&self, dealer: NodeIndex, holder: NodeIndex) -> Option<[Digest; 2]> {
        self.masked.relays.commit(dealer)?.published_share_hashes(dealer, holder)
    }

    /// The nodes whose seeds have to be opened, and which kind: all survivors, and the
    /// dropped ones that a survivor has a mask with.
    fn owners(&self, core: &AttemptState) -> Vec<(NodeIndex, SeedKind)> {
        let survivors = self.masked.survivors.iter().map(|node| (node, SeedKind::OwnMask));
        let dropped = self.dropped();
        let dropped = dropped.iter().filter(|node| {
            !core.graph.peers(*node).intersection(&self.masked.survivors).is_empty()
        });
        survivors.chain(dropped.map(|node| (node, SeedKind::Edges))).collect()
    }

    /// Returns every mask that remains on the sum, with the sign that removes it.
    ///
    /// # Errors
    /// The node whose seed does not open to what it committed to, and how.
    fn masks(&self, core: &AttemptState) -> Masks {
        let holders = NodeSet::from_nodes(core.config.roster.size(), self.shares.keys().copied());
        // In the complete graph all seeds are opened by the same holders.
        let shared = if core.graph.is_complete() {
            let first = self.masked.survivors.iter().next();
            first.map(|owner| self.interpolation(core, owner, &holders)).transpose()?
        } else {
            None
        };
        let opened = workers::map(core.config.threads, self.owners(core), |(owner, kind)| {
            let per_owner;
            let opening = match &shared {
                Some(shared) => shared,
                None => {
                    per_owner = self.interpolation(core, owner, &holders)?;
                    &per_owner
                }
            };
            match kind {
                SeedKind::OwnMask => self.own_mask(core, owner, opening),
                SeedKind::Edges => self.edges(core, owner, opening),
            }
        });
        let mut masks = Vec::new();
        for opened in opened {
            masks.extend(opened?);
        }
        Ok(masks)
    }

    /// The first `shamir_t` holders of an owner's shares who sent theirs.
    fn interpolation(
        &self,
        core: &AttemptState,
        owner: NodeIndex,
        sent: &NodeSet,
    ) -> Result<(Vec<NodeIndex>, Interpolation), UnmaskError> {
        let threshold = usize::from(core.config.roster.thresholds.shamir_t);
        let holders = core.graph.holders(owner).intersection(sent);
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

    fn own_mask(&self, core: &AttemptState, owner: NodeIndex, opening: &Opening) -> Masks {
        let mut shares = Vec::with_capacity(opening.0.len());
        for holder in &opening.0 {
            let of_holder = self.shares.get(holder).ok_or(UnmaskError::Failed)?;
            shares.push(of_holder.self_share(owner).ok_or(UnmaskError::Failed)?);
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

    /// The masks between a dropped node and its peers among the survivors.
    fn edges(&self, core: &AttemptState, owner: NodeIndex, opening: &Opening) -> Masks {
        let mut shares = Vec::with_capacity(opening.0.len());
        for holder in &opening.0 {
            let of_holder = self.shares.get(holder).ok_or(UnmaskError::Failed)?;
            shares.push(of_holder.escrow_share(owner).ok_or(UnmaskError::Failed)?);
        }
        let seed =
            opening.1.reconstruct(&shares).map_err(|error| Fault::misuse(error.to_string()))?;
        let seed = EscrowSeed::copied(&seed);
        let commit = self.commit_of(owner)?;
        if seed.commitment(&core.ctx, owner) != commit.escrow_commitment {
            let why = "the escrow key it shared is not the one it committed to";
            return Err(self.bad_dealing(owner, why, &opening.0));
        }
        let mut masks = Vec::new();
        for survivor in core.graph.peers(owner).intersection(&self.masked.survivors).iter() {
            let Some(entry) = commit.entry(survivor) else {
                let why = "it escrowed no edge towards a survivor";
                return Err(self.bad_dealing(owner, why, &opening.0));
            };
            let edge = seed.open(&core.ctx, survivor, &entry.sealed_edge)?;
            if edge.tag(&core.ctx) != entry.parcel.edge_tag {
                let why = "an edge it escrowed is not the one whose tag it published";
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
    fn min_available_shares(&self, core: &AttemptState, answers: &NodeSet) -> Option<usize> {
        let count = |(owner, _): &(NodeIndex, SeedKind)| {
            core.graph.holders(*owner).intersection(answers).len()
        };
        if core.graph.is_complete() {
            return Some(answers.len());
        }
        self.owners(core).iter().map(count).min()
    }
}

type Opening = (Vec<NodeIndex>, Interpolation);
type Masks = Result<Vec<(MaskKey, Sign)>, UnmaskError>;

/// Which of a node's two seeds is opened.
#[derive(Clone, Copy)]
enum SeedKind {
    OwnMask,
    Edges,
}

/// The reason why unmasking failed.
enum UnmaskError {
    Node(NodeIndex, Box<Refusal>),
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
        let sent = NodeSet::from_nodes(core.config.roster.size(), self.shares.keys().copied());
        self.masked.survivors.intersection(&core.present).difference(&sent)
    }

    fn shortfall(&self, core: &AttemptState) -> Option<Shortfall> {
        let sent = NodeSet::from_nodes(core.config.roster.size(), self.shares.keys().copied());
        let have = self.min_available_shares(core, &sent.union(&self.awaited(core)))?;
        Shortfall::check(AbortReason::TooFewShares, have, core.config.roster.thresholds.shamir_t)
    }

    fn accept(
        &mut self,
        core: &AttemptState,
        from: NodeIndex,
        message: NodeMessage,
    ) -> Result<(), Refusal> {
        let NodeMessage::UnmaskShares(shares) = message else {
            return Err("sent something else than shares".into());
        };
        core.verify_signature(from, &shares)?;
        self.check_shares(core, from, &shares)?;
        self.shares.insert(from, shares);
        Ok(())
    }

    fn close(self: Box<Self>, core: &mut AttemptState, out: &mut Vec<ServerOutput>) -> Next {
        let need = core.config.roster.thresholds.shamir_t;
        let sent = NodeSet::from_nodes(core.config.roster.size(), self.shares.keys().copied());
        let have = self.min_available_shares(core, &sent).unwrap_or(0);
        if let Some(short) = Shortfall::check(AbortReason::TooFewShares, have, need) {
            return Next::Abort(short);
        }
        let masks = match self.masks(core) {
            Ok(masks) => masks,
            Err(UnmaskError::Node(node, refusal)) => {
                core.evict(node, *refusal, out);
                let blamed = vec![node];
                return Next::Abort(Shortfall {
                    blamed,
                    ..Shortfall::new(AbortReason::BadSharing)
                });
            }
            Err(UnmaskError::Failed) => return Next::Abort(Shortfall::new(AbortReason::Internal)),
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
        Next::Go(Box::new(Certifying::new(survivors, manifest, sum_root)))
    }
}
