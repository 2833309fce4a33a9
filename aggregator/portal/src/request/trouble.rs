//! Errors in handling a form, which are shown beside a field or on a separate page.

use axum::http::StatusCode;
use maud::html;
use tributary_control_plane::error::OperationError;

use super::page_content::Problem;

/// A validation error in one form field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wrong {
    /// Name of the field.
    pub field: &'static str,
    /// The problem and its remedy. May have several lines.
    pub problem: String,
    /// The line and column of the error in the input, counted from 1.
    pub at: Option<(u64, u64)>,
}

/// A failure to handle a form.
#[derive(Debug)]
pub enum Trouble {
    /// A field is invalid.
    Wrong(Wrong),
    /// Any other failure, with its error page.
    Other(Problem),
}

impl Wrong {
    /// Creates an error for `field`.
    pub fn new(field: &'static str, problem: impl Into<String>) -> Self {
        Self { field, problem: problem.into(), at: None }
    }
}

impl From<Wrong> for Trouble {
    fn from(wrong: Wrong) -> Self {
        Self::Wrong(wrong)
    }
}

impl From<Problem> for Trouble {
    fn from(problem: Problem) -> Self {
        Self::Other(problem)
    }
}

impl From<OperationError> for Trouble {
    fn from(error: OperationError) -> Self {
        Self::Other(error.into())
    }
}

/// Converts to an error page, for handlers that have no form to show it in.
impl From<Trouble> for Problem {
    fn from(trouble: Trouble) -> Self {
        match trouble {
            Trouble::Wrong(Wrong { problem, .. }) => {
                let main = html! { p.problem.text { (problem) } };
                Self::saying(StatusCode::CONFLICT, "This is not possible now", main)
            }
            Trouble::Other(problem) => problem,
        }
    }
}
