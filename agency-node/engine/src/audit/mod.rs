//! The node's audit log: an append-only hash chain of actions with their actor, time and outcome. It is signed with the
//! node's key and stored beside the budget ledger.
//!
//! This module defines the events and verifies a log. The daemon's `storage/audit.rs` appends entries and keeps the
//! head (the log's length and last hash) in a file outside the database. Entries contain public values, the names of
//! the people who made decisions, and this node's messages to the operator. They never contain a cell value, a table's
//! exact record count, a private key or a passphrase.

mod descriptions;
pub mod event;
mod proof;

use std::collections::BTreeMap;

use tributary_ledger::{Entry, Head};
use tributary_secagg::VerifyingKey;

pub use event::Event;
pub use proof::PasskeyProof;

/// Placeholder for a previous dataset version that no earlier entry records.
pub const NOT_RECORDED: &str = "not recorded";

/// The common prefix of the event kinds that contain a dataset version. It selects their log lines without parsing
/// them.
pub const DATASET_EVENT_MARKER: &str = "\"dataset-";

/// Summary of a verified audit log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct VerifiedAuditLog {
    /// The head of the log.
    pub head: Head,
    /// Number of entries that report the loss of earlier entries.
    pub gaps: u64,
}

/// A verification failure of the audit log.
#[derive(Debug, thiserror::Error)]
pub enum AuditError {
    /// The hash chain is broken or a signature is invalid.
    #[error("audit {0}")]
    Ledger(#[from] tributary_ledger::LedgerError),
    /// The hash chain is intact, but an entry is not a valid audit event.
    #[error("audit log, line {line}: {problem}")]
    Entry {
        /// The line number, starting at 1.
        line: u64,
        /// Description of the problem.
        problem: String,
    },
    /// The log does not contain a head that was stored elsewhere.
    #[error(
        "the audit log has {found} entries and does not contain the head {expected}: entries at its end are missing, or \
         it was rewritten"
    )]
    Head {
        /// The head that the log should contain.
        expected: String,
        /// Number of entries in the log.
        found: u64,
    },
}

/// Verifies the lines of an audit log against the node's signing key and an externally stored head.
///
/// # Errors
/// Fails at the first modified, missing or reordered entry, or if the log is truncated.
pub fn verify_log(
    lines: &[String],
    key: &VerifyingKey,
    expected_head: Option<&Head>,
) -> Result<VerifiedAuditLog, AuditError> {
    verify_log_after(VerifiedAuditLog::default(), lines, key, expected_head)
}

/// Like [`verify_log`], but continues from `prefix`, the verified earlier part of the log. The entry that
/// `expected_head` identifies must be in `lines`, not in `prefix`.
///
/// # Errors
/// As [`verify_log`].
pub fn verify_log_after(
    prefix: VerifiedAuditLog,
    lines: &[String],
    key: &VerifyingKey,
    expected_head: Option<&Head>,
) -> Result<VerifiedAuditLog, AuditError> {
    let (mut gaps, mut first_error, mut contains_expected_head) = (prefix.gaps, None, false);
    let text = lines.join("\n");
    let head =
        tributary_ledger::verify_lines_after(prefix.head, text.as_bytes(), &key.0, |entry| {
            gaps += u64::from(entry.kind == event::GAP);
            let event = Event::from_body(&entry.body).map_err(|error| error.to_string());
            let validation = event.and_then(|event| match event.kind() {
                kind if kind == entry.kind => proof::verify_proof(&event),
                kind => Err(format!("an entry of kind {} has content of kind {kind}", entry.kind)),
            });
            if let (Err(problem), None) = (validation, &first_error) {
                first_error = Some(AuditError::Entry { line: entry.sequence + 1, problem });
            }
            contains_expected_head |=
                expected_head.is_some_and(|expected_head| is_head(entry, expected_head));
        })?;
    if let Some(first_error) = first_error {
        return Err(first_error);
    }
    match expected_head {
        Some(expected_head) if !contains_expected_head && *expected_head != Head::default() => {
            Err(AuditError::Head {
                expected: format!("{}:{}", expected_head.length, expected_head.hash),
                found: head.length,
            })
        }
        _ => Ok(VerifiedAuditLog { head, gaps }),
    }
}

/// Returns the latest version of each dataset that the audit log names.
///
/// # Errors
/// Fails if a line is not a log entry.
pub fn dataset_versions(lines: &[String]) -> Result<BTreeMap<String, String>, serde_json::Error> {
    let mut versions = BTreeMap::new();
    for line in lines {
        let entry: Entry = serde_json::from_str(line)?;
        match Event::from_body(&entry.body) {
            Ok(Event::DatasetAdded { dataset, dataset_version: version, .. })
            | Ok(Event::DatasetChanged { dataset, is: version, .. })
            | Ok(Event::DatasetMapped { dataset, is: version, .. }) => {
                versions.insert(dataset, version);
            }
            _ => {}
        }
    }
    Ok(versions)
}

/// Returns whether `head` is the head of a log that ends with `entry`.
fn is_head(entry: &Entry, head: &Head) -> bool {
    entry.sequence + 1 == head.length && entry.hash == head.hash
}

#[cfg(test)]
mod tests;
