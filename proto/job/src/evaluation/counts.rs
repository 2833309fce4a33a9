//! Interprets an evaluation sum as counts, and propagates its noise to each metric.
//!
//! Values that decide early stopping use only `+ - * / sqrt` in a fixed order, so all parties get identical bits. Noise
//! is propagated to first order (the delta method), which is exact in the limit of many records.

use super::LOSS_CAP;
use super::bins::Bins;

/// Number of probability groups for the calibration error.
const CALIBRATION_GROUPS: usize = 20;

/// An evaluation sum: two record counts per bin (`low` and `high`), followed by the total loss divided by `LOSS_CAP`. A
/// language model has a single bin of wrong and correct tokens, counted in units of one full context window.
pub(super) struct Counts<'a> {
    /// Negatives per bin, or wrong predictions for a multiclass model.
    low: &'a [f64],
    /// Positives per bin, or correct predictions for a multiclass model.
    high: &'a [f64],
    loss: f64,
    bins: Bins,
    /// Total number of evaluated records: the sum of all counts, including their noise.
    pub(super) records: f64,
}

impl<'a> Counts<'a> {
    /// Interprets a sum as counts. Returns `None` if it has the wrong shape or the noisy record count is below 1.
    pub(super) fn from_sum(sum: &'a [f64], bins: Bins) -> Option<Self> {
        // The `n` counts must make up an even number of bins, or a single bin if the model is not binary.
        let fits = |n: &usize| *n > 0 && (n.is_multiple_of(4) || (*n == 2 && !bins.is_binary()));
        let count = sum.len().checked_sub(1).filter(fits)? / 2;
        let (low, high) = (sum.get(..count)?, sum.get(count..count * 2)?);
        let records: f64 = low.iter().chain(high).sum();
        let loss = *sum.last()?;
        if !(records.is_finite() && records >= 1.0 && loss.is_finite()) {
            return None;
        }
        Some(Self { low, high, loss, bins, records })
    }

    /// Whether the record count is at least three standard deviations of its noise, and the loss is plausible for that
    /// count. `sigma` is the noise's standard deviation in each value of the sum. Sums that fail this test must be
    /// discarded: once their metrics are clamped to the valid range, they could look like the job's best evaluation.
    pub(super) fn exceeds_noise(&self, sigma: f64) -> bool {
        let noise = sigma * (2.0 * self.bin_count() as f64).sqrt();
        // A record adds at most 1 to `self.loss`, which is in units of `LOSS_CAP`. The factors 3 and 4 are margins in
        // standard deviations of the noise.
        let max_loss = self.records + 4.0 * (sigma + noise);
        self.records >= 3.0 * noise && self.loss >= -4.0 * sigma && self.loss <= max_loss
    }

    /// Returns the counts per bin: negatives and positives, or incorrect and correct predictions.
    pub(super) fn by_bin(&self) -> (&'a [f64], &'a [f64]) {
        (self.low, self.high)
    }

    fn bin_count(&self) -> usize {
        self.low.len()
    }

    /// Returns the fraction of correct predictions.
    pub(super) fn accuracy(&self) -> f64 {
        let half = self.bin_count() / 2;
        let correct: f64 = if self.bins.is_binary() {
            self.low.iter().take(half).chain(self.high.iter().skip(half)).sum()
        } else {
            self.high.iter().sum()
        };
        (correct / self.records).clamp(0.0, 1.0)
    }

    /// Returns the mean cross-entropy in nats, capped at [`LOSS_CAP`] per record.
    pub(super) fn log_loss(&self) -> f64 {
        (self.loss / self.records * LOSS_CAP).clamp(0.0, LOSS_CAP)
    }

    /// Returns a binary model's AUC, counting pairs in the same bin as one half. Counts that noise made negative are
    /// kept, because clamping would bias the AUC towards 0.5.
    pub(super) fn auc(&self) -> Option<f64> {
        let (negatives, positives) = self.class_totals()?;
        let (mut concordant_pairs, mut negatives_below) = (0.0, 0.0);
        for (negative, positive) in self.low.iter().zip(self.high) {
            concordant_pairs += positive * (negatives_below + negative / 2.0);
            negatives_below += negative;
        }
        Some((concordant_pairs / (negatives * positives)).clamp(0.0, 1.0))
    }

    /// Negatives and positives of a binary model, if there is at least one of each.
    pub(super) fn class_totals(&self) -> Option<(f64, f64)> {
        let (negatives, positives) = (self.low.iter().sum(), self.high.iter().sum());
        (self.bins.is_binary() && negatives >= 1.0 && positives >= 1.0)
            .then_some((negatives, positives))
    }

    /// Whether both class counts are at least three standard deviations of their noise. Otherwise the AUC is
    /// meaningless.
    pub(super) fn classes_exceed_noise(&self, sigma: f64) -> bool {
        let min_records = 3.0 * sigma * (self.bin_count() as f64).sqrt();
        self.class_totals()
            .is_some_and(|(negatives, positives)| negatives.min(positives) >= min_records)
    }

    /// Returns the mean absolute error and the mean baseline loss of a regression, each scaled to `[0, 1]`; see
    /// [`super::regression_contribution`]. A record with scaled error `a` and scaled baseline loss `b` adds `a (1 - b)`
    /// to `error_only`, `(1 - a) b` to `baseline_only` and `a b` to `both`.
    pub(super) fn regression_means(&self) -> Option<[f64; 2]> {
        let (Bins::Regression { .. }, [_, baseline_only], [error_only, both]) =
            (self.bins, self.low, self.high)
        else {
            return None;
        };
        Some(
            [error_only + both, baseline_only + both]
                .map(|sum| (sum / self.records).clamp(0.0, 1.0)),
        )
    }

    /// Returns the standard deviation of the noise in `mean`. `mean` must be the sum of `bin_count()` of the counts
    /// divided by the sum of all `2 * bin_count()` counts.
    pub(super) fn mean_noise(&self, mean: f64, sigma: f64) -> f64 {
        let variance =
            self.bin_count() as f64 * sigma * sigma * (1.0 - 2.0 * mean + 2.0 * mean * mean);
        variance.sqrt() / self.records
    }

    /// Returns half the fraction of positive-negative pairs that share a bin, which bounds the AUC's binning error.
    pub(super) fn ties(&self) -> Option<f64> {
        let (negatives, positives) = self.class_totals()?;
        let pairs = self.low.iter().zip(self.high).map(|(low, high)| low.max(0.0) * high.max(0.0));
        Some(pairs.sum::<f64>() / (2.0 * negatives * positives))
    }

    /// Returns the expected calibration error: the record-weighted mean gap between predicted probability and observed
    /// rate. Returns `None` for models without probability bins, such as language models and regressions.
    pub(super) fn calibration_error(&self) -> Option<f64> {
        if self.bin_count() < 2 || !self.bins.has_accuracy() {
            return None;
        }
        let groups = self.groups();
        let total: f64 = groups.iter().map(|group| group.records).sum();
        let error: f64 = groups.iter().map(|group| group.gap.abs()).sum();
        Some(if total > 0.0 { error / total } else { 0.0 })
    }

    /// Merges fine bins into probability groups, because a bin with few records looks miscalibrated by chance.
    fn groups(&self) -> Vec<Group> {
        let mut groups: Vec<Group> = Vec::new();
        let mut last = None;
        for (i, (low, high)) in self.low.iter().zip(self.high).enumerate() {
            let (low, high) = (low.max(0.0), high.max(0.0));
            let (middle, records) = (self.bins.middle(i, self.bin_count()), low + high);
            let group_index = match self.bins {
                Bins::LogOdds => (middle * CALIBRATION_GROUPS as f64) as usize,
                _ => i,
            };
            if last != Some(group_index) {
                groups.push(Group::default());
                last = Some(group_index);
            }
            if let Some(group) = groups.last_mut() {
                group.records += records;
                group.gap += high - records * middle;
                group.sampling_variance += records * middle * (1.0 - middle);
                group.bins += 1.0;
            }
        }
        groups
    }

    /// Returns the noise standard deviation of the accuracy. The accuracy's numerator sums `bin_count()` noisy counts,
    /// and its denominator sums twice as many.
    pub(super) fn accuracy_noise(&self, sigma: f64) -> f64 {
        self.mean_noise(self.accuracy(), sigma)
    }

    /// Standard deviation of the log loss's noise, in nats.
    pub(super) fn log_loss_noise(&self, sigma: f64) -> f64 {
        let (loss, values) = (self.log_loss(), 2.0 * self.bin_count() as f64);
        let variance = sigma * sigma * (LOSS_CAP * LOSS_CAP + loss * loss * values);
        variance.sqrt() / self.records
    }

    /// Returns the standard deviation of the AUC's noise: `sigma` times the norm of the AUC's gradient with respect to
    /// the counts.
    pub(super) fn auc_noise(&self, sigma: f64) -> Option<f64> {
        self.auc_noise_within(sigma, 0..self.bin_count())
    }

    /// As [`Self::auc_noise`], if the counts outside `bins` are exactly 0.
    pub(super) fn auc_noise_within(&self, sigma: f64, bins: std::ops::Range<usize>) -> Option<f64> {
        let gradient = self.auc_gradient()?;
        let squares = gradient.get(bins)?.iter().map(|[low, high]| low * low + high * high);
        Some(sigma * squares.sum::<f64>().sqrt())
    }

    /// Returns the sampling variance of the AUC (DeLong, DeLong and Clarke-Pearson 1988). One misranked record of each
    /// class is added, so that a perfect ranking has a variance too.
    pub(super) fn auc_sampling_variance(&self) -> Option<f64> {
        let (negatives, positives) = self.class_totals()?;
        let counts = self.low.iter().zip(self.high);
        let terms = self
            .auc_gradient()?
            .into_iter()
            .zip(counts)
            .map(|([low, high], (n, p))| n.max(0.0) * low * low + p.max(0.0) * high * high);
        Some(terms.sum::<f64>() + negatives.powi(-2) + positives.powi(-2))
    }

    /// Returns the AUC's derivatives with respect to the negatives and the positives of each bin.
    fn auc_gradient(&self) -> Option<Vec<[f64; 2]>> {
        let (negatives, positives) = self.class_totals()?;
        let auc = self.auc()?;
        let (mut negatives_below, mut positives_above) = (0.0, positives);
        let derivatives = |(negative, positive): (&f64, &f64)| {
            positives_above -= positive;
            let negative_derivative =
                (positives_above + positive / 2.0 - auc * positives) / (negatives * positives);
            let positive_derivative =
                (negatives_below + negative / 2.0 - auc * negatives) / (negatives * positives);
            negatives_below += negative;
            [negative_derivative, positive_derivative]
        };
        Some(self.low.iter().zip(self.high).map(derivatives).collect())
    }

    /// Bounds the effect of noise and sampling on the calibration error: the expected absolute error from each of the
    /// two sources, whose sum is positive even for a perfect model, plus `deviations` standard deviations. `weight` is
    /// the maximum number of records per privacy unit. The bound uses the triangle inequality and the fact that
    /// clamping never moves a count away from its true value.
    pub(super) fn calibration_margin(&self, sigma: f64, weight: f64, deviations: f64) -> f64 {
        // Mean and variance of |x| for a standard normal x.
        let (mean, variance) = (0.797_885, 0.363_381);
        let (mut sum, mut squares) = (0.0, 0.0);
        for group in self.groups() {
            let (noise_variance, sampling_variance) =
                (sigma * sigma * group.bins, weight * group.sampling_variance);
            sum += mean * (noise_variance.sqrt() + sampling_variance.sqrt());
            squares += variance * (noise_variance + sampling_variance);
        }
        let values = 2.0 * self.bin_count() as f64;
        // Clamping a noisy count at zero raises its mean by at most `sigma / sqrt(2 pi)`, about `0.4 sigma`.
        let record_count_error = deviations * sigma * values.sqrt() + 0.4 * sigma * values;
        let error = self.calibration_error().unwrap_or_default();
        (sum + deviations * squares.sqrt() + error * record_count_error) / self.records
    }
}

/// Bins that are merged for the calibration error.
#[derive(Default)]
struct Group {
    records: f64,
    /// Observed minus predicted number of hits: positive records, or correct predictions for a multiclass model.
    gap: f64,
    /// Sampling variance of the number of hits if the model is calibrated.
    sampling_variance: f64,
    bins: f64,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The negatives in four bins, the positives in the same bins, and the loss.
    const SUM: [f64; 9] = [310.0, 40.0, 205.0, 30.0, 21.0, 40.0, 70.0, 190.0, 40.0];

    /// Finite differences agree with the analytic derivatives, for noise with a standard deviation of 3.
    #[test]
    fn noise_propagation_matches_finite_differences() {
        let counts = Counts::from_sum(&SUM, Bins::Probability).unwrap();
        let finite_difference = |metric: &dyn Fn(&Counts<'_>) -> f64| {
            let base = metric(&counts);
            let squares: f64 = (0..SUM.len())
                .map(|i| {
                    let mut perturbed = SUM;
                    perturbed[i] += 1e-4;
                    let change =
                        metric(&Counts::from_sum(&perturbed, Bins::Probability).unwrap()) - base;
                    (change / 1e-4) * (change / 1e-4)
                })
                .sum();
            3.0 * squares.sqrt()
        };
        for (found, metric) in [
            (counts.accuracy_noise(3.0), finite_difference(&|c| c.accuracy())),
            (counts.log_loss_noise(3.0), finite_difference(&|c| c.log_loss())),
            (counts.auc_noise(3.0).unwrap(), finite_difference(&|c| c.auc().unwrap())),
        ] {
            assert!((found / metric - 1.0).abs() < 1e-3, "{found} {metric}");
        }
        assert_eq!(counts.auc_noise(0.0), Some(0.0));
        assert!(
            counts.calibration_margin(3.0, 1.0, 1.96) > counts.calibration_margin(0.0, 1.0, 1.96)
        );
    }

    #[test]
    fn auc_does_not_clamp_negative_noisy_counts() {
        let mut sum = SUM;
        let plain = Counts::from_sum(&sum, Bins::Probability).unwrap().auc().unwrap();
        // Noise that cancels across two adjacent bins of one class barely changes the metric.
        sum[0] += 50.0;
        sum[1] -= 50.0;
        let perturbed = Counts::from_sum(&sum, Bins::Probability).unwrap().auc().unwrap();
        assert!((perturbed - plain).abs() < 0.02, "{plain} {perturbed}");
        assert!(Counts::from_sum(&SUM, Bins::Confidence).unwrap().auc().is_none());
    }

    #[test]
    fn single_bin_sum_is_read_as_language_model_counts() {
        // The tokens fill 100 context windows, a quarter of them are predicted correctly, and the loss is 2 nats per
        // token. The last value is the total loss of 200 divided by `LOSS_CAP`.
        let sum = [75.0, 25.0, 25.0];
        let counts = Counts::from_sum(&sum, Bins::Confidence).unwrap();
        assert_eq!((counts.records, counts.accuracy(), counts.log_loss()), (100.0, 0.25, 2.0));
        assert_eq!((counts.auc(), counts.calibration_error()), (None, None));
        assert!(
            Counts::from_sum(&sum, Bins::Probability).is_none()
                && Counts::from_sum(&[1.0; 7], Bins::Confidence).is_none()
        );
    }
}
