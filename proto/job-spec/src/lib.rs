//! What a job asks for: the specification that a researcher writes, its defaults and checks, and the manifest that every
//! party hashes and signs. `tributary-job` derives from a manifest what the rounds compute, and re-exports these modules.
//!
//! This crate knows no plan and no model state, and uses no sockets, clocks, files or databases. Its modules are layered,
//! and each uses only those before it:
//!
//! 1. `operation`, `period`, `version`: kinds of round, periods, and the manifest version.
//! 2. `data`, then `family`: the `[data]` section and the model families. Queries are in `tributary-query`.
//! 3. `spec`, then `manifest`: the whole job file with its defaults and checks, and its signed form.
//!
//! `stored` adds to these types the methods that describe earlier manifest versions.

pub mod arithmetic;
pub mod data;
pub mod family;
#[cfg(test)]
mod fixtures;
pub mod manifest;
pub mod operation;
pub mod period;
pub mod spec;
mod stored;
pub mod version;

use tributary_dp::Wording;
use tributary_query as query;
use tributary_settings::{serde_defaults, validation};

pub use family::layout::ParameterLayout;
pub use manifest::{Manifest, Start};
pub use operation::Operation;
pub use spec::{JobSpec, WrittenJob};
pub use version::Version;
