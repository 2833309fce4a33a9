//! This crate's integration tests as one binary, to save link time.

mod access;
mod common;
mod enrolment;
mod frozen;
mod refused;
mod renewal;
mod sessions;
