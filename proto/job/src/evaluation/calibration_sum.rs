//! Calibration from the sum of an evaluation round: a noisy histogram of predictions by outcome, and the loss.
//!
//! Counts that noise made negative are kept, so that sums over bins stay unbiased. Noise is propagated to each error
//! margin with a first-order approximation (the delta method).

use super::LOSS_CAP;
use super::bins::Bins;
use super::calibration::{
    CURVE_BINS, Calibration, Comparison, LossComparison, Mean, PredictionKind,
};
use super::counts::Counts;
use super::interval::{SumProperties, z_score};
use super::regression::RegressionMetrics;
use crate::model::label_scale::LabelScale;
use crate::spec::{LabelSpec, LabelValues};

/// Minimum number of records in a group of the calibration curve, in standard deviations of the noise in that group's
/// record count.
const MIN_SIGNAL_TO_NOISE: f64 = 5.0;

/// One bin of the histogram.
#[derive(Clone, Copy)]
struct Bin {
    /// The predicted probability in the middle of the bin.
    predicted: f64,
    /// The maximum distance of a prediction in this bin from the bin's middle.
    half_width: f64,
    records: f64,
    /// The noisy number of positive records (binary label), or of records whose most probable class is right
    /// (multiclass label).
    hits: f64,
}

impl Calibration {
    /// Computes calibration from a sum in units of records. `scale` is the label's scale for a continuous or count
    /// target. Returns `None` for models other than classifiers and regressions, and if noise dominates the record
    /// count or the constant prediction's loss.
    #[must_use]
    pub fn from_sum(
        sum: &[f64],
        source: &SumProperties,
        label: &LabelSpec,
        scale: Option<LabelScale>,
    ) -> Option<Self> {
        let counts =
            Counts::from_sum(sum, source.bins).filter(|c| c.exceeds_noise(source.sigma))?;
        if let Bins::Regression { counts: is_count, .. } = source.bins {
            let kind = if is_count { PredictionKind::Count } else { PredictionKind::Number };
            let loss = regression_losses(&counts, source, scale?.loss_normaliser())?;
            return Some(Self::new(kind, loss, Vec::new(), Vec::new()));
        }
        let bins = bins(&counts, source.bins);
        let overall = compare(&bins, source);
        let (kind, loss, mean) = match &label.values {
            LabelValues::Binary { positive, .. } if source.bins.is_binary() => {
                let mean = Mean::from_rate(format!("{} = {positive}", label.column), overall, 1);
                (PredictionKind::Binary, binary_losses(&counts, source)?, mean)
            }
            LabelValues::Classes(classes) => {
                let loss = LossComparison {
                    model: counts.log_loss(),
                    constant: (classes.len() as f64).ln(),
                    margin: z_score(1) * counts.log_loss_noise(source.sigma),
                };
                // Do not test the mean for bias: that test's tolerance is relative to the misclassification rate, and
                // would be far too strict for a rate near 0. The calibration curve is still tested.
                let outcome = "the most probable class".to_owned();
                (PredictionKind::TopClass, loss, Mean { outcome, overall, is_biased: false })
            }
            _ => return None,
        };
        Some(Self::new(kind, loss, vec![mean], curve(&bins, source, counts.records)))
    }
}

/// Pairs each bin's counts with the range of probabilities that it covers.
fn bins(counts: &Counts<'_>, scale: Bins) -> Vec<Bin> {
    let (misses, hits) = counts.by_bin();
    let bin = |(index, (miss, hit)): (usize, (&f64, &f64))| {
        let [start, predicted, end] = [0.0, 0.5, 1.0]
            .map(|offset| scale.probability_at((index as f64 + offset) / hits.len() as f64));
        let half_width = (end - predicted).max(predicted - start);
        Bin { predicted, half_width, records: miss + hit, hits: *hit }
    };
    misses.iter().zip(hits).enumerate().map(bin).collect()
}

/// Compares the predicted and observed rates over all of `bins`, which must together hold at least one record.
fn compare(bins: &[Bin], source: &SumProperties) -> Comparison {
    let records: f64 = bins.iter().map(|bin| bin.records).sum();
    let mean = |value: fn(&Bin) -> f64| bins.iter().map(value).sum::<f64>() / records;
    let predicted = mean(|bin| bin.records * bin.predicted).clamp(0.0, 1.0);
    let observed = mean(|bin| bin.hits).clamp(0.0, 1.0);
    // One more hit changes `observed - predicted` by (1 - p) / records, one more miss by -p / records, where p is the
    // bin's predicted probability.
    let noise_variance_factor =
        mean(|bin| (1.0 - bin.predicted).powi(2) + bin.predicted.powi(2)) / records;
    let sampling_variance = Comparison::rate_variance(observed, records / source.weight);
    let binning_error_bound = mean(|bin| bin.records * bin.half_width).max(0.0);
    let margin = z_score(1)
        * (sampling_variance + source.sigma.powi(2) * noise_variance_factor).sqrt()
        + binning_error_bound;
    Comparison { records, predicted, observed, margin }
}

/// Merges neighbouring bins into groups whose record counts are about equal and clearly exceed their noise.
fn curve(bins: &[Bin], source: &SumProperties, total: f64) -> Vec<Comparison> {
    // `share` is the required size as a fraction of the nominal group size, `total / CURVE_BINS`.
    let is_enough = |records: f64, bins: usize, share: f64| {
        // Each bin has two noisy counts: its hits and its misses.
        let noise = source.sigma * (2.0 * bins as f64).sqrt();
        records >= (share * total / CURVE_BINS as f64).max(MIN_SIGNAL_TO_NOISE * noise).max(1.0)
    };
    let (mut groups, mut start, mut records, mut remaining) = (Vec::new(), 0, 0.0, total);
    for (end, bin) in (1..).zip(bins) {
        records += bin.records;
        remaining -= bin.records;
        // If the remaining bins hold too few records for a group of their own, they join the current group.
        let ends_group =
            is_enough(records, end - start, 1.0) && is_enough(remaining, bins.len() - end, 0.5);
        if ends_group || end == bins.len() {
            groups.push(compare(&bins[start..end], source));
            (start, records) = (end, 0.0);
        }
    }
    groups
}

/// Compares the model's log loss with that of always predicting the observed rate, which is the label's entropy.
fn binary_losses(counts: &Counts<'_>, source: &SumProperties) -> Option<LossComparison> {
    let (negatives, positives) = counts.class_totals()?;
    let [negative_loss, positive_loss] = [negatives, positives].map(|n| -(n / counts.records).ln());
    let constant = (negatives * negative_loss + positives * positive_loss) / counts.records;
    let (model, bins) = (counts.log_loss(), counts.by_bin().0.len() as f64);
    // Squared derivatives of the loss difference with respect to one bin's counts of negative and of positive records,
    // omitting each derivative's factor `1 / records`.
    let squared_derivatives =
        [negative_loss, positive_loss].map(|loss| (loss + model - constant).powi(2));
    let noise_variance_factor = LOSS_CAP.powi(2) + bins * squared_derivatives.iter().sum::<f64>();
    let margin = z_score(1) * source.sigma * noise_variance_factor.sqrt() / counts.records;
    Some(LossComparison { model, constant, margin })
}

/// Compares the model's loss with that of always predicting the training mean. `loss_scale` converts the sum's
/// normalised loss back to the unnormalised loss.
fn regression_losses(
    counts: &Counts<'_>,
    source: &SumProperties,
    loss_scale: f64,
) -> Option<LossComparison> {
    // Return `None` if noise dominates the constant prediction's loss.
    RegressionMetrics::from_counts(counts, source, z_score(1))?.explained?;
    let [_, constant] = counts.regression_means()?;
    let constant_noise = LOSS_CAP * counts.mean_noise(constant, source.sigma);
    let noise = counts.log_loss_noise(source.sigma) + constant_noise;
    Some(LossComparison {
        model: loss_scale * counts.log_loss(),
        constant: loss_scale * LOSS_CAP * constant,
        margin: loss_scale * z_score(1) * noise,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const BINS: usize = 40;

    /// The expected sum of 10,000 records with true log-odds from -3 to 1, for a model that adds `shift` to them.
    fn histogram(shift: f64) -> Vec<f64> {
        let sigmoid = |logit: f64| 1.0 / (1.0 + (-logit).exp());
        let mut sum = vec![0.0; 2 * BINS + 1];
        for record in 0..10_000 {
            let logit = f64::from(record) / 2500.0 - 3.0;
            let (truth, predicted) = (sigmoid(logit), sigmoid(logit + shift));
            let bin = Bins::LogOdds.bin(predicted, BINS);
            sum[bin] += 1.0 - truth;
            sum[BINS + bin] += truth;
            let loss = truth * predicted.ln() + (1.0 - truth) * (1.0 - predicted).ln();
            sum[2 * BINS] -= loss / LOSS_CAP;
        }
        sum
    }

    fn read(sum: &[f64], sigma: f64) -> Option<Calibration> {
        let source = SumProperties { bins: Bins::LogOdds, sigma, weight: 1.0 };
        Calibration::from_sum(sum, &source, &LabelSpec::binary("y", "1", "0"), None)
    }

    #[test]
    fn histogram_distinguishes_a_calibrated_model_from_a_biased_one() {
        let calibrated = read(&histogram(0.0), 0.0).unwrap();
        // The expected values are the mean of the sigmoid over `[-3, 1]`, and the entropy of that rate.
        let overall = calibrated.means[0].overall;
        assert!((overall.observed - 0.3162).abs() < 1e-3 && overall.gap() < 1e-3, "{calibrated:?}");
        assert!((calibrated.loss.constant - 0.6239).abs() < 1e-3 && calibrated.loss.margin == 0.0);
        assert!(!calibrated.is_miscalibrated() && !calibrated.is_worse_than_constant);
        assert!(
            calibrated.curve.len() >= 5 && calibrated.curve.iter().all(|group| group.gap() < 0.01)
        );
        let counted: f64 = calibrated.curve.iter().map(|group| group.records).sum();
        assert!((counted - 10_000.0).abs() < 1e-6);

        let biased = read(&histogram(-1.6), 14.0).unwrap();
        assert!(biased.means[0].is_biased && biased.is_worse_than_constant, "{biased:?}");
        assert_eq!(read(&histogram(-1.6), 2000.0), None, "noise dominates the record count");
    }

    #[test]
    fn noise_alone_raises_no_warning_and_stays_within_the_margins() {
        // A linear congruential generator of uniform values in (0, 1).
        let mut state = 11_u64;
        let mut uniform = move || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            ((state >> 11) as f64 + 0.5) / 9_007_199_254_740_992.0
        };
        let (sum, sigma) = (histogram(0.0), 60.0);
        let exact = read(&sum, 0.0).unwrap().loss;
        let (mut warnings, mut outside_margin) = (0, 0);
        for _ in 0..400 {
            let mut normal =
                || (-2.0 * uniform().ln()).sqrt() * (std::f64::consts::TAU * uniform()).cos();
            let noisy: Vec<f64> = sum.iter().map(|value| value + sigma * normal()).collect();
            let found = read(&noisy, sigma).unwrap();
            warnings += u32::from(found.is_miscalibrated() || found.is_worse_than_constant);
            let error = (found.loss.model - found.loss.constant) - (exact.model - exact.constant);
            outside_margin += u32::from(error.abs() > found.loss.margin);
        }
        // A 95 % margin is expected to be exceeded in 20 of the 400 trials.
        assert!(warnings <= 2 && (6..=36).contains(&outside_margin), "{warnings} {outside_margin}");
    }
}
