//! Parses date and time parts: `EXTRACT`, `DATE_TRUNC`, `YEAR(x)`, `x::DATE`.

use sqlparser::ast::{
    DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Value as Literal,
};
use tributary_job::query::{TimeField, TimePart, TimeUnit};

/// The message that lists the supported parts.
pub(crate) const SUPPORTED_PARTS: &str = "for a date column, EXTRACT takes YEAR, QUARTER, MONTH, WEEK, DAY, DOY, DOW, \
    ISODOW, HOUR, MINUTE and SECOND, and DATE_TRUNC takes the units from 'year' to 'second'";

/// Returns the operand and the extracted part, or `None` if this is not a date part expression.
pub(crate) fn parse_time_part(expr: &Expr) -> Option<(&Expr, TimePart)> {
    match expr {
        Expr::Extract { field, expr, .. } => {
            Some((expr, TimePart::Field(parse_field(&field.to_string())?)))
        }
        Expr::Cast { expr, data_type: DataType::Date, .. } => {
            Some((expr, TimePart::Unit(TimeUnit::Day)))
        }
        Expr::Function(function) => parse_time_function(function),
        _ => None,
    }
}

fn parse_time_function(function: &Function) -> Option<(&Expr, TimePart)> {
    if function.filter.is_some() || function.over.is_some() {
        return None;
    }
    let FunctionArguments::List(list) = &function.args else { return None };
    let name = function.name.to_string().to_lowercase();
    match (name.as_str(), list.args.as_slice()) {
        ("date", [operand]) => Some((argument_expr(operand)?, TimePart::Unit(TimeUnit::Day))),
        ("date_trunc" | "datetrunc", [unit, column]) => Some((
            argument_expr(column)?,
            TimePart::Unit(parse_unit(&string_literal(argument_expr(unit)?)?)?),
        )),
        ("date_part" | "datepart", [field, column]) => Some((
            argument_expr(column)?,
            TimePart::Field(parse_field(&string_literal(argument_expr(field)?)?)?),
        )),
        (name, [column]) => Some((argument_expr(column)?, TimePart::Field(parse_field(name)?))),
        _ => None,
    }
}

fn argument_expr(argument: &FunctionArg) -> Option<&Expr> {
    match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    }
}

fn string_literal(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Value(value) => match &value.value {
            Literal::SingleQuotedString(text) => Some(text.clone()),
            _ => None,
        },
        _ => None,
    }
}

fn parse_field(name: &str) -> Option<TimeField> {
    Some(match name.to_lowercase().as_str() {
        "year" | "years" => TimeField::Year,
        "quarter" | "quarters" => TimeField::Quarter,
        "month" | "months" => TimeField::Month,
        "week" | "weeks" | "weekofyear" | "isoweek" => TimeField::Week,
        "day" | "days" | "dayofmonth" => TimeField::Day,
        "dayofyear" | "doy" => TimeField::DayOfYear,
        "dayofweek" | "weekday" | "dow" => TimeField::DayOfWeek,
        // `TimeField::Weekday` is the ISO numbering (Monday is 1, Sunday 7), unlike SQL's `weekday` above (Sunday is
        // 0).
        "isodow" => TimeField::Weekday,
        "hour" | "hours" => TimeField::Hour,
        "minute" | "minutes" => TimeField::Minute,
        "second" | "seconds" => TimeField::Second,
        _ => return None,
    })
}

fn parse_unit(name: &str) -> Option<TimeUnit> {
    Some(match name.to_lowercase().as_str() {
        "year" | "years" => TimeUnit::Year,
        "quarter" | "quarters" => TimeUnit::Quarter,
        "month" | "months" => TimeUnit::Month,
        "week" | "weeks" => TimeUnit::Week,
        "day" | "days" => TimeUnit::Day,
        "hour" | "hours" => TimeUnit::Hour,
        "minute" | "minutes" => TimeUnit::Minute,
        "second" | "seconds" => TimeUnit::Second,
        _ => return None,
    })
}
