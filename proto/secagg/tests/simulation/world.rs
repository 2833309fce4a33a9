//! The event queue and the simulated network, with one ordered stream per node. A disconnect loses the frames in
//! flight. After a reconnect both ends resend the unacknowledged frames, and some that the other end has already
//! received.

use std::collections::BTreeMap;
use std::fmt;

use rand_chacha::ChaCha20Rng;
use rand_chacha::rand_core::{RngCore as _, SeedableRng as _};
use tributary_secagg::{Limits, NodeIndex, NodeMessage, ServerMessage};

use super::aggregator::AggregatorHost;
use super::checks::{Checks, RoundAttempt};
use super::node::NodeHost;
use super::plan::{CrashTarget, CrashTiming, Plan, Step, chance, random_between};

/// The scope of a frame: an epoch setup or an attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Session {
    Epoch(u32),
    Attempt(RoundAttempt),
}

/// A frame in transit. `sequence` is its number in the session. All frames are stored for resending, including upload
/// requests and uploads, which a real party would regenerate.
#[derive(Clone)]
pub struct Frame {
    pub session: Session,
    pub sequence: u32,
    pub payload: Payload,
}

#[derive(Clone)]
pub enum Payload {
    /// A frame of the protocol.
    Bytes(Vec<u8>),
    /// A round's certificate for a node that missed it, sent outside the protocol.
    CatchUp { round: u32, certificate: Vec<u8> },
}

/// Deferred work at a node: computing its vector, charging its privacy budget, or computing the new state.
#[derive(Debug, Clone, Copy)]
pub enum Work {
    Vector,
    Charge,
    State,
}

/// A simulation event. `incarnation`, `connection` and `timer` are counters that identify events made obsolete by a
/// crash, a reconnect or a new phase, respectively. A `Deadline` with `widen` occurs at half of a phase's timeout, and
/// allows one more concurrent upload instead of ending the phase.
pub enum Event {
    ToNode { node: NodeIndex, connection: u32, frame: Frame },
    ToAggregator { node: NodeIndex, connection: u32, frame: Frame },
    Work { node: NodeIndex, incarnation: u32, work: Work },
    Join(NodeIndex),
    Heal(NodeIndex),
    Restart(CrashTarget),
    ReconnectTimeout { node: NodeIndex, connection: u32, incarnation: u32 },
    Deadline { incarnation: u32, timer: u32, widen: bool },
    StateComputed { incarnation: u32 },
    NextActivity { incarnation: u32 },
}

/// One node's connection. `to_node` and `to_aggregator` are the latest scheduled arrival times, which keep frames in
/// order.
#[derive(Default)]
pub struct Link {
    pub connected: bool,
    /// Whether a network failure prevents the node from reconnecting, until `Event::Heal` repairs it.
    pub cut: bool,
    pub connection: u32,
    to_node: u64,
    to_aggregator: u64,
}

/// How a run ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ending {
    /// Every round is certified.
    Done,
    /// The run stopped for the given reason: it ran out of attempts, key epochs or nodes.
    Stopped(String),
}

/// The complete state of a simulation.
pub struct World {
    pub plan: Plan,
    pub limits: Limits,
    pub rng: ChaCha20Rng,
    pub nodes: Vec<NodeHost>,
    pub aggregator: AggregatorHost,
    pub links: Vec<Link>,
    pub checks: Checks,
    pub ending: Option<Ending>,
    pub crashes: u32,
    pub trace: Vec<String>,
    pub now: u64,
    /// Pending events, ordered by their time and then by the order in which they were scheduled.
    queue: BTreeMap<(u64, u64), Event>,
    sequence: u64,
}

/// The number of events after which a run is reported as not terminating. No valid run needs this many.
const MAX_EVENTS: u32 = 60_000;

impl World {
    pub fn new(plan: Plan) -> Self {
        let (roster, identities, aggregator) = crate::common::parties(plan.thresholds);
        let n = plan.thresholds.n;
        let rng = ChaCha20Rng::seed_from_u64(plan.seed ^ 0x5eed);
        let nodes = (0..n)
            .map(|node| {
                let identity = identities[usize::from(node)].clone();
                NodeHost::new(&roster, NodeIndex(node), identity, &plan)
            })
            .collect();
        let aggregator = AggregatorHost::new(&roster, aggregator, &plan);
        let links = (0..n).map(|_| Link::default()).collect();
        let mut world = Self {
            limits: Limits::for_members(n),
            rng,
            nodes,
            aggregator,
            links,
            checks: Checks::default(),
            ending: None,
            crashes: 0,
            trace: Vec::new(),
            now: 0,
            queue: BTreeMap::new(),
            sequence: 0,
            plan,
        };
        for node in 0..n {
            let wait = random_between(&mut world.rng, 0, world.plan.faults.delay);
            world.schedule(wait, Event::Join(NodeIndex(node)));
        }
        let incarnation = world.aggregator.incarnation;
        let wait = world.plan.faults.delay + 1;
        world.schedule(wait, Event::NextActivity { incarnation });
        world
    }

    /// Runs the simulation until it ends, violates an invariant or exceeds `MAX_EVENTS` events.
    pub fn run(&mut self) {
        for _ in 0..MAX_EVENTS {
            if self.ending.is_some() || self.checks.violation().is_some() {
                return;
            }
            let Some(((time, _), event)) = self.queue.pop_first() else {
                return self
                    .checks
                    .record_violation("deadlock: the event queue is empty".to_owned());
            };
            self.now = time;
            self.dispatch(event);
        }
        self.checks.record_violation("the run does not end".to_owned());
    }

    pub fn schedule(&mut self, wait: u64, event: Event) {
        self.sequence += 1;
        self.queue.insert((self.now + wait, self.sequence), event);
    }

    pub fn log_event(&mut self, line: impl fmt::Display) {
        self.trace.push(format!("{:>6} {line}", self.now));
    }

    /// Decides whether `who` crashes at this step, because `plan.crash_at` specifies it or at random, and records the
    /// crash.
    pub fn crashes_here(&mut self, who: CrashTarget, step: Step, when: CrashTiming) -> bool {
        let crash_rate = match who {
            CrashTarget::Node(_) => self.plan.faults.crash,
            CrashTarget::Aggregator => self.plan.faults.aggregator_crash,
        };
        let is_planned = self.plan.crash_at == Some((who, step, when)) && self.crashes == 0;
        if is_planned || chance(&mut self.rng, crash_rate) {
            self.crashes += 1;
            self.log_event(format_args!("{who:?} crashes {when:?} {step:?}"));
            return true;
        }
        false
    }

    fn dispatch(&mut self, event: Event) {
        match event {
            Event::ToNode { node, connection, frame } => {
                if self.arrives(node, connection) {
                    self.deliver_to_node(node, frame);
                }
            }
            Event::ToAggregator { node, connection, frame } => {
                if self.arrives(node, connection) {
                    self.deliver_to_aggregator(node, frame);
                }
            }
            Event::Work { node, incarnation, work } => {
                let host = &self.nodes[usize::from(node.0)];
                if host.up && host.incarnation == incarnation {
                    self.run_node_work(node, work);
                }
            }
            Event::Join(node) => self.join(node),
            Event::Heal(node) => {
                self.links[usize::from(node.0)].cut = false;
                self.join(node);
            }
            Event::Restart(CrashTarget::Node(node)) => self.restart_node(node),
            Event::Restart(CrashTarget::Aggregator) => self.restart_aggregator(),
            Event::ReconnectTimeout { node, connection, incarnation } => {
                let link = &self.links[usize::from(node.0)];
                if !link.connected
                    && link.connection == connection
                    && self.aggregator.incarnation == incarnation
                {
                    self.drop_node(node);
                }
            }
            Event::Deadline { incarnation, timer, widen } => {
                if self.aggregator.incarnation == incarnation && self.aggregator.timer == timer {
                    self.deadline(widen);
                }
            }
            Event::StateComputed { incarnation } => {
                if self.aggregator.incarnation == incarnation {
                    self.provide_state();
                }
            }
            Event::NextActivity { incarnation } => {
                if self.aggregator.incarnation == incarnation {
                    self.schedule_next_activity();
                }
            }
        }
    }

    /// Whether a frame's connection is still open. This call may break it at random.
    fn arrives(&mut self, node: NodeIndex, connection: u32) -> bool {
        let link = &self.links[usize::from(node.0)];
        if !link.connected || link.connection != connection {
            return false;
        }
        if !chance(&mut self.rng, self.plan.faults.breaks) {
            return true;
        }
        // With probability 20 % (2,000 in 10,000), the break is a network partition, which also disconnects a random
        // subset of the other nodes.
        let is_partition = chance(&mut self.rng, 2000);
        let partition_mask = self.rng.next_u64();
        for other in 0..self.plan.thresholds.n {
            if other == node.0 || (is_partition && partition_mask >> (other % 64) & 1 == 1) {
                self.cut(NodeIndex(other));
            }
        }
        false
    }

    /// Breaks a node's connection, and schedules its repair unless the break is permanent.
    fn cut(&mut self, node: NodeIndex) {
        self.links[usize::from(node.0)].cut = true;
        self.disconnect(node);
        if chance(&mut self.rng, self.plan.faults.permanent) {
            self.log_event(format_args!("link {node} is permanently down"));
        } else {
            let wait = random_between(&mut self.rng, 1, 120);
            self.schedule(wait, Event::Heal(node));
        }
    }

    pub fn disconnect(&mut self, node: NodeIndex) {
        let link = &mut self.links[usize::from(node.0)];
        if !link.connected {
            return;
        }
        link.connected = false;
        let (connection, incarnation) = (link.connection, self.aggregator.incarnation);
        self.log_event(format_args!("link {node} breaks"));
        let reconnect_timeout = self.plan.faults.reconnect_timeout;
        self.schedule(reconnect_timeout, Event::ReconnectTimeout { node, connection, incarnation });
    }

    /// Connects a node if it and the aggregator are running and the link is not cut. Both ends then resend missed
    /// frames.
    pub fn join(&mut self, node: NodeIndex) {
        let up = self.nodes[usize::from(node.0)].up && self.aggregator.up;
        let link = &mut self.links[usize::from(node.0)];
        if !up || link.cut || link.connected {
            return;
        }
        link.connected = true;
        link.connection += 1;
        (link.to_node, link.to_aggregator) = (self.now, self.now);
        self.log_event(format_args!("link {node} is connected"));
        self.resend_frames(node);
    }

    /// Draws the number of already received frames that a resend repeats.
    fn overlap(&mut self) -> u32 {
        random_between(&mut self.rng, 0, self.plan.faults.overlap) as u32
    }

    fn resend_frames(&mut self, node: NodeIndex) {
        let Some(session) = self.aggregator.session else { return };
        let host = &self.nodes[usize::from(node.0)];
        let same_session = host.session == Some(session);
        let (received_by_node, received_by_aggregator) = if same_session {
            (host.received, self.aggregator.received[usize::from(node.0)])
        } else {
            (0, 0)
        };
        if host.is_past(session) {
            return self.drop_node(node);
        }
        if same_session {
            let from = received_by_aggregator.saturating_sub(self.overlap());
            for (sequence, bytes) in
                self.nodes[usize::from(node.0)].outbox.clone().into_iter().enumerate()
            {
                if sequence >= from as usize {
                    let sequence = sequence as u32;
                    self.carry_to_aggregator(
                        node,
                        Frame { session, sequence, payload: Payload::Bytes(bytes) },
                    );
                }
            }
        }
        let from = received_by_node.saturating_sub(self.overlap());
        let outbox = &self.aggregator.outbox[usize::from(node.0)];
        let frames: Vec<Frame> = outbox.iter().skip(from as usize).cloned().collect();
        for frame in frames {
            self.carry_to_node(node, frame);
        }
        self.resume_upload(node);
    }

    pub fn carry_to_node(&mut self, node: NodeIndex, frame: Frame) {
        let (delay, is_duplicated) = self.sample_delay_and_duplication();
        let link = &mut self.links[usize::from(node.0)];
        if !link.connected {
            return;
        }
        link.to_node = (self.now + delay).max(link.to_node);
        let (wait, connection) = (link.to_node - self.now, link.connection);
        if is_duplicated {
            self.schedule(wait, Event::ToNode { node, connection, frame: frame.clone() });
        }
        self.schedule(wait, Event::ToNode { node, connection, frame });
    }

    pub fn carry_to_aggregator(&mut self, node: NodeIndex, frame: Frame) {
        let (delay, is_duplicated) = self.sample_delay_and_duplication();
        let link = &mut self.links[usize::from(node.0)];
        if !link.connected {
            return;
        }
        link.to_aggregator = (self.now + delay).max(link.to_aggregator);
        let (wait, connection) = (link.to_aggregator - self.now, link.connection);
        if is_duplicated {
            self.schedule(wait, Event::ToAggregator { node, connection, frame: frame.clone() });
        }
        self.schedule(wait, Event::ToAggregator { node, connection, frame });
    }

    fn sample_delay_and_duplication(&mut self) -> (u64, bool) {
        let delay = random_between(&mut self.rng, 1, self.plan.faults.delay);
        (delay, chance(&mut self.rng, self.plan.faults.duplicate))
    }

    /// Restarts `who` after a while, unless the crash was permanent.
    pub fn schedule_restart(&mut self, who: CrashTarget) {
        let is_permanent = matches!(who, CrashTarget::Node(_))
            && chance(&mut self.rng, self.plan.faults.permanent);
        if !is_permanent {
            let wait = random_between(&mut self.rng, 1, 80);
            self.schedule(wait, Event::Restart(who));
        }
    }
}

pub fn decode_node(bytes: &[u8], limits: &Limits) -> NodeMessage {
    NodeMessage::decode(bytes, limits).unwrap()
}

pub fn decode_server(bytes: &[u8], limits: &Limits) -> ServerMessage {
    ServerMessage::decode(bytes, limits).unwrap()
}
