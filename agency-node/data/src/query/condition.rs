//! A query's row conditions, evaluated in SQL's three-valued logic.

use std::collections::HashSet;

use tributary_job::query::{Column, Comparison, Filter, QuerySpec, SqlBool};

use super::cell_value::CellValue;

/// A condition whose column names are resolved to indices.
#[derive(Clone)]
pub(super) enum Condition {
    All(Vec<Condition>),
    Any(Vec<Condition>),
    Not(Box<Condition>),
    Compare(usize, Comparison, f64),
    /// A column's index, and one flag for each value that the query declares for that column: whether the value is in
    /// the `IN` list.
    In(usize, Vec<bool>),
    Missing(usize),
}

/// The placeholder index for a column that is not in `QuerySpec::columns`. It is out of range, so the column reads as
/// missing.
pub(super) const UNLISTED: usize = usize::MAX;

/// Returns a column's index among the query's columns.
pub(super) fn column_index(column: &str, spec: &QuerySpec) -> usize {
    spec.columns.keys().position(|name| name == column).unwrap_or(UNLISTED)
}

pub(super) fn value_at(row: &[CellValue], column: usize) -> CellValue {
    row.get(column).copied().unwrap_or(CellValue::Missing)
}

impl Condition {
    pub(super) fn from_filter(filter: Option<&Filter>, spec: &QuerySpec) -> Self {
        let convert_parts = |parts: &[Filter]| {
            parts.iter().map(|part| Self::from_filter(Some(part), spec)).collect()
        };
        match filter {
            None => Self::All(Vec::new()),
            Some(Filter::All(parts)) => Self::All(convert_parts(parts)),
            Some(Filter::Any(parts)) => Self::Any(convert_parts(parts)),
            Some(Filter::Not(part)) => Self::Not(Box::new(Self::from_filter(Some(part), spec))),
            Some(Filter::Compare { column, is: comparison, to: operand }) => {
                Self::Compare(column_index(column, spec), *comparison, *operand)
            }
            Some(Filter::In { column, values }) => {
                let listed = spec.columns.get(column).map(Column::values).unwrap_or_default();
                let values: HashSet<&String> = values.iter().collect();
                let accepted = listed.iter().map(|value| values.contains(value)).collect();
                Self::In(column_index(column, spec), accepted)
            }
            Some(Filter::Missing { column }) => Self::Missing(column_index(column, spec)),
        }
    }

    /// Evaluates the condition without short-circuiting.
    pub(super) fn evaluate(&self, row: &[CellValue]) -> SqlBool {
        match self {
            Self::All(parts) => SqlBool::all(parts.iter().map(|part| part.evaluate(row))),
            Self::Any(parts) => SqlBool::any(parts.iter().map(|part| part.evaluate(row))),
            Self::Not(part) => !part.evaluate(row),
            Self::Compare(column, comparison, operand) => match value_at(row, *column) {
                CellValue::Number(number) => SqlBool::from_bool(comparison.holds(number, *operand)),
                _ => SqlBool::Unknown,
            },
            Self::In(column, accepted) => match value_at(row, *column) {
                CellValue::Missing => SqlBool::Unknown,
                CellValue::Listed(value) => SqlBool::from_bool(accepted.get(value) == Some(&true)),
                CellValue::Number(_) | CellValue::Other => SqlBool::No,
            },
            Self::Missing(column) => {
                SqlBool::from_bool(value_at(row, *column) == CellValue::Missing)
            }
        }
    }
}
