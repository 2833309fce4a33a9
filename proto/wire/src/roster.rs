//! The list of enrolled agencies that the aggregator shows to a node. It is independent of the generated protobuf
//! types.

use std::collections::{BTreeMap, BTreeSet};

use crate::names::AgencyName;

/// The aggregator's claim about who is in the federation. Nothing in it is authenticated by the agencies themselves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Roster {
    /// The Ed25519 signing key of each agency that is enrolled and not revoked. No key appears twice.
    pub members: BTreeMap<AgencyName, [u8; 32]>,
    /// Agencies that hold a valid invitation and have not enrolled yet.
    pub invited: BTreeSet<AgencyName>,
    /// The aggregator's Ed25519 signing key.
    pub aggregator_signing_key: [u8; 32],
    /// The aggregator's clock, in seconds since 1970.
    pub unix_seconds: u64,
}
