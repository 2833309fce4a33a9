//! Keeps a small query to the agencies' standing set, unless the researcher has chosen its agencies. Over any other set,
//! the query would wait for a data steward at every agency, which nobody has asked for.

use tributary_daemon::process::{CodedError, ErrorCode};

use super::PreparedQuery;
use crate::catalogue::{Entry, periods};
use crate::planning::selection::OmittedAgency;
use crate::planning::selection::standing::StandingSet;

impl PreparedQuery {
    /// Returns the eligible agencies that are outside the standing set.
    pub(super) fn find_newcomers(&self) -> Vec<OmittedAgency> {
        let why = "it is not in the other agencies' standing set; a query that names it with --agencies waits for \
            their data stewards";
        let Some(set) = self.differing_standing_set() else { return Vec::new() };
        let outside = self.agencies.iter().filter(|agency| !set.agencies.contains(&agency.name));
        outside.map(|agency| OmittedAgency::new(&agency.name, why)).collect()
    }

    /// Fails if an agency of the standing set cannot take part.
    ///
    /// # Errors
    /// The message names the agency, and says how to ask without it.
    pub fn check_standing_set(&self) -> Result<(), CodedError> {
        let Some(set) = self.differing_standing_set() else { return Ok(()) };
        let mut lacking = self.omissions(&self.connected_agencies());
        lacking.retain(|omitted| set.agencies.contains(&omitted.agency));
        let Some(first) = lacking.first() else { return Ok(()) };
        let names = Vec::from_iter(lacking.iter().map(|omitted| omitted.agency.as_str()));
        let reasons = Vec::from_iter(lacking.iter().map(OmittedAgency::to_string));
        Err(first.code.error(format!(
            "the agencies approve a query automatically only if all of them are in the sum\n  {}\nNothing was \
             charged. Ask again later, or leave out {} by naming the others with --agencies, which needs a data steward's \
             approval at every other agency",
            reasons.join("\n  "),
            names.join(", ")
        )))
    }

    /// Fails if the query would be approved automatically, except that its agencies have different open periods.
    pub(super) fn check_common_periods(&self, catalogue: &[Entry]) -> Result<(), CodedError> {
        let connected = self.connected_agencies();
        let is_small =
            |set: &StandingSet| self.plan(&connected).is_ok_and(|plan| set.covers(&plan));
        if !self.periods.is_empty() || !self.standing_set.as_ref().is_some_and(is_small) {
            return Ok(());
        }
        let asked = catalogue.iter().filter(|entry| {
            entry.report.dataset.as_str() == self.dataset
                && connected.iter().any(|name| name == entry.agency())
        });
        periods::difference_warning(asked).map_or(Ok(()), |difference| {
            Err(ErrorCode::Refused.error(format!(
                "the agencies approve a query automatically only if all of them read the same periods. {difference}, or \
                 use a study. Nothing was charged"
            )))
        })
    }

    /// Whether an agency may want to approve the query automatically, for which every sum must have all agencies.
    pub(super) fn may_be_automatic(&self, agencies: &[String]) -> bool {
        let is_known_to_review = |name: &String| {
            let entry = self.entries_with_limits.iter().find(|entry| entry.agency() == name);
            entry.and_then(|entry| entry.limits()).is_some_and(|limits| limits.automatic.is_none())
        };
        self.study.is_none() && !agencies.iter().all(is_known_to_review)
    }

    /// Returns the standing set if the query is small enough for it, but would go to other agencies.
    fn differing_standing_set(&self) -> Option<&StandingSet> {
        let connected = self.connected_agencies();
        let set = self.standing_set.as_ref().filter(|set| set.agencies.iter().ne(&connected))?;
        self.plan(&connected).is_ok_and(|plan| set.covers(&plan)).then_some(set)
    }
}
