//! Computes one group's metric from its counts, with sampling and noise variances.
//!
//! The fairness gate's verdicts must be identical at all parties, so only `+ - * / sqrt` are used, in a fixed order.

use super::cells::Counts;
use super::constants::MIN_SIGNAL_TO_NOISE;
use crate::spec::fairness::Metric;

/// The parameters needed to interpret noisy counts.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct RateParameters {
    /// Standard deviation of the noise in each count, in records.
    pub(super) sigma: f64,
    /// Maximum weight of one privacy unit in a group, in records: see [`crate::evaluation::SumProperties::weight`].
    pub(super) weight: f64,
    /// The decision threshold: the lowest predicted probability that counts as a positive prediction.
    pub(super) threshold: f64,
    /// The z-score of the confidence intervals, such as 1.96 for 95 %.
    pub(super) deviations: f64,
}

/// A metric with its variance.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Rate {
    pub(super) value: f64,
    /// Sampling variance.
    pub(super) sampling: f64,
    /// First-order approximation of the variance due to noise.
    pub(super) noise: f64,
}

/// The noisy record count and the minimum that is required, for a metric whose record count is too small to distinguish
/// from noise.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct TooFewRecords {
    pub(super) records: f64,
    pub(super) needed: f64,
}

impl Rate {
    /// Computes a group's metric if the record count in the metric's denominator passes `require_above_noise`.
    pub(super) fn from_counts(
        metric: Metric,
        counts: &Counts,
        parameters: &RateParameters,
    ) -> Result<Self, TooFewRecords> {
        let [[true_negatives, false_positives], [false_negatives, true_positives]] = counts.records;
        let total = counts.total();
        match metric {
            Metric::SelectionRate => {
                Self::share((false_positives + true_positives, 2.0), (total, 4.0), parameters)
            }
            Metric::TruePositiveRate => Self::share(
                (true_positives, 1.0),
                (false_negatives + true_positives, 2.0),
                parameters,
            ),
            Metric::FalsePositiveRate => Self::share(
                (false_positives, 1.0),
                (true_negatives + false_positives, 2.0),
                parameters,
            ),
            Metric::Accuracy => {
                Self::share((true_negatives + true_positives, 2.0), (total, 4.0), parameters)
            }
            Metric::Calibration => Self::calibration(counts, parameters),
        }
    }

    /// Returns the total variance.
    pub(super) fn variance(&self) -> f64 {
        self.sampling + self.noise
    }

    /// Computes the proportion `hits / total`. Each of `hits` and `total` pairs a count with the number of noisy
    /// coordinates that were summed for it. The sampling variance adds `z^2 / 2` pseudo-observations to each outcome
    /// (Agresti and Coull 1998, "Approximate is better than 'exact' for interval estimation of binomial proportions").
    fn share(
        hits: (f64, f64),
        total: (f64, f64),
        parameters: &RateParameters,
    ) -> Result<Self, TooFewRecords> {
        let (records, coordinates) = total;
        require_above_noise(records, coordinates, parameters)?;
        let share = hits.0 / records;
        let (units, pseudo_count) =
            (records / parameters.weight, parameters.deviations * parameters.deviations);
        let adjusted =
            (share.clamp(0.0, 1.0) * units + pseudo_count / 2.0) / (units + pseudo_count);
        // The derivative of the share is (1 - share) / records for a coordinate among the hits, and -share / records
        // for any other.
        let (hit_derivative, other_derivative) = (1.0 - share, share);
        let squared_derivatives = hits.1 * hit_derivative * hit_derivative
            + (coordinates - hits.1) * other_derivative * other_derivative;
        let relative_sigma = parameters.sigma / records;
        // Noise can make the count of hits negative or larger than the total.
        let (value, sampling) = (share.clamp(0.0, 1.0), adjusted * (1.0 - adjusted) / units);
        Ok(Self { value, sampling, noise: relative_sigma * relative_sigma * squared_derivatives })
    }

    /// Computes the mean predicted probability minus the share of records with a positive label. The sampling variance
    /// uses worst-case residuals: 1 for a misclassified record, `threshold` for a true negative, and `1 - threshold`
    /// for a true positive.
    fn calibration(counts: &Counts, parameters: &RateParameters) -> Result<Self, TooFewRecords> {
        let records = counts.total();
        // The record count is the sum of the confusion matrix's four noisy coordinates.
        require_above_noise(records, 4.0, parameters)?;
        let value = (counts.predicted - counts.with_label(Some(true))) / records;
        let [[true_negatives, false_positives], [false_negatives, true_positives]] =
            counts.records.map(|label| label.map(|n| n.max(0.0)));
        let (low, high) = (parameters.threshold, 1.0 - parameters.threshold);
        let mean_squared_residual = (false_positives
            + false_negatives
            + low * low * true_negatives
            + high * high * true_positives)
            / records;
        let sampling =
            (mean_squared_residual - value * value).max(0.0) * parameters.weight / records;
        // Times `records`, the metric's derivative has the magnitude 1 for the sum of predictions, `1 + value` for each
        // of the two counts of records with a positive label, and `|value|` for each of the two with a negative label.
        let positive_derivative = 1.0 + value;
        let squared_derivatives =
            1.0 + 2.0 * positive_derivative * positive_derivative + 2.0 * value * value;
        let relative_sigma = parameters.sigma / records;
        Ok(Self { value, sampling, noise: relative_sigma * relative_sigma * squared_derivatives })
    }
}

/// Checks that a record count, summed over `coordinates` noisy values, is significantly above its noise.
fn require_above_noise(
    records: f64,
    coordinates: f64,
    parameters: &RateParameters,
) -> Result<(), TooFewRecords> {
    let needed = (MIN_SIGNAL_TO_NOISE * parameters.sigma * coordinates.sqrt()).max(1.0);
    if records >= needed { Ok(()) } else { Err(TooFewRecords { records, needed }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COUNTS: Counts = Counts { records: [[500.0, 100.0], [80.0, 320.0]], predicted: 430.0 };

    fn rate_parameters(sigma: f64) -> RateParameters {
        RateParameters { sigma, weight: 1.0, threshold: 0.5, deviations: 1.96 }
    }

    #[test]
    fn metrics_match_a_worked_example() {
        let value =
            |metric| Rate::from_counts(metric, &COUNTS, &rate_parameters(0.0)).unwrap().value;
        let rates = Metric::ALL.map(value);
        assert_eq!(rates[..4], [0.42, 0.8, 100.0 / 600.0, 0.82]);
        assert!((rates[4] - 0.03).abs() < 1e-12);
        let accuracy = Rate::from_counts(Metric::Accuracy, &COUNTS, &rate_parameters(0.0)).unwrap();
        assert!((accuracy.sampling / (0.82 * 0.18 / 1000.0) - 1.0).abs() < 0.02);
        assert_eq!(accuracy.noise, 0.0);
        let persons = RateParameters { weight: 4.0, ..rate_parameters(0.0) };
        let wider = Rate::from_counts(Metric::Accuracy, &COUNTS, &persons).unwrap().sampling;
        assert!(wider > 3.5 * accuracy.sampling, "{wider}");
    }

    /// Finite differences agree with the analytic derivatives.
    #[test]
    fn noise_propagation_matches_finite_differences() {
        for metric in Metric::ALL {
            let rate =
                |counts: &Counts| Rate::from_counts(metric, counts, &rate_parameters(3.0)).unwrap();
            let change =
                |counts: Counts| ((rate(&counts).value - rate(&COUNTS).value) / 1e-4).powi(2);
            let mut squares = change(Counts { predicted: COUNTS.predicted + 1e-4, ..COUNTS });
            for (label, predicted) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
                let mut perturbed = COUNTS;
                perturbed.records[label][predicted] += 1e-4;
                squares += change(perturbed);
            }
            // The noise variance of each count is 3^2 = 9.
            let (noise, expected) = (rate(&COUNTS).noise, 9.0 * squares);
            assert!((noise / expected - 1.0).abs() < 1e-3, "{metric:?}: {noise} {expected}");
        }
    }

    #[test]
    fn rate_stays_in_the_unit_interval_despite_negative_counts() {
        let negative_counts =
            Counts { records: [[900.0, -40.0], [-30.0, 430.0]], predicted: 430.0 };
        for (metric, value) in [(Metric::TruePositiveRate, 1.0), (Metric::FalsePositiveRate, 0.0)] {
            assert_eq!(
                Rate::from_counts(metric, &negative_counts, &rate_parameters(20.0)).unwrap().value,
                value,
                "{metric:?}"
            );
        }
    }

    #[test]
    fn noise_dominated_counts_report_too_few_records() {
        let shortfall =
            Rate::from_counts(Metric::TruePositiveRate, &COUNTS, &rate_parameters(60.0))
                .unwrap_err();
        assert_eq!(shortfall.records, 400.0);
        // The denominator sums two noisy counts, so it must reach `MIN_SIGNAL_TO_NOISE * 60 * sqrt(2)`.
        assert!((shortfall.needed - 300.0 * 2.0_f64.sqrt()).abs() < 1e-9);
        assert!(Rate::from_counts(Metric::Accuracy, &COUNTS, &rate_parameters(60.0)).is_ok());
        let empty = Counts::default();
        assert!(
            Metric::ALL
                .iter()
                .all(|m| Rate::from_counts(*m, &empty, &rate_parameters(0.0)).is_err())
        );
    }
}
