//! The records of an agency on which no stage of a shared model has trained.
//!
//! This module reads no files. A node supplies the job, its secret, and what it knows about changes to its table.

use tributary_data::Dataset;
use tributary_job::JobSpec;
use tributary_job::spec::DataSpec;
use tributary_job::spec::stage::{Content, Stage};

/// The rule by which a node has held records out of all stages.
pub struct HeldOut<'a> {
    data: DataSpec,
    share: f64,
    secret: &'a [u8],
    /// The hashes of the jobs that split this dataset. The node must check that no record has changed sides since.
    pub jobs: Vec<String>,
    /// Warnings about records that a stage may have trained on nevertheless.
    pub warnings: Vec<String>,
}

impl<'a> HeldOut<'a> {
    /// Finds what all `stages` of the model of `job`, including that job, have held out at an agency.
    ///
    /// # Errors
    /// The reason why no such records are known.
    pub fn new(
        job: &JobSpec,
        stages: &[Stage],
        agency: &str,
        secret: &'a [u8],
    ) -> Result<Self, String> {
        if stages.first().is_none_or(|stage| stage.continues) {
            return Err("the job does not list all earlier stages of its model".to_owned());
        }
        let has_trained_here = |stage: &&Stage| {
            stage.content != Content::Nothing
                && (stage.agencies.is_empty() || stage.agencies.iter().any(|name| name == agency))
        };
        let (mut share, mut jobs, mut warnings) = (1.0_f64, Vec::new(), Vec::new());
        let last = stages.last().and_then(|stage| stage.holdout.as_ref());
        let has_identity = job.data.key_column.is_some() || job.data.person_column.is_some();
        for stage in stages.iter().rev().filter(has_trained_here) {
            let Stage { job: name, dataset, .. } = stage;
            let is_other_dataset = !dataset.is_empty() && *dataset != job.dataset;
            match &stage.holdout {
                Some(own) if last.is_some_and(|last| last.selection == own.selection) => {
                    share = share.min(own.fraction);
                    jobs.extend((!is_other_dataset).then(|| stage.job_hash.clone()));
                }
                _ if is_other_dataset => warnings.push(format!(
                    "The stage {name} trained on the dataset {dataset}. If that has records of {}, the shared model's \
                     scores are too good: name other records with --test.",
                    job.dataset
                )),
                Some(_) => return Err(format!("the stage {name} held out other records than the last stage")),
                None => return Err(format!("the job {name} held out no records")),
            }
        }
        // A job limits the rows of a person only for privacy. Every other setting may change what is held out.
        let row_account = job.data.row_account || has_identity;
        let data = DataSpec {
            max_records_per_person: None,
            row_account,
            ..job.data.clone().at_agency(agency)
        };
        Ok(Self { data, share, secret, jobs, warnings })
    }

    /// Whether no stage has trained on any of the records, as at an agency that has joined since.
    pub fn has_all(&self) -> bool {
        self.share >= 1.0
    }

    /// Returns the specification with which the table must be read.
    pub(crate) fn data(&self) -> &DataSpec {
        &self.data
    }

    /// Returns the dataset, and whether each of its rows was held out.
    pub(crate) fn select(&self, dataset: Dataset) -> (Dataset, Vec<bool>) {
        let dataset = dataset.with_split_secret(self.secret);
        let rows =
            (0..dataset.len() as u32).map(|row| dataset.is_held_out(row, self.share)).collect();
        (dataset, rows)
    }
}

#[cfg(test)]
mod tests {
    use tributary_job::spec::stage::Holdout;

    use super::*;

    #[test]
    fn only_what_every_stage_held_out_counts() {
        let mut job =
            JobSpec::from_toml(include_str!("../../../simulations/scenarios/toy-job.toml"))
                .unwrap();
        let dataset = job.dataset.clone();
        let stage = |fraction, selection: &str| Stage {
            job: "first".into(),
            job_hash: "ab".into(),
            continues: false,
            dataset: dataset.clone(),
            content: Content::Records,
            agencies: vec!["north".into()],
            mode: "none".into(),
            guarantee: None,
            plan_epsilon: None,
            periods: Vec::new(),
            holdout: Some(Holdout { fraction, selection: selection.into() }),
        };
        let after = |job: &JobSpec, first| {
            let found = HeldOut::new(job, &[first, stage(0.2, "a")], "north", b"");
            found.map(|found| (found.share, found.jobs.len(), found.warnings.len()))
        };
        assert_eq!(after(&job, stage(0.3, "a")), Ok((0.2, 2, 0)));
        job.data.key_column = Some("id".into());
        assert_eq!(after(&job, stage(0.1, "a")), Ok((0.1, 2, 0)));
        assert!(after(&job, stage(0.2, "b")).unwrap_err().contains("other records"));
        assert!(
            after(&job, Stage { continues: true, ..stage(0.2, "a") })
                .unwrap_err()
                .contains("earlier stages")
        );
        let whole = || Stage { holdout: None, ..stage(0.2, "a") };
        assert!(after(&job, whole()).unwrap_err().contains("no records"));
        assert_eq!(
            after(&job, Stage { agencies: vec!["east".into()], ..whole() }),
            Ok((0.2, 1, 0))
        );
        assert_eq!(after(&job, Stage { dataset: "other".into(), ..whole() }), Ok((0.2, 1, 1)));
    }
}
