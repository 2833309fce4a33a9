//! The `[fairness]` and `[repair]` sections of a job: the gate's criteria, and the subsampling that reduces a gap
//! between groups.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::serde_defaults::is_default;
use crate::spec::{ErrorCollector, GroupSpec, JobSpec, LabelValues, PrivacyMode, SpecError};

/// Maximum number of last-layer inputs, including the bias, for direction and attribution rounds. At this width, the
/// direction round's vector has 80,600 coordinates.
const MAX_WIDTH: usize = 400;

/// Noise multiplier of the direction and attribution rounds relative to the fairness round. The direction and
/// attribution rounds sum over all records rather than per group, so they tolerate more noise. In zCDP terms, each
/// costs a quarter as much as the fairness round.
pub const ATTRIBUTION_NOISE_FACTOR: f64 = 2.0;

/// Maximum number of criteria in a gate.
const MAX_CRITERIA: usize = 16;

/// `[fairness]`: a round after the last evaluation that counts held-out records by group, label and prediction. The
/// result determines whether the model may be released.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct FairnessSpec {
    /// Noise multiplier of the fairness round. The default is derived from `privacy.epsilon`: this round and the
    /// evaluations share the part of that epsilon that is available for held-out records. In a job without
    /// `privacy.epsilon`, the default is 10. The job's planned privacy cost includes the round's maximum number of
    /// attempts.
    #[serde(default = "default_noise")]
    #[schemars(default = "crate::serde_defaults::not_given")]
    pub noise_multiplier: f64,
    /// Decision threshold, in (0, 1): the lowest predicted probability that counts as a positive prediction.
    #[serde(default = "default_threshold")]
    pub threshold: f64,
    /// Whether two more rounds estimate each agency's effect on the gap between groups if the model does not pass the
    /// fairness gate. The results identify each agency by name. Each agency's policy must explicitly allow the
    /// operations `direction` and `attribution`, and the model family must be `mlp` or `trees`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub attribution: bool,
    /// The 1 to 16 criteria that the model must meet to pass.
    pub gate: Vec<GateSpec>,
}

/// One gate criterion: a limit on the `difference` or `ratio` of a metric between the groups of a column.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GateSpec {
    /// The metric to compare.
    pub metric: Metric,
    /// The column of `data.groups` whose groups are compared.
    pub by: String,
    /// Maximum difference between the metrics of any two groups, in (0, 1).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub difference: Option<f64>,
    /// Minimum ratio of the lower to the higher metric of any two groups, in (0, 1); use 0.8 for the four-fifths rule.
    /// Set exactly one of `ratio` and `difference`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ratio: Option<f64>,
}

/// A metric that is compared between groups.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Metric {
    /// Fraction of all records that are predicted positive.
    SelectionRate,
    /// Fraction of positive records that are predicted positive.
    TruePositiveRate,
    /// Fraction of negative records that are predicted positive.
    FalsePositiveRate,
    /// Fraction of all records that are predicted correctly.
    Accuracy,
    /// Mean predicted probability minus the share of positive records. This metric can be limited with `difference`,
    /// but not with `ratio`.
    Calibration,
}

/// `[repair]`: subsamples training records so that all groups have the same fraction of positive labels (Kamiran and
/// Calders 2012, "Data preprocessing techniques for classification without discrimination", section 5.2, by sampling).
/// `tributary model fairness repair` generates this section from the counts of an earlier job's fairness round.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RepairSpec {
    /// The column of `data.groups` whose groups are subsampled.
    pub by: String,
    /// One pair `[negative, positive]` for each group of the column `by`: the fractions of the group's negative and
    /// positive records to keep, each in `(0, 1]`. Records in no group are all kept.
    pub keep: Vec<[f64; 2]>,
    /// The expected fraction of all records that is kept. The expected batch size, by which each training round's sum
    /// is divided, is multiplied by this fraction.
    pub share: f64,
}

fn default_noise() -> f64 {
    10.0
}

fn default_threshold() -> f64 {
    0.5
}

impl Metric {
    /// All metrics.
    pub const ALL: [Self; 5] = [
        Self::SelectionRate,
        Self::TruePositiveRate,
        Self::FalsePositiveRate,
        Self::Accuracy,
        Self::Calibration,
    ];

    /// Returns the name used in job files.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::SelectionRate => "selection_rate",
            Self::TruePositiveRate => "true_positive_rate",
            Self::FalsePositiveRate => "false_positive_rate",
            Self::Accuracy => "accuracy",
            Self::Calibration => "calibration",
        }
    }

    /// Returns the ground-truth label of the records on which the metric is computed; `None` if it is computed on all
    /// records.
    #[must_use]
    pub fn label(self) -> Option<bool> {
        match self {
            Self::TruePositiveRate => Some(true),
            Self::FalsePositiveRate => Some(false),
            Self::SelectionRate | Self::Accuracy | Self::Calibration => None,
        }
    }
}

impl fmt::Display for GateSpec {
    /// Describes the criterion. The column name is untrusted text from the job's author.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (metric, by) = (self.metric.name().replace('_', " "), &self.by);
        match (self.difference, self.ratio) {
            (_, Some(min_ratio)) => {
                write!(f, "{metric} by {by} has a ratio of at least {min_ratio}")
            }
            (limit, None) => {
                write!(f, "{metric} by {by} differs by at most {}", limit.unwrap_or_default())
            }
        }
    }
}

impl GateSpec {
    fn problem(&self, groups: &[GroupSpec]) -> Option<&'static str> {
        if !groups.iter().any(|groups| groups.column == self.by) {
            return Some("data.groups has no such column");
        }
        let ((Some(bound), None) | (None, Some(bound))) = (self.difference, self.ratio) else {
            return Some("needs either difference or ratio");
        };
        if self.metric == Metric::Calibration && self.ratio.is_some() {
            return Some("this metric can be negative, so a ratio is meaningless: use difference");
        }
        (!(bound > 0.0 && bound < 1.0)).then_some("difference and ratio must be in (0, 1)")
    }
}

/// Validates `[fairness]` and `[repair]` against the rest of the job. The job's data and model must already be valid.
pub(crate) fn check(job: &JobSpec) -> Result<(), SpecError> {
    let mut mistakes = ErrorCollector::default();
    let binary = matches!(job.data.label.values, LabelValues::Binary { .. });
    let binary = binary && job.data.label.duration.is_none();
    let label_problem = if job.data.label.is_number() {
        "compares positive predictions, which a numeric or count label does not have: needs a binary label"
    } else {
        "needs a binary label, and does not support time-to-event labels"
    };
    if let Some(fairness) = &job.fairness {
        mistakes.require(binary, "fairness", label_problem);
        fairness.check(job, &mut mistakes);
    }
    if let Some(repair) = &job.repair {
        mistakes.require(binary, "repair", label_problem);
        repair.check(job, &mut mistakes);
    }
    let are_groups_used = job.fairness.is_some() || job.repair.is_some();
    let problem = "the groups are unused: add [fairness] or [repair], or remove data.groups";
    mistakes.require(are_groups_used || job.data.groups.is_empty(), "data.groups", problem);
    mistakes.into_result()
}

impl FairnessSpec {
    fn check(&self, job: &JobSpec, mistakes: &mut ErrorCollector) {
        let noise = self.noise_multiplier.is_finite() && self.noise_multiplier > 0.0;
        mistakes.require(noise, "fairness.noise_multiplier", "must be finite and positive");
        let threshold = self.threshold > 0.0 && self.threshold < 1.0;
        mistakes.require(threshold, "fairness.threshold", "must be in (0, 1)");
        let has_valid_count = (1..=MAX_CRITERIA).contains(&self.gate.len());
        mistakes.require(has_valid_count, "fairness.gate", "needs 1 to 16 criteria");
        for criterion in &self.gate {
            if let Some(problem) = criterion.problem(&job.data.groups) {
                let (metric, by) = (criterion.metric.name(), &criterion.by);
                mistakes.report("fairness.gate", format!("{metric} by {by}: {problem}"));
            }
        }
        let problem = "needs held-out records to compute its metrics: add [evaluation]";
        mistakes.require(job.evaluation.is_some(), "fairness", problem);
        let stops = job.evaluation.is_some_and(|evaluation| evaluation.stopping.is_some());
        let problem =
            "a job with [fairness] does not support early stopping: remove evaluation.stopping";
        mistakes.require(!stops, "evaluation.stopping", problem);
        let problem = "mode \"silo\" protects agencies as a whole, so each agency's group counts would be clipped like a single record";
        mistakes.require(job.privacy.mode != PrivacyMode::Silo, "fairness", problem);
        let problem =
            "evaluates a single model, but with training.personal every agency has its own";
        mistakes.require(job.training.personal.is_empty(), "fairness", problem);
        if self.attribution {
            let layer = job.model.family().last_layer(job.data.input_width());
            let inputs = layer.map(|layer| layer.inputs);
            let problem = "needs the model family \"mlp\" or \"trees\": other families do not expose their last layer";
            mistakes.require(inputs.is_some(), "fairness.attribution", problem);
            let problem = "reveals per-agency statistics, and mode \"none\" adds no noise to protect the records in them";
            mistakes.require(job.privacy.mode.is_private(), "fairness.attribution", problem);
            if let Some(inputs) = inputs.filter(|inputs| *inputs >= MAX_WIDTH) {
                let limit = MAX_WIDTH - 1;
                let problem = format!(
                    "the last layer has {inputs} inputs, but at most {limit} are supported"
                );
                mistakes.report("fairness.attribution", problem);
            }
        }
    }
}

impl RepairSpec {
    fn check(&self, job: &JobSpec, mistakes: &mut ErrorCollector) {
        let rates = || self.keep.iter().flatten().copied();
        let is_share = |share: f64| share > 0.0 && share <= 1.0;
        match job.data.groups.iter().find(|groups| groups.column == self.by) {
            None => mistakes.report("repair.by", "data.groups has no such column"),
            Some(groups) if groups.count() != self.keep.len() => {
                let (rows, count) = (self.keep.len(), groups.count());
                let problem = format!(
                    "needs one pair for each of the {count} groups of {}, but has {rows}",
                    self.by
                );
                mistakes.report("repair.keep", problem);
            }
            Some(_) => {
                mistakes.require(
                    rates().all(is_share),
                    "repair.keep",
                    "each fraction must be in (0, 1]",
                );
            }
        }
        // `share` is a weighted average of the fractions in `keep`, so it cannot be below the smallest of them.
        let is_valid = is_share(self.share) && self.share >= rates().fold(1.0, f64::min);
        mistakes.require(
            is_valid,
            "repair.share",
            "must be between the smallest fraction in repair.keep and 1",
        );
        let problem = "subsamples batches, which training.local does not use";
        mistakes.require(job.training.local.is_none(), "repair", problem);
    }
}
