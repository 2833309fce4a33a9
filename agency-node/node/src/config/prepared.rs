//! The settings of the store of prepared records.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Where tokens, pixels and frozen features are kept. They are as sensitive as the datasets themselves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct PreparedConfig {
    /// The folder, relative to this file. It should be on a local disk, and can be deleted at any time.
    pub folder: PathBuf,
    /// The space in MiB that jobs may reserve. Each reserves the largest possible size for every declared record, and
    /// usually fills much less. A job that does not fit keeps its records in memory.
    pub limit_mib: u64,
}

impl Default for PreparedConfig {
    fn default() -> Self {
        Self { folder: "prepared".into(), limit_mib: 128 << 10 }
    }
}

impl PreparedConfig {
    /// Returns the settings as dotted keys. Under a section's header, a line that a script appends would fall into the section.
    pub(crate) fn to_lines(&self) -> String {
        let folder = toml::Value::from(self.folder.to_string_lossy().as_ref());
        format!("prepared.folder = {folder}\nprepared.limit_mib = {}\n", self.limit_mib)
    }
}
