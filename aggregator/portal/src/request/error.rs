//! Errors in handling a form, which are shown beside a field or on a separate page.

use axum::http::StatusCode;
use maud::html;
use tributary_control_plane::error::OperationError;
use tributary_render::message;

use super::page_content::ErrorPage;

/// A validation error in one form field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldError {
    /// Name of the field.
    pub field: &'static str,
    /// The problem and its remedy. May have several lines.
    pub problem: String,
    /// The line and column of the error in the field's text, counted from 1.
    pub position: Option<(u64, u64)>,
}

/// A failure to handle a form.
#[derive(Debug)]
pub enum PortalError {
    /// A field is invalid.
    Field(FieldError),
    /// Any other failure, with its error page.
    Other(ErrorPage),
}

impl FieldError {
    /// Creates an error for `field`.
    pub fn new(field: &'static str, problem: impl Into<String>) -> Self {
        Self { field, problem: problem.into(), position: None }
    }
}

impl From<FieldError> for PortalError {
    fn from(field_error: FieldError) -> Self {
        Self::Field(field_error)
    }
}

impl From<ErrorPage> for PortalError {
    fn from(problem: ErrorPage) -> Self {
        Self::Other(problem)
    }
}

impl From<OperationError> for PortalError {
    fn from(error: OperationError) -> Self {
        Self::Other(error.into())
    }
}

/// Converts to an error page, for handlers that have no form to show it in.
impl From<PortalError> for ErrorPage {
    fn from(portal_error: PortalError) -> Self {
        match portal_error {
            PortalError::Field(FieldError { problem, .. }) => {
                let main = html! { p.problem.text { (message(&problem)) } };
                Self::with_content(StatusCode::CONFLICT, "Request refused", main)
            }
            PortalError::Other(problem) => problem,
        }
    }
}

/// Returns a mapper that attributes an error to a form field, unless it is a store error.
pub fn attribute_to_field(field: &'static str) -> impl Fn(OperationError) -> PortalError {
    move |error| match error {
        OperationError::Store(_) => error.into(),
        OperationError::InvalidField { field: invalid_field, problem, .. }
            if invalid_field == field =>
        {
            FieldError::new(field, problem).into()
        }
        other => FieldError::new(field, other.to_string()).into(),
    }
}
