//! The test plan that all nodes share, and a wrapper that runs this crate's node state machine.

use std::sync::Arc;

use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::{RngCore as _, SeedableRng as _};
use tributary_secagg::{
    LaneBits, NodeConfig, NodeOutput, NodeRound, Roster, RoundView, ServerMessage, Thresholds, hash,
};

use super::common::{EpochSetupState, MAX_ATTEMPTS, epoch_setup_step, lanes, state_of, words};

/// The inputs that all honest parties share. Each entry holds one round's public parameters and every node's vector for
/// that round.
#[derive(Clone)]
pub struct Plan(pub Arc<Vec<(RoundView, Vec<Vec<u32>>)>>);

impl Plan {
    /// Creates one round for each pair of lane width (bits per element) and vector length.
    pub fn new(nodes: u16, rounds: &[(u8, u32)]) -> Self {
        let mut rng = ChaCha20Rng::seed_from_u64(5);
        let round = |(round, (bits, length)): (u32, &(u8, u32))| {
            let view = RoundView {
                round,
                attempt: (round % 2) as u16,
                operation: 1,
                vector_len: *length,
                lane_bits: LaneBits::new(*bits).unwrap(),
                state_hash: hash("state", &[&round.to_le_bytes()]),
                params_hash: hash("params", &[]),
                previous: hash("previous", &[&round.to_le_bytes()]),
            };
            let mut vector = || (0..*length).map(|_| rng.next_u32() >> (32 - bits)).collect();
            let vectors = (0..nodes).map(|_| vector()).collect();
            (view, vectors)
        };
        Self(Arc::new((0u32..).zip(rounds).map(round).collect()))
    }
}

/// A node that uses this crate's state machine.
pub struct RustNode {
    config: NodeConfig,
    plan: Plan,
    /// The state of the key epoch setup.
    keying: Option<EpochSetupState>,
    round: Option<NodeRound>,
    /// Index of the current round in the plan.
    round_index: usize,
    rng: ChaCha20Rng,
    /// The node's log, in the Python node's format: one line per certified round.
    pub notes: Vec<String>,
}

impl RustNode {
    pub fn new(config: NodeConfig, plan: &Plan) -> Self {
        let rng = ChaCha20Rng::seed_from_u64(config.me().0.into());
        let (plan, notes) = (plan.clone(), Vec::new());
        Self { config, plan, keying: None, round: None, round_index: 0, rng, notes }
    }

    pub fn handle_message(&mut self, message: ServerMessage) -> Vec<Vec<u8>> {
        let (config, rng) = (&self.config, &mut self.rng);
        let outputs = match message {
            ServerMessage::RoundStart(start) => {
                let Some(EpochSetupState::Done(epoch)) = &mut self.keying else {
                    panic!("a round started before the epoch setup finished")
                };
                self.round_index = start.view.round as usize;
                let view = &self.plan.0[self.round_index].0;
                let (round, commit) =
                    NodeRound::open(config, epoch, MAX_ATTEMPTS, start, view, rng).unwrap();
                self.round = Some(round);
                vec![NodeOutput::Send(commit)]
            }
            message => match &mut self.round {
                Some(round) => round.handle(message).unwrap(),
                None => {
                    let (state, answer) =
                        epoch_setup_step(config, self.keying.take(), message, rng);
                    self.keying = state;
                    if let Some(EpochSetupState::Failed(fault)) = &self.keying {
                        panic!("{fault}");
                    }
                    answer.into_iter().map(NodeOutput::Send).collect()
                }
            },
        };
        let mut frames = Vec::new();
        self.execute_outputs(outputs, &mut frames);
        frames
    }

    /// Immediately performs the actions that the state machine requests.
    fn execute_outputs(&mut self, outputs: Vec<NodeOutput>, frames: &mut Vec<Vec<u8>>) {
        let (view, vectors) = &self.plan.clone().0[self.round_index];
        for output in outputs {
            let round = self.round.as_mut();
            let more = match output {
                NodeOutput::Send(message) => {
                    frames.push(message.encode());
                    Ok(Vec::new())
                }
                NodeOutput::Upload(upload) => {
                    frames.extend(upload.map(|message| message.encode()));
                    Ok(Vec::new())
                }
                NodeOutput::Certified(quorum) => {
                    self.notes.push(format!("certified {}", quorum.digest()));
                    Ok(Vec::new())
                }
                NodeOutput::Stopped(fault) => panic!("{fault}"),
                NodeOutput::Complained { .. } | NodeOutput::Aborted(_) => Ok(Vec::new()),
                NodeOutput::VectorNeeded => {
                    let vector = &vectors[usize::from(self.config.me().0)];
                    round.unwrap().provide_vector(lanes(view.lane_bits, vector))
                }
                NodeOutput::ChargeNeeded { .. } => round.unwrap().release_upload(),
                NodeOutput::Opened { sum, .. } => {
                    round.unwrap().acknowledge_result(state_of(&words(&sum)))
                }
            };
            self.execute_outputs(more.unwrap(), frames);
        }
    }
}

/// Returns the JSON configuration line that the Python node reads at startup.
pub fn configuration(roster: &Roster, me: u16, plan: &Plan) -> String {
    let Thresholds { n, corrupt, quorum, shamir_t, u_min, degree } = roster.thresholds;
    let members: Vec<String> = roster.members.iter().map(|key| format!("\"{key}\"")).collect();
    let seed = hash("test identity", &[&me.to_le_bytes()]);
    let mut rounds = Vec::new();
    for (view, vectors) in plan.0.iter() {
        let RoundView { round, attempt, operation, vector_len, lane_bits, .. } = view;
        let RoundView { state_hash, params_hash, previous, .. } = view;
        rounds.push(format!(
            r#"{{"view":{{"round":{round},"attempt":{attempt},"operation":{operation},"vector_len":{vector_len},"lane_bits":{},"state_hash":"{state_hash}","params_hash":"{params_hash}","previous":"{previous}"}},"vector":{:?}}}"#,
            lane_bits.bits(),
            vectors[usize::from(me)]
        ));
    }
    let (job, aggregator) = (roster.job, roster.aggregator);
    let (members, rounds) = (members.join(","), rounds.join(","));
    let thresholds = format!(
        r#"{{"n":{n},"corrupt":{corrupt},"quorum":{quorum},"shamir_t":{shamir_t},"u_min":{u_min},"degree":{degree}}}"#
    );
    format!(
        r#"{{"job":"{job}","members":[{members}],"aggregator":"{aggregator}","thresholds":{thresholds},"me":{me},"seed":"{seed}","max_attempts":{MAX_ATTEMPTS},"rounds":[{rounds}]}}"#
    ) + "\n"
}
