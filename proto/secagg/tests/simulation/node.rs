//! A simulated node's driver and disk. The driver is the code that runs the state machine. The driver persists its
//! state before it sends a message, and recovers from its disk alone after a crash.

use std::sync::Arc;

use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::{RngCore as _, SeedableRng as _};
use tributary_secagg::{
    Digest, Fault, Identity, Lanes, NodeConfig, NodeEpoch, NodeIndex, NodeMessage, NodeOutput,
    NodePhase, NodeRound, ResultQc, Roster, RoundStart, RoundView, ServerMessage, hash,
};

use super::checks::RoundAttempt;
use super::plan::{CrashTarget, CrashTiming, Driver, Plan, Step, random_between};
use super::world::{Event, Frame, Payload, Session, Work, World, decode_server};
use crate::common::{EpochSetupState, lanes, words};

/// The durable state, which survives a crash.
#[derive(Default)]
pub struct Disk {
    /// The node's current key epoch, serialised.
    pub epoch: Option<Vec<u8>>,
    /// The first key epoch that the node stored. Only `Driver::RestoresOldBackup` reads it.
    pub old_backup: Option<Vec<u8>>,
    /// The key epoch's number and restart count in the last `EpochStart` that the node answered.
    pub answered: Option<(u32, u8)>,
    /// The attempts for which the node has charged its privacy budget.
    pub charges: Vec<RoundAttempt>,
    pub results: CertifiedProgress,
}

/// The job's certified progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CertifiedProgress {
    /// The round that comes next.
    pub round: u32,
    /// The hash of the model state.
    pub state: Digest,
    /// The digest of the last round certificate.
    pub previous: Digest,
}

impl Default for CertifiedProgress {
    fn default() -> Self {
        Self { round: 0, state: Digest::ZERO, previous: Digest::ZERO }
    }
}

impl CertifiedProgress {
    pub fn after(round: u32, certificate: &ResultQc) -> Self {
        Self { round: round + 1, state: certificate.state_hash, previous: certificate.digest() }
    }

    /// Returns the party's view of an attempt of the next round.
    pub fn view(&self, plan: &Plan, attempt: u16) -> RoundView {
        RoundView {
            round: self.round,
            attempt,
            operation: 1,
            vector_len: plan.length as u32,
            lane_bits: plan.bits,
            state_hash: self.state,
            params_hash: hash("simulated parameters", &[]),
            previous: self.previous,
        }
    }

    /// Returns the hash of the model state after a round with this sum.
    pub fn next_state(&self, sum: &Lanes) -> Digest {
        let bytes: Vec<u8> = words(sum).iter().flat_map(|lane| lane.to_le_bytes()).collect();
        hash("simulated state", &[&self.state.0, &bytes])
    }
}

/// An attempt in progress at a node, with the sum once the node has received it.
pub struct OpenAttempt {
    pub machine: NodeRound,
    pub at: RoundAttempt,
    pub sum: Option<Lanes>,
}

/// A simulated node process and its disk. `incarnation` counts crashes, so that work scheduled before a crash can be
/// ignored.
pub struct NodeHost {
    pub config: NodeConfig,
    pub up: bool,
    pub incarnation: u32,
    pub disk: Disk,
    pub session: Option<Session>,
    /// Number of frames received in `session`, which is one epoch setup or one attempt.
    pub received: u32,
    /// The messages sent in this session, which are kept for retransmission.
    pub outbox: Vec<Vec<u8>>,
    pub rng: ChaCha20Rng,
    pub keying: Option<EpochSetupState>,
    /// The context hash of the epoch setup in `keying`.
    pub keying_context: Digest,
    pub epoch: Option<NodeEpoch>,
    pub open: Option<OpenAttempt>,
}

impl NodeHost {
    pub fn new(roster: &Arc<Roster>, me: NodeIndex, identity: Arc<Identity>, plan: &Plan) -> Self {
        Self {
            config: NodeConfig::new(roster.clone(), me, identity).unwrap(),
            up: true,
            incarnation: 0,
            disk: Disk::default(),
            session: None,
            received: 0,
            outbox: Vec::new(),
            rng: ChaCha20Rng::seed_from_u64(plan.seed.wrapping_mul(1009) + u64::from(me.0)),
            keying: None,
            keying_context: Digest::ZERO,
            epoch: None,
            open: None,
        }
    }

    /// Returns whether the node cannot continue this session, because it has used the attempt's keys and no longer has
    /// the attempt's state machine.
    pub fn is_past(&self, session: Session) -> bool {
        let Session::Attempt(at) = session else { return false };
        let open = self.open.as_ref().is_some_and(|open| open.at == at);
        let spent = self.epoch.as_ref().and_then(NodeEpoch::last_spent);
        !open && spent.is_some_and(|last| last >= at)
    }
}

impl World {
    pub fn host(&mut self, node: NodeIndex) -> &mut NodeHost {
        &mut self.nodes[usize::from(node.0)]
    }

    pub fn deliver_to_node(&mut self, node: NodeIndex, frame: Frame) {
        let limits = self.limits;
        let host = self.host(node);
        if host.session != Some(frame.session) {
            host.session = Some(frame.session);
            host.received = 0;
            host.outbox.clear();
        }
        host.received = host.received.max(frame.sequence + 1);
        let message = match frame.payload {
            Payload::CatchUp { round, certificate } => {
                return self.catch_up(
                    node,
                    round,
                    &ResultQc::decode(&certificate, &limits).unwrap(),
                );
            }
            Payload::Bytes(bytes) => decode_server(&bytes, &limits),
        };
        self.log_event(format_args!("node {node} <- {}", message.kind()));
        match message {
            ServerMessage::EpochStart(start) => self.on_epoch_start(node, &start),
            message @ (ServerMessage::EpochHellos(_)
            | ServerMessage::EpochPeers(_)
            | ServerMessage::EpochKems(_)) => self.on_epoch_message(node, message),
            ServerMessage::RoundStart(start) => self.on_round_start(node, start),
            message => {
                let Some(open) = &mut self.host(node).open else { return };
                let phase = open.machine.phase();
                let is_finished = matches!(phase, NodePhase::Certified | NodePhase::Aborted);
                let is_other_context = message.context() != open.machine.ctx();
                if is_finished || is_other_context {
                    return;
                }
                let result = open.machine.handle(message);
                self.handle_node_outputs(node, result);
            }
        }
    }

    fn catch_up(&mut self, node: NodeIndex, round: u32, certificate: &ResultQc) {
        let host = self.host(node);
        if host.disk.results.round > round {
            return;
        }
        if let Err(fault) = certificate.verify(&host.config.roster().clone()) {
            return self.checks.record_fault(&format!("node {node}"), &fault);
        }
        host.disk.results = CertifiedProgress::after(round, certificate);
        self.checks.certified(round, certificate);
        self.log_event(format_args!("node {node} catches up with round {round}"));
    }

    fn on_round_start(&mut self, node: NodeIndex, start: RoundStart) {
        let (plan, at) = (self.plan.clone(), (start.view.round, start.view.attempt));
        let host = self.host(node);
        let same = host.open.as_ref().is_some_and(|open| open.at == at);
        let Some(epoch) = &mut host.epoch else { return };
        // The message is a duplicate, or its attempt is no later than the last one that this node committed to.
        if same || epoch.last_spent().is_some_and(|last| last >= at) {
            return;
        }
        let view = host.disk.results.view(&plan, start.view.attempt);
        let (config, rng) = (&host.config, &mut host.rng);
        match NodeRound::open(config, epoch, plan.max_attempts, start, &view, rng) {
            Err(fault) => self.checks.record_fault(&format!("node {node}"), &fault),
            Ok((machine, commit)) => {
                let bytes = epoch.to_secret_bytes().to_vec();
                host.open = Some(OpenAttempt { machine, at, sum: None });
                self.store_and_send(node, commit, |disk| disk.epoch = Some(bytes));
            }
        }
    }

    fn handle_node_outputs(&mut self, node: NodeIndex, result: Result<Vec<NodeOutput>, Fault>) {
        let outputs = match result {
            Ok(outputs) => outputs,
            Err(fault) => {
                self.log_event(format_args!("node {node} faults: {fault}"));
                return self.checks.record_fault(&format!("node {node}"), &fault);
            }
        };
        let incarnation = self.host(node).incarnation;
        for output in outputs {
            if self.host(node).incarnation != incarnation {
                return;
            }
            match output {
                NodeOutput::Send(message) => self.store_and_send(node, message, |_| ()),
                NodeOutput::Upload(upload) => self.upload(node, upload),
                NodeOutput::Complained { against, why } => {
                    self.checks
                        .record_violation(format!("node {node} complains about {against}: {why}"));
                }
                NodeOutput::Stopped(fault) => {
                    self.checks.record_fault(&format!("node {node}"), &fault);
                }
                NodeOutput::VectorNeeded => self.schedule_work(node, Work::Vector),
                NodeOutput::ChargeNeeded { .. } => self.schedule_work(node, Work::Charge),
                NodeOutput::Opened { sum, survivors, .. } => {
                    let bits = self.plan.bits;
                    let Some(open) = &mut self.host(node).open else { continue };
                    open.sum = Some(sum.clone());
                    let ctx = open.machine.ctx();
                    self.checks.check_unmasked_sum(Some(node), ctx, bits, &sum, &survivors);
                    self.schedule_work(node, Work::State);
                }
                NodeOutput::Aborted(abort) => {
                    self.log_event(format_args!("node {node}: {abort}"));
                    self.host(node).open = None;
                }
                NodeOutput::Certified(certificate) => self.node_certified(node, &certificate),
            }
        }
    }

    fn node_certified(&mut self, node: NodeIndex, certificate: &ResultQc) {
        let Some(open) = self.host(node).open.take() else { return };
        self.checks.certified(open.at.0, certificate);
        let results = CertifiedProgress::after(open.at.0, certificate);
        self.store(node, Step::Certificate, |disk| disk.results = results);
    }

    fn schedule_work(&mut self, node: NodeIndex, work: Work) {
        let mut wait = random_between(&mut self.rng, 1, self.plan.faults.work);
        if self.plan.faults.slow == Some(node) {
            wait *= 10;
        }
        let incarnation = self.host(node).incarnation;
        self.schedule(wait, Event::Work { node, incarnation, work });
    }

    pub fn run_node_work(&mut self, node: NodeIndex, work: Work) {
        let (bits, length, driver) = (self.plan.bits, self.plan.length, self.plan.driver);
        let host = self.host(node);
        let Some(open) = &mut host.open else { return };
        let result = match (work, open.machine.phase()) {
            (Work::Vector, NodePhase::AwaitingVector) => {
                let x: Vec<u32> = (0..length).map(|_| host.rng.next_u32()).collect();
                let result = open.machine.provide_vector(lanes(bits, &x));
                let ctx = open.machine.ctx();
                self.checks.record_vector(node, ctx, x);
                result
            }
            (Work::Charge, NodePhase::AwaitingCharge) => {
                let at = open.at;
                let stored = self.store(node, Step::Charge, |disk| {
                    if driver != Driver::ForgetsCharge {
                        disk.charges.push(at);
                    }
                });
                if !stored {
                    return;
                }
                let Some(open) = &mut self.host(node).open else { return };
                open.machine.release_upload()
            }
            (Work::State, NodePhase::Opened) => {
                let Some(sum) = &open.sum else { return };
                let state = host.disk.results.next_state(sum);
                open.machine.acknowledge_result(state)
            }
            _ => return,
        };
        self.handle_node_outputs(node, result);
    }

    /// Applies `write` to the node's disk. `step` identifies this write as a possible crash point. Returns `false` if
    /// the node crashed just before or after the write.
    fn store(&mut self, node: NodeIndex, step: Step, write: impl FnOnce(&mut Disk)) -> bool {
        if self.crashes_here(CrashTarget::Node(node), step, CrashTiming::Before) {
            self.crash_node(node);
            return false;
        }
        write(&mut self.host(node).disk);
        if self.crashes_here(CrashTarget::Node(node), step, CrashTiming::After) {
            self.crash_node(node);
            return false;
        }
        true
    }

    pub fn store_and_send(
        &mut self,
        node: NodeIndex,
        message: NodeMessage,
        write: impl FnOnce(&mut Disk),
    ) {
        if self.store(node, Step::Message(message.kind()), write) {
            self.emit(node, &message);
        }
    }

    /// Sends the upload's messages in order, and discards the rest if the node is disconnected.
    fn upload(&mut self, node: NodeIndex, upload: impl Iterator<Item = NodeMessage>) {
        for message in upload {
            if !self.links[usize::from(node.0)].connected {
                return;
            }
            let step = Step::Message(message.kind());
            if self.crashes_here(CrashTarget::Node(node), step, CrashTiming::Before) {
                return self.crash_node(node);
            }
            self.emit(node, &message);
        }
    }

    fn emit(&mut self, node: NodeIndex, message: &NodeMessage) {
        self.log_event(format_args!("node {node} -> {}", message.kind()));
        let charges = self.host(node).disk.charges.clone();
        self.checks.check_outgoing(node, message, &charges);
        let host = self.host(node);
        let Some(session) = host.session else { return };
        let bytes = message.encode();
        let sequence = host.outbox.len() as u32;
        host.outbox.push(bytes.clone());
        self.carry_to_aggregator(node, Frame { session, sequence, payload: Payload::Bytes(bytes) });
    }

    fn crash_node(&mut self, node: NodeIndex) {
        let host = self.host(node);
        host.up = false;
        host.incarnation += 1;
        (host.keying, host.epoch, host.open, host.session) = (None, None, None, None);
        host.received = 0;
        host.outbox.clear();
        self.disconnect(node);
        self.schedule_restart(CrashTarget::Node(node));
    }

    pub fn restart_node(&mut self, node: NodeIndex) {
        let restores_old_backup = self.plan.driver == Driver::RestoresOldBackup;
        let host = self.host(node);
        host.up = true;
        let bytes = if restores_old_backup { &host.disk.old_backup } else { &host.disk.epoch };
        let restored =
            bytes.as_ref().map(|bytes| NodeEpoch::from_secret_bytes(host.config.roster(), bytes));
        match restored.transpose() {
            Ok(epoch) => host.epoch = epoch,
            Err(fault) => self.checks.record_fault(&format!("node {node}"), &fault),
        }
        self.log_event(format_args!("node {node} restarts"));
        self.join(node);
    }
}
