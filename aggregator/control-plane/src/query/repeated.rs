//! Repeats an earlier job's query at those of its agencies that are still eligible.

use tributary_job::JobSpec;

use super::{Agency, Inquiry, LeftOut};
use crate::catalogue::Entry;
use crate::studies::StudyStatus;

impl Inquiry {
    /// Prepares a job's query again, or returns `None` for a training job. `study` is the job's study. No agencies are
    /// added, because checking their cards would require the SQL text.
    pub fn again(spec: &JobSpec, catalogue: &[Entry], study: Option<&StudyStatus>) -> Option<Self> {
        let (mut agencies, mut left_out) = (Vec::new(), Vec::new());
        for name in &spec.agencies {
            let has = |entry: &&Entry| {
                let report = &entry.report;
                report.agency.as_str() == name && report.dataset.as_str() == spec.dataset
            };
            let lacks = study.and_then(|study| study.lacks(name));
            match (lacks, catalogue.iter().find(has)) {
                (None, Some(entry)) => agencies.push(Agency {
                    name: name.clone(),
                    records: entry.report.declared_records,
                    away: entry.report.away,
                }),
                (lacks, _) => {
                    let gone = || "it no longer offers this dataset".to_owned();
                    let why = lacks.unwrap_or_else(gone);
                    left_out.push(LeftOut { agency: name.clone(), why });
                }
            }
        }
        let (query, study) = (spec.query.clone()?, spec.study.clone());
        let (dataset, remarks) = (spec.dataset.clone(), Vec::new());
        Some(Self {
            published: Vec::new(),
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
