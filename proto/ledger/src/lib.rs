//! A verifiable append-only log: JSON lines, each with a signature and the hash of the previous entry.
//!
//! The aggregator keeps one log per job, and every node keeps its budget ledger and its audit log in this format. A
//! modified, missing or reordered line breaks the hash chain; a forged line fails signature verification. Storage,
//! clocks and the meaning of entries are left to callers.

#![warn(clippy::indexing_slicing)]

pub mod canonical;
pub mod chain;
pub mod verify;

pub use canonical::canonical_json;
pub use chain::{Chain, Entry, Head};
pub use verify::{LedgerError, verify_lines, verify_lines_after};
