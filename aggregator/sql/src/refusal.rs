//! The error type for invalid or unsupported SQL.

use std::fmt;

use sqlparser::tokenizer::Location;

/// An SQL error with its location and remedy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// Line, 1-based; 0 if the error concerns the whole query.
    pub line: u64,
    /// Character position within the line, 1-based.
    pub column: u64,
    /// The problem and its remedy.
    pub problem: String,
    /// Whether the query names a column that the table lacks.
    pub is_unknown_column: bool,
}

impl Refusal {
    pub(crate) fn new(at: Location, problem: String) -> Self {
        Self { line: at.line, column: at.column, problem, is_unknown_column: false }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.line > 0 {
            write!(f, "line {}, column {}: ", self.line, self.column)?;
        }
        f.write_str(&self.problem)
    }
}

impl std::error::Error for Refusal {}

/// Returns an error at this location.
pub(crate) fn refuse<T>(at: Location, problem: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::new(at, problem.into()))
}
