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
    /// Returns the default settings, with the limit halved until it is below a disk's free space. A limit may be published,
    /// so it must not show that space more exactly.
    pub fn within(free_bytes: u64) -> Self {
        let mut config = Self::default();
        while config.limit_mib > 0 && config.limit_mib << 20 >= free_bytes {
            config.limit_mib /= 2;
        }
        config
    }

    /// Returns the settings as dotted keys. Under a section's header, a line that a script appends would fall into the section.
    pub fn to_lines(&self) -> String {
        let folder = toml::Value::from(self.folder.to_string_lossy().as_ref());
        format!("prepared.folder = {folder}\nprepared.limit_mib = {}\n", self.limit_mib)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_limit_is_a_power_of_two_below_the_free_space() {
        let limits =
            [0, 8 << 30, 15 << 30, u64::MAX].map(|free| PreparedConfig::within(free).limit_mib);
        assert_eq!(limits, [0, 4 << 10, 8 << 10, 128 << 10]);
    }
}
