//! Classifies PostgreSQL and network errors.

use std::io;

use tributary_daemon::tls_trust;

use crate::failure_cause::FailureCause;
use crate::model::StoreError;

/// Converts an error, adding the database's name and the cause. The server's detail text is omitted, because it may
/// quote a value. SQLSTATE 23505 is a unique key violation.
pub(super) fn to_store_error(database: &str, error: sqlx::Error) -> StoreError {
    if let Some(database_error) = error.as_database_error()
        && database_error.code().is_some_and(|code| code == "23505")
    {
        return StoreError::Duplicate(database_error.message().to_owned());
    }
    let (cause, error) = classify(&error);
    StoreError::Server { database: database.to_owned(), cause, error }
}

/// Returns an error's category ([`FailureCause`]) and message.
pub(super) fn classify(error: &sqlx::Error) -> (FailureCause, String) {
    if let Some(text) = tls_trust::explain(error, "ca") {
        return (FailureCause::Refused, text);
    }
    match error {
        sqlx::Error::Database(database_error) => {
            let code = database_error.code().unwrap_or_default();
            (classify_sqlstate(&code), format!("{} (SQLSTATE {code})", database_error.message()))
        }
        sqlx::Error::PoolTimedOut => (FailureCause::Unreachable, timeout_message().to_owned()),
        // rustls reports the TLS failures that `tls_trust::explain` does not cover as `InvalidData`.
        sqlx::Error::Io(io) if io.kind() == io::ErrorKind::InvalidData => {
            (FailureCause::Refused, io.to_string())
        }
        sqlx::Error::Io(io) => (FailureCause::Unreachable, io.to_string()),
        sqlx::Error::Protocol(_) => (FailureCause::Unreachable, error.to_string()),
        sqlx::Error::Tls(_) | sqlx::Error::Configuration(_) => {
            (FailureCause::Refused, error.to_string())
        }
        _ => (FailureCause::Operation, error.to_string()),
    }
}

/// Returns the error for a server that did not answer within the client's time limit.
pub(super) fn timeout_error() -> sqlx::Error {
    sqlx::Error::Io(io::Error::new(io::ErrorKind::TimedOut, timeout_message()))
}

fn timeout_message() -> &'static str {
    "the server does not answer"
}

/// Classifies an SQLSTATE code, following appendix A of the PostgreSQL manual.
fn classify_sqlstate(code: &str) -> FailureCause {
    match (code, code.get(..2).unwrap_or_default()) {
        // 53100 is a full disk, and 25006 is a write in a read-only transaction.
        ("53100", _) => FailureCause::Full,
        ("25006", _) => FailureCause::ReadOnly,
        // A cancelled query, a deadlock, an unavailable lock, or exhausted memory or connections.
        ("57014", _) | (_, "40" | "53" | "55") => FailureCause::Busy,
        // A transaction timeout, a connection failure, or a server that is stopping or starting.
        ("25P03" | "25P04", _) | (_, "08" | "57") => FailureCause::Unreachable,
        // Insufficient privileges, failed authentication, or an unknown database or schema.
        ("42501", _) | (_, "28" | "3D" | "3F") => FailureCause::Refused,
        // A system error on the server, such as an I/O error.
        (_, "58") => FailureCause::Io,
        // A missing table, or corrupt data.
        ("42P01", _) | (_, "XX") => FailureCause::Damaged,
        _ => FailureCause::Operation,
    }
}
