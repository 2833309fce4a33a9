//! Decides which models are scored together with the first in one job, and states the margins to expect. This module reads no
//! record.

use anyhow::Result;
use serde::Serialize;
use tributary_job::spec::{ComparedSpec, DataSpec};
use tributary_job::{Plan, WrittenJob};

use super::{Candidate, Evaluation, PlannedJob};

/// The model that a job scores beside its own.
#[derive(Debug, Clone)]
pub struct Compared {
    /// The model.
    pub candidate: Candidate,
    /// The job's `[compared_with]` section.
    pub section: ComparedSpec,
}

/// What the difference between a model and the first is expected to show.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Forecast {
    /// The model's name.
    pub model: String,
    /// Whether both are scored in one job.
    pub paired: bool,
    /// The expected number of scored records or persons.
    pub records: f64,
    /// The margin of the difference in loss; absent if noise would dominate the evaluation.
    pub loss_margin: Option<f64>,
    /// That margin if the models differ much on a tenth of the records.
    pub loss_margin_if_dissimilar: Option<f64>,
    /// The margin of the difference in AUC, if a tenth of the records are positive.
    pub auc_margin: Option<f64>,
}

impl Evaluation {
    /// Lets each job also score the first model, if one job can score both. The first model then needs no job of its own.
    /// Every agency must support manifest version 17.
    pub fn pair_with_first(&mut self) {
        let Some(at) = self.rows.first().filter(|row| !row.is_base).map(|row| row.job) else {
            return;
        };
        let Some(first) = self.jobs.get(at).cloned() else { return };
        // A job has room for one second model, which may be a pretrained base already.
        let scores_base: Vec<usize> =
            self.rows.iter().filter(|row| row.is_base).map(|row| row.job).collect();
        for (index, job) in self.jobs.iter_mut().enumerate() {
            if index != at && !scores_base.contains(&index) {
                job.compared = job.pairing_with(&first);
            }
        }
        let paired = self.jobs.iter().position(|job| job.compared.is_some());
        let Some(paired) = paired.filter(|_| !scores_base.contains(&at)) else { return };
        self.jobs.remove(at);
        for row in &mut self.rows {
            if row.job == at {
                (row.job, row.is_base) = (paired, true);
            }
            row.job -= usize::from(row.job > at);
        }
    }

    /// Computes the margins to expect of each model's difference from the first. `specs` are the pinned jobs, `declared` the
    /// agencies' declared records, and `units` the number of records or persons in the dataset.
    ///
    /// # Errors
    /// If a job cannot be planned.
    pub fn forecast(&mut self, specs: &[WrittenJob], declared: &[u64], units: f64) -> Result<()> {
        let Some((first, others)) = self.rows.split_first() else { return Ok(()) };
        for row in others {
            let Some((job, spec)) = self.jobs.get(row.job).zip(specs.get(row.job)) else {
                continue;
            };
            let (spec, records) = (spec.resolve(declared), (units * job.holdout).round());
            let paired = row.job == first.job || job.compared.is_some();
            let plan = Plan::expected(&spec, declared, spec.from_job.is_some())?;
            let margins = plan.expected_margins(&spec, records, paired);
            let unit = if spec.data.is_language_model() { std::f64::consts::LOG2_E } else { 1.0 };
            self.forecasts.push(Forecast {
                model: row.name.clone(),
                paired,
                records,
                loss_margin: margins.map(|margins| unit * margins.loss),
                loss_margin_if_dissimilar: margins.and_then(|margins| margins.loss_if_dissimilar),
                auc_margin: margins.and_then(|margins| margins.auc),
            });
        }
        Ok(())
    }

    /// Describes the margins that [`Self::forecast`] has computed.
    pub(super) fn describe_forecasts(&self) -> Vec<String> {
        let Some((first, PlannedJob { data, .. })) = self.rows.first().zip(self.jobs.first())
        else {
            return Vec::new();
        };
        let units = if data.person_column.is_some() { "persons" } else { "records" };
        let describe = |forecast: &Forecast| {
            let Forecast { model, records, .. } = forecast;
            let how = if forecast.paired { "in pairs, in one job" } else { "in separate jobs" };
            let subject =
                format!("{model} and {} are scored {how}. With {records:.0} {units}", first.name);
            let Some(loss) = forecast.loss_margin else {
                return format!(
                    "{subject}, the result would be too noisy to show: use more records or a larger epsilon"
                );
            };
            let mut text = format!(
                "{subject}, expect a margin of ± {loss:.3} on the difference in {}",
                loss_name(data)
            );
            if let Some(wide) = forecast.loss_margin_if_dissimilar {
                text += &format!(
                    ", or ± {wide:.3} if the losses differ by more than 1.75 on many of them"
                );
            }
            if let Some(auc) = forecast.auc_margin {
                text += &format!(
                    "; on the difference in AUC, at least ± {auc:.2} if a tenth are positive"
                );
            }
            text
        };
        self.forecasts.iter().map(describe).collect()
    }
}

impl PlannedJob {
    /// Returns how this job can also score the model of the job `first`. A node reads a job's table once, so both must read it
    /// alike.
    fn pairing_with(&self, first: &Self) -> Option<Compared> {
        let (own, other) = self.candidate.trained.as_ref().zip(first.candidate.trained.as_ref())?;
        // These settings concern only the training or the accounts of a job.
        let reading = |data: &DataSpec| DataSpec {
            row_account: true,
            balance_exposures: None,
            ..data.clone()
        };
        // The likelihood of an event time depends on the lengths of the model's intervals.
        let is_alike = reading(&self.data) == reading(&first.data)
            && own.model.family().intervals() == other.model.family().intervals()
            && own.job_hash != other.job_hash;
        let section = tributary_job::describe_compared(&other.job_hash, &other.model, &own.model)
            .filter(|_| is_alike)?;
        Some(Compared { candidate: first.candidate.clone(), section })
    }
}

/// Names the loss in the unit of a forecast.
fn loss_name(data: &DataSpec) -> &'static str {
    if data.is_language_model() {
        "bits per token"
    } else if data.label.is_number() {
        "loss, in units of twice the target's variance"
    } else if data.has_label() {
        "log loss"
    } else {
        "loss, in eighths of its range"
    }
}
