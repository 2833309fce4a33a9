//! Registered datasets: reading their records, and detecting changed or duplicate files.

pub(crate) mod codebooks;
pub(crate) mod converted;
pub mod declared;
pub mod duplicates;
pub(crate) mod format_changes;
pub mod header;
pub(crate) mod periods;
pub mod records;
pub(crate) mod retired_datasets;
pub(crate) mod sources;
pub(crate) mod split_origin;
pub(crate) mod sql_settings;
pub(crate) mod usable;
pub mod version;
mod watch;
