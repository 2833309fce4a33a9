//! The certification phase at the aggregator (R6 in `PROTOCOL.md`). It collects the hash of the model state that each
//! survivor computed from the sum, and certifies the aggregator's own state if a quorum agrees with it.

use std::collections::BTreeMap;

use super::shared::{AttemptState, Phase, PhaseOutcome, Refusal, Shortfall};
use super::{ServerOutput, ServerPhase};
use crate::digest::Digest;
use crate::ids::{NodeIndex, NodeSet};
use crate::messages::{AbortReason, NodeMessage, ResultAck, ResultQc};

/// The phase that waits for the hash of the new model state from each survivor and from the aggregator itself.
pub(super) struct Certifying {
    survivors: NodeSet,
    /// The hash of the survivor manifest.
    manifest: Digest,
    sum_root: Digest,
    acks: BTreeMap<NodeIndex, ResultAck>,
}

impl Certifying {
    pub(super) fn new(survivors: NodeSet, manifest: Digest, sum_root: Digest) -> Self {
        Self { survivors, manifest, sum_root, acks: BTreeMap::new() }
    }
}

impl Phase for Certifying {
    fn phase(&self) -> ServerPhase {
        ServerPhase::Certifying
    }

    fn awaited(&self, core: &AttemptState) -> NodeSet {
        let acked = NodeSet::from_nodes(core.config.roster.size(), self.acks.keys().copied());
        self.survivors.intersection(&core.present).difference(&acked)
    }

    fn shortfall(&self, core: &AttemptState) -> Option<Shortfall> {
        let max_possible_acks = self.acks.len() + self.awaited(core).len();
        Shortfall::check(
            AbortReason::TooFewAttestations,
            max_possible_acks,
            core.config.roster.thresholds.quorum,
        )
    }

    /// The phase can close only once the aggregator has its own state to compare with.
    fn may_close(&self, core: &AttemptState) -> bool {
        core.state_hash.is_some()
    }

    fn accept(
        &mut self,
        core: &AttemptState,
        from: NodeIndex,
        message: NodeMessage,
    ) -> Result<(), Refusal> {
        let NodeMessage::ResultAck(ack) = message else {
            return Err("sent a message other than its result".into());
        };
        core.verify_signature(from, &ack)?;
        if ack.manifest != self.manifest
            || ack.survivors != self.survivors
            || ack.sum_root != self.sum_root
        {
            return Err("signed a sum or survivor set that differs from the round's".into());
        }
        self.acks.insert(from, ack);
        Ok(())
    }

    fn close(
        mut self: Box<Self>,
        core: &mut AttemptState,
        out: &mut Vec<ServerOutput>,
    ) -> PhaseOutcome {
        let Some(state_hash) = core.state_hash else {
            return PhaseOutcome::Abort(Shortfall::new(AbortReason::NoState));
        };
        let differing: Vec<_> = self
            .acks
            .iter()
            .filter(|(_, ack)| ack.state_hash != state_hash)
            .map(|(node, ack)| (*node, ack.state_hash))
            .collect();
        for (node, other) in differing {
            self.acks.remove(&node);
            core.evict(
                node,
                format!(
                    "computed state {other}, but the aggregator computed state {state_hash} from the same sum"
                ),
                out,
            );
        }
        let need = core.config.roster.thresholds.quorum;
        if let Some(short) =
            Shortfall::check(AbortReason::TooFewAttestations, self.acks.len(), need)
        {
            return PhaseOutcome::Abort(short);
        }
        let quorum = ResultQc {
            context: core.ctx,
            manifest_hash: self.manifest,
            sum_root: self.sum_root,
            state_hash,
            survivors: self.survivors.clone(),
            signatures: self
                .acks
                .iter()
                .map(|(node, ack)| (*node, ack.signature))
                .take(usize::from(need))
                .collect(),
        };
        core.send_all(&self.survivors, &quorum.clone().into(), out);
        out.push(ServerOutput::Certified(quorum));
        PhaseOutcome::Certified
    }
}
