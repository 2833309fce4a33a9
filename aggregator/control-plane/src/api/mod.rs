//! The gRPC service for users, and the two ways to reach it: mutual TLS, or a socket in the data directory.

pub mod caller;
pub mod control;
pub mod local;
pub mod long_poll;
pub mod statuses;
pub mod version;
