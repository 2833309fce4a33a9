//! The agencies whose rows a result covers, and those that have the dataset but were left out.

use serde_json::{Map, Value, json};
use tributary_job::JobSpec;
use tributary_job::period::{self, Period};

use crate::catalogue::Entry;
use crate::planning::selection::OmittedAgency;

/// The agencies behind a result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Coverage {
    /// The agencies whose rows are in the sums.
    pub covered: Vec<String>,
    /// The other agencies, sorted by name.
    pub left_out: Vec<OmittedAgency>,
    /// The periods that the job names.
    pub periods: Vec<Period>,
}

impl Coverage {
    /// `omitted` has the known reasons, of which an agency's first applies. Any other agency that offers the dataset in
    /// the catalogue was not asked.
    pub fn new(
        covered: Vec<String>,
        omitted: impl IntoIterator<Item = OmittedAgency>,
        spec: &JobSpec,
        catalogue: &[Entry],
    ) -> Self {
        let offering =
            catalogue.iter().filter(|entry| entry.report.dataset.as_str() == spec.dataset);
        let unasked = offering.map(|entry| OmittedAgency::new(entry.agency(), "it was not asked"));
        let others = omitted.into_iter().chain(unasked);
        let mut left_out: Vec<OmittedAgency> =
            others.filter(|one| !covered.contains(&one.agency)).collect();
        left_out.sort_by(|a, b| a.agency.cmp(&b.agency));
        left_out.dedup_by(|later, first| later.agency == first.agency);
        Self { covered, left_out, periods: spec.periods.clone() }
    }

    /// Returns the number of agencies that have the dataset.
    pub fn total(&self) -> usize {
        self.covered.len() + self.left_out.len()
    }

    /// Names the covered agencies, and each of the others with the reason, and then any periods, in whole sentences.
    pub fn describe(&self) -> String {
        let mut text = format!("The result covers {}.", self.covered.join(", "));
        for OmittedAgency { agency, reason, .. } in &self.left_out {
            text += &format!(" It leaves out {agency}: {reason}.");
        }
        if let Some(sentence) = period::describe(&self.periods) {
            text += &format!(" {sentence}");
        }
        text
    }

    /// Adds the keys `covered` and `left_out_agencies`, and any `periods`, to a result's JSON object.
    pub fn add_to_json(&self, object: &mut Map<String, Value>) {
        object.insert("covered".to_owned(), json!(self.covered));
        object.insert("left_out_agencies".to_owned(), json!(self.left_out));
        if !self.periods.is_empty() {
            object.insert("periods".to_owned(), json!(self.periods));
        }
    }
}
