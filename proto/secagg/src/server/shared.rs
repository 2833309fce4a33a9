//! The trait that the aggregator's phases implement, and the state that they share.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::config::ServerConfig;
use super::{ServerOutput, ServerPhase};
use crate::digest::Digest;
use crate::evidence::Evidence;
use crate::fault::Fault;
use crate::graph::Graph;
use crate::ids::{NodeIndex, NodeSet, Party};
use crate::messages::{Abort, AbortReason, Kind, NodeMessage, ServerMessage, SignedMessage};
use crate::vector::Shape;

/// One phase of an attempt, which collects the nodes' responses and produces the next phase.
pub(super) trait Phase {
    fn phase(&self) -> ServerPhase;

    /// Returns the nodes that are still in the attempt and whose response in this phase is missing.
    fn awaited(&self, core: &AttemptState) -> NodeSet;

    /// Returns the reason to abort if the phase can no longer get enough responses.
    fn shortfall(&self, core: &AttemptState) -> Option<Shortfall>;

    /// Returns whether the phase may close once no response is outstanding.
    fn may_close(&self, _: &AttemptState) -> bool {
        true
    }

    /// Validates and records a response. The caller has checked that the node has not dropped out or been evicted and
    /// that the message belongs to this phase.
    fn accept(
        &mut self,
        core: &AttemptState,
        from: NodeIndex,
        message: NodeMessage,
    ) -> Result<(), Refusal>;

    /// Discards the data that this phase holds for a node that has left the attempt.
    fn forget(&mut self, _: NodeIndex) {}

    /// Emits the messages that are due before the phase closes.
    fn emit_pending(&mut self, _: &AttemptState, _: &mut Vec<ServerOutput>) {}

    /// Allows one more concurrent upload, because a slow upload is blocking the rest.
    fn widen_uploads(&mut self) {}

    /// Returns the index of the next chunk expected from a node, if the node is uploading its masked vector.
    fn next_chunk(&self, _: NodeIndex) -> Option<u32> {
        None
    }

    /// Returns the nodes to evict for violations or disputes so far, with the reasons. This method is called when the
    /// attempt ends in this phase.
    fn pending_evictions(&self, _: &AttemptState) -> Vec<(NodeIndex, String)> {
        Vec::new()
    }

    /// Returns the nodes that block the phase. During uploads these are the nodes that have been asked to upload and
    /// have not finished.
    fn blocking_nodes(&self, core: &AttemptState) -> NodeSet {
        self.awaited(core)
    }

    /// Closes the phase with the responses received so far.
    fn close(self: Box<Self>, core: &mut AttemptState, out: &mut Vec<ServerOutput>)
    -> PhaseOutcome;
}

/// The outcome of closing a phase.
pub(super) enum PhaseOutcome {
    Continue(Box<dyn Phase + Send + Sync>),
    Certified,
    Abort(Shortfall),
}

/// The reason why a node's message was rejected, with evidence if there is any.
pub(super) struct Refusal {
    pub(super) why: String,
    pub(super) evidence: Option<Evidence>,
}

impl From<String> for Refusal {
    fn from(why: String) -> Self {
        Self { why, evidence: None }
    }
}

impl From<&str> for Refusal {
    fn from(why: &str) -> Self {
        why.to_owned().into()
    }
}

/// The reason why an attempt must be aborted.
pub(super) struct Shortfall {
    pub(super) reason: AbortReason,
    /// The number of nodes or responses available; 0 if the reason involves no count.
    pub(super) have: usize,
    /// The minimum for `have`; 0 if the reason involves no count.
    pub(super) need: u16,
    pub(super) blamed: Vec<NodeIndex>,
}

impl Shortfall {
    pub(super) fn new(reason: AbortReason) -> Self {
        Self { reason, have: 0, need: 0, blamed: Vec::new() }
    }

    /// `Some` if `have` is less than `need`.
    pub(super) fn check(reason: AbortReason, have: usize, need: u16) -> Option<Self> {
        (have < usize::from(need)).then_some(Self { reason, have, need, blamed: Vec::new() })
    }
}

/// The attempt's state that all phases share.
pub(super) struct AttemptState {
    pub(super) config: ServerConfig,
    pub(super) graph: Arc<Graph>,
    pub(super) ctx: Digest,
    pub(super) cohort: NodeSet,
    pub(super) shape: Shape,
    /// The nodes of the cohort that have not dropped out, been left out or been evicted.
    pub(super) present: NodeSet,
    pub(super) evicted: NodeSet,
    /// The encoded messages accepted so far, for detecting and proving equivocation.
    pub(super) seen: BTreeMap<(NodeIndex, Kind), Vec<u8>>,
    pub(super) survivors: Option<NodeSet>,
    /// The hash of the model state that the aggregator computed from the sum, once the caller has supplied it.
    pub(super) state_hash: Option<Digest>,
}

impl AttemptState {
    /// Rejects messages from unknown, uninvited, evicted or dropped nodes, and messages of other contexts.
    pub(super) fn admit(&self, from: NodeIndex, message: &NodeMessage) -> Result<(), Fault> {
        let stale = |what: String| Err(Fault::Stale { who: Party::Node(from), what });
        if self.config.roster.member(from).is_none() {
            return Err(Fault::misuse(format!("node {from} is not on the roster")));
        }
        if !self.cohort.contains(from) {
            return stale("the sender was not invited to this attempt".to_owned());
        }
        if self.evicted.contains(from) {
            return stale("the sender was evicted from this attempt".to_owned());
        }
        if !self.present.contains(from) {
            return stale("the sender was dropped from this attempt".to_owned());
        }
        if message.context() != self.ctx {
            return stale(format!("the {} message is for another context", message.kind()));
        }
        Ok(())
    }

    /// Verifies a node's signature on a message.
    pub(super) fn verify_signature<M: SignedMessage>(
        &self,
        from: NodeIndex,
        message: &M,
    ) -> Result<(), Refusal> {
        match self.config.roster.member(from) {
            Some(key) if message.is_signed_by(key) => Ok(()),
            _ => {
                Err(format!("sent a message of type {} with a bad signature", M::SIGNED_KIND)
                    .into())
            }
        }
    }

    pub(super) fn send_all(
        &self,
        nodes: &NodeSet,
        message: &ServerMessage,
        out: &mut Vec<ServerOutput>,
    ) {
        let nodes = nodes.intersection(&self.present);
        if !nodes.is_empty() {
            out.push(ServerOutput::SendAll(nodes, message.clone()));
        }
    }

    /// Tells nodes that were too late that the round goes on without them.
    pub(super) fn leave_out(&mut self, late: &NodeSet, out: &mut Vec<ServerOutput>) {
        let late = late.intersection(&self.present);
        if late.is_empty() {
            return;
        }
        let abort = self.signed_abort(&Shortfall::new(AbortReason::NotIncluded));
        self.send_all(&late, &abort.into(), out);
        self.present = self.present.difference(&late);
    }

    /// Returns the largest subset of `set` that contains, for each of its nodes, at least `shamir_t` holders of that
    /// node's shares. Only the sum over such a subset can be unmasked.
    pub(super) fn openable(&self, set: NodeSet) -> NodeSet {
        self.graph.openable_subset(set, self.config.roster.thresholds.shamir_t)
    }

    pub(super) fn evict(
        &mut self,
        node: NodeIndex,
        refusal: impl Into<Refusal>,
        out: &mut Vec<ServerOutput>,
    ) {
        let Refusal { why, evidence } = refusal.into();
        // Keep only evidence that a third party can verify.
        let evidence = evidence.filter(|found| found.verify(&self.config.roster).is_ok());
        let mut shortfall = Shortfall::new(AbortReason::Evicted);
        shortfall.blamed.push(node);
        let abort = self.signed_abort(&shortfall);
        if self.present.remove(node) {
            out.push(ServerOutput::Send(node, abort.into()));
        }
        if self.evicted.insert(node) {
            out.push(ServerOutput::Evicted { node, why, evidence });
        }
    }

    pub(super) fn abort(&self, shortfall: &Shortfall, out: &mut Vec<ServerOutput>) {
        let abort = self.signed_abort(shortfall);
        self.send_all(&self.cohort, &abort.clone().into(), out);
        out.push(ServerOutput::Aborted(abort));
    }

    pub(super) fn signed_abort(&self, shortfall: &Shortfall) -> Abort {
        Abort {
            context: self.ctx,
            reason: shortfall.reason,
            have: u16::try_from(shortfall.have).unwrap_or(u16::MAX),
            need: shortfall.need,
            blamed: NodeSet::from_nodes(
                self.config.roster.size(),
                shortfall.blamed.iter().copied(),
            ),
            signature: [0; 64],
        }
        .signed_by(&self.config.identity)
    }
}
