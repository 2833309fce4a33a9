//! The requester of a job or study, as reported by the aggregator. This only informs data stewards; no decision depends
//! on it.

use serde::{Deserialize, Serialize};
use tributary_job::spec::printable;
use tributary_wire::{Text, session};

/// The person behind a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Requester {
    /// Role and name at the aggregator, or `local` for its own machine.
    pub member: String,
    /// One entry for each party that has described this person.
    pub details: Vec<PersonDetails>,
}

/// One party's description of a person. Unknown fields are empty.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersonDetails {
    /// The issuer of the sign-in provider that supplied the details; `None` if an aggregator operator entered them.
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
        let shown = |text: &Text| printable(text.as_str());
        let details = requester.details.iter().map(|details| PersonDetails {
            provider: Some(shown(&details.provider)).filter(|issuer| !issuer.is_empty()),
            full_name: shown(&details.full_name),
            organisation: shown(&details.organisation),
            email: shown(&details.email),
        });
        Self { member: shown(&requester.member), details: details.collect() }
    }
}
