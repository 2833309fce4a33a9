//! A cluster of Rust and Python nodes, with helpers that run its key epoch setup and its rounds.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;

use tributary_secagg::messages::Kind;
use tributary_secagg::{
    EpochFacts, Fault, Identity, Limits, NodeConfig, NodeIndex, NodeMessage, NodeSet, ResultQc,
    Roster, ServerConfig, ServerEpoch, ServerMessage, ServerOutput, ServerRound, Thresholds,
};

use super::common::{lanes, parties, plain_sum, sends, state_of, words};
use super::python::Python;
use super::rust_node::{Plan, RustNode, configuration};

pub enum TestNode {
    Rust(Box<RustNode>),
    Python(Python),
}

/// A hook that replaces an aggregator message, or returns `None` to keep it.
pub type Hook<'a> = Box<dyn Fn(&Identity, &ServerMessage) -> Option<Vec<ServerMessage>> + 'a>;

/// The faults to inject into the setup of a key epoch or into a round.
#[derive(Default)]
pub struct Script<'a> {
    /// Each listed node drops out at the first message of this kind that it would send or receive.
    pub drops_out_at: BTreeMap<NodeIndex, Kind>,
    /// The aggregator sends altered messages to this node, which then drops out.
    pub lie: Option<(NodeIndex, Hook<'a>)>,
    /// A hook that replaces messages to this node without making the node drop out.
    pub substitute: Option<(NodeIndex, Hook<'a>)>,
    /// This node's upload is interrupted after its first chunk and then resumed.
    pub interrupted_upload: Option<NodeIndex>,
}

/// A cluster of Rust and Python nodes.
pub struct MixedCluster {
    pub roster: Arc<Roster>,
    pub aggregator: Arc<Identity>,
    pub server: ServerConfig,
    nodes: Vec<TestNode>,
    pub plan: Plan,
    pub facts: Option<EpochFacts>,
    pub dropouts: NodeSet,
}

impl MixedCluster {
    pub fn new(python: &Path, thresholds: Thresholds, python_nodes: &[u16], plan: &Plan) -> Self {
        let (roster, identities, aggregator) = parties(thresholds);
        let start_node = |(node, identity): (u16, &Arc<Identity>)| {
            if python_nodes.contains(&node) {
                let configuration = configuration(&roster, node, plan);
                return TestNode::Python(Python::start(python, &configuration));
            }
            let config =
                NodeConfig::new(roster.clone(), NodeIndex(node), identity.clone()).unwrap();
            TestNode::Rust(Box::new(RustNode::new(config, plan)))
        };
        let nodes = (0u16..).zip(&identities).map(start_node).collect();
        let server = ServerConfig::new(roster.clone(), aggregator.clone()).unwrap();
        let dropouts = NodeSet::new(thresholds.n);
        let plan = plan.clone();
        Self { roster, aggregator, server, nodes, plan, facts: None, dropouts }
    }

    /// Delivers a message to a node and returns its replies. The script may make the node drop out before, while or
    /// after it handles the message.
    pub fn deliver(
        &mut self,
        node: NodeIndex,
        message: &ServerMessage,
        script: &Script<'_>,
    ) -> Vec<NodeMessage> {
        let dropout_point = script.drops_out_at.get(&node);
        if dropout_point == Some(&message.kind()) {
            self.dropouts.insert(node);
        }
        let lie = match &script.lie {
            Some((victim, hook)) if *victim == node => hook(&self.aggregator, message),
            _ => None,
        };
        let lied = lie.is_some();
        let mut answers = Vec::new();
        let substitute = match &script.substitute {
            Some((recipient, hook)) if *recipient == node => hook(&self.aggregator, message),
            _ => None,
        };
        for message in lie.or(substitute).unwrap_or_else(|| vec![message.clone()]) {
            if self.dropouts.contains(node) {
                break;
            }
            let limits = Limits::for_members(self.roster.size());
            let frame = message.encode();
            let frames = match &mut self.nodes[usize::from(node.0)] {
                TestNode::Python(python) => python.handle_frame(&frame),
                TestNode::Rust(rust_node) => {
                    rust_node.handle_message(ServerMessage::decode(&frame, &limits).unwrap())
                }
            };
            for frame in frames {
                let answer = NodeMessage::decode(&frame, &limits).unwrap();
                if dropout_point == Some(&answer.kind()) {
                    self.dropouts.insert(node);
                    break;
                }
                answers.push(answer);
            }
        }
        if lied {
            self.dropouts.insert(node);
        }
        answers
    }

    /// Sets up a key epoch. The nodes that do not drop out become the members of that epoch.
    pub fn set_up_epoch(&mut self, script: &Script<'_>) {
        let (mut machine, out) =
            ServerEpoch::open(&self.server, 1, NodeSet::new(self.roster.size()));
        let mut queue: VecDeque<_> = sends(out).into();
        // Each pass delivers all queued messages and, unless the setup is complete, lets the aggregator's deadline
        // expire. The limit of 16 passes only prevents an endless loop.
        for _ in 0..16 {
            while let Some((node, message)) = queue.pop_front() {
                for answer in self.deliver(node, &message, script) {
                    queue.extend(sends(machine.handle(node, answer).unwrap()));
                }
            }
            if machine.is_complete() {
                self.facts = machine.facts().cloned();
                return;
            }
            queue.extend(sends(machine.deadline()));
        }
        panic!("the set-up of the epoch does not end");
    }

    /// Runs round `round_index` of the plan with all members and checks its sum. Returns the certificate and the evicted nodes.
    pub fn run(&mut self, round_index: usize, script: &Script<'_>) -> (ResultQc, NodeSet) {
        let (view, vectors) = self.plan.clone().0[round_index].clone();
        let facts = self.facts.clone().unwrap();
        let bits = view.lane_bits;
        let cohort = facts.members.clone();
        self.dropouts = NodeSet::new(self.roster.size());
        let (mut server, out) = ServerRound::open(&self.server, &facts, view, cohort).unwrap();
        let mut evicted = NodeSet::new(self.roster.size());
        let mut queue: VecDeque<_> = out.into();
        while let Some(output) = queue.pop_front() {
            match output {
                ServerOutput::Opened { sum, survivors, .. } => {
                    let sum = sum.unpack();
                    let plain = lanes(bits, &plain_sum(&vectors, &survivors)).reduced(bits);
                    assert_eq!(words(&sum), words(&plain), "the sum is exact");
                    queue.extend(server.provide_state(state_of(&words(&sum))));
                }
                ServerOutput::Certified(quorum) => {
                    assert!(queue.is_empty());
                    return (quorum, evicted);
                }
                ServerOutput::Aborted(abort) => panic!("round {round_index}: {abort}"),
                ServerOutput::Evicted { node, .. } => {
                    evicted.insert(node);
                }
                output => {
                    for (node, message) in sends(vec![output]) {
                        queue.extend(self.answer(&mut server, node, &message, script));
                    }
                }
            }
        }
        panic!("round {round_index} is stalled: {server:?} waits for {}", server.waiting_for());
    }

    /// Delivers one message to a node and passes its replies to the aggregator.
    pub fn answer(
        &mut self,
        server: &mut ServerRound,
        node: NodeIndex,
        message: &ServerMessage,
        script: &Script<'_>,
    ) -> Vec<ServerOutput> {
        let was_present = !self.dropouts.contains(node);
        let mut out = Vec::new();
        let mut answers = self.deliver(node, message, script);
        if script.interrupted_upload == Some(node) && message.kind() == Kind::UploadTurn {
            assert!(answers.len() > 2);
            out.extend(server.handle(node, answers.swap_remove(0)).unwrap());
            for (node, turn) in sends(server.resume_upload(node)) {
                answers = self.deliver(node, &turn, script);
            }
        }
        for answer in answers {
            match server.handle(node, answer) {
                Ok(more) => out.extend(more),
                Err(Fault::Stale { .. }) => {}
                Err(fault) => panic!("{fault}"),
            }
        }
        if was_present && self.dropouts.contains(node) {
            out.extend(server.drop_node(node));
        }
        out
    }

    /// Stops the nodes and returns their logs.
    pub fn end(self) -> Vec<Vec<String>> {
        let log_of = |node| match node {
            TestNode::Rust(rust_node) => rust_node.notes,
            TestNode::Python(python) => python.end(),
        };
        self.nodes.into_iter().map(log_of).collect()
    }
}
