//! The model card's section on a model that several jobs trained: every stage, and their privacy cost for each dataset.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tributary_job::plan::PlanError;
use tributary_job::spec::stage::{
    Composed, DatasetTotal, Guarantee, Stage, compose, compose_all, totals_by_dataset,
};
use tributary_job::{Job, period};
use tributary_render::{Section, Table};

use super::first_difference;

/// The stages of a model.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Stages {
    /// The jobs, oldest first and without their agencies. The last is the card's own.
    pub jobs: Vec<Stage>,
    /// The privacy cost of all stages for each dataset.
    pub datasets: Vec<DatasetTotal>,
    /// Whether an earlier stage may have trained on records that the last one held out for its evaluation.
    pub holdout_seen: bool,
}

impl Stages {
    /// Returns `None` if the job's manifest lists no earlier stages.
    ///
    /// # Errors
    /// If the privacy accountant fails.
    pub fn from_job(job: &Job) -> Result<Option<Self>, PlanError> {
        let earlier = job.earlier_stages();
        if earlier.is_empty() {
            return Ok(None);
        }
        let stages = job.stages()?;
        let for_card = |stage| Stage { agencies: Vec::new(), holdout: None, ..stage };
        Ok(Some(Self {
            datasets: totals_by_dataset(&stages),
            jobs: stages.into_iter().map(for_card).collect(),
            holdout_seen: earlier
                .iter()
                .any(|stage| stage.may_have_trained_on_holdout_of(job.spec())),
        }))
    }

    /// Whether the list is complete or says that it is not, ends with the card's own `epsilon`, and has totals that add
    /// up and cover every stage. `job_hashes` are the jobs of the lineage, newest first.
    pub(crate) fn agree_with(&self, job_hashes: &[&String], epsilon: Option<f64>) -> bool {
        let (Some(first), Some(last)) = (self.jobs.first(), self.jobs.last()) else { return false };
        let is_sum = |total: &DatasetTotal| {
            is_same(json!(total.composed), json!(compose(&self.jobs, &total.stages)))
        };
        let is_counted = |number| self.datasets.iter().any(|total| total.stages.contains(&number));
        // The stages of a base's weights precede those of the lineage.
        let listed = self.jobs.iter().rev().take(job_hashes.len()).map(|stage| &stage.job_hash);
        listed.eq(job_hashes.iter().copied().take(self.jobs.len()))
            && (self.jobs.len() > job_hashes.len()
                || first.continues == (job_hashes.len() > self.jobs.len()))
            && is_same(json!(last.guarantee.as_ref().map(|own| own.epsilon)), json!(epsilon))
            && self.datasets.iter().all(is_sum)
            && (1..).take(self.jobs.len()).all(is_counted)
    }

    /// Whether the totals are those of `stages`, which name their agencies.
    pub(crate) fn has_totals_of(&self, stages: &[Stage]) -> bool {
        is_same(json!(self.datasets), json!(totals_by_dataset(stages)))
    }

    /// Returns the model's total, which equals [`Job::model_total`].
    #[must_use]
    pub fn total(&self) -> Composed {
        compose_all(&self.jobs)
    }

    /// Returns one line for each total.
    #[must_use]
    pub fn summary_lines(&self) -> Vec<String> {
        let line = |total| {
            let [dataset, agencies, stages, composed] = total_cells(total);
            format!("dataset {dataset} (agencies: {agencies}; stages: {stages}): {composed}")
        };
        let overall = self.overall_cells().map(|[subject, _, stages, composed]| {
            format!("{subject} (stages: {stages}): {composed}")
        });
        self.datasets.iter().map(line).chain(overall).collect()
    }

    /// Returns the total of all stages, unless a dataset has it. Datasets and agencies are known only by name, so
    /// the same records may be behind different totals.
    fn overall_cells(&self) -> Option<[String; 4]> {
        let stages: Vec<u32> = (1..).take(self.jobs.len()).collect();
        self.datasets.iter().all(|total| total.stages != stages).then(|| {
            let (dataset, composed) = (IN_EVERY_STAGE.to_owned(), compose(&self.jobs, &stages));
            total_cells(&DatasetTotal { dataset, agencies: None, stages, composed })
        })
    }

    /// Verification compares stored cards with this text, so its wording must not change.
    pub(super) fn section(&self) -> Section {
        let stage_cells = |(number, stage): (u32, &Stage)| {
            [
                number.to_string(),
                stage.job.clone(),
                stage.job_hash.chars().take(12).collect(),
                match stage.periods.as_slice() {
                    [] => dataset_name(&stage.dataset),
                    periods => {
                        format!("{} ({})", dataset_name(&stage.dataset), period::list(periods))
                    }
                },
                stage.content.name().to_owned(),
                stage.mode.clone(),
                stage.guarantee.as_ref().map_or_else(|| "none".to_owned(), Guarantee::to_string),
            ]
        };
        let headings = ["stage", "job", "hash", "dataset", "trained on", "mode", "guarantee"];
        let stages = Table::new_text("Stages", headings);
        let headings = ["dataset", "agencies", "stages", "guarantee of these stages together"];
        let totals = Table::new_text("Privacy of each dataset", headings);
        let is_unprotected = self.jobs.iter().any(|stage| stage.guarantee.is_none());
        let warnings = [
            is_unprotected.then_some(
                "A stage trained without differential privacy, so the model can reveal that stage's records.",
            ),
            self.holdout_seen.then_some(
                "An earlier stage may have trained on records that this job held out, so the measured quality may be \
                 too high.",
            ),
        ];
        let shared_plans =
            (1_u32..).zip(&self.jobs).filter(|(_, stage)| stage.plan_epsilon.is_some());
        let shared_plans = shared_plans.map(|(number, _)| {
            format!(
                "Stage {} went on with the plan of stage {number}, so the totals count that plan's guarantee once instead of \
                 adding up its stages.",
                number + 1
            )
        });
        let has_periods = self.jobs.iter().any(|stage| !stage.periods.is_empty());
        Section::new("Stages")
            .paragraphs(shared_plans)
            .paragraph(
                "Each stage continued training the model of the stage before it. The earlier stages are the aggregator's \
                 statement, unless you verify the evidence and roster of each.",
            )
            .table(stages.rows((1..).zip(&self.jobs).map(stage_cells)))
            .paragraph(
                "For an agency's dataset, the epsilons and deltas of the stages that read it add up. The sum holds \
                 against an adversary that all these stages' modes protect against. If the same record or person is in \
                 several datasets or at several agencies, add up all stages that read it. Datasets are known only by \
                 name, so a stage on a renamed copy may also have trained on held-out records. Other jobs on these \
                 datasets are not counted.",
            )
            .paragraphs(has_periods.then(|| BY_PERIOD.to_owned()))
            .table(totals.rows(self.datasets.iter().map(total_cells).chain(self.overall_cells())))
            .warn(warnings.into_iter().flatten())
    }
}

fn is_same(one: Value, other: Value) -> bool {
    first_difference(&one, &other, "").is_none()
}

fn total_cells(total: &DatasetTotal) -> [String; 4] {
    let stages: Vec<String> = total.stages.iter().map(u32::to_string).collect();
    let composed = total.composed.to_string();
    let agencies = total.agencies.map_or_else(|| NOT_STATED.to_owned(), |count| count.to_string());
    [dataset_name(&total.dataset), agencies, stages.join(", "), composed]
}

const BY_PERIOD: &str = "Stages on separate periods of a dataset do not add up, because each agency has declared that a \
    record or person stays in one period. Each total is the largest of any period. A stage that names no periods counts \
    for all of them.";
const NOT_STATED: &str = "not stated";
const IN_EVERY_STAGE: &str = "any record that every stage read";

fn dataset_name(name: &str) -> String {
    if name.is_empty() { NOT_STATED } else { name }.to_owned()
}

#[cfg(test)]
mod tests {
    use tributary_job::spec::stage::Content;

    use super::*;

    #[test]
    fn omitted_stages_and_lowered_totals_are_noticed() {
        let hashes = ["new".to_owned(), "old".to_owned()];
        let stage = |hash: &String, continues| Stage {
            job: "job".into(),
            job_hash: hash.clone(),
            continues,
            plan_epsilon: None,
            periods: Vec::new(),
            dataset: "notes".into(),
            content: Content::Documents,
            agencies: Vec::new(),
            mode: "record".into(),
            guarantee: Some(Guarantee {
                epsilon: 2.0,
                delta: 1e-6,
                unit: "a record".into(),
                person_column: None,
            }),
            holdout: None,
        };
        let jobs = vec![stage(&hashes[1], false), stage(&hashes[0], true)];
        let stages = Stages { datasets: totals_by_dataset(&jobs), jobs, holdout_seen: false };
        assert!(
            stages.summary_lines()[0].ends_with("epsilon 4.0000 at delta 2.00e-6 for a record")
        );
        assert_eq!(stages.summary_lines().len(), 1);
        let mut renamed = stages.clone();
        renamed.jobs[1].dataset = "notes-2027".into();
        renamed.datasets = totals_by_dataset(&renamed.jobs);
        let overall = "any record that every stage read (stages: 1, 2): epsilon 4.0000 at delta 2.00e-6 for a record";
        assert_eq!(renamed.summary_lines()[2], overall);
        let lineage: Vec<&String> = hashes.iter().collect();
        assert!(stages.agree_with(&lineage, Some(2.0)) && !stages.agree_with(&lineage, Some(3.0)));
        let changes: [fn(&mut Stages); 4] = [
            |stages| stages.datasets.clear(),
            |stages| stages.datasets[0].composed = compose(&stages.jobs, &[2]),
            |stages| stages.jobs[0].job_hash = "other".into(),
            |stages| {
                stages.jobs = vec![Stage { continues: false, ..stages.jobs[1].clone() }];
                stages.datasets = totals_by_dataset(&stages.jobs);
            },
        ];
        for change in changes {
            let mut changed = stages.clone();
            change(&mut changed);
            assert!(!changed.agree_with(&lineage, Some(2.0)), "{changed:?}");
        }
    }
}
