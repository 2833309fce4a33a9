//! Test fixtures of the control plane that the tests of this crate use too.

#![allow(dead_code, reason = "each crate uses only some of the fixtures")]

#[path = "../../control-plane/src/fixtures/jobs.rs"]
pub mod jobs;
