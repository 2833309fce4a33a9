//! A query's row conditions, evaluated in SQL's three-valued logic.

use std::collections::HashSet;

use tributary_job::query::{Column, Comparison, Filter, QuerySpec, Truth};

use super::cells::CellValue;

/// A condition whose column names are resolved to indices.
#[derive(Clone)]
pub(super) enum Condition {
    All(Vec<Condition>),
    Any(Vec<Condition>),
    Not(Box<Condition>),
    Compare(usize, Comparison, f64),
    /// A column, and for each of its listed values whether it matches.
    In(usize, Vec<bool>),
    Missing(usize),
}

/// The index of a column that the query does not list. It is out of range, so the column reads as missing.
pub(super) const UNLISTED: usize = usize::MAX;

/// Returns a column's index among the query's columns.
pub(super) fn place(column: &str, spec: &QuerySpec) -> usize {
    spec.columns.keys().position(|name| name == column).unwrap_or(UNLISTED)
}

pub(super) fn seen(row: &[CellValue], column: usize) -> CellValue {
    row.get(column).copied().unwrap_or(CellValue::Missing)
}

impl Condition {
    pub(super) fn of(filter: Option<&Filter>, spec: &QuerySpec) -> Self {
        let all = |parts: &[Filter]| parts.iter().map(|part| Self::of(Some(part), spec)).collect();
        match filter {
            None => Self::All(Vec::new()),
            Some(Filter::All(parts)) => Self::All(all(parts)),
            Some(Filter::Any(parts)) => Self::Any(all(parts)),
            Some(Filter::Not(part)) => Self::Not(Box::new(Self::of(Some(part), spec))),
            Some(Filter::Compare { column, is, to }) => {
                Self::Compare(place(column, spec), *is, *to)
            }
            Some(Filter::In { column, values }) => {
                let listed = spec.columns.get(column).map(Column::values).unwrap_or_default();
                let values: HashSet<&String> = values.iter().collect();
                let asked = listed.iter().map(|value| values.contains(value)).collect();
                Self::In(place(column, spec), asked)
            }
            Some(Filter::Missing { column }) => Self::Missing(place(column, spec)),
        }
    }

    /// Evaluates the condition without short-circuiting.
    pub(super) fn holds(&self, row: &[CellValue]) -> Truth {
        match self {
            Self::All(parts) => Truth::all(parts.iter().map(|part| part.holds(row))),
            Self::Any(parts) => Truth::any(parts.iter().map(|part| part.holds(row))),
            Self::Not(part) => !part.holds(row),
            Self::Compare(column, is, to) => match seen(row, *column) {
                CellValue::Number(number) => Truth::of(is.holds(number, *to)),
                _ => Truth::Unknown,
            },
            Self::In(column, asked) => match seen(row, *column) {
                CellValue::Missing => Truth::Unknown,
                CellValue::Listed(value) => Truth::of(asked.get(value) == Some(&true)),
                CellValue::Number(_) | CellValue::Other => Truth::No,
            },
            Self::Missing(column) => Truth::of(seen(row, *column) == CellValue::Missing),
        }
    }
}
