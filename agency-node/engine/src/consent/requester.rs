//! Who asks for a job or a study, by the aggregator's word. It is for data stewards to read: no verdict depends on it.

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

/// What one party says about a person. Fields that it does not know are empty.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersonDetails {
    /// The issuer of the sign-in provider that says it; `None` if an operator of the aggregator has entered it.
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
