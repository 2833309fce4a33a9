//! The main score of each kind of model, and a comparison's result in that score.

use std::fmt;

use serde::{Deserialize, Serialize};
use tributary_job::spec::{DataSpec, LabelValues};
use tributary_training::scoring::evaluation::has_auc;
use tributary_training::scoring::gain::Gain;
use tributary_training::scoring::parts::Scores;

/// How a model has done against another. It has no noise, so it is as confidential as the records.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Outcome {
    /// The other model: "training alone", or a version.
    pub against: String,
    /// The name of the score.
    pub metric: String,
    /// The model's score.
    pub score: f64,
    /// The other model's score.
    pub other_score: f64,
    /// By how much the model is better.
    pub gain: Gain,
    /// The number of test records.
    pub records: usize,
    /// Which records these are, as words that can follow "records".
    pub origin: String,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { against, metric, score, other_score, gain, records, .. } = self;
        write!(
            f,
            "{metric} {score:.3} against {other_score:.3} for {against}: gain {}, on {records} records",
            describe_gain(gain)
        )
    }
}

/// Formats a gain with its interval.
pub(super) fn describe_gain(Gain { value, interval, .. }: &Gain) -> String {
    let interval = interval.map(|[low, high]| format!(" (95 % interval {low:.3} to {high:.3})"));
    format!("{value:.3}{}", interval.unwrap_or_default())
}

pub(super) fn name(data: &DataSpec) -> &'static str {
    match data.label.values {
        _ if data.is_language_model() => "perplexity",
        _ if data.targets_are_features() => "loss",
        _ if data.label.duration.is_some() => "concordance",
        _ if has_auc(data) => "AUC",
        LabelValues::Number { .. } => "R\u{b2}",
        LabelValues::Count { .. } => "explained deviance",
        _ => "accuracy",
    }
}

pub(super) fn score(data: &DataSpec, Scores { whole, .. }: &Scores) -> Option<f64> {
    if data.is_language_model() {
        whole.log_loss.map(f64::exp).filter(|value| value.is_finite())
    } else {
        whole.primary_metric(data)
    }
}

/// Returns by how much the [`score`] of `model` is better.
pub(super) fn gain(data: &DataSpec, model: &Scores, other: &Scores) -> Option<Gain> {
    if !data.is_language_model() {
        return Gain::in_primary_metric(data, model, other);
    }
    let (gain, own) = (Gain::in_loss(model, other)?, score(data, model)?);
    let to_perplexity = |nats: f64| own * nats.exp_m1();
    Some(Gain::new(to_perplexity(gain.value), gain.interval.map(|all| all.map(to_perplexity))))
}
