//! Calibration: how a model's predictions compare with the outcomes, and how its loss compares with that of a constant
//! prediction.
//!
//! This file holds the metrics and the thresholds for warnings. The metrics are computed from the sum of an evaluation
//! round (`calibration_sum.rs`) or, in simulations, on a test table. They are only reported, and are not an input to
//! any round.

use serde::{Deserialize, Serialize};

use super::interval::z_score;
use crate::spec::ModelSpec;

/// Maximum number of groups in a calibration curve. A group holds records with similar predictions.
pub const CURVE_BINS: usize = 10;

/// A mean prediction may differ from the observed mean by this fraction of the outcome's typical magnitude (`scale` in
/// [`Mean::new`]).
const MEAN_TOLERANCE: f64 = 0.15;

/// Largest acceptable mean distance of the calibration curve from the diagonal, after subtracting each group's error
/// margin.
const CURVE_TOLERANCE: f64 = 0.05;

/// Divides the 5 % significance level of the bias test, so that a calibrated model gets a false warning about its means
/// with a probability of at most 1/400.
const FALSE_ALARM_DIVISOR: u32 = 20;

/// A loss is hardly better than a constant's if it is lower by less than the first of these fractions, or by less than both
/// the second and the noise margin.
const NEGLIGIBLE_GAIN: (f64, f64) = (0.01, 0.1);

/// The type of a model's predictions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PredictionKind {
    /// The probability of the positive label.
    Binary,
    /// The probability of each class. The calibration curve uses each record's most probable class.
    Classes,
    /// The probability of the most probable class alone, which is all that an evaluation round counts. The class shares
    /// are unknown, so the constant prediction that serves as the baseline gives every class the same probability.
    TopClass,
    /// The probability of a survival model's event by the end of the last time interval. Observed rates are
    /// Kaplan-Meier estimates.
    Event,
    /// A number; the loss is the mean squared error.
    Number,
    /// A count; the loss is the mean Poisson deviance.
    Count,
    /// The output of a custom network with `model.target`; the loss is the mean squared error.
    Features,
    /// The output of a custom network with its own loss.
    OwnLoss,
}

/// The mean prediction and the observed mean of some records.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Comparison {
    /// Number of records; approximate under noise.
    pub records: f64,
    /// Mean prediction.
    pub predicted: f64,
    /// Observed rate, or mean of the label.
    pub observed: f64,
    /// The 95 % bound on `|predicted - observed|` for a calibrated model, covering sampling, noise and binning.
    pub margin: f64,
}

/// The comparison over all records for one outcome.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Mean {
    /// The outcome, such as `late = 1`.
    pub outcome: String,
    /// The outcome's mean prediction and observed mean.
    pub overall: Comparison,
    /// Whether the mean prediction and the observed mean differ by more than 15 % of the `scale` passed to `Mean::new`,
    /// and by more than chance explains.
    pub is_biased: bool,
}

/// The mean loss of a model and of a constant prediction on the same records.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LossComparison {
    /// The model's loss.
    pub model: f64,
    /// The constant prediction's loss.
    pub constant: f64,
    /// The 95 % bound on the noise in the difference of the two losses; 0 without noise.
    pub margin: f64,
}

/// A model's measured calibration.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Calibration {
    /// The type of prediction.
    pub kind: PredictionKind,
    /// The model's loss compared with that of a constant prediction.
    pub loss: LossComparison,
    /// The predicted and observed means, per class or for the single outcome. Empty if they were not measured.
    pub means: Vec<Mean>,
    /// Groups of similar predictions, ascending; empty where the curve was not measured.
    pub curve: Vec<Comparison>,
    /// Whether the model's loss exceeds that of a constant prediction by more than the noise margin.
    pub is_worse_than_constant: bool,
    /// Whether the model is hardly better than a constant prediction, or worse; see [`Calibration::with_gain_test`].
    #[serde(default, skip_serializing_if = "crate::serde_defaults::is_default")]
    pub is_no_better_than_constant: bool,
    /// Whether the calibration curve's distance from the diagonal exceeds its error margins by more than 0.05 on
    /// average. Only probabilities are checked.
    pub is_curve_off: bool,
}

impl PredictionKind {
    /// Whether predictions are probabilities.
    #[must_use]
    pub fn is_probability(self) -> bool {
        !matches!(self, Self::Number | Self::Count | Self::Features | Self::OwnLoss)
    }
}

impl Comparison {
    /// Sampling variance of a rate observed in `records` independent records, with two positive and two negative
    /// records added so that a rate of 0 does not have a variance of 0 (Agresti and Coull 1998).
    #[must_use]
    pub fn rate_variance(rate: f64, records: f64) -> f64 {
        let adjusted = (rate * records + 2.0) / (records + 4.0);
        adjusted * (1.0 - adjusted) / (records + 4.0)
    }

    /// Distance between the mean prediction and the observed mean.
    #[must_use]
    pub fn gap(&self) -> f64 {
        (self.predicted - self.observed).abs()
    }
}

impl Mean {
    /// Tests a mean for bias, correcting for `outcomes` simultaneous comparisons. A gap of up to
    /// `MEAN_TOLERANCE * scale` is always tolerated. `scale` is the outcome's typical magnitude, such as the standard
    /// deviation of a numeric label.
    #[must_use]
    pub fn new(outcome: String, overall: Comparison, scale: f64, outcomes: u32) -> Self {
        // `z_score(n)` is the Bonferroni-corrected 95 % z-score for `n` tests. The ratio widens the 95 % margin to the
        // stricter significance level.
        let margin_factor = z_score(outcomes.saturating_mul(FALSE_ALARM_DIVISOR)) / z_score(1);
        let is_biased =
            overall.gap() > (MEAN_TOLERANCE * scale).max(margin_factor * overall.margin);
        Self { outcome, overall, is_biased }
    }

    /// As [`Mean::new`] for a probability, whose scale is the rate of the outcome or of its absence, whichever is rarer.
    #[must_use]
    pub fn from_rate(outcome: String, overall: Comparison, outcomes: u32) -> Self {
        Self::new(outcome, overall, overall.observed.min(1.0 - overall.observed), outcomes)
    }
}

impl Calibration {
    /// Applies the warning thresholds to the measured statistics.
    #[must_use]
    pub fn new(
        kind: PredictionKind,
        loss: LossComparison,
        means: Vec<Mean>,
        curve: Vec<Comparison>,
    ) -> Self {
        let excess = weighted_mean(&curve, |group| (group.gap() - group.margin).max(0.0));
        let is_curve_off = kind.is_probability() && excess > CURVE_TOLERANCE;
        let is_worse_than_constant = loss.model - loss.constant > loss.margin;
        let is_no_better_than_constant = false;
        Self {
            kind,
            loss,
            means,
            curve,
            is_worse_than_constant,
            is_no_better_than_constant,
            is_curve_off,
        }
    }

    /// Compares only the losses, for a custom network without a label.
    #[must_use]
    pub fn from_network(model: &ModelSpec, loss: LossComparison) -> Self {
        let kind =
            if model.has_own_loss() { PredictionKind::OwnLoss } else { PredictionKind::Features };
        Self::new(kind, loss, Vec::new(), Vec::new()).with_gain_test()
    }

    /// Also tests whether a model of numbers has learned anything. A classifier is exempt, because it can rank a rare
    /// outcome well with a very small gain in loss.
    #[must_use]
    pub fn with_gain_test(self) -> Self {
        let LossComparison { model, constant, margin } = self.loss;
        let (min, max) = (NEGLIGIBLE_GAIN.0 * constant.abs(), NEGLIGIBLE_GAIN.1 * constant.abs());
        let is_negligible = constant - model <= margin.max(min).min(max);
        Self { is_no_better_than_constant: is_negligible && !self.kind.is_probability(), ..self }
    }

    /// Mean distance of the curve from the diagonal, weighted by records.
    #[must_use]
    pub fn curve_error(&self) -> f64 {
        weighted_mean(&self.curve, Comparison::gap)
    }

    /// Whether a mean is biased or the calibration curve exceeds its tolerance.
    #[must_use]
    pub fn is_miscalibrated(&self) -> bool {
        self.is_curve_off || self.means.iter().any(|mean| mean.is_biased)
    }
}

fn weighted_mean(groups: &[Comparison], value: impl Fn(&Comparison) -> f64) -> f64 {
    let records: f64 = groups.iter().map(|group| group.records).sum();
    groups.iter().map(|group| group.records * value(group)).sum::<f64>() / records.max(1.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn comparison(predicted: f64, observed: f64, margin: f64) -> Comparison {
        Comparison { records: 1000.0, predicted, observed, margin }
    }

    #[test]
    fn mean_is_biased_if_the_gap_is_large_and_significant() {
        let is_biased = |predicted, observed, margin, outcomes| {
            let overall = comparison(predicted, observed, margin);
            Mean::from_rate(String::new(), overall, outcomes).is_biased
        };
        assert!(is_biased(0.12, 0.25, 0.01, 1));
        assert!(is_biased(0.99, 0.96, 0.005, 1), "the rare outcome is the negative one");
        assert!(!is_biased(0.23, 0.25, 0.001, 1), "within 15 %");
        assert!(!is_biased(0.12, 0.25, 0.1, 1), "the gap is within the widened error margin");
        // The same gap is significant for a single outcome, but not after the correction for 26 outcomes.
        assert!(is_biased(0.02, 0.04, 0.012, 1) && !is_biased(0.02, 0.04, 0.012, 26));
    }

    #[test]
    fn curve_can_be_miscalibrated_while_the_mean_is_correct() {
        let loss = LossComparison { model: 0.5, constant: 0.6, margin: 0.0 };
        let underconfident = |kind, margin| {
            let curve = vec![comparison(0.4, 0.2, margin), comparison(0.6, 0.8, margin)];
            Calibration::new(kind, loss, Vec::new(), curve)
        };
        let found = underconfident(PredictionKind::Binary, 0.03);
        assert!(found.is_miscalibrated() && !found.is_worse_than_constant);
        assert!((found.curve_error() - 0.2).abs() < 1e-12);
        assert!(!underconfident(PredictionKind::Binary, 0.18).is_miscalibrated());
        assert!(
            !underconfident(PredictionKind::Number, 0.03).is_miscalibrated(),
            "the curve tolerance applies only to probabilities"
        );
    }
}
