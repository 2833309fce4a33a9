//! The queue of the engine's pending database writes, and the last check before a masked vector is sent.
//!
//! The engine emits an attempt's privacy budget charge before its upload, and the session loop processes outputs in
//! order. This gate relies on neither ordering: it passes an upload only if that attempt's charge is already durable.
//! It does no budget accounting.

use std::collections::BTreeSet;

use tributary_secagg::Upload;
use tributary_wire::session::FromNode;

use crate::budget_ledger::entry::CHARGED;
use crate::engine::{Engine, Now, StateChange};
use crate::state::audit::Event;
use crate::state::halt::{HeadHasher, ReportedHead};
use crate::state::storage::{DurableStore, StorageError, Write};

/// Maximum number of deferred writes. One round defers four: a checkpoint, the model state, an audit event, and the
/// ledger entry that marks the upload as sent. The limit keeps an aggregator from exhausting the node's memory.
const MAX_DEFERRED_WRITES: usize = 4;

/// Tracks which writes are durable. After a storage error, both the gate and the engine must be rebuilt from durable
/// state.
#[derive(Debug, Default)]
pub struct Gate {
    /// The queued writes, in the order in which the engine emitted them.
    unwritten: Vec<QueuedWrite>,
    /// The context hashes, in hex, that identify the attempts whose charge is durable.
    charged: BTreeSet<String>,
    /// The budget ledger head that is reported to the aggregator before each upload. If the node is later started from
    /// an older copy of its state, the reported head shows that the copy lacks the upload's charge.
    pub reported_head: ReportedHead,
}

#[derive(Debug)]
enum QueuedWrite {
    Record(StateChange),
    Audit(Now, Event),
}

impl QueuedWrite {
    fn as_write(&self) -> Write<'_> {
        match self {
            Self::Record(record) => Write::Change(record),
            Self::Audit(now, event) => Write::Audit(&now.0, event),
        }
    }
}

/// An upload without a durable charge, which is a software defect.
#[derive(Debug, thiserror::Error)]
#[error(
    "a vector whose charge is not in the budget ledger was about to be sent (context {0}); it was blocked, and the \
     node has stopped. This is a defect: keep the logs and report it"
)]
pub struct NotCharged(String);

impl Gate {
    /// Creates a gate that also reports the ledger's head to the aggregator.
    pub fn new(head_hasher: HeadHasher) -> Self {
        Self { reported_head: ReportedHead::new(head_hasher), ..Self::default() }
    }

    /// Queues a state change for the next transaction.
    pub fn queue_change(&mut self, record: StateChange) {
        self.unwritten.push(QueuedWrite::Record(record));
    }

    /// Queues an audit event for the next transaction.
    pub fn queue_event(&mut self, now: &Now, event: Event) {
        self.unwritten.push(QueuedWrite::Audit(now.clone(), event));
    }

    /// Flushes the queue if it holds a write that cannot be deferred, or more than `MAX_DEFERRED_WRITES` writes. Call
    /// this before sending a frame and before receiving the next.
    ///
    /// # Errors
    /// Fails if the writes cannot be stored.
    pub async fn write_due(&mut self, storage: &impl DurableStore) -> Result<(), StorageError> {
        let is_due = self.unwritten.len() > MAX_DEFERRED_WRITES
            || self.unwritten.iter().any(|unwritten| !unwritten.as_write().is_deferrable());
        if is_due { self.write_all(storage).await } else { Ok(()) }
    }

    /// Stores all queued writes, including deferrable ones, in one database transaction.
    ///
    /// # Errors
    /// Fails if the writes cannot be stored.
    pub async fn write_all(&mut self, storage: &impl DurableStore) -> Result<(), StorageError> {
        let unwritten = std::mem::take(&mut self.unwritten);
        if unwritten.is_empty() {
            return Ok(());
        }
        storage.write(&unwritten.iter().map(QueuedWrite::as_write).collect::<Vec<_>>()).await?;
        for written in &unwritten {
            if let QueuedWrite::Record(record) = written {
                self.mark_durable(record);
            }
        }
        Ok(())
    }

    /// Returns the ledger's head if the aggregator has not received it yet. It flushes first, because a node halts if
    /// its ledger is shorter than the length that it has reported to the aggregator.
    ///
    /// # Errors
    /// Fails if the writes cannot be stored.
    pub async fn ledger_update(
        &mut self,
        engine: &mut Engine,
        storage: &impl DurableStore,
    ) -> Result<Option<FromNode>, StorageError> {
        self.write_all(storage).await?;
        Ok(self.reported_head.next_update(engine.ledger()).map(FromNode::Ledger))
    }

    /// Records that a state change is durable. If it is a charge, that attempt's upload is then allowed.
    pub fn mark_durable(&mut self, record: &StateChange) {
        let StateChange::Ledger(entry) = record else { return };
        let context = entry.body.get("charge").and_then(|charge| charge.get("ctx"));
        if let Some(context) = context.and_then(|c| c.as_str()).filter(|_| entry.kind == CHARGED) {
            self.charged.insert(context.to_owned());
        }
    }

    /// Checks that an upload was charged. Resending the same upload needs no new charge.
    ///
    /// # Errors
    /// Fails if no charge for the upload's attempt is durable.
    pub fn check(&self, upload: &Upload) -> Result<(), NotCharged> {
        let context = upload.context().to_string();
        if self.charged.contains(&context) { Ok(()) } else { Err(NotCharged(context)) }
    }
}
