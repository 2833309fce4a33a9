//! Narrows the agencies of a prepared query as they turn out to be unable to answer, and reports who is left out.

use tributary_daemon::process::CodedError;

use super::{PreparedQuery, WaitOutcome};
use crate::planning::forecast::refusing_agencies;
use crate::planning::selection::{
    Available, MIN_AGENCIES, OmissionCause, OmittedAgency, shortage_error,
};

impl PreparedQuery {
    /// Returns the names of the eligible agencies.
    pub fn eligible_agencies(&self) -> Vec<String> {
        self.agencies.iter().map(|agency| agency.name.clone()).collect()
    }

    /// Returns the names of the eligible agencies that are connected and up to date.
    pub fn connected_agencies(&self) -> Vec<String> {
        let connected = self.agencies.iter().filter(|agency| agency.absence.is_none());
        connected.map(|agency| agency.name.clone()).collect()
    }

    /// Omits these agencies. Returns whether any of them was among the eligible agencies before this call.
    pub fn leave_out(&mut self, omitted: impl IntoIterator<Item = OmittedAgency>) -> bool {
        let before = self.agencies.len();
        for omitted in omitted {
            if self.agencies.iter().any(|known| known.name == omitted.agency) {
                self.agencies.retain(|known| known.name != omitted.agency);
                self.left_out.push(omitted);
            }
        }
        self.agencies.len() < before
    }

    /// Omits the agencies that prevented an answer, and returns whether any of them was eligible.
    pub fn leave_out_blocking(&mut self, outcome: &WaitOutcome) -> bool {
        let asked = self.connected_agencies().len();
        self.leave_out(outcome.omissions(asked))
    }

    /// Leaves out the connected agencies that would refuse the query according to their published policy limits, and
    /// returns whether there were any. The smaller roster may then violate other agencies' limits, so callers repeat
    /// the call until it returns false.
    pub fn leave_out_refusing(&mut self) -> bool {
        if self.entries_with_limits.is_empty() {
            return false;
        }
        let connected = self.connected_agencies();
        let (Ok(spec), Ok(plan)) = (self.job(&connected), self.plan(&connected)) else {
            return false;
        };
        if self.leave_out(refusing_agencies(&spec, &plan, &self.entries_with_limits)) {
            return true;
        }
        let demanding = connected.iter().map(|name| self.available(name));
        let demanding: Vec<OmittedAgency> = demanding
            .filter(|one| one.min_agencies > connected.len())
            .map(|one| OmittedAgency::needing(one.agency, one.min_agencies))
            .collect();
        self.leave_out(demanding)
    }

    /// Returns each agency that has the table but is not in `asked`, with the reason.
    pub fn omissions(&self, asked: &[String]) -> Vec<OmittedAgency> {
        let unasked = self.agencies.iter().filter(|agency| !asked.contains(&agency.name));
        let absent =
            unasked.filter_map(|agency| Some(OmittedAgency::new(&agency.name, agency.absence?)));
        self.left_out.iter().cloned().chain(absent).collect()
    }

    /// Returns one line for each of [`Self::omissions`].
    pub fn omission_reasons(&self, asked: &[String]) -> impl Iterator<Item = String> {
        self.omissions(asked).into_iter().map(|omitted| omitted.to_string())
    }

    /// Returns the omitted agencies that could not answer together with other agencies either.
    pub fn unable_agencies(&self) -> Vec<OmittedAgency> {
        self.left_out.iter().filter(|one| one.cause == OmissionCause::Own).cloned().collect()
    }

    /// Whether an agency is left out because of pinned keys, so that it could be part of another group.
    pub fn has_untrusted_agencies(&self) -> bool {
        self.left_out.iter().any(|one| one.cause == OmissionCause::Untrusted)
    }

    /// Returns the largest number of survivors that a policy of these agencies requires and that they can provide.
    pub(super) fn required_survivors(&self, agencies: &[String]) -> usize {
        let minimums = agencies.iter().map(|name| self.available(name).min_agencies);
        minimums.filter(|minimum| *minimum <= agencies.len()).max().unwrap_or(MIN_AGENCIES)
    }

    /// Explains that the agencies in `asked` are too few.
    pub(super) fn shortage_error(&self, asked: &[String]) -> CodedError {
        let omissions = self.omissions(asked);
        let mut available: Vec<Available<'_>> =
            asked.iter().map(|name| self.available(name)).collect();
        let mut unavailable = Vec::new();
        for omitted in &omissions {
            match omitted.cause {
                OmissionCause::NeedsAgencies(min_agencies) => {
                    available.push(Available { agency: &omitted.agency, min_agencies });
                }
                OmissionCause::Own | OmissionCause::Untrusted => unavailable.push(omitted.clone()),
            }
        }
        shortage_error(&self.dataset, &available, &unavailable)
    }

    fn available<'a>(&'a self, agency: &'a str) -> Available<'a> {
        let entry = self.entries_with_limits.iter().find(|entry| entry.agency() == agency);
        entry.map_or(Available { agency, min_agencies: MIN_AGENCIES }, Available::from)
    }
}
