//! The coordinator of a job: a state machine that selects the participants and runs the rounds.
//!
//! It performs no IO: `handle(now, event)` returns the effects for the caller to perform. It has no socket, clock, file
//! or random source, so the daemon and the simulator drive the same code. The caller that performs the IO (the driver)
//! must complete each effect before the next, so that state is persisted before any message that depends on it is sent.
//! [`bridge`] converts effects to frames and frames to events.

#![warn(clippy::indexing_slicing)]

pub mod attempts;
pub mod bridge;
pub mod coordinator;
pub mod event;
pub mod gathering;
pub mod lost_rounds;
mod pace;
pub mod precedence;
pub mod progress;
pub mod record;
pub mod snapshot;

pub use bridge::Bridge;
pub use coordinator::{Coordinator, CoordinatorError, TurnReadiness};
pub use event::{Capacity, DurableUpdate, Effect, Event, Now, Refusal, Resume, Setup, Timeouts};
pub use gathering::Gathering;
pub use pace::Pace;
pub use progress::{JobPhase, MissingWeight, Progress};
pub use record::{ALL_CERTIFIED, RoundEntry};
pub use snapshot::Snapshot;
