//! The model state that all parties of a job share, and the deterministic step of the server optimiser.
//!
//! Every node and the aggregator hold this state and compute the next one from the published sum. They use only
//! `+ - * / sqrt` on IEEE floats, in a fixed order and without fused multiply-add or libm. The state is therefore
//! bit-identical on every processor, and a quorum of agencies signs its hash.

pub(crate) mod encoding;
pub(crate) mod group_sums;
pub(crate) mod sections;

use std::sync::Arc;

use std::ops::Range;

use self::sections::{CENTRING_SUMS, LABEL_WATCHES, RECOUNTS, ROW_COUNTS};
use crate::arithmetic::power;
use crate::family::layout::ParameterLayout;
use crate::model::history::{Evaluations, TAG};
use crate::spec::{AdaptiveClip, OptimiserKind, TrainingSpec};
use crate::vectors::are_finite;

/// Model, optimiser and normalisation after `completed` rounds.
#[derive(Debug, Clone, PartialEq)]
pub struct ModelState {
    /// Number of rounds applied so far, including the statistics round.
    pub completed: u32,
    /// Flat parameters, see [`ParameterLayout`].
    pub parameters: Vec<f32>,
    /// The momentum buffer (Adam's first moment), with the same length as `parameters`. Calibration rounds reuse it to
    /// store their fit so far.
    pub momentum: Vec<f32>,
    /// The second moment of Adam or of an adaptive server rule, with the same length as `parameters`. With SGD it is absent,
    /// unless it holds the sum of each parameter's steps for `training.shrinkage`.
    pub second_moment: Option<Vec<f32>>,
    /// SCAFFOLD's server control variate c, the mean of the agencies' control variates; absent without SCAFFOLD.
    pub control: Option<Vec<f32>>,
    /// Means and scales of the numeric features; identity before the statistics round.
    pub normalisation: Normalisation,
    /// The ratio of the next round's clip norm to the clip norm set in the job; absent until adaptive clipping first
    /// updates the norm.
    pub clip_factor: Option<f64>,
    /// The evaluations so far; absent unless the job evaluates periodically.
    pub evaluations: Option<Evaluations>,
    /// The certified fixed-point sums of fairness, analysis or tail rounds, in order, on which later rounds depend. Absent
    /// unless the job has such rounds.
    pub kept_sums: Option<Vec<Vec<i64>>>,
    /// The certified fixed-point counts of rows from the statistics round; absent until then, and in jobs without them.
    pub row_counts: Option<Vec<i64>>,
    /// What the centring rounds have measured so far; absent in jobs without them. [`crate::Centring`] reads it.
    pub centring_sums: Option<Vec<i64>>,
    /// What the training rounds have counted so far; absent before the first, and in jobs without `training.recount`.
    pub recounts: Option<Vec<i64>>,
    /// What those counts say about the labels of each of several targets; absent as `recounts` is, and with one target.
    pub label_watches: Option<Vec<i64>>,
    /// The second model that evaluations score, which no round changes; empty without one.
    /// [`Plan::compared_model`](crate::Plan::compared_model) reads it.
    pub compared: Arc<[f32]>,
}

/// Standardisation of numeric features. `u` is a feature value scaled to `[-1, 1]` by its public bounds.
#[derive(Debug, Clone, PartialEq)]
pub struct Normalisation {
    /// Mean of `u` per numeric feature.
    pub mean: Vec<f32>,
    /// The reciprocal of the standard deviation of `u`, for each numeric feature.
    pub inverse_sd: Vec<f32>,
}

/// Why stored or received state bytes are refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("model state: {0}")]
pub struct StateError(pub String);

const MAGIC: &[u8; 8] = b"TRBSTAT1";
/// Magic bytes of a state with a second moment.
const MAGIC_ADAM: &[u8; 8] = b"TRBSTAT2";
/// Magic bytes of a state with a control variate. No job has both a control variate and a second moment.
const MAGIC_SCAFFOLD: &[u8; 8] = b"TRBSTAT3";

/// The most by which a clip norm grows. The square of a gradient then still fits an `f32`.
const MAX_CLIP_FACTOR: f64 = 1e15;

/// Adam's beta2 and epsilon. They follow Reddi et al. 2021, section 5, except for a smaller epsilon that does not damp
/// the small gradients of large models.
const ADAM_BETA2_AND_EPSILON: (f32, f32) = (0.99, 1e-8);

/// The gradients that an optimiser step decodes and then applies at a time, few enough to stay in the processor's cache.
const STEP_BLOCK: usize = 4096;

/// The noise model for a statistics round's sums.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Noise {
    /// The standard deviation of the noise in each value of the sum; 0 without noise.
    InSums(f64),
    /// Manifest version 1 ignores the noise and floors every variance at 1e-4.
    AsInVersion1,
}

/// Mean and variance of one feature, estimated from sums.
struct Moments {
    mean: f64,
    variance: f64,
    /// The smallest variance that is distinguishable from zero.
    min_variance: f64,
}

/// Minimum variance without noise. Feature values are f32, whose resolution near 1 is 6e-8.
const MIN_VARIANCE: f64 = 1e-13;

impl Moments {
    /// Estimates the mean m and variance v from the count n, the sum t and the sum of squares q. By the delta method,
    /// noise of standard deviation s in each of n, t and q gives `v = q / n - (t / n)^2` a standard error of
    /// `(s / n) * sqrt(1 + 4 m^2 + (v - m^2)^2)`. The variance floor is twice that standard error.
    fn from_sums(moments: &[f64], noise: Noise) -> Self {
        let count = moments[0].max(1.0);
        let mean = (moments[1] / count).clamp(-1.0, 1.0);
        let square = mean * mean;
        let variance = moments[2] / count - square;
        let min_variance = match noise {
            Noise::AsInVersion1 => 1e-4,
            Noise::InSums(noise) => {
                let count_derivative = variance.clamp(0.0, 1.0) - square;
                let standard_error = noise / count
                    * (1.0 + 4.0 * square + count_derivative * count_derivative).sqrt();
                (2.0 * standard_error).clamp(MIN_VARIANCE, 1.0)
            }
        };
        Self { mean, variance, min_variance }
    }
}

impl Normalisation {
    /// Returns the normalisation that leaves every feature unchanged.
    pub fn identity(features: usize) -> Self {
        Self { mean: vec![0.0; features], inverse_sd: vec![1.0; features] }
    }

    /// Estimates the normalisation from the sums `[count, sum u, sum u^2]` per feature. Noise may make the raw moments
    /// impossible, so means are clamped to `[-1, 1]` and variances to between the noise floor and 1.
    pub fn from_sums(sums: &[f64], noise: Noise) -> Self {
        let (mut mean, mut inverse_sd) = (Vec::new(), Vec::new());
        for moments in sums.chunks_exact(3) {
            let Moments { mean: m, variance, min_variance } = Moments::from_sums(moments, noise);
            mean.push(m as f32);
            inverse_sd.push((1.0 / variance.clamp(min_variance, 1.0).sqrt()) as f32);
        }
        Self { mean, inverse_sd }
    }

    /// Whether the values are in the range that [`Normalisation::from_sums`] can produce in any manifest version. The
    /// identity normalisation is within that range.
    pub(crate) fn is_in_range(&self) -> bool {
        let max_scale = (1.0 / MIN_VARIANCE.sqrt()) as f32;
        self.mean.iter().all(|mean| (-1.0..=1.0).contains(mean))
            && self.inverse_sd.iter().all(|scale| (1.0..=max_scale).contains(scale))
    }

    /// Returns the indices of features whose variance is indistinguishable from zero, each with the floor that
    /// [`Normalisation::from_sums`] uses instead.
    pub(crate) fn features_below_noise(sums: &[f64], noise: Noise) -> Vec<(usize, f64)> {
        let moments = sums.chunks_exact(3).map(|moments| Moments::from_sums(moments, noise));
        let below_noise = moments.enumerate().filter(|(_, m)| m.variance <= m.min_variance);
        below_noise.map(|(feature, m)| (feature, m.min_variance)).collect()
    }
}

impl ModelState {
    /// The state every party starts from.
    pub fn initial(layout: &ParameterLayout, numeric_features: usize, seed: u64) -> Self {
        Self {
            completed: 0,
            parameters: layout.initial_parameters(seed),
            momentum: vec![0.0; layout.total()],
            second_moment: None,
            control: None,
            normalisation: Normalisation::identity(numeric_features),
            clip_factor: None,
            evaluations: None,
            kept_sums: None,
            row_counts: None,
            centring_sums: None,
            recounts: None,
            label_watches: None,
            compared: Arc::default(),
        }
    }

    /// Adds the buffers that the optimiser needs.
    #[must_use]
    pub fn with_optimiser(self, kind: OptimiserKind) -> Self {
        let second_moment = match kind {
            OptimiserKind::Sgd => None,
            OptimiserKind::Adam => Some(vec![0.0; self.parameters.len()]),
        };
        Self { second_moment, ..self }
    }

    /// Returns the parameters of the model to publish: those of the best evaluation if the job keeps them, and
    /// otherwise the latest.
    #[must_use]
    pub fn released_parameters(&self) -> &[f32] {
        let best = self.evaluations.as_ref().and_then(|e| e.best.as_ref());
        best.map_or(&self.parameters, |best| &best.parameters)
    }

    /// Adds a zero control variate if the job uses SCAFFOLD.
    #[must_use]
    pub fn with_control(self, training: &TrainingSpec) -> Self {
        let scaffold = training.local.is_some_and(|local| local.scaffold);
        let control = scaffold.then(|| vec![0.0; self.parameters.len()]);
        Self { control, ..self }
    }

    /// Whether every number of the model, and of its control variate, is finite.
    pub fn is_finite(&self) -> bool {
        are_finite(&self.parameters) && self.control.as_deref().is_none_or(are_finite)
    }

    /// Whether each of the optimiser's vectors has one value per parameter. The steps index them on that assumption.
    pub(crate) fn has_matching_vectors(&self) -> bool {
        let vectors = [Some(&self.momentum), self.second_moment.as_ref(), self.control.as_ref()];
        vectors.into_iter().flatten().all(|vector| vector.len() == self.parameters.len())
    }

    /// Returns the ratio of the next training round's clip norm to the clip norm set in the job.
    pub fn clip_factor(&self) -> f64 {
        self.clip_factor.unwrap_or(1.0)
    }

    /// Updates the adaptive clip norm. `count` is a noisy sum to which each sampled privacy unit adds 1/2 if its
    /// contribution is within the clip norm and -1/2 otherwise. `batch` is the expected number of units.
    ///
    /// The rule is the first-order approximation of Andrew et al.'s `exp(-rate (b - quantile))`, where b is the
    /// unclipped fraction, so it needs no libm. The norm changes by at most a factor of 2 per round and 1,000 in total.
    pub fn adapt_clip(&mut self, rule: &AdaptiveClip, count: f64, batch: f64) {
        let unclipped_fraction = count / batch + 0.5;
        let step =
            (1.0 - rule.learning_rate * (unclipped_fraction - rule.quantile)).clamp(0.5, 2.0);
        self.clip_factor = Some((self.clip_factor() * step).clamp(1e-3, 1e3));
    }

    /// Raises the clip norm of a job without noise after a round that has clipped this share of its units. The norm never
    /// falls, because such a job's sums resolve gradients of a millionth of it.
    pub(crate) fn widen_clip(&mut self, clipped_share: f64) {
        let steps = [(0.5, 256.0), (0.01, 16.0), (0.0, 4.0)];
        let step = steps.into_iter().find(|(share, _)| clipped_share > *share);
        let factor = self.clip_factor() * step.map_or(1.0, |(_, step)| step);
        self.clip_factor = Some(factor.min(MAX_CLIP_FACTOR));
    }

    /// Applies one training round with the gradient `sum / divisor`. A state without a second moment uses
    /// heavy-ball SGD; otherwise the job's server rule or Adam is used. `sums` has one value per parameter, which is an
    /// integer except with the compact encoding, whose random rotation the caller has already inverted.
    ///
    /// `divisor` is the sum's fixed-point scale times the public expected batch size. That is the sampling rate times the agencies' total declared records, reduced
    /// for any holdout and repair. With local training, it is the number of agencies. `training_round` counts from 0.
    /// The parameters in the ascending ranges `pretrained` have the job's rate for pretrained tensors.
    pub fn apply_training(
        &mut self,
        training: &TrainingSpec,
        training_round: u32,
        sums: impl Iterator<Item = f64>,
        divisor: f64,
        pretrained: &[Range<usize>],
    ) {
        let count = self.parameters.len();
        let (mut block, mut filled, mut first) = (vec![0.0; STEP_BLOCK.min(count)], 0, 0);
        sums.take(count).for_each(|sum| {
            block[filled] = (sum / divisor) as f32;
            filled += 1;
            if filled == STEP_BLOCK {
                let range = first..first + STEP_BLOCK;
                self.step_block(training, training_round, pretrained, range, &block);
                (filled, first) = (0, first + STEP_BLOCK);
            }
        });
        self.step_block(training, training_round, pretrained, first..count, &block[..filled]);
        self.completed += 1;
    }

    /// Moves a range of the parameters, each at its rate. `gradients` has one value for each.
    fn step_block(
        &mut self,
        training: &TrainingSpec,
        training_round: u32,
        pretrained: &[Range<usize>],
        block: Range<usize>,
        gradients: &[f32],
    ) {
        let rate = training.learning_rate_at(training_round);
        let pretrained_rate = training.pretrained_rate_at(training_round).unwrap_or(rate);
        let ends =
            pretrained.iter().flat_map(|own| [(own.start, rate), (own.end, pretrained_rate)]);
        let mut first = block.start;
        for (end, rate) in ends.chain([(block.end, rate)]) {
            let end = end.clamp(first, block.end);
            if first < end {
                let gradients = &gradients[first - block.start..end - block.start];
                self.step_range(training, training_round, rate, first..end, gradients);
            }
            first = end;
        }
    }

    /// Moves a range of the parameters at one rate, and takes a gradient for each.
    fn step_range(
        &mut self,
        training: &TrainingSpec,
        training_round: u32,
        rate: f32,
        range: Range<usize>,
        gradients: &[f32],
    ) {
        let gradients = gradients.iter().copied();
        let parameters = &mut self.parameters[range.clone()];
        if training.weight_decay != 0.0 {
            let kept = 1.0 - rate * training.weight_decay;
            parameters.iter_mut().for_each(|parameter| *parameter *= kept);
        }
        let threshold = training.shrinkage.unwrap_or(0.0);
        let momentum = &mut self.momentum[range.clone()];
        let parameters_and_momentum = parameters.iter_mut().zip(momentum);
        let third = self.second_moment.as_mut().map(|all| &mut all[range]);
        match (third, &training.server) {
            (Some(second_moments), Some(rule)) => {
                for (((p, m), v), g) in parameters_and_momentum.zip(second_moments).zip(gradients) {
                    rule.step(rate, g, p, m, v);
                }
            }
            (Some(steps), None) if threshold > 0.0 => {
                let excess = |sum: f32| sum - sum.clamp(-threshold, threshold);
                for (((p, m), sum), g) in parameters_and_momentum.zip(steps).zip(gradients) {
                    *m = training.momentum * *m + g;
                    let before = excess(*sum);
                    *sum -= rate * *m;
                    *p += excess(*sum) - before;
                }
            }
            (Some(second_moments), None) => {
                let (beta1, (decay, epsilon)) = (training.momentum, ADAM_BETA2_AND_EPSILON);
                let unbias =
                    |decay: f32| (1.0 - power(f64::from(decay), training_round + 1)) as f32;
                let (first_bias_correction, second_bias_correction) =
                    (unbias(beta1), unbias(decay));
                for (((p, m), s), g) in parameters_and_momentum.zip(second_moments).zip(gradients) {
                    *m = beta1 * *m + (1.0 - beta1) * g;
                    *s = decay * *s + (1.0 - decay) * (g * g);
                    *p -= rate * (*m / first_bias_correction)
                        / ((*s / second_bias_correction).sqrt() + epsilon);
                }
            }
            (None, _) => {
                for ((p, m), g) in parameters_and_momentum.zip(gradients) {
                    *m = training.momentum * *m + g;
                    *p -= rate * *m;
                }
            }
        }
    }

    /// Decodes a state's canonical bytes, given the numbers of parameters and numeric features, the length of an
    /// evaluation sum, and the lengths of the stored fairness or analysis sums. Any other shape is rejected. See
    /// [`Plan::read_state`](crate::Plan::read_state).
    pub(crate) fn decode(
        bytes: &[u8],
        parameters: usize,
        features: usize,
        evaluation_len: usize,
        stored_sum_lengths: &[usize],
    ) -> Result<Self, StateError> {
        let adam = bytes.starts_with(MAGIC_ADAM);
        let scaffold = bytes.starts_with(MAGIC_SCAFFOLD);
        let expected = fixed_len(parameters, adam || scaffold, features);
        let length_error = || StateError(format!("{} bytes, expected {expected}", bytes.len()));
        let (bytes, rest) = bytes.split_at_checked(expected).ok_or_else(length_error)?;
        // Seven optional sections follow: the clip factor, which has no tag, and then the row counts, the centring sums,
        // the recounts, the label watches, the stored sums and the evaluations, which each begin with an 8-byte tag.
        let tags =
            [TAG, group_sums::TAG, ROW_COUNTS.0, CENTRING_SUMS.0, RECOUNTS.0, LABEL_WATCHES.0];
        let (clip_factor, rest) = match rest.split_first_chunk() {
            Some((factor, rest)) if !tags.contains(&factor) => {
                (Some(f64::from_le_bytes(*factor)), rest)
            }
            _ => (None, rest),
        };
        if clip_factor.is_some_and(|f| !(1e-6..=MAX_CLIP_FACTOR).contains(&f)) {
            return Err(StateError("the adaptive clip norm is out of bounds".into()));
        }
        let (row_counts, rest) = ROW_COUNTS.decode(rest).ok_or_else(length_error)?;
        let (centring_sums, rest) = CENTRING_SUMS.decode(rest).ok_or_else(length_error)?;
        let (recounts, rest) = RECOUNTS.decode(rest).ok_or_else(length_error)?;
        let (label_watches, rest) = LABEL_WATCHES.decode(rest).ok_or_else(length_error)?;
        let (kept_sums, rest) = if rest.starts_with(group_sums::TAG) {
            group_sums::decode(rest, stored_sum_lengths).map(|(sums, rest)| (Some(sums), rest))
        } else {
            Some((None, rest))
        }
        .ok_or_else(length_error)?;
        let evaluations = match rest {
            [] => None,
            rest => Some(
                Evaluations::decode(rest, parameters, evaluation_len).ok_or_else(length_error)?,
            ),
        };
        // The header is 8 magic bytes, then the numbers of completed rounds, parameters and features as u32.
        let (header, body) = bytes.split_at(20);
        let word = |i: usize| {
            let mut w = [0; 4];
            w.copy_from_slice(&header[8 + i * 4..12 + i * 4]);
            u32::from_le_bytes(w)
        };
        if !adam && !scaffold && &header[..8] != MAGIC {
            return Err(StateError("unknown format".into()));
        }
        if word(1) as usize != parameters || word(2) as usize != features {
            return Err(StateError(
                "the parameter or feature count does not match the job's model".into(),
            ));
        }
        let mut floats = body.chunks_exact(4).map(|c| f32::from_le_bytes([c[0], c[1], c[2], c[3]]));
        let mut take = |n: usize| -> Vec<f32> { floats.by_ref().take(n).collect() };
        Ok(Self {
            completed: word(0),
            parameters: take(parameters),
            momentum: take(parameters),
            second_moment: adam.then(|| take(parameters)),
            control: scaffold.then(|| take(parameters)),
            normalisation: Normalisation { mean: take(features), inverse_sd: take(features) },
            clip_factor,
            evaluations,
            kept_sums,
            row_counts,
            centring_sums,
            recounts,
            label_watches,
            compared: Arc::default(),
        })
    }
}

/// Returns the encoded size in bytes of the 20-byte header, the two or three model-sized vectors and the normalisation.
pub(crate) fn fixed_len(parameters: usize, has_third_vector: bool, features: usize) -> usize {
    20 + (parameters * (2 + usize::from(has_third_vector)) + features * 2) * 4
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::family;
    use crate::manifest::JobHash;
    use crate::spec::ModelSpec;

    fn state() -> ModelState {
        let layout =
            ParameterLayout::from_model(&ModelSpec::Mlp(family::Mlp { hidden: vec![3] }), 2, 1);
        ModelState::initial(&layout, 2, 1)
    }

    #[test]
    fn bytes_round_trip_and_foreign_bytes_are_refused() {
        let state = state();
        let bytes = state.encode();
        let d = state.parameters.len();
        assert_eq!(ModelState::decode(&bytes, d, 2, 0, &[]).unwrap(), state);
        assert!(ModelState::decode(&bytes[1..], d, 2, 0, &[]).is_err());
        assert!(ModelState::decode(&bytes, d + 1, 2, 0, &[]).is_err());
        let mut other = bytes.clone();
        other[0] ^= 1;
        assert!(ModelState::decode(&other, d, 2, 0, &[]).is_err());
    }

    #[test]
    fn shrinkage_keeps_a_parameter_at_its_start_until_its_steps_exceed_the_threshold() {
        let training = TrainingSpec {
            rounds: 9,
            learning_rate: 1.0,
            shrinkage: Some(1.0),
            ..TrainingSpec::default()
        };
        let (parameters, zeros) = (vec![5.0; 3], vec![0.0; 3]);
        let mut s = ModelState {
            parameters,
            momentum: zeros.clone(),
            second_moment: Some(zeros),
            ..state()
        };
        s.apply_training(&training, 0, [0.75, 0.75, -3.0].into_iter(), 1.0, &[]);
        assert_eq!(s.parameters, [5.0, 5.0, 7.0]);
        s.apply_training(&training, 1, [0.75, -1.0, 2.5].into_iter(), 1.0, &[]);
        assert_eq!(s.parameters, [4.5, 5.0, 5.0]);
    }

    #[test]
    fn a_step_over_several_blocks_moves_each_parameter_at_its_own_rate() {
        let training = TrainingSpec {
            rounds: 9,
            learning_rate: 0.3,
            pretrained_learning_rate: Some(0.01),
            momentum: 0.9,
            weight_decay: 0.1,
            ..TrainingSpec::default()
        };
        let pretrained = [5..STEP_BLOCK + 1, 2 * STEP_BLOCK - 1..2 * STEP_BLOCK];
        for count in [2 * STEP_BLOCK, 2 * STEP_BLOCK + 7] {
            let (parameters, momentum) = (vec![1.0; count], vec![0.5; count]);
            let mut s = ModelState { parameters, momentum, ..state() };
            s.apply_training(&training, 0, (0..count + 2).map(|i| i as f64), 21.0, &pretrained);
            for i in 0..count {
                let rate = if pretrained.iter().any(|range| range.contains(&i)) {
                    training.pretrained_rate_at(0).unwrap()
                } else {
                    training.learning_rate_at(0)
                };
                let momentum = 0.9 * 0.5 + (i as f64 / 21.0) as f32;
                let parameter = (1.0 - rate * 0.1) - rate * momentum;
                assert_eq!((s.parameters[i], s.momentum[i]), (parameter, momentum), "{i}");
            }
        }
    }

    #[test]
    fn a_shared_state_is_written_from_its_own_memory() {
        let state = Arc::new(state());
        let shared = encoding::EncodedState::Shared(state.clone());
        let (mut bytes, mut addresses) = (Vec::new(), Vec::new());
        shared.write(&mut |chunk| {
            bytes.extend_from_slice(chunk);
            addresses.push(chunk.as_ptr().addr());
        });
        assert_eq!((shared.size(), &bytes), (bytes.len(), &state.encode()));
        assert_eq!(bytes[20..24], state.parameters[0].to_le_bytes());
        assert!(cfg!(target_endian = "big") || addresses[1] == state.parameters.as_ptr().addr());
    }

    #[test]
    fn clip_norm_follows_the_quantile_and_is_encoded_with_the_state() {
        let rule = AdaptiveClip { quantile: 0.5, learning_rate: 0.2, ..AdaptiveClip::default() };
        let mut s = state();
        let plain = s.encode();
        // The clip norm shrinks if none of the 100 units is clipped, grows if all are, and is unchanged if half are.
        s.adapt_clip(&rule, 50.0, 100.0);
        assert_eq!(s.clip_factor(), 0.9);
        s.adapt_clip(&rule, -50.0, 100.0);
        assert!((s.clip_factor() - 0.99).abs() < 1e-12);
        let before = s.clip_factor();
        s.adapt_clip(&rule, 0.0, 100.0);
        assert_eq!(s.clip_factor(), before);
        let (bytes, d) = (s.encode(), s.parameters.len());
        assert_eq!(bytes.len(), plain.len() + 8);
        assert_eq!(ModelState::decode(&bytes, d, 2, 0, &[]).unwrap(), s);
        // Even extreme noise changes the norm by at most a factor of two per round, and never beyond its bounds.
        for _ in 0..100 {
            s.adapt_clip(&rule, -1e9, 1.0);
        }
        assert_eq!(s.clip_factor(), 1e3);
        s.clip_factor = Some(f64::NAN);
        assert!(ModelState::decode(&s.encode(), d, 2, 0, &[]).is_err());
    }

    #[test]
    fn evaluations_are_encoded_and_hashed_with_the_state() {
        use crate::model::history::BestEvaluation;
        let mut s = state();
        let (d, job) = (s.parameters.len(), JobHash([1; 32]));
        let plain = s.hash(&job);
        s.evaluations = Some(Evaluations::default());
        let with_empty_history = s.hash(&job);
        let evaluations = s.evaluations.as_mut().unwrap();
        evaluations.sums = vec![vec![1, -2, 3], vec![4, 5, 6]];
        let with_two_evaluations = s.hash(&job);
        let best = BestEvaluation { evaluation: 1, parameters: vec![0.5; d] };
        s.evaluations.as_mut().unwrap().best = Some(best);
        let hashes = [plain, with_empty_history, with_two_evaluations, s.hash(&job)];
        assert!((0..4).all(|i| (0..i).all(|j| hashes[i] != hashes[j])));
        assert_eq!(s.released_parameters(), vec![0.5; d]);
        for factor in [None, Some(0.5)] {
            s.clip_factor = factor;
            let bytes = s.encode();
            assert_eq!(ModelState::decode(&bytes, d, 2, 3, &[]).unwrap(), s);
            assert!(ModelState::decode(&bytes[..bytes.len() - 1], d, 2, 3, &[]).is_err());
            assert!(ModelState::decode(&[&bytes[..], &[0]].concat(), d, 2, 3, &[]).is_err());
        }
    }

    #[test]
    fn a_training_step_is_heavy_ball_sgd() {
        let training = TrainingSpec {
            algorithm: None,
            exact_mean: false,
            strategy: None,
            rounds: 2,
            learning_rate: 0.5,
            final_learning_rate: None,
            weight_decay: 0.0,
            momentum: 0.5,
            optimiser: OptimiserKind::Sgd,
            seed: 0,
            server: None,
            local: None,
            weighting: None,
            max_agency_weight: None,
            min_weight_share: None,
            shrinkage: None,
            pretrained_learning_rate: None,
            new_layers: None,
            personal: Vec::new(),
            calibration_rounds: 0,
            tail_rounds: None,
            centring_rounds: None,
            recount: None,
            count_unusable_files: None,
            account_for_targets: None,
        };
        let mut s = state();
        let before = s.parameters[0];
        // Each gradient is 200 / (10 * 10) = 2, so the momentum buffer is 2 and then 3. The count 99 only needs to
        // cover all parameters.
        let sums = || std::iter::repeat_n(200.0, 99);
        s.apply_training(&training, 0, sums(), 100.0, &[]);
        assert_eq!(s.parameters[0], before - 0.5 * 2.0);
        let after_one = s.parameters[0];
        s.apply_training(&training, 1, sums(), 100.0, &[]);
        assert_eq!(s.parameters[0], after_one - 0.5 * 3.0);
        assert_eq!(s.completed, 2);
    }

    #[test]
    fn adaptive_step_updates_second_moments_that_are_encoded_and_hashed() {
        use crate::spec::training::server_rule::{Rule, ServerRule};
        let rule = ServerRule { rule: Rule::Yogi, beta1: 0.0, beta2: 0.5, tau: 0.5 };
        let training = TrainingSpec {
            algorithm: None,
            exact_mean: false,
            strategy: None,
            rounds: 2,
            learning_rate: 0.5,
            final_learning_rate: None,
            weight_decay: 0.0,
            momentum: 0.0,
            optimiser: OptimiserKind::Sgd,
            seed: 0,
            server: Some(rule),
            local: None,
            weighting: None,
            max_agency_weight: None,
            min_weight_share: None,
            shrinkage: None,
            pretrained_learning_rate: None,
            new_layers: None,
            personal: Vec::new(),
            calibration_rounds: 0,
            tail_rounds: None,
            centring_rounds: None,
            recount: None,
            count_unusable_files: None,
            account_for_targets: None,
        };
        let mut s = state();
        let d = s.parameters.len();
        s.second_moment = Some(rule.initial(d));
        let before = s.parameters[0];
        let plain = state().encode().len();
        s.apply_training(&training, 0, std::iter::repeat_n(200.0, d), 100.0, &[]);
        // The second moment is 0.25 + 0.5 * 4, and the step is 0.5 * 2 / (1.5 + 0.5).
        assert_eq!((s.second_moment.as_ref().unwrap()[0], s.parameters[0]), (2.25, before - 0.5));
        let bytes = s.encode();
        assert_eq!(bytes.len(), plain + 4 * d);
        assert_eq!(ModelState::decode(&bytes, d, 2, 0, &[]).unwrap(), s);
        let mut other = s.clone();
        other.second_moment.as_mut().unwrap()[1] += 1.0;
        assert_ne!(other.hash(&JobHash([1; 32])), s.hash(&JobHash([1; 32])));
    }

    #[test]
    fn adam_matches_its_definition_and_its_state_round_trips() {
        let training = TrainingSpec {
            algorithm: None,
            exact_mean: false,
            strategy: None,
            rounds: 3,
            learning_rate: 0.1,
            final_learning_rate: None,
            weight_decay: 0.0,
            momentum: 0.9,
            optimiser: OptimiserKind::Adam,
            seed: 0,
            server: None,
            local: None,
            weighting: None,
            max_agency_weight: None,
            min_weight_share: None,
            shrinkage: None,
            pretrained_learning_rate: None,
            new_layers: None,
            personal: Vec::new(),
            calibration_rounds: 0,
            tail_rounds: None,
            centring_rounds: None,
            recount: None,
            count_unusable_files: None,
            account_for_targets: None,
        };
        let mut s = state().with_optimiser(OptimiserKind::Adam);
        let d = s.parameters.len();
        let mut expected = f64::from(s.parameters[0]);
        let (mut m, mut v) = (0.0f64, 0.0f64);
        for (round, sum) in [(0u32, 50i64), (1, -20), (2, 5)] {
            s.apply_training(&training, round, std::iter::repeat_n(sum as f64, d), 100.0, &[]);
            let g = sum as f64 / 100.0;
            m = 0.9 * m + 0.1 * g;
            v = 0.99 * v + 0.01 * g * g;
            let t = round as i32 + 1;
            let (m_hat, v_hat) = (m / (1.0 - 0.9f64.powi(t)), v / (1.0 - 0.99f64.powi(t)));
            expected -= 0.1 * m_hat / (v_hat.sqrt() + 1e-8);
            assert!((f64::from(s.parameters[0]) - expected).abs() < 1e-5, "{round}");
        }
        let bytes = s.encode();
        assert_eq!(ModelState::decode(&bytes, d, 2, 0, &[]).unwrap(), s);
        // An Adam state with SGD's magic bytes is rejected, and vice versa.
        let mut other = bytes.clone();
        other[7] = b'1';
        assert!(ModelState::decode(&other, d, 2, 0, &[]).is_err());
        let mut short = state().encode();
        short[7] = b'2';
        assert!(ModelState::decode(&short, d, 2, 0, &[]).is_err());
        s.clip_factor = Some(2.0);
        assert_eq!(ModelState::decode(&s.encode(), d, 2, 0, &[]).unwrap(), s);
    }

    #[test]
    fn state_hash_depends_on_the_job_the_momentum_and_the_round() {
        let (a, job) = (state(), JobHash([1; 32]));
        let mut b = a.clone();
        b.momentum[0] = 1.0;
        let mut c = a.clone();
        c.completed = 1;
        assert_ne!(a.hash(&job), b.hash(&job));
        assert_ne!(a.hash(&job), c.hash(&job));
        assert_ne!(a.hash(&job), a.hash(&JobHash([2; 32])));
    }

    #[test]
    fn impossible_noisy_moments_are_clamped() {
        // Each feature has a count, a sum and a sum of squares. The first feature's sums are impossible; the second
        // feature has the mean 0 and the variance 0.25.
        let sums = [-5.0, 100.0, -3.0, 100.0, 0.0, 25.0];
        let n = Normalisation::from_sums(&sums, Noise::AsInVersion1);
        assert_eq!(n.mean, [1.0, 0.0]);
        assert_eq!(n.inverse_sd, [100.0, 2.0]);
        assert!(n.is_in_range() && Normalisation::identity(2).is_in_range());
        let n = Normalisation::from_sums(&sums, Noise::InSums(5.0));
        assert_eq!(n.inverse_sd, [1.0, 2.0]);
    }

    /// A thousand values from 0 to 3, with public bounds that are much wider, such as 0 to 3,000.
    #[test]
    fn narrow_column_is_standardised_down_to_the_noise_floor() {
        for (width, noise, is_below_noise) in [
            (3e3, 0.0, false),
            (3e6, 0.0, false),
            (3e10, 0.0, true),
            (3e3, 5.0, true),
            (6.0, 5.0, false),
        ] {
            let cells = (0..1000).map(|i| f64::from(i % 4) * 2.0 / width - 1.0);
            let add = |[n, t, q]: [f64; 3], u: f64| [n + 1.0, t + u, q + u * u];
            let (sums, noise) = (cells.fold([0.0; 3], add), Noise::InSums(noise));
            let found = Normalisation::from_sums(&sums, noise);
            assert!(found.is_in_range(), "{width}");
            assert_eq!(
                Normalisation::features_below_noise(&sums, noise).len(),
                usize::from(is_below_noise),
                "{width}"
            );
            // This is the standard deviation after standardisation. The values 0 to 3 have the variance 1.25.
            let spread = 1.25_f64.sqrt() * 2.0 / width * f64::from(found.inverse_sd[0]);
            assert!(
                if is_below_noise { spread < 0.5 } else { (spread - 1.0).abs() < 0.01 },
                "{width} {spread}"
            );
        }
    }
}
