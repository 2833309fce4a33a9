//! Evaluation rounds: the counts that agencies compute on held-out records, their schedule, and the resulting metrics.
//!
//! Only the noisy sum over all agencies is revealed. Each record adds its loss to the last coordinate, and:
//!
//! - for a classifier, 1 to the count of the bin that contains its predicted probability;
//! - for a language model, the fractions of the context window that were predicted wrongly and correctly;
//! - for a custom network with numeric targets (`model.target`, used instead of a label), 1 to the record count (the
//!   loss is the mean squared error);
//! - for a numeric or count label, four fractions that sum to 1 and encode the error (`regression_contribution`).
//!
//! The holdout split is derived from the values that the job reads from each record, so this job never trains on
//! held-out records. A job that reads other columns holds out different records. This module accesses neither records
//! nor trainers.

mod bins;
mod calibration;
mod calibration_sum;
mod counts;
mod interval;
mod keep;
mod quality;
mod regression;
mod stopping;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::spec::{DataSpec, JobSpec, SpecError, require};
use crate::version::Version;

pub use bins::Bins;
pub use calibration::{CURVE_BINS, Calibration, Comparison, LossComparison, Mean, PredictionKind};
pub(crate) use interval::z_score_with;
pub use interval::{EvaluationMetrics, Interval, SumProperties, optimism, z_score};
pub use keep::Keep;
pub use quality::Quality;
pub use regression::{RegressionMetrics, regression_contribution};
pub use stopping::{Metric, Reading, SelectionRules, StoppingSpec, StoppingState};

/// Cap on one record's loss, in nats. It applies to the mean over tokens for a text window, and to the mean squared
/// error for numeric targets.
pub const LOSS_CAP: f64 = 8.0;

/// Maximum L2 norm of one record's contribution: 1 in a bin, and at most 1 (its loss divided by [`LOSS_CAP`]) in the
/// last coordinate.
pub const RECORD_NORM: f64 = std::f64::consts::SQRT_2;

/// Length of a language model's evaluation vector: wrong tokens, correct tokens and loss. For networks with numeric
/// targets, the three coordinates are the record count, a constant 0 and the loss.
pub const TOKENS_LEN: usize = 3;

/// Length of the evaluation vector for numeric and count labels: see [`Bins::Regression`].
pub const REGRESSION_LEN: usize = 5;

/// Display name of the `log_loss` field for models with numeric targets.
pub const SQUARED_ERROR: &str = "mean squared error";

/// Display name of the loss for count models.
pub const DEVIANCE: &str = "mean Poisson deviance";

/// Display name of the main regression metric, the coefficient of determination.
pub const R_SQUARED: &str = "R\u{b2}";

/// Display name of the main metric for counts: the relative reduction in Poisson deviance, compared with predicting a
/// constant rate.
pub const EXPLAINED_DEVIANCE: &str = "explained deviance";

/// The type of prediction that a job's evaluations measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EvaluationKind {
    /// The probability of the positive class, from one logit.
    Binary,
    /// The most probable class.
    Classes,
    /// The tokens of a text.
    Tokens,
    /// Numeric predictions.
    Numbers,
}

impl EvaluationKind {
    /// Derives the type from the job's data section.
    pub(crate) fn from_data(data: &DataSpec) -> Self {
        match data.output_width() {
            _ if data.is_language_model() => Self::Tokens,
            _ if data.has_numeric_predictions() => Self::Numbers,
            1 => Self::Binary,
            _ => Self::Classes,
        }
    }

    /// Whether records are binned by predicted probability.
    fn has_bins(self) -> bool {
        matches!(self, Self::Binary | Self::Classes)
    }
}

/// `[evaluation]`: rounds that measure the model on held-out records, either once at the end or periodically during
/// training.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EvaluationSpec {
    /// Fraction of the privacy units that is held out, in (0, 0.5].
    #[serde(default = "default_holdout")]
    pub holdout: f64,
    /// Number of prediction bins in which records are counted: an even number from 2 to 200. A binary model uses twice
    /// this number of bins (or 1000 in a job without noise), evenly spaced in log-odds. Omit the setting if the job
    /// trains a language model, sets `model.target`, or has a numeric or count label; such jobs have no prediction
    /// bins.
    #[serde(default = "default_bins")]
    pub bins: u32,
    /// Noise multiplier of each evaluation round. The default is derived from `privacy.epsilon`. Training never reads
    /// held-out records, so they have that whole epsilon as their budget; the evaluations and the other rounds that
    /// read them together use 95 % of that budget. In a job without `privacy.epsilon`, the default is 10. The job's
    /// planned privacy cost includes the maximum number of attempts of these rounds.
    #[serde(default = "default_noise")]
    #[schemars(default = "crate::serde_defaults::not_given")]
    pub noise_multiplier: f64,
    /// Training rounds between two evaluations, 1 to 100,000; the last evaluation follows the last
    /// training round. By default there is one evaluation, at the end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub every: Option<u32>,
    /// The model to release; by default the model after the last training round. `best` requires `every`. It compares
    /// evaluations by `stopping.metric`, or by the metric `log_loss` if `stopping` is not set. For a regression,
    /// `log_loss` measures squared error or, for counts, deviance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep: Option<Keep>,
    /// Ends the job once the metric stops improving; needs `every`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopping: Option<StoppingSpec>,
}

fn default_holdout() -> f64 {
    0.2
}
fn default_bins() -> u32 {
    20
}
fn default_noise() -> f64 {
    10.0
}

impl EvaluationSpec {
    /// Whether evaluations decide which model is released: by early stopping, or by keeping the best.
    #[must_use]
    pub fn selects_model(&self) -> bool {
        self.stopping.is_some() || self.keep == Some(Keep::Best)
    }

    /// Returns the evaluation vector's length: two counts per bin plus the loss, [`TOKENS_LEN`] for language models, or
    /// [`REGRESSION_LEN`] for numeric and count labels.
    pub fn vector_len(&self, spec: &JobSpec, version: Version) -> usize {
        if spec.data.label.is_number() {
            return REGRESSION_LEN;
        }
        if !EvaluationKind::from_data(&spec.data).has_bins() {
            return TOKENS_LEN;
        }
        let private = spec.privacy.mode.is_private();
        Bins::from_spec(spec, version).count(self.bins, private) as usize * 2 + 1
    }

    /// Validates all settings. Field names in errors omit the prefix `evaluation.`.
    pub(crate) fn validate(&self, kind: EvaluationKind) -> Result<(), SpecError> {
        let problem = match kind {
            EvaluationKind::Numbers => {
                "numeric targets are evaluated as one sum, without bins: leave out `bins`"
            }
            _ => {
                "a language model's evaluation counts tokens and their losses and has no bins: leave out `bins`"
            }
        };
        require(kind.has_bins() || self.bins == default_bins(), "bins", problem)?;
        let holdout = self.holdout > 0.0 && self.holdout <= 0.5;
        require(holdout, "holdout", "must be above 0 and at most 0.5")?;
        let bins = (2..=200).contains(&self.bins) && self.bins.is_multiple_of(2);
        require(bins, "bins", "must be an even number between 2 and 200")?;
        let noise = self.noise_multiplier.is_finite() && self.noise_multiplier > 0.0;
        require(noise, "noise_multiplier", "must be finite and positive")?;
        let Some(every) = self.every else {
            let problem = "needs evaluation.every: set how often the model is evaluated";
            require(self.stopping.is_none(), "stopping", problem)?;
            let problem = "\"best\" needs evaluation.every: choosing the best model takes several evaluations";
            return require(self.keep != Some(Keep::Best), "keep", problem);
        };
        let problem = "must be between 1 and 100,000; leave it out to evaluate at the end";
        require((1..=100_000).contains(&every), "every", problem)?;
        self.stopping.map_or(Ok(()), |stopping| stopping.validate(kind))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_evaluation_settings_name_the_field() {
        let base: EvaluationSpec = toml::from_str("").unwrap();
        let invalid_field = |spec: EvaluationSpec, kind| spec.validate(kind).err().map(|e| e.field);
        assert_eq!(invalid_field(base, EvaluationKind::Binary), None);
        let parse = |text: &str| toml::from_str::<EvaluationSpec>(text).unwrap();
        let invalid_field_in = |text: &str| invalid_field(parse(text), EvaluationKind::Classes);
        for kind in [EvaluationKind::Tokens, EvaluationKind::Numbers] {
            assert_eq!(invalid_field(EvaluationSpec { bins: 4, ..base }, kind).unwrap(), "bins");
            assert_eq!(invalid_field(base, kind), None);
        }
        let by_accuracy = parse("every = 2\n[stopping]\nmetric = \"accuracy\"\npatience = 1");
        assert_eq!(
            invalid_field(by_accuracy, EvaluationKind::Numbers).as_deref(),
            Some("stopping.metric")
        );
        assert_eq!(invalid_field(by_accuracy, EvaluationKind::Tokens), None);
        for (text, field) in [
            ("every = 0", "every"),
            ("[stopping]\nmetric = \"log_loss\"\npatience = 2", "stopping"),
            ("keep = \"best\"", "keep"),
            ("every = 2\n[stopping]\nmetric = \"accuracy\"\npatience = 0", "stopping.patience"),
            ("every = 2\n[stopping]\nmetric = \"auc\"\npatience = 1", "stopping.metric"),
            (
                "every = 2\n[stopping]\nmetric = \"accuracy\"\npatience = 1\nmin_improvement = -0.1",
                "stopping.min_improvement",
            ),
        ] {
            assert_eq!(invalid_field_in(text).as_deref(), Some(field), "{text}");
        }
        assert_eq!(invalid_field_in("every = 2\nkeep = \"best\""), None);
        assert_eq!(invalid_field_in("keep = \"last\""), None);
        assert!(toml::from_str::<EvaluationSpec>("evry = 2").is_err());
        // Unset optional fields (`every`, `keep`, `stopping`) are not serialised, so that older jobs keep their
        // hashes.
        assert_eq!(serde_json::to_value(base).unwrap().as_object().unwrap().len(), 3);
    }
}
