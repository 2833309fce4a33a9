//! `summary.json`: the metrics of a run, for programs and for the report. In field names, `silo` means a single agency.
//!
//! Unknown fields are rejected on reading, so that a report is never rendered from a file of another format.

pub(crate) mod base;
pub mod classification;
pub mod lines;
mod site_table;
pub mod sites;
pub mod start;
pub(crate) mod targets;
pub mod trend;

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};
use tributary_federation::conditions::canaries::Exposure;
use tributary_federation::error::{SimulationError, read_text, to_json_bytes, write_file};
use tributary_federation::tables::user_tables::TableFormat;
use tributary_job::EvaluationPoint;
use tributary_job::account::RowAccount;
use tributary_job::evaluation::{
    Calibration, EXPLAINED_DEVIANCE, OWN_LOSS, Quality, R_SQUARED, SQUARED_ERROR,
};
use tributary_job::spec::StrategySpec;
use tributary_model_assessment::effects::Effects;
use tributary_model_files::card::{Fairness, calibration};
use tributary_training::scoring::gain::Gain;
use tributary_training::scoring::network_targets::TargetScores;

use crate::summary::classification::Classification;
use crate::summary::sites::Sites;
use crate::summary::trend::{Convergence, RunProperties};

/// Name of the file in a results folder.
pub const FILE: &str = "summary.json";

/// The metrics and settings of a finished run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Summary {
    /// Name of the job.
    pub job: String,
    /// The job's description.
    pub description: String,
    /// Hash of the manifest, hex.
    pub job_hash: String,
    /// Agencies in the order of the roster.
    pub agencies: Vec<String>,
    /// Declared records of each agency.
    pub declared_records: BTreeMap<String, u64>,
    /// Number of certified rounds, including the statistics round.
    pub rounds: u32,
    /// Number of training rounds among `rounds`.
    pub training_rounds: u32,
    /// Whether the job's `training.rounds`, and its product with the learning rate, are both at least as large as with
    /// the default settings.
    #[serde(default, skip_serializing_if = "is_false")]
    pub default_training: bool,
    /// Total number of attempts over all rounds.
    pub attempts: u32,
    /// Names of the survivors, a list per certified round.
    pub survivors: Vec<Vec<String>>,
    /// The agencies that dropped out, by round. Rounds without dropouts are omitted.
    pub dropped: BTreeMap<u32, Vec<String>>,
    /// Minimum number of survivors that the protocol requires before it unmasks a sum.
    pub min_survivors: u16,
    /// Number of colluding agencies that the protocol tolerates.
    pub colluders: u16,
    /// Whether the target is a time to an event. Every AUC is then Harrell's concordance, and accuracy covers only the
    /// records whose outcome at the end of the last interval is known (not censored).
    #[serde(default, skip_serializing_if = "is_false")]
    pub times_to_event: bool,
    /// Warnings and advice about the job.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remarks: Vec<String>,
    /// Warnings about the results at single agencies and, for a real run, about its rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The warnings about the tables that a simulation has printed before training.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub table_warnings: Vec<String>,
    /// What became of the rows: exact and including held-out rows for a simulation, and as the agencies counted them for
    /// a real run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(serialize_with = "RowAccount::serialize_with_summary")]
    pub row_account: Option<RowAccount>,
    /// The results on each agency's own test rows; absent if the agencies have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sites: Option<Sites>,
    /// The scores of the model that training started from, unless it started from untrained values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start: Option<start::StartScores>,
    /// A classifier's scores by class, confidence and agency.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub classification: Option<Classification>,
    /// Area under the ROC curve of the federated model on the test table, for a binary label or as the mean over the
    /// yes-or-no tasks of several targets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test_auc: Option<f64>,
    /// The federated model's accuracy, at threshold 0.5 or by the most probable class. Absent for regression.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test_accuracy: Option<f64>,
    /// The federated model's mean loss: cross-entropy in nats, squared error for regression, or Poisson deviance for
    /// counts.
    pub test_log_loss: f64,
    /// The model's calibration on the test table: its mean predictions, its calibration curve, and its loss compared
    /// with that of a constant prediction. Absent for models without a label, and where each agency keeps a model of
    /// its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calibration: Option<Calibration>,
    /// Number of records in the test table.
    pub test_records: u64,
    /// Test metrics during training.
    pub learning_curve: Vec<CurvePoint>,
    /// Quality of the released model on the agencies' own held-out records, as measured by an evaluation round.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_out: Option<Quality>,
    /// Every evaluation round, with intervals.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub evaluations: Vec<EvaluationPoint>,
    /// How the released model was chosen; absent unless the job evaluates during training.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub released: Option<ReleasedModelChoice>,
    /// The fairness results; absent if the job requests none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fairness: Option<Fairness>,
    /// Feature importance and partial dependence; absent unless the model is tabular.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effects: Option<Effects>,
    /// AUC of the best model that is trained without privacy on all records in one place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pooled_test_auc: Option<f64>,
    /// AUC of each single-agency baseline; empty unless the task is binary.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub silo_test_auc: BTreeMap<String, f64>,
    /// Accuracy of the pooled baseline; absent if no baselines were trained.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pooled_test_accuracy: Option<f64>,
    /// Accuracy of the model trained at each agency alone.
    #[serde(default)]
    pub silo_test_accuracy: BTreeMap<String, f64>,
    /// [`Self::test_log_loss`] of the model trained on all records in one place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pooled_test_log_loss: Option<f64>,
    /// Loss of each single-agency baseline.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub silo_test_log_loss: BTreeMap<String, f64>,
    /// Test value of [`Self::metric_name`] for federated boosted trees with the same agencies and privacy guarantee;
    /// absent unless requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trees: Option<f64>,
    /// The baselines trained on the pooled records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pooled_models: Option<Models>,
    /// The baselines trained on each agency's own records.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub silo_models: BTreeMap<String, Models>,
    /// Each agency's gain in [`Self::metric_name`] over training alone, on its own test rows or, if no agency has any, on
    /// the common test table.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub gains: BTreeMap<String, Gain>,
    /// Among the test records outside the backdoor's target class, the fraction that is predicted as that class once
    /// the trigger is inserted; absent without a backdoor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backdoor_success: Option<f64>,
    /// Exposure of the canaries planted in the training texts, if any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub canaries: Vec<Exposure>,
    /// A language model's test loss in bits per token. Depending on the tokenizer, a token may be a single byte or
    /// character.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bits_per_token: Option<MetricByModel>,
    /// Error metrics, if the label is a number or a count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub amounts: Option<RegressionMetrics>,
    /// Mean squared error of a network that predicts numeric features. It is computed on the features as scaled or
    /// standardised for the network's input, not in the columns' original units.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub squared_error: Option<MetricByModel>,
    /// The mean of a custom network's own loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_loss: Option<MetricByModel>,
    /// The means of such a network's own metrics on the test table, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub metrics: BTreeMap<String, f64>,
    /// The labels and scores of each of such a network's several targets, or of each task of `data.label.targets`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub targets: Vec<TargetScores>,
    /// Privacy mode, as in the job.
    pub mode: String,
    /// Whether the privacy unit is the person. Summaries from before 0.4.0 lack this field.
    #[serde(default, skip_serializing_if = "is_false")]
    pub protects_persons: bool,
    /// The epsilon in the privacy statement. It covers every attempt for which the agencies reserved budget, and holds
    /// against the aggregator with the tolerated colluders. Absent in mode `none`.
    pub epsilon: Option<f64>,
    /// Delta of the whole job.
    pub delta: f64,
    /// The model's total in the privacy statement, if earlier jobs trained it too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub model_privacy: Option<tributary_dp::ModelClaim>,
    /// The epsilon that the job would have spent if it had used every attempt that its plan allows.
    pub planned_epsilon: Option<f64>,
    /// Epsilon against each adversary, strongest guarantee first.
    pub epsilon_against: Vec<AgainstAdversary>,
    /// The job's cumulative charged epsilon after each certified round.
    pub epsilon_by_round: Vec<f64>,
    /// Noise multiplier of a training round.
    pub noise_multiplier: Option<f64>,
    /// Sampling rate of a training round.
    pub sampling_rate: f64,
    /// L2 bound of a record's gradient. With adaptive clipping, it is the final one.
    pub clip_norm: f64,
    /// Number of model parameters.
    pub parameters: u64,
    /// Names of the personalised tensors. If there are any, the federation's metrics are means over the agencies' own
    /// models.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub personal: Vec<String>,
    /// The mean over training rounds of `uploaded bytes / (survivors * shared parameters)`. The bytes include protocol
    /// messages.
    pub bytes_up_per_parameter: f64,
    /// Duration of a secure round.
    pub round_millis: RoundMillis,
    /// The scenario's table format settings, which `tributary predict` uses as its defaults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tables: Option<TableFormat>,
    /// Descriptions of the scenario's partition, participation, attacks and defence.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scenario: Vec<String>,
    /// The Python strategy that has replaced parts of each round, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub strategy: Option<StrategySpec>,
    /// What the researcher's module has computed in Python, and how real nodes would differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub module_in_python: Option<String>,
    /// Whether real nodes could not run the job, because its strategy, module or metrics exist only in Python.
    #[serde(default, skip_serializing_if = "is_false")]
    pub needs_python: bool,
    /// Each agency's metrics on its own test rows, and a strategy's scores there. They have no noise, so epsilon does not cover them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub agency_scores: BTreeMap<String, BTreeMap<String, f64>>,
    /// Whether a callback has ended the run before its last round.
    #[serde(default, skip_serializing_if = "is_false")]
    pub stopped_by_callback: bool,
    /// Name of the trainer.
    pub trainer: String,
    /// Wall-clock seconds by phase, and for the whole run under the key `total`.
    pub seconds: BTreeMap<String, f64>,
    /// Head of the job log: its length and last hash.
    pub record_head: RecordHead,
    /// Whether the run was a simulation, whose seeded noise provides no privacy.
    pub simulated: bool,
    /// A note on the information that epsilon does not cover, if the job's numeric bounds and category values were read
    /// from a table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_covered: Option<String>,
    /// Version of the software that wrote the summary.
    pub software_version: String,
}

/// The baseline models that were trained without privacy on one set of records: the pooled records, or those of one
/// agency.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Models {
    /// The name of the model that the validation records have chosen.
    pub best: String,
    /// The primary test metric ([`Summary::metric_name`]) of each model, by name.
    pub tried: BTreeMap<String, f64>,
}

/// How the released model was chosen.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReleasedModelChoice {
    /// Number of training rounds applied to the released model.
    pub trained: u32,
    /// Index, from 0 and counting only evaluations, of the evaluation that measured the released model; absent if none
    /// did.
    pub evaluation: Option<u32>,
    /// The metric by which evaluations are compared.
    pub metric: String,
    /// Whether the model with the best evaluation was released, instead of the last model.
    pub best: bool,
    /// Whether the evaluations ended the job before its last round.
    pub stopped_early: bool,
}

fn is_false(value: &bool) -> bool {
    !*value
}

/// Regression metrics on the test table, computed on the label's original scale.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RegressionMetrics {
    /// Whether the label is a count.
    pub counts: bool,
    /// R squared for a number, or the explained deviance for a count.
    pub explained: MetricByModel,
    /// Mean squared error for a number, or mean Poisson deviance for a count.
    pub loss: MetricByModel,
    /// Mean absolute error.
    pub absolute_error: MetricByModel,
}

/// One test metric, such as the mean loss, for the federated model and its baselines.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MetricByModel {
    /// Value for the federated model.
    pub federated: f64,
    /// Value for the pooled baseline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pooled: Option<f64>,
    /// Value for each single-agency baseline.
    pub silos: BTreeMap<String, f64>,
}

/// A point of the learning curve.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CurvePoint {
    /// Number of rounds completed at this point.
    pub round: u32,
    /// AUC on the test table; absent unless the label is binary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test_auc: Option<f64>,
    /// Accuracy on the test table; absent for regression.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test_accuracy: Option<f64>,
    /// R squared or explained deviance on the test table, for a numeric or count label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test_explained: Option<f64>,
    /// Mean loss: cross-entropy in nats, squared error for regression, or Poisson deviance for counts.
    pub test_log_loss: f64,
}

/// The privacy guarantee against one adversary.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AgainstAdversary {
    /// The adversary.
    pub adversary: tributary_dp::Adversary,
    /// Number of noise shares unknown to the adversary.
    pub honest_shares: u16,
    /// Epsilon; absent if none can be stated.
    pub epsilon: Option<f64>,
}

/// Quantiles of the round duration, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoundMillis {
    /// Half of the rounds were faster.
    pub median: f64,
    /// 95 % of the rounds were faster.
    pub p95: f64,
}

/// The head of the job log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecordHead {
    /// Number of entries.
    pub length: u64,
    /// Hash of the last entry, in hex.
    pub hash: String,
}

impl Summary {
    /// Reads a summary file.
    ///
    /// # Errors
    /// If the file is missing or is not a valid summary.
    pub fn read(path: &Path) -> Result<Self, SimulationError> {
        serde_json::from_str(&read_text(path)?).map_err(|e| {
            SimulationError::results(path, format!("not a summary that this version writes: {e}"))
        })
    }

    /// Writes the summary as JSON, with the fields in declaration order.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write(&self, path: &Path) -> Result<(), SimulationError> {
        write_file(path, &to_json_bytes(self)?)
    }

    /// Returns the name of the primary metric: `AUC` for binary labels, `concordance` for times to an event,
    /// [`R_SQUARED`] for a numeric label, [`EXPLAINED_DEVIANCE`] for a count, [`SQUARED_ERROR`] for predicted numeric
    /// features, and otherwise `accuracy`.
    pub fn metric_name(&self) -> &'static str {
        if let Some(amounts) = &self.amounts {
            return if amounts.counts { EXPLAINED_DEVIANCE } else { R_SQUARED };
        }
        match (self.test_auc, self.test_accuracy) {
            _ if self.times_to_event => "concordance",
            _ if self.own_loss.is_some() => OWN_LOSS,
            (Some(_), _) => "AUC",
            (None, Some(_)) => "accuracy",
            (None, None) => SQUARED_ERROR,
        }
    }

    /// Returns the name of the loss in [`Self::test_log_loss`].
    pub fn loss_name(&self) -> &'static str {
        match &self.amounts {
            Some(amounts) if amounts.counts => "mean Poisson deviance",
            Some(_) => "mean squared error",
            None if self.less_is_better() => self.metric_name(),
            None => "log loss",
        }
    }

    /// Whether the AUC, the accuracy and the loss are means over the tasks of several targets.
    pub fn averages_tasks(&self) -> bool {
        !self.targets.is_empty() && self.own_loss.is_none()
    }

    /// Returns whether lower values of the primary metric are better.
    pub fn less_is_better(&self) -> bool {
        matches!(self.metric_name(), SQUARED_ERROR | OWN_LOSS)
    }

    /// Returns by how much `value` is better than `baseline` in the primary metric; negative if it is worse.
    pub fn gain(&self, value: f64, baseline: f64) -> f64 {
        if self.less_is_better() { baseline - value } else { value - baseline }
    }

    /// Returns the federated model's primary metric.
    pub fn quality(&self) -> f64 {
        let regression = self.regression_metric().map(|metric| metric.federated);
        regression.or(self.test_auc).or(self.test_accuracy).unwrap_or(self.test_log_loss)
    }

    /// Returns the value of [`Self::metric_name`] at a point of the learning curve.
    pub fn quality_at(&self, point: &CurvePoint) -> f64 {
        let measured = point.test_explained.or(point.test_auc).or(point.test_accuracy);
        measured.filter(|_| !self.less_is_better()).unwrap_or(point.test_log_loss)
    }

    /// Returns the primary metric of all models if it is neither AUC nor accuracy.
    fn regression_metric(&self) -> Option<&MetricByModel> {
        let explained = self.amounts.as_ref().map(|amounts| &amounts.explained);
        explained.or(self.squared_error.as_ref()).or(self.own_loss.as_ref())
    }

    /// Returns the pooled baseline's primary metric, if there is one.
    pub fn pooled_quality(&self) -> Option<f64> {
        if let Some(figures) = self.regression_metric() {
            return figures.pooled;
        }
        let auc = self.pooled_test_auc.filter(|_| self.test_auc.is_some());
        auc.or(self.pooled_test_accuracy)
    }

    /// Returns the primary metric of each single-agency baseline.
    pub fn silo_quality(&self) -> &BTreeMap<String, f64> {
        match self.regression_metric() {
            Some(figures) => &figures.silos,
            None if self.test_auc.is_some() => &self.silo_test_auc,
            None => &self.silo_test_accuracy,
        }
    }

    /// Returns the agency and the primary metric of the best single-agency baseline.
    pub fn best_silo(&self) -> Option<(&str, f64)> {
        let silos = self.silo_quality().iter().map(|(name, v)| (name.as_str(), *v));
        silos.max_by(|a, b| self.gain(a.1, b.1).total_cmp(&0.0))
    }

    /// Whether the model was still learning when training ended.
    pub fn convergence(&self) -> Convergence {
        let run = RunProperties {
            stopped_early: self.stopped_by_callback
                || self.released.as_ref().is_some_and(|released| released.stopped_early),
            has_default_training: self.default_training,
            is_private: self.epsilon.is_some(),
        };
        Convergence::from_run(&self.learning_curve, run)
    }

    /// Returns the number of warnings that the model is miscalibrated or worse than a constant prediction. These
    /// warnings come first in [`Self::remarks`].
    pub fn warning_count(&self) -> usize {
        self.calibration.as_ref().map_or(0, |found| calibration::warnings(found).len())
    }

    /// Returns the number of rounds whose sum includes the agency's vector.
    pub fn rounds_survived(&self, agency: &str) -> usize {
        let includes_agency = |round: &&Vec<String>| round.iter().any(|name| name == agency);
        self.survivors.iter().filter(includes_agency).count()
    }
}

impl RoundMillis {
    /// Computes nearest-rank quantiles of the durations, or zeros if there are none.
    pub fn from_durations(mut millis: Vec<f64>) -> Self {
        millis.sort_by(f64::total_cmp);
        let rank = |share: f64| {
            let at = (share * millis.len() as f64).ceil() as usize;
            millis.get(at.saturating_sub(1)).copied().unwrap_or(0.0)
        };
        Self { median: rank(0.5), p95: rank(0.95) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_nearest_ranks() {
        let quantiles_up_to =
            |n: u32| RoundMillis::from_durations((1..=n).rev().map(f64::from).collect());
        assert_eq!(quantiles_up_to(0), RoundMillis { median: 0.0, p95: 0.0 });
        assert_eq!(quantiles_up_to(1), RoundMillis { median: 1.0, p95: 1.0 });
        assert_eq!(quantiles_up_to(100), RoundMillis { median: 50.0, p95: 95.0 });
    }

    #[test]
    fn summary_with_missing_fields_is_rejected_naming_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        std::fs::write(&path, r#"{"job": "x"}"#).unwrap();
        let error = Summary::read(&path).unwrap_err().to_string();
        assert!(error.contains("summary.json") && error.contains("description"), "{error}");
    }
}
