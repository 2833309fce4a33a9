//! The simulated aggregator's handling of state machine outputs: it persists its progress, sends messages, computes the
//! next model state and schedules its next activity.

use tributary_secagg::messages::Kind;
use tributary_secagg::{NodeIndex, NodeSet, ResultQc, ServerMessage, ServerOutput, ServerPhase};

use super::aggregator::{Activity, Disk};
use super::node::CertifiedProgress;
use super::plan::{CrashTarget, CrashTiming, Step, random_between};
use super::world::{Event, Frame, Payload, World};

impl World {
    pub fn handle_server_outputs(&mut self, outputs: Vec<ServerOutput>) {
        let (n, incarnation) = (self.plan.thresholds.n, self.aggregator.incarnation);
        let (mut persisted_kind, mut sent) = (None, false);
        for output in outputs {
            match output {
                ServerOutput::Send(node, message) => {
                    sent |= message.kind() != Kind::UploadTurn;
                    self.store_and_send_all(
                        &NodeSet::from_nodes(n, [node]),
                        &message,
                        &mut persisted_kind,
                    );
                }
                ServerOutput::SendAll(nodes, message) => {
                    sent = true;
                    self.store_and_send_all(&nodes, &message, &mut persisted_kind);
                }
                ServerOutput::Opened { sum, survivors, .. } => {
                    let sum = sum.unpack();
                    let Activity::Attempt(machine, _) = &self.aggregator.activity else { return };
                    let (ctx, bits) = (machine.ctx(), self.plan.bits);
                    self.checks.check_unmasked_sum(None, ctx, bits, &sum, &survivors);
                    self.aggregator.pending_state =
                        Some(self.aggregator.disk.results.next_state(&sum));
                    let wait = random_between(&mut self.rng, 1, self.plan.faults.work);
                    self.schedule(wait, Event::StateComputed { incarnation });
                }
                ServerOutput::Certified(certificate) => self.certify(&certificate),
                ServerOutput::Aborted(abort) => {
                    self.log_event(format_args!("aggregator aborts: {abort}"));
                    let round_and_attempt = match self.aggregator.activity {
                        Activity::Attempt(_, round_and_attempt) => round_and_attempt,
                        _ => (self.aggregator.disk.results.round, self.plan.max_attempts),
                    };
                    self.aggregator.aborts.insert(round_and_attempt, abort.to_string());
                }
                ServerOutput::Evicted { node, why, .. } => self.checks.check_eviction(node, &why),
            }
            if self.aggregator.incarnation != incarnation {
                return;
            }
        }
        self.advance_activity(sent);
    }

    /// Takes the action that the state machine's current phase requires. `sent` states whether a message other than an
    /// `UploadTurn` was just sent, which restarts the phase timer during epoch setup.
    fn advance_activity(&mut self, sent: bool) {
        let incarnation = self.aggregator.incarnation;
        match &self.aggregator.activity {
            Activity::Idle => {}
            Activity::Epoch(machine) => {
                if let Some(facts) = machine.facts().cloned() {
                    self.aggregator.activity = Activity::Idle;
                    self.log_event(format_args!("aggregator: epoch of {}", facts.members));
                    let round = self.aggregator.disk.results.round;
                    if self.store_at_aggregator(Step::Facts, |disk| {
                        (disk.facts, disk.epoch_round) = (Some(facts), round);
                    }) {
                        self.schedule(5, Event::NextActivity { incarnation });
                    }
                } else if machine.waiting_for().is_empty() {
                    // The state machine is neither complete nor waiting for a node, so it has aborted.
                    self.aggregator.activity = Activity::Idle;
                    self.schedule(60, Event::NextActivity { incarnation });
                } else if sent {
                    self.start_phase_timer();
                }
            }
            Activity::Attempt(machine, _) => {
                let phase = machine.phase();
                if self.aggregator.phase == Some(phase) {
                    return;
                }
                self.aggregator.phase = Some(phase);
                self.log_event(format_args!("aggregator is {phase}"));
                if matches!(phase, ServerPhase::Certified | ServerPhase::Aborted) {
                    let wait = random_between(&mut self.rng, 1, 40);
                    self.schedule(wait, Event::NextActivity { incarnation });
                } else {
                    self.start_phase_timer();
                }
            }
        }
    }

    fn certify(&mut self, certificate: &ResultQc) {
        let Activity::Attempt(_, round_and_attempt) = &self.aggregator.activity else { return };
        let round = round_and_attempt.0;
        self.checks.certified(round, certificate);
        let disk = &mut self.aggregator.disk;
        disk.results = CertifiedProgress::after(round, certificate);
        disk.certificate = Some(certificate.encode());
        disk.attempt = 0;
    }

    /// Applies `write` to the aggregator's disk. Returns false if a simulated crash at `step` occurred just before or
    /// just after the write.
    fn store_at_aggregator(&mut self, step: Step, write: impl FnOnce(&mut Disk)) -> bool {
        if self.crashes_here(CrashTarget::Aggregator, step, CrashTiming::Before) {
            self.crash_aggregator();
            return false;
        }
        write(&mut self.aggregator.disk);
        if self.crashes_here(CrashTarget::Aggregator, step, CrashTiming::After) {
            self.crash_aggregator();
            return false;
        }
        true
    }

    /// Sends a message to `nodes`. Before the first message of each kind, persists the state on which that message
    /// depends.
    fn store_and_send_all(
        &mut self,
        nodes: &NodeSet,
        message: &ServerMessage,
        persisted_kind: &mut Option<Kind>,
    ) {
        let kind = message.kind();
        for node in nodes.iter() {
            if *persisted_kind == Some(kind) {
                if self.crashes_here(
                    CrashTarget::Aggregator,
                    Step::Message(kind),
                    CrashTiming::Midway,
                ) {
                    return self.crash_aggregator();
                }
            } else {
                *persisted_kind = Some(kind);
                if !self.persist_before_sending(message) {
                    return;
                }
            }
            self.log_event(format_args!("aggregator -> {kind} to {node}"));
            self.send_stored(node, Payload::Bytes(message.encode()));
        }
    }

    fn persist_before_sending(&mut self, message: &ServerMessage) -> bool {
        let step = Step::Message(message.kind());
        match message {
            ServerMessage::EpochStart(start) => {
                self.store_at_aggregator(step, |disk| disk.epoch = start.epoch)
            }
            ServerMessage::RoundStart(start) => {
                let next = start.view.attempt + 1;
                let stored = self.store_at_aggregator(step, |disk| disk.attempt = next);
                if stored {
                    self.checks.record_attempt(start);
                }
                stored
            }
            ServerMessage::ResultQc(certificate) => {
                if self.crashes_here(CrashTarget::Aggregator, step, CrashTiming::Before) {
                    self.crash_aggregator();
                    return false;
                }
                self.certify(certificate);
                if self.crashes_here(CrashTarget::Aggregator, step, CrashTiming::After) {
                    self.crash_aggregator();
                    return false;
                }
                true
            }
            _ => self.store_at_aggregator(step, |_| ()),
        }
    }

    /// Sends a frame to a node, and keeps a copy to resend after a reconnect.
    pub fn send_stored(&mut self, node: NodeIndex, payload: Payload) {
        let Some(session) = self.aggregator.session else { return };
        let outbox = &mut self.aggregator.outbox[usize::from(node.0)];
        let sequence = outbox.len() as u32;
        let frame = Frame { session, sequence, payload };
        outbox.push(frame.clone());
        self.carry_to_node(node, frame);
    }
}
