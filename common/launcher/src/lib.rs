//! Runs the aggregator and nodes as child processes through their command lines: setup, enrolment, serving, SIGTERM,
//! SIGKILL and restart. The end-to-end tests, `cargo xtask chaos` and the demos use it.
//!
//! This crate neither links nor builds the programs, and depends on no other workspace crate. Callers define their own
//! scenarios and checks, apart from the shared demo federation ([`showcase`]). Errors include the end of the relevant
//! log.

mod aggregator;
mod cluster;
pub mod command;
mod daemon;
mod federation;
pub mod interrupt;
mod job;
mod node;
mod person;
mod ports;
mod postgres;
mod process;
pub mod python;
mod s3;
pub mod showcase;
mod status;
pub mod syncs;
pub mod table;
mod watch;

pub use aggregator::Aggregator;
pub use cluster::Cluster;
pub use daemon::{Daemon, edit_config};
pub use federation::{Federation, Participant};
pub use job::{Job, min_allowed_survivors};
pub use node::Node;
pub use person::Person;
pub use ports::free_address;
pub use postgres::Postgres;
pub use process::{CommandOutput, Process, call, processes_mentioning, run};
pub use s3::S3;
pub use showcase::Showcase;
pub use status::{JobStatus, State};
pub use watch::StallDetector;

/// The glibc allocator settings of the aggregator's service unit, for benchmarks: one heap for all threads.
pub const AGGREGATOR_ALLOCATOR: (&str, &str) = (
    "GLIBC_TUNABLES",
    "glibc.malloc.arena_max=1:glibc.malloc.mmap_threshold=4194304:glibc.malloc.trim_threshold=67108864",
);
