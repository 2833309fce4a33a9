//! Infrastructure shared by the node and the aggregator: the data directory with its lock and keys, logging, metrics,
//! web pages, backups, buckets, and the SQLite state database.
//!
//! This crate is independent of how jobs run, of budgets and of peers. `tributary-transport` carries the protocol messages.

pub mod audit_check;
#[warn(clippy::indexing_slicing)]
pub mod bucket;
pub mod data_dir;
pub mod database;
pub mod detached;
pub mod doctor;
pub mod fips;
#[warn(clippy::indexing_slicing)]
pub mod https;
pub mod installed;
pub mod keys;
pub mod logs;
pub mod machine;
pub mod metrics;
#[warn(clippy::indexing_slicing)]
pub mod monitoring;
#[warn(clippy::indexing_slicing)]
pub mod notifications;
pub mod process;
pub mod settings;
#[warn(clippy::indexing_slicing)]
pub mod sign_in;
pub mod tls_trust;
pub mod waiting;
#[warn(clippy::indexing_slicing)]
pub mod web;
