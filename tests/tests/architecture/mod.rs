//! Architecture rules, checked against `cargo metadata` and the source files. Each failure names the broken rule and
//! its reason.

#![allow(clippy::unwrap_used, clippy::panic)]

mod cycles;
mod features;
mod graph;
mod layout;
mod meaning;
mod profiles;
mod rules;
mod samples;
mod sensitivity;
mod sources;
mod spelling;
mod versions;
mod wording;

pub use sources::files;
