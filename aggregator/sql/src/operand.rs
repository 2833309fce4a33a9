//! Parses the operands of conditions and aggregates: columns, arithmetic on them, and numbers.

use sqlparser::ast::{BinaryOperator, Expr, Spanned, UnaryOperator, Value as Literal};
use sqlparser::tokenizer::Location;
use tributary_job::query::{TimePart, TimeUnit};

use crate::ast::{ColumnRef, same_name};
use crate::time;

/// Maximum nesting depth of arithmetic on columns.
const MAX_DEPTH: usize = 32;

/// The names that an expression can refer to.
pub(crate) struct Scope {
    /// The table's name and alias.
    pub(crate) table_names: Vec<String>,
    /// Names and indices of the output columns; empty in clauses that cannot refer to them.
    pub(crate) outputs: Vec<(String, usize)>,
}

/// Returns an expression's start location, without recursion so that a deeply nested expression cannot overflow the
/// stack.
pub(crate) fn start_location(expr: &Expr) -> Location {
    let mut expr = expr;
    loop {
        expr = match expr {
            Expr::Nested(inner)
            | Expr::UnaryOp { expr: inner, .. }
            | Expr::IsNull(inner)
            | Expr::IsNotNull(inner)
            | Expr::IsTrue(inner)
            | Expr::IsFalse(inner)
            | Expr::IsNotTrue(inner)
            | Expr::IsNotFalse(inner)
            | Expr::Between { expr: inner, .. }
            | Expr::In { expr: inner, .. }
            | Expr::Like { expr: inner, .. }
            | Expr::ILike { expr: inner, .. }
            | Expr::Cast { expr: inner, .. }
            | Expr::Floor { expr: inner, .. }
            | Expr::Ceil { expr: inner, .. }
            | Expr::BinaryOp { left: inner, .. } => inner.as_ref(),
            Expr::Function(function) => return function.name.span().start,
            other => return other.span().start,
        }
    }
}

/// Parses a column reference, optionally with a date or time part.
pub(crate) fn parse_column(expr: &Expr, scope: &Scope) -> Option<ColumnRef> {
    if let Some((operand, part)) = time::parse_time_part(expr) {
        let name = parse_column(operand, scope)?;
        return match (name.part, part) {
            (None, part) => Some(ColumnRef { part: Some(part), ..name }),
            // A value truncated to a day or a longer unit is already a date, so casting it to a date has no effect.
            (Some(operand @ TimePart::Unit(_)), TimePart::Unit(TimeUnit::Day))
                if operand.is_date_part() =>
            {
                Some(name)
            }
            _ => None,
        };
    }
    let part = None;
    match expr {
        Expr::Nested(inner) => parse_column(inner, scope),
        Expr::Identifier(name) => {
            Some(ColumnRef { text: name.value.clone(), part, location: name.span.start })
        }
        Expr::CompoundIdentifier(names) => match names.as_slice() {
            [table, name]
                if scope.table_names.iter().any(|known| same_name(known, &table.value)) =>
            {
                Some(ColumnRef { text: name.value.clone(), part, location: table.span.start })
            }
            _ => None,
        },
        _ => None,
    }
}

/// Parses a value of each row: a column, or arithmetic on columns. The latter is lowered to the grammar of derived
/// variables, and becomes a column that is named after its expression.
pub(crate) fn parse_row_value(expr: &Expr, scope: &Scope) -> Option<ColumnRef> {
    parse_column(expr, scope).or_else(|| {
        let text = lower(expr, scope, 0).filter(|text| text.contains('`'))?;
        Some(ColumnRef { text: format!("I({text})"), part: None, location: start_location(expr) })
    })
}

fn lower(expr: &Expr, scope: &Scope, depth: usize) -> Option<String> {
    use BinaryOperator::{Divide, Gt, GtEq, Lt, LtEq, Minus, Multiply, Plus};
    let operand =
        |expr: &Expr| (depth < MAX_DEPTH).then(|| lower(expr, scope, depth + 1)).flatten();
    Some(match (parse_column(expr, scope), expr) {
        (Some(ColumnRef { text, part, .. }), _) => {
            let name = format!("`{}`", text.replace('`', "``"));
            match part {
                None => name,
                Some(TimePart::Unit(TimeUnit::Day)) => format!("as.Date({name})"),
                Some(_) => return None,
            }
        }
        (_, Expr::Nested(inner)) => format!("({})", operand(inner)?),
        (_, Expr::UnaryOp { op: UnaryOperator::Minus, expr }) => format!("-{}", operand(expr)?),
        (
            _,
            Expr::BinaryOp {
                left,
                op: op @ (Plus | Minus | Multiply | Divide | Lt | LtEq | Gt | GtEq),
                right,
            },
        ) => {
            format!("{} {op} {}", operand(left)?, operand(right)?)
        }
        _ => parse_number(expr)?.to_string(),
    })
}

/// Parses a numeric literal and returns it with its source text.
pub(crate) fn parse_number_with_text(expr: &Expr) -> Option<(f64, String)> {
    let value = parse_number(expr)?;
    let text = match expr {
        Expr::Value(literal) => literal.value.to_string(),
        _ => value.to_string(),
    };
    Some((value, text))
}

/// Parses a numeric literal.
pub(crate) fn parse_number(expr: &Expr) -> Option<f64> {
    match expr {
        Expr::Nested(inner) | Expr::UnaryOp { op: UnaryOperator::Plus, expr: inner } => {
            parse_number(inner)
        }
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => {
            parse_number(expr).map(|number| -number)
        }
        Expr::Value(value) => match &value.value {
            Literal::Number(text, _) => {
                text.replace('_', "").parse().ok().filter(|number: &f64| number.is_finite())
            }
            _ => None,
        },
        _ => None,
    }
}

/// Explains why an expression is unsupported, and suggests an alternative.
pub(crate) fn unsupported_message(expr: &Expr) -> String {
    let text = match expr {
        Expr::Subquery(_) | Expr::Exists { .. } | Expr::AnyOp { .. } | Expr::AllOp { .. } => {
            "subqueries are not supported: run two separate queries"
        }
        Expr::Case { .. } => {
            "CASE is not supported: count or sum with a condition, as in COUNT(*) FILTER (WHERE x > 5), or, on the command line, define a column with --derive and ifelse"
        }
        Expr::Cast { .. } | Expr::Convert { .. } => {
            "type conversions are not needed: columns are already numbers, dates, text or booleans, and 1 / 2 is 0.5"
        }
        Expr::Like { .. } | Expr::ILike { .. } | Expr::SimilarTo { .. } | Expr::RLike { .. } => {
            "text patterns are not supported: name the values, as in x IN ('a', 'b')"
        }
        Expr::Extract { .. } => time::SUPPORTED_PARTS,
        Expr::Ceil { .. } | Expr::Floor { .. } => {
            "write FLOOR of a column, or of a column divided by a number: FLOOR(x / 15) * 15"
        }
        Expr::Value(_) | Expr::TypedString(_) => {
            "a constant that is not a number cannot be used here; conditions on a column go into WHERE"
        }
        Expr::CompoundIdentifier(_) => {
            "there is only one table: write the name of the column alone"
        }
        Expr::Wildcard(_) | Expr::QualifiedWildcard(..) => {
            "*: single rows are never shown. Use COUNT(*), or AVG of a column"
        }
        _ => "this expression is not supported: docs/reference/sql.md lists the supported SQL",
    };
    text.to_owned()
}
