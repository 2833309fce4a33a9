//! What both daemons are, whatever they do: locks, keys and files of a data directory, logs, metrics, web pages, backups,
//! and the SQLite file in which each keeps its state.
//!
//! It must not know a job, a round or a budget, and nobody who connects: messages are carried by `tributary-transport`.

pub mod apart;
pub mod data_dir;
pub mod database;
pub mod doctor;
pub mod fips;
pub mod follow;
pub mod https;
pub mod keys;
pub mod logs;
pub mod machine;
pub mod metrics;
pub mod observe;
pub mod own_record;
pub mod process;
pub mod settings;
pub mod sign_in;
pub mod tls_trust;
pub mod web;
