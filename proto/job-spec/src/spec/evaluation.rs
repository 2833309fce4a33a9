//! The `[evaluation]` section: held-out records, early stopping, and which model is released. The counts and metrics are
//! in `tributary_job::evaluation`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::JobSpec;
use crate::data::DataSpec;
use crate::validation::{SpecError, require};

/// Cap on one record's loss, in nats. It applies to the mean over tokens for a text window, and to the mean squared
/// error for numeric targets.
pub const LOSS_CAP: f64 = 8.0;

/// `[evaluation]`: rounds that measure the model on held-out records, either once at the end or periodically during
/// training.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct EvaluationSpec {
    /// Fraction of the privacy units that is held out, in (0, 0.5]. A job with `training.rounds = 0` may evaluate
    /// on up to all of them.
    #[serde(default = "default_holdout")]
    pub holdout: f64,
    /// Number of prediction bins in which records are counted: an even number from 2 to 200. A binary model uses twice
    /// this number of bins (or 1000 in a job without noise), evenly spaced in log-odds. With several targets, each
    /// yes-or-no task has this number of such bins (or 200). Omit the setting if the job
    /// trains a language model, sets `model.target`, or has a numeric or count label; such jobs have no prediction
    /// bins.
    #[serde(default = "default_bins")]
    pub bins: u32,
    /// Noise multiplier of each evaluation round. The default is derived from `privacy.epsilon`. The rounds that read
    /// held-out records together use 95 % of that budget, because training never reads those records. If records have no
    /// key, these costs add to that of training, and the share is 25 %, or as little as 10 % for tuning on
    /// short texts. In a job without `privacy.epsilon`, the default
    /// is 10. The job's planned privacy cost includes the maximum number of attempts of these rounds.
    #[serde(default = "default_noise")]
    #[schemars(default = "crate::serde_defaults::not_given")]
    pub noise_multiplier: f64,
    /// Whether privacy budget is reserved for one attempt of the evaluation, which halves its noise. If that attempt
    /// fails after agencies have paid for it, the model is released without metrics. True by default in a private job
    /// that omits `every`, unless it states `noise_multiplier` and no `privacy.epsilon`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub single_attempt: Option<bool>,
    /// For a language model, whether each text or person counts once, instead of each token. The evaluation then also
    /// measures exact matches, and compares a tuned model with its pretrained base on the same records. True by
    /// default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub per_record: Option<bool>,
    /// Whether each evaluation also measures by how much the loss differs from that of the model that the job starts
    /// from. That takes a third of the evaluation's budget, or none with `per_record`. It is true
    /// by default for a job that continues another or starts from trained tensors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub score_start: Option<bool>,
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

/// The model that a job releases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Keep {
    /// The model after the last training round.
    #[default]
    Last,
    /// The model with the best evaluation; the earliest in case of a tie.
    Best,
}

/// `[evaluation.stopping]`: ends the job once the metric stops improving.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StoppingSpec {
    /// The metric by which evaluations are compared.
    pub metric: Metric,
    /// Number of consecutive evaluations without progress (see `min_improvement`) after which the job ends, from 1
    /// to 1000.
    pub patience: u32,
    /// An evaluation counts as progress if its metric is better, by more than this amount, than that of the last
    /// evaluation that counted as progress. The range is 0 to 8, in the metric's unit. The default is 1.96 standard
    /// deviations of the noise in the difference between the two evaluations, so noise alone looks like progress about
    /// once in forty comparisons.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_improvement: Option<f64>,
}

/// The metric by which evaluations are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Metric {
    /// Mean cross-entropy in nats; lower is better. For a custom network with `model.target`, it is the mean squared
    /// error instead. For a numeric label it is `mean squared error / (2 * variance)`, and for a count label
    /// `mean deviance / (2 * max(1, variance / mean))`, where `variance` and `mean` are those of the label.
    LogLoss,
    /// Fraction of correct predictions; higher is better.
    Accuracy,
    /// Area under the ROC curve (binary models only); higher is better.
    Auc,
}

/// The type of prediction that a job's evaluations measure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EvaluationKind {
    /// The probability of the positive class, from one logit.
    Binary,
    /// The most probable class.
    Classes,
    /// The outputs of several targets.
    Tasks,
    /// The tokens of a text.
    Tokens,
    /// Numeric predictions.
    Numbers,
}

impl EvaluationKind {
    /// Derives the type from the job's data section.
    pub fn from_data(data: &DataSpec) -> Self {
        match data.output_width() {
            _ if data.is_language_model() => Self::Tokens,
            _ if data.has_numeric_predictions() => Self::Numbers,
            _ if data.label.has_targets() => Self::Tasks,
            1 => Self::Binary,
            _ => Self::Classes,
        }
    }

    /// Whether records are binned by predicted probability.
    pub fn has_bins(self) -> bool {
        matches!(self, Self::Binary | Self::Classes | Self::Tasks)
    }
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

    /// Whether at most one attempt of the evaluation is charged.
    #[must_use]
    pub fn pays_once(&self) -> bool {
        self.single_attempt == Some(true)
    }

    /// Whether each text or person counts once in a language model's evaluation.
    #[must_use]
    pub fn is_per_record(&self) -> bool {
        self.per_record == Some(true)
    }

    /// Validates the settings of a job that does not train. Field names in errors omit the prefix `evaluation.`.
    pub(crate) fn validate_without_training(&self, kind: EvaluationKind) -> Result<(), SpecError> {
        require(
            self.holdout > 0.0 && self.holdout <= 1.0,
            "holdout",
            "must be above 0 and at most 1",
        )?;
        let problem = "needs training rounds: leave it out, or raise training.rounds";
        require(self.every.is_none(), "every", problem)?;
        Self { holdout: default_holdout(), ..*self }.validate(kind)
    }

    /// Validates all settings. Field names in errors omit the prefix `evaluation.`.
    pub(crate) fn validate(&self, kind: EvaluationKind) -> Result<(), SpecError> {
        let problem = "applies only to language models: leave it out";
        require(
            self.per_record.is_none() || kind == EvaluationKind::Tokens,
            "per_record",
            problem,
        )?;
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
        let problem =
            "applies only to one final evaluation: leave out this setting or evaluation.every";
        require(!self.pays_once(), "single_attempt", problem)?;
        let problem = "must be between 1 and 100,000; leave it out to evaluate at the end";
        require((1..=100_000).contains(&every), "every", problem)?;
        self.stopping.map_or(Ok(()), |stopping| stopping.validate(kind))
    }
}

impl JobSpec {
    /// Whether the job evaluates its initial model, and trains nothing.
    #[must_use]
    pub fn only_evaluates(&self) -> bool {
        self.training.rounds == 0 && self.evaluation.is_some() && !self.is_query()
    }
}

impl StoppingSpec {
    fn validate(&self, kind: EvaluationKind) -> Result<(), SpecError> {
        let problem = "several targets (data.label.targets) are compared only by log_loss";
        let is_supported = self.metric == Metric::LogLoss || kind != EvaluationKind::Tasks;
        require(is_supported, "stopping.metric", problem)?;
        let (field, problem) = ("stopping.metric", "\"auc\" needs a binary label; use log_loss");
        require(self.metric != Metric::Auc || kind == EvaluationKind::Binary, field, problem)?;
        let problem =
            "numeric targets have no accuracy; use log_loss, which is their squared error";
        require(
            self.metric != Metric::Accuracy || kind != EvaluationKind::Numbers,
            field,
            problem,
        )?;
        let patience = (1..=1000).contains(&self.patience);
        require(patience, "stopping.patience", "must be between 1 and 1000")?;
        let improvement = self.min_improvement.is_none_or(|m| (0.0..=LOSS_CAP).contains(&m));
        require(improvement, "stopping.min_improvement", "must be between 0 and 8")
    }
}

impl JobSpec {
    /// Lets the tables of a remainder change, although its predecessor needed unchanged ones. Training then shares the epsilon
    /// with the rounds on held-out records, so twice the noise limits those to a quarter of the budget.
    pub fn allow_changing_tables(&mut self) {
        self.evaluation.iter_mut().for_each(|evaluation| evaluation.noise_multiplier *= 2.0);
        self.fairness.iter_mut().for_each(|fairness| fairness.noise_multiplier *= 2.0);
    }
}

impl Metric {
    /// Returns the name used in job files.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::LogLoss => "log_loss",
            Self::Accuracy => "accuracy",
            Self::Auc => "auc",
        }
    }

    /// How much better `new` is than `old`; negative if it is worse.
    #[must_use]
    pub fn gain(self, new: f64, old: f64) -> f64 {
        match self {
            Self::LogLoss => old - new,
            Self::Accuracy | Self::Auc => new - old,
        }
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
        assert_eq!(invalid_field(by_accuracy, EvaluationKind::Tasks).unwrap(), "stopping.metric");
        for (text, field) in [
            ("every = 0", "every"),
            ("every = 2\nsingle_attempt = true", "single_attempt"),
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
