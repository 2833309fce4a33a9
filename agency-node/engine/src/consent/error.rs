//! Errors for invalid approvals, steward names and fingerprints, and for unreadable dataset cards and dataset versions.

use serde::{Serialize, Serializer};
use tributary_catalogue::CardError;

use super::statement::StatementError;

/// Maximum length of a data steward's name, in bytes.
pub(super) const MAX_NAME: usize = 64;

/// The reason why a data steward's approval is currently invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ApprovalError {
    /// The approval is malformed, or its signature does not verify.
    #[error(transparent)]
    Statement(#[from] StatementError),
    /// This data steward is not registered at the node.
    #[error("the approval is by {0}, who is not registered here as a data steward")]
    UnknownSteward(String),
    /// The policy does not let the data steward approve jobs on the dataset.
    #[error("{steward} may not approve jobs on {dataset} under this agency's policy")]
    NotEntitled {
        /// The steward who approved.
        steward: String,
        /// The dataset.
        dataset: String,
    },
    /// The approval is for another job, study, project, agency or dataset.
    #[error("the approval is for {what} {approved}, not for {expected}")]
    SubjectMismatch {
        /// The field that differs.
        what: &'static str,
        /// The value in the approval.
        approved: String,
        /// The required value.
        expected: String,
    },
    /// The dataset card now hides columns that were visible at the time of approval and that the approved work reads.
    #[error("the card of {dataset} was changed to hide {} after {steward} approved the {what} that reads that column: \
        approve the {what} again, or unhide the column", .columns.join(", "))]
    ColumnsHidden {
        /// The dataset.
        dataset: String,
        /// The newly hidden columns.
        columns: Vec<String>,
        /// The steward who approved.
        steward: String,
        /// `job`, `study` or `project`.
        what: &'static str,
    },
    /// The current time is unavailable.
    #[error("the current time is unavailable, so this node cannot check the approval's expiry")]
    NoClock,
    /// The approval's timestamps cannot be parsed.
    #[error("the approval has no valid expiry time")]
    InvalidTime,
    /// The approval has expired.
    #[error("the approval by {steward} expired at {expires}")]
    Expired {
        /// The steward who approved.
        steward: String,
        /// Expiry time, in RFC 3339 format.
        expires: String,
    },
    /// The approval's issue time is in the future.
    #[error("the approval by {steward} is dated in the future ({issued}); check the clocks")]
    FromFuture {
        /// The steward who approved.
        steward: String,
        /// Issue time, in RFC 3339 format.
        issued: String,
    },
    /// The approval is valid for longer than the policy allows.
    #[error(
        "the approval by {steward} is valid for longer than the {max_days} days that the policy allows"
    )]
    TooLong {
        /// The steward who approved.
        steward: String,
        /// The policy's limit.
        max_days: i64,
    },
    /// The dataset is not the approved version.
    #[error(
        "the dataset {dataset} has changed since {steward} approved the {what}: it was version {approved}, and is \
         now version {current}; the approval is void: approve the {what} again"
    )]
    DatasetChanged {
        /// The dataset.
        dataset: String,
        /// The steward who approved.
        steward: String,
        /// `job`, `study` or `project`.
        what: &'static str,
        /// The approved version.
        approved: String,
        /// The version now.
        current: String,
    },
    /// The dataset cannot be read, so its version is unknown. The approval is otherwise valid.
    #[error(
        "the dataset {dataset} cannot be read now: {problem}. Restore it: approved work then resumes automatically, \
         but a node that was started while the dataset was unreadable must be restarted"
    )]
    DatasetUnreadable {
        /// The dataset.
        dataset: String,
        /// Why it cannot be read.
        problem: VersionError,
        /// The approval's expiry time, in RFC 3339 format.
        expires: String,
    },
}

/// Why a dataset's version is unknown.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VersionError {
    /// No dataset of this name is registered.
    #[error("no dataset {0}")]
    UnknownDataset(String),
    /// The engine's caller (the daemon or a simulation) cannot read the dataset. Contains the caller's error message.
    #[error("{0}")]
    Unreadable(String),
    /// The dataset is new or has been rewritten, and its version is still being computed.
    #[error("the node is still inspecting the new contents")]
    Pending,
}

/// Serialises the error as its message, which is the form used in the JSON of a job summary for data stewards.
impl Serialize for VersionError {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// A stored dataset card that cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the card of {dataset} cannot be read: {problem}")]
pub struct UnreadableCard {
    /// The card's dataset.
    pub dataset: String,
    /// The parse error.
    pub problem: CardError,
}

/// A string that is not a valid data steward name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a valid steward name: use 1 to {MAX_NAME} letters, digits and . _ @ -")]
pub struct InvalidName(pub String);

/// A text that is neither a fingerprint nor a signing key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a fingerprint: expected eight groups of four hexadecimal digits, as `tributary node peers \
     fingerprint` prints it at the other agency, or that agency's signing key in hex"
)]
pub struct InvalidFingerprint(pub String);
