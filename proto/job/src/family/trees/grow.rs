//! The deterministic update that every party applies to a forest from a published sum.
//!
//! Only `+ - * / sqrt` on f64 in a fixed order, so that every party has the same bits.

use super::Trees;
use super::baseline;
use super::bins::bins;
use super::draw::{Draws, chances};
use super::forest::{CUTS, Shape};
use super::learn::{self, Outcomes, evenly};
use super::marginals;
use super::way::Way;
use crate::spec::{DataSpec, TrainingSpec};

/// Grows a forest according to the job's settings.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Growth {
    pub(super) trees: Trees,
    pub(super) shape: Shape,
    pub(super) outcomes: Outcomes,
    pub(super) seed: u64,
    /// Rounds of the job that add trees.
    pub(super) rounds: u32,
    /// Whether calibration rounds follow them.
    pub(super) is_recalibrated: bool,
}

/// The public parameters of a round.
pub(crate) struct Step {
    pub(crate) learning_rate: f32,
    /// The agencies' declared records, scaled to the fraction that the round uses.
    pub(crate) records: f64,
    /// Standard deviation of the noise in each value.
    pub(crate) noise: f64,
    /// Upper bound on the standard deviation of the rounding error in each value.
    pub(crate) rounding: f64,
}

impl Growth {
    /// Collects the settings from a job's sections.
    pub(crate) fn new(trees: &Trees, data: &DataSpec, training: &TrainingSpec) -> Self {
        let shape = Shape::of(trees, data.output_width());
        let outcomes = Outcomes::of(trees, data);
        let (rounds, is_recalibrated) =
            (training.fitting_rounds(), training.calibration_rounds > 0);
        Self { trees: trees.clone(), shape, outcomes, seed: training.seed, rounds, is_recalibrated }
    }

    pub(crate) fn is_greedy(&self) -> bool {
        self.trees.way() == Way::Histograms
    }

    /// Initialises the parameters from the public bounds alone.
    pub(crate) fn begin(&self, parameters: &mut [f32]) {
        let known = parameters[self.shape.cuts()].chunks_exact_mut(CUTS);
        for (cuts, values) in known.zip(&self.trees.columns) {
            cuts.copy_from_slice(&evenly(bins(*values) - 1));
        }
        parameters[self.shape.spread()] = 0.25;
        parameters[self.shape.baseline()].fill(baseline::UNKNOWN);
        if self.trees.way() == Way::Centred {
            let even = |values: &u32| vec![1.0 / bins(*values) as f32; bins(*values)];
            let even: Vec<f32> = self.trees.columns.iter().flat_map(even).collect();
            parameters[self.shape.marginals()].copy_from_slice(&even);
            self.write_tuning(parameters, 0.0);
        }
        self.draw(parameters);
    }

    /// Copies another job's forest and draws the next candidates.
    ///
    /// # Errors
    /// If there is no room for the trees of both.
    pub(crate) fn go_on(&self, from: &[f32], parameters: &mut [f32]) -> Result<(), String> {
        let added = self.rounds.saturating_mul(self.trees.trees_per_round);
        let (grown, room) = (from.first().map_or(0, |grown| *grown as u32), self.trees.trees);
        let needed = grown.saturating_add(added);
        if room < needed {
            return Err(format!(
                "its model has {grown} trees and this job adds {added}: set model.trees to {needed}"
            ));
        }
        if !grown.is_multiple_of(self.trees.trees_per_round) {
            return Err("its last round has added only a part of its trees".to_owned());
        }
        // The remaining tree slots are empty in both models.
        let used = self.shape.tree(grown as usize).0.start;
        let trees = from.get(..used).ok_or_else(|| "its model has a different shape".to_owned())?;
        parameters[..used].copy_from_slice(trees);
        if self.trees.way() == Way::Centred {
            self.write_tuning(parameters, 0.0);
        }
        self.draw(parameters);
        Ok(())
    }

    /// Returns the length and squared L2 sensitivity of the statistics round's vector.
    pub(crate) fn counts(&self) -> (usize, f64) {
        let moments = self.outcomes.moments();
        // A record is in one bin of each column, and has one outcome.
        let weight = self.trees.column_weight(self.outcomes);
        let columns = self.trees.columns.len() as f64 * weight * weight;
        let norm = columns + (1 + self.outcomes.most_of_moments()) as f64;
        (self.trees.counted(self.outcomes) + moments, norm)
    }

    /// Applies the statistics round's sum. Returns the moments of a numeric label.
    pub(crate) fn learn<'a>(
        &self,
        parameters: &mut [f32],
        sums: &'a [f64],
        noise: f64,
    ) -> &'a [f64] {
        let (counts, moments) = sums.split_at(sums.len() - self.outcomes.moments());
        if self.trees.way() == Way::Centred {
            marginals::learn((&self.trees, self.shape), self.outcomes, parameters, counts, noise);
            if let Outcomes::Count(_) = self.outcomes {
                parameters[self.shape.spread()] = marginals::curvature_of_count(moments, noise);
            }
        } else {
            learn::learn(&self.trees, self.shape, self.outcomes, parameters, counts, noise);
        }
        self.draw(parameters);
        let Outcomes::Times(_) = self.outcomes else { return moments };
        let spread = baseline::learn(moments, noise, &mut parameters[self.shape.baseline()]);
        parameters[self.shape.spread()] = spread * self.trees.way().steepest();
        &[]
    }

    /// Returns the length of a training round's vector.
    pub(crate) fn sum_len(&self) -> usize {
        self.trees.sum_len(self.shape.outputs())
    }

    /// Adds the trees fitted to a training round's sum.
    pub(crate) fn add(&self, parameters: &mut [f32], sums: &[f64], step: &Step) {
        let spread = f64::from(parameters[self.shape.spread()]);
        let information = (step.records * spread).max(1.0);
        let grown = parameters[0] as usize;
        let trees = match self.trees.way() {
            Way::Histograms => return self.add_greedy(parameters, sums, step),
            Way::Centred => self.step_centred(parameters, sums, step),
            Way::Leaves => self.best(sums, information, step),
            Way::Contrasts => {
                self.note(parameters, sums, step.noise);
                self.all(sums, information, step)
            }
        };
        for (number, (candidate, values)) in (grown..).zip(&trees) {
            let (splits, leaves) = self.shape.tree(number);
            // The parameter vector has space for every tree that the job's rounds add.
            let Some(leaves) = parameters.get_mut(leaves) else { return };
            leaves.copy_from_slice(values);
            parameters.copy_within(self.shape.candidate(*candidate), splits.start);
        }
        parameters[0] = (grown + trees.len()) as f32;
        self.draw(parameters);
    }

    /// Draws the trees of the next round. Greedy trees begin with these in their pipeline, so that the first rounds add
    /// trees, too.
    fn draw(&self, parameters: &mut [f32]) {
        let mut draws = Draws::new(self.seed, parameters[0] as usize);
        let chances = match self.trees.way() {
            Way::Centred => self.centred_chances(parameters),
            _ => chances(&parameters[self.shape.found()]),
        };
        if self.trees.way() == Way::Histograms {
            self.draw_queries(parameters, &mut draws);
        }
        let (known, next) = parameters.split_at_mut(self.shape.ranks().end);
        let cuts = &known[self.shape.cuts()];
        for number in 0..self.shape.drawn() {
            let at = self.shape.candidate(number);
            for split in next[at.start - known.len()..at.end - known.len()].chunks_exact_mut(3) {
                split.copy_from_slice(&draws.split(&chances, &self.trees, cuts));
            }
        }
    }
}
