//! How a forest grows: the method that a job names, and what a round sums because of it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Trees;
use super::forest::MOMENTUM;

/// How splits and leaves are found.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Method {
    /// Random splits. With noise all drawn trees are added; in mode `none` the best of them are. Needs manifest version 12.
    #[default]
    Random,
    /// For private modes: random splits that favour informative columns, with centred sums and normalised gradients, which
    /// use the noise better. Needs manifest version 13.
    Centred,
    /// For mode `none`: every split is the best one in histograms of gradients, as in XGBoost. Needs manifest version 13.
    Greedy,
}

/// What a round sums.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    /// Contrasts of gradients, and all trees are added: a record tells the least there is, so that little noise hides it.
    Contrasts,
    /// Gradients and second derivatives of each leaf. More trees are drawn than added, and sums choose among them.
    Leaves,
    /// Contrasts that are centred on the share of records on each side: see [`super::CentredContrasts`].
    Centred,
    /// Histograms of gradients for the trees that are still growing: see [`super::Histograms`].
    Histograms,
}

impl Trees {
    /// That of this model.
    #[must_use]
    pub fn way(&self) -> Way {
        match self.method {
            Method::Centred => Way::Centred,
            Method::Greedy => Way::Histograms,
            Method::Random if self.candidates > self.trees_per_round => Way::Leaves,
            Method::Random => Way::Contrasts,
        }
    }
}

impl Way {
    /// Whether leaves follow from second derivatives, which only sums without noise can afford.
    #[must_use]
    pub fn is_newton(self) -> bool {
        matches!(self, Self::Leaves | Self::Histograms)
    }

    /// The share of a step that is left in the next one.
    pub(super) fn momentum(self) -> f32 {
        if self.is_newton() { 0.0 } else { MOMENTUM }
    }

    /// Of ten splits of a category, how many go between good and bad values; the others throw a coin for each.
    pub(super) fn ordered(self) -> usize {
        if self.is_newton() { 7 } else { 5 }
    }

    /// The curvature of the loss of a record that is one unit off, where the label is a number or an event. Gradients are as
    /// large as their bound allows where noise has to be outdone.
    pub(super) fn steepest(self) -> f32 {
        if self.is_newton() { 0.25 } else { 1.0 }
    }
}
