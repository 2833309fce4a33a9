//! The requester of a job or study, as reported by the aggregator. The requester is shown to data stewards for
//! information, and does not affect any automatic decision of the node.

use serde::{Deserialize, Serialize};
use tributary_job::spec::printable;
use tributary_wire::{Text, session};

/// The person who submitted a job or study.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requester {
    /// The user's role and name at the aggregator, or `local` for a command run on the aggregator's own host.
    pub member: String,
    /// The person's details, once for each source (a sign-in provider or an aggregator operator).
    pub details: Vec<PersonDetails>,
}

/// A person's details according to one source. A field is empty if the source does not provide it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersonDetails {
    /// The issuer identifier of the sign-in provider that supplied the details; `None` if an aggregator operator
    /// entered them.
    pub provider: Option<String>,
    /// The full name.
    pub full_name: String,
    /// The organisation.
    pub organisation: String,
    /// The email address.
    pub email: String,
}

impl From<&session::Requester> for Requester {
    fn from(requester: &session::Requester) -> Self {
        let sanitize = |text: &Text| printable(text.as_str());
        let details = requester.details.iter().map(|details| PersonDetails {
            provider: Some(sanitize(&details.provider)).filter(|issuer| !issuer.is_empty()),
            full_name: sanitize(&details.full_name),
            organisation: sanitize(&details.organisation),
            email: sanitize(&details.email),
        });
        Self { member: sanitize(&requester.member), details: details.collect() }
    }
}
