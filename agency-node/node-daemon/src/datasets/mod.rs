//! Registered datasets: reading their records, and detecting changed or duplicate files.

pub mod categories;
pub mod codebooks;
pub mod converted;
pub mod declared;
pub mod duplicates;
pub mod format_changes;
pub mod header;
pub mod location;
pub mod periods;
pub mod records;
pub(crate) mod retired_datasets;
pub mod sources;
pub mod split_origin;
pub mod sql_settings;
pub mod usable;
pub mod version;
mod watch;
