//! The node's durable state: its database, audit log and clock, and the guards against lost or copied state.

pub mod audit;
pub mod clock;
pub mod daemon_status;
pub mod disk;
pub mod gate;
pub mod halt;
pub mod ledger_copy;
pub mod ledger_handover;
pub mod ledger_head;
pub mod lock;
pub mod releases;
pub(crate) mod schema;
pub mod storage;
