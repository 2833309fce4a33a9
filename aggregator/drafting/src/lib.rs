//! Turns dataset cards and a user's options into a job or an analysis.
//!
//! Local commands and real federations share this crate, so the same cards and options give the same job. It reads no
//! table and does no IO, and must not depend on the crates that do.

pub mod arguments;
pub mod columns;
pub mod event;
pub mod hours;
mod job;

pub use tributary_decisions::*;

pub use self::event::find_value;
pub use self::job::*;
