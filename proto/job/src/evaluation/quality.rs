//! Point estimates of a model's quality from one evaluation sum.

use serde::{Deserialize, Serialize};

use super::counts::Counts;
use super::interval::{EvaluationMetrics, SumProperties, z_score};
use super::per_record::ScoreSums;
use super::regression::RegressionMetrics;

/// Quality of a model on the agencies' held-out records, from a noisy sum.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Quality {
    /// Noisy count of held-out records. For a language model, see [`EvaluationMetrics::records`].
    pub records: f64,
    /// Accuracy at a threshold of 0.5, or of the most probable class or token. Absent for models that predict numbers
    /// or counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accuracy: Option<f64>,
    /// Half-width of the accuracy's 95 % interval, covering sampling error and noise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accuracy_within: Option<f64>,
    /// Mean cross-entropy in nats per record or token, capped at [`super::LOSS_CAP`] per record. For a custom network
    /// with `model.target`, it is the mean squared error. For a numeric label it is the mean of
    /// `squared error / (2 * variance)`, and for a count label the mean of `deviance / (2 * max(1, variance / mean))`,
    /// where `variance` and `mean` are those of the label.
    pub log_loss: f64,
    /// Area under the ROC curve, computed from the noisy histogram of predicted probabilities. Present only for a
    /// binary model, and for a time-to-event model, whose concordance it is.
    pub auc: Option<f64>,
    /// The AUC's 95 % interval, covering sampling error, noise and binning.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auc_between: Option<[f64; 2]>,
    /// Expected calibration error (Naeini et al. 2015): the record-weighted mean gap between predicted probability and
    /// the observed rate, which is the fraction of positive labels for a binary model and the accuracy otherwise.
    /// Absent for language models.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calibration_error: Option<f64>,
    /// Regression metrics, for numeric and count labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub misses: Option<RegressionMetrics>,
}

impl Quality {
    /// Whether a sum, in units of records, counts clearly more records than its noise alone would.
    pub(crate) fn exceeds_noise(sum: &[f64], source: &SumProperties) -> bool {
        ScoreSums::from_sum(sum, source.sigma).is_some()
            || Counts::from_sum(sum, source.bins).is_some_and(|c| c.exceeds_noise(source.sigma))
    }

    /// Reads a sum of `2 * bin count + 1` values in units of records: the counts of [`super::Bins`], then the loss.
    /// `None` if the sum has another shape or the noisy record count is below 1.
    pub fn from_sum(sum: &[f64], source: &SumProperties) -> Option<Self> {
        if let Some(scores) = ScoreSums::from_sum(sum, source.sigma) {
            let EvaluationMetrics { records, accuracy, log_loss, .. } = scores.metrics(z_score(1));
            return Some(Self {
                records,
                accuracy: accuracy.map(|accuracy| accuracy.value),
                accuracy_within: accuracy.map(|accuracy| accuracy.margin()),
                log_loss: log_loss.value,
                auc: None,
                auc_between: None,
                calibration_error: None,
                misses: None,
            });
        }
        let counts = Counts::from_sum(sum, source.bins)?;
        let accuracy = source.bins.has_accuracy().then(|| counts.accuracy());
        let margin = |accuracy: f64| {
            let noise = counts.accuracy_noise(source.sigma);
            let variance =
                source.weight * accuracy * (1.0 - accuracy) / counts.records + noise * noise;
            1.96 * variance.sqrt()
        };
        let metrics = EvaluationMetrics::from_sum(sum, source, z_score(1));
        let misses = metrics.as_ref().and_then(|metrics| metrics.misses);
        let auc_interval = metrics.and_then(|m| m.auc).map(|auc| [auc.low, auc.high]);
        Some(Self {
            records: counts.records,
            accuracy,
            accuracy_within: accuracy.map(margin),
            log_loss: counts.log_loss(),
            auc: counts.auc().or_else(|| Some(metrics?.concordance()?.value)),
            auc_between: auc_interval,
            calibration_error: counts.calibration_error(),
            misses,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evaluation::Bins;

    fn source(bins: Bins, sigma: f64) -> SumProperties {
        SumProperties { bins, sigma, weight: 1.0 }
    }

    #[test]
    fn metrics_match_a_worked_example() {
        // Of four bins, the first has 10 negatives and 1 positive, the third has 5 negatives, and the last has 9
        // positives. The sum lists the negatives per bin, the positives per bin, and the total loss divided by
        // `LOSS_CAP` (8).
        let sum = [10.0, 0.0, 5.0, 0.0, 1.0, 0.0, 0.0, 9.0, 2.5];
        let q = Quality::from_sum(&sum, &source(Bins::Probability, 0.0)).unwrap();
        assert_eq!((q.records, q.accuracy, q.log_loss), (25.0, Some(19.0 / 25.0), 0.8));
        assert_eq!(q.auc, Some((1.0 * 5.0 + 9.0 * 15.0) / 150.0));
        // Each term is a bin's record count times the distance between its share of positives and its midpoint.
        let expected = (11.0 * (1.0 / 11.0 - 0.125_f64).abs() + 5.0 * 0.625 + 9.0 * 0.125) / 25.0;
        assert!((q.calibration_error.unwrap() - expected).abs() < 1e-12);
        let binomial_half_width = 1.96 * (0.76 * 0.24 / 25.0_f64).sqrt();
        assert!((q.accuracy_within.unwrap() - binomial_half_width).abs() < 1e-12);
        let four_per_person = SumProperties { weight: 4.0, ..source(Bins::Probability, 0.0) };
        let clustered = Quality::from_sum(&sum, &four_per_person).unwrap();
        assert!((clustered.accuracy_within.unwrap() - 2.0 * binomial_half_width).abs() < 1e-12);
        let noisy = Quality::from_sum(&sum, &source(Bins::Probability, 1.0)).unwrap();
        assert!(noisy.accuracy_within.unwrap() > binomial_half_width);
        let multiclass = Quality::from_sum(&sum, &source(Bins::Confidence, 0.0)).unwrap();
        assert_eq!((multiclass.accuracy, multiclass.auc), (Some(10.0 / 25.0), None));
    }

    #[test]
    fn malformed_or_negative_sums_give_no_metrics() {
        assert_eq!(Quality::from_sum(&[], &source(Bins::Probability, 1.0)), None);
        assert_eq!(Quality::from_sum(&[1.0; 8], &source(Bins::Probability, 1.0)), None);
        assert_eq!(Quality::from_sum(&[-1.0; 9], &source(Bins::Probability, 1.0)), None);
        assert_eq!(Quality::from_sum(&[f64::NAN; 9], &source(Bins::Probability, 1.0)), None);
    }
}
