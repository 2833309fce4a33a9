//! The manifest version, which fixes every computation that the parties of a job must agree on.
//!
//! Every new job gets [`Version::NEWEST`], and only such a job runs. A stored job keeps its version, under which its evidence
//! is verified. The module `stored` describes how the earlier versions differ.

/// The manifest version of every new job.
pub const MANIFEST_VERSION: u32 = 19;

/// A manifest version that this software can read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(u32);

impl Version {
    /// The version of every new job.
    pub const NEWEST: Self = Self(MANIFEST_VERSION);

    /// `None` for a version that this software does not know.
    #[must_use]
    pub fn new(version: u32) -> Option<Self> {
        (1..=MANIFEST_VERSION).contains(&version).then_some(Self(version))
    }

    /// Returns the number used in manifests.
    #[must_use]
    pub fn number(self) -> u32 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_version_numbers_are_rejected() {
        assert_eq!(Version::new(MANIFEST_VERSION), Some(Version::NEWEST));
        assert!(Version::new(1).is_some());
        assert_eq!((Version::new(0), Version::new(MANIFEST_VERSION + 1)), (None, None));
    }
}
