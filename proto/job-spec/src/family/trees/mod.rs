//! Gradient-boosted oblivious trees (one split per level) for tabular data.
//!
//! Splits are drawn from the job's seed or chosen from published sums, so a training round needs only sums over
//! records. A candidate is a tree whose splits have been chosen and whose leaf values the next round fits. A contrast
//! is a signed sum of gradients over a tree's leaves. This module does not access records.

mod bins;
mod contrasts;
pub mod draw;
pub mod forest;
mod histograms;
mod method;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::cox::check_intervals;
use super::{Export, Family, LastLayer, Memory, TrainedBy};
use crate::data::{DataSpec, FeatureSpec};
use crate::family::layout::OutputLayer;
use crate::family::layout::{Initial, ParameterLayout};
use crate::serde_defaults::is_default;
use crate::validation::{SpecError, require};

pub use bins::{bin, bins, edges};
pub use contrasts::LeafContrast;
pub use forest::{Forest, Shape, Split};
pub use histograms::{BUCKETS, Histograms, Query};
pub use method::{Method, SumKind};

/// Maximum tree depth.
pub(crate) const MAX_DEPTH: u32 = 8;

/// Maximum number of trees in a model.
const MAX_TREES: u32 = 100_000;

/// Maximum number of candidates per round.
const MAX_CANDIDATES: u32 = 256;

/// Maximum number of folds.
const MAX_FOLDS: u32 = 10;

/// Maximum number of splits used for fairness attribution. With more, noise would dominate the outer products of the
/// split indicators.
const MAX_ATTRIBUTION_SPLITS: usize = 80;

/// Largest gradient that greedy trees leave unclipped. For a numeric label, this gradient corresponds to a prediction
/// error of 16 standard deviations of the label.
const MAX_GREEDY_GRADIENT: f64 = 4.0;

/// Gradient-boosted trees for tables (Friedman 2001, "Greedy function approximation"). Each level of a tree has one
/// split. A first round counts records by column, value and outcome, which gives quantiles and an ordering of each
/// categorical column's values. Features need no scaling, and each split specifies which branch missing values take.
/// All settings have defaults derived from the job.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Trees {
    /// The method that chooses splits and leaf values. The default is `greedy` in privacy mode `none` and `centred` in
    /// the other modes. In mode `none`, it is `random` if `greedy` cannot use the stated `trees_per_round` or `candidates`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub method: Method,
    /// Tree depth, 1 to 8.
    #[serde(default)]
    pub depth: u32,
    /// Number of trees that each training round adds. All are fitted to the same gradients. With method `greedy` it
    /// is 1.
    #[serde(default)]
    pub trees_per_round: u32,
    /// With method `greedy`, the number of columns examined for each split. Otherwise, the number of random trees drawn
    /// per round. In privacy mode `none`, the `trees_per_round` drawn trees with the highest gain are added to the
    /// model. In the other modes all drawn trees are added, because every drawn tree increases the noise.
    #[serde(default)]
    pub candidates: u32,
    /// With method `centred`, the maximum number of histogram bins per numeric column in the statistics round that
    /// precedes training, from 2 to 156. The default depends on the number of records and the noise.
    #[serde(default, skip_serializing_if = "is_default")]
    pub histogram_bins: u32,
    /// With method `greedy`, the number of folds, 2 to 10, in which the order of a column with 16 or more categories is
    /// cross-fitted; 1 sorts them on all records, which can memorise the labels. The default is 5.
    #[serde(default, skip_serializing_if = "is_default")]
    pub folds: u32,
    /// Maximum number of trees in the model; by default, the number that the job's rounds add. If the job continues
    /// another job's model, the default covers the trees of both jobs.
    #[serde(default)]
    pub trees: u32,
    /// For time-to-event jobs only: increasing end points of the time intervals, in the unit of the durations. The
    /// first interval starts at 0, and records are censored at the last end point. The trees predict a record's hazard
    /// relative to a baseline that is constant within each interval.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub intervals: Vec<f64>,
    /// The number of categories of each column, or 0 for a numeric column. It must match `data.features`.
    #[serde(default)]
    pub columns: Vec<u32>,
}

impl Trees {
    /// Returns the number of parameters for the given number of outputs.
    #[must_use]
    pub fn parameter_count(&self, outputs: usize) -> usize {
        Shape::new(self, outputs).total()
    }

    /// Returns the length of a training round's vector.
    #[must_use]
    pub fn sum_len(&self, outputs: usize) -> usize {
        let (candidates, outputs) = (self.candidates as usize, outputs.max(1));
        let contrasts = || candidates * LeafContrast::for_depth(self.depth as usize).len();
        match self.sum_kind() {
            SumKind::Leaves => candidates * (2 << self.depth.min(MAX_DEPTH)) * outputs,
            SumKind::Contrasts => contrasts() * outputs,
            SumKind::Centred => (contrasts() + 1) * outputs,
            SumKind::Histograms => Histograms::new(self, outputs).leaves().end,
        }
    }

    /// Returns the squared norm of a record's contribution to the round's vector, divided by the record's squared
    /// gradient. With method `centred` this ratio varies between records, and its expected value is returned.
    #[must_use]
    pub fn squared_norm_factor(&self) -> f64 {
        let per_tree: f64 = match self.sum_kind() {
            SumKind::Centred => return 1.0,
            SumKind::Histograms => return (Histograms::new(self, 1).per_record() + 1) as f64,
            SumKind::Leaves => 1.0,
            SumKind::Contrasts => LeafContrast::for_depth(self.depth as usize)
                .iter()
                .map(|c| c.weight * c.weight)
                .sum(),
        };
        f64::from(self.candidates) * per_tree
    }

    /// Returns the default clip norm. With method `random` no record's contribution exceeds it: the gradient's norm is
    /// at most 1 for one output and `sqrt(2)` for several classes, and second derivatives are at most 1.
    #[must_use]
    pub fn default_clip_norm(&self, outputs: usize) -> f64 {
        let max_squared_gradient = match self.method {
            Method::Greedy => MAX_GREEDY_GRADIENT * MAX_GREEDY_GRADIENT,
            Method::Random if outputs > 1 => 2.0,
            Method::Random | Method::Centred => 1.0,
        };
        let max_squared_curvature = if self.sum_kind().is_newton() { 1.0 } else { 0.0 };
        ((max_squared_gradient + max_squared_curvature) * self.squared_norm_factor()).sqrt()
    }

    /// Returns how many of the forest's most recent splits serve as features for fairness attribution. A forest is
    /// nearly a weighted sum of split indicators, and random splits are representative of all splits (Rahimi and Recht
    /// 2007, "Random features for large-scale kernel machines").
    #[must_use]
    pub fn attribution_splits(&self) -> usize {
        MAX_ATTRIBUTION_SPLITS.min(self.trees as usize * self.depth as usize)
    }

    /// Derives [`Self::columns`] from the job's `[data]` section.
    #[must_use]
    pub fn column_cardinalities(data: &DataSpec) -> Vec<u32> {
        let cardinalities = |feature: &FeatureSpec| match feature {
            FeatureSpec::Numeric { .. } => vec![0],
            FeatureSpec::Block { .. }
            | FeatureSpec::Vector { .. }
            | FeatureSpec::Words { .. }
            | FeatureSpec::Array { .. } => vec![0; feature.width()],
            FeatureSpec::Category { values, .. } => vec![values.len() as u32],
        };
        data.features.iter().flat_map(cardinalities).collect()
    }

    /// Returns the number of folds in which a column with this many categories is cross-fitted; 0 if it is not. Each
    /// category of a smaller column has its own bucket, so their order can memorise little.
    #[must_use]
    pub fn column_folds(&self, categories: u32) -> usize {
        let is_wide = self.folds > 1 && categories as usize >= BUCKETS;
        if is_wide { self.folds.min(MAX_FOLDS) as usize } else { 0 }
    }

    /// Returns the number of stand-ins of the first `columns` columns.
    fn stand_in_count(&self, columns: usize) -> usize {
        let count = |categories: &u32| self.column_folds(*categories) * *categories as usize;
        self.columns.iter().take(columns).map(count).sum()
    }

    /// Returns the number of model inputs: one per numeric column and one per category of each categorical column.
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
        let mut errors = super::check_all_bounded([
            ("model.depth", self.depth, MAX_DEPTH),
            ("model.candidates", self.candidates, MAX_CANDIDATES),
            ("model.trees_per_round", self.trees_per_round, self.candidates),
            ("model.trees", self.trees, MAX_TREES),
        ]);
        let bins = match self.method {
            Method::Centred => 2..=bins(0) as u32 - 1,
            Method::Random | Method::Greedy => 0..=0,
        };
        let problem = "must be 2 to 156 with method \"centred\", and omitted with other methods";
        errors.require(bins.contains(&self.histogram_bins), "model.histogram_bins", problem);
        let max_folds = if self.method == Method::Greedy { MAX_FOLDS } else { 0 };
        let problem = "must be 1 to 10 with method \"greedy\", and omitted with other methods";
        errors.require(self.folds <= max_folds, "model.folds", problem);
        if !self.intervals.is_empty() {
            errors.check(check_intervals(&self.intervals));
        }
        errors.into_result()
    }

    fn validate_for(&self, data: &DataSpec) -> Result<(), SpecError> {
        super::check_no_text(data, self.name(), "columns")?;
        let problem = "does not match data.features; leave out model.columns";
        require(self.columns == Self::column_cardinalities(data), "model.columns", problem)?;
        match (&data.label.duration, self.intervals.is_empty()) {
            (Some(_), true) => {
                let problem = "is missing: list the end points of the time intervals, in the unit of the durations, \
                 such as [7, 14, 30, 90]. They are public: choose them without looking at the data";
                Err(SpecError::new("model.intervals", problem))
            }
            (None, false) => {
                let problem = "is missing: `model.intervals` applies to time-to-event targets, which need the column \
                    with each record's follow-up time";
                Err(SpecError::new("data.label.duration", problem))
            }
            _ => Ok(()),
        }
    }

    /// Always true, whatever this job's target is, because trees support time-to-event targets.
    fn is_time_to_event(&self) -> bool {
        true
    }

    fn intervals(&self) -> &[f64] {
        &self.intervals
    }

    fn supports_any_label(&self) -> bool {
        true
    }

    fn forest(&self) -> Option<&Trees> {
        Some(self)
    }

    fn parameters(&self, _: u64, outputs: u64) -> Option<u64> {
        Shape::parameters(self, outputs)
    }

    /// The layout that [`Forest`] reads.
    fn layout(&self, _: usize, outputs: usize) -> ParameterLayout {
        let mut layout = ParameterLayout::empty();
        for (name, shape) in Shape::new(self, outputs).tensors() {
            layout.push(name.to_owned(), shape, 1, Initial::Constant(0.0));
        }
        layout
    }

    fn last_layer(&self, _: usize) -> Option<LastLayer> {
        Some(LastLayer { inputs: self.attribution_splits(), is_whole: false })
    }

    fn output_layer(&self, data: &DataSpec) -> Option<OutputLayer> {
        Some(OutputLayer::Forest(Shape::new(self, data.output_width())))
    }

    fn trained_by(&self) -> TrainedBy<'_> {
        TrainedBy::Trees(self)
    }

    /// Each record's current scores and binned feature values are cached between rounds.
    fn memory(&self, data: &DataSpec) -> Memory {
        let cached_bytes = 8 * data.output_width().max(1) as u64 + self.columns.len() as u64;
        // With stand-ins, training and evaluation see different tables.
        let cached_bytes = cached_bytes * if self.folds > 1 { 2 } else { 1 };
        let leaves = (u64::from(self.candidates) << self.depth.min(MAX_DEPTH)) * 2;
        // Per-leaf sums are held for a thread's privacy units, for the current unit, and for the total.
        let sums = match self.sum_kind() {
            SumKind::Histograms => self.sum_len(data.output_width()) as u64,
            _ => leaves.saturating_mul(data.output_width().max(1) as u64),
        };
        let microbatch = sums.saturating_mul(4 * 8);
        Memory { microbatch: Some(microbatch), frozen: 0, cached_per_record: cached_bytes }
    }

    fn describe(&self, _: usize) -> String {
        format!("up to {} boosted trees of {} levels", self.trees, self.depth)
    }

    fn export(&self, _: &DataSpec) -> Export<'_> {
        Export::Trees(self)
    }
}
