//! Derived variables: columns that a node computes from other cells of the same row, before a query or an analysis sees
//! the row.
//!
//! A researcher writes them in the grammar of the mappings. A [`Program`] checks their types against the columns'
//! public descriptions, derives their bounds or levels, and computes them in the same steps for every row.
//!
//! They do not change any sensitivity. A value depends only on its own row and on the public job, and the job lists
//! it as a column with bounds or levels, which are enforced as for a stored column.

mod arguments;
mod calls;
mod categories;
mod compile;
mod domain;
mod overlap;
mod program;
mod step;
#[cfg(test)]
mod tests;
mod units;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tributary_value::expression::{Dialect, Syntax};

pub use self::domain::Domain;
pub use self::overlap::{Overlap, OverlapReader};
pub use self::program::{Output, Program, Type};
pub use self::step::{State, Value};
pub use self::units::TimeUnit;
pub use crate::regression::OVERLAP_WEIGHT;

/// The derived variables of a query or an analysis.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Derived {
    /// The variables. Each may use those before it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub variables: Vec<Definition>,
    /// The values that the cards list for numeric columns, if a variable turns numbers into levels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub codes: BTreeMap<String, Vec<f64>>,
    /// The model from which the column [`OVERLAP_WEIGHT`] is computed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overlap: Option<Box<Overlap>>,
}

/// One derived variable.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Definition {
    /// The variable's name.
    pub name: String,
    /// How it is computed.
    pub expression: Expression,
}

/// A well-formed expression. It is serialised as its text, which is also what a data steward reads.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Expression {
    text: String,
    syntax: Syntax,
}

impl Derived {
    /// Whether the query reads only stored columns.
    pub fn is_empty(&self) -> bool {
        self.variables.is_empty() && self.overlap.is_none()
    }

    /// Whether the node computes the column of exactly this name, instead of reading it.
    pub fn computes(&self, name: &str) -> bool {
        self.variables.iter().any(|variable| variable.name == name)
            || (self.overlap.is_some() && name == OVERLAP_WEIGHT)
    }
}

impl Expression {
    /// Returns the text as the researcher wrote it.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the columns and variables that the expression names.
    pub fn columns(&self) -> &[String] {
        &self.syntax.columns
    }
}

impl TryFrom<String> for Expression {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Ok(Self { syntax: Syntax::parse(&text, Dialect::Derived)?, text })
    }
}

impl From<Expression> for String {
    fn from(expression: Expression) -> Self {
        expression.text
    }
}

impl PartialEq for Expression {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

/// Returns the names of everything from which the variables among `roots` are computed. All names are in lower case.
pub fn find_ancestors(variables: &[Definition], roots: &BTreeSet<String>) -> BTreeSet<String> {
    let mut ancestors = BTreeSet::new();
    for Definition { name, expression } in variables.iter().rev() {
        if roots.contains(&name.to_lowercase()) || ancestors.contains(&name.to_lowercase()) {
            ancestors.extend(expression.columns().iter().map(|name| name.to_lowercase()));
        }
    }
    ancestors
}

/// Whether two names differ at most in case. An expression may spell a column or a variable in either way.
pub fn is_same_name(a: &str, b: &str) -> bool {
    a == b || a.to_lowercase() == b.to_lowercase()
}
