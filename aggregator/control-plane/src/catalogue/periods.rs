//! Compares a job's periods with those that the agencies' cards list as open, and chooses the default.
//!
//! The cards only advise. Each node checks a job's periods against its own budget ledger.

use std::collections::BTreeMap;

use tributary_dp::Unit;
use tributary_job::WrittenJob;
use tributary_job::period::{self, Period};
use tributary_messages::{Diagnostic, note};

use super::Entry;

impl Entry {
    /// Returns the open periods on the card.
    pub fn periods(&self) -> &[Period] {
        self.card.as_ref().map(|card| card.periods.as_slice()).unwrap_or_default()
    }

    /// Returns why the agency would refuse these periods, as a clause in which "it" is the agency. Without a card, that is
    /// unknown.
    pub fn refusal_of_periods(&self, named: &[Period]) -> Option<String> {
        let open = &self.card.as_ref()?.periods;
        let missing = named.iter().find(|period| !period.is_union_of(open))?;
        Some(if open.is_empty() {
            "it has not divided the dataset into periods: name none, or ask its data steward"
                .to_owned()
        } else {
            format!("it has no period {missing}: choose --periods among {}", period::list(open))
        })
    }
}

/// Returns the periods that a job's manifest names: the `named` ones, or else all open ones if they cover the same months at
/// all `agencies`. If the list is empty, each agency reads all of its own.
pub fn choose(
    named: &[Period],
    dataset: &str,
    agencies: &[String],
    catalogue: &[Entry],
) -> Vec<Period> {
    if !named.is_empty() {
        return period::merge(named);
    }
    let mut open = agencies.iter().map(|agency| {
        let is_own =
            |entry: &&Entry| entry.agency() == agency && entry.report.dataset.as_str() == dataset;
        period::merge(catalogue.iter().find(is_own).map(Entry::periods).unwrap_or_default())
    });
    let first = open.next().unwrap_or_default();
    if open.all(|other| other == first) { first } else { Vec::new() }
}

/// Returns a warning for a job that names no periods, if those of its agencies cover different months.
pub fn difference_warning<'a>(entries: impl Iterator<Item = &'a Entry>) -> Option<String> {
    let mut groups = BTreeMap::<Vec<Period>, Vec<&str>>::new();
    for entry in entries {
        groups.entry(period::merge(entry.periods())).or_default().push(entry.agency());
    }
    let described: Vec<String> = groups
        .iter()
        .map(|(open, agencies)| {
            let months = if open.is_empty() { "any date".to_owned() } else { period::list(open) };
            format!("{months} at {}", agencies.join(", "))
        })
        .collect();
    (described.len() > 1).then(|| {
        format!(
            "The agencies offer records of different periods ({}), and a stored result lacks any that were opened after it. \
             Name common ones with --periods",
            described.join("; ")
        )
    })
}

/// Names the default periods in a training job, so that a later stage on other periods does not add to its epsilon. Returns
/// a note if the job named none although an agency has periods.
pub fn apply_default(spec: &mut WrittenJob, catalogue: &[Entry]) -> Option<Diagnostic> {
    let outline = spec.outline();
    let is_divided = super::job_cards::cards_of_job(&outline, catalogue)
        .iter()
        .any(|(_, card)| !card.periods.is_empty());
    // The client compares a query's job with its own, and a continuation keeps the settings of its plan.
    if !is_divided || !spec.periods.is_empty() || spec.is_query() || spec.continuation.is_some() {
        return None;
    }
    if outline.unit() != Unit::Silo {
        spec.periods = choose(&[], &spec.dataset, &spec.agencies, catalogue);
    }
    Some(match spec.periods.as_slice() {
        [] => note!(
            "periods",
            "each agency uses all of its open periods, and any later stage adds to this job's epsilon; --periods names \
               common ones"
        ),
        all => note!(
            "periods",
            "the job uses all open periods ({}); --periods names others",
            period::list(all)
        ),
    })
}
