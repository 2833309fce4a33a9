//! One node's protocol state machines, from key agreement to the last certified result, driven only by the aggregator's
//! messages. This module has no connection or clock, and the caller supplies the vectors. Nothing is written to disk,
//! because a trial (a round that is run only to measure its time and traffic) has no privacy budget to charge.

use tributary_dp::SecretRng;
use tributary_secagg::{
    Digest, Lanes, NodeConfig, NodeEpoch, NodeEpochHello, NodeEpochKem, NodeEpochPeers,
    NodeMessage, NodeOutput, NodeRound, RoundView, ServerMessage, Upload, hash,
};

use crate::SimulationError;

/// The result of a protocol step.
pub type Result<T> = std::result::Result<T, SimulationError>;

/// Returns the error for a trial that cannot continue.
pub fn trial_error(why: impl ToString) -> SimulationError {
    SimulationError::federation(why)
}

/// Maximum number of attempts per round. A trial uses only the first.
const MAX_ATTEMPTS: u16 = 2;

/// The source of a node's vectors and the consumer of the sums.
pub trait Vectors {
    /// Returns the node's vector for a round.
    ///
    /// # Errors
    /// If no vector is available for the round.
    fn vector(&mut self, round: u32) -> Result<Lanes>;

    /// Receives the unmasked sum of the round.
    ///
    /// # Errors
    /// If the consumer rejects the sum.
    fn receive_sum(&mut self, sum: Lanes) -> Result<()>;
}

/// A node's output to the aggregator.
pub enum Reply {
    /// One message.
    Message(NodeMessage),
    /// A masked vector, as an iterator over the messages that carry it.
    Upload(Upload),
}

/// The node's phase in the agreement on pairwise keys (the *key epoch*) that precedes the first round.
enum KeyAgreementState {
    None,
    Hello(NodeEpochHello),
    Peers(NodeEpochPeers),
    Kem(NodeEpochKem),
    Ready(Box<NodeEpoch>),
}

/// A simulated node in secure aggregation.
pub struct Party<V> {
    config: NodeConfig,
    /// The round parameters that are the same in every round.
    base: RoundView,
    context: RoundContext,
    keys: KeyAgreementState,
    round: Option<NodeRound>,
    rng: SecretRng,
    /// Supplies the node's vectors and receives the sums.
    pub vectors: V,
    /// Number of certified rounds.
    pub certified_rounds: u32,
}

/// The number of a round, with the state and result that it builds on.
#[derive(Debug, Clone, Copy)]
pub struct RoundContext {
    /// Number of the round.
    pub round: u32,
    /// Placeholder for the hash of the model state at the start of the round.
    pub state: Digest,
    /// Digest of the previous round's certificate.
    pub previous: Digest,
}

impl RoundContext {
    /// The context of the first round.
    pub const START: Self = Self { round: 0, state: Digest::ZERO, previous: Digest::ZERO };

    /// Returns the round's parameters: `base` with this context's round number and hashes.
    pub fn view(&self, base: &RoundView) -> RoundView {
        let Self { round, state, previous } = *self;
        RoundView { round, state_hash: state, previous, ..base.clone() }
    }
}

/// Derives a placeholder state hash from a sum, since a trial has no model.
pub fn state_from_sum(sum_root: &Digest) -> Digest {
    hash("trial state", &[&sum_root.0])
}

impl<V: Vectors> Party<V> {
    /// Creates a node that has not agreed on keys yet.
    ///
    /// # Errors
    /// If the operating system's random generator fails.
    pub fn new(config: NodeConfig, base: RoundView, vectors: V) -> Result<Self> {
        let rng = SecretRng::from_os().map_err(trial_error)?;
        let (keys, initial_context) = (KeyAgreementState::None, RoundContext::START);
        Ok(Self {
            config,
            base,
            context: initial_context,
            keys,
            round: None,
            rng,
            vectors,
            certified_rounds: 0,
        })
    }

    /// Handles a message from the aggregator.
    ///
    /// # Errors
    /// On any failure that would abort the round. A trial does not recover from it, because only complete rounds are
    /// measured.
    pub fn handle(&mut self, message: ServerMessage) -> Result<Vec<Reply>> {
        let mut replies = Vec::new();
        let outputs = match message {
            ServerMessage::RoundStart(start) => {
                let KeyAgreementState::Ready(epoch) = &mut self.keys else {
                    return Err(trial_error("a round started before key agreement was complete"));
                };
                let view = self.context.view(&self.base);
                let rng = &mut self.rng;
                let opened = NodeRound::open(&self.config, epoch, MAX_ATTEMPTS, start, &view, rng)
                    .map_err(trial_error)?;
                self.round = Some(opened.0);
                vec![NodeOutput::Send(opened.1)]
            }
            message => match self.handle_key_agreement(message)? {
                Ok(answer) => answer.into_iter().map(NodeOutput::Send).collect(),
                Err(message) => self.current_round()?.handle(*message).map_err(trial_error)?,
            },
        };
        self.apply_outputs(outputs, &mut replies)?;
        Ok(replies)
    }

    /// Handles a key agreement message and returns the reply. Any other message is returned unchanged in the inner
    /// `Err`.
    fn handle_key_agreement(
        &mut self,
        message: ServerMessage,
    ) -> Result<std::result::Result<Option<NodeMessage>, Box<ServerMessage>>> {
        let keys = std::mem::replace(&mut self.keys, KeyAgreementState::None);
        let (keys, answer) = match (keys, message) {
            (_, ServerMessage::EpochStart(start)) => {
                let opened = NodeEpochHello::open(&self.config, &start, &mut self.rng);
                let (state, hello) = opened.map_err(trial_error)?;
                (KeyAgreementState::Hello(state), Some(hello))
            }
            (KeyAgreementState::Hello(state), ServerMessage::EpochHellos(message)) => {
                let (state, reveal) = state.on_hellos(&message).map_err(trial_error)?;
                (KeyAgreementState::Peers(state), reveal)
            }
            (KeyAgreementState::Peers(state), ServerMessage::EpochPeers(message)) => {
                let (state, kem) = state.on_peers(message).map_err(trial_error)?;
                (KeyAgreementState::Kem(state), Some(kem))
            }
            (KeyAgreementState::Kem(state), ServerMessage::EpochKems(message)) => {
                let (epoch, done) = state.on_kems(&message).map_err(trial_error)?;
                (KeyAgreementState::Ready(Box::new(epoch)), Some(done))
            }
            (keys, message) => {
                self.keys = keys;
                return Ok(Err(Box::new(message)));
            }
        };
        self.keys = keys;
        Ok(Ok(answer))
    }

    fn apply_outputs(&mut self, outputs: Vec<NodeOutput>, replies: &mut Vec<Reply>) -> Result<()> {
        for output in outputs {
            let next_outputs = match output {
                NodeOutput::Send(message) => {
                    replies.push(Reply::Message(message));
                    continue;
                }
                NodeOutput::Upload(upload) => {
                    replies.push(Reply::Upload(upload));
                    continue;
                }
                NodeOutput::VectorNeeded => {
                    let vector = self.vectors.vector(self.context.round)?;
                    let machine =
                        self.round.as_mut().ok_or_else(|| trial_error("no round is open"))?;
                    machine.provide_vector(vector).map_err(trial_error)?
                }
                NodeOutput::ChargeNeeded { .. } => {
                    self.current_round()?.release_upload().map_err(trial_error)?
                }
                NodeOutput::Opened { sum, sum_root, .. } => {
                    self.vectors.receive_sum(sum)?;
                    let state = state_from_sum(&sum_root);
                    self.current_round()?.acknowledge_result(state).map_err(trial_error)?
                }
                NodeOutput::Certified(quorum) => {
                    let (round, state) = (self.context.round + 1, quorum.state_hash);
                    self.context = RoundContext { round, state, previous: quorum.digest() };
                    self.certified_rounds += 1;
                    self.round = None;
                    continue;
                }
                NodeOutput::Complained { against, why } => {
                    return Err(trial_error(format!(
                        "node {against} sent invalid seed shares: {why}"
                    )));
                }
                NodeOutput::Stopped(fault) => return Err(trial_error(fault)),
                NodeOutput::Aborted(abort) => return Err(trial_error(abort)),
            };
            self.apply_outputs(next_outputs, replies)?;
        }
        Ok(())
    }

    fn current_round(&mut self) -> Result<&mut NodeRound> {
        self.round
            .as_mut()
            .ok_or_else(|| trial_error("received a round message while no round is open"))
    }
}
