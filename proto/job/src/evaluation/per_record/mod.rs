//! The evaluation of a language model in which each text or person counts once, for the model and its base together.
//!
//! Let `a` and `b` be a privacy unit's mean loss per token under the model and under the base, as fractions of
//! [`LOSS_CAP`], and let `u = 2a - 1` and `v = 2b - 1`. Let `t` be the share of its tokens that the model ranks first.
//! The unit contributes four blocks, each multiplied by its weight:
//!
//! | block | values | largest norm | weight |
//! |---|---|---|---|
//! | matches | the shares of its answers that neither, only the base, only the model and both reproduce | 1 | 0.6 sqrt(2) |
//! | losses | `u`, `v`, `1 - u^2`, `1 - v^2` | sqrt(2) | 0.64 |
//! | square | `(a - b)^2` | 1 | 0.42 sqrt(2) |
//! | tokens | `2t - 1` | 1 | 0.22 sqrt(2) |
//!
//! **Sensitivity.** The shares are not negative and add up to 1. With `x = u^2` in `[0, 1]`, `x + (1 - x)^2 <= 1`, so the
//! variances of the losses cost no sensitivity. The squared norm is therefore at most
//! `2 (0.36 + 0.4096 + 0.1764 + 0.0484) = 1.9888`, below the square of [`RECORD_NORM`](super::RECORD_NORM).
//!
//! Stopping rules read these estimates, so they use only `+ - * / sqrt`, in a fixed order.

#[cfg(test)]
mod tests;

use std::f64::consts::SQRT_2;

use serde::Serialize;

use super::LOSS_CAP;
use super::interval::{EvaluationMetrics, Interval, Reading};

/// Length of the vector. The length of every other evaluation vector is odd, so a sum shows its layout.
pub const PER_RECORD_LEN: usize = 10;

/// The weights of the blocks. They make the gain in loss and in exact matches about equally precise for their uses.
const MATCH_WEIGHT: f64 = 0.6 * SQRT_2;
const LOSS_WEIGHT: f64 = 0.64;
const SQUARE_WEIGHT: f64 = 0.42 * SQRT_2;
const TOKEN_WEIGHT: f64 = 0.22 * SQRT_2;

/// The positions in the vector, after that of the answers that neither model reproduces.
const ONLY_BASE: usize = 1;
const ONLY_MODEL: usize = 2;
const BOTH: usize = 3;
const MODEL_LOSS: usize = 4;
const BASE_LOSS: usize = 5;
const MODEL_SPREAD: usize = 6;
const BASE_SPREAD: usize = 7;
const SQUARE: usize = 8;
const TOKENS: usize = 9;

/// Squared deviations that are added to a sample's own, so that a small sample without variation has an interval too.
/// For shares, this widens the interval at 0 and 1 to about `3 / n`.
const SHARE_PADDING: f64 = 2.0;
const LOSS_PADDING: f64 = 0.25;

/// The models that an evaluation scores on each record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ScoredModels {
    /// The job's model, whose scores then also fill the places of the base.
    Model,
    /// The job's model, and as its base the second model in the job's state, or else the pretrained model without its
    /// adapters.
    ModelAndBase,
}

impl ScoredModels {
    /// Whether a second model is scored.
    #[must_use]
    pub fn has_base(self) -> bool {
        self == Self::ModelAndBase
    }
}

/// One model's result on one answer, conversation or window of text.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct RowScore {
    /// The summed cross-entropy of the target tokens, in nats.
    pub nats: f64,
    /// The number of target tokens that the model ranks first.
    pub correct: u64,
}

/// The results of the model and its base on one answer, conversation or window of text.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ScoredRow {
    /// The number of target tokens.
    pub tokens: u64,
    /// Whether the answer was truncated to the context. It then counts as no exact match, because its end is not scored.
    pub is_cut: bool,
    /// The model's result.
    pub model: RowScore,
    /// The base's result.
    pub base: RowScore,
}

/// Returns the vector of the privacy unit that has these rows. It is zero if they have no target token. A loss that is not
/// finite counts as the cap.
#[must_use]
pub fn unit_vector(rows: &[ScoredRow]) -> [f64; PER_RECORD_LEN] {
    let rows = || rows.iter().filter(|row| row.tokens > 0);
    let (count, tokens) = (rows().count() as f64, rows().map(|row| row.tokens as f64).sum::<f64>());
    let mut vector = [0.0; PER_RECORD_LEN];
    if count == 0.0 {
        return vector;
    }
    let (mut model, mut base, mut correct) = (0.0, 0.0, 0.0);
    for row in rows() {
        let capped = |score: RowScore| {
            let cap = row.tokens as f64;
            if score.nats.is_finite() { (score.nats / LOSS_CAP).clamp(0.0, cap) } else { cap }
        };
        // Greedy decoding reproduces an answer exactly if every one of its tokens is ranked first.
        let matches = |score: RowScore| {
            usize::from(!row.is_cut && score.nats.is_finite() && score.correct >= row.tokens)
        };
        vector[2 * matches(row.model) + matches(row.base)] += MATCH_WEIGHT / count;
        model += capped(row.model) / tokens;
        base += capped(row.base) / tokens;
        correct += row.model.correct.min(row.tokens) as f64 / tokens;
    }
    for (loss, at, spread_at) in [(model, MODEL_LOSS, MODEL_SPREAD), (base, BASE_LOSS, BASE_SPREAD)]
    {
        let centred = 2.0 * loss - 1.0;
        vector[at] = LOSS_WEIGHT * centred;
        vector[spread_at] = LOSS_WEIGHT * (1.0 - centred * centred);
    }
    vector[SQUARE] = SQUARE_WEIGHT * (model - base) * (model - base);
    vector[TOKENS] = TOKEN_WEIGHT * (2.0 * correct - 1.0);
    vector
}

/// A metric of the model and of its base, measured on the same records.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct PairedIntervals {
    /// The model's value.
    pub model: Interval,
    /// The base's value.
    pub base: Interval,
    /// The model's value minus the base's.
    pub difference: Interval,
}

/// A noisy sum of [`unit_vector`]s.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct ScoreSums {
    sum: [f64; PER_RECORD_LEN],
    /// The standard deviation of the noise in each value.
    sigma: f64,
    /// The noisy number of privacy units.
    units: f64,
}

impl ScoreSums {
    /// Reads a sum whose values have noise with the standard deviation `sigma`. Returns `None` if it has another layout,
    /// or if its count of units is below 1 or below three standard deviations of that count's noise.
    #[must_use]
    pub fn from_sum(sum: &[f64], sigma: f64) -> Option<Self> {
        let sum = <[f64; PER_RECORD_LEN]>::try_from(sum).ok()?;
        let units = sum[..=BOTH].iter().sum::<f64>() / MATCH_WEIGHT;
        let is_usable = sum.iter().all(|value| value.is_finite())
            && units >= 0.5_f64.max(3.0 * Self::count_noise(sigma));
        is_usable.then_some(Self { sum, sigma, units })
    }

    /// Returns the standard deviation of the noise in the count of units, if that of each value is `sigma`.
    #[must_use]
    pub fn count_noise(sigma: f64) -> f64 {
        2.0 * sigma / MATCH_WEIGHT
    }

    /// Returns the model's accuracy and loss. `deviations` is the intervals' z-score.
    #[must_use]
    pub fn metrics(&self, deviations: f64) -> EvaluationMetrics {
        EvaluationMetrics {
            records: self.units,
            accuracy: Some(self.share_interval(self.token_accuracy(), deviations)),
            log_loss: self.loss(deviations).model,
            auc: None,
            calibration_error: None,
            misses: None,
            averages_tasks: false,
        }
    }

    /// Returns the mean over the units of their loss in nats per token.
    #[must_use]
    pub fn loss(&self, deviations: f64) -> PairedIntervals {
        let single = |at: usize, spread_at: usize| {
            let mean = self.loss_fraction(at);
            // The variance of `a` is `E a (1 - E a) - E[a (1 - a)]`, where `a (1 - a) = (1 - u^2) / 4`.
            let spread = self.mean(&[(spread_at, 0.25 / LOSS_WEIGHT)]);
            let variance = mean.value * (1.0 - mean.value) - (spread.value - spread.noise).max(0.0);
            let variance = variance + (1.0 - 2.0 * mean.value).abs() * mean.noise;
            self.interval(mean, variance, LOSS_PADDING, deviations).within(0.0, LOSS_CAP)
        };
        let weight = 0.5 / LOSS_WEIGHT;
        let difference = self.mean(&[(MODEL_LOSS, weight), (BASE_LOSS, -weight)]);
        let square = self.mean(&[(SQUARE, 1.0 / SQUARE_WEIGHT)]);
        PairedIntervals {
            model: single(MODEL_LOSS, MODEL_SPREAD),
            base: single(BASE_LOSS, BASE_SPREAD),
            difference: self
                .difference_interval(difference, square, LOSS_PADDING, deviations)
                .within(-1.0, LOSS_CAP),
        }
    }

    /// Returns the mean over the units of the share of their answers that greedy decoding reproduces exactly.
    #[must_use]
    pub fn exact_match(&self, deviations: f64) -> PairedIntervals {
        let weight = 1.0 / MATCH_WEIGHT;
        let share = |first: usize, second: usize| self.mean(&[(first, weight), (second, weight)]);
        let difference = self.mean(&[(ONLY_MODEL, weight), (ONLY_BASE, -weight)]);
        PairedIntervals {
            model: self.share_interval(share(ONLY_MODEL, BOTH), deviations),
            base: self.share_interval(share(ONLY_BASE, BOTH), deviations),
            difference: self
                .difference_interval(
                    difference,
                    share(ONLY_MODEL, ONLY_BASE),
                    SHARE_PADDING,
                    deviations,
                )
                .within(-1.0, 1.0),
        }
    }

    /// Returns the model's loss in nats per token, for stopping rules.
    pub(super) fn log_loss(&self) -> Reading {
        let Reading { value, noise } = self.loss_fraction(MODEL_LOSS);
        Reading { value: value * LOSS_CAP, noise: noise * LOSS_CAP }
    }

    /// Returns the share of tokens that the model ranks first.
    pub(super) fn token_accuracy(&self) -> Reading {
        uncentred(self.mean(&[(TOKENS, 0.5 / TOKEN_WEIGHT)]))
    }

    fn loss_fraction(&self, at: usize) -> Reading {
        uncentred(self.mean(&[(at, 0.5 / LOSS_WEIGHT)]))
    }

    /// Divides a weighted sum of values by the number of units. The noise is propagated to first order.
    fn mean(&self, weights: &[(usize, f64)]) -> Reading {
        let value =
            weights.iter().map(|(at, weight)| weight * self.sum[*at]).sum::<f64>() / self.units;
        let mut gradient = [0.0; PER_RECORD_LEN];
        gradient[..=BOTH].fill(-value / MATCH_WEIGHT);
        weights.iter().for_each(|(at, weight)| gradient[*at] += weight);
        let norm = gradient.iter().map(|slope| slope * slope).sum::<f64>().sqrt();
        Reading { value, noise: self.sigma * norm / self.units }
    }

    fn share_interval(&self, share: Reading, deviations: f64) -> Interval {
        let value = share.value.clamp(0.0, 1.0);
        let variance = value * (1.0 - value) + (1.0 - 2.0 * value).abs() * share.noise;
        self.interval(share, variance, SHARE_PADDING, deviations).within(0.0, 1.0)
    }

    /// `square` is the mean of the squared differences. One standard deviation of its noise is added to it.
    fn difference_interval(
        &self,
        difference: Reading,
        square: Reading,
        padding: f64,
        deviations: f64,
    ) -> Interval {
        let variance = square.value + square.noise - difference.value * difference.value;
        self.interval(difference, variance.min(1.0), padding, deviations)
    }

    /// `variance` is that of one unit's value.
    fn interval(&self, mean: Reading, variance: f64, padding: f64, deviations: f64) -> Interval {
        let sampling = (variance.max(0.0) + padding / self.units) / self.units;
        let margin = deviations * (sampling + mean.noise * mean.noise).sqrt();
        Interval { value: mean.value, low: mean.value - margin, high: mean.value + margin }
    }
}

/// Turns the mean of `x - 1/2` into that of `x`, which lies between 0 and 1.
fn uncentred(mean: Reading) -> Reading {
    Reading { value: (mean.value + 0.5).clamp(0.0, 1.0), ..mean }
}

impl Interval {
    /// Clamps the interval to between `min` and 1, and then multiplies it by `unit`. An estimate beyond a limit keeps its
    /// margin on the other side.
    fn within(self, min: f64, unit: f64) -> Self {
        let (value, margin) = (self.value.clamp(min, 1.0), self.high - self.value);
        let end = |end: f64| end.clamp(min, 1.0) * unit;
        Self { value: value * unit, low: end(value - margin), high: end(value + margin) }
    }
}
