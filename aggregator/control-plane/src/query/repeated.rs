//! Repeats an earlier job's query at those of its agencies that are still eligible.

use tributary_job::JobSpec;

use super::{Agency, OmittedAgency, PreparedQuery};
use crate::catalogue::Entry;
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
                    is_disconnected: entry.report.away,
                }),
                (exclusion, _) => {
                    let withdrawn_reason = || "it no longer offers this dataset".to_owned();
                    let why = exclusion.unwrap_or_else(withdrawn_reason);
                    left_out.push(OmittedAgency { agency: name.clone(), reason: why });
                }
            }
        }
        let (query, study) = (spec.query.clone()?, spec.study.clone());
        let (dataset, remarks) = (spec.dataset.clone(), Vec::new());
        Some(Self {
            entries_with_limits: Vec::new(),
            dataset,
            query,
            study,
            project: spec.project.clone(),
            agencies,
            left_out,
            remarks,
        })
    }
}
