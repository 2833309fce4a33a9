//! The update step of tree method `centred`: gradient descent with momentum, with a step size derived from the noise.
//!
//! The step also estimates each column's signal above the noise (its evidence), so that informative columns are drawn
//! more often for splits. The constants were chosen on the tuning datasets of `benchmarks/accuracy/default_tables.py`.
//! Only `+ - * / sqrt` on f64 are used, in a fixed order, so all parties compute bit-identical results.

use super::centred::CentredContrasts;
use super::estimates::Outcomes;
use super::grow::{ForestGrower, Step};
use crate::family::trees::LeafContrast;
use crate::family::trees::Method;
use crate::family::trees::draw::{mean_excess, probabilities_from_evidence};
use crate::family::trees::forest::{
    FEATURE_STATS_LEN, Forest, MAX_GRADIENT_SCALE, MOMENTUM, SPLIT_LEN,
};

/// Minimum mean number of evaluated candidate splits per column before the evidence affects how often a column is
/// drawn.
const MIN_EVALUATIONS: f32 = 2.0;

/// Signal-to-noise ratio below which a single-output model gains little from pairwise interactions.
const WEAK_SIGNAL: f64 = 300.0;

/// The share of a strong signal that must remain after the clip has been widened for persons.
const MIN_SIGNAL_SHARE: f64 = 0.3;

/// Settings that depend on the kind of label.
struct Tuning {
    /// Maximum standard deviation of the noise that the model's raw output for a record accumulates over all rounds,
    /// when the signal is strong.
    max_noise: f64,
    /// The signal-to-noise ratio at or above which the signal counts as strong. Below it, `max_noise` is multiplied by
    /// `signal_to_noise / full_signal`.
    full_signal: f64,
    /// Maximum product of step size and curvature. With a momentum of 0.8, descent diverges once this product exceeds
    /// 18 divided by the largest eigenvalue of the second-moment matrix of the centred split indicators. Centring keeps
    /// that eigenvalue well below 1.
    max_step: f64,
    /// The gradient magnitude at which a contribution reaches the clip norm. It is below 1 only if calibration rounds
    /// later remove the clipping bias. At 1, a record with a gradient of at most 1 is clipped only if its centred split
    /// indicators have an above-average norm, as when it takes rare branches.
    gradient_scale: f32,
}

impl ForestGrower {
    fn tuning(&self) -> Tuning {
        let (max_noise, full_signal, max_step, gradient_scale) = match self.outcomes {
            Outcomes::Classes(..=2) => (0.6, 200.0, 12.0, 1.0),
            Outcomes::Classes(_) => (1.0, 300.0, 18.0, 0.6),
            Outcomes::Number => (0.18, 150.0, 12.0, 0.5),
            Outcomes::Count(_) => (0.4, 200.0, 12.0, 0.5),
            Outcomes::Times(_) => (0.4, 200.0, 12.0, 1.0),
        };
        let gradient_scale = if self.is_recalibrated { gradient_scale } else { 1.0 };
        Tuning { max_noise, full_signal, max_step, gradient_scale }
    }

    /// Writes the settings that the nodes read from the model's parameter vector: the gradient scale and the weight of
    /// pairwise interactions.
    pub(super) fn reset_tuning(&self, parameters: &mut [f32]) {
        self.widen_clip(parameters, 0.0);
        self.write_pair_weight(parameters, 0.0);
    }

    /// Sets the gradient scale to `clip`, in the units of the training targets, unless its default is wider.
    pub(crate) fn widen_clip(&self, parameters: &mut [f32], clip: f64) {
        if let Some(scale) = parameters[self.shape.tuning()].first_mut() {
            *scale = self.tuning().gradient_scale.max(clip as f32);
        }
    }

    /// Returns the clip in multiples of the largest gradient of one row. It exceeds 1 only after it has been widened.
    pub(crate) fn relative_clip(&self, parameters: &[f32]) -> f64 {
        let is_centred = self.trees.method == Method::Centred;
        let forest = Forest::new(&self.trees, self.shape.outputs(), parameters);
        forest.filter(|_| is_centred).map_or(1.0, |forest| forest.gradient_scale().max(1.0))
    }

    /// Returns the widest clip that the signal allows for persons with many rows. `rows` is the number of rows in a round,
    /// and `noise` the standard deviation of each coordinate of its sum.
    pub(crate) fn max_person_clip(&self, parameters: &[f32], rows: f64, noise: f64) -> f64 {
        if self.trees.method != Method::Centred {
            return 1.0;
        }
        let curvature = f64::from(parameters[self.shape.curvature()]);
        let signal = if self.shape.outputs() > 1 { rows } else { rows * curvature };
        let signal_to_noise = f64::from(self.rounds).sqrt() * signal / noise.max(1e-9);
        let limit = signal_to_noise / (MIN_SIGNAL_SHARE * self.tuning().full_signal);
        limit.min(MAX_GRADIENT_SCALE.into())
    }

    /// Returns the residual, in the units of the training targets, beyond which the first rounds clip a gradient.
    pub(crate) fn initial_clip(&self) -> f64 {
        let is_centred = self.trees.method == Method::Centred;
        if is_centred { self.tuning().gradient_scale.into() } else { 1.0 }
    }

    fn write_pair_weight(&self, parameters: &mut [f32], signal_to_noise: f64) {
        let pair_weight = match self.outcomes {
            Outcomes::Classes(3..) => 1.0,
            _ if signal_to_noise < WEAK_SIGNAL => 0.45,
            _ => std::f32::consts::FRAC_1_SQRT_2,
        };
        if let Some(weight) = parameters[self.shape.tuning()].last_mut() {
            *weight = pair_weight;
        }
    }

    /// Returns the index and the leaf values of each candidate tree, and updates the per-column statistics.
    pub(super) fn step_centred(
        &self,
        parameters: &mut [f32],
        sums: &[f64],
        step: &Step,
    ) -> Vec<(usize, Vec<f32>)> {
        let outputs = self.shape.outputs();
        let Some(forest) = Forest::new(&self.trees, outputs, parameters) else { return Vec::new() };
        let (contrasts, tuning) = (CentredContrasts::new(&forest), self.tuning());
        let curvature = (step.records * f64::from(parameters[self.shape.curvature()])).max(1.0);
        // The signal of one round is measured by the total curvature (records times the mean second derivative of the
        // loss), or by the record count if the model has several outputs.
        let signal_per_round = if outputs > 1 { step.records } else { curvature };
        // `total_noise` is the standard deviation of the noise summed over all rounds. The signal-to-noise ratio also
        // refers to the whole job.
        let rounds = f64::from(self.rounds.max(1));
        let total_noise = (rounds.sqrt() * step.noise).max(1e-9);
        let signal_to_noise = rounds * signal_per_round / total_noise;
        let noise_limit =
            tuning.max_noise * (signal_to_noise / tuning.full_signal).min(1.0) / total_noise;
        let stability_limit = tuning.max_step * forest.gradient_scale() / curvature;
        let rate =
            f64::from(step.learning_rate * (1.0 - MOMENTUM)) * noise_limit.min(stability_limit);
        let tree = |tree: usize| {
            let values = contrasts.leaf_values(tree, sums, outputs).into_iter();
            (tree, values.map(|value| (-rate * value) as f32).collect())
        };
        let trees = (0..self.shape.candidate_count()).map(tree).collect();
        self.record_gains(parameters, sums, step.noise);
        self.record_trends(parameters, sums, step.noise);
        self.write_pair_weight(parameters, signal_to_noise);
        trees
    }

    /// Accumulates each column's trend: the signed total of its threshold splits' gradient sums, in noise standard
    /// deviations. A monotone effect gives all these sums the same sign, so the total reveals the effect much sooner
    /// than the squared sums of `record_gains` do.
    fn record_trends(&self, parameters: &mut [f32], sums: &[f64], noise: f64) {
        let (depth, outputs) = (self.shape.depth(), self.shape.outputs());
        let contrasts = LeafContrast::for_depth(depth);
        let trees = sums.chunks_exact(contrasts.len() * outputs).take(self.shape.candidate_count());
        for (number, tree) in trees.enumerate().filter(|_| noise > 0.0) {
            for (contrast, sums) in contrasts.iter().zip(tree.chunks_exact(outputs)) {
                let Some(level) = contrast.level() else { continue };
                let split = self.shape.candidate(number).start + SPLIT_LEN * (depth - 1 - level);
                // A negative cut encodes a random subset of categories. Such splits are skipped, because the sign of
                // their gradient sum is arbitrary.
                if parameters[split + 1] >= 0.0 {
                    let offset =
                        self.shape.trends().start + (outputs + 1) * parameters[split] as usize;
                    parameters[offset] += 1.0;
                    let totals = parameters[offset + 1..].iter_mut().zip(sums);
                    totals.for_each(|(total, sum)| *total += (sum / noise) as f32);
                }
            }
        }
    }

    /// The probability with which each column is drawn for a split.
    pub(super) fn centred_column_probabilities(&self, parameters: &[f32]) -> Vec<f64> {
        let outputs = self.shape.outputs();
        let statistics = parameters[self.shape.feature_stats()].chunks_exact(FEATURE_STATS_LEN);
        let trends = parameters[self.shape.trends()].chunks_exact(outputs + 1);
        // The gain statistics and the trend each estimate the squared signal of one split, minus a margin for the
        // noise. The larger estimate is used.
        let evidence = |(statistics, trend): (&[f32], &[f32])| {
            // `trend` holds the number of evaluated splits, followed by one total per output.
            let evaluations = f64::from(trend[0]).max(1.0);
            let square = trend[1..].iter().map(|t| f64::from(*t) * f64::from(*t)).sum::<f64>();
            // For pure noise, the normalised square has mean 1 and standard deviation `sqrt(2 / outputs)`. Subtract
            // both.
            let excess =
                square / (evaluations * outputs as f64) - 1.0 - (2.0 / outputs as f64).sqrt();
            mean_excess(statistics, outputs).max(excess / evaluations)
        };
        let evaluations: f32 = statistics.clone().map(|column| column[0]).sum();
        let has_enough_evidence = evaluations >= MIN_EVALUATIONS * self.trees.columns.len() as f32;
        probabilities_from_evidence(statistics.zip(trends).map(evidence), has_enough_evidence)
    }
}
