//! Decides whether enough agencies are available for a sum, and explains it if not.
//!
//! An agency that refuses only because the others are too few counts as available, and is not named.

use tributary_daemon::process::{CodedError, ErrorCode};

use super::OmittedAgency;
use crate::catalogue::Entry;

/// Minimum number of agencies in a sum. With two, one that colludes with the aggregator would learn the other's
/// contribution.
pub const MIN_AGENCIES: usize = 3;

/// An agency that would take part if enough others did.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Available<'a> {
    /// The agency's name.
    pub agency: &'a str,
    /// The smallest number of agencies in a sum that the agency is known to accept.
    pub min_agencies: usize,
}

impl<'a> From<&'a Entry> for Available<'a> {
    fn from(entry: &'a Entry) -> Self {
        let published = entry.limits().map_or(0, |limits| usize::from(limits.min_survivors));
        Self { agency: entry.agency(), min_agencies: published.max(MIN_AGENCIES) }
    }
}

/// Whether no subset of these agencies is large enough for all of its members.
pub fn has_shortage(available: &[Available<'_>]) -> bool {
    unmet_minimum(available).is_some()
}

/// States how many of the required agencies are available, and lists those that are not, with the reason.
pub fn describe_shortage(
    dataset: &str,
    available: &[Available<'_>],
    unavailable: &[OmittedAgency],
) -> String {
    let required = unmet_minimum(available).unwrap_or(MIN_AGENCIES);
    let demanding = available.iter().filter(|one| one.min_agencies > required);
    let demanding: Vec<OmittedAgency> =
        demanding.map(|one| OmittedAgency::needing(one.agency, one.min_agencies)).collect();
    let count = available.len() - demanding.len();
    let mut lines: Vec<String> =
        unavailable.iter().chain(&demanding).map(OmittedAgency::to_string).collect();
    if lines.is_empty() {
        lines.push("no other agency offers this dataset".to_owned());
    }
    format!(
        "{count} of the {required} required agencies {} available for {dataset}\n  {}",
        if count == 1 { "is" } else { "are" },
        lines.join("\n  ")
    )
}

/// Returns [`describe_shortage`] as an error. Its code is that of an obstacle without which enough agencies would be
/// available, such as their budgets.
pub fn shortage_error(
    dataset: &str,
    available: &[Available<'_>],
    unavailable: &[OmittedAgency],
) -> CodedError {
    let is_decisive = |code: &ErrorCode| {
        let affected = unavailable.iter().filter(|one| one.code == *code);
        let affected =
            affected.map(|one| Available { agency: &one.agency, min_agencies: MIN_AGENCIES });
        *code != ErrorCode::TooFewAgencies
            && !has_shortage(&Vec::from_iter(affected.chain(available.iter().copied())))
    };
    let code = unavailable.iter().map(|one| one.code).find(is_decisive);
    code.unwrap_or(ErrorCode::TooFewAgencies).error(describe_shortage(
        dataset,
        available,
        unavailable,
    ))
}

/// Removes the agencies whose minimum the others cannot meet until the rest are satisfied. If too few remain, returns
/// the smallest minimum that was not met.
fn unmet_minimum(available: &[Available<'_>]) -> Option<usize> {
    let mut minimums: Vec<usize> = available.iter().map(|one| one.min_agencies).collect();
    let mut unmet = None;
    while minimums.len() >= MIN_AGENCIES {
        let count = minimums.len();
        unmet = Some(minimums.iter().copied().filter(|minimum| *minimum > count).min()?);
        minimums.retain(|minimum| *minimum <= count);
    }
    Some(unmet.or(minimums.into_iter().min()).unwrap_or(MIN_AGENCIES))
}
