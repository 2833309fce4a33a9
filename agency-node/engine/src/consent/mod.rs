//! The agency's consent: data stewards, their approvals and other decisions, and the pinned keys of other agencies.
//!
//! [`judge_job`] checks a job against this state and the policy when the job is offered, before every round and before
//! every privacy budget charge. The caller supplies the decisions and the time, so this module uses no database or
//! clock. A stored approval is trusted only if it has the valid signature of a registered steward.

mod approval_set;
pub mod brief;
pub mod columns;
mod error;
pub mod judge;
pub mod passkey;
pub mod pins;
pub mod projects;
pub mod requester;
pub mod standing;
pub mod statement;
pub mod studies;
mod validity;
pub mod witnesses;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tributary_catalogue::Study;
use tributary_secagg::VerifyingKey;

pub use approval_set::ApprovalSummary;
pub use columns::DerivedColumns;
use columns::{CardLookup, keep_hidden_columns, with_derived_columns};
use error::MAX_NAME;
pub use error::{ApprovalError, InvalidFingerprint, InvalidName, UnreadableCard, VersionError};
pub use judge::lapse;
pub use judge::{ApprovalBasis, JobCase, Verdict, judge_job};
pub use passkey::Passkey;
pub use requester::Requester;
pub use statement::{Approval, SignedApproval};
pub use studies::{StudyCase, StudyStatus, study_status};
pub use validity::{ANY_VERSION, SHOW_HINT};

/// Maximum number of pending job requests. If the policy requires approval, the same limit applies separately to
/// studies. It prevents an aggregator from filling the node's disk with requests.
pub const MAX_WAITING: usize = 100;

/// The `by` field of the refusal that records a study's early end, after the requester closed the study or lost access.
/// No user account or steward can have this name. Stored decisions are compared with this text, so it must not change.
pub(crate) const AGGREGATOR: &str = "the aggregator";

/// The stewards, decisions and pinned keys of this agency.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Consent {
    /// The public keys of the data stewards who have registered a key file, by steward name.
    pub stewards: BTreeMap<String, VerifyingKey>,
    /// The data stewards who have registered a passkey. A steward may have both a passkey and a key file.
    pub passkeys: BTreeMap<String, Passkey>,
    /// The newest decision about each job and each study, by its hash in hex.
    pub decisions: BTreeMap<String, Decision>,
    /// The latest refusal (a denial or revocation), by job or study hash. A refusal ends a job, unless it is a [`lapse`].
    /// A study's
    /// refusal is kept even if the study is approved later: the study's jobs then need as many stewards' approvals as
    /// the policy requires, and automatic approval no longer applies.
    pub refusals: BTreeMap<String, Decision>,
    /// Each steward's latest approval that has not been revoked, by job or study hash and steward name.
    pub approvals: BTreeMap<String, BTreeMap<String, SignedApproval>>,
    /// The studies (data access requests) that the aggregator has sent to this node for a decision, by hex hash.
    pub studies: BTreeMap<String, Study>,
    /// Fingerprints of other agencies' signing keys, by agency.
    pub peers: BTreeMap<String, String>,
    /// The columns that each dataset's mapping derives, by dataset.
    pub derived_columns: BTreeMap<String, DerivedColumns>,
    /// The canonical text of each withdrawn card, by dataset. Such a card still hides its hidden columns.
    pub withdrawn_cards: BTreeMap<String, String>,
    /// The [`standing`] set of agencies, by dataset.
    pub standing_sets: BTreeMap<String, BTreeSet<String>>,
}

/// A decision about one job or one study.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "decision", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Decision {
    /// A steward signed an approval.
    Approved {
        /// The signed statement.
        approval: SignedApproval,
    },
    /// The request was denied.
    Denied {
        /// The person who decided.
        by: String,
        /// Time of the decision, in RFC 3339 format.
        at: String,
        /// The reason, which stays at the agency.
        reason: String,
        /// A message for the requester. Unlike the reason, it leaves the agency.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        message: Option<String>,
    },
    /// The agency's consent was revoked, which cancels the approvals of all its stewards.
    Revoked {
        /// The person who decided.
        by: String,
        /// Time of the decision, in RFC 3339 format.
        at: String,
        /// The reason, which stays at the agency.
        reason: String,
        /// A message for the requester. Unlike the reason, it leaves the agency.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        message: Option<String>,
    },
    /// One steward's approval was withdrawn. Other stewards' approvals remain valid.
    Withdrawn {
        /// The steward who gave the approval.
        steward: String,
        /// The person who withdrew it.
        by: String,
        /// Time of the decision, in RFC 3339 format.
        at: String,
        /// The reason given.
        reason: String,
    },
}

impl Consent {
    /// Applies a decision about a job or study. A denial or revocation applies to the whole agency and cancels all
    /// earlier approvals.
    pub fn decide(&mut self, hash: &str, decision: Decision) {
        let approvals = self.approvals.entry(hash.to_owned()).or_default();
        match &decision {
            Decision::Approved { approval } => {
                // An unreadable approval is kept so that the problem can be reported.
                let steward =
                    approval.read().map(|statement| statement.steward).unwrap_or_default();
                approvals.insert(steward, approval.clone());
            }
            Decision::Denied { .. } | Decision::Revoked { .. } => {
                approvals.clear();
                self.refusals.insert(hash.to_owned(), decision.clone());
            }
            Decision::Withdrawn { steward, .. } => {
                approvals.remove(steward);
            }
        }
        self.decisions.insert(hash.to_owned(), decision);
    }

    /// Returns the card that decides which of a dataset's columns are hidden, given its `published` one.
    pub fn effective_card(&self, dataset: &str, published: CardLookup) -> CardLookup {
        let card = match published? {
            None => {
                studies::read_card(&self.withdrawn_cards, dataset)?.and_then(keep_hidden_columns)
            }
            published => published,
        };
        with_derived_columns(Ok(card), self.derived_columns.get(dataset))
    }

    /// Whether a data steward has a key file or a passkey here.
    pub fn is_registered(&self, steward: &str) -> bool {
        self.stewards.contains_key(steward) || self.passkeys.contains_key(steward)
    }

    /// Verifies an approval against the key file or passkey that its steward has registered, and returns the signed
    /// statement.
    ///
    /// # Errors
    /// Fails if the statement is malformed, the steward has no such key, or the signature is invalid.
    pub fn verify(&self, signed: &SignedApproval) -> Result<Approval, ApprovalError> {
        let steward = signed.read()?.steward;
        match (&signed.passkey, self.stewards.get(&steward), self.passkeys.get(&steward)) {
            (None, Some(key), _) => Ok(signed.verify(key)?),
            (Some(_), _, Some(passkey)) => Ok(signed.verify_passkey(passkey)?),
            (_, None, None) => Err(ApprovalError::UnknownSteward(steward)),
            _ => Err(statement::StatementError::Signature { steward }.into()),
        }
    }

    /// Returns the hex public key that verifies a steward's approval.
    fn steward_key(&self, steward: &str, signed: &SignedApproval) -> Option<String> {
        match signed.passkey {
            None => self.stewards.get(steward).map(VerifyingKey::to_string),
            Some(_) => self.passkeys.get(steward).map(|passkey| passkey.public_key.clone()),
        }
    }

    /// Returns the message for the requester from the latest refusal of a job or study, or an empty string.
    pub fn refusal_message(&self, hash: &str) -> &str {
        self.refusals.get(hash).and_then(Decision::message).unwrap_or_default()
    }

    /// Removes a study and all decisions about it.
    pub fn forget_study(&mut self, hash: &str) {
        self.studies.remove(hash);
        self.decisions.remove(hash);
        self.refusals.remove(hash);
        self.approvals.remove(hash);
    }

    /// Describes the latest refusal of a job or study (actor, time and reason), regardless of later decisions.
    pub fn refusal(&self, hash: &str) -> Option<String> {
        self.refusals.get(hash).and_then(Decision::refusal)
    }

    /// Describes a study's latest refusal. Returns `None` if a later approval supersedes the refusal, which is possible
    /// only while `has_ended` is false.
    pub fn effective_refusal(&self, hash: &str) -> Option<String> {
        let is_approved = self.approvals_of(hash).next().is_some();
        self.refusal(hash).filter(|_| !is_approved || self.has_ended(hash))
    }

    /// Whether the latest refusal of a job or study is a revocation.
    pub fn is_revoked(&self, hash: &str) -> bool {
        matches!(self.refusals.get(hash), Some(Decision::Revoked { .. }))
    }

    /// Returns whether a study ended before its end date, because the requester closed it or lost access. No approval
    /// can reopen it.
    pub fn has_ended(&self, hash: &str) -> bool {
        use Decision::{Denied, Revoked};
        matches!(self.refusals.get(hash), Some(Denied { by, .. } | Revoked { by, .. }) if by == AGGREGATOR)
    }

    /// Returns the study's latest refusal or withdrawn approval, if any, followed by `reason`, which says why the study is
    /// waiting.
    fn with_refusal(&self, hash: &str, reason: String) -> String {
        let withdrawal = self.decisions.get(hash).and_then(Decision::withdrawal);
        let earlier = withdrawal.or_else(|| self.refusal(hash));
        earlier.map(|earlier| format!("{earlier}; {reason}")).unwrap_or(reason)
    }

    /// Returns the approvals of a job or study that have not been revoked, including those that are no longer valid.
    pub fn approvals_of(&self, hash: &str) -> impl Iterator<Item = &SignedApproval> {
        self.approvals.get(hash).into_iter().flat_map(BTreeMap::values)
    }
}

impl Decision {
    /// Describes a denial or revocation (actor, time and reason). Returns `None` for other decisions.
    pub fn refusal(&self) -> Option<String> {
        match self {
            Self::Approved { .. } | Self::Withdrawn { .. } => None,
            Self::Denied { by, at, reason, .. } => {
                Some(format!("denied by {by} at {at}: {}", self.with_message(reason)))
            }
            Self::Revoked { by, at, reason, .. } => {
                Some(format!("approval revoked by {by} at {at}: {}", self.with_message(reason)))
            }
        }
    }

    /// Describes the withdrawal of one steward's approval. Returns `None` for other decisions.
    pub fn withdrawal(&self) -> Option<String> {
        let Self::Withdrawn { steward, by, at, reason } = self else { return None };
        Some(format!("the approval by {steward} was withdrawn by {by} at {at}: {reason}"))
    }

    /// Returns the refusal's message for the requester, if any.
    pub fn message(&self) -> Option<&str> {
        match self {
            Self::Denied { message, .. } | Self::Revoked { message, .. } => message.as_deref(),
            Self::Approved { .. } | Self::Withdrawn { .. } => None,
        }
    }

    /// Combines the decision's reason and message, for the agency's own staff and logs.
    pub fn with_message(&self, reason: &str) -> String {
        match self.message() {
            None => reason.to_owned(),
            Some(message) if message == reason => format!("{reason} (also sent to the requester)"),
            Some(message) => format!("{reason} (sent to the requester: {message})"),
        }
    }
}

/// A registered steward.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StewardRow {
    /// The steward's name.
    pub name: String,
    /// The steward's public key.
    pub key: VerifyingKey,
    /// Time of registration, in RFC 3339 format.
    pub added: String,
}

/// A stored approval request for an offered job, whether pending or decided.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestRow {
    /// The job's hash, hex.
    pub job: String,
    /// Canonical manifest.
    pub manifest: String,
    /// The time at which the aggregator first offered the job to this node, in RFC 3339 format.
    pub first_seen: String,
    /// The job's outcome, or `None` while it waits or runs.
    pub outcome: Option<String>,
}

/// Another agency's pinned signing key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerRow {
    /// The agency.
    pub agency: String,
    /// Fingerprint of its signing key.
    pub fingerprint: String,
    /// The origin of the pin: `operator`, or `first use in job HASH`.
    pub origin: String,
    /// Time of pinning, in RFC 3339 format.
    pub added: String,
}

/// Validates a steward's name, which appears in logs, statements and commands.
///
/// # Errors
/// Fails if the name is empty, is too long or has an unsupported character.
pub fn check_steward_name(name: &str) -> Result<(), InvalidName> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._@-".contains(c);
    if name.is_empty() || name.len() > MAX_NAME || !name.chars().all(is_allowed) {
        return Err(InvalidName(name.to_owned()));
    }
    Ok(())
}
