//! The [`Trainer`](crate::Trainer) trait over a socket: what needs libtorch runs in a program of its own.
//!
//! A library of that size can crash, leak or run out of memory; this way that ends a child, and not the process
//! with keys and budget. [`RemoteTrainer`] asks, [`serve`] answers for any trainer. Knows no tensor library.

mod adapters;
mod call;
mod client;
mod confinement;
mod descent;
mod find;
mod frame;
mod program;
#[cfg(test)]
mod python_tests;
mod queue;
mod server;
mod split;
#[cfg(test)]
pub(crate) mod tests;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

pub use adapters::AdapterRequest;
pub use call::{Network, Usage};
pub use client::RemoteTrainer;
pub use confinement::Confinement;
pub use find::{PROGRAM, TRANSFORMERS_PROGRAM, transformers_program};
pub use program::{Library, Process, Program, Running, replace_this};
pub use server::{Backend, serve};
pub use split::SplitTrainer;

/// [`Trainer::name`](crate::Trainer::name) of what runs behind the socket.
const NAME: &str = "torch";

/// Threads of every call in place of what programs were started with.
static THREADS: Mutex<Option<NonZeroUsize>> = Mutex::new(None);

/// The program beside the running one.
///
/// # Errors
/// Where it was looked for, and where it comes from.
pub fn installed() -> Result<PathBuf, String> {
    find::program(None)
}

/// Lets every trainer use so many threads while `work` has the machine to itself.
pub fn with_threads<T>(threads: NonZeroUsize, work: impl FnOnce() -> T) -> T {
    let set = |threads| {
        std::mem::replace(&mut *THREADS.lock().unwrap_or_else(PoisonError::into_inner), threads)
    };
    let before = set(Some(threads));
    let result = work();
    set(before);
    result
}

fn threads() -> Option<NonZeroUsize> {
    *THREADS.lock().unwrap_or_else(PoisonError::into_inner)
}
