//! The expressions of mappings, in the grammar of [`tributary_value::expression`], evaluated on a row's cells as they
//! are stored.
//!
//! A missing cell makes the result missing. An undefined operation, such as multiplying a text or dividing by zero,
//! gives an invalid result that is treated like NaN.

mod evaluate;

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use tributary_value::expression::{Comparison, Dialect, Function, Node, Operator, Syntax};

use self::evaluate::Inputs;
use crate::source::column_format::ColumnFormat;
use crate::source::{Row, Zone};

/// A parsed expression.
#[derive(Debug, Clone)]
pub(crate) struct Expression {
    root: Node,
    columns: Vec<String>,
    normalises_dates: bool,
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
        let Syntax { root, columns } = Syntax::parse(text, Dialect::Mapping)?;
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
                Node::Boolean(_) | Node::Missing | Node::Named(..) => {}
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
        Self {
            root: Node::Binary(Operator::Compare(Comparison::Equal), one(), one()),
            ..self.clone()
        }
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
