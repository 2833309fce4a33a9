//! Computes one input of a model from a row's cells, and derives its public range.

use super::quantity::{Quantity, Transformation};
use super::spec::Regression;
use super::spline::Cubic;
use crate::{AnalysisError, Context, VariableKind};

/// Maximum number of transformations of one column.
const MAX_OPERATIONS: usize = 8;

/// Maximum absolute value of an input's bounds. Larger bounds would overflow in the squares of products of inputs.
const MAX_MAGNITUDE: f64 = 1e30;

/// A transformation such as `log` is undefined at 0, so a range that contains 0 is also evaluated near 0. This is the
/// distance from 0, as a fraction of the range's width.
const POLE_DISTANCE: f64 = 1e-5;

/// Like [`POLE_DISTANCE`], for the smallest value of which a spline expects a logarithm.
const LOGARITHM_POLE_DISTANCE: f64 = 1e-12;

/// Reads a numeric or categorical model input, resolved against the analysis' variables.
#[derive(Debug, Clone)]
pub(crate) struct Reader {
    /// The index of the cell in a row, or `None` if the input is the index of the row's agency.
    cell: Option<usize>,
    operations: Vec<Transformation>,
    /// The number of values that the dataset card lists, for a categorical column; infinite otherwise.
    category_count: f64,
    /// The numeric code of each level; empty for a numeric input.
    pub codes: Vec<f64>,
    /// The public range of a numeric input, as (minimum, maximum). The range is used only to scale the input in the
    /// first round, so a value outside the range does no harm.
    pub range: (f64, f64),
    /// The column of a spline, which is applied after the operations.
    spline_column: Option<Cubic>,
    /// The mean and variance, if earlier rounds have measured them.
    pub known_moments: Option<(f64, f64)>,
}

impl Reader {
    pub fn new(
        quantity: &Quantity,
        levels: &[String],
        context: &Context,
    ) -> Result<Self, AnalysisError> {
        let fail = |problem: &str| AnalysisError(format!("{}: {problem}", quantity.label()));
        if quantity.operations.len() > MAX_OPERATIONS {
            return Err(AnalysisError(format!(
                "{}: use at most {MAX_OPERATIONS} operations",
                quantity.column
            )));
        }
        let mut variables = context.variables.iter().enumerate();
        let found = variables.find(|(_, variable)| variable.name == quantity.column);
        let (cell, variable) = found.ok_or_else(|| fail("there is no such column"))?;
        let mut operations = quantity.operations.clone();
        let (values, mut range) = match &variable.kind {
            VariableKind::Number { min, max } => (None, (*min, *max)),
            VariableKind::Category { values } => (Some(values), (0.0, values.len() as f64)),
        };
        let code = |text: &String| {
            let code = match values {
                Some(values) => {
                    values.iter().position(|value| value == text).map(|index| index as f64)
                }
                None => text.parse().ok(),
            };
            code.ok_or_else(|| fail(&format!("{text:?} is not one of the column's values")))
        };
        if values.is_some() {
            match (operations.first_mut(), levels.is_empty()) {
                (None, false) => {}
                (Some(first), true) => match &*first {
                    Transformation::Is(text) => *first = Transformation::Equals(code(text)?),
                    Transformation::IsNot(text) => *first = Transformation::Differs(code(text)?),
                    _ => {
                        return Err(fail(
                            "the column is categorical; compare it with one of its values in quotes",
                        ));
                    }
                },
                _ => {
                    return Err(fail(
                        "the column is categorical, but a numeric column is required",
                    ));
                }
            }
        }
        for operation in &operations {
            if matches!(operation, Transformation::Is(_) | Transformation::IsNot(_)) {
                return Err(fail("only a categorical column can be compared with a string"));
            }
            range = map_range(operation, range);
            if !(range.0.abs() <= MAX_MAGNITUDE && range.1.abs() <= MAX_MAGNITUDE) {
                return Err(fail("the expression has no finite value within the column's bounds"));
            }
        }
        if !(range.0 <= range.1 && range.1 - range.0 <= 2.0 * MAX_MAGNITUDE) {
            return Err(fail("the column's bounds must be within 1e30 of 0; rescale it"));
        }
        let codes = levels.iter().map(code).collect::<Result<_, _>>()?;
        let category_count = values.map_or(f64::INFINITY, |values| values.len() as f64);
        Ok(Self {
            cell: Some(cell),
            operations,
            category_count,
            codes,
            range,
            spline_column: None,
            known_moments: None,
        })
    }

    /// Returns the reader of a spline's column that has this range, this mean and a variance of 1, or `None` if the range
    /// is too large.
    pub(super) fn with_spline_column(
        &self,
        column: Cubic,
        range: (f64, f64),
        mean: f64,
    ) -> Option<Self> {
        let is_bounded = [range.0, range.1, mean].iter().all(|value| value.abs() <= MAX_MAGNITUDE);
        let (spline_column, known_moments) = (Some(column), Some((mean, 1.0)));
        is_bounded.then(|| Self { range, spline_column, known_moments, ..self.clone() })
    }

    /// Returns the public range. If the input takes the logarithm of a column whose bounds include 0, the range extends
    /// to far smaller values of the column.
    pub(super) fn range_with_small_logarithms(&self, context: &Context) -> (f64, f64) {
        use Transformation::{Log, Log2, Log10};
        let has_logarithm = self.operations.iter().any(|step| matches!(step, Log | Log2 | Log10));
        let kind =
            self.cell.and_then(|cell| context.variables.get(cell)).map(|column| &column.kind);
        let smallest = match kind {
            Some(VariableKind::Number { min, max })
                if has_logarithm && *min <= 0.0 && *max > 0.0 =>
            {
                self.operations
                    .iter()
                    .fold(max * LOGARITHM_POLE_DISTANCE, |value, step| apply(step, value))
            }
            _ => f64::NAN,
        };
        let (low, high) = self.range;
        if smallest.abs() <= MAX_MAGNITUDE {
            (low.min(smallest), high.max(smallest))
        } else {
            (low, high)
        }
    }

    /// Creates a categorical input whose levels are the agencies.
    pub fn for_agencies(count: usize) -> Self {
        let codes = (0..count).map(|index| index as f64).collect();
        Self {
            cell: None,
            operations: Vec::new(),
            category_count: f64::INFINITY,
            codes,
            range: (0.0, 1.0),
            spline_column: None,
            known_moments: None,
        }
    }

    /// Returns the value of a numeric input, or the level index of a categorical input; `None` if the cell is missing
    /// or is not a listed category or level, or if a transformation gives a non-finite value.
    #[inline]
    pub fn read(&self, row: &[f64], agency: usize) -> Option<f64> {
        let mut value = match self.cell {
            Some(cell) => row.get(cell).copied().filter(|value| *value < self.category_count)?,
            None => agency as f64,
        };
        for operation in &self.operations {
            value = Some(apply(operation, value)).filter(|value| value.is_finite())?;
        }
        if self.codes.is_empty() {
            return Some(self.spline_column.as_ref().map_or(value, |column| column.at(value)));
        }
        // Compare the value with all levels, because a search that stops at the match would mispredict a branch in
        // most rows.
        let positions = self
            .codes
            .iter()
            .enumerate()
            .map(|(index, code)| usize::from(*code == value) * (index + 1));
        positions.max()?.checked_sub(1).map(|index| index as f64)
    }

    /// Returns the middle of the range and half its width, which is positive.
    pub fn middle_and_radius(&self) -> (f64, f64) {
        let (low, high) = self.range;
        ((low + high) / 2.0, if high > low { (high - low) / 2.0 } else { 1.0 })
    }
}

impl Transformation {
    /// Returns the number of powers and logarithms among `operations`. A square is only a product.
    pub(crate) fn count_slow_calls(operations: &[Self]) -> usize {
        let is_slow = |operation: &&Self| match operation {
            Self::Power(exponent) => *exponent != 2.0,
            Self::Log | Self::Log2 | Self::Log10 => true,
            _ => false,
        };
        operations.iter().filter(is_slow).count()
    }
}

impl Regression {
    /// Returns the largest number of powers and logarithms that reading one row takes. Each column of a spline reads
    /// its variable again.
    pub fn count_slow_calls(&self) -> usize {
        let count = |quantity: &Quantity| Transformation::count_slow_calls(&quantity.operations);
        let (outcome, duration) = self.response.quantities();
        let others = duration.into_iter().chain([outcome]).chain(self.cox.quantities()).map(count);
        let inputs = self.inputs.iter().map(|input| {
            let columns = input.spline.as_ref().map_or(1, |spline| spline.column_count());
            count(&input.quantity).saturating_mul(columns)
        });
        inputs.chain(others).fold(0, usize::saturating_add)
    }
}

fn apply(operation: &Transformation, value: f64) -> f64 {
    match *operation {
        Transformation::Add(constant) => value + constant,
        Transformation::Multiply(constant) => value * constant,
        Transformation::Divide(constant) => value / constant,
        Transformation::Power(2.0) => value * value,
        Transformation::Power(constant) => libm::pow(value, constant),
        Transformation::Log => libm::log(value),
        Transformation::Log2 => libm::log2(value),
        Transformation::Log10 => libm::log10(value),
        Transformation::Sqrt => value.sqrt(),
        Transformation::Below(constant) => f64::from(value < constant),
        Transformation::AtMost(constant) => f64::from(value <= constant),
        Transformation::Above(constant) => f64::from(value > constant),
        Transformation::AtLeast(constant) => f64::from(value >= constant),
        Transformation::Equals(constant) => f64::from(value == constant),
        Transformation::Differs(constant) => f64::from(value != constant),
        Transformation::Is(_) | Transformation::IsNot(_) => f64::NAN,
    }
}

/// Returns the image of a range under an operation. Every operation is a comparison or is monotonic on each side of 0,
/// so its extremes are at the ends of the range, at or near 0, or at the constant of an equality test.
fn map_range(operation: &Transformation, (low, high): (f64, f64)) -> (f64, f64) {
    let near_zero = (high - low) * POLE_DISTANCE;
    let constant = match *operation {
        Transformation::Equals(constant) | Transformation::Differs(constant) => constant,
        _ => low,
    };
    let beside_zero = if low <= 0.0 { [near_zero, -near_zero] } else { [low; 2] };
    let points = [low, high, 0.0, constant]
        .into_iter()
        .chain(beside_zero)
        .filter(|point| (low..=high).contains(point));
    let values = points.map(|point| apply(operation, point)).filter(|value| value.is_finite());
    values.fold((f64::INFINITY, f64::NEG_INFINITY), |(low, high), value| {
        (low.min(value), high.max(value))
    })
}
