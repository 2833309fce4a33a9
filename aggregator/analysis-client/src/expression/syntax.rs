//! Parses formulas and their parts. A derived variable in them becomes a column that is named after its expression.

use std::ops::Range;

use anyhow::{Error, Result, anyhow, bail, ensure};
use tributary_value::expression::Dialect;
pub(crate) use tributary_value::expression::tree::{Expression, Node};

use super::inline::Inliner;
use crate::Schema;

/// Maximum length of a formula in bytes.
const MAX_BYTES: usize = 16_000;

/// What an expression can do as a part of a formula.
pub(crate) trait FormulaPart {
    /// Returns an error that points at this expression.
    fn error(&self, problem: impl std::fmt::Display) -> Error;

    /// Replaces each column name with its spelling in the schema.
    fn respell_columns(&mut self, schema: &Schema);

    /// Returns the bytes of the column that the expression names, also within `I()`.
    fn column_span(&self) -> Range<usize>;
}

impl FormulaPart for Expression {
    fn error(&self, problem: impl std::fmt::Display) -> Error {
        anyhow!("the formula is malformed at character {}: {problem}", self.position)
    }

    fn respell_columns(&mut self, schema: &Schema) {
        if let Node::Name(name) = &mut self.node {
            *name = schema.spelling(name);
        }
        self.children_mut().into_iter().for_each(|child| child.respell_columns(schema));
    }

    fn column_span(&self) -> Range<usize> {
        self.children().first().map_or(self.span.clone(), |inner| inner.column_span())
    }
}

/// Returns the left and the right side of a formula.
pub(crate) fn parse(formula: &str) -> Result<(Expression, Expression)> {
    let tree = formula.contains('~').then(|| parse_tree(formula)).transpose()?;
    let Some(Node::Binary("~", mut left, mut right)) = tree.map(|tree| tree.node) else {
        bail!(
            "the formula has no ~; write the outcome to its left and the terms to its right, as in \"y ~ age + sex\""
        );
    };
    let mut inliner = Inliner::new(formula);
    inliner.value(&mut left)?;
    inliner.terms(&mut right)?;
    // R's `.` would leave out the columns of the outcome's expression, but not those of a term's.
    if let Some(name) = inliner.first.filter(|_| right.collect_columns(&mut Vec::new())) {
        bail!(
            "a formula with {name} cannot have `.`; list its terms, or name the expression with --derive"
        );
    }
    Ok((*left, *right))
}

/// Parses one value of each row, such as a time or a subgroup.
pub(crate) fn parse_variable(text: &str) -> Result<Expression> {
    let mut tree = parse_tree(text)?;
    Inliner::new(text).value(&mut tree).map(|()| tree)
}

/// Parses one term, in which `a * b` is not a product of numbers.
pub(crate) fn parse_term(text: &str) -> Result<Expression> {
    let mut tree = parse_tree(text)?;
    Inliner::new(text).terms(&mut tree).map(|()| tree)
}

/// Parses a value that agencies must have as a column, even if it is arithmetic on one.
pub(crate) fn parse_column(text: &str) -> Result<Expression> {
    let mut tree = parse_tree(text)?;
    Inliner::new(text).column(&mut tree).map(|()| tree)
}

pub(crate) fn parse_tree(text: &str) -> Result<Expression> {
    ensure!(text.len() <= MAX_BYTES, "the formula is longer than {MAX_BYTES} bytes");
    Expression::parse(text, Dialect::Formula)
        .map_err(|problem| anyhow!("the formula is malformed: {problem}"))
}
