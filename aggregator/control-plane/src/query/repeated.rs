//! Repeats an earlier job's query at those of its agencies that are still eligible.

use tributary_job::JobSpec;

use super::{Agency, PreparedQuery};
use crate::catalogue::Entry;
use crate::planning::selection::{OmittedAgency, outside_largest_group};
use crate::studies::StudyStatus;

impl PreparedQuery {
    /// Prepares a job's query again, or returns `None` for a training job. `study` is the job's study. No agencies are
    /// added, because checking a new agency's dataset card against the query would require the SQL text.
    pub fn from_earlier_job(
        spec: &JobSpec,
        catalogue: &[Entry],
        study: Option<&StudyStatus>,
    ) -> Option<Self> {
        let (mut agencies, mut left_out) = (Vec::new(), Vec::new());
        for name in &spec.agencies {
            let is_agency_dataset = |entry: &&Entry| {
                let report = &entry.report;
                report.agency.as_str() == name && report.dataset.as_str() == spec.dataset
            };
            let exclusion = study.and_then(|study| study.exclusion_reason(name));
            match (exclusion, catalogue.iter().find(is_agency_dataset)) {
                (None, Some(entry)) => agencies.push(Agency {
                    name: name.clone(),
                    records: entry.report.declared_records,
                    absence: entry.absence(),
                }),
                (exclusion, _) => {
                    let withdrawn_reason = || "it no longer offers this dataset".to_owned();
                    let why = exclusion.unwrap_or_else(withdrawn_reason);
                    left_out.push(OmittedAgency::new(name, why));
                }
            }
        }
        let (query, study) = (spec.query.clone()?, spec.study.clone());
        let (dataset, remarks) = (spec.dataset.clone(), Vec::new());
        let is_candidate = |entry: &&Entry| {
            entry.report.dataset.as_str() == dataset
                && agencies.iter().any(|agency| agency.name == entry.agency())
        };
        let candidates: Vec<&Entry> = catalogue.iter().filter(is_candidate).collect();
        let untrusted = outside_largest_group(&candidates, |entry| entry.absence().is_none());
        let with_limits = candidates.iter().filter(|entry| entry.report.limits.is_some());
        let without_card = |entry: &&Entry| Entry { report: entry.report.clone(), card: None };
        let mut prepared = Self {
            entries_with_limits: with_limits.map(without_card).collect(),
            dataset,
            periods: spec.periods.clone(),
            standing_set: None,
            query,
            study,
            project: spec.project.clone(),
            agencies,
            left_out,
            remarks,
        };
        prepared.leave_out(untrusted);
        Some(prepared)
    }
}
