//! The error type of control-plane operations.

use tributary_store::StoreError;

/// The reason why an operation failed.
#[derive(Debug, thiserror::Error)]
pub enum OperationError {
    /// The named item does not exist.
    #[error("{0}")]
    Unknown(String),
    /// The request is malformed or impossible.
    #[error("{0}")]
    Invalid(String),
    /// One field of a file or form is invalid.
    #[error("{field}: {problem}{}", option.map(|option| format!(" ({option})")).unwrap_or_default())]
    InvalidField {
        /// The field's name.
        field: &'static str,
        /// A description of the problem.
        problem: String,
        /// The command-line option that sets the field, if the message should name one.
        option: Option<&'static str>,
    },
    /// The operation is not allowed now, or not for this caller.
    #[error("{0}")]
    Refused(String),
    /// The state database failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Wraps an error's message in `OperationError::Invalid`.
pub fn invalid(error: impl std::fmt::Display) -> OperationError {
    OperationError::Invalid(error.to_string())
}
