//! Validates a data steward's approval. An approval that fails any check is treated as absent.
//!
//! Jobs and studies are identified only by their hashes.

use time::{Duration, OffsetDateTime};

use super::Consent;
use super::error::{ApprovalError, VersionError};
use super::statement::{Approval, SignedApproval, parse_time};
use crate::policy;

/// The dataset version in an approval that covers every version. Only an approval of a study or project may use this
/// value; an approval of a single job must name one version.
pub const ANY_VERSION: &str = "any";

/// The start of a hint that names the command to show a pending request. The request's hash and a closing backtick
/// follow.
pub const SHOW_HINT: &str = ": `tributary node study show ";

/// Maximum time by which an approval may be dated in the future, to allow for clock skew.
const MAX_CLOCK_SKEW: Duration = Duration::minutes(10);

/// The reason why an approval currently authorises nothing, with a message for the node's operator.
#[derive(Debug)]
pub(super) enum ApprovalLapse {
    /// The approval is invalid, so a data steward has to approve or deny the request again.
    Invalid(String),
    /// The dataset cannot be read, so its version is unknown. The approval is otherwise valid.
    Unreadable {
        /// The problem and its remedy.
        why: String,
        /// The approval's expiry time, in RFC 3339 format.
        expires: String,
    },
}

impl From<ApprovalError> for ApprovalLapse {
    fn from(error: ApprovalError) -> Self {
        let why = error.to_string();
        match error {
            ApprovalError::DatasetUnreadable { expires, .. } => Self::Unreadable { why, expires },
            _ => Self::Invalid(why),
        }
    }
}

/// The job, study or project (the *subject*) that an approval must match.
pub(super) struct ApprovalSubject<'a> {
    /// This agency.
    pub(super) agency: &'a str,
    /// The kind of subject.
    pub(super) kind: SubjectKind,
    /// The subject's hash, hex.
    pub(super) hash: &'a str,
    /// The subject's dataset.
    pub(super) dataset: &'a str,
    /// The current time; see [`JobCase::now`](super::JobCase::now).
    pub(super) now: Option<OffsetDateTime>,
    /// Columns that the job reads and the dataset card hides. Empty for a study, which never covers such columns.
    pub(super) hidden_columns: Vec<String>,
    /// Returns the dataset's current version; see [`JobCase::dataset_version`](super::JobCase::dataset_version).
    pub(super) dataset_version: &'a dyn Fn() -> Result<String, VersionError>,
}

/// The kinds of subject that can be approved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SubjectKind {
    Job,
    /// A study, which may also be approved for every version of its dataset.
    Study,
    /// A project, which is approved like a study.
    Project,
}

impl SubjectKind {
    fn name(self) -> &'static str {
        match self {
            Self::Job => "job",
            Self::Study => "study",
            Self::Project => "project",
        }
    }
}

impl ApprovalSubject<'_> {
    /// Returns whether any registered steward may decide about the subject.
    pub(super) fn has_stewards(&self, policy: &policy::Approval, consent: &Consent) -> bool {
        policy.stewards_of(self.dataset).any(|name| consent.is_registered(name))
    }

    /// Describes which stewards a subject without approvals is waiting for, and which command to run or setting to
    /// change.
    pub(super) fn describe_awaited_stewards(
        &self,
        policy: &policy::Approval,
        consent: &Consent,
    ) -> String {
        let authorised_stewards: Vec<_> = policy.stewards_of(self.dataset).collect();
        let registered = self.has_stewards(policy, consent);
        let short_hash = self.hash.get(..12).unwrap_or(self.hash);
        match (authorised_stewards.is_empty(), registered) {
            (true, _) => format!(
                "no data steward may approve jobs on {}: name one in the policy under approval.stewards",
                self.dataset
            ),
            (_, false) => {
                format!(
                    "none of the policy's data stewards ({}) is registered at this node: run `tributary node steward add`",
                    authorised_stewards.join(", ")
                )
            }
            (_, true) => {
                let approvers = match policy.people {
                    1 => authorised_stewards.join(" or "),
                    people => format!("{people} of {}", authorised_stewards.join(", ")),
                };
                format!("awaiting approval by {approvers}{SHOW_HINT}{short_hash}`")
            }
        }
    }

    /// Validates an approval.
    ///
    /// # Errors
    /// Returns the first check that fails.
    pub(super) fn check(
        &self,
        policy: &policy::Approval,
        consent: &Consent,
        signed: &SignedApproval,
    ) -> Result<(), ApprovalError> {
        self.validate_approval(policy, consent, signed).map(drop)
    }

    /// Validates an approval and returns its statement.
    ///
    /// # Errors
    /// Returns the first check that fails.
    pub(super) fn validate_approval(
        &self,
        policy: &policy::Approval,
        consent: &Consent,
        signed: &SignedApproval,
    ) -> Result<Approval, ApprovalError> {
        let approval = consent.verify(signed)?;
        let steward = &approval.steward.clone();
        if !policy.may_approve(steward, self.dataset) {
            let (steward, dataset) = (steward.clone(), self.dataset.to_owned());
            return Err(ApprovalError::NotEntitled { steward, dataset });
        }
        self.check_subject(&approval)?;
        self.check_validity_period(policy, &approval)?;
        self.check_hidden_columns(&approval)?;
        if self.kind != SubjectKind::Job && approval.dataset_version == ANY_VERSION {
            return Ok(approval);
        }
        let version =
            (self.dataset_version)().map_err(|problem| ApprovalError::DatasetUnreadable {
                dataset: self.dataset.to_owned(),
                problem,
                expires: approval.expires.clone(),
            })?;
        if version != approval.dataset_version {
            return Err(ApprovalError::DatasetChanged {
                dataset: self.dataset.to_owned(),
                steward: steward.clone(),
                what: self.kind.name(),
                approved: approval.dataset_version,
                current: version,
            });
        }
        Ok(approval)
    }

    fn check_subject(&self, approval: &Approval) -> Result<(), ApprovalError> {
        let fields = [
            (self.kind.name(), approval.job.as_str(), self.hash),
            ("agency", approval.agency.as_str(), self.agency),
            ("dataset", approval.dataset.as_str(), self.dataset),
        ];
        match fields.into_iter().find(|(_, approved, expected)| approved != expected) {
            Some((what, approved, expected)) => Err(ApprovalError::SubjectMismatch {
                what,
                approved: approved.to_owned(),
                expected: expected.to_owned(),
            }),
            None => Ok(()),
        }
    }

    /// Rejects an approval if the job reads a column that the dataset card hides now but did not hide when the approval
    /// was signed.
    fn check_hidden_columns(&self, approval: &Approval) -> Result<(), ApprovalError> {
        // The check is skipped if the signing software did not record the hidden columns.
        let Some(hidden_at_signing) = &approval.hidden else { return Ok(()) };
        let newly_hidden: Vec<String> = self
            .hidden_columns
            .iter()
            .filter(|name| !hidden_at_signing.contains(name))
            .cloned()
            .collect();
        if newly_hidden.is_empty() {
            Ok(())
        } else {
            Err(ApprovalError::ColumnsHidden {
                dataset: self.dataset.to_owned(),
                columns: newly_hidden,
                steward: approval.steward.clone(),
                what: self.kind.name(),
            })
        }
    }

    fn check_validity_period(
        &self,
        policy: &policy::Approval,
        approval: &Approval,
    ) -> Result<(), ApprovalError> {
        let now = self.now.ok_or(ApprovalError::NoClock)?;
        let timestamps = (parse_time(&approval.issued), parse_time(&approval.expires));
        let (Some(issued), Some(expires)) = timestamps else {
            return Err(ApprovalError::InvalidTime);
        };
        let steward = || approval.steward.clone();
        if now >= expires {
            return Err(ApprovalError::Expired {
                steward: steward(),
                expires: approval.expires.clone(),
            });
        }
        if issued > now + MAX_CLOCK_SKEW {
            return Err(ApprovalError::FromFuture {
                steward: steward(),
                issued: approval.issued.clone(),
            });
        }
        let max_days =
            if self.kind == SubjectKind::Job { policy.max_days } else { policy.study_days() };
        if expires - issued > Duration::days(i64::from(max_days)) {
            return Err(ApprovalError::TooLong { steward: steward(), max_days: max_days.into() });
        }
        Ok(())
    }
}
