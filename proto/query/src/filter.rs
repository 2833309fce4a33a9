//! Row filters, and SQL's three-valued logic, which [`Having`](super::Having) also uses for conditions on groups.

use std::ops::Not;

use serde::{Deserialize, Serialize};

/// A SQL truth value. A condition on a missing cell is unknown, and only true conditions select a row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SqlBool {
    /// False.
    No,
    /// Unknown, because a cell is missing.
    Unknown,
    /// True.
    Yes,
}

/// How two numbers are compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Comparison {
    /// `<`
    Less,
    /// `<=`
    LessOrEqual,
    /// `=`
    Equal,
    /// `>=`
    GreaterOrEqual,
    /// `>`
    Greater,
}

/// A condition on rows.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Filter {
    /// Conjunction; true if empty.
    All(Vec<Filter>),
    /// Disjunction; false if empty.
    Any(Vec<Filter>),
    /// Negation.
    Not(Box<Filter>),
    /// Compares a column's value with a constant, without first clamping the value to the column's bounds.
    Compare {
        /// A column of numbers.
        column: String,
        /// The comparison.
        is: Comparison,
        /// The constant.
        to: f64,
    },
    /// True if a text column has one of the given values (SQL's `IN`).
    In {
        /// A column of texts.
        column: String,
        /// The values to match, which must be among those that the query lists for the column.
        values: Vec<String>,
    },
    /// True if a column's value is missing (SQL's `IS NULL`).
    Missing {
        /// Any column.
        column: String,
    },
}

impl SqlBool {
    /// Converts a boolean.
    pub fn from_bool(holds: bool) -> Self {
        if holds { Self::Yes } else { Self::No }
    }

    /// Conjunction, without short-circuiting.
    pub fn all(operands: impl Iterator<Item = Self>) -> Self {
        operands.fold(Self::Yes, Ord::min)
    }

    /// Disjunction, without short-circuiting.
    pub fn any(operands: impl Iterator<Item = Self>) -> Self {
        operands.fold(Self::No, Ord::max)
    }
}

impl Not for SqlBool {
    type Output = Self;

    fn not(self) -> Self {
        match self {
            Self::No => Self::Yes,
            Self::Unknown => Self::Unknown,
            Self::Yes => Self::No,
        }
    }
}

impl Comparison {
    /// Applies the comparison.
    pub fn holds(self, left: f64, right: f64) -> bool {
        match self {
            Self::Less => left < right,
            Self::LessOrEqual => left <= right,
            Self::Equal => left == right,
            Self::GreaterOrEqual => left >= right,
            Self::Greater => left > right,
        }
    }

    /// Returns the equivalent comparison with the operands swapped.
    #[must_use]
    pub fn swapped(self) -> Self {
        match self {
            Self::Less => Self::Greater,
            Self::LessOrEqual => Self::GreaterOrEqual,
            Self::Equal => Self::Equal,
            Self::GreaterOrEqual => Self::LessOrEqual,
            Self::Greater => Self::Less,
        }
    }
}

impl Filter {
    /// Returns the direct subconditions.
    pub(crate) fn parts(&self) -> &[Self] {
        match self {
            Self::All(parts) | Self::Any(parts) => parts,
            Self::Not(part) => std::slice::from_ref(part),
            Self::Compare { .. } | Self::In { .. } | Self::Missing { .. } => &[],
        }
    }

    /// Returns the column of each test in the condition.
    pub(crate) fn columns(&self) -> Vec<&str> {
        match self {
            Self::Compare { column, .. } | Self::In { column, .. } | Self::Missing { column } => {
                vec![column]
            }
            Self::All(_) | Self::Any(_) | Self::Not(_) => {
                self.parts().iter().flat_map(Self::columns).collect()
            }
        }
    }

    /// Returns the number of subconditions at all depths, plus one for this condition.
    pub(crate) fn size(&self) -> usize {
        1 + self.parts().iter().map(Self::size).sum::<usize>()
    }

    /// Returns the nesting depth of the condition.
    pub(crate) fn depth(&self) -> usize {
        1 + self.parts().iter().map(Self::depth).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn true_false_and_unknown_combine_as_in_sql() {
        let values = [SqlBool::No, SqlBool::Unknown, SqlBool::Yes];
        let and = |a, b| SqlBool::all([a, b].into_iter());
        let or = |a, b| SqlBool::any([a, b].into_iter());
        for a in values {
            assert_eq!((and(a, SqlBool::Yes), and(a, SqlBool::No)), (a, SqlBool::No));
            assert_eq!((or(a, SqlBool::No), or(a, SqlBool::Yes)), (a, SqlBool::Yes));
            for b in values {
                assert_eq!(!and(a, b), or(!a, !b));
            }
        }
        assert_eq!(and(SqlBool::Unknown, SqlBool::Yes), SqlBool::Unknown);
        assert_eq!(SqlBool::all(std::iter::empty()), SqlBool::Yes);
        assert_eq!(SqlBool::any(std::iter::empty()), SqlBool::No);
    }

    #[test]
    fn swapped_comparison_is_equivalent() {
        use Comparison::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual};
        for is in [Less, LessOrEqual, Equal, GreaterOrEqual, Greater] {
            for (a, b) in [(1.0, 2.0), (2.0, 2.0), (3.0, 2.0)] {
                assert_eq!(is.holds(a, b), is.swapped().holds(b, a), "{is:?} {a} {b}");
            }
        }
    }
}
