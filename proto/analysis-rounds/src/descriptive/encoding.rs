//! Builds a privacy unit's contribution to a descriptive analysis, applying survey weights and averaging each person's
//! records. A cell is one of the sums that the analysis releases, and an *amount* is what one record adds to a cell
//! before weighting and scaling.
//!
//! The vector starts with a block of all cells. If there is a weight column, a second block repeats them with squared
//! weights, from which the sampling variance is computed. The last element counts the units without a usable record.
//!
//! Each of a person's `m` usable records counts `1 / m`. The person's contribution is thus an average of vectors with a
//! norm of at most 1. That average is the expected contribution of one record drawn at random from the person's usable
//! records, so variances that assume independent records are upper bounds.

use super::{find_number, read_cell};
use crate::weight_floor::WeightFloor;
use crate::{AnalysisError, Context, Contribution, RoundProgram, Shape, Unit};

/// The share of the squared norm of a privacy unit's contribution that is allotted to the second block (squared
/// weights), which only confidence intervals need.
const SQUARES_SHARE: f64 = 0.15;

/// The share of the squared norm that is allotted to the third block (no weights), if there is one. Overlap weights are
/// typically near 0.35, so the first and the third block then have about the same relative noise.
const UNWEIGHTED_SHARE: f64 = 0.15;

/// Sums without noise are multiplied by this, so that rounding them for secure aggregation loses less precision.
const EXACT_SCALE: f64 = 256.0;

/// Maximum number of elements in a vector.
const MAX_LENGTH: usize = 1 << 19;

/// How a block of cells is scaled in the vector.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Encoding {
    /// The number of cells in a block.
    pub block_length: usize,
    /// Scale of the first block, which holds `scale * weight * amount` for each cell.
    pub scale: f64,
    /// Scale of the second block, which holds `squares_scale * weight^2 * amount`. `None` without a weight column.
    pub squares_scale: Option<f64>,
    /// Scale of the third block, which holds `unweighted_scale * amount`. Only a balance table has it.
    pub unweighted_scale: Option<f64>,
    /// The number of rounds, each of which has all cells.
    pub rounds: u32,
    weight_position: Option<usize>,
    weight_floor: WeightFloor,
}

/// The cells that one record adds to.
pub(super) trait RecordCells {
    /// Whether the record has all the values that the analysis needs.
    fn is_usable(&self, row: &[f64]) -> bool;

    /// Calls `add` with the index and the amount of each cell of a usable record.
    fn visit(&self, row: &[f64], add: impl FnMut(usize, f64));
}

impl Encoding {
    /// `squared_norm` bounds the sum of the squared amounts of one record.
    pub(super) fn new(
        block_length: usize,
        squared_norm: f64,
        weight: Option<&str>,
        context: &Context,
    ) -> Result<Self, AnalysisError> {
        let scale = if context.is_exact { EXACT_SCALE } else { 1.0 / squared_norm.sqrt() };
        let mut encoding = Self {
            block_length,
            scale,
            squares_scale: None,
            unweighted_scale: None,
            rounds: 1,
            weight_position: None,
            weight_floor: WeightFloor::default(),
        };
        if let Some(name) = weight {
            let (position, max) = find_number(context, name)?;
            if !(1e-100..=1e100).contains(&max) {
                return Err(AnalysisError(format!(
                    "the weight column {name:?} needs a positive upper bound"
                )));
            }
            encoding.scale = scale * (1.0 - SQUARES_SHARE).sqrt() / max;
            encoding.squares_scale = Some(scale * SQUARES_SHARE.sqrt() / (max * max));
            encoding.weight_position = Some(position);
            encoding.weight_floor = WeightFloor::new(max, context);
        }
        let length = encoding.shape().length;
        if length > MAX_LENGTH {
            return Err(AnalysisError(format!(
                "the analysis needs {length} sums, and the limit is {MAX_LENGTH}; ask for fewer groups, intervals or columns"
            )));
        }
        Ok(encoding)
    }

    /// Adds the block without weights to an encoding that has weights. `squared_norm` is as for [`Self::new`].
    ///
    /// The first two blocks keep `1 - UNWEIGHTED_SHARE` of their squared norm, which was at most 1, and the third has at
    /// most `UNWEIGHTED_SHARE`. The total is therefore still at most 1.
    pub(super) fn with_unweighted(
        self,
        squared_norm: f64,
        context: &Context,
    ) -> Result<Self, AnalysisError> {
        if self.weight_position.is_none() {
            let problem = "a balance table needs weights";
            return Err(AnalysisError(problem.to_owned()));
        }
        let kept = (1.0 - UNWEIGHTED_SHARE).sqrt();
        let unweighted =
            if context.is_exact { EXACT_SCALE } else { (UNWEIGHTED_SHARE / squared_norm).sqrt() };
        Ok(Self {
            scale: kept * self.scale,
            squares_scale: self.squares_scale.map(|scale| kept * scale),
            unweighted_scale: Some(unweighted),
            ..self
        })
    }

    /// Returns the analysis's number of rounds and the length of its vector.
    pub fn shape(&self) -> Shape {
        let blocks = 1
            + usize::from(self.squares_scale.is_some())
            + usize::from(self.unweighted_scale.is_some());
        Shape { rounds: self.rounds, length: blocks * self.block_length + 1 }
    }

    /// Returns a row's survey weight, or `None` if the weight is missing or negative. Without a weight column, the
    /// weight is 1.
    pub(super) fn weight(&self, row: &[f64]) -> Option<f64> {
        match self.weight_position {
            Some(position) => read_cell(row, position)
                .filter(|weight| *weight >= 0.0)
                .map(|weight| self.weight_floor.raise(weight)),
            None => Some(1.0),
        }
    }
}

/// The round of a descriptive analysis. If the settings were invalid, the field is `None` and the round adds nothing.
pub(super) struct Program<C>(pub(super) Option<(C, Encoding)>);

impl<C: RecordCells> RoundProgram for Program<C> {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        let Some((cells, encoding)) = &self.0 else { return };
        let usable = || {
            let rows = unit.rows().filter(|row| cells.is_usable(row));
            rows.filter_map(|row| Some((row, encoding.weight(row)?)))
        };
        let records = usable().count();
        if records == 0 {
            out.add(encoding.shape().length - 1, 1.0);
        }
        for (row, weight) in usable() {
            let share = weight / records as f64;
            cells.visit(row, |index, amount| {
                out.add(index, encoding.scale * share * amount);
                if let Some(scale) = encoding.squares_scale {
                    out.add(encoding.block_length + index, scale * share * weight * amount);
                }
                if let Some(scale) = encoding.unweighted_scale {
                    out.add(2 * encoding.block_length + index, scale * amount / records as f64);
                }
            });
        }
    }
}

/// Describes weights, persons and unusable records for a data steward.
pub(super) fn describe_units(weight: Option<&str>, context: &Context) -> Vec<String> {
    let mut sentences =
        vec!["The number of records that lack a needed value is released too.".to_owned()];
    if let Some(name) = weight {
        sentences.push(format!(
            "Each sum is released twice: weighted by {name}, and weighted by the square of {name}."
        ));
    }
    if context.records_per_person.is_some() {
        sentences.push(
            "Each person counts once: several records of one person are averaged.".to_owned(),
        );
    }
    sentences
}
