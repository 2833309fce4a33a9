//! Downloads pinned files from the Python package index ([`pip`]), and installs [`libtorch`] from them.
//!
//! `tributary node setup`, `tributary demo` and `cargo xtask` share this crate. These commands are interactive, so errors
//! state the remedy. The crate depends on no other crate of the workspace.

pub mod cache;
pub mod digest;
pub mod files;
pub mod libtorch;
pub mod packages;
pub mod pip;
pub mod python;

pub use cache::Cache;

/// A cancellation check that is called repeatedly during a download or other long work. If it returns an error, that work
/// stops.
pub type CancelCheck = fn() -> anyhow::Result<()>;
