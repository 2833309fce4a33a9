//! What operators see of a running node: metrics, notifications and the status file.

pub mod metrics;
pub(crate) mod notifications;
pub(crate) mod problems;
pub mod status_file;
