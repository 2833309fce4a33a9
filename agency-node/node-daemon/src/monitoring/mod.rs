//! What operators see of a running node: metrics, notifications and the status file.

pub mod metrics;
pub mod notifications;
pub mod problems;
pub mod status_file;
