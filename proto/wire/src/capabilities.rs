//! Named capabilities: what a peer's software can read or do, apart from the manifest version that it can compute.
//!
//! Nodes, clients and the aggregator announce theirs, and ignore names that they do not know.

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
/// Reads documents with `extensions` and `critical`.
Extensions = "extensions",
}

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
}
