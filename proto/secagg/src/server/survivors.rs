//! The acknowledgement phase at the aggregator (R4 in `PROTOCOL.md`): record the final set of survivors in a signed
//! survivor manifest and collect a quorum of signatures on it.

use std::collections::BTreeMap;

use super::phase_state::MaskedSum;
use super::shared::{AttemptState, Phase, PhaseOutcome, Refusal, Shortfall};
use super::unmask::Unmasking;
use super::{ServerOutput, ServerPhase};
use crate::digest::Digest;
use crate::ids::{NodeIndex, NodeSet};
use crate::messages::{
    AbortReason, NodeMessage, SignedMessage as _, SurvivorAck, SurvivorManifest, SurvivorQc,
};

/// Waits for the survivors' signatures on the survivor manifest.
pub(super) struct Acknowledging {
    masked: MaskedSum,
    manifest: Digest,
    acks: BTreeMap<NodeIndex, SurvivorAck>,
}

impl Acknowledging {
    /// Signs the survivor manifest and sends it to the survivors. `granted_hash` is the hash of the set of nodes that
    /// were permitted to upload, and `roots` are the root hashes of the survivors' masked vectors.
    pub(super) fn new(
        core: &AttemptState,
        masked: MaskedSum,
        granted_hash: Digest,
        roots: Vec<Digest>,
        out: &mut Vec<ServerOutput>,
    ) -> Self {
        let manifest = SurvivorManifest {
            context: core.ctx,
            granted_hash,
            survivors: masked.survivors.clone(),
            roots,
            signature: [0; 64],
        }
        .signed_by(&core.config.identity);
        let digest = manifest.digest();
        core.send_all(&masked.survivors, &manifest.into(), out);
        Self { masked, manifest: digest, acks: BTreeMap::new() }
    }
}

impl Phase for Acknowledging {
    fn phase(&self) -> ServerPhase {
        ServerPhase::Acknowledging
    }

    fn awaited(&self, core: &AttemptState) -> NodeSet {
        let acked = NodeSet::from_nodes(core.config.roster.size(), self.acks.keys().copied());
        self.masked.survivors.intersection(&core.present).difference(&acked)
    }

    fn shortfall(&self, core: &AttemptState) -> Option<Shortfall> {
        let possible_acks = self.acks.len() + self.awaited(core).len();
        Shortfall::check(
            AbortReason::TooFewAcks,
            possible_acks,
            core.config.roster.thresholds.quorum,
        )
    }

    fn accept(
        &mut self,
        core: &AttemptState,
        from: NodeIndex,
        message: NodeMessage,
    ) -> Result<(), Refusal> {
        let NodeMessage::SurvivorAck(ack) = message else {
            return Err("sent a message other than an acknowledgement".into());
        };
        if ack.manifest != self.manifest {
            return Err("acknowledged another manifest".into());
        }
        core.verify_signature(from, &ack)?;
        // A tag is a MAC on the manifest under a pairwise key. The sender must supply one for each surviving peer.
        let peers = core.graph.peers(from).intersection(&self.masked.survivors);
        if !ack.tags.iter().map(|(node, _)| *node).eq(peers.iter()) {
            return Err("sent acknowledgement tags for a set of nodes that differs from its surviving peers".into());
        }
        self.acks.insert(from, ack);
        Ok(())
    }

    fn close(
        self: Box<Self>,
        core: &mut AttemptState,
        out: &mut Vec<ServerOutput>,
    ) -> PhaseOutcome {
        let need = core.config.roster.thresholds.quorum;
        if let Some(short) = Shortfall::check(AbortReason::TooFewAcks, self.acks.len(), need) {
            return PhaseOutcome::Abort(short);
        }
        let signatures: Vec<_> =
            self.acks.iter().map(|(node, ack)| (*node, ack.signature)).collect();
        for node in self.masked.survivors.intersection(&core.present).iter() {
            let tag_for_node = |(signer, ack): (&NodeIndex, &SurvivorAck)| {
                let position = ack.tags.binary_search_by_key(&node, |(to, _)| *to).ok()?;
                ack.tags.get(position).map(|(_, tag)| (*signer, *tag))
            };
            let quorum = SurvivorQc {
                context: core.ctx,
                manifest: self.manifest,
                signatures: signatures.clone(),
                tags: self.acks.iter().filter_map(tag_for_node).collect(),
            };
            out.push(ServerOutput::Send(node, quorum.into()));
        }
        PhaseOutcome::Continue(Box::new(Unmasking::new(self.masked, self.manifest)))
    }
}
