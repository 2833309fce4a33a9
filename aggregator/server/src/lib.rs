//! The aggregator daemon. It serves node sessions over mutual TLS, runs one task per job, and stores a job's state
//! durably before it sends the messages that depend on that state.
//!
//! It drives `tributary-coordinator`, which decides everything about rounds. [`serve`] also starts the control plane's gRPC
//! service and the portal.

pub mod cluster;
#[cfg(test)]
mod fixtures;
pub mod hub;
mod job_board;
#[warn(clippy::indexing_slicing)]
mod membership;
pub mod metrics;
mod outage;
pub mod program;
mod runner;
pub mod serve;
#[warn(clippy::indexing_slicing)]
mod service;
mod sweeper;
mod turns;

/// Runs CPU-bound work, such as unmasking or initialising a large model, which can take seconds. Other tasks move to
/// the runtime's other threads, if it has any.
fn blocking<T>(compute: impl FnOnce() -> T) -> T {
    use tokio::runtime::{Handle, RuntimeFlavor};
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(compute),
        _ => compute(),
    }
}
