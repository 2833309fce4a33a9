//! Evaluation metrics with confidence intervals that cover sampling error and noise.
//!
//! The held-out records are treated as a sample of the target population. The metrics and intervals are only reported,
//! and are not an input to any later round.

use serde::{Deserialize, Serialize};

use super::LOSS_CAP;
use super::bins::Bins;
use super::concordance::concordance;
use super::counts::Counts;
use super::per_record::ScoreSums;
use super::regression::RegressionMetrics;

/// The z-score of a single 95 % interval.
const Z_95: f64 = 1.96;

/// The metric's value in one evaluation.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Reading {
    /// The metric's value.
    pub value: f64,
    /// Standard deviation of the noise, in the metric's unit, excluding sampling error.
    pub noise: f64,
}

/// An estimate with its confidence interval.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Interval {
    /// The point estimate.
    pub value: f64,
    /// Lower end.
    pub low: f64,
    /// Upper end.
    pub high: f64,
}

/// The binning, noise and maximum privacy unit weight of an evaluation sum.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct SumProperties {
    /// The binning scheme.
    pub bins: Bins,
    /// Standard deviation of the privacy noise in each element of the sum, in records.
    pub sigma: f64,
    /// Maximum weight of one privacy unit, in records: 1 unless the unit is a person with several records. A unit's
    /// records are not independent, so all sampling variances are multiplied by this weight, which is the worst case
    /// (the design effect of Kish 1965, section 5.4, with full correlation within units).
    pub weight: f64,
}

/// The metrics of one evaluation.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EvaluationMetrics {
    /// Noisy count of held-out records. For a language model, the number of texts or persons or, without
    /// `evaluation.per_record`, the number of tokens divided by the length of a context window.
    pub records: f64,
    /// Accuracy. The sampling variance is `p (1 - p) / n`, where n is `records` and
    /// `p = (correct predictions + 2) / (n + 4)` (Agresti and Coull 1998). Absent for models that predict numbers or
    /// counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accuracy: Option<Interval>,
    /// Mean cross-entropy in nats, capped at [`LOSS_CAP`] per record. The interval is wide, because the variance for a
    /// mean L is only known to be at most `L (cap - L)` (Bhatia and Davis 2000).
    ///
    /// For a custom network that predicts features (`model.target`) instead of a label, this is the mean squared error,
    /// and for one with its own loss, that loss. For a numeric label it is the mean of `squared error / (2 variance)`, and for a count the
    /// mean of `deviance / (2 max(1, variance / mean))`, with the label's variance and mean.
    pub log_loss: Interval,
    /// A binary model's AUC. The interval covers the sampling variance (Hanley and McNeil 1982) and the binning error.
    /// For a time-to-event model, this is the [concordance](Self::concordance).
    pub auc: Option<Interval>,
    /// Expected calibration error (Naeini et al. 2015), which noise biases upwards. Absent for language models.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calibration_error: Option<Interval>,
    /// Regression metrics, for numeric and count labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub misses: Option<RegressionMetrics>,
    /// Whether the model has several targets. The AUC and the accuracy are then [means over the tasks](super::TaskResults).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub averages_tasks: bool,
}

impl Interval {
    /// Returns the distance from the estimate to the farther end. The nearer end may be clamped to the metric's range.
    #[must_use]
    pub fn margin(&self) -> f64 {
        (self.high - self.value).max(self.value - self.low)
    }

    /// Applies an increasing function to the estimate and both ends.
    #[must_use]
    pub fn map(self, convert: impl Fn(f64) -> f64) -> Self {
        Self { value: convert(self.value), low: convert(self.low), high: convert(self.high) }
    }

    /// Subtracts an estimate whose noise is independent. The variances are added, which is conservative unless the records that
    /// raise one estimate lower the other.
    #[must_use]
    pub fn minus(self, other: Self) -> Self {
        let (value, margin) = (
            self.value - other.value,
            crate::arithmetic::hypotenuse(self.margin(), other.margin()),
        );
        Self { value, low: value - margin, high: value + margin }
    }

    pub(super) fn around(value: f64, margin: f64, max: f64) -> Self {
        let end = |v: f64| v.clamp(0.0, max);
        Self { value, low: end(value - margin), high: end(value + margin) }
    }
}

impl EvaluationMetrics {
    /// Returns the concordance of a time-to-event model, the only kind that ranks records but has no accuracy.
    #[must_use]
    pub fn concordance(&self) -> Option<Interval> {
        self.auc.filter(|_| self.accuracy.is_none() && !self.averages_tasks)
    }

    /// Computes the metrics from a sum, as [`super::Quality::from_sum`] does. `deviations` is the intervals' z-score,
    /// from [`z_score`].
    #[must_use]
    pub fn from_sum(sum: &[f64], source: &SumProperties, deviations: f64) -> Option<Self> {
        if let Some(scores) = ScoreSums::from_sum(sum, source.sigma) {
            return Some(scores.metrics(deviations));
        }
        let counts = Counts::from_sum(sum, source.bins)?;
        let SumProperties { sigma, weight, .. } = *source;
        let n = counts.records;
        // `sampling` is the sampling variance for one record, and `noise` is the standard deviation that the noise
        // causes in the metric.
        let margin =
            |sampling: f64, noise: f64| deviations * (weight * sampling / n + noise * noise).sqrt();
        let accuracy = source.bins.has_accuracy().then(|| {
            let accuracy = counts.accuracy();
            let p = (accuracy * n + 2.0) / (n + 4.0);
            let margin = margin(p * (1.0 - p), counts.accuracy_noise(sigma));
            Interval::around(accuracy, margin, 1.0)
        });
        let loss = counts.log_loss();
        let auc = counts.auc().zip(counts.auc_noise(sigma)).map(|(auc, noise)| {
            // `ties` bounds the binning error: the order of a positive and a negative record in the same bin is
            // unknown.
            let ties = counts.ties().unwrap_or_default();
            Interval::around(auc, margin(n * auc_variance(&counts, auc), noise) + ties, 1.0)
        });
        let ranking = concordance(&counts, source.bins, sigma, weight).map(|found| {
            let shift = found.grouping_error / 2.0;
            let margin = deviations * found.deviation + shift.abs();
            Interval { value: found.value, ..Interval::around(found.value + shift, margin, 1.0) }
        });
        let calibration = counts.calibration_margin(sigma, weight, deviations);
        Some(Self {
            records: n,
            accuracy,
            log_loss: Interval::around(
                loss,
                margin(loss * (LOSS_CAP - loss), counts.log_loss_noise(sigma)),
                LOSS_CAP,
            ),
            auc: auc.or(ranking),
            calibration_error: counts
                .calibration_error()
                .map(|error| Interval::around(error, calibration, 1.0)),
            misses: RegressionMetrics::from_counts(&counts, source, deviations),
            averages_tasks: source.bins == Bins::Tasks,
        })
    }
}

/// Sampling variance of an AUC (Hanley and McNeil 1982, "The meaning and use of the area under a receiver operating
/// characteristic (ROC) curve", equation 1). The formula gives zero variance for an AUC of 0 or 1, so the AUC is kept
/// at least `0.5 / n` away from both, where `n` is the size of the smaller class.
fn auc_variance(counts: &Counts<'_>, auc: f64) -> f64 {
    let Some((negatives, positives)) = counts.class_totals() else { return 0.0 };
    let edge = 0.5 / negatives.min(positives).max(1.0);
    let a = auc.clamp(edge, 1.0 - edge);
    let (q1, q2) = (a / (2.0 - a), 2.0 * a * a / (1.0 + a));
    let sum = a * (1.0 - a) + (positives - 1.0) * (q1 - a * a) + (negatives - 1.0) * (q2 - a * a);
    sum / (negatives * positives)
}

/// Returns the z-score of 95 % intervals that hold simultaneously for `readings` estimates, and so remain valid after
/// selecting the best: each has the confidence level 1 - 0.05 / readings (Bonferroni; Dunn 1961, "Multiple comparisons
/// among means"). For more than one estimate, the quantile is bounded from above by the solution z of
/// `phi(z) / z = 0.025 / readings` (Mills' ratio, Gordon 1941).
#[must_use]
pub fn z_score(readings: u32) -> f64 {
    z_score_with(readings, f64::exp)
}

/// Computes the z-score with a given exponential function, for results that must be bit-identical at all parties.
pub(crate) fn z_score_with(readings: u32, exp: fn(f64) -> f64) -> f64 {
    if readings <= 1 {
        return Z_95;
    }
    let tail = 0.025 / f64::from(readings);
    let (mut low, mut high) = (Z_95, 40.0);
    for _ in 0..80 {
        let z = f64::midpoint(low, high);
        let mills = exp(-z * z / 2.0) / (z * std::f64::consts::TAU.sqrt());
        if mills > tail { low = z } else { high = z }
    }
    high
}

/// Bounds the expected selection bias of the best of `readings` estimates, each of which has the standard deviation
/// `deviation`. The expected maximum of n standard normal errors is at most `sqrt(2 ln n)` under any dependence
/// (Boucheron, Lugosi and Massart 2013, theorem 2.5).
#[must_use]
pub fn optimism(deviation: f64, readings: u32) -> f64 {
    deviation * (2.0 * f64::from(readings.max(1)).ln()).sqrt()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_match_the_closed_form_formulas() {
        // The sum has four bins with 100 negatives in total, four bins with 50 positives in total, and the total loss
        // divided by `LOSS_CAP` (8). The variance of its AUC must match Hanley and McNeil's formula.
        let mut sum = [60.0, 20.0, 12.0, 8.0, 5.0, 10.0, 10.0, 25.0, 9.0];
        let source = SumProperties { bins: Bins::Probability, sigma: 0.0, weight: 1.0 };
        let actual = EvaluationMetrics::from_sum(&sum, &source, 1.96).unwrap();
        let a: f64 = actual.auc.unwrap().value;
        let (q1, q2) = (a / (2.0 - a), 2.0 * a * a / (1.0 + a));
        let variance = (a * (1.0 - a) + 49.0 * (q1 - a * a) + 99.0 * (q2 - a * a)) / 5000.0;
        let ties = (60.0 * 5.0 + 20.0 * 10.0 + 12.0 * 10.0 + 8.0 * 25.0) / 10_000.0;
        assert!((actual.auc.unwrap().high - a - 1.96 * variance.sqrt() - ties).abs() < 1e-12);
        let loss = 9.0 / 150.0 * 8.0;
        let half_width = 1.96 * (loss * (8.0 - loss) / 150.0_f64).sqrt();
        assert!((actual.log_loss.high - loss - half_width).abs() < 1e-12);
        // Noise, several records per person and selection among ten evaluations each widen every interval.
        let width = |m: &EvaluationMetrics| {
            let intervals = [m.accuracy, Some(m.log_loss), m.auc, m.calibration_error];
            intervals.map(Option::unwrap).map(|i| i.high - i.low)
        };
        for wider in [
            EvaluationMetrics::from_sum(&sum, &SumProperties { sigma: 2.0, ..source }, 1.96),
            EvaluationMetrics::from_sum(&sum, &SumProperties { weight: 4.0, ..source }, 1.96),
            EvaluationMetrics::from_sum(&sum, &source, z_score(10)),
        ] {
            let (narrow, wide) = (width(&actual), width(&wider.unwrap()));
            assert!(narrow.iter().zip(wide).all(|(a, b)| b > *a), "{narrow:?} {wide:?}");
        }
        // Even a perfect score has an interval of non-zero width.
        sum = [100.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 50.0, 0.0];
        let perfect = EvaluationMetrics::from_sum(&sum, &source, 1.96).unwrap();
        assert!(perfect.accuracy.unwrap().low < 1.0 && perfect.auc.unwrap().low < 1.0);
    }

    #[test]
    fn numeric_targets_report_squared_error_and_no_accuracy() {
        // A hundred records with a mean squared error of 0.5. The last value is their total loss of 50 divided by
        // `LOSS_CAP` (8).
        let source = SumProperties { bins: Bins::Numbers, sigma: 0.0, weight: 1.0 };
        let actual = EvaluationMetrics::from_sum(&[100.0, 0.0, 6.25], &source, 1.96).unwrap();
        assert_eq!((actual.accuracy, actual.auc, actual.calibration_error), (None, None, None));
        assert_eq!((actual.records, actual.log_loss.value), (100.0, 0.5));
        let json = serde_json::to_value(actual).unwrap();
        assert!(json.get("accuracy").is_none() && json.get("log_loss").is_some(), "{json}");
        assert_eq!(serde_json::from_value::<EvaluationMetrics>(json).unwrap(), actual);
    }

    #[test]
    fn z_score_grows_with_the_number_of_readings() {
        // True quantiles of the normal at 1 - 0.025 / n.
        for (n, quantile) in [(1, 1.959_964), (2, 2.241_403), (10, 2.807_034), (100, 3.480_756)] {
            let actual = z_score(n);
            assert!(actual >= quantile && actual < quantile * 1.03, "{n}: {actual} {quantile}");
        }
        assert!((1..200).all(|n| z_score(n) <= z_score(n + 1)));
        assert_eq!(optimism(2.0, 1), 0.0);
        // The largest of ten independent normals lies at 1.539 on average.
        assert!(optimism(1.0, 10) > 1.539 && optimism(1.0, 10) < 2.2);
    }

    /// Over repeated draws of records and noise, the intervals reach their nominal coverage.
    #[test]
    fn intervals_reach_their_nominal_coverage() {
        // A linear congruential generator of uniform values in (0, 1).
        let mut state = 7_u64;
        let mut uniform = move || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            ((state >> 11) as f64 + 0.5) / 9_007_199_254_740_992.0
        };
        let source = SumProperties { bins: Bins::Probability, sigma: 6.0, weight: 1.0 };
        // 70 % of the positives fall into the upper two of four bins, and 70 % of the negatives into the lower two.
        let shares = [0.4, 0.3, 0.2, 0.1];
        // The true accuracy and the true AUC.
        let truth = (0.5 * 0.7 + 0.5 * 0.7, {
            let mut auc = 0.0;
            for (i, p) in shares.iter().rev().enumerate() {
                for (j, n) in shares.iter().enumerate() {
                    auc += p
                        * n
                        * if i > j {
                            1.0
                        } else if i == j {
                            0.5
                        } else {
                            0.0
                        };
                }
            }
            auc
        });
        let (trials, mut missed) = (1000, [0; 2]);
        for _ in 0..trials {
            let mut sum = [0.0; 9];
            for record in 0..600 {
                let (u, mut bin, mut cumulative) = (uniform(), 0, 0.0);
                while bin < 3 && u > cumulative + shares[bin] {
                    cumulative += shares[bin];
                    bin += 1;
                }
                let positive = record % 2 == 0;
                sum[if positive { 4 + 3 - bin } else { bin }] += 1.0;
            }
            // Add Gaussian noise with a standard deviation of 6, by the Box-Muller transform.
            for value in &mut sum {
                let radius = (-2.0 * uniform().ln()).sqrt();
                *value += 6.0 * radius * (std::f64::consts::TAU * uniform()).cos();
            }
            let actual = EvaluationMetrics::from_sum(&sum, &source, 1.96).unwrap();
            let (accuracy, auc) = (actual.accuracy.unwrap(), actual.auc.unwrap());
            missed[0] += i32::from(accuracy.low > truth.0 || accuracy.high < truth.0);
            missed[1] += i32::from(auc.low > truth.1 || auc.high < truth.1);
        }
        // The limit of 71 intervals that miss the true value is 5 % of the trials plus three binomial standard
        // deviations. The AUC's interval also covers the unknown order within the four bins.
        assert!(missed.iter().all(|m| *m <= 71), "{missed:?} of {trials}");
        assert!(missed[0] >= 5, "the intervals are far too wide; misses: {missed:?}");
    }
}
