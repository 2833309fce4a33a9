//! The question of an earlier job, for those of its agencies that can be asked again.

use tributary_job::JobSpec;

use super::{Agency, Inquiry, LeftOut};
use crate::catalogue::Entry;
use crate::studies::StudyStatus;

impl Inquiry {
    /// What a job has asked; `None` if it trains a model. `study` is the one that it names. It goes to the same agencies:
    /// whether the cards of others fit, only the text could tell.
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
                    let gone = || "it has no such dataset on offer any more".to_owned();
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
