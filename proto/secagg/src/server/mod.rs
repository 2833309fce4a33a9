//! The aggregator's side of the protocol: one state machine per attempt, and one source file per phase.
//!
//! The state machine advances when all remaining nodes have responded, or when the caller signals a deadline. A node
//! that violates the protocol is identified and evicted, and does not block the others. The aggregator holds masked
//! vectors and the unmasked sum, but never a node's unmasked vector. Seeds are never printed.

mod commit;
mod config;
mod disputes;
mod epoch;
mod output;
mod phase_state;
mod result;
mod shared;
mod survivors;
mod unmask;
mod upload;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

pub use config::{EpochFacts, ServerConfig};
pub use epoch::ServerEpoch;
pub use output::{ServerOutput, ServerPhase};

use crate::context::{RoundView, context};
use crate::digest::Digest;
use crate::evidence::Evidence;
use crate::fault::Fault;
use crate::graph::Graph;
use crate::ids::{NodeIndex, NodeSet};
use crate::messages::{AbortReason, Kind, NodeMessage, RoundStart, SignedMessage, UploadTurn};
use shared::{AttemptState, Phase, PhaseOutcome, Refusal, Shortfall};

/// The aggregator's state machine for one attempt of one round.
pub struct ServerRound {
    core: AttemptState,
    stage: Stage,
}

impl ServerRound {
    /// Opens an attempt: invites the cohort, which must be a subset of the key epoch's members.
    ///
    /// # Errors
    /// [`Fault::Misuse`] if the cohort has fewer nodes than the minimum number of survivors, if one of its nodes is not
    /// a member of the epoch or has too few share holders, or if the vector length is 0.
    pub fn open(
        config: &ServerConfig,
        epoch: &EpochFacts,
        view: RoundView,
        cohort: NodeSet,
    ) -> Result<(Self, Vec<ServerOutput>), Fault> {
        let roster = &config.roster;
        let min_survivors = usize::from(config.min_survivors);
        if !cohort.is_subset(&epoch.members) || cohort.len() < min_survivors {
            return Err(Fault::misuse(format!(
                "the cohort has {} nodes, but needs at least {min_survivors}, all members of the key epoch",
                cohort.len()
            )));
        }
        let graph = Arc::new(Graph::new(&roster.thresholds, &epoch.coin));
        if graph.openable_subset(cohort.clone(), roster.thresholds.shamir_t) != cohort {
            return Err(Fault::misuse(
                "a node has too few holders of its shares in the cohort; see EpochFacts::openable",
            ));
        }
        if view.vector_len == 0 {
            return Err(Fault::misuse("the vector has no elements"));
        }
        let ctx = context(roster, &epoch.transcript, &view, &cohort);
        let shape = view.shape();
        let start = RoundStart {
            context: ctx,
            epoch: epoch.epoch,
            view,
            cohort: cohort.clone(),
            signature: [0; 64],
        }
        .signed_by(&config.identity);
        let core = AttemptState {
            evicted: NodeSet::new(roster.size()),
            present: cohort.clone(),
            seen: BTreeMap::new(),
            survivors: None,
            state_hash: None,
            graph,
            cohort: cohort.clone(),
            config: config.clone(),
            ctx,
            shape,
        };
        let out = vec![ServerOutput::SendAll(cohort, start.into())];
        let stage = Stage::Running(Box::new(commit::Committing::default()));
        Ok((Self { core, stage }, out))
    }

    /// Handles a message from a node.
    ///
    /// A node that violates the protocol is evicted ([`ServerOutput::Evicted`]) and the round continues. Duplicates and
    /// messages of a finished phase are ignored.
    ///
    /// # Errors
    /// [`Fault::Stale`] for a message of another context or of a node that is not in this attempt any more,
    /// [`Fault::Misuse`] if the sender is not on the roster. The state machine is unchanged and remains usable.
    pub fn handle(
        &mut self,
        from: NodeIndex,
        message: NodeMessage,
    ) -> Result<Vec<ServerOutput>, Fault> {
        self.core.admit(from, &message)?;
        let mut out = Vec::new();
        let Stage::Running(stage) = &mut self.stage else { return Ok(out) };
        let Some(message_phase) = phase_of(message.kind()) else {
            self.evict(
                from,
                format!("sent a message of type {} during a round", message.kind()),
                &mut out,
            );
            return Ok(out);
        };
        if message.kind() != Kind::MaskedChunk {
            let encoded = message.encode();
            match self.core.seen.get(&(from, message.kind())) {
                Some(earlier) if *earlier == encoded => return Ok(out),
                Some(earlier) => {
                    let evidence =
                        Evidence::Equivocation { first: earlier.clone(), second: encoded };
                    let why = format!("sent two different {} messages", message.kind());
                    let evidence = message.signed_statement().map(|_| evidence);
                    self.evict(from, Refusal { why, evidence }, &mut out);
                    return Ok(out);
                }
                None => {
                    self.core.seen.insert((from, message.kind()), encoded);
                }
            }
        }
        if message_phase < stage.phase() {
            return Ok(out);
        }
        if message_phase > stage.phase() {
            let why = format!(
                "sent a message of type {} while the round was {}",
                message.kind(),
                stage.phase()
            );
            self.evict(from, why, &mut out);
            return Ok(out);
        }
        match stage.accept(&self.core, from, message) {
            Ok(()) => self.advance(&mut out),
            Err(why) => self.evict(from, why, &mut out),
        }
        Ok(out)
    }

    /// Treats a node as a dropout, because its connection is permanently lost or it has withdrawn from the attempt.
    /// Call this only when a reconnect is no longer expected. It may advance the phase or abort the attempt.
    pub fn drop_node(&mut self, node: NodeIndex) -> Vec<ServerOutput> {
        let mut out = Vec::new();
        if self.core.present.remove(node) {
            if let Stage::Running(stage) = &mut self.stage {
                stage.forget(node);
            }
            self.advance(&mut out);
        }
        out
    }

    /// Raises this attempt's limit on concurrent uploads by one. Call this when a slow upload keeps other nodes waiting
    /// for their turn. The slow upload continues and its received chunks are kept, so a slow link costs scratch space
    /// but loses no progress.
    pub fn widen_uploads(&mut self) -> Vec<ServerOutput> {
        let mut out = Vec::new();
        if let Stage::Running(stage) = &mut self.stage {
            stage.widen_uploads();
        }
        self.advance(&mut out);
        out
    }

    /// Tells a node that reconnected during its upload at which chunk to resume.
    pub fn resume_upload(&mut self, node: NodeIndex) -> Vec<ServerOutput> {
        let Stage::Running(stage) = &self.stage else { return Vec::new() };
        let next = stage.next_chunk(node).filter(|_| self.core.present.contains(node));
        let turn = |first_chunk| UploadTurn { context: self.core.ctx, first_chunk };
        next.map(|next| ServerOutput::Send(node, turn(next).into())).into_iter().collect()
    }

    /// Signals the current phase's deadline. The attempt continues with the nodes that responded, or aborts.
    pub fn deadline(&mut self) -> Vec<ServerOutput> {
        let mut out = Vec::new();
        self.close(&mut out);
        self.advance(&mut out);
        out
    }

    /// Supplies the hash of the model state that the aggregator computed from the sum. Only the first call after
    /// [`ServerOutput::Opened`] has an effect.
    pub fn provide_state(&mut self, state_hash: Digest) -> Vec<ServerOutput> {
        let mut out = Vec::new();
        if self.phase() == ServerPhase::Certifying && self.core.state_hash.is_none() {
            self.core.state_hash = Some(state_hash);
            self.advance(&mut out);
        }
        out
    }

    /// Aborts the attempt at the operator's request.
    pub fn cancel(&mut self) -> Vec<ServerOutput> {
        let mut out = Vec::new();
        self.abort(Shortfall::new(AbortReason::Cancelled), &mut out);
        out
    }

    /// Returns the attempt's current phase.
    #[must_use]
    pub fn phase(&self) -> ServerPhase {
        match &self.stage {
            Stage::Running(stage) => stage.phase(),
            Stage::Certified => ServerPhase::Certified,
            Stage::Aborted => ServerPhase::Aborted,
        }
    }

    /// Returns the nodes that have yet to respond in the current phase.
    #[must_use]
    pub fn waiting_for(&self) -> NodeSet {
        match &self.stage {
            Stage::Running(stage) => stage.awaited(&self.core),
            _ => NodeSet::new(self.core.config.roster.size()),
        }
    }

    /// Returns the nodes that block the current phase. During uploads this excludes nodes that are still waiting for a
    /// turn.
    #[must_use]
    pub fn blocking_nodes(&self) -> NodeSet {
        match &self.stage {
            Stage::Running(stage) => stage.blocking_nodes(&self.core),
            _ => NodeSet::new(self.core.config.roster.size()),
        }
    }

    /// Returns the index of the next chunk expected from a node, if it is uploading.
    #[must_use]
    pub fn upload_progress(&self, node: NodeIndex) -> Option<u32> {
        match &self.stage {
            Stage::Running(stage) => stage.next_chunk(node),
            _ => None,
        }
    }

    /// Returns the attempt's context: the hash of the roster, key agreement transcript, round view and cohort.
    #[must_use]
    pub fn ctx(&self) -> Digest {
        self.core.ctx
    }

    /// Returns the survivor set U (the nodes whose vectors are in the sum), once it is fixed.
    #[must_use]
    pub fn survivors(&self) -> Option<&NodeSet> {
        self.core.survivors.as_ref()
    }

    fn evict(&mut self, node: NodeIndex, refusal: impl Into<Refusal>, out: &mut Vec<ServerOutput>) {
        self.core.evict(node, refusal, out);
        if let Stage::Running(stage) = &mut self.stage {
            stage.forget(node);
        }
        self.advance(out);
    }

    /// Advances through as many phases as the received messages allow.
    fn advance(&mut self, out: &mut Vec<ServerOutput>) {
        loop {
            let Stage::Running(stage) = &mut self.stage else { return };
            if let Some(shortfall) = stage.shortfall(&self.core) {
                for (node, why) in stage.pending_evictions(&self.core) {
                    self.core.evict(node, why, out);
                }
                return self.abort(shortfall, out);
            }
            stage.emit_pending(&self.core, out);
            if !stage.awaited(&self.core).is_empty() || !stage.may_close(&self.core) {
                return;
            }
            self.close(out);
        }
    }

    /// Ends the current phase, which starts the next phase, certifies the round or aborts the attempt.
    fn close(&mut self, out: &mut Vec<ServerOutput>) {
        let stage = match std::mem::replace(&mut self.stage, Stage::Aborted) {
            Stage::Running(stage) => stage,
            finished => {
                self.stage = finished;
                return;
            }
        };
        match stage.close(&mut self.core, out) {
            PhaseOutcome::Continue(next) => self.stage = Stage::Running(next),
            PhaseOutcome::Certified => self.stage = Stage::Certified,
            PhaseOutcome::Abort(shortfall) => self.core.abort(&shortfall, out),
        }
    }

    fn abort(&mut self, shortfall: Shortfall, out: &mut Vec<ServerOutput>) {
        if matches!(self.stage, Stage::Running(_)) {
            self.stage = Stage::Aborted;
            self.core.abort(&shortfall, out);
        }
    }
}

impl fmt::Debug for ServerRound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ServerRound {{ ctx {:?}, {} }}", self.core.ctx, self.phase())
    }
}

enum Stage {
    Running(Box<dyn Phase + Send + Sync>),
    Certified,
    Aborted,
}

/// Returns the phase in which a message is expected, or `None` for a message of the key epoch setup.
fn phase_of(kind: Kind) -> Option<ServerPhase> {
    match kind {
        Kind::RoundCommit => Some(ServerPhase::Committing),
        Kind::Complaint | Kind::Ready => Some(ServerPhase::Training),
        Kind::MaskedChunk | Kind::MaskedDone => Some(ServerPhase::Uploading),
        Kind::SurvivorAck => Some(ServerPhase::Acknowledging),
        Kind::UnmaskShares => Some(ServerPhase::Unmasking),
        Kind::ResultAck => Some(ServerPhase::Certifying),
        _ => None,
    }
}
