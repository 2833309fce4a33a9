//! The write buffer between the engine and the network, and the last check before a masked vector is sent.
//!
//! The engine emits a charge before its upload, and the driver processes outputs in order. This gate trusts neither: it
//! passes an upload only if that attempt's charge is already durable. It does no budget accounting.

use std::collections::BTreeSet;

use tributary_secagg::Upload;
use tributary_wire::session::FromNode;

use crate::book::entry::CHARGED;
use crate::engine::{Engine, Now, Record};
use crate::state::audit::Event;
use crate::state::halt::{Marks, ToldBook};
use crate::state::storage::{Durable, StorageError, Write};

/// Maximum number of deferred writes. One round defers its sent marker, a checkpoint, its state and an audit event. The
/// limit keeps an aggregator from exhausting memory.
const MOST_WAITING: usize = 4;

/// Tracks which writes are durable. After a storage error, both the gate and the engine must be rebuilt from durable
/// state.
#[derive(Debug, Default)]
pub struct Gate {
    /// In the engine's order.
    unwritten: Vec<Unwritten>,
    /// Contexts of the attempts whose charge is durable, hex.
    charged: BTreeSet<String>,
    /// The ledger head that the aggregator must receive before an upload, because a copy of this node's state would
    /// lack the charge.
    pub told: ToldBook,
}

#[derive(Debug)]
enum Unwritten {
    Record(Record),
    Audit(Now, Event),
}

impl Unwritten {
    fn as_write(&self) -> Write<'_> {
        match self {
            Self::Record(record) => Write::Record(record),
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
    pub fn new(marks: Marks) -> Self {
        Self { told: ToldBook::new(marks), ..Self::default() }
    }

    /// Queues a state change for the next transaction.
    pub fn keep(&mut self, record: Record) {
        self.unwritten.push(Unwritten::Record(record));
    }

    /// Queues an audit event for the next transaction.
    pub fn note(&mut self, now: &Now, event: Event) {
        self.unwritten.push(Unwritten::Audit(now.clone(), event));
    }

    /// Flushes the queue if any write cannot be deferred. Call this before sending a frame and before receiving the
    /// next.
    ///
    /// # Errors
    /// From the storage.
    pub async fn write_due(&mut self, storage: &impl Durable) -> Result<(), StorageError> {
        let is_due = self.unwritten.len() > MOST_WAITING
            || self.unwritten.iter().any(|unwritten| !unwritten.as_write().may_wait());
        if is_due { self.write_all(storage).await } else { Ok(()) }
    }

    /// Writes everything, in one transaction.
    ///
    /// # Errors
    /// From the storage.
    pub async fn write_all(&mut self, storage: &impl Durable) -> Result<(), StorageError> {
        let unwritten = std::mem::take(&mut self.unwritten);
        if unwritten.is_empty() {
            return Ok(());
        }
        storage.write(&unwritten.iter().map(Unwritten::as_write).collect::<Vec<_>>()).await?;
        for written in &unwritten {
            if let Unwritten::Record(record) = written {
                self.durable(record);
            }
        }
        Ok(())
    }

    /// Returns the ledger's head if the aggregator has not received it yet. It flushes first, because a node halts if
    /// its ledger is shorter than the reported one.
    ///
    /// # Errors
    /// From the storage.
    pub async fn book_news(
        &mut self,
        engine: &mut Engine,
        storage: &impl Durable,
    ) -> Result<Option<FromNode>, StorageError> {
        self.write_all(storage).await?;
        Ok(self.told.news(engine.book()).map(FromNode::Book))
    }

    /// Notes what has just become durable.
    pub fn durable(&mut self, record: &Record) {
        let Record::Book(entry) = record else { return };
        let context = entry.body.get("charge").and_then(|charge| charge.get("ctx"));
        if let Some(context) = context.and_then(|c| c.as_str()).filter(|_| entry.kind == CHARGED) {
            self.charged.insert(context.to_owned());
        }
    }

    /// Checks that an upload was charged. The same bytes may be sent again.
    ///
    /// # Errors
    /// If no charge of that attempt was made durable.
    pub fn check(&self, upload: &Upload) -> Result<(), NotCharged> {
        let context = upload.context().to_string();
        if self.charged.contains(&context) { Ok(()) } else { Err(NotCharged(context)) }
    }
}
