//! Process and terminal helpers for command-line programs: error formatting, memory, the user's operating system
//! account, shell quoting, prompts, the standard streams, the browser and the duties of a container's first process.
//!
//! This crate must not depend on an async runtime, networking, or any workspace crate except `tributary-files` and
//! `tributary-messages`.

mod account;
pub mod browser;
mod exit;
mod first_process;
mod machine_memory;
mod memory;
pub mod prompt;
pub mod streams;
pub mod version;

pub use account::describe_account;
#[cfg(unix)]
pub use account::effective_uid;
pub use exit::{exit_on_failed_output, format_error_chain};
pub use first_process::supervise_if_first_process;
pub use machine_memory::machine_memory;
pub use memory::{ALLOCATOR, peak_resident_bytes, reexec_with_allocator_settings, resident_bytes};
pub use tributary_messages::shell;
