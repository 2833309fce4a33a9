//! Parses the conditions on rows in `WHERE` and `FILTER`.

use sqlparser::ast::{BinaryOperator, Expr, InTarget, UnaryOperator, Value as Literal};
use tributary_job::query::Comparison;

use crate::ast::{Condition, Constant};
use crate::operand::{
    Scope, parse_column, parse_number_with_text, parse_row_value, start_location,
    unsupported_message,
};
use crate::refusal::{Refusal, refuse};

const FUNCTION_IN_CONDITION_MESSAGE: &str = "functions cannot be used here: conditions on groups go into HAVING, as \
    in HAVING COUNT(*) > 100";

/// Flattens a chain of `AND` or `OR` of any length into its operands.
pub(crate) fn flatten_chain<'a>(expr: &'a Expr, operator: &BinaryOperator) -> Vec<&'a Expr> {
    let (mut pending, mut parts) = (vec![expr], Vec::new());
    while let Some(expr) = pending.pop() {
        match expr {
            Expr::BinaryOp { left, op, right } if op == operator => {
                pending.extend([right.as_ref(), left.as_ref()]);
            }
            other => parts.push(other),
        }
    }
    parts
}

/// Returns an operator's comparison and whether it is negated.
pub(crate) fn parse_comparison(op: &BinaryOperator) -> Option<(Comparison, bool)> {
    Some(match op {
        BinaryOperator::Eq => (Comparison::Equal, false),
        BinaryOperator::NotEq => (Comparison::Equal, true),
        BinaryOperator::Lt => (Comparison::Less, false),
        BinaryOperator::LtEq => (Comparison::LessOrEqual, false),
        BinaryOperator::Gt => (Comparison::Greater, false),
        BinaryOperator::GtEq => (Comparison::GreaterOrEqual, false),
        _ => return None,
    })
}

/// Parses a row condition.
pub(crate) fn parse_condition(expr: &Expr, scope: &Scope) -> Result<Condition, Refusal> {
    let not = |condition: Condition| Condition::Not(Box::new(condition));
    let negate_if = |condition, negated: bool| if negated { not(condition) } else { condition };
    let parse_operands = |op: &BinaryOperator| -> Result<Vec<Condition>, Refusal> {
        flatten_chain(expr, op).into_iter().map(|part| parse_condition(part, scope)).collect()
    };
    let column_operand =
        |expr: &Expr| parse_row_value(expr, scope).ok_or_else(|| invalid_operand(expr));
    let missing = |expr: &Expr| Ok::<_, Refusal>(Condition::Missing(column_operand(expr)?));
    // `IS TRUE` and related tests never yield NULL.
    let boolean_test = |expr: &Expr, truth: bool| {
        let name = column_operand(expr)?;
        let relation =
            Condition::Compare(name.clone(), Comparison::Equal, Constant::Boolean(truth));
        Ok::<_, Refusal>(Condition::All(vec![relation, not(Condition::Missing(name))]))
    };
    // Null-safe equality: equal, or both NULL.
    let null_safe_equal = |column: &Expr, value: &Expr| {
        let name = column_operand(column)?;
        if matches!(value, Expr::Value(value) if value.value == Literal::Null) {
            return Ok(Condition::Missing(name));
        }
        let relation = Condition::Compare(name.clone(), Comparison::Equal, parse_constant(value)?);
        Ok::<_, Refusal>(Condition::All(vec![relation, not(Condition::Missing(name))]))
    };
    match expr {
        Expr::Nested(inner) => parse_condition(inner, scope),
        Expr::IsNotDistinctFrom(column, value) => null_safe_equal(column, value),
        Expr::IsDistinctFrom(column, value) => Ok(not(null_safe_equal(column, value)?)),
        Expr::BinaryOp { op: op @ BinaryOperator::And, .. } => {
            Ok(Condition::All(parse_operands(op)?))
        }
        Expr::BinaryOp { op: op @ BinaryOperator::Or, .. } => {
            Ok(Condition::Any(parse_operands(op)?))
        }
        Expr::UnaryOp { op: UnaryOperator::Not, expr } => Ok(not(parse_condition(expr, scope)?)),
        Expr::BinaryOp { left, op, right } => {
            let Some((relation, negated)) = parse_comparison(op) else {
                let problem =
                    format!("{op} is not supported here: use =, <>, <, <=, >, >=, IN or BETWEEN");
                return refuse(start_location(expr), problem);
            };
            let (name, relation, constant) = match (
                parse_row_value(left, scope),
                parse_row_value(right, scope),
            ) {
                (Some(name), None) => (name, relation, parse_constant(right)?),
                (None, Some(name)) => (name, relation.swapped(), parse_constant(left)?),
                (Some(_), Some(_)) if relation != Comparison::Equal => {
                    return Ok(Condition::BooleanColumn(column_operand(expr)?));
                }
                (Some(_), Some(other))
                    if [left, right].iter().any(|side| parse_column(side, scope).is_none()) =>
                {
                    let problem = "= and <> compare only with constants; move the columns to one side, as in x - y = 2";
                    return refuse(other.location, problem);
                }
                (Some(_), Some(other)) => {
                    let problem = format!(
                        "= and <> compare only with constants; did you mean '{}', in single quotation marks?",
                        other.text
                    );
                    return refuse(other.location, problem);
                }
                (None, None) => return Err(invalid_operand(left)),
            };
            Ok(negate_if(Condition::Compare(name, relation, constant), negated))
        }
        Expr::Between { expr, negated, low, high } => {
            let name = column_operand(expr)?;
            let (low, high) = (parse_constant(low)?, parse_constant(high)?);
            let low = Condition::Compare(name.clone(), Comparison::GreaterOrEqual, low);
            let high = Condition::Compare(name, Comparison::LessOrEqual, high);
            Ok(negate_if(Condition::All(vec![low, high]), *negated))
        }
        Expr::In { expr, target: InTarget::List(values), negated, .. } => {
            let name = column_operand(expr)?;
            let equal = |value: &Expr| {
                let constant = parse_constant(value)?;
                Ok::<_, Refusal>(Condition::Compare(name.clone(), Comparison::Equal, constant))
            };
            let values = values.iter().map(equal).collect::<Result<_, Refusal>>()?;
            Ok(negate_if(Condition::Any(values), *negated))
        }
        Expr::In { .. } => {
            refuse(start_location(expr), "IN needs a list of values, as in x IN ('a', 'b')")
        }
        Expr::IsNull(inner) => missing(inner),
        Expr::IsNotNull(inner) => Ok(not(missing(inner)?)),
        Expr::IsTrue(inner) => boolean_test(inner, true),
        Expr::IsFalse(inner) => boolean_test(inner, false),
        Expr::IsNotTrue(inner) => Ok(not(boolean_test(inner, true)?)),
        Expr::IsNotFalse(inner) => Ok(not(boolean_test(inner, false)?)),
        Expr::Value(literal) => match literal.value {
            Literal::Boolean(true) => Ok(Condition::All(Vec::new())),
            Literal::Boolean(false) => Ok(Condition::Any(Vec::new())),
            _ => Err(invalid_operand(expr)),
        },
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) => {
            Ok(Condition::BooleanColumn(column_operand(expr)?))
        }
        Expr::Function(_) => refuse(start_location(expr), FUNCTION_IN_CONDITION_MESSAGE),
        other => refuse(start_location(other), unsupported_message(other)),
    }
}

/// Returns the error for an operand that is not a plain column or constant.
fn invalid_operand(expr: &Expr) -> Refusal {
    let problem = match expr {
        Expr::BinaryOp { .. } | Expr::UnaryOp { .. } | Expr::Value(_) => {
            "conditions compare columns, arithmetic on them and constants, as in x - y > 5"
                .to_owned()
        }
        Expr::Function(_) => FUNCTION_IN_CONDITION_MESSAGE.to_owned(),
        other => unsupported_message(other),
    };
    let at = start_location(expr);
    Refusal::new(at, problem)
}

fn parse_constant(expr: &Expr) -> Result<Constant, Refusal> {
    if let Some((number, text)) = parse_number_with_text(expr) {
        return Ok(Constant::Number(number, text));
    }
    let literal = match expr {
        Expr::Nested(inner) => return parse_constant(inner),
        // SQL generated by client programs often casts literals, as in `'2013-02-10'::DATE`.
        Expr::Cast { expr: inner, .. } => match parse_constant(inner) {
            Ok(text @ Constant::Text(_)) => return Ok(text),
            _ => return Err(invalid_operand(expr)),
        },
        Expr::Value(value) => &value.value,
        // The type of the compared column determines how the string is read.
        Expr::TypedString(typed) => &typed.value.value,
        _ => return Err(invalid_operand(expr)),
    };
    match literal {
        Literal::SingleQuotedString(text) => Ok(Constant::Text(text.clone())),
        Literal::Boolean(truth) => Ok(Constant::Boolean(*truth)),
        Literal::Null => {
            refuse(start_location(expr), "nothing is equal to NULL: use IS NULL or IS NOT NULL")
        }
        _ => refuse(
            start_location(expr),
            "expected a number, a string in single quotation marks, TRUE or FALSE",
        ),
    }
}
