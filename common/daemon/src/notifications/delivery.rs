//! The result of one call (delivery attempt) to a notification target: whether to retry it, and any partial refusals.

use std::time::Duration;

/// Warnings and refusals that a target reported in addition to the call's result.
#[derive(Debug, Default)]
pub(super) struct Report {
    /// Warnings for the log, such as the refusal of one mail recipient.
    pub(super) warnings: Vec<String>,
    /// Number of notifications that the target, or one of its recipients, refused permanently.
    pub(super) dropped: u64,
}

/// A call that did not deliver its notifications.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) kind: FailureKind,
    /// The cause of the failure, to be logged. It may quote the target's response.
    pub(super) problem: String,
}

/// Decides what happens to the notifications of a failed call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FailureKind {
    /// The target is unavailable or the settings are wrong. The call is repeated later, and `retry_after` is the delay
    /// that the target asked for, or zero.
    Temporary { retry_after: Duration },
    /// The target refuses this content. The notifications are dropped.
    Refused,
    /// The target refuses the batch as a whole, for example for its size. The batch is split in half and retried; a
    /// batch of one notification is dropped.
    RefusedTogether,
    /// It is unclear whether the target refuses only this content or every call, as with HTTP 403 from a firewall. The
    /// batch is split in half and retried; a batch of one notification is dropped only if the target accepts a later
    /// notification.
    Ambiguous,
}

impl Report {
    /// Records that `count` notifications were refused permanently.
    pub(super) fn refuse(&mut self, count: u64, warning: String) {
        self.dropped = self.dropped.saturating_add(count);
        self.warnings.push(warning);
    }
}

impl Failure {
    pub(super) fn is_temporary(&self) -> bool {
        matches!(self.kind, FailureKind::Temporary { .. })
    }
}

/// An unclassified failure is treated as temporary, so that no notification is dropped.
impl From<String> for Failure {
    fn from(problem: String) -> Self {
        Self { kind: FailureKind::Temporary { retry_after: Duration::ZERO }, problem }
    }
}
