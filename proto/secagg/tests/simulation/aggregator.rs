//! The simulated aggregator process and its durable state: the result of the key epoch's setup, the next attempt number
//! and the last round certificate. An attempt does not survive a crash; the aggregator starts the next one instead.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Arc;

use tributary_secagg::{
    Digest, EpochFacts, Fault, Identity, NodeIndex, NodeSet, Roster, ServerConfig, ServerEpoch,
    ServerPhase, ServerRound,
};

use super::checks::RoundAttempt;
use super::node::CertifiedProgress;
use super::plan::{CrashTarget, Plan, random_between};
use super::world::{Ending, Event, Frame, Payload, Session, World, decode_node};

/// The durable state, which survives a crash.
#[derive(Default)]
pub struct Disk {
    /// The highest epoch number used so far.
    pub epoch: u32,
    /// The result of the last completed epoch setup.
    pub facts: Option<EpochFacts>,
    /// Round in which the epoch began.
    pub epoch_round: u32,
    /// The number of the next attempt in the current round.
    pub attempt: u16,
    pub results: CertifiedProgress,
    pub certificate: Option<Vec<u8>>,
}

/// The aggregator's current activity.
pub enum Activity {
    Idle,
    Epoch(Box<ServerEpoch>),
    Attempt(Box<ServerRound>, RoundAttempt),
}

/// The simulated aggregator process and its disk. `incarnation` counts crashes and `timer` counts phase timers, so that
/// outdated events can be ignored.
pub struct AggregatorHost {
    pub up: bool,
    pub incarnation: u32,
    pub timer: u32,
    pub session: Option<Session>,
    /// The frames sent to each node in this session (one epoch setup or attempt), kept for resending after a reconnect.
    pub outbox: Vec<Vec<Frame>>,
    /// Number of frames received from each node in this session.
    pub received: Vec<u32>,
    pub disk: Disk,
    pub config: ServerConfig,
    roster: Arc<Roster>,
    pub activity: Activity,
    pub phase: Option<ServerPhase>,
    /// Number of consecutive waits for enough nodes to connect.
    pub waits: u32,
    /// The reason for each abort.
    pub aborts: BTreeMap<RoundAttempt, String>,
    /// Hash of the model state computed from the sum, until it is passed to the state machine.
    pub pending_state: Option<Digest>,
}

/// Maximum number of waits for nodes to reconnect. Each wait is longer than a reconnect takes.
const MAX_WAITS: u32 = 8;

/// Maximum number of key epoch setups in the whole job, whether they succeed or fail.
const MAX_EPOCH_TRIES: u32 = 6;

impl AggregatorHost {
    pub fn new(roster: &Arc<Roster>, identity: Arc<Identity>, plan: &Plan) -> Self {
        let uploads = NonZeroUsize::new(plan.uploads).unwrap();
        let config = ServerConfig::new(roster.clone(), identity).unwrap().with_uploads(uploads);
        let n = usize::from(roster.size());
        Self {
            up: true,
            incarnation: 0,
            timer: 0,
            session: None,
            outbox: vec![Vec::new(); n],
            received: vec![0; n],
            disk: Disk::default(),
            config,
            roster: roster.clone(),
            activity: Activity::Idle,
            phase: None,
            waits: 0,
            aborts: BTreeMap::new(),
            pending_state: None,
        }
    }

    fn begin(&mut self, session: Session, activity: Activity) {
        self.session = Some(session);
        self.activity = activity;
        self.phase = None;
        self.pending_state = None;
        self.outbox.iter_mut().for_each(Vec::clear);
        self.received.fill(0);
    }
}

impl World {
    fn connected(&self) -> NodeSet {
        let n = self.plan.thresholds.n;
        let is_connected = |node: &NodeIndex| self.links[usize::from(node.0)].connected;
        NodeSet::from_nodes(n, (0..n).map(NodeIndex).filter(is_connected))
    }

    /// Returns the largest subset of `nodes` whose sum could be unmasked, or `None` if it has fewer than `u_min` nodes.
    fn cohort(&self, facts: &EpochFacts, nodes: &NodeSet) -> Option<NodeSet> {
        let set = facts.openable(&self.aggregator.roster, nodes);
        (set.len() >= usize::from(self.plan.thresholds.u_min)).then_some(set)
    }

    /// Chooses the next action: finish, start an epoch, start an attempt, or wait for nodes.
    pub fn schedule_next_activity(&mut self) {
        let disk = &self.aggregator.disk;
        let round = disk.results.round;
        if round >= self.plan.rounds {
            self.ending = Some(Ending::Done);
            return;
        }
        if disk.attempt >= self.plan.max_attempts {
            let last_abort_reason = self.aggregator.aborts.values().last().cloned();
            let last_abort_reason =
                last_abort_reason.unwrap_or_else(|| "the aggregator crashed".to_owned());
            self.ending = Some(Ending::Stopped(format!(
                "round {round} has no attempt left: {last_abort_reason}"
            )));
            return;
        }
        let connected = self.connected();
        let enough = connected.len() >= usize::from(self.plan.thresholds.u_min);
        let is_epoch_expired = round >= disk.epoch_round + self.plan.rounds_per_epoch;
        let facts = disk.facts.clone().filter(|_| !is_epoch_expired);
        let cohort = facts.as_ref().and_then(|facts| self.cohort(facts, &connected));
        let waits_exhausted = self.aggregator.waits >= MAX_WAITS;
        match (facts, cohort) {
            (Some(facts), Some(cohort)) => self.open_attempt(&facts, cohort),
            (facts, _) if enough && (facts.is_none() || waits_exhausted) => self.open_epoch(),
            _ if waits_exhausted => {
                let end = format!("{} nodes are reachable, too few", connected.len());
                self.ending = Some(Ending::Stopped(end));
            }
            _ => {
                self.aggregator.waits += 1;
                let incarnation = self.aggregator.incarnation;
                self.schedule(60, Event::NextActivity { incarnation });
            }
        }
    }

    fn open_epoch(&mut self) {
        let epoch = self.aggregator.disk.epoch + 1;
        if epoch > MAX_EPOCH_TRIES {
            self.ending = Some(Ending::Stopped("epoch setup failed too often".to_owned()));
            return;
        }
        let (machine, out) =
            ServerEpoch::open(&self.aggregator.config, epoch, NodeSet::new(self.plan.thresholds.n));
        self.aggregator.waits = 0;
        self.aggregator.begin(Session::Epoch(epoch), Activity::Epoch(Box::new(machine)));
        self.log_event(format_args!("aggregator opens epoch {epoch}"));
        self.handle_server_outputs(out);
        self.start_phase_timer();
    }

    fn open_attempt(&mut self, facts: &EpochFacts, cohort: NodeSet) {
        let disk = &self.aggregator.disk;
        let view = disk.results.view(&self.plan, disk.attempt);
        let at = (view.round, view.attempt);
        let config = &self.aggregator.config;
        let (machine, out) = ServerRound::open(config, facts, view, cohort.clone()).unwrap();
        self.aggregator.waits = 0;
        self.aggregator.begin(Session::Attempt(at), Activity::Attempt(Box::new(machine), at));
        self.log_event(format_args!("aggregator opens {at:?} with {cohort}"));
        let last_certificate = self.aggregator.disk.certificate.clone();
        if let Some((certificate, round)) = last_certificate.zip(at.0.checked_sub(1)) {
            for node in cohort.iter() {
                let payload = Payload::CatchUp { round, certificate: certificate.clone() };
                self.send_stored(node, payload);
            }
        }
        self.handle_server_outputs(out);
        self.start_phase_timer();
    }

    pub fn deliver_to_aggregator(&mut self, node: NodeIndex, frame: Frame) {
        let Payload::Bytes(bytes) = frame.payload else { return };
        let host = &mut self.aggregator;
        if host.session != Some(frame.session) {
            return;
        }
        let received = &mut host.received[usize::from(node.0)];
        *received = (*received).max(frame.sequence + 1);
        let message = decode_node(&bytes, &self.limits);
        let line = format!("aggregator <- {} of {node}", message.kind());
        let result = match &mut host.activity {
            Activity::Idle => return,
            Activity::Epoch(machine) => machine.handle(node, message),
            Activity::Attempt(machine, _) => machine.handle(node, message),
        };
        self.log_event(line);
        match result {
            Ok(out) => self.handle_server_outputs(out),
            Err(Fault::Stale { .. }) => {}
            Err(fault) => self.checks.record_fault("the aggregator", &fault),
        }
    }

    pub fn drop_node(&mut self, node: NodeIndex) {
        if let Activity::Attempt(machine, _) = &mut self.aggregator.activity {
            let out = machine.drop_node(node);
            self.log_event(format_args!("aggregator drops node {node}"));
            self.handle_server_outputs(out);
        }
    }

    pub fn resume_upload(&mut self, node: NodeIndex) {
        if let Activity::Attempt(machine, _) = &mut self.aggregator.activity {
            let out = machine.resume_upload(node);
            self.handle_server_outputs(out);
        }
    }

    /// Handles a phase timer. At half of the timeout, `widen` is true and one more concurrent upload is allowed. At the
    /// full timeout, the phase's deadline expires.
    pub fn deadline(&mut self, widen: bool) {
        let out = match &mut self.aggregator.activity {
            Activity::Idle => return,
            Activity::Epoch(_) if widen => return,
            Activity::Epoch(machine) => machine.deadline(),
            Activity::Attempt(machine, _) if widen => machine.widen_uploads(),
            Activity::Attempt(machine, _) => machine.deadline(),
        };
        self.log_event(if widen {
            "aggregator allows one more concurrent upload"
        } else {
            "aggregator: the phase deadline expires"
        });
        self.handle_server_outputs(out);
        if !widen {
            self.start_phase_timer();
        }
    }

    pub fn provide_state(&mut self) {
        let Activity::Attempt(machine, _) = &mut self.aggregator.activity else { return };
        let Some(state) = self.aggregator.pending_state.take() else { return };
        let out = machine.provide_state(state);
        self.handle_server_outputs(out);
    }

    pub fn crash_aggregator(&mut self) {
        let host = &mut self.aggregator;
        host.up = false;
        host.incarnation += 1;
        host.session = None;
        host.activity = Activity::Idle;
        host.waits = 0;
        for node in 0..self.plan.thresholds.n {
            self.disconnect(NodeIndex(node));
        }
        self.schedule_restart(CrashTarget::Aggregator);
    }

    pub fn restart_aggregator(&mut self) {
        self.aggregator.up = true;
        self.log_event("aggregator restarts");
        for node in 0..self.plan.thresholds.n {
            let wait = random_between(&mut self.rng, 1, 20);
            self.schedule(wait, Event::Join(NodeIndex(node)));
        }
        let incarnation = self.aggregator.incarnation;
        self.schedule(25, Event::NextActivity { incarnation });
    }

    /// Starts the timeout of a phase.
    pub fn start_phase_timer(&mut self) {
        self.aggregator.timer += 1;
        let (incarnation, timer) = (self.aggregator.incarnation, self.aggregator.timer);
        let timeout = self.plan.faults.timeout;
        self.schedule(timeout / 2, Event::Deadline { incarnation, timer, widen: true });
        self.schedule(timeout, Event::Deadline { incarnation, timer, widen: false });
    }
}
