//! The keys that an agency has pinned, which its node publishes so that jobs go to agencies that trust each other.
//!
//! Like the [limits](super::Limits), they are only advice: a node checks every roster against its own pins.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Limits;

/// The key of the pins in the JSON object that a node publishes. The other keys are dataset names, which cannot contain
/// a slash. Older software skips this entry as malformed limits.
const PEERS_KEY: &str = "/peers";

/// The agencies with which a node runs jobs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peers {
    /// The fingerprint of each pinned key, by agency.
    pub pinned: BTreeMap<String, String>,
    /// Whether the policy accepts an agency for which no key is pinned.
    pub accepts_unpinned: bool,
    /// As [`Limits::unreviewed_colluders`], which follows from the pins. It is published even if the limits are not.
    #[serde(default)]
    pub unreviewed_colluders: u16,
}

/// Everything that a node publishes for planning jobs.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct PublishedPolicy {
    /// The policy limits, by dataset.
    pub limits: BTreeMap<String, Limits>,
    /// The pins. `None` if the node accepts every roster, or its software does not publish them.
    pub peers: Option<Peers>,
}

impl Peers {
    /// Whether the node accepts a roster that has the key with this fingerprint under this agency's name.
    #[must_use]
    pub fn trusts(&self, agency: &str, fingerprint: &str) -> bool {
        self.pinned.get(agency).map_or(self.accepts_unpinned, |pinned| pinned == fingerprint)
    }
}

impl PublishedPolicy {
    /// Parses what a node has sent. Malformed entries are skipped.
    #[must_use]
    pub fn from_json(json: &[u8]) -> Self {
        let mut entries: BTreeMap<String, serde_json::Value> =
            serde_json::from_slice(json).unwrap_or_default();
        let peers = entries.remove(PEERS_KEY).and_then(|peers| serde_json::from_value(peers).ok());
        let parse = |(dataset, limits)| {
            Some((dataset, serde_json::from_value(limits).ok().filter(Limits::is_valid)?))
        };
        Self { limits: entries.into_iter().filter_map(parse).collect(), peers }
    }

    /// Encodes the limits and the pins as one JSON object.
    #[must_use]
    pub fn to_json(&self) -> String {
        let mut object = serde_json::to_value(&self.limits).unwrap_or_default();
        if let (Some(entries), Some(peers)) = (object.as_object_mut(), &self.peers) {
            entries.insert(PEERS_KEY.to_owned(), serde_json::to_value(peers).unwrap_or_default());
        }
        object.to_string()
    }
}
