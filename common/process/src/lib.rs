//! What every command-line program needs of its process and its terminal: error texts, memory, the user's account,
//! shell quoting, prompts and the browser.
//!
//! It must not depend on an asynchronous runtime, a network or any other crate of the workspace but `tributary-files`.

mod account;
pub mod browser;
mod exit;
pub mod hints;
mod memory;
pub mod prompt;
pub mod shell;
pub mod version;

pub use account::operator;
#[cfg(unix)]
pub use account::user;
pub use exit::{exit_on_closed_pipe, told};
pub use memory::{ALLOCATOR, keep_memory, peak_resident_bytes, resident_bytes};
