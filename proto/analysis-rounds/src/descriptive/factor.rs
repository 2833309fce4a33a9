//! Grouping columns (factors), and the groups that the combinations of their levels form.

use serde::{Deserialize, Serialize};

use super::{find_variable, read_cell};
use crate::account::{Finding, Omission};
use crate::regression::{Quantity, Reader, Transformation};
use crate::{AnalysisError, Context, VariableKind};

/// Maximum number of groups that an analysis compares.
pub const MAX_GROUPS: usize = 60;

/// Maximum number of levels of one factor.
pub const MAX_LEVELS: usize = 1000;

/// A column with a public list of levels.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Factor {
    /// The column's name.
    pub column: String,
    /// The levels of a numeric column, ascending. It is empty for a categorical column, whose levels are its listed
    /// values.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub numbers: Vec<f64>,
    /// Operations on the cell, such as a comparison, whose results are the `numbers`. They need manifest version 14.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub operations: Vec<Transformation>,
}

/// A factor with its position in a row.
pub(super) struct FactorReader<'a> {
    pub(super) position: usize,
    pub(super) levels: usize,
    numbers: &'a [f64],
    expression: Option<Reader>,
}

impl Factor {
    /// Creates a factor from a column's cells as they are.
    pub fn new(column: &str, numbers: Vec<f64>) -> Self {
        Self { column: column.to_owned(), numbers, operations: Vec::new() }
    }

    /// Returns the factor as a formula writes it, such as `sex` or `I(age > 65)`.
    pub fn label(&self) -> String {
        self.quantity().label()
    }

    fn quantity(&self) -> Quantity {
        Quantity { column: self.column.clone(), operations: self.operations.clone() }
    }

    pub(super) fn reader(&self, context: &Context) -> Result<FactorReader<'_>, AnalysisError> {
        let (position, kind) = find_variable(context, &self.column)?;
        let is_ascending = self.numbers.is_sorted_by(|a, b| a < b)
            && self.numbers.iter().all(|number| number.is_finite());
        let expression = expression_reader(&self.quantity(), context)?;
        let levels = match kind {
            _ if expression.is_some() && is_ascending => self.numbers.len(),
            VariableKind::Category { values } if self.numbers.is_empty() => values.len(),
            VariableKind::Number { .. } if is_ascending => self.numbers.len(),
            _ => 0,
        };
        if !(1..=MAX_LEVELS).contains(&levels) {
            return Err(AnalysisError(format!(
                "{:?} needs 1 to {MAX_LEVELS} levels: listed categories, or numbers in ascending order",
                self.column
            )));
        }
        Ok(FactorReader { position, levels, numbers: &self.numbers, expression })
    }
}

/// Returns the reader of a quantity that has operations, or `None` for a plain column.
pub(super) fn expression_reader(
    quantity: &Quantity,
    context: &Context,
) -> Result<Option<Reader>, AnalysisError> {
    if quantity.operations.is_empty() {
        return Ok(None);
    }
    Reader::new(quantity, &[], context).map(Some)
}

/// Returns the value of the `expression` if there is one, and otherwise the cell at `position`.
pub(super) fn read_value(row: &[f64], position: usize, expression: Option<&Reader>) -> Option<f64> {
    expression.map_or_else(|| read_cell(row, position), |expression| expression.read(row, 0))
}

impl FactorReader<'_> {
    /// Returns the row's level, or `None` if its cell is missing or not listed.
    pub(super) fn level(&self, row: &[f64]) -> Option<usize> {
        let cell = read_value(row, self.position, self.expression.as_ref())?;
        if self.numbers.is_empty() {
            return Some(cell as usize).filter(|level| *level < self.levels);
        }
        let level = self.numbers.partition_point(|number| *number < cell);
        (self.numbers.get(level) == Some(&cell)).then_some(level)
    }
}

/// Maximum number of columns by which rows are grouped.
const MAX_FACTORS: usize = 6;

/// Assigns rows to the combinations of some factors' levels. The last factor varies fastest.
pub(crate) struct GroupReader<'a> {
    factors: Vec<FactorReader<'a>>,
    pub(crate) count: usize,
}

impl<'a> GroupReader<'a> {
    pub(crate) fn new(factors: &'a [Factor], context: &Context) -> Result<Self, AnalysisError> {
        // `MAX_GROUPS` does not limit the number of factors, because a factor with one level adds no groups. That
        // number needs its own limit: `group` stops at the first factor for which a row's cell is missing or not
        // listed, so a long list would make the running time depend on the data.
        if factors.len() > MAX_FACTORS {
            return Err(AnalysisError(format!(
                "too many grouping columns: group by at most {MAX_FACTORS} columns"
            )));
        }
        let factors =
            factors.iter().map(|factor| factor.reader(context)).collect::<Result<Vec<_>, _>>()?;
        let count = factors.iter().map(|factor| factor.levels).fold(1, usize::saturating_mul);
        if count > MAX_GROUPS {
            return Err(AnalysisError(format!(
                "there would be {count} groups, and the limit is {MAX_GROUPS}; group by fewer columns or levels"
            )));
        }
        Ok(Self { factors, count })
    }

    /// Returns the row's group, or `None` if the row's cell for any factor is missing or not listed.
    pub(crate) fn group(&self, row: &[f64]) -> Option<usize> {
        self.factors
            .iter()
            .try_fold(0, |group, factor| Some(group * factor.levels + factor.level(row)?))
    }

    /// Returns the reason why a row is in no group, or `None` if it is in one.
    pub(crate) fn omission(&self, row: &[f64]) -> Option<Finding> {
        let factor = self.factors.iter().find(|factor| factor.level(row).is_none())?;
        Some(Finding::unusable(row, factor.position, Omission::Unlisted))
    }
}

/// Returns the number of combinations of the factors' levels; 1 without factors.
///
/// # Errors
/// If a factor does not suit its column, or there are more than [`MAX_GROUPS`] combinations.
pub fn count_groups(factors: &[Factor], context: &Context) -> Result<usize, AnalysisError> {
    Ok(GroupReader::new(factors, context)?.count)
}

/// Returns " for each value of a and b", or an empty string without factors.
pub(crate) fn describe_groups(factors: &[Factor]) -> String {
    let names: Vec<String> = factors.iter().map(Factor::label).collect();
    if names.is_empty() {
        String::new()
    } else {
        format!(" for each value of {}", names.join(" and "))
    }
}
