//! Sends the code of an error with its gRPC status, and reads it at the client.
//!
//! The code travels in the status's metadata.

use tonic::metadata::MetadataValue;
use tonic::{Code, Status};
use tributary_daemon::process::ErrorCode;

use crate::error::OperationError;

/// The gRPC metadata key of the code.
const ERROR_CODE_KEY: &str = "tributary-error-code";

/// Returns the code that the aggregator has sent. Without one that this software knows, the status's own code decides.
pub fn read_error_code(status: &Status) -> ErrorCode {
    let sent = status.metadata().get(ERROR_CODE_KEY).and_then(|name| name.to_str().ok());
    sent.and_then(ErrorCode::from_name).unwrap_or(match status.code() {
        Code::NotFound => ErrorCode::NotFound,
        Code::PermissionDenied | Code::Unauthenticated => ErrorCode::NotAuthorised,
        Code::Unavailable | Code::DeadlineExceeded => ErrorCode::AggregatorUnreachable,
        // tonic reports a connection that breaks during a call with a source, which a status from a server never has.
        _ if std::error::Error::source(status).is_some() => ErrorCode::AggregatorUnreachable,
        _ => ErrorCode::Failed,
    })
}

impl From<OperationError> for Status {
    fn from(error: OperationError) -> Self {
        let text = error.to_string();
        let mut status = match error {
            OperationError::Unknown(..) => Self::not_found(text),
            OperationError::Invalid(_) | OperationError::InvalidField { .. } => {
                Self::invalid_argument(text)
            }
            OperationError::Refused(_) | OperationError::Denied(..) => {
                Self::failed_precondition(text)
            }
            OperationError::Store(_) => {
                tracing::error!("{text}");
                Self::unavailable(
                    "the aggregator cannot access its database or object store; try again later",
                )
            }
        };
        status
            .metadata_mut()
            .insert(ERROR_CODE_KEY, MetadataValue::from_static(error.code().name()));
        status
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_survives_the_headers_of_a_reply() {
        for code in ErrorCode::ALL {
            let sent = Status::from(OperationError::Denied(*code, "why".to_owned()));
            let received = Status::from_header_map(sent.into_http::<()>().headers()).unwrap();
            assert_eq!((read_error_code(&received), received.message()), (*code, "why"));
        }
    }

    #[test]
    fn the_status_decides_for_an_older_or_a_newer_aggregator() {
        let mut newer = Status::not_found("no job a");
        newer.metadata_mut().insert(ERROR_CODE_KEY, MetadataValue::from_static("unknown_novelty"));
        for (status, expected) in [
            (newer, ErrorCode::NotFound),
            (Status::not_found("no job a"), ErrorCode::NotFound),
            (Status::permission_denied(""), ErrorCode::NotAuthorised),
            (Status::unavailable(""), ErrorCode::AggregatorUnreachable),
            (Status::failed_precondition("a@1 is recalled"), ErrorCode::Failed),
        ] {
            assert_eq!(read_error_code(&status), expected);
        }
    }
}
