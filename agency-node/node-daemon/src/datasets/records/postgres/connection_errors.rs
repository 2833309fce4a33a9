//! Formats database errors without revealing cell values.

use tributary_daemon::tls_trust;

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
        Some(class) if harmless.contains(&class) => {
            format!("PostgreSQL: {action}: {} (SQLSTATE {code})", database.message())
        }
        _ => format!("PostgreSQL: {action}: SQLSTATE {code}; see the database's log for details"),
    }
}
