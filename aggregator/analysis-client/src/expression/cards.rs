//! Converts the description of a column on a card to its type in a query and in an expression.

use tributary_analysis_rounds::derived::{Domain, Type};
use tributary_job::query::{Column, TimePart, TimeUnit};

use crate::{ColumnInfo, ColumnKind};

/// Returns a column as a query lists it for an analysis or an expression.
pub(crate) fn query_column(column: &ColumnInfo) -> Column {
    match &column.kind {
        ColumnKind::Number { min, max, .. } => Column::Number { min: *min, max: *max },
        ColumnKind::Date { min, max } => Column::Time {
            column: column.name.clone(),
            part: TimePart::Unit(TimeUnit::Day),
            min: *min,
            max: *max,
        },
        ColumnKind::Category { values } => Column::Text { values: values.clone() },
    }
}

pub(super) fn input_type(column: &ColumnInfo) -> Type {
    match &column.kind {
        ColumnKind::Number { values: Some(values), .. } => {
            Type::Number(Domain::from_values(values.iter().copied()))
        }
        ColumnKind::Number { min, max, is_whole, .. } => {
            Type::Number(Domain::from_bounds(*min, *max, *is_whole == Some(true)))
        }
        ColumnKind::Date { min, max } => Type::Date(Domain::from_bounds(*min, *max, true)),
        ColumnKind::Category { values } => Type::Category(values.clone()),
    }
}
