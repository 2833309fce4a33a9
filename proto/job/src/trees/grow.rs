//! The deterministic update that every party applies to a forest from a published sum.
//!
//! Only `+ - * / sqrt` on f64 are used, in a fixed order, so all parties compute bit-identical results.

use super::baseline;
use super::estimates::{self, Outcomes, uniform_cuts};
use super::marginals;
use crate::data::{DataSpec, LabelValues};
use crate::family::trees::SumKind;
use crate::family::trees::Trees;
use crate::family::trees::bins;
use crate::family::trees::draw::{SplitRng, column_probabilities};
use crate::family::trees::forest::{CUTS, Shape};
use crate::spec::JobSpec;

/// Grows a forest according to the job's settings.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ForestGrower {
    pub(super) trees: Trees,
    pub(super) shape: Shape,
    pub(super) outcomes: Outcomes,
    pub(super) seed: u64,
    /// Rounds of the job that add trees.
    pub(super) rounds: u32,
    /// Whether calibration rounds follow the rounds that add trees.
    pub(super) is_recalibrated: bool,
    /// The upper bound of a count label whose exposures are balanced.
    balanced_max: Option<f64>,
}

/// The public parameters of a round.
pub(crate) struct Step {
    pub(crate) learning_rate: f32,
    /// The total record count that the agencies declare, times the fraction of records that the round uses.
    pub(crate) records: f64,
    /// Standard deviation of the noise in each coordinate of the round's sum.
    pub(crate) noise: f64,
    /// Upper bound on the standard deviation of the rounding error in each coordinate of the round's sum.
    pub(crate) rounding: f64,
}

impl ForestGrower {
    /// Returns the procedure that grows the job's trees; `None` for another family.
    pub(crate) fn for_job(spec: &JobSpec) -> Option<Self> {
        let (trees, training) = (spec.model.family().forest()?, &spec.training);
        let (rounds, is_recalibrated) =
            (training.fitting_rounds(), training.calibration_rounds > 0);
        Some(Self::new(trees, &spec.data, training.seed, rounds, is_recalibrated))
    }

    /// Collects a job's settings. `rounds` excludes the calibration rounds.
    pub(crate) fn new(
        trees: &Trees,
        data: &DataSpec,
        seed: u64,
        rounds: u32,
        is_recalibrated: bool,
    ) -> Self {
        let shape = Shape::new(trees, data.output_width());
        let outcomes = Outcomes::from_data(trees, data);
        let balanced_max = match data.label.values {
            LabelValues::Count { max } if data.balances_exposures() => Some(max),
            _ => None,
        };
        Self { trees: trees.clone(), shape, outcomes, seed, rounds, is_recalibrated, balanced_max }
    }

    pub(crate) fn is_greedy(&self) -> bool {
        self.trees.sum_kind() == SumKind::Histograms
    }

    /// Initialises the forest's parameter vector from the job's public settings alone, without any statistics of the
    /// data.
    pub(crate) fn initialise(&self, parameters: &mut [f32]) {
        let all_cuts = parameters[self.shape.cuts()].chunks_exact_mut(CUTS);
        for (cuts, values) in all_cuts.zip(&self.trees.columns) {
            cuts.copy_from_slice(&uniform_cuts(bins(*values) - 1));
        }
        // The second derivative of the logistic loss at a probability of one half.
        parameters[self.shape.curvature()] = 0.25;
        parameters[self.shape.baseline()].fill(baseline::INITIAL_HAZARD);
        if self.trees.sum_kind() == SumKind::Centred {
            let uniform = |values: &u32| vec![1.0 / bins(*values) as f32; bins(*values)];
            let uniform: Vec<f32> = self.trees.columns.iter().flat_map(uniform).collect();
            parameters[self.shape.marginals()].copy_from_slice(&uniform);
            self.reset_tuning(parameters);
        }
        self.draw_candidates(parameters);
    }

    /// Copies another job's forest and draws the candidate trees of the next round.
    ///
    /// # Errors
    /// If this job's `model.trees` is too small for the trees of both jobs, or the other forest is incompatible. In the
    /// messages, "its" refers to the other job.
    pub(crate) fn continue_from(&self, from: &[f32], parameters: &mut [f32]) -> Result<(), String> {
        let added = self.rounds.saturating_mul(self.trees.trees_per_round);
        let tree_count = *from.first().ok_or("its model has no parameters")? as u32;
        let capacity = self.trees.trees;
        let needed = tree_count.saturating_add(added);
        if capacity < needed {
            return Err(format!(
                "its model has {tree_count} trees and this job adds {added}: set model.trees to {needed}"
            ));
        }
        if !tree_count.is_multiple_of(self.trees.trees_per_round) {
            return Err(
                "its model's number of trees is not a multiple of this job's model.trees_per_round"
                    .to_owned(),
            );
        }
        // The space after the first `tree_count` trees is unused in both models, so it is not copied.
        let used_len = self.shape.tree(tree_count as usize).0.start;
        let trees =
            from.get(..used_len).ok_or_else(|| "its model has a different shape".to_owned())?;
        parameters[..used_len].copy_from_slice(trees);
        if self.trees.sum_kind() == SumKind::Centred {
            self.reset_tuning(parameters);
        }
        self.draw_candidates(parameters);
        Ok(())
    }

    /// Returns the length and squared L2 sensitivity of the statistics round's vector.
    pub(crate) fn statistics_shape(&self) -> (usize, f64) {
        let moments = self.outcomes.moments();
        // A record is in one bin of each column, where it adds `weight`, and it adds 1 to the count of its label
        // outcome.
        let weight = self.outcomes.column_weight(&self.trees);
        let columns_squared_norm = self.trees.columns.len() as f64 * weight * weight;
        let squared_norm = columns_squared_norm + (1 + self.outcomes.moments_squared_norm()) as f64;
        (self.outcomes.statistics_counts(&self.trees) + moments, squared_norm)
    }

    /// Applies the statistics round's sum. Returns the moments of a numeric or count label, and an empty slice for
    /// other labels.
    pub(crate) fn apply_statistics<'a>(
        &self,
        parameters: &mut [f32],
        sums: &'a [f64],
        noise: f64,
    ) -> &'a [f64] {
        let (counts, moments) = sums.split_at(sums.len() - self.outcomes.moments());
        if self.trees.sum_kind() == SumKind::Centred {
            marginals::store_estimates(
                (&self.trees, self.shape),
                self.outcomes,
                parameters,
                counts,
                noise,
            );
            if let Outcomes::Count(_) = self.outcomes {
                parameters[self.shape.curvature()] =
                    marginals::curvature_of_count(moments, noise, self.balanced_max);
            }
        } else {
            let forest = (&self.trees, self.shape);
            estimates::store_estimates(forest, self.outcomes, parameters, counts, moments, noise);
        }
        self.draw_candidates(parameters);
        let Outcomes::Times(_) = self.outcomes else { return moments };
        let curvature = baseline::estimate(moments, noise, &mut parameters[self.shape.baseline()]);
        parameters[self.shape.curvature()] = curvature * self.trees.sum_kind().unit_curvature();
        &[]
    }

    /// Returns the length of a training round's vector.
    pub(crate) fn sum_len(&self) -> usize {
        self.trees.sum_len(self.shape.outputs())
    }

    /// Adds the trees fitted to a training round's sum.
    pub(crate) fn add_trees(&self, parameters: &mut [f32], sums: &[f64], step: &Step) {
        let curvature = f64::from(parameters[self.shape.curvature()]);
        let total_curvature = (step.records * curvature).max(1.0);
        // The first parameter is the number of trees so far.
        let tree_count = parameters[0] as usize;
        let trees = match self.trees.sum_kind() {
            SumKind::Histograms => return self.add_greedy(parameters, sums, step),
            SumKind::Centred => self.step_centred(parameters, sums, step),
            SumKind::Leaves => self.select_best_trees(sums, total_curvature, step),
            SumKind::Contrasts => {
                self.record_gains(parameters, sums, step.noise);
                self.step_contrasts(sums, total_curvature, step)
            }
        };
        for (number, (candidate, values)) in (tree_count..).zip(&trees) {
            let (splits, leaves) = self.shape.tree(number);
            // The parameter vector has space for every tree that the job's rounds add.
            let Some(leaves) = parameters.get_mut(leaves) else { return };
            leaves.copy_from_slice(values);
            parameters.copy_within(self.shape.candidate(*candidate), splits.start);
        }
        parameters[0] = (tree_count + trees.len()) as f32;
        self.draw_candidates(parameters);
    }

    /// Draws the candidate trees of the next round. Method `greedy` uses them to fill its pipeline of partly grown
    /// trees, so that the first rounds also add trees.
    fn draw_candidates(&self, parameters: &mut [f32]) {
        let mut rng = SplitRng::new(self.seed, parameters[0] as usize);
        let probabilities = match self.trees.sum_kind() {
            SumKind::Centred => self.centred_column_probabilities(parameters),
            _ => column_probabilities(&parameters[self.shape.feature_stats()]),
        };
        if self.trees.sum_kind() == SumKind::Histograms {
            self.draw_queries(parameters, &mut rng);
        }
        let (statistics, next) = parameters.split_at_mut(self.shape.ranks().end);
        let cuts = &statistics[self.shape.cuts()];
        for number in 0..self.shape.candidate_count() {
            let range = self.shape.candidate(number);
            // A split is stored as three values: the column, the cut and the branch for missing values.
            for split in next[range.start - statistics.len()..range.end - statistics.len()]
                .chunks_exact_mut(3)
            {
                split.copy_from_slice(&rng.draw_split(&probabilities, &self.trees, cuts));
            }
        }
    }
}
