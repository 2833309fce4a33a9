//! The error type of control-plane operations.

use tributary_daemon::process::ErrorCode;
use tributary_store::{FailureCause, StoreError};

/// The reason why an operation failed.
#[derive(Debug, thiserror::Error)]
pub enum OperationError {
    /// The named item does not exist. The code says what kind of item it is.
    #[error("{1}")]
    Unknown(ErrorCode, String),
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
    /// The operation is not allowed now.
    #[error("{0}")]
    Refused(String),
    /// The operation is not allowed, for a reason that has a code.
    #[error("{1}")]
    Denied(ErrorCode, String),
    /// The state database failed.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl OperationError {
    /// Returns the code by which scripts recognise the error.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Unknown(code, _) | Self::Denied(code, _) => *code,
            Self::Invalid(_) | Self::InvalidField { .. } | Self::Refused(_) => ErrorCode::Failed,
            Self::Store(error) => store_error_code(error),
        }
    }
}

/// Returns the code of an error of the database or the object store.
pub fn store_error_code(error: &StoreError) -> ErrorCode {
    match (error, error.failure_cause()) {
        (StoreError::UnknownJob(_), _) => ErrorCode::UnknownJob,
        (StoreError::MemberRevoked(_), _) => ErrorCode::NotAuthorised,
        (_, FailureCause::Full) => ErrorCode::DiskFull,
        (_, FailureCause::Busy | FailureCause::Unreachable) => ErrorCode::AggregatorUnreachable,
        (
            _,
            FailureCause::ReadOnly
            | FailureCause::Io
            | FailureCause::Refused
            | FailureCause::Damaged
            | FailureCause::Operation,
        ) => ErrorCode::Failed,
    }
}

/// Wraps an error's message in `OperationError::Invalid`.
pub fn invalid(error: impl std::fmt::Display) -> OperationError {
    OperationError::Invalid(error.to_string())
}
