//! Named capabilities: what a peer's software can read or do, apart from the manifest version that it can compute.
//!
//! Nodes, clients and the aggregator announce theirs, and ignore names that they do not know. Releases up to 0.6.0
//! announce none, so theirs follow from their newest manifest version.

use std::collections::BTreeSet;

macro_rules! capabilities {
    ($($(#[$doc:meta])+ $variant:ident = $name:literal,)+) => {
        /// Something that a peer's software can read or do.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Capability {
            $($(#[$doc])+ $variant,)+
        }

        const NAMES: &[(Capability, &str)] = &[$((Capability::$variant, $name),)+];
    };
}

// A released name never changes.
capabilities! {
    /// Reads studies.
    Studies = "studies",
    /// Reads a study's `columns`.
    StudyColumns = "study-columns",
    /// Reads a study's `project`, and charters.
    Projects = "projects",
    /// Reads a study's `bases`.
    StudyBases = "study-bases",
    /// Joins extra attempts, and returns its certified state to a restored aggregator.
    Recovery = "recovery",
    /// Reads documents with `extensions` and `critical`.
    Extensions = "extensions",
    /// Reports in the catalogue only manifest versions that the aggregator can run too.
    SharedVersions = "shared-versions",
}

/// The capabilities that manifest versions 1 to 15 imply, each with its first version. This table is frozen.
const IMPLIED: [(u32, Capability); 5] = [
    (6, Capability::Studies),
    (10, Capability::StudyColumns),
    (12, Capability::Projects),
    (15, Capability::StudyBases),
    (15, Capability::Recovery),
];

/// A peer's capabilities, as far as this software knows their names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Capabilities(BTreeSet<Capability>);

impl Capabilities {
    /// Returns the capabilities of this software.
    #[must_use]
    pub fn own() -> Self {
        Self(NAMES.iter().map(|(capability, _)| *capability).collect())
    }

    /// Reads an announcement.
    #[must_use]
    pub fn from_names(names: &[String]) -> Self {
        let known = NAMES.iter().filter(|(_, known)| names.iter().any(|name| name == known));
        Self(known.map(|(capability, _)| *capability).collect())
    }

    /// Adds the capabilities that the peer's newest manifest version implies.
    #[must_use]
    pub fn with_implied(mut self, manifest_version: u32) -> Self {
        let implied = IMPLIED.iter().filter(|(since, _)| *since <= manifest_version);
        self.0.extend(implied.map(|(_, capability)| *capability));
        self
    }

    /// Whether the peer has this capability.
    #[must_use]
    pub fn has(&self, capability: Capability) -> bool {
        self.0.contains(&capability)
    }

    /// Returns the names to announce.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        let held = NAMES.iter().filter(|(capability, _)| self.has(*capability));
        held.map(|(_, name)| (*name).to_owned()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_names_are_ignored() {
        let names = [Capabilities::own().names(), vec!["of-a-later-release".to_owned()]].concat();
        assert_eq!(Capabilities::from_names(&names), Capabilities::own());
    }

    #[test]
    fn only_versions_up_to_15_imply_capabilities() {
        let names = |version| Capabilities::default().with_implied(version).names();
        let counts: Vec<_> = (0..=15).map(|version| names(version).len()).collect();
        assert_eq!(counts, [0, 0, 0, 0, 0, 0, 1, 1, 1, 1, 2, 2, 3, 3, 3, 5]);
        assert_eq!(
            names(u32::MAX),
            ["studies", "study-columns", "projects", "study-bases", "recovery"]
        );
    }
}
