//! Evaluation of regression and count models: each record's contribution, and the metrics derived from the sum.
//!
//! A record's weight of 1 is split over four counts (elements of the summed vector), so that the mean absolute error
//! and the mean baseline loss can both be recovered while the counts' L2 norm stays at most 1. With the absolute error
//! `a` and the baseline loss `b`, both scaled to `[0, 1]`, the counts are `(1-a)(1-b)`, `(1-a) b`, `a (1-b)` and `a b`.

use serde::{Deserialize, Serialize};

use super::bins::Bins;
use super::counts::Counts;
use super::interval::{Interval, SumProperties};
use super::{LOSS_CAP, REGRESSION_LEN};

/// Cap on the absolute error, in standard deviations of the label. Half its square is [`LOSS_CAP`].
const MAX_ABSOLUTE_ERROR: f64 = 4.0;

/// Returns one record's contribution. `absolute` is the absolute error in standard deviations of the label, `loss` the
/// model's loss, and `baseline_loss` the loss of predicting the mean. Both losses are already divided by twice the
/// label's variance or, for a count label, by twice the overdispersion factor.
#[must_use]
pub fn regression_contribution(
    absolute: f64,
    loss: f64,
    baseline_loss: f64,
) -> [f64; REGRESSION_LEN] {
    if ![absolute, loss, baseline_loss].iter().all(|value| value.is_finite()) {
        return [0.0; REGRESSION_LEN];
    }
    let share = |value: f64, cap: f64| value.clamp(0.0, cap) / cap;
    let (a, b) = (share(absolute, MAX_ABSOLUTE_ERROR), share(baseline_loss, LOSS_CAP));
    [(1.0 - a) * (1.0 - b), (1.0 - a) * b, a * (1.0 - b), a * b, share(loss, LOSS_CAP)]
}

/// Regression metrics other than the loss.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RegressionMetrics {
    /// Mean absolute error in standard deviations of the label, capped at 4 per record.
    pub absolute: Interval,
    /// R squared for a numeric label, or explained deviance for a count label; it is negative if predicting the mean is
    /// better, and values below -1 are reported as -1. Absent if the baseline loss's confidence interval includes 0,
    /// and in a noisy evaluation of a count model with exposures, where the mean rate is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub explained: Option<Interval>,
}

impl RegressionMetrics {
    /// Computes the metrics from an evaluation sum; `None` for classifiers. `deviations` is the half-width of each
    /// confidence interval, in standard errors.
    pub(super) fn from_counts(
        counts: &Counts<'_>,
        source: &SumProperties,
        deviations: f64,
    ) -> Option<Self> {
        let [absolute, baseline_loss] = counts.regression_means()?;
        let (n, loss) = (counts.records, counts.log_loss() / LOSS_CAP);
        // The variance of a mean of values in `[0, 1]` is at most that of a proportion. Adding two successes and two
        // failures (Agresti-Coull) keeps the variance positive at a mean of 0 or 1. `source.weight`, the maximum weight
        // of one privacy unit in records, inflates the variance because a person's records are correlated.
        let deviation = |mean: f64, noise: f64| {
            let p = (mean * n + 2.0) / (n + 4.0);
            (source.weight * p * (1.0 - p) / n + noise * noise).sqrt()
        };
        let mean_deviation = |mean: f64| deviation(mean, counts.mean_noise(mean, source.sigma));
        let margin = deviations * mean_deviation(absolute);
        let clamp_endpoint = |value: f64| MAX_ABSOLUTE_ERROR * value.clamp(0.0, 1.0);
        let absolute = Interval {
            value: clamp_endpoint(absolute),
            low: clamp_endpoint(absolute - margin),
            high: clamp_endpoint(absolute + margin),
        };
        let is_baseline_unknown =
            matches!(source.bins, Bins::Regression { exposed: true, .. }) && source.sigma > 0.0;
        if is_baseline_unknown || baseline_loss <= deviations * mean_deviation(baseline_loss) {
            return Some(Self { absolute, explained: None });
        }
        // First-order error propagation, assuming the worst-case correlation.
        let ratio = loss / baseline_loss;
        let loss_deviation = deviation(loss, counts.log_loss_noise(source.sigma) / LOSS_CAP);
        let margin =
            deviations * (loss_deviation + ratio * mean_deviation(baseline_loss)) / baseline_loss;
        let clamp_endpoint = |value: f64| value.clamp(-1.0, 1.0);
        let value = 1.0 - ratio;
        let explained = Interval {
            value: clamp_endpoint(value),
            low: clamp_endpoint(value - margin),
            high: clamp_endpoint(value + margin),
        };
        Some(Self { absolute, explained: Some(explained) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evaluation::{Bins, EvaluationMetrics, Quality, RECORD_NORM};

    const SOURCE: SumProperties = SumProperties {
        bins: Bins::Regression { counts: false, exposed: false },
        sigma: 0.0,
        weight: 1.0,
    };

    #[test]
    fn contribution_has_unit_weight_and_bounded_norm() {
        for value in [0.0, 0.3, 2.0, 9.0, 1e30] {
            for other in [0.0, 1.0, 7.9, 1e30] {
                let contribution = regression_contribution(value, other, value * other);
                assert!((contribution[..4].iter().sum::<f64>() - 1.0).abs() < 1e-12);
                assert!(
                    contribution.iter().map(|v| v * v).sum::<f64>().sqrt() <= RECORD_NORM + 1e-12
                );
            }
        }
        assert_eq!(regression_contribution(f64::NAN, 1.0, 1.0), [0.0; REGRESSION_LEN]);
    }

    #[test]
    fn regression_metrics_are_recovered_from_the_sum() {
        let mut sum = [0.0; REGRESSION_LEN];
        // The three records' losses add up to 0.625, and their baseline losses to 3.
        let records = [(0.5, 0.125, 0.5), (1.0, 0.5, 2.0), (0.0, 0.0, 0.5)];
        for _ in 0..1000 {
            for (absolute, loss, baseline_loss) in records {
                sum.iter_mut()
                    .zip(regression_contribution(absolute, loss, baseline_loss))
                    .for_each(|(s, v)| *s += v);
            }
        }
        let found = EvaluationMetrics::from_sum(&sum, &SOURCE, 1.96).unwrap();
        let regression_metrics = found.misses.unwrap();
        let explained = regression_metrics.explained.unwrap();
        assert!((found.records - 3000.0).abs() < 1e-6 && found.accuracy.is_none());
        assert!((found.log_loss.value - 0.625 / 3.0).abs() < 1e-9);
        assert!((regression_metrics.absolute.value - 0.5).abs() < 1e-9);
        assert!((explained.value - (1.0 - 0.625 / 3.0)).abs() < 1e-9);
        assert!(explained.low < 0.79 && explained.high > 0.8);
        let noisy =
            EvaluationMetrics::from_sum(&sum, &SumProperties { sigma: 20.0, ..SOURCE }, 1.96)
                .unwrap();
        assert!(noisy.misses.unwrap().absolute.high > regression_metrics.absolute.high);
        assert!(Quality::from_sum(&sum, &SOURCE).unwrap().misses.is_some());
        // `explained` is absent if the baseline loss is indistinguishable from zero (first case), or is unknown because
        // a count model with exposures was evaluated with noise (second case).
        let sources_without_explained = [
            SumProperties { sigma: 900.0, ..SOURCE },
            SumProperties {
                sigma: 1.0,
                bins: Bins::Regression { counts: true, exposed: true },
                ..SOURCE
            },
        ];
        for source in sources_without_explained {
            let regression_metrics =
                EvaluationMetrics::from_sum(&sum, &source, 1.96).unwrap().misses.unwrap();
            assert_eq!(regression_metrics.explained, None);
        }
    }
}
