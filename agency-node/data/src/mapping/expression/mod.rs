//! A small expression language over the cells of one row: `years(born, visit)`, `weight / (height * height)`,
//! `if(delay > 15, '1', '0')`.
//!
//! It has numbers, 'texts', column names (in `backquotes` unless they are plain words), `+ - * /`, `== != < <= > >=`,
//! `and or not`, and the functions of `functions.rs`. It has no loops, no variables and no access to other rows. A
//! missing cell makes the result missing. An undefined operation, such as multiplying a text or dividing by zero, gives
//! an invalid result that is treated like NaN.

mod evaluate;
mod functions;
mod parse;

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::cmp::Ordering;

use self::evaluate::Inputs;
pub(super) use self::functions::Function;
use crate::source::column_format::ColumnFormat;
use crate::source::{Row, Zone};

/// Maximum length of an expression in bytes.
const MAX_EXPRESSION_BYTES: usize = 4000;

/// A parsed expression.
#[derive(Debug, Clone)]
pub(crate) struct Expression {
    root: Node,
    columns: Vec<String>,
    normalises_dates: bool,
}

/// A node of the syntax tree.
#[derive(Debug, Clone)]
enum Node {
    Number(f64),
    Text(String),
    /// A reference to a column, as an index into the expression's column list.
    Column(usize),
    Negative(Box<Node>),
    Not(Box<Node>),
    Binary(Operator, Box<Node>, Box<Node>),
    Call(Function, Vec<Node>),
}

#[derive(Debug, Clone, Copy)]
enum Operator {
    /// `or` or `and`. `decisive` is the operand value that short-circuits: true for `or`, false for `and`.
    Logic {
        decisive: bool,
    },
    /// `==` if `same` is true, and otherwise `!=`.
    Equal {
        same: bool,
    },
    Order(fn(Ordering) -> bool),
    Arithmetic(fn(f64, f64) -> f64),
}

/// The value of an expression for one row.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value<'a> {
    /// A cell on which the result depends is missing.
    Missing,
    /// The result is undefined.
    Invalid,
    /// A finite number.
    Number(f64),
    /// A text.
    Text(Cow<'a, str>),
    /// A boolean.
    Boolean(bool),
}

impl Expression {
    /// Parses an expression.
    ///
    /// # Errors
    /// A description of the error and its position.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        if text.len() > MAX_EXPRESSION_BYTES {
            return Err(format!("the expression is longer than {MAX_EXPRESSION_BYTES} bytes"));
        }
        let (root, columns) = parse::parse(text)?;
        Ok(Self { root, columns, normalises_dates: false })
    }

    /// Sets whether `concat`, `first`, `last` and `part` receive dates in canonical form, without a trailing midnight
    /// time.
    pub(crate) fn set_date_normalisation(&mut self, normalises_dates: bool) {
        self.normalises_dates = normalises_dates;
    }

    /// Returns the columns that the expression reads, in the order of the `positions` argument of `value`.
    pub(crate) fn columns(&self) -> &[String] {
        &self.columns
    }

    /// The date patterns that calls of `date` declare for columns.
    pub(crate) fn declared_formats(&self) -> Vec<(&str, ColumnFormat)> {
        let (mut formats, mut nodes) = (Vec::new(), vec![&self.root]);
        while let Some(node) = nodes.pop() {
            match node {
                Node::Number(_) | Node::Text(_) | Node::Column(_) => {}
                Node::Negative(inner) | Node::Not(inner) => nodes.push(inner),
                Node::Binary(_, left, right) => nodes.extend([left.as_ref(), right.as_ref()]),
                Node::Call(function, arguments) => {
                    if let (Function::Date, [Node::Column(at), Node::Text(pattern), ..]) =
                        (function, arguments.as_slice())
                    {
                        let format =
                            ColumnFormat { date: Some(pattern.clone()), ..Default::default() };
                        formats.extend(self.columns.get(*at).map(|name| (name.as_str(), format)));
                    }
                    nodes.extend(arguments);
                }
            }
        }
        formats
    }

    /// Returns an expression that lists the same columns and is always true.
    pub(crate) fn always_true(&self) -> Self {
        let one = || Box::new(Node::Number(1.0));
        Self { root: Node::Binary(Operator::Equal { same: true }, one(), one()), ..self.clone() }
    }

    /// Returns whether the expression is only a column name.
    pub(crate) fn is_column(&self) -> bool {
        matches!(self.root, Node::Column(_))
    }

    /// Evaluates the expression. `positions` gives each column's index in `row`, and timestamps are converted to
    /// `zone`.
    pub(crate) fn value<'a>(&'a self, row: &'a Row, positions: &[usize], zone: &Zone) -> Value<'a> {
        let normalises_dates = self.normalises_dates;
        evaluate::value(&self.root, row, Inputs { positions, zone, normalises_dates })
    }

    /// Returns whether a date function receives a value that is not a date.
    pub(crate) fn has_invalid_date(&self, row: &Row, positions: &[usize], zone: &Zone) -> bool {
        let normalises_dates = self.normalises_dates;
        evaluate::has_invalid_date(&self.root, row, Inputs { positions, zone, normalises_dates })
    }

    /// Returns whether the expression is true for a row. Missing and invalid results count as false.
    pub(crate) fn holds(&self, row: &Row, positions: &[usize], zone: &Zone) -> bool {
        self.value(row, positions, zone) == Value::Boolean(true)
    }
}
