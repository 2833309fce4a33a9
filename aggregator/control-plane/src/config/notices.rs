//! The `[notices]` section: delays before a condition causes a notification.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The kinds of notification that the aggregator sends, by their names in `[[follow]]`. The first four concern jobs
/// (`ended` means completed successfully), `revoked` and `enrolled` concern members of the federation, and `withdrawn`
/// concerns a dataset. `certificate-ends` warns that a certificate expires soon. `agency-away` and `agency-back` report
/// that an agency is disconnected or has reconnected.
pub const NOTICE_KINDS: [&str; 14] = [
    "waits",
    "ended",
    "failed",
    "cancelled",
    "study-requested",
    "study-approved",
    "study-declined",
    "revoked",
    "withdrawn",
    "certificate-ends",
    "agency-away",
    "agency-back",
    "enrolled",
    "model-released",
];

/// The time that a condition must last before it is written to the audit log and sent to the `[[follow]]` targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct NoticesConfig {
    /// Seconds that a job must have been waiting before a notification is sent. The job may be waiting in the queue,
    /// for agencies to accept it, or for enough agencies to reconnect.
    pub waits_seconds: u32,
    /// Seconds that an agency must have been disconnected before a notification is sent.
    pub away_seconds: u32,
}

impl Default for NoticesConfig {
    fn default() -> Self {
        Self { waits_seconds: 300, away_seconds: 600 }
    }
}

impl NoticesConfig {
    /// Whether all settings have their defaults, so that the section can be omitted.
    pub(super) fn is_default(&self) -> bool {
        *self == Self::default()
    }
}
