//! Boosted trees with random splits, for columns.
//!
//! Which cells go left or right is drawn in the open, so that a round of training needs nothing but sums over records. Must
//! not know records.

mod baseline;
mod bins;
mod check;
mod choice;
mod contrasts;
mod descent;
mod draw;
mod forest;
mod grow;
mod learn;
mod settings;
mod shares;
mod way;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::cox::check_intervals;
use super::{Export, Family, LastLayer, Memory, TrainedBy};
use crate::layout::{Initial, ParameterLayout};
use crate::spec::{DataSpec, FeatureSpec, SpecError, require};

pub use bins::{bin, bins, edges};
pub(crate) use check::check;
pub use contrasts::Contrast;
pub use forest::{Forest, Shape, Split};
pub(crate) use grow::{Growth, Step};
pub use learn::Outcomes;
pub(crate) use settings::{fill, noise_of_counts};
pub use shares::bin_shares;
pub use way::Way;

/// Most levels of a tree.
const MAX_DEPTH: u32 = 8;

/// Most trees of a model.
const MAX_TREES: u32 = 100_000;

/// Most trees that a round is about.
const MAX_EACH: u32 = 256;

/// Splits by which a model's gap between groups is explained: as many as stand out of the noise of their products.
const EXPLAINED: usize = 80;

/// Boosted trees, for columns. Splits are drawn at random from the job's seed, the same for all records of a level, so that
/// a round needs nothing but sums of gradients (gradient boosting: Friedman 2001, "Greedy function approximation"). A first
/// round counts records by column, value and outcome: splits then go between equally many records, and between good
/// and bad categories. Needs no scaling; a missing cell goes its own way. Everything may be left out: it follows from the job.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Trees {
    /// Levels of a tree, 1 to 8.
    #[serde(default)]
    pub depth: u32,
    /// Trees that are added in each round of training. All of them answer the same gradients.
    #[serde(default)]
    pub trees_per_round: u32,
    /// Trees that are drawn in each round. Those that explain most are added; in private modes all of them are, since noise is
    /// shared by what is asked.
    #[serde(default)]
    pub candidates: u32,
    /// Trees that the model has room for: as many as its rounds add. A job that goes on from another's model needs room for
    /// both.
    #[serde(default)]
    pub trees: u32,
    /// Ends of the intervals in which times to an event are told apart, rising, in the unit of the durations; of jobs that learn
    /// such times alone. The first interval begins at 0, and a record is followed up to the last end at most. Trees say how far
    /// a record's hazard is above or below a baseline that is constant within each interval.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub intervals: Vec<f64>,
    /// For each column the number of values that it can have, 0 for numbers: as `data.features` says.
    #[serde(default)]
    pub columns: Vec<u32>,
}

impl Trees {
    /// Number of parameters of a model with so many outputs.
    #[must_use]
    pub fn total(&self, outputs: usize) -> usize {
        Shape::of(self, outputs).total()
    }

    /// Numbers of the sum of a round of training, of a model with so many outputs.
    #[must_use]
    pub fn sum_len(&self, outputs: usize) -> usize {
        let numbers = match self.way() {
            Way::Leaves => 2 << self.depth.min(MAX_DEPTH),
            Way::Contrasts => Contrast::of(self.depth as usize).len(),
        };
        self.candidates as usize * numbers * outputs.max(1)
    }

    /// What the square of a record's gradient is multiplied by in such a sum.
    #[must_use]
    pub fn weight(&self) -> f64 {
        let each: f64 = match self.way() {
            Way::Leaves => 1.0,
            Way::Contrasts => {
                Contrast::of(self.depth as usize).iter().map(|c| c.weight * c.weight).sum()
            }
        };
        f64::from(self.candidates) * each
    }

    /// Most that a record adds to such a sum, in L2. The gradient of its loss is within 1 of one output, and within the root
    /// of 2 over all classes; second derivatives are within 1.
    #[must_use]
    pub fn norm(&self, outputs: usize) -> f64 {
        let gradient = if outputs > 1 { 2.0 } else { 1.0 };
        let curvature = if self.way() == Way::Leaves { 1.0 } else { 0.0 };
        ((gradient + curvature) * self.weight()).sqrt()
    }

    /// How many of the last splits say what a prediction is made of: a forest is nearly a weighted sum over sides of splits,
    /// and those that are drawn at random stand for all (Rahimi and Recht 2007, "Random features for large-scale kernel
    /// machines").
    #[must_use]
    pub fn explained(&self) -> usize {
        EXPLAINED.min(self.trees as usize * self.depth as usize)
    }

    /// What [`Self::columns`] has to be.
    #[must_use]
    pub fn columns_of(data: &DataSpec) -> Vec<u32> {
        let width = |feature: &FeatureSpec| match feature {
            FeatureSpec::Numeric { .. } => vec![0],
            FeatureSpec::Block { count, .. } => vec![0; *count as usize],
            FeatureSpec::Category { values, .. } => vec![values.len() as u32],
        };
        data.features.iter().flat_map(width).collect()
    }

    /// Model inputs, one for each number and for each value of a category.
    #[must_use]
    pub fn inputs(&self) -> usize {
        self.columns.iter().map(|values| (*values).max(1) as usize).sum()
    }
}

impl Family for Trees {
    fn name(&self) -> &'static str {
        "trees"
    }

    fn validate(&self) -> Result<(), SpecError> {
        let mut found = super::all_bounded([
            ("model.depth", self.depth, MAX_DEPTH),
            ("model.candidates", self.candidates, MAX_EACH),
            ("model.trees_per_round", self.trees_per_round, self.candidates),
            ("model.trees", self.trees, MAX_TREES),
        ]);
        if !self.intervals.is_empty() {
            found.check(check_intervals(&self.intervals));
        }
        found.end()
    }

    fn validate_for(&self, data: &DataSpec) -> Result<(), SpecError> {
        super::check_no_text(data, self.name(), "columns")?;
        let problem = "is not what data.features says; leave it out";
        require(self.columns == Self::columns_of(data), "model.columns", problem)?;
        match (&data.label.duration, self.intervals.is_empty()) {
            (Some(_), true) => {
                let problem = "is missing: the ends of the intervals in which times are told apart, in the unit of the durations, \
                               such as [7, 14, 30, 90]. They are public: choose them without records";
                Err(SpecError::new("model.intervals", problem))
            }
            (None, false) => {
                let problem = "is missing: `model.intervals` are for times to an event, which need the column that says how \
                               long each record was followed";
                Err(SpecError::new("data.label.duration", problem))
            }
            _ => Ok(()),
        }
    }

    fn learns_times(&self) -> bool {
        true
    }

    fn intervals(&self) -> &[f64] {
        &self.intervals
    }

    fn learns_any_label(&self) -> bool {
        true
    }

    fn forest(&self) -> Option<&Trees> {
        Some(self)
    }

    fn parameters(&self, _: u64, outputs: u64) -> Option<u64> {
        Shape::parameters(self, outputs)
    }

    /// What [`Forest`] reads.
    fn layout(&self, _: usize, outputs: usize) -> ParameterLayout {
        let mut layout = ParameterLayout::empty();
        for (name, shape) in Shape::of(self, outputs).tensors() {
            layout.push(name.to_owned(), shape, 1, Initial::All(0.0));
        }
        layout
    }

    fn last_layer(&self, _: usize) -> Option<LastLayer> {
        Some(LastLayer { inputs: self.explained(), is_whole: false })
    }

    fn trained_by(&self) -> TrainedBy<'_> {
        TrainedBy::Trees(self)
    }

    /// Each record's outputs so far, and the bins of its cells, are kept from round to round.
    fn memory(&self, data: &DataSpec) -> Memory {
        let kept_per_record = 8 * data.output_width().max(1) as u64 + self.columns.len() as u64;
        let leaves = (u64::from(self.candidates) << self.depth.min(MAX_DEPTH)) * 2;
        // Sums by leaf: of a thread's units, of one unit, and of all.
        let microbatch = leaves.saturating_mul(4 * 8 * data.output_width().max(1) as u64);
        Memory { microbatch: Some(microbatch), frozen: 0, kept_per_record }
    }

    fn in_words(&self, _: usize) -> String {
        format!("up to {} boosted trees of {} levels", self.trees, self.depth)
    }

    fn export(&self, _: &DataSpec) -> Export<'_> {
        Export::Trees(self)
    }
}

#[cfg(test)]
pub(crate) mod tests;
