//! Parses result expressions: aggregates, arithmetic on them, and conditions on them in `HAVING`.

use sqlparser::ast::{
    BinaryOperator, CeilFloorKind, DateTimeField, DuplicateTreatment, Expr, Function, FunctionArg,
    FunctionArgExpr, FunctionArguments, OrderBySort, Spanned, UnaryOperator,
};
use sqlparser::tokenizer::Location;
use tributary_job::query::{Comparison, Operator};

use crate::ast::{Aggregate, CappedColumn, ColumnRef, GroupKey, Having, Value, same_name};
use crate::condition::{flatten_chain, parse_comparison, parse_condition};
use crate::operand::{
    Scope, parse_column, parse_number, parse_row_value, start_location, unsupported_message,
};
use crate::refusal::{Refusal, refuse};
use crate::time;

/// Parses a grouping expression: a column, or a column binned with `FLOOR`.
pub(crate) fn parse_group_key(expr: &Expr, scope: &Scope) -> Option<GroupKey> {
    match expr {
        Expr::Nested(inner) => parse_group_key(inner, scope),
        Expr::Floor { expr, field: CeilFloorKind::DateTimeField(DateTimeField::NoDateTime) } => {
            let (operand, width) = match strip_parentheses(expr) {
                Expr::BinaryOp { left, op: BinaryOperator::Divide, right } => {
                    (left.as_ref(), parse_number(right)?)
                }
                other => (other, 1.0),
            };
            Some(GroupKey {
                column: parse_column(operand, scope)?,
                width: Some(width),
                multiplier: 1.0,
            })
        }
        Expr::BinaryOp { left, op: BinaryOperator::Multiply, right } => {
            let (operand, multiplier) = match (parse_number(left), parse_number(right)) {
                (None, Some(multiplier)) => (left, multiplier),
                (Some(multiplier), None) => (right, multiplier),
                _ => return None,
            };
            let binned_key = parse_group_key(operand, scope).filter(|part| part.width.is_some())?;
            Some(GroupKey { multiplier: binned_key.multiplier * multiplier, ..binned_key })
        }
        _ => Some(GroupKey { column: parse_column(expr, scope)?, width: None, multiplier: 1.0 }),
    }
}

fn strip_parentheses(expr: &Expr) -> &Expr {
    match expr {
        Expr::Nested(inner) => strip_parentheses(inner),
        other => other,
    }
}

/// Parses a result expression.
pub(crate) fn parse_value(expr: &Expr, scope: &Scope) -> Result<Value, Refusal> {
    if let Some(number) = parse_number(expr) {
        return Ok(Value::Number(number));
    }
    if let Expr::Identifier(name) = expr {
        let output = scope.outputs.iter().find(|(known, _)| same_name(known, &name.value));
        if let Some((_, output)) = output {
            return Ok(Value::Output(*output));
        }
    }
    if let Some(part) = parse_group_key(expr, scope) {
        return Ok(Value::GroupKey(part));
    }
    match expr {
        Expr::Nested(inner) | Expr::UnaryOp { op: UnaryOperator::Plus, expr: inner } => {
            parse_value(inner, scope)
        }
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => {
            let zero = Box::new(Value::Number(0.0));
            Ok(Value::Binary(zero, Operator::Minus, Box::new(parse_value(expr, scope)?)))
        }
        Expr::BinaryOp { left, op, right } => {
            let operator = match op {
                BinaryOperator::Plus => Operator::Plus,
                BinaryOperator::Minus => Operator::Minus,
                BinaryOperator::Multiply => Operator::Times,
                BinaryOperator::Divide => Operator::Over,
                other => {
                    let problem = format!("{other} is not supported here: use +, -, * or /");
                    return refuse(start_location(expr), problem);
                }
            };
            let (left, right) = (parse_value(left, scope)?, parse_value(right, scope)?);
            Ok(Value::Binary(Box::new(left), operator, Box::new(right)))
        }
        Expr::Function(function) => parse_aggregate(function, scope),
        other => refuse(start_location(other), unsupported_message(other)),
    }
}

/// Returns a function's arguments, omitting `*`.
fn arguments(function: &Function) -> Result<Vec<&Expr>, Refusal> {
    let location = function.name.span().start;
    let FunctionArguments::List(list) = &function.args else {
        return refuse(location, "a function needs its arguments in brackets");
    };
    if !list.clauses.is_empty() || function.null_treatment.is_some() || function.uses_odbc_syntax {
        let problem =
            "clauses within an aggregate are not supported; conditions go into FILTER (WHERE ...)";
        return refuse(location, problem);
    }
    let expressions = list.args.iter().filter_map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(Ok(expr)),
        FunctionArg::Unnamed(FunctionArgExpr::Wildcard) => {
            (list.args.len() > 1).then(|| refuse(location, "* cannot stand beside other arguments"))
        }
        _ => Some(refuse(location, "a condition within an aggregate goes into FILTER (WHERE ...)")),
    });
    expressions.collect()
}

fn parse_aggregate(function: &Function, scope: &Scope) -> Result<Value, Refusal> {
    let location = function.name.span().start;
    let name = function.name.to_string().to_uppercase();
    if function.over.is_some() {
        let problem =
            format!("{name} OVER: window functions would reveal single rows. Use GROUP BY");
        return refuse(location, problem);
    }
    let arguments = arguments(function)?;
    let distinct = matches!(&function.args, FunctionArguments::List(list)
        if list.duplicate_treatment == Some(DuplicateTreatment::Distinct));
    if name == "SQRT" {
        let (&[operand], None) = (arguments.as_slice(), &function.filter) else {
            return refuse(location, "SQRT takes one argument, and no FILTER of its own");
        };
        return Ok(Value::SquareRoot(Box::new(parse_value(operand, scope)?)));
    }
    let argument = |index: usize| match arguments.get(index) {
        Some(expr) => parse_row_value(expr, scope).ok_or_else(|| non_column_argument(&name, expr)),
        None => refuse(location, format!("{name} needs a column")),
    };
    let capped_argument = || match arguments.first() {
        Some(expr) => parse_capped_column(&name, expr, scope),
        None => refuse(location, format!("{name} needs a column")),
    };
    let expected_arguments = match name.as_str() {
        "COUNT" => arguments.len().min(1),
        "CORR" | "REGR_SLOPE" | "QUANTILE_CONT" | "WEIGHTED_AVG" | "WAVG" => 2,
        _ => 1,
    };
    let aggregate = match name.as_str() {
        "COUNT" if distinct => Aggregate::CountPersons(argument(0)?),
        _ if distinct => {
            return refuse(
                location,
                format!("{name}(DISTINCT ...): values cannot be deduplicated across agencies"),
            );
        }
        "COUNT" => match arguments.first() {
            None => Aggregate::CountRows,
            Some(expr) if parse_number(expr).is_some() => Aggregate::CountRows,
            Some(_) => Aggregate::CountNonNull(argument(0)?),
        },
        "SUM" => match arguments.first().and_then(|expr| factors(expr, scope)) {
            Some((weight, column)) => Aggregate::WeightedSum(column, weight),
            None => Aggregate::Sum(argument(0)?),
        },
        "WEIGHTED_AVG" | "WAVG" => Aggregate::WeightedMean(argument(0)?, argument(1)?),
        "AVG" | "MEAN" => Aggregate::Mean(argument(0)?),
        // The flag is `true` for the sample variance and `false` for the population variance.
        "VAR_SAMP" | "VARIANCE" | "STDDEV_SAMP" | "STDDEV" => {
            Aggregate::Variance(argument(0)?, true)
        }
        "VAR_POP" | "STDDEV_POP" => Aggregate::Variance(argument(0)?, false),
        "CORR" => Aggregate::Correlation(argument(0)?, argument(1)?),
        "REGR_SLOPE" => Aggregate::Slope(argument(0)?, argument(1)?),
        "MEDIAN" => Aggregate::Quantile(capped_argument()?, 0.5),
        "QUANTILE_CONT" => Aggregate::Quantile(
            capped_argument()?,
            parse_quantile_level(location, &name, arguments.get(1).copied())?,
        ),
        "PERCENTILE_CONT" => {
            let level = parse_quantile_level(location, &name, arguments.first().copied())?;
            let (name, descending) = parse_within_group(function, scope)?;
            Aggregate::Quantile(name, if descending { 1.0 - level } else { level })
        }
        _ => {
            return refuse(
                location,
                unknown_function_message(&name, arguments.first().copied(), scope),
            );
        }
    };
    if arguments.len() != expected_arguments
        || (name != "PERCENTILE_CONT" && !function.within_group.is_empty())
    {
        let word = if expected_arguments == 1 { "argument" } else { "arguments" };
        return refuse(
            location,
            format!("{name} takes {expected_arguments} {word} and no WITHIN GROUP"),
        );
    }
    if let Aggregate::Correlation(x, y)
    | Aggregate::Slope(x, y)
    | Aggregate::WeightedSum(x, y)
    | Aggregate::WeightedMean(x, y) = &aggregate
        && same_name(&x.text, &y.text)
    {
        return refuse(y.location, format!("{name} needs two different columns"));
    }
    let filter = function.filter.as_ref().map(|filter| parse_condition(filter, scope));
    let value = Value::Aggregate(aggregate, filter.transpose()?, location);
    Ok(if name.starts_with("STDDEV") { Value::SquareRoot(Box::new(value)) } else { value })
}

/// Returns both columns if the expression is a product of two columns.
fn factors(expr: &Expr, scope: &Scope) -> Option<(ColumnRef, ColumnRef)> {
    let Expr::BinaryOp { left, op: BinaryOperator::Multiply, right } = strip_parentheses(expr)
    else {
        return None;
    };
    parse_column(left, scope).zip(parse_column(right, scope))
}

/// Returns the error for an aggregate argument that is not a column.
fn non_column_argument(name: &str, expr: &Expr) -> Refusal {
    let problem = match expr {
        Expr::BinaryOp { .. } | Expr::UnaryOp { .. } | Expr::Function(_) => format!(
            "{name} takes a column, or +, -, * and / of columns: on the command line, name any other expression with --derive \"NAME = EXPRESSION\""
        ),
        other => unsupported_message(other),
    };
    let Location { line, column } = start_location(expr);
    Refusal { line, column, problem, is_unknown_column: false }
}

/// Parses the argument of the quantile function `aggregate`.
fn parse_capped_column(
    aggregate: &str,
    expr: &Expr,
    scope: &Scope,
) -> Result<CappedColumn, Refusal> {
    if let Expr::Function(function) = strip_parentheses(expr)
        && function.name.to_string().eq_ignore_ascii_case("LEAST")
        && function.filter.is_none()
        && function.over.is_none()
        && let [column, cap] = arguments(function)?[..]
        && let (Some(name), Some(cap)) = (parse_column(column, scope), parse_number(cap))
    {
        return Ok(CappedColumn { name, cap: Some(cap) });
    }
    let name = parse_row_value(expr, scope).ok_or_else(|| non_column_argument(aggregate, expr))?;
    Ok(CappedColumn { name, cap: None })
}

/// Parses a quantile level between 0 and 1.
fn parse_quantile_level(
    location: Location,
    name: &str,
    expr: Option<&Expr>,
) -> Result<f64, Refusal> {
    match expr.and_then(parse_number).filter(|level| (0.0..=1.0).contains(level)) {
        Some(level) => Ok(level),
        None => refuse(
            location,
            format!("{name} needs a fraction between 0 and 1, such as 0.9 for the 90th percentile"),
        ),
    }
}

/// Parses `WITHIN GROUP (ORDER BY column)`, and returns the column and whether the order is descending.
fn parse_within_group(function: &Function, scope: &Scope) -> Result<(CappedColumn, bool), Refusal> {
    let [order] = &function.within_group[..] else {
        let location = function.name.span().start;
        return refuse(location, "write PERCENTILE_CONT(0.9) WITHIN GROUP (ORDER BY column)");
    };
    let name = parse_capped_column("PERCENTILE_CONT", &order.expr, scope)?;
    Ok((name, order.options.sort == Some(OrderBySort::Desc)))
}

/// Suggests an alternative to an unsupported function.
fn unknown_function_message(name: &str, argument: Option<&Expr>, scope: &Scope) -> String {
    let operand = argument
        .and_then(|expr| parse_column(expr, scope))
        .map_or("x".to_owned(), |name| name.text);
    let quantile = |level| format!("PERCENTILE_CONT({level}) WITHIN GROUP (ORDER BY {operand})");
    match name {
        "MIN" => format!("MIN would reveal a single record. Use {}", quantile("0.01")),
        "MAX" => format!("MAX would reveal a single record. Use {}", quantile("0.99")),
        "ANY_VALUE" | "FIRST" | "LAST" | "ARG_MIN" | "ARG_MAX" | "LIST" | "ARRAY_AGG"
        | "STRING_AGG" | "GROUP_CONCAT" | "HISTOGRAM" | "MODE" => {
            format!("{name} would reveal single values. Use COUNT(*) with GROUP BY {operand}")
        }
        "PERCENTILE_DISC" | "QUANTILE" | "QUANTILE_DISC" | "APPROX_QUANTILE" => {
            format!("{name} would reveal a single record. Use {}", quantile("0.5"))
        }
        "APPROX_COUNT_DISTINCT" => {
            "values cannot be deduplicated across agencies; COUNT(DISTINCT ...) counts persons"
                .to_owned()
        }
        "DATE_TRUNC" | "DATE_PART" | "DATETRUNC" | "DATEPART" | "STRFTIME" | "MONTHNAME"
        | "DAYNAME" | "DATE_DIFF" | "DATEDIFF" | "AGE" => time::SUPPORTED_PARTS.to_owned(),
        "ROUND" | "TRUNC" | "FORMAT" => {
            format!(
                "{name} is not supported: remove it. Results are already rounded to the precision of their intervals"
            )
        }
        _ => format!(
            "there is no function {name}: COUNT, SUM, AVG, WEIGHTED_AVG, VARIANCE, STDDEV, CORR, REGR_SLOPE, \
             MEDIAN and PERCENTILE_CONT are supported"
        ),
    }
}

/// Parses a `HAVING` condition.
pub(crate) fn parse_having(expr: &Expr, scope: &Scope) -> Result<Having, Refusal> {
    let not = |having: Having| Having::Not(Box::new(having));
    let negate_if = |having, negated: bool| if negated { not(having) } else { having };
    let parse_operands = |op: &BinaryOperator| -> Result<Vec<Having>, Refusal> {
        flatten_chain(expr, op).into_iter().map(|part| parse_having(part, scope)).collect()
    };
    match expr {
        Expr::Nested(inner) => parse_having(inner, scope),
        Expr::BinaryOp { op: op @ BinaryOperator::And, .. } => Ok(Having::All(parse_operands(op)?)),
        Expr::BinaryOp { op: op @ BinaryOperator::Or, .. } => Ok(Having::Any(parse_operands(op)?)),
        Expr::UnaryOp { op: UnaryOperator::Not, expr } => Ok(not(parse_having(expr, scope)?)),
        Expr::BinaryOp { left, op, right } => {
            let Some((relation, negated)) = parse_comparison(op) else {
                return refuse(
                    start_location(expr),
                    format!("{op} is not a comparison: use =, <>, <, <=, > or >="),
                );
            };
            let (left, right) = (parse_value(left, scope)?, parse_value(right, scope)?);
            Ok(negate_if(Having::Compare(Box::new(left), relation, Box::new(right)), negated))
        }
        Expr::Between { expr, negated, low, high } => {
            let compare_with = |relation: Comparison, bound: &Expr| {
                let (value, bound) = (parse_value(expr, scope)?, parse_value(bound, scope)?);
                Ok::<_, Refusal>(Having::Compare(Box::new(value), relation, Box::new(bound)))
            };
            let low = compare_with(Comparison::GreaterOrEqual, low)?;
            let high = compare_with(Comparison::LessOrEqual, high)?;
            Ok(negate_if(Having::All(vec![low, high]), *negated))
        }
        Expr::IsNull(inner) => Ok(Having::Missing(parse_value(inner, scope)?)),
        Expr::IsNotNull(inner) => Ok(not(Having::Missing(parse_value(inner, scope)?))),
        other => {
            let problem = "HAVING compares aggregates, as in COUNT(*) > 100; conditions on rows go into WHERE";
            refuse(start_location(other), problem)
        }
    }
}
