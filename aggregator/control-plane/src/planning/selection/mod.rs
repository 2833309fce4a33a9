//! Selects the agencies of a query, an analysis or a drafted job: the researcher's choice, the largest group of
//! agencies that trust each other, and the message if too few remain.
//!
//! This module works from catalogue entries alone. It does not depend on what the job computes.

mod group;
mod shortage;
pub mod standing;
#[cfg(test)]
mod tests;

use std::fmt;

use serde::Serialize;
use tributary_daemon::process::ErrorCode;
use tributary_job::period::Period;
use tributary_settings::nearest::nearest;

use crate::catalogue::Entry;
pub use group::outside_largest_group;
pub use shortage::{Available, MIN_AGENCIES, describe_shortage, has_shortage, shortage_error};

/// The agencies that a researcher has chosen. By default, all that have the dataset are candidates.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AgencyChoice {
    /// The only candidates, unless the list is empty.
    pub only: Vec<String>,
    /// Agencies to leave out.
    pub without: Vec<String>,
    /// The periods to read, or all open ones if the list is empty. An agency that lacks one is left out.
    pub periods: Vec<Period>,
}

/// An agency that has the dataset but is left out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct OmittedAgency {
    /// The agency's name.
    pub agency: String,
    /// The reason, as a clause in which "it" is the agency.
    pub reason: String,
    /// Whether the omission depends on the other agencies.
    #[serde(skip)]
    pub cause: OmissionCause,
    /// The code of the error if too many agencies are left out for this reason.
    #[serde(skip)]
    pub code: ErrorCode,
}

/// What would have to change for an agency to take part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OmissionCause {
    /// The agency cannot take part, whichever others do.
    Own,
    /// The agency and one of the selected agencies have not pinned each other's keys.
    Untrusted,
    /// The agency takes part only in sums over at least this many agencies.
    NeedsAgencies(usize),
}

impl AgencyChoice {
    /// Chooses the agencies whose names a form field lists, separated by commas or spaces.
    pub fn from_list(text: &str) -> Self {
        let names = text.split(|letter: char| letter == ',' || letter.is_whitespace());
        let only = names.filter(|name| !name.is_empty()).map(str::to_owned).collect();
        Self { only, ..Self::default() }
    }

    /// Returns the agencies that the choice leaves out. `entries` are those of one dataset.
    ///
    /// # Errors
    /// If the choice names an agency that does not offer the dataset, or periods that no chosen agency has.
    pub fn omissions(&self, entries: &[&Entry]) -> Result<Vec<OmittedAgency>, String> {
        let Some(dataset) = entries.first().map(|entry| &entry.report.dataset) else {
            return Ok(Vec::new());
        };
        let names = || entries.iter().map(|entry| entry.agency());
        let is_unknown = |name: &&String| names().all(|known| known != name.as_str());
        if let Some(unknown) = self.only.iter().chain(&self.without).find(is_unknown) {
            let remedy = match nearest(unknown, names()) {
                Some(similar) => format!("did you mean {similar}?"),
                None => format!("`tributary catalogue search {dataset}` lists those that do"),
            };
            return Err(format!("no agency {unknown:?} offers the dataset {dataset}; {remedy}"));
        }
        let omit = |entry: &&Entry| {
            let is_listed = |list: &[String]| list.iter().any(|name| name == entry.agency());
            if is_listed(&self.without) || !(self.only.is_empty() || is_listed(&self.only)) {
                return Some(OmittedAgency::new(entry.agency(), "you did not choose it"));
            }
            Some(OmittedAgency::new(entry.agency(), entry.refusal_of_periods(&self.periods)?))
        };
        let omitted: Vec<OmittedAgency> = entries.iter().filter_map(omit).collect();
        if !self.periods.is_empty() && omitted.len() == entries.len() {
            return Err(describe_shortage(dataset.as_str(), &[], &omitted));
        }
        Ok(omitted)
    }
}

/// Returns the entries of a dataset whose cards should describe an analysis: those of the chosen agencies, without the
/// ones outside the largest group that trusts each other, if that group is large enough for a sum.
///
/// # Errors
/// As [`AgencyChoice::omissions`].
pub fn candidate_entries(
    catalogue: &[Entry],
    dataset: &str,
    choice: &AgencyChoice,
) -> Result<Vec<Entry>, String> {
    let has_dataset = |entry: &&Entry| entry.report.dataset.as_str().eq_ignore_ascii_case(dataset);
    let mut entries: Vec<&Entry> = catalogue.iter().filter(has_dataset).collect();
    let is_in = |omitted: &[OmittedAgency], entry: &Entry| {
        omitted.iter().any(|one| one.agency == entry.agency())
    };
    let not_chosen = choice.omissions(&entries)?;
    entries.retain(|entry| !is_in(&not_chosen, entry));
    let untrusted = outside_largest_group(&entries, |entry| entry.absence().is_none());
    if entries.len() - untrusted.len() >= MIN_AGENCIES {
        entries.retain(|entry| !is_in(&untrusted, entry));
    }
    // Without a candidate, the caller's error can still suggest a dataset from the whole catalogue.
    Ok(if entries.is_empty() { catalogue.to_vec() } else { entries.into_iter().cloned().collect() })
}

impl OmittedAgency {
    /// Leaves out an agency for a reason of its own.
    pub fn new(agency: &str, reason: impl Into<String>) -> Self {
        Self {
            agency: agency.to_owned(),
            reason: reason.into(),
            cause: OmissionCause::Own,
            code: ErrorCode::TooFewAgencies,
        }
    }

    /// Gives the omission a more specific code.
    #[must_use]
    pub fn with_code(self, code: ErrorCode) -> Self {
        Self { code, ..self }
    }

    /// Leaves out an agency whose policy requires sums over more agencies than are available.
    pub fn needing(agency: &str, required: usize) -> Self {
        let reason = format!("its policy requires at least {required} agencies in a sum");
        Self { cause: OmissionCause::NeedsAgencies(required), ..Self::new(agency, reason) }
    }
}

impl fmt::Display for OmittedAgency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.agency, self.reason)
    }
}
