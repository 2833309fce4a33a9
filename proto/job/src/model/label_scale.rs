//! Scaling of numeric and count labels for training, and the inverse for predictions.
//!
//! Normalised labels make learning speed and signal-to-noise ratio independent of the label's unit of measurement. A
//! numeric label is standardised. A count is divided by a multiple of its mean or standard deviation, whichever is
//! larger. The statistics round estimates the label's mean and standard deviation, as for standardised features. A
//! model output of 0 predicts the label's mean. For counts with an exposure, it predicts a rate: the mean count divided
//! by the geometric mean of the exposures.
//!
//! This module uses the platform's `exp` and `ln`, so no value that parties must agree on may depend on it.

use crate::Normalisation;
use crate::data::count_unit::balanced_unit;
use crate::spec::{DataSpec, LabelSpec, LabelValues};

/// Maximum absolute natural logarithm of an exposure, which allows exposures from about 1e-9 to 1e9.
const MAX_LOG_EXPOSURE: f64 = 20.8;

/// For training, a count is divided by `DEVIATIONS_PER_UNIT * max(mean, standard deviation)`, or by 1 if that product
/// is below 1.
const DEVIATIONS_PER_UNIT: f64 = 4.0;

/// Cap on the assumed standard deviation of log exposures.
const MAX_LOG_EXPOSURE_SD: f64 = 2.0;

/// Maximum number of training targets per record: a count and its Poisson offset.
pub const MAX_LABELS: usize = 2;

/// Maps label cells (a record's label and its exposure, if any) into `[-1, 1]` using only public bounds.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum LabelRange {
    /// A number within bounds.
    Number {
        /// The value that maps to -1.
        min: f64,
        /// The value that maps to 1.
        max: f64,
    },
    /// A count, scaled so that `max` maps to 1.
    Count {
        /// The upper bound of the count.
        max: f64,
        /// Whether each record has an exposure.
        exposed: bool,
        /// Whether each record's unit in training follows its exposure.
        balanced: bool,
    },
}

/// Maps scaled label cells to training targets, and model outputs to predictions.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct LabelScale {
    range: LabelRange,
    /// The prediction for an output of 0, in the label's original unit; for counts, at the typical exposure.
    pub mean: f64,
    /// The divisor that converts a label to a training target, in the label's original unit.
    pub unit: f64,
    /// The mean of `ln(exposure)`. The *typical exposure* is `exp(mean_log_exposure)`, the geometric mean.
    mean_log_exposure: f64,
    /// Standard deviation of the label, in its original unit.
    pub deviation: f64,
    /// Log ratio of the mean exposure to the typical exposure.
    log_mean_excess: f64,
}

/// The error of one prediction.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct PredictionError {
    /// The absolute error, in the label's original unit.
    pub absolute: f64,
    /// The squared error for a number, or the Poisson deviance for a count.
    pub loss: f64,
}

impl LabelRange {
    /// Returns the range of a numeric or count label; `None` for other labels.
    #[must_use]
    pub fn from_label(label: &LabelSpec) -> Option<Self> {
        match label.values {
            LabelValues::Number { min, max } => Some(Self::Number { min, max }),
            LabelValues::Count { max } => {
                Some(Self::Count { max, exposed: label.exposure.is_some(), balanced: false })
            }
            LabelValues::Binary { .. }
            | LabelValues::Classes(_)
            | LabelValues::Targets(_)
            | LabelValues::NextToken => None,
        }
    }

    /// As [`Self::from_label`], with the job's choice of units for training.
    #[must_use]
    pub fn from_data(data: &DataSpec) -> Option<Self> {
        let mut range = Self::from_label(&data.label)?;
        if let Self::Count { balanced, .. } = &mut range {
            *balanced = data.balances_exposures();
        }
        Some(range)
    }

    /// Returns the number of label cells per record in the statistics round.
    #[must_use]
    pub fn cells(self) -> usize {
        if matches!(self, Self::Count { exposed: true, .. }) { 2 } else { 1 }
    }

    /// Returns the number of training targets per record: see [`LabelScale::append_targets`].
    #[must_use]
    pub fn labels(self) -> usize {
        if matches!(self, Self::Count { .. }) { MAX_LABELS } else { 1 }
    }

    /// Clamps and scales a value; `None` for a negative or fractional count.
    #[must_use]
    pub fn scaled(self, value: f64) -> Option<f32> {
        match self {
            Self::Number { min, max } => {
                let share = (value.clamp(min, max) - min) / (max - min);
                Some((2.0 * share - 1.0).clamp(-1.0, 1.0) as f32)
            }
            Self::Count { max, .. } => {
                (value >= 0.0 && value.fract() == 0.0).then(|| (value.min(max) / max) as f32)
            }
        }
    }

    /// Converts a scaled cell back to the label's original unit.
    #[must_use]
    pub fn value(self, scaled: f32) -> f64 {
        match self {
            Self::Number { min, max } => min + (max - min) * (f64::from(scaled) + 1.0) / 2.0,
            Self::Count { max, .. } => (f64::from(scaled) * max).round(),
        }
    }

    /// Whether a value is out of bounds and would be clamped.
    #[must_use]
    pub fn clamps(self, value: f64) -> bool {
        match self {
            Self::Number { min, max } => !(min..=max).contains(&value),
            Self::Count { max, .. } => value > max,
        }
    }

    /// Scales an exposure; `None` unless it is positive and finite.
    #[must_use]
    pub fn scaled_exposure(value: f64) -> Option<f32> {
        let is_valid = value.is_finite() && value > 0.0;
        is_valid.then(|| (value.ln() / MAX_LOG_EXPOSURE).clamp(-1.0, 1.0) as f32)
    }

    /// Converts a scaled cell back to an exposure.
    #[must_use]
    pub fn exposure(scaled: f32) -> f64 {
        (f64::from(scaled) * MAX_LOG_EXPOSURE).exp()
    }

    /// Returns the scale from the statistics round's estimates, or from the bounds if there was no such round.
    #[must_use]
    pub fn scale(self, norm: &Normalisation) -> LabelScale {
        // The label's statistics come last, after those of the features.
        let first = norm.mean.len().saturating_sub(self.cells());
        let value_or = |values: &[f32], at: usize, default: f64| {
            values.get(at).map_or(default, |value| f64::from(*value))
        };
        let (mean, deviation) = (
            value_or(&norm.mean, first, 0.0),
            1.0 / value_or(&norm.inverse_sd, first, 1.0).max(1.0),
        );
        match self {
            Self::Number { min, max } => {
                let half_range = (max - min) / 2.0;
                let (mean, unit) = (min + half_range * (mean + 1.0), half_range * deviation);
                LabelScale {
                    range: self,
                    mean,
                    unit,
                    mean_log_exposure: 0.0,
                    deviation: unit,
                    log_mean_excess: 0.0,
                }
            }
            Self::Count { max, exposed, .. } => {
                // Noise may make the estimated mean zero or negative, so derive a positive floor from the variance: for
                // values from 0 to 1, the mean is at least the variance. The floor is a quarter of the estimated
                // variance.
                let mean = mean.max(deviation * deviation / 4.0) * max;
                let deviation = deviation * max;
                let unit = (DEVIATIONS_PER_UNIT * mean.max(deviation)).max(1.0);
                let mean_log_exposure = if exposed {
                    value_or(&norm.mean, first + 1, 0.0) * MAX_LOG_EXPOSURE
                } else {
                    0.0
                };
                // Assume log-normal exposures, whose mean is `exp(log_exposure_sd^2 / 2)` times their geometric mean.
                let log_exposure_sd =
                    MAX_LOG_EXPOSURE / value_or(&norm.inverse_sd, first + 1, 1.0).max(1.0);
                let log_mean_excess = if exposed {
                    log_exposure_sd.min(MAX_LOG_EXPOSURE_SD).powi(2) / 2.0
                } else {
                    0.0
                };
                LabelScale {
                    range: self,
                    mean,
                    unit,
                    mean_log_exposure,
                    deviation,
                    log_mean_excess,
                }
            }
        }
    }
}

impl LabelScale {
    /// Returns the scale of a numeric or count label; `None` for other labels.
    #[must_use]
    pub fn from_data(data: &DataSpec, norm: &Normalisation) -> Option<Self> {
        LabelRange::from_data(data).map(|range| range.scale(norm))
    }

    /// Appends the training targets for label values that [`LabelRange`] has scaled. A numeric label gives its
    /// standardised value. A count gives `count / unit`, followed by its Poisson offset.
    pub fn append_targets(&self, cells: &[f32], out: &mut Vec<f32>) {
        let Some(value) = cells.first().map(|cell| self.range.value(*cell)) else { return };
        match self.range {
            LabelRange::Number { .. } => out.push(((value - self.mean) / self.unit) as f32),
            LabelRange::Count { balanced, .. } => {
                let exposure = cells.get(1).map(|cell| f64::from(*cell) * MAX_LOG_EXPOSURE);
                let offset = self.offset(exposure);
                // The unit does not depend on the count, so it weights the record without biasing the rate.
                let unit = if balanced {
                    balanced_unit(offset.exp() * self.unit / self.exposure_excess())
                } else {
                    self.unit
                };
                out.push((value / unit) as f32);
                out.push((offset + (self.unit / unit).ln()) as f32);
            }
        }
    }

    /// Returns the mean count in the units of training if exposures are balanced, which bounds the mean curvature.
    #[must_use]
    pub fn balanced_mean(&self) -> Option<f64> {
        let is_balanced = matches!(self.range, LabelRange::Count { balanced: true, .. });
        is_balanced.then(|| self.mean / balanced_unit(self.mean))
    }

    /// Returns the ratio of the mean exposure to the typical one. Noise inflates the estimated spread of the exposures,
    /// so the ratio is limited to what the spread of the counts allows.
    fn exposure_excess(&self) -> f64 {
        let variation = self.deviation / self.mean;
        self.log_mean_excess.exp().min((1.0 + variation * variation).sqrt())
    }

    /// Returns the constant baseline prediction: the label's mean or, for counts with exposures,
    /// `exposure * mean count / mean exposure`. The prediction with exposures is approximate, because noise obscures
    /// the spread of the exposures.
    #[must_use]
    pub fn constant_prediction(&self, exposure: Option<f64>) -> f64 {
        self.prediction(-self.log_mean_excess as f32, exposure)
    }

    /// Returns the error of a prediction. The prediction and the true value are both in the label's original unit.
    #[must_use]
    pub fn error(&self, prediction: f64, label: f64) -> PredictionError {
        let absolute = (prediction - label).abs();
        let loss = match self.range {
            LabelRange::Number { .. } => absolute * absolute,
            LabelRange::Count { .. } => deviance(label, prediction),
        };
        PredictionError { absolute, loss }
    }

    /// Returns the divisor that normalises a [`PredictionError`] loss: twice the label's variance or, for counts, twice
    /// the overdispersion factor `max(variance / mean, 1)`.
    #[must_use]
    pub fn loss_normaliser(&self) -> f64 {
        let variance = self.deviation * self.deviation;
        match self.range {
            LabelRange::Number { .. } => 2.0 * variance,
            LabelRange::Count { .. } => 2.0 * (variance / self.mean).max(1.0),
        }
    }

    /// Returns the Poisson offset: the logarithm of the expected `count / unit` for a model output of 0.
    fn offset(&self, log_exposure: Option<f64>) -> f64 {
        (self.mean / self.unit).ln()
            + log_exposure.map_or(0.0, |exposure| exposure - self.mean_log_exposure)
    }

    /// Converts a model output to the label's original unit: a number within its bounds, or the expected count for the
    /// exposure (1 by default). Returns NaN if the output is NaN.
    #[must_use]
    pub fn prediction(&self, output: f32, exposure: Option<f64>) -> f64 {
        let output = f64::from(output);
        match self.range {
            LabelRange::Number { min, max } => (self.mean + output * self.unit).clamp(min, max),
            LabelRange::Count { max, exposed, .. } => {
                let exposure = exposed.then(|| exposure.unwrap_or(1.0).ln());
                let expected = (output + self.offset(exposure)).exp() * self.unit;
                // `f64::min` would turn NaN into the bound, and so hide that training has diverged.
                if expected > max { max } else { expected }
            }
        }
    }
}

/// Returns the Poisson deviance: twice the log-likelihood ratio against a perfect prediction.
#[must_use]
pub fn deviance(count: f64, expected: f64) -> f64 {
    let log = if count > 0.0 { count * (count / expected).ln() } else { 0.0 };
    2.0 * (log - count + expected)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn norm(mean: &[f32], inverse_sd: &[f32]) -> Normalisation {
        Normalisation { mean: mean.to_vec(), inverse_sd: inverse_sd.to_vec() }
    }

    fn training_targets(range: LabelRange, norm: &Normalisation, cells: &[f32]) -> Vec<f32> {
        let mut out = Vec::new();
        range.scale(norm).append_targets(cells, &mut out);
        assert_eq!((out.len(), cells.len()), (range.labels(), range.cells()));
        out
    }

    #[test]
    fn numeric_label_is_standardised_and_restored() {
        let range = LabelRange::from_label(&LabelSpec::number("weight", 0.0, 200.0)).unwrap();
        assert_eq!(
            [-3.0, 50.0, 999.0].map(|v| range.scaled(v)),
            [Some(-1.0), Some(-0.5), Some(1.0)]
        );
        assert!(range.clamps(-3.0) && range.clamps(201.0) && !range.clamps(200.0));
        // The label's statistics follow the feature's: mean 75, standard deviation 20.
        let norm = norm(&[0.9, -0.25], &[7.0, 5.0]);
        let scale = range.scale(&norm);
        assert!((scale.mean - 75.0).abs() < 1e-5 && (scale.unit - 20.0).abs() < 1e-5);
        assert!((training_targets(range, &norm, &[-0.5])[0] + 1.25).abs() < 1e-6);
        assert!((scale.prediction(-1.25, None) - 50.0).abs() < 1e-5);
        assert_eq!([-90.0, 90.0].map(|output| scale.prediction(output, None)), [0.0, 200.0]);
        assert!(scale.prediction(f32::NAN, None).is_nan());
        let plain = range.scale(&Normalisation::identity(0));
        assert_eq!((plain.mean, plain.unit), (100.0, 100.0));
    }

    #[test]
    fn a_count_is_expected_in_proportion_to_its_exposure() {
        let mut label = LabelSpec::count("visits", 40.0);
        label.exposure = Some("days".into());
        let range = LabelRange::from_label(&label).unwrap();
        let scaled = [3.0, 50.0, -1.0, 2.5].map(|value| range.scaled(value));
        assert_eq!(scaled, [Some(0.075), Some(1.0), None, None]);
        assert!([0.0, -1.0, f64::NAN].iter().all(|e| LabelRange::scaled_exposure(*e).is_none()));
        // Two visits in 30 days on average, with a standard deviation of 2.
        let month = LabelRange::scaled_exposure(30.0).unwrap();
        let norm = norm(&[0.05, month], &[20.0, 9.0]);
        let scale = range.scale(&norm);
        assert!((scale.mean - 2.0).abs() < 1e-6 && (scale.unit - 8.0).abs() < 1e-6);
        assert!(scale.prediction(f32::NAN, Some(30.0)).is_nan());
        let ten_months = LabelRange::scaled_exposure(300.0).unwrap();
        // The scaled count 0.1 is 4 visits, so the target is 4 / 8. In 300 days 20 visits are expected, so the offset
        // is ln(20 / 8).
        let found = training_targets(range, &norm, &[0.1, ten_months]);
        assert!((found[0] - 0.5).abs() < 1e-6 && (found[1] - 2.5_f32.ln()).abs() < 1e-4);
        let predictions =
            [Some(30.0), Some(300.0), None, Some(1e6)].map(|days| scale.prediction(0.0, days));
        for (found, wanted) in predictions.iter().zip([2.0, 20.0, 2.0 / 30.0, 40.0]) {
            assert!((found / wanted - 1.0).abs() < 1e-4, "{found} {wanted}");
        }
    }

    #[test]
    fn prediction_errors_match_worked_examples() {
        let number = LabelRange::from_label(&LabelSpec::number("y", 0.0, 200.0)).unwrap();
        // The standard deviation is 20, so the loss normaliser is 2 * 20^2.
        let scale = number.scale(&norm(&[0.0], &[5.0]));
        assert_eq!(scale.error(70.0, 100.0), PredictionError { absolute: 30.0, loss: 900.0 });
        assert!((scale.loss_normaliser() - 800.0).abs() < 1e-3);
        assert_eq!((deviance(0.0, 1.5), deviance(2.0, 2.0)), (3.0, 0.0));
        assert!((deviance(4.0, 2.0) - 2.0 * (4.0 * 2.0_f64.ln() - 2.0)).abs() < 1e-12);
        let count = LabelRange::from_label(&LabelSpec::count("y", 10.0)).unwrap();
        // A mean of 1 with a variance of 4.
        assert!((count.scale(&norm(&[0.1], &[5.0])).loss_normaliser() - 8.0).abs() < 1e-3);
    }

    #[test]
    fn rare_count_has_unit_scale_and_a_positive_mean_under_noise() {
        let range = LabelRange::from_label(&LabelSpec::count("falls", 1.0)).unwrap();
        let rare = range.scale(&norm(&[0.01], &[10.0]));
        assert!((rare.mean - 0.01).abs() < 1e-8 && rare.unit == 1.0);
        assert!((rare.prediction(0.0, None) - 0.01).abs() < 1e-8);
        assert!(range.scale(&norm(&[-0.02], &[10.0])).mean > 0.0);
    }
}
