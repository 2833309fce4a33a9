//! The unmasking phase at a node (R5 and checks 8 and 9 in `PROTOCOL.md`). The node reveals shares only after a quorum
//! has signed the same survivor manifest as it did. For each node whose seeds it holds shares of, it reveals at most
//! one kind of share: the self seed share for a survivor, and the escrow seed share for a dropout. It then wipes all
//! shares.

use std::collections::BTreeMap;

use super::result::Revealed;
use super::{Attempt, State, Transition};
use crate::dealing::SharePair;
use crate::digest::Digest;
use crate::fault::Fault;
use crate::ids::{NodeIndex, NodeSet};
use crate::keys::constant_time_eq;
use crate::messages::{
    RevealedEscrowShare, RevealedSelfShare, SignedMessage as _, SurvivorQc, UnmaskShares,
    named_signers, verify_quorum,
};
use crate::secret::AckKey;

/// The state of a node that has signed the survivor manifest. `granted` holds the nodes that were permitted to upload
/// (P2 in `PROTOCOL.md`). `held_shares` holds this node's shares of each dealer's seeds, and `ack_keys` the MAC key
/// that it shares with each peer.
pub(super) struct Acknowledged {
    pub(super) granted: NodeSet,
    pub(super) survivors: NodeSet,
    pub(super) manifest: Digest,
    pub(super) held_shares: BTreeMap<NodeIndex, SharePair>,
    pub(super) ack_keys: BTreeMap<NodeIndex, AckKey>,
}

impl Acknowledged {
    pub(super) fn on_quorum(self, attempt: &Attempt, quorum: &SurvivorQc) -> Transition {
        if quorum.manifest != self.manifest {
            return Err(Fault::aggregator(
                "presented a quorum on a manifest other than the one this node signed",
            ));
        }
        let no_quorum =
            |what: String| Fault::aggregator(format!("has no quorum on the manifest: {what}"));
        let roster = &attempt.config.roster;
        let signers =
            named_signers(roster, &self.survivors, &quorum.signatures).map_err(no_quorum)?;
        // Check the tags (the signers' pairwise MACs on the survivor manifest) first, because they are much cheaper to
        // verify than signatures.
        let invalid_tag_signers = self.wrong_tags(attempt, &signers, quorum)?;
        verify_quorum(roster, &invalid_tag_signers, &quorum.statement(), &quorum.signatures).map_err(|what| {
            if invalid_tag_signers.is_empty() {
                return no_quorum(what);
            }
            // The aggregator lacks the pairwise keys that verify tags, so it may have relayed a signer's invalid tag in
            // good faith. Report a dispute instead of blaming the aggregator.
            let what = format!(
                "no quorum on the manifest after excluding nodes {invalid_tag_signers}, whose acknowledgement tags \
                 are invalid: {what}"
            );
            Fault::disputed(invalid_tag_signers.iter().next(), what)
        })?;

        let mut self_shares = Vec::with_capacity(self.survivors.len());
        let mut escrow_shares = Vec::new();
        let seed_owners = attempt.owners_in(&self.granted);
        for node in seed_owners.iter() {
            let pair = self
                .held_shares
                .get(&node)
                .ok_or_else(|| Fault::misuse(format!("this node holds no share of node {node}")))?;
            if self.survivors.contains(node) {
                self_shares.push((node, RevealedSelfShare(*pair.self_share.expose())));
            } else {
                escrow_shares.push((node, RevealedEscrowShare(*pair.escrow_share.expose())));
            }
        }
        let shares =
            UnmaskShares { context: attempt.ctx, self_shares, escrow_shares, signature: [0; 64] }
                .signed_by(&attempt.config.identity);
        let next = Revealed::new(attempt, self.survivors, self.manifest);
        Ok((State::Revealed(next), vec![Attempt::send(shares)]))
    }

    /// Returns the peers whose tag (pairwise MAC on the survivor manifest) for this node is invalid. Their signatures
    /// do not count towards the quorum.
    fn wrong_tags(
        &self,
        attempt: &Attempt,
        signers: &NodeSet,
        quorum: &SurvivorQc,
    ) -> Result<NodeSet, Fault> {
        let me = attempt.config.me;
        let peers = attempt.peers_in(signers);
        if !quorum.tags.iter().map(|(node, _)| *node).eq(peers.iter()) {
            return Err(Fault::aggregator(
                "relayed acknowledgement tags that do not match the signers",
            ));
        }
        let mut invalid_tag_signers = NodeSet::new(attempt.config.roster.size());
        for (node, tag) in &quorum.tags {
            let expected = match self.ack_keys.get(node) {
                Some(key) => key.tag(*node, me, &self.manifest)?,
                None => {
                    return Err(Fault::misuse(format!(
                        "there is no acknowledgement key for node {node}"
                    )));
                }
            };
            if !constant_time_eq(&expected, tag) {
                invalid_tag_signers.insert(*node);
            }
        }
        Ok(invalid_tag_signers)
    }
}
