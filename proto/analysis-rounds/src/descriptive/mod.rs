//! Descriptive analyses: the counts behind Kaplan-Meier curves, the sums behind a "Table 1" (baseline characteristics by
//! group), and rates per person-time. Each takes a single round, except a table with quartiles.
//!
//! The first two add each record to the sums (cells) of its group. [`Encoding`] applies survey weights, averages each person's
//! records, and scales each privacy unit's contribution to a norm of at most 1.

mod encoding;
mod factor;
mod quartiles;
mod rates;
mod row_check;
#[cfg(test)]
mod simulation;
mod summary;
mod survival;

pub use encoding::Encoding;
pub use factor::{Factor, MAX_GROUPS, MAX_LEVELS, count_groups};
pub(crate) use factor::{GroupReader, describe_groups};
pub use quartiles::{Quantile, Quartiles};
pub use rates::{Noisy, Rate, RateDisplay, RateEstimates, Rates};
pub use summary::{CELLS_PER_NUMBER, Characteristic, MAX_CHARACTERISTICS, Summary};
pub use survival::{
    CELLS_PER_INTERVAL, Intervals, MAX_EXACT_INTERVALS, MAX_NOISY_INTERVALS, Survival,
};

use crate::{AnalysisError, Context, VariableKind};

/// Returns the position of a column in a row, and the column's kind (numeric or categorical).
fn find_variable<'a>(
    context: &'a Context,
    name: &str,
) -> Result<(usize, &'a VariableKind), AnalysisError> {
    let found = context.variables.iter().enumerate().find(|(_, variable)| variable.name == name);
    found.map(|(position, variable)| (position, &variable.kind)).ok_or_else(|| {
        AnalysisError(format!("the analysis reads {name:?}, which is not among its columns"))
    })
}

/// Returns the position of a numeric column in a row, with its upper bound.
fn find_number(context: &Context, name: &str) -> Result<(usize, f64), AnalysisError> {
    match find_variable(context, name)? {
        (position, VariableKind::Number { max, .. }) => Ok((position, *max)),
        _ => Err(AnalysisError(format!("{name:?} is categorical; choose a numeric column"))),
    }
}

/// Returns the value at `position` in an input row, or `None` if that value is missing.
fn read_cell(row: &[f64], position: usize) -> Option<f64> {
    row.get(position).copied().filter(|cell| !cell.is_nan())
}

/// Returns each name once, in the order of first occurrence.
fn distinct_names<'a>(names: impl IntoIterator<Item = &'a String>) -> Vec<String> {
    let mut seen = std::collections::BTreeSet::new();
    names.into_iter().filter(|name| seen.insert(*name)).cloned().collect()
}

#[cfg(test)]
mod tests;
