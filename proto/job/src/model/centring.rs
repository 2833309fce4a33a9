//! Centring rounds: the first training rounds of a private linear classifier on embeddings measure the mean embedding.
//!
//! Embeddings share a large common component, which takes most of the clip norm and separates no classes. Later rounds
//! therefore clip the gradient of the same model written for the input `z = s (x - m)`, where `m` is the measured mean
//! and `s` restores the inputs' norm. The model state always holds the weights for `x`, so evaluation, prediction and
//! export know nothing of `m`.
//!
//! **Privacy.** A centring round is an ordinary sum of clipped gradients, at weights of 0 and with every label set to
//! one class. All records then have the same residuals, so the sums of that class's output are proportional to `Σ x` and
//! to the count. The sampling, clipping, noise and cost are those of any training round, and `m` and `s` depend only on
//! published sums.

use serde::{Deserialize, Serialize};

use crate::model::state::ModelState;
use crate::spec::JobSpec;
use crate::spec::training::centring_rounds::check_support;

/// The state stores its sums in this many parts of the clip norm.
const RESOLUTION: f64 = 65_536.0;

/// The inputs are left as they are unless the count exceeds this many standard deviations of its noise.
const MIN_COUNT_DEVIATIONS: f64 = 4.0;

/// The limit on `s`. The spread of almost equal embeddings is the difference of two noisy and almost equal numbers.
const MAX_SCALE: f64 = 4.0;

/// The stored sums begin with the number of measured rounds, the variance of a sum's noise and the count. The sum of
/// the inputs follows.
const HEADER_LEN: usize = 3;

/// The centring rounds of a job, whose parameters are one weight matrix `[outputs, inputs]` and a bias.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Centring {
    rounds: u32,
    inputs: usize,
    outputs: usize,
    /// The class with the largest weight, whose gradients use the most of the clip norm.
    class: usize,
    /// The typical squared norm of `x`.
    squared_norm: f64,
}

/// The map from a linear layer's input `x` to `scale * (x - mean)`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Centre {
    /// One value for each input of the layer.
    pub mean: Vec<f32>,
    /// At least 1.
    pub scale: f32,
}

impl Centring {
    /// The centring rounds of a valid job with this many parameters; `None` if it has none.
    pub(crate) fn from_job(spec: &JobSpec, parameters: usize) -> Option<Self> {
        let rounds = spec.training.centring_rounds.filter(|rounds| *rounds > 0)?;
        let (norm, outputs) = (check_support(spec).ok()?, spec.data.output_width());
        let inputs = parameters.checked_div(outputs)?.checked_sub(1)?;
        let class = spec.data.label.weights().iter().position(|weight| *weight >= 1.0).unwrap_or(0);
        // The norm includes the 1 of the bias.
        Some(Self { rounds, inputs, outputs, class, squared_norm: norm * norm - 1.0 })
    }

    /// Returns the number of values that the state stores.
    pub(crate) fn stored_len(&self) -> usize {
        HEADER_LEN + self.inputs
    }

    /// Returns the label that every record has in a centring round.
    #[must_use]
    pub fn label(&self) -> f32 {
        self.class as f32
    }

    /// Whether the next sum of gradients measures the mean. A lost round is made up for by the next one.
    #[must_use]
    pub fn is_measuring(&self, state: &ModelState) -> bool {
        let measured = state.centring_sums.as_ref().and_then(|sums| sums.first());
        measured.is_some_and(|measured| *measured < i64::from(self.rounds))
    }

    /// Adds a centring round's sum to the state. The sum and its noise's standard deviation are in clip norms.
    pub(crate) fn accumulate(&self, sum: &[f64], noise: f64, state: &mut ModelState) {
        let Some((measured, stored)) =
            state.centring_sums.as_mut().and_then(|s| s.split_first_mut())
        else {
            return;
        };
        *measured += 1;
        // The two classes of a binary model share one output.
        let output = self.class % self.outputs;
        let count = sum[self.outputs * self.inputs + output];
        let inputs = sum.iter().skip(output * self.inputs).copied();
        let values = [noise * noise, count].into_iter().chain(inputs);
        for (total, value) in stored.iter_mut().zip(values) {
            *total = total.saturating_add((value * RESOLUTION) as i64);
        }
    }

    /// Returns the centre of the next round's inputs; `None` while it is being measured, or if noise hides it.
    #[must_use]
    pub fn centre(&self, state: &ModelState) -> Option<Centre> {
        let stored = state.centring_sums.as_ref().filter(|_| !self.is_measuring(state))?;
        let ([_, variance, count], sums) = stored.split_first_chunk::<HEADER_LEN>()?;
        let count = *count as f64;
        let error = (*variance as f64 * RESOLUTION).sqrt() / count.abs();
        let measured: Vec<f64> = sums.iter().map(|sum| *sum as f64 / count).collect();
        let square = measured.iter().fold(0.0, |total, value| total + value * value);
        // Noise adds its variance to the square of each coordinate. The mean is shrunk by the part of its squared norm
        // that is noise (James and Stein 1961), which leaves the inputs a mean square of `squared_norm - removed`.
        let signal = (square - self.inputs as f64 * error * error).min(self.squared_norm);
        (error * MIN_COUNT_DEVIATIONS < 1.0 && signal > 0.0).then(|| {
            let shrinkage = signal / square;
            // One standard error of the count is allowed for, because too large a scale would lengthen every step.
            let removed = (signal * (shrinkage - 2.0 * error)).max(0.0);
            let scale = (self.squared_norm / (self.squared_norm - removed)).sqrt().min(MAX_SCALE);
            let mean = measured.iter().map(|value| (shrinkage * value) as f32).collect();
            Centre { mean, scale: scale as f32 }
        })
    }
}

impl Centre {
    /// Replaces `x` by `z`.
    pub fn apply(&self, input: &mut [f32]) {
        for (value, mean) in input.iter_mut().zip(&self.mean) {
            *value = self.scale * (*value - mean);
        }
    }

    /// Returns the parameters that give `z` the scores that `parameters` give `x`: `W / s` and `b + W m`.
    #[must_use]
    pub fn centred_parameters(&self, parameters: &[f32]) -> Vec<f32> {
        let mut centred = parameters.to_vec();
        for (weights, bias) in self.rows(&mut centred) {
            let mut shifted = f64::from(*bias);
            for (weight, mean) in weights.iter_mut().zip(&self.mean) {
                shifted += f64::from(*weight) * f64::from(*mean);
                *weight /= self.scale;
            }
            *bias = shifted as f32;
        }
        centred
    }

    /// Converts a change of the centred parameters into the same change of the model's own. It is the inverse of
    /// [`Self::centred_parameters`].
    pub(crate) fn uncentre_step(&self, step: &mut [f64]) {
        for (weights, bias) in self.rows(step) {
            for (weight, mean) in weights.iter_mut().zip(&self.mean) {
                *weight *= f64::from(self.scale);
                *bias -= *weight * f64::from(*mean);
            }
        }
    }

    /// Returns each output's weights and bias.
    fn rows<'a, T>(&self, layer: &'a mut [T]) -> impl Iterator<Item = (&'a mut [T], &'a mut T)> {
        let inputs = self.mean.len().max(1);
        let (weights, biases) = layer.split_at_mut(layer.len() / (inputs + 1) * inputs);
        weights.chunks_exact_mut(inputs).zip(biases)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::tests::{JOB, job};

    const CENTRING: Centring =
        Centring { rounds: 2, inputs: 2, outputs: 3, class: 1, squared_norm: 16.0 };

    /// Returns the centre after rounds whose second output sums `count` times `mean`, with this stated noise.
    fn centre(rounds: usize, count: f64, mean: [f64; 2], noise: f64) -> Option<Centre> {
        let centring_sums = Some(vec![0; CENTRING.stored_len()]);
        let mut state = ModelState { centring_sums, ..job(JOB).initial_state() };
        let sum = [9.0, 9.0, count * mean[0], count * mean[1], 9.0, 9.0, 9.0, count, 9.0];
        (0..rounds).for_each(|_| CENTRING.accumulate(&sum, noise, &mut state));
        assert_eq!(CENTRING.is_measuring(&state), rounds < 2);
        CENTRING.centre(&state)
    }

    #[test]
    fn the_centre_is_the_mean_and_its_scale_restores_the_norm() {
        let expected = Centre { mean: vec![-1.0, 11_f32.sqrt()], scale: 2.0 };
        // The residual is positive for the negative class of a binary model, and otherwise negative.
        for count in [500.0, -500.0] {
            let found = centre(2, count, [-1.0, 11_f64.sqrt()], 0.0).unwrap();
            assert!((found.scale - expected.scale).abs() < 1e-5, "{found:?}");
            assert!(found.mean.iter().zip(&expected.mean).all(|(a, b)| (a - b).abs() < 1e-5));
        }
        assert_eq!(centre(1, 500.0, [0.0, 3.0], 0.0), None);
    }

    #[test]
    fn noise_shrinks_the_centre_or_leaves_the_inputs_alone() {
        let [exact, noisy] = [0.0, 100.0].map(|noise| centre(2, 500.0, [0.0, 3.0], noise).unwrap());
        assert!(noisy.mean[1] < exact.mean[1] && (1.0..exact.scale).contains(&noisy.scale));
        assert_eq!(centre(2, 500.0, [0.0, 3.0], 200.0), None);
        assert_eq!(centre(2, 500.0, [0.1, 0.1], 100.0), None);
        assert_eq!(centre(2, 0.0, [0.0, 3.0], 0.0), None);
    }

    #[test]
    fn impossible_sums_give_a_bounded_centre() {
        for mean in [[0.0, 4.0], [1e3, -1e3], [f64::INFINITY, f64::NAN]] {
            let Centre { mean, scale } = centre(2, 500.0, mean, 1.0).unwrap();
            assert!(
                mean[0] * mean[0] + mean[1] * mean[1] <= 16.0 && (1.0..=4.0).contains(&scale),
                "{mean:?} {scale}"
            );
        }
    }

    #[test]
    fn centred_parameters_give_the_same_scores_and_steps_map_back() {
        let centre = Centre { mean: vec![0.5, -2.0], scale: 2.0 };
        let parameters = [1.0, 3.0, -4.0, 0.5, 0.25, -1.0];
        let scores = |p: &[f32], x: [f32; 2]| {
            [0, 1].map(|k| p[2 * k] * x[0] + p[2 * k + 1] * x[1] + p[4 + k])
        };
        let (centred, mut input) = (centre.centred_parameters(&parameters), [3.0, 1.0]);
        centre.apply(&mut input);
        assert_eq!(input, [5.0, 6.0]);
        assert_eq!(scores(&centred, input), scores(&parameters, [3.0, 1.0]));
        let mut step: Vec<f64> = centred.into_iter().map(f64::from).collect();
        centre.uncentre_step(&mut step);
        assert_eq!(step, parameters.map(f64::from));
    }
}
