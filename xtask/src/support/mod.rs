//! Helpers that all tasks share: paths, child processes and terminal output.

pub mod command;
pub mod machine;
pub mod repo;
pub mod ui;

pub use tributary_launcher::interrupt;
