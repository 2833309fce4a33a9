//! Converts the description of a column on a card to its type in a query and in an expression.

use tributary_analysis_rounds::derived::{Domain, Type};
use tributary_job::query::{Column, TimePart, TimeUnit};
use tributary_value::calendar::SECONDS_PER_DAY;

use crate::{ColumnInfo, ColumnKind};

const DAY: f64 = SECONDS_PER_DAY as f64;

/// Returns a column as a query lists it for an analysis or an expression.
pub(crate) fn query_column(column: &ColumnInfo) -> Column {
    listed_column(column, column.is_timestamp())
}

/// As [`query_column`], for synthetic rows, whose dates have no time of day.
pub(crate) fn synthetic_column(column: &ColumnInfo) -> Column {
    listed_column(column, false)
}

fn listed_column(column: &ColumnInfo, has_time_of_day: bool) -> Column {
    match &column.kind {
        ColumnKind::Number { min, max, .. } => Column::Number { min: *min, max: *max },
        ColumnKind::Date { min, max } => {
            let (unit, min, max) = if has_time_of_day {
                (TimeUnit::Second, min * DAY, (max + 1.0) * DAY - 1.0)
            } else {
                (TimeUnit::Day, *min, *max)
            };
            Column::Time { column: column.name.clone(), part: TimePart::Unit(unit), min, max }
        }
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
        ColumnKind::Date { min, max } if column.is_timestamp() => {
            Type::Timestamp(Domain::from_bounds(*min, max + 1.0 - 1.0 / DAY, false))
        }
        ColumnKind::Date { min, max } => Type::Date(Domain::from_bounds(*min, *max, true)),
        ColumnKind::Category { values } => Type::Category(values.clone()),
    }
}
