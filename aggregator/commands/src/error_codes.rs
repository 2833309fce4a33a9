//! Gives the aggregator's own error types the codes by which scripts tell them apart.

use std::error::Error;

use tributary_control_plane::error::{OperationError, store_error_code};
use tributary_control_plane::query::driver::QueryError;
use tributary_daemon::process::ErrorCode;
use tributary_drafting::columns::UnknownColumn;
use tributary_sql::Refusal;

/// Returns the code of an error with its causes.
pub(crate) fn code_of(error: &anyhow::Error) -> ErrorCode {
    ErrorCode::from_chain(error.as_ref(), classify)
}

/// Returns the code of one error, without regard to its sources.
pub(crate) fn classify(error: &(dyn Error + 'static)) -> Option<ErrorCode> {
    if let Some(operation) = error.downcast_ref::<OperationError>() {
        Some(operation.code())
    } else if let Some(query) = error.downcast_ref::<QueryError>() {
        // A transparent variant leaves its content out of the chain of sources.
        Some(match query {
            QueryError::Query(error) => code_of(error),
            QueryError::Agencies(_) => ErrorCode::Failed,
            QueryError::Project(error) => error.code(),
        })
    } else if let Some(sql) = error.downcast_ref::<Refusal>() {
        sql.is_unknown_column.then_some(ErrorCode::UnknownColumn)
    } else if error.is::<UnknownColumn>() {
        Some(ErrorCode::UnknownColumn)
    } else {
        error.downcast_ref().map(store_error_code)
    }
}
