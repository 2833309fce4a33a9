//! All integration tests of this crate as one program: each program more is linked by itself.

mod access;
mod common;
mod enrolment;
mod frozen;
mod refused;
mod renewal;
mod sessions;
