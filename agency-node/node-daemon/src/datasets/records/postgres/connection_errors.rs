//! Formats database errors without revealing cell values, and repeats a reading that a standby server has cancelled.

use tributary_daemon::tls_trust;
use tributary_data::DataError;

/// The meaning of SQLSTATE 40001 in a transaction that is read-only and not serialisable.
const RECOVERY_CONFLICT: &str = "a standby server cancelled the statement because of a conflict with recovery (SQLSTATE 40001). \
    Raise max_standby_streaming_delay there above the duration of a reading, or turn on hot_standby_feedback";

/// The most times that a reading is started if a standby cancels it.
const MAX_ATTEMPTS: u32 = 3;

/// Runs a whole reading, and starts it again after a conflict with recovery. It cannot be resumed, because rows have no fixed order.
///
/// # Errors
/// The error of the last attempt.
pub fn retry_after_conflicts<T>(
    mut read: impl FnMut() -> Result<T, DataError>,
) -> Result<T, DataError> {
    let mut attempts = 1;
    loop {
        match read() {
            Err(DataError::Database(text)) if text.ends_with(RECOVERY_CONFLICT) => {
                if attempts == MAX_ATTEMPTS {
                    // With this ending, an enclosing reading is not repeated as well.
                    return Err(DataError::Database(format!("{text} (tried {attempts} times)")));
                }
                tracing::warn!("{text}. The reading starts again");
                attempts += 1;
            }
            result => return result,
        }
    }
}

/// Formats an error without cell values, which the database's own message may quote.
pub(super) fn redacted_error(action: &str, error: &sqlx::Error) -> String {
    let Some(database) = error.as_database_error() else {
        let problem = tls_trust::explain(error, "ca").unwrap_or_else(|| error.to_string());
        return format!("PostgreSQL: {action}: {problem}");
    };
    let code = database.code().unwrap_or_default();
    // SQLSTATE classes whose messages quote no cell: connections, names, permissions, syntax, resources and
    // interruptions.
    let harmless = ["08", "28", "3D", "3F", "42", "53", "55", "57", "58"];
    match code.get(..2) {
        _ if code == "40001" => format!("PostgreSQL: {action}: {RECOVERY_CONFLICT}"),
        Some(class) if harmless.contains(&class) => {
            format!("PostgreSQL: {action}: {} (SQLSTATE {code})", database.message())
        }
        _ => format!("PostgreSQL: {action}: SQLSTATE {code}; see the database's log for details"),
    }
}
