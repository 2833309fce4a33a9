//! The running estimate of a recalibration: Newton steps on noisy sums, each damped as in a Kalman filter.
//!
//! A recalibration replaces each score (a raw model output, such as a logit) by `scale * score + shift`. Every
//! coefficient (the scale, and one shift per output) has a variance. A step is multiplied by the gain
//! `variance / (variance + variance of the step's noise)`, so sums without noise give a full step and very noisy sums
//! leave the model nearly unchanged. The code uses only `+ - * /` on f64 in a fixed order, so that all parties get
//! bit-identical results.

use super::{DERIVATIVE_GAIN, DERIVATIVE_WEIGHT, NUMBER_RANGE, Response, SLOPE_WEIGHT, Statistic};
use crate::arithmetic::ln_ratio;

/// Standard deviation of a shift before the first calibration round, in logits. Trees learn their intercept with little
/// bias, whereas the odds from a network trained with clipped gradients are often off by a factor of three.
const FOREST_SHIFT_PRIOR: f64 = 0.25;
const NETWORK_SHIFT_PRIOR: f64 = 1.0;

/// Prior standard deviation of the shift for a continuous target, in standard deviations of the target.
const NUMBER_SHIFT_PRIOR: f64 = 0.1;

/// Standard deviation of the relative error of the scale before the first calibration round.
const SCALE_PRIOR: f64 = 0.3;

/// Relative error of a Newton step, whose curvature is approximate. Each step adds `(STEP_ERROR * damped step)^2` to
/// the coefficient's variance.
const STEP_ERROR: f64 = 0.5;

/// Largest absolute Newton step of a shift, before damping.
const MAX_SHIFT_STEP: f64 = 2.0;

/// The correction of a model's scores: `scale * score + shifts[output]`.
#[derive(Debug, Clone, PartialEq)]
pub struct Adjustment {
    /// The factor on all scores. It is positive, so the ranking of records is unchanged.
    pub scale: f64,
    /// The additive correction for each output.
    pub shifts: Vec<f64>,
    /// The scores of the best constant model, one for each output. The scale stretches scores away from them.
    pub centres: Vec<f64>,
}

/// The current estimates of the scale and the shifts, with their variances.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Fit {
    response: Response,
    scale: f64,
    scale_variance: f64,
    /// The noisy sums of `Statistic::Totals`, such as the number of records in each class. There are
    /// [`Response::coordinates`] of them, and all are positive.
    totals: Vec<f64>,
    shifts: Vec<f64>,
    shift_variances: Vec<f64>,
}

impl Fit {
    /// The fit before the first calibration round: no correction.
    pub(super) fn new(response: Response, is_forest: bool) -> Self {
        let prior = match (response, is_forest) {
            (Response::Number, _) => NUMBER_SHIFT_PRIOR,
            (Response::Rate, _) | (_, false) => NETWORK_SHIFT_PRIOR,
            (_, true) => FOREST_SHIFT_PRIOR,
        };
        Self {
            response,
            scale: 1.0,
            scale_variance: SCALE_PRIOR * SCALE_PRIOR,
            totals: vec![1.0; response.coordinates()],
            shifts: vec![0.0; response.outputs()],
            shift_variances: vec![prior * prior; response.outputs()],
        }
    }

    /// Widens the priors for a model that was trained on persons' clipped totals. Clipping weighs down the rows of those
    /// who have many, so the mean prediction may be far off.
    pub(super) fn for_clipped_persons(mut self) -> Self {
        let prior = if self.response == Response::Number { 0.5 } else { NETWORK_SHIFT_PRIOR };
        self.shift_variances.fill(prior * prior);
        self
    }

    pub(super) fn store(&self, buffer: &mut [f32]) {
        let scalars = [self.scale, self.scale_variance];
        let values = [&scalars[..], &self.totals, &self.shifts, &self.shift_variances].concat();
        buffer.iter_mut().zip(values).for_each(|(slot, value)| *slot = value as f32);
    }

    pub(super) fn load(response: Response, buffer: &[f32]) -> Self {
        let (scale, scale_variance) = (f64::from(buffer[0]), f64::from(buffer[1]));
        let (totals, rest) = buffer[2..].split_at(response.coordinates());
        let (shifts, rest) = rest.split_at(response.outputs());
        let [totals, shifts, shift_variances] = [totals, shifts, &rest[..response.outputs()]]
            .map(|values| values.iter().copied().map(f64::from).collect());
        Self { response, scale, scale_variance, totals, shifts, shift_variances }
    }

    pub(super) fn adjustment(&self) -> Adjustment {
        Adjustment { scale: self.scale, shifts: self.shifts.clone(), centres: self.centres() }
    }

    /// Updates the fit with one round's sums. `sums` has at least [`Response::coordinates`] values, each with noise of
    /// standard deviation `noise`.
    pub(super) fn update(&mut self, statistic: Statistic, sums: &[f64], noise: f64) {
        match (statistic, sums) {
            (Statistic::Totals, _) => {
                let totals = self.totals.iter_mut().zip(sums);
                totals.for_each(|(total, sum)| *total = sum.max(noise).max(1.0));
            }
            (Statistic::Residuals, _) => {
                let bound = self.response.residual_bound();
                for (output, sum) in sums.iter().take(self.shifts.len()).enumerate() {
                    self.update_shift(output, sum * bound, noise * bound);
                }
            }
            (Statistic::Slope, [residual, derivative, ..]) => {
                // If the derivative is below the noise's standard deviation, raise it to that value, which keeps the
                // Newton step small.
                let derivative = derivative.max(noise).max(1e-3);
                let derivative = derivative / (DERIVATIVE_WEIGHT * DERIVATIVE_GAIN);
                self.update_scale(residual / SLOPE_WEIGHT, derivative, noise / SLOPE_WEIGHT);
            }
            (Statistic::Slope | Statistic::Tails, _) => {}
        }
    }

    /// Updates one output's shift. For classes and rates the step is the logarithm of the observed total divided by the
    /// predicted total (iterative scaling: Darroch and Ratcliff 1972), which stays accurate when predictions are
    /// several times too low.
    fn update_shift(&mut self, output: usize, residual: f64, noise: f64) {
        // `observed + residual` is the predicted total. Its floor keeps the ratio `observed / predicted` positive and
        // at most 8 under noise.
        let scaling = |observed: f64, residual: f64| {
            ln_ratio(observed, (observed + residual).max(observed / 8.0))
        };
        let (step, curvature) = match self.response {
            Response::Binary => {
                let (negative, positive) = (self.totals[0], self.totals[1]);
                let step = scaling(positive, residual) - scaling(negative, -residual);
                (step, positive * negative / (positive + negative))
            }
            Response::Number => {
                let curvature = self.totals[0] / NUMBER_RANGE;
                (-residual / curvature, curvature)
            }
            Response::Classes(_) | Response::Rate => {
                (scaling(self.totals[output], residual), self.totals[output])
            }
        };
        let step = step.clamp(-MAX_SHIFT_STEP, MAX_SHIFT_STEP);
        self.shifts[output] += damp(step, noise / curvature, &mut self.shift_variances[output]);
    }

    /// Takes a damped, bounded step in the relative scale, and adjusts the shifts so that a corrected score that equals
    /// its centre ([`Adjustment::centres`]) stays unchanged.
    fn update_scale(&mut self, residual: f64, derivative: f64, noise: f64) {
        // `step` is the relative change of the scale. After damping, one round multiplies the scale by 0.4 to 2, so the
        // scale stays positive.
        let step = (-residual / derivative).clamp(-1.0, 2.0);
        let step = damp(step, noise / derivative, &mut self.scale_variance).clamp(-0.6, 1.0);
        self.scale *= 1.0 + step;
        let centres = self.centres();
        for (shift, centre) in self.shifts.iter_mut().zip(centres) {
            *shift += step * (*shift - centre);
        }
        // Changing the scale also moves the mean prediction, so the shifts become less certain. The effect is smaller
        // for a numeric label, whose scores are nearly centred on the mean.
        let shift_uncertainty =
            STEP_ERROR * step * if self.response == Response::Number { 0.5 } else { 1.0 };
        self.shift_variances
            .iter_mut()
            .for_each(|variance| *variance += shift_uncertainty * shift_uncertainty);
    }

    fn centres(&self) -> Vec<f64> {
        match self.response {
            Response::Binary => vec![ln_ratio(self.totals[1], self.totals[0])],
            Response::Classes(_) => {
                let records: f64 = self.totals.iter().sum();
                self.totals.iter().map(|total| ln_ratio(*total, records)).collect()
            }
            Response::Number | Response::Rate => vec![0.0],
        }
    }
}

/// Returns the damped step, given the standard deviation of its noise. Updates the coefficient's variance.
fn damp(step: f64, deviation: f64, variance: &mut f64) -> f64 {
    let total = *variance + deviation * deviation;
    let gain = if total > 0.0 { *variance / total } else { 1.0 };
    let (damped_step, error) = (gain * step, STEP_ERROR * gain * step);
    *variance = (1.0 - gain) * *variance + error * error;
    damped_step
}
