//! Records one honest attempt with identical vectors at all nodes: the frames, and node 0's `Debug` output.

use std::collections::BTreeMap;

use tributary_secagg::messages::ShareParcel;
use tributary_secagg::{
    NodeIndex, NodeMessage, NodeOutput, NodeRound, NodeSet, RoundView, ServerMessage, ServerRound,
    hash,
};

use crate::common::{Cluster, lanes, sends};

/// A recording of one attempt.
#[derive(Default)]
pub struct RecordedAttempt {
    /// The frames of all parties, in the order of delivery.
    pub frames: Vec<Vec<u8>>,
    /// The `Debug` text of each of node 0's outputs, and of its state machine after every message to any node.
    pub debug_outputs: Vec<String>,
    /// The encrypted secret shares that were relayed to node 0.
    pub parcels: Vec<ShareParcel>,
    /// The number of nodes that received the round certificate.
    pub certified: usize,
}

/// Runs and records one attempt in which every node has the vector `x`.
pub fn record(cluster: &mut Cluster, view: &RoundView, x: &[u32]) -> RecordedAttempt {
    let cohort = NodeSet::full(cluster.size());
    let (mut server, out) =
        ServerRound::open(&cluster.server, &cluster.facts, view.clone(), cohort).unwrap();
    let mut machines: BTreeMap<NodeIndex, NodeRound> = BTreeMap::new();
    let mut recorded = RecordedAttempt::default();
    let mut queue = sends(out);
    while !queue.is_empty() {
        let mut answers = Vec::new();
        for (node, message) in std::mem::take(&mut queue) {
            recorded.frames.push(message.encode());
            if let (ServerMessage::ShareRelay(relay), NodeIndex(0)) = (&message, node) {
                recorded.parcels.clone_from(&relay.parcels);
            }
            if let ServerMessage::RoundStart(start) = message {
                let (machine, commit) = cluster.open_node(node, start, view).unwrap();
                machines.insert(node, machine);
                answers.push((node, commit));
            } else {
                let outputs = machines.get_mut(&node).unwrap().handle(message).unwrap();
                execute_outputs(&mut machines, node, outputs, view, x, &mut answers, &mut recorded);
            }
            if let Some(machine) = machines.get(&NodeIndex(0)) {
                recorded.debug_outputs.push(format!("{machine:?} {machine:#?}"));
            }
        }
        for (node, message) in answers {
            recorded.frames.push(message.encode());
            let mut outputs = server.handle(node, message).unwrap();
            outputs.extend(server.provide_state(hash("state", &[])));
            queue.extend(sends(outputs));
        }
    }
    recorded
}

fn execute_outputs(
    machines: &mut BTreeMap<NodeIndex, NodeRound>,
    node: NodeIndex,
    outputs: Vec<NodeOutput>,
    view: &RoundView,
    x: &[u32],
    answers: &mut Vec<(NodeIndex, NodeMessage)>,
    recorded: &mut RecordedAttempt,
) {
    for output in outputs {
        if node == NodeIndex(0) {
            recorded.debug_outputs.push(format!("{output:?} {output:#?}"));
        }
        let machine = machines.get_mut(&node).unwrap();
        let more = match output {
            NodeOutput::Send(message) => {
                answers.push((node, message));
                continue;
            }
            NodeOutput::Upload(upload) => {
                answers.extend(upload.map(|message| (node, message)));
                continue;
            }
            NodeOutput::VectorNeeded => {
                let x = lanes(view.lane_bits, x);
                machine.provide_vector(x).unwrap()
            }
            NodeOutput::ChargeNeeded { .. } => machine.release_upload().unwrap(),
            NodeOutput::Opened { .. } => machine.acknowledge_result(hash("state", &[])).unwrap(),
            NodeOutput::Certified(_) => {
                recorded.certified += 1;
                continue;
            }
            NodeOutput::Complained { .. } | NodeOutput::Stopped(_) | NodeOutput::Aborted(_) => {
                panic!("{output:?}")
            }
        };
        execute_outputs(machines, node, more, view, x, answers, recorded);
    }
}
