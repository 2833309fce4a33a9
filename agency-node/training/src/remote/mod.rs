//! The [`Trainer`](crate::Trainer) trait over a socket, so that libtorch runs in a separate process.
//!
//! If that large library crashes, leaks or runs out of memory, only the child process ends, not the process that holds
//! keys and budgets. [`RemoteTrainer`] is the client, and [`serve`] serves any trainer. This module is independent of
//! the tensor library.

mod adapters;
mod call;
mod client;
mod confinement;
mod descent;
mod environment;
mod find;
pub mod frame;
mod private_paths;
mod program;
mod progress;
#[cfg(test)]
mod python_tests;
mod queue;
mod runtime;
mod server;
mod split;
#[cfg(test)]
pub(crate) mod tests;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

pub use adapters::{AdapterRequest, BaseConfig};
pub use call::{Network, Usage};
pub use client::RemoteTrainer;
pub use confinement::Confinement;
pub use environment::inherit_environment;
pub use find::{PROGRAM, TRANSFORMERS_PROGRAM, own_libtorch_folder, transformers_program};
pub use private_paths::{PrivatePaths, protect_records};
pub use program::{Library, ProcessPool, Program, TrainerStatus, exec_trainer};
pub use progress::report_progress;
pub use runtime::Runtime;
pub use server::{Backend, serve};
pub use split::SplitTrainer;

/// [`Trainer::name`](crate::Trainer::name) of the libtorch trainer.
const NAME: &str = "torch";

/// Overrides, for every call to a remote trainer, the thread count with which the trainer processes were started.
static THREAD_OVERRIDE: Mutex<Option<NonZeroUsize>> = Mutex::new(None);

/// Returns the path of the libtorch trainer next to the current executable.
///
/// # Errors
/// Fails if the program is missing. The message gives the searched location and how to install it.
pub fn installed_program() -> Result<PathBuf, String> {
    find::program(None)
}

/// Runs `work` with every remote trainer using `threads` threads. Use this only when no other training runs
/// concurrently in this process, because the override is global.
pub fn with_threads<T>(threads: NonZeroUsize, work: impl FnOnce() -> T) -> T {
    let set = |threads| {
        std::mem::replace(
            &mut *THREAD_OVERRIDE.lock().unwrap_or_else(PoisonError::into_inner),
            threads,
        )
    };
    let before = set(Some(threads));
    let result = work();
    set(before);
    result
}

fn thread_override() -> Option<NonZeroUsize> {
    *THREAD_OVERRIDE.lock().unwrap_or_else(PoisonError::into_inner)
}
