//! Routes messages between the nodes' sessions and the aggregator's secure-aggregation state machine, and counts the
//! messages' bytes. A broadcast is encoded once, and all recipients share that buffer, but its size is counted once per
//! recipient.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use serde::Serialize;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::codegen::Bytes;
use tributary_secagg::{NodeIndex, NodeMessage, NodeSet, ServerMessage, ServerOutput};

use super::session::{Event, is_vector};

/// A run counts as hung after this long without an event.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// Byte counts of secure-aggregation frames, excluding the session envelope, HTTP/2 and TLS.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct FrameBytes {
    /// Total bytes.
    pub all: u64,
    /// Bytes in vector chunks.
    pub vectors: u64,
}

/// The sessions of all nodes.
pub struct Hub {
    events: mpsc::Receiver<Event>,
    runtime: Handle,
    outboxes: BTreeMap<NodeIndex, mpsc::Sender<Bytes>>,
    /// Bytes received from the nodes.
    pub up: FrameBytes,
    /// Bytes sent to the nodes.
    pub down: FrameBytes,
}

impl FrameBytes {
    fn count(&mut self, bytes: usize, copies: usize, vector: bool) {
        let bytes = (bytes * copies) as u64;
        self.all += bytes;
        self.vectors += if vector { bytes } else { 0 };
    }

    /// Returns the bytes counted since `before`.
    pub fn since(self, before: Self) -> Self {
        Self { all: self.all - before.all, vectors: self.vectors - before.vectors }
    }
}

impl Hub {
    /// Creates a hub that receives `events`. The hub's methods block while they wait for an event, so they must be
    /// called outside the Tokio runtime.
    pub fn new(events: mpsc::Receiver<Event>, runtime: Handle) -> Self {
        let (up, down) = (FrameBytes::default(), FrameBytes::default());
        Self { events, runtime, outboxes: BTreeMap::new(), up, down }
    }

    /// Waits until `nodes` nodes have connected.
    ///
    /// # Errors
    /// If a node disconnects or the wait times out.
    pub fn wait_for_nodes(&mut self, nodes: u16) -> Result<()> {
        while self.outboxes.len() < usize::from(nodes) {
            match self.next_event()? {
                Event::Opened(node, outbox) => {
                    let previous_outbox = self.outboxes.insert(node, outbox);
                    ensure!(previous_outbox.is_none(), "node {node} connected twice");
                }
                Event::Message(node, ..) => {
                    bail!("node {node} sent a message before the run started")
                }
                Event::Closed(node, reason) => bail!("node {node} was lost: {reason}"),
            }
        }
        Ok(())
    }

    /// Waits for the next message from any node.
    ///
    /// # Errors
    /// If a node disconnects or connects again, or the wait times out.
    pub fn next_message(&mut self) -> Result<(NodeIndex, NodeMessage)> {
        match self.next_event()? {
            Event::Message(node, message, bytes) => {
                self.up.count(bytes, 1, is_vector(message.kind()));
                Ok((node, *message))
            }
            Event::Opened(node, _) => bail!("node {node} connected a second time"),
            Event::Closed(node, reason) => bail!("node {node} was lost: {reason}"),
        }
    }

    /// Sends the messages among the state machine's outputs, and returns the other outputs.
    ///
    /// # Errors
    /// If a node's queue is full or closed.
    pub fn send(&mut self, outputs: Vec<ServerOutput>) -> Result<Vec<ServerOutput>> {
        let mut others = Vec::new();
        for output in outputs {
            match output {
                ServerOutput::Send(node, message) => {
                    let bytes = self.encode(&message, 1);
                    self.queue(node, bytes)?;
                }
                ServerOutput::SendAll(nodes, message) => self.send_all(&nodes, &message)?,
                other => others.push(other),
            }
        }
        Ok(others)
    }

    fn send_all(&mut self, nodes: &NodeSet, message: &ServerMessage) -> Result<()> {
        let bytes = self.encode(message, nodes.len());
        nodes.iter().try_for_each(|node| self.queue(node, bytes.clone()))
    }

    fn encode(&mut self, message: &ServerMessage, copies: usize) -> Bytes {
        let bytes = message.frame();
        self.down.count(bytes.len(), copies, is_vector(message.kind()));
        bytes
    }

    fn queue(&self, node: NodeIndex, bytes: Bytes) -> Result<()> {
        let outbox = self.outboxes.get(&node).with_context(|| format!("no node {node}"))?;
        outbox
            .try_send(bytes)
            .map_err(|_| anyhow::anyhow!("the outgoing queue of node {node} is full or closed"))
    }

    fn next_event(&mut self) -> Result<Event> {
        let next = async { timeout(IDLE_TIMEOUT, self.events.recv()).await };
        let event = self.runtime.block_on(next).context("timed out waiting for the nodes")?;
        event.context("the server has stopped")
    }
}
