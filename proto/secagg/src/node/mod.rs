//! The node's side of the protocol: one state machine per attempt, and one source file per phase.
//!
//! The state machine consumes messages and calls, and returns messages to send and requests to the caller. It has no
//! clock and no storage. The caller must *persist, then send*. Opening an attempt advances the key epoch's key chains,
//! whose new state must be durable before the `RoundCommit` message is sent. The privacy budget charge must be durable
//! before [`NodeRound::release_upload`] is called. The `SurvivorAck`, `UnmaskShares` and `ResultAck` messages must each
//! be durable before they are sent. The caller resends from its own store, because the state machine never generates a
//! message twice.

mod acknowledge;
mod chains;
mod commit;
mod config;
mod epoch;
mod outgoing;
mod output;
mod relay;
mod result;
mod reveal;
mod upload;

use std::collections::BTreeMap;
use std::fmt;
use std::mem;
use std::sync::Arc;

use zeroize::Zeroizing;

pub use chains::{MAX_STEPS_AHEAD, NodeEpoch};
pub use config::NodeConfig;
pub use epoch::{NodeEpochHello, NodeEpochKem, NodeEpochPeers};
pub use outgoing::Upload;
pub use output::{NodeOutput, NodePhase};
pub(crate) use upload::sign_towards;

use crate::digest::Digest;
use crate::evidence::Evidence;
use crate::fault::Fault;
use crate::graph::Graph;
use crate::ids::NodeSet;
use crate::lanes::Lanes;
use crate::messages::{Kind, NodeMessage, ServerMessage, SignedMessage};
use crate::vector::Shape;

/// The parameters of an attempt, which are constant across its phases.
pub(crate) struct Attempt {
    config: NodeConfig,
    graph: Arc<Graph>,
    ctx: Digest,
    cohort: NodeSet,
    shape: Shape,
}

impl Attempt {
    /// Builds the output that asks the caller to send `message`.
    fn send(message: impl Into<NodeMessage>) -> NodeOutput {
        NodeOutput::Send(message.into())
    }

    /// Checks the aggregator's signature on a message of this attempt.
    fn check_signature<M: SignedMessage>(&self, message: &M) -> Result<(), Fault> {
        if message.is_signed_by(&self.config.roster.aggregator) {
            return Ok(());
        }
        Err(Fault::aggregator(format!(
            "sent a message of type {} with a bad signature",
            M::SIGNED_KIND
        )))
    }

    /// This node's peers within a set.
    fn peers_in(&self, set: &NodeSet) -> NodeSet {
        self.graph.peers(self.config.me).intersection(set)
    }

    /// Returns the nodes in `set` whose shares this node holds: its peers and, in the complete graph, the node itself.
    fn owners_in(&self, set: &NodeSet) -> NodeSet {
        let mut owners = self.peers_in(set);
        if self.graph.is_complete() && set.contains(self.config.me) {
            owners.insert(self.config.me);
        }
        owners
    }

    /// Validates a node set from the aggregator. It must be a subset of `outer`, include this node, have at least as
    /// many nodes as the attempt's minimum number of survivors, and contain at least `shamir_t` holders of this node's
    /// shares.
    fn check_set(&self, name: &str, set: &NodeSet, outer: &NodeSet) -> Result<(), Fault> {
        let refuse =
            |what: String| Err(Fault::aggregator(format!("sent a set of {name} that {what}")));
        let thresholds = &self.config.roster.thresholds;
        if !set.is_subset(outer) {
            return refuse(format!(
                "includes nodes (by index: {}) outside the previous phase's set",
                set.difference(outer)
            ));
        }
        if !set.contains(self.config.me) {
            return refuse("omits this node".to_owned());
        }
        if set.len() < usize::from(thresholds.u_min) {
            return refuse(format!(
                "has {} nodes, fewer than u_min = {}",
                set.len(),
                thresholds.u_min
            ));
        }
        if set.len() < usize::from(self.config.min_survivors) {
            return refuse(format!(
                "has {} nodes, but the noise of this attempt needs {}",
                set.len(),
                self.config.min_survivors
            ));
        }
        let holders = self.graph.holders(self.config.me).intersection(set).len();
        if holders < usize::from(thresholds.shamir_t) {
            return refuse(format!(
                "includes {holders} holders of this node's shares, fewer than shamir_t = {}",
                thresholds.shamir_t
            ));
        }
        Ok(())
    }
}

/// The data of the current phase. A transition consumes the old state, so any secret that it does not pass on is wiped,
/// even if the transition fails.
enum State {
    Committed(relay::Committed),
    AwaitingVector(upload::AwaitingVector),
    Ready(upload::Ready),
    Masked(upload::Masked),
    AwaitingCharge(upload::Masked),
    Uploaded(acknowledge::Uploaded),
    Acknowledged(reveal::Acknowledged),
    Revealed(result::Revealed),
    /// The node has received the unmasked sum.
    Opened(result::Opened),
    /// The node has signed the new model state.
    Attested(result::Attested),
    Certified,
    Aborted,
    Faulted,
}

type Transition = Result<(State, Vec<NodeOutput>), Fault>;

/// A node's state machine for one attempt of one round, from the commit to the
/// certified result.
pub struct NodeRound {
    attempt: Attempt,
    state: State,
    /// The encoded messages accepted so far, for detecting and proving equivocation.
    seen: BTreeMap<Kind, Vec<u8>>,
    evidence: Option<Evidence>,
}

impl NodeRound {
    /// Handles a message from the aggregator.
    ///
    /// A repetition of a message already accepted is ignored; a different one of the same kind is equivocation.
    ///
    /// # Errors
    /// [`Fault`] identifying the party and its violation. After a fault the state machine has wiped its secrets and
    /// rejects all further input.
    pub fn handle(&mut self, message: ServerMessage) -> Result<Vec<NodeOutput>, Fault> {
        self.refuse_if_over()?;
        if message.context() != self.attempt.ctx {
            self.state = State::Faulted;
            return Err(Fault::aggregator(format!(
                "sent a message of type {} for another context (replayed or misrouted)",
                message.kind()
            )));
        }
        if !matches!(message.kind(), Kind::SumChunk | Kind::UploadTurn) {
            let found = message.encode();
            match self.seen.get(&message.kind()) {
                Some(known) if *known == found => return Ok(Vec::new()),
                Some(known) => {
                    let first = known.clone();
                    let evidence = Evidence::Equivocation { first, second: found };
                    let verification = evidence.verify(&self.attempt.config.roster);
                    self.evidence = verification.is_ok().then_some(evidence);
                    self.state = State::Faulted;
                    return Err(Fault::aggregator(format!(
                        "sent two different {} messages for one attempt",
                        message.kind()
                    )));
                }
                None => {
                    self.seen.insert(message.kind(), found);
                }
            }
        }
        let step = self.step(message);
        self.apply_transition(step)
    }

    /// Supplies the clipped, quantised and noisy vector, which must have the round's length and lane width. Nothing
    /// derived from it is sent yet.
    ///
    /// # Errors
    /// [`Fault::Misuse`] if the state machine is not waiting for a vector, or the length of `x` is wrong.
    pub fn provide_vector(&mut self, x: impl Into<Lanes>) -> Result<Vec<NodeOutput>, Fault> {
        let x: Zeroizing<Lanes> = Zeroizing::new(x.into());
        self.refuse_if_over()?;
        let step = match mem::replace(&mut self.state, State::Faulted) {
            State::AwaitingVector(state) => state.provide(&self.attempt, x),
            other => Err(misuse("a vector", &other)),
        };
        self.apply_transition(step)
    }

    /// Hands the masked vector to the caller for upload. Call this only after the budget charge is durable.
    ///
    /// # Errors
    /// [`Fault::Misuse`] if the state machine is not waiting for the budget charge.
    pub fn release_upload(&mut self) -> Result<Vec<NodeOutput>, Fault> {
        self.refuse_if_over()?;
        let step = match mem::replace(&mut self.state, State::Faulted) {
            State::AwaitingCharge(state) => state.release(&self.attempt),
            other => Err(misuse("an upload release", &other)),
        };
        self.apply_transition(step)
    }

    /// Signs the hash of the model state that this node computed from the sum.
    ///
    /// # Errors
    /// [`Fault::Misuse`] if the unmasked sum has not arrived yet; [`Fault::Incompatible`] if the round certificate has
    /// already arrived and is for a different state.
    pub fn acknowledge_result(&mut self, state_hash: Digest) -> Result<Vec<NodeOutput>, Fault> {
        self.refuse_if_over()?;
        let step = match mem::replace(&mut self.state, State::Faulted) {
            State::Opened(state) => state.attest(&self.attempt, state_hash),
            other => Err(misuse("a state", &other)),
        };
        self.apply_transition(step)
    }

    /// Returns the attempt's context, the hash of everything that the attempt depends on.
    #[must_use]
    pub fn ctx(&self) -> Digest {
        self.attempt.ctx
    }

    /// Returns the attempt's current phase.
    #[must_use]
    pub fn phase(&self) -> NodePhase {
        self.state.phase()
    }

    /// Returns how many chunks of the sum need not be sent again after a reconnection.
    #[must_use]
    pub fn sum_chunks(&self) -> u32 {
        match &self.state {
            State::Revealed(state) => state.received_chunks(),
            State::Opened(_) | State::Attested(_) => u32::MAX,
            _ => 0,
        }
    }

    /// Two messages with which the aggregator contradicted itself, if it did.
    #[must_use]
    pub fn evidence(&self) -> Option<&Evidence> {
        self.evidence.as_ref()
    }

    fn start(attempt: Attempt, state: State) -> Self {
        Self { attempt, state, seen: BTreeMap::new(), evidence: None }
    }

    fn step(&mut self, message: ServerMessage) -> Transition {
        let attempt = &self.attempt;
        match (mem::replace(&mut self.state, State::Faulted), message) {
            (_, ServerMessage::Abort(abort)) => {
                attempt.check_signature(&abort)?;
                Ok((State::Aborted, vec![NodeOutput::Aborted(abort)]))
            }
            (State::Committed(state), ServerMessage::ShareRelay(relay)) => {
                state.on_relay(attempt, &relay)
            }
            (State::Ready(state), ServerMessage::UploadGrant(grant)) => {
                state.on_grant(attempt, &grant)
            }
            (State::Masked(state), ServerMessage::UploadTurn(turn)) => state.on_turn(&turn),
            (State::Uploaded(state), ServerMessage::UploadTurn(turn)) => state.on_turn(&turn),
            (State::Uploaded(state), ServerMessage::SurvivorManifest(manifest)) => {
                state.on_manifest(attempt, manifest)
            }
            (State::Acknowledged(state), ServerMessage::SurvivorQc(quorum)) => {
                state.on_quorum(attempt, &quorum)
            }
            (State::Revealed(state), ServerMessage::SumChunk(chunk)) => state.on_chunk(&chunk),
            (State::Revealed(state), ServerMessage::RoundResult(result)) => {
                state.on_result(attempt, &result)
            }
            (State::Opened(state), ServerMessage::ResultQc(quorum)) => {
                Ok((state.store_early_certificate(quorum), Vec::new()))
            }
            (State::Attested(state), ServerMessage::ResultQc(quorum)) => {
                state.on_quorum(attempt, quorum)
            }
            // `UploadTurn` and `SumChunk` messages are unsigned and cannot prove equivocation, so late or repeated
            // ones are ignored.
            (
                state @ (State::AwaitingCharge(_)
                | State::Acknowledged(_)
                | State::Revealed(_)
                | State::Opened(_)
                | State::Attested(_)),
                ServerMessage::UploadTurn(_),
            )
            | (state @ (State::Opened(_) | State::Attested(_)), ServerMessage::SumChunk(_)) => {
                Ok((state, Vec::new()))
            }
            (state, message) => Err(Fault::aggregator(format!(
                "sent a message of type {} while this node was {}",
                message.kind(),
                state.phase()
            ))),
        }
    }

    fn apply_transition(&mut self, transition: Transition) -> Result<Vec<NodeOutput>, Fault> {
        let (state, outputs) = transition?;
        self.state = state;
        Ok(outputs)
    }

    fn refuse_if_over(&self) -> Result<(), Fault> {
        match self.state.phase() {
            phase @ (NodePhase::Certified | NodePhase::Aborted | NodePhase::Faulted) => {
                Err(Fault::misuse(format!("the attempt is over: {phase}; open the next one")))
            }
            _ => Ok(()),
        }
    }
}

impl fmt::Debug for NodeRound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (me, phase) = (self.attempt.config.me, self.phase());
        write!(f, "NodeRound {{ node {me}, {phase}, <redacted> }}")
    }
}

impl State {
    fn phase(&self) -> NodePhase {
        match self {
            Self::Committed(_) => NodePhase::Committed,
            Self::AwaitingVector(_) => NodePhase::AwaitingVector,
            Self::Ready(_) => NodePhase::Ready,
            Self::Masked(_) => NodePhase::Masked,
            Self::AwaitingCharge(_) => NodePhase::AwaitingCharge,
            Self::Uploaded(_) => NodePhase::Uploaded,
            Self::Acknowledged(_) => NodePhase::Acknowledged,
            Self::Revealed(_) => NodePhase::Revealed,
            Self::Opened(_) => NodePhase::Opened,
            Self::Attested(_) => NodePhase::Attested,
            Self::Certified => NodePhase::Certified,
            Self::Aborted => NodePhase::Aborted,
            Self::Faulted => NodePhase::Faulted,
        }
    }
}

fn misuse(what: &str, state: &State) -> Fault {
    Fault::misuse(format!("{what} was supplied while the node was {}", state.phase()))
}
