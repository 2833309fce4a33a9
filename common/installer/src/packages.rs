//! Describes a pinned file of the Python package index.

/// A file of the Python package index.
#[derive(Debug, Clone, Copy)]
pub struct Package {
    /// Name in the index.
    pub name: &'static str,
    /// Exact version.
    pub version: &'static str,
    /// SHA-256 of the file, hex.
    pub sha256: &'static str,
    /// Size of the file in bytes, for the progress bar.
    pub bytes: u64,
    /// The distribution type to download.
    pub kind: Kind,
}

/// The distribution type of a package file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The source archive.
    Source,
    /// The wheel for CPython 3.11 with this platform tag.
    Wheel {
        /// Platform tag, for example `manylinux_2_28_x86_64`.
        platform: &'static str,
    },
}

impl Package {
    /// `name==version`.
    pub fn requirement(&self) -> String {
        format!("{}=={}", self.name, self.version)
    }
}
