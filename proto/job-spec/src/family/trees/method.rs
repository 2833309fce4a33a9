//! The tree growing method that a job names, and the kind of sum that it implies.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Trees;
use super::forest::MOMENTUM;

/// How splits and leaves are found.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Method {
    /// Each round draws candidate trees with random splits. With differential privacy, all candidates are added to the
    /// model; in privacy mode `none`, only those with the highest gain are added.
    #[default]
    Random,
    /// For jobs with differential privacy: random splits that favour informative columns, with centred sums and
    /// normalised gradients, which improve the signal-to-noise ratio.
    Centred,
    /// For privacy mode `none`: each split is chosen from gradient histograms to maximise the gain, as in XGBoost.
    Greedy,
}

/// The kind of sum that a training round computes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SumKind {
    /// Contrasts: signed sums of gradients over a tree's leaves. They have low sensitivity and so need little noise.
    /// All candidate trees are added.
    Contrasts,
    /// Gradients and second derivatives of each leaf. Only the candidate trees with the highest gain are added.
    Leaves,
    /// Contrasts that are centred on the fraction of records in each branch: see `tributary_job::trees::CentredContrasts`.
    Centred,
    /// Histograms of gradients for the trees that are still growing: see [`super::Histograms`].
    Histograms,
}

impl Trees {
    /// Returns the kind of sum for this model.
    #[must_use]
    pub fn sum_kind(&self) -> SumKind {
        match self.method {
            Method::Centred => SumKind::Centred,
            Method::Greedy => SumKind::Histograms,
            Method::Random if self.candidates > self.trees_per_round => SumKind::Leaves,
            Method::Random => SumKind::Contrasts,
        }
    }
}

impl SumKind {
    /// Returns whether leaf values are Newton steps. These need second derivatives, which are summed only in jobs
    /// without noise.
    #[must_use]
    pub fn is_newton(self) -> bool {
        matches!(self, Self::Leaves | Self::Histograms)
    }

    /// Returns the momentum.
    pub(super) fn momentum(self) -> f32 {
        if self.is_newton() { 0.0 } else { MOMENTUM }
    }

    /// Returns the probability, in tenths, that a categorical split cuts the list of categories sorted by outcome.
    /// Otherwise the split uses a random subset of the categories.
    pub(super) fn ranked_splits_in_ten(self) -> usize {
        if self.is_newton() { 7 } else { 5 }
    }

    /// Returns the factor by which the agencies multiply a residual to get its gradient. The residual is measured in
    /// standard deviations for a numeric label, and is a difference in the number of events for a time-to-event label.
    /// The loss's second derivative has the same factor. The factor is 1/4 for Newton steps. The other kinds of sum use
    /// the loss of `Target::bounded`, whose factor is 1.
    pub fn unit_curvature(self) -> f32 {
        if self.is_newton() { 0.25 } else { 1.0 }
    }
}
