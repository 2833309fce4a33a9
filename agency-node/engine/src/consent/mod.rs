//! Who has agreed to what: data stewards and their approvals, decisions about jobs, pinned keys of
//! other agencies.
//!
//! [`judge`](judge::judge) holds a job against all of it and the policy, at the offer, before every
//! round and before every charge. Knows no database and no clock: what was decided and what time it is
//! are given. Approvals are believed because their signature is the registered steward's, not because
//! they are stored.

mod agreed;
pub mod brief;
mod error;
pub mod judge;
pub mod passkey;
pub mod pins;
pub mod projects;
mod reader;
pub mod requester;
pub mod statement;
pub mod studies;
pub mod unseen;
mod validity;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tributary_job::catalogue::Study;
use tributary_secagg::VerifyingKey;

pub use agreed::Given;
use error::MAX_NAME;
pub use error::{ApprovalError, InvalidFingerprint, InvalidName, UnreadableCard, VersionError};
pub use judge::{Case, Grounds, Verdict, judge};
pub use passkey::Passkey;
pub use requester::Requester;
pub use statement::{Approval, SignedApproval};
pub use studies::{Standing, StudyCase, standing};
pub use unseen::MadeColumns;
pub use validity::{ANY_VERSION, SHOW_HINT};

/// Most requests that may wait at a node, and most studies: an aggregator cannot fill the disk with offers.
pub const MAX_WAITING: usize = 100;

/// Who ends a study that is over before its last day. No account and no steward can be called so.
/// It is stored and read back: never reword it.
pub(crate) const AGGREGATOR: &str = "the aggregator";

/// What this agency's people have decided so far.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Consent {
    /// The data stewards who have registered a key file, and its public key.
    pub stewards: BTreeMap<String, VerifyingKey>,
    /// The data stewards who have registered a passkey. A steward may have both.
    pub passkeys: BTreeMap<String, Passkey>,
    /// The newest decision about each job and each study, by its hash in hex.
    pub decisions: BTreeMap<String, Decision>,
    /// By the same hashes the last time that somebody said no. That ends a job for good. With a study it stands, whoever says yes
    /// later: from then on only enough approvals let its jobs run, and no automatic bounds.
    pub refusals: BTreeMap<String, Decision>,
    /// By the same hashes the newest approval of each steward, by name, that nobody has taken back since.
    pub approvals: BTreeMap<String, BTreeMap<String, SignedApproval>>,
    /// Studies that were offered, by their hashes in hex.
    pub studies: BTreeMap<String, Study>,
    /// Fingerprints of other agencies' signing keys, by agency.
    pub peers: BTreeMap<String, String>,
    /// By dataset the columns that its mapping makes.
    pub made: BTreeMap<String, MadeColumns>,
}

/// A decision about one job or one study.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "decision", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Decision {
    /// A steward has signed.
    Approved {
        /// What, by whom, until when.
        approval: SignedApproval,
    },
    /// Somebody said no.
    Denied {
        /// Who.
        by: String,
        /// When, RFC 3339.
        at: String,
        /// Why.
        reason: String,
        /// What the requester is told. Unlike the reason, it leaves the agency.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        message: Option<String>,
    },
    /// Somebody took an approval back.
    Revoked {
        /// Who.
        by: String,
        /// When, RFC 3339.
        at: String,
        /// Why.
        reason: String,
        /// What the requester is told. Unlike the reason, it leaves the agency.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        message: Option<String>,
    },
    /// One approval was taken back. Those of others go on.
    Withdrawn {
        /// Whose it was.
        steward: String,
        /// Who took it back.
        by: String,
        /// When, RFC 3339.
        at: String,
        /// Why.
        reason: String,
    },
}

impl Consent {
    /// Takes the next decision about a job or a study. Whoever says no says it for the agency: that ends every approval
    /// before it.
    pub fn decide(&mut self, hash: &str, decision: Decision) {
        let approvals = self.approvals.entry(hash.to_owned()).or_default();
        match &decision {
            Decision::Approved { approval } => {
                // One that cannot be read is kept to say so.
                let steward = approval.read().map(|read| read.steward).unwrap_or_default();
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

    /// Whether a data steward has a key file or a passkey here.
    pub fn is_registered(&self, steward: &str) -> bool {
        self.stewards.contains_key(steward) || self.passkeys.contains_key(steward)
    }

    /// The statement of an approval, if the steward whom it names has signed it with a registered key of its kind.
    ///
    /// # Errors
    /// If it cannot be read, there is no such key, or the signature does not verify.
    pub fn verify(&self, signed: &SignedApproval) -> Result<Approval, ApprovalError> {
        let steward = signed.read()?.steward;
        match (&signed.passkey, self.stewards.get(&steward), self.passkeys.get(&steward)) {
            (None, Some(key), _) => Ok(signed.verify(key)?),
            (Some(_), _, Some(passkey)) => Ok(signed.verify_passkey(passkey)?),
            (_, None, None) => Err(ApprovalError::UnknownSteward(steward)),
            _ => Err(statement::StatementError::Signature { steward }.into()),
        }
    }

    /// The public key in hex by which a steward's approval is verified.
    fn key_of(&self, steward: &str, signed: &SignedApproval) -> Option<String> {
        match signed.passkey {
            None => self.stewards.get(steward).map(VerifyingKey::to_string),
            Some(_) => self.passkeys.get(steward).map(|passkey| passkey.public_key.clone()),
        }
    }

    /// What the requester of a job or a study is told with its last refusal; empty if nothing.
    pub fn refusal_message(&self, hash: &str) -> &str {
        self.refusals.get(hash).and_then(Decision::message).unwrap_or_default()
    }

    /// Forgets a study, with all that was decided about it.
    pub fn forget(&mut self, hash: &str) {
        self.studies.remove(hash);
        self.decisions.remove(hash);
        self.refusals.remove(hash);
        self.approvals.remove(hash);
    }

    /// Who said no to a job or a study last, when and why, whatever was decided since.
    pub fn refusal(&self, hash: &str) -> Option<String> {
        self.refusals.get(hash).and_then(Decision::refusal)
    }

    /// Of a study the same if nobody's approval has come since, or is left; or if it has ended.
    pub fn refused(&self, hash: &str) -> Option<String> {
        let is_approved = self.approvals_of(hash).next().is_some();
        self.refusal(hash).filter(|_| !is_approved || self.has_ended(hash))
    }

    /// Whether a study is over before its last day: whoever asked for it has closed it, or has no access any more. No
    /// approval brings it back.
    pub fn has_ended(&self, hash: &str) -> bool {
        use Decision::{Denied, Revoked};
        matches!(self.refusals.get(hash), Some(Denied { by, .. } | Revoked { by, .. }) if by == AGGREGATOR)
    }

    /// Why a study waits, with the refusal that stands against it.
    fn with_refusal(&self, hash: &str, why: String) -> String {
        self.refusal(hash).map(|no| format!("{no}; {why}")).unwrap_or(why)
    }

    /// The approvals of a job or a study that nobody has taken back, whether they still hold or not.
    pub fn approvals_of(&self, hash: &str) -> impl Iterator<Item = &SignedApproval> {
        self.approvals.get(hash).into_iter().flat_map(BTreeMap::values)
    }
}

impl Decision {
    /// Who said no, when and why; `None` if nobody did.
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

    /// What the requester is told with a refusal, if anything.
    pub fn message(&self) -> Option<&str> {
        match self {
            Self::Denied { message, .. } | Self::Revoked { message, .. } => message.as_deref(),
            Self::Approved { .. } | Self::Withdrawn { .. } => None,
        }
    }

    /// The reason of this decision together with its message, for the agency's own people and records.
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
    /// Their name.
    pub name: String,
    /// Their key.
    pub key: VerifyingKey,
    /// When they were registered, RFC 3339.
    pub added: String,
}

/// A job that was offered and waited for an approval, or still does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestRow {
    /// The job's hash, hex.
    pub job: String,
    /// Canonical manifest.
    pub manifest: String,
    /// When it was first offered, RFC 3339.
    pub first_seen: String,
    /// How it ended; `None` while it waits or runs.
    pub outcome: Option<String>,
}

/// A pinned key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerRow {
    /// The agency.
    pub agency: String,
    /// Fingerprint of its signing key.
    pub fingerprint: String,
    /// How it came here: `operator`, or `first use in job HASH`.
    pub how: String,
    /// When, RFC 3339.
    pub added: String,
}

/// Whether a text can be a steward's name: it is in logs, statements and commands.
///
/// # Errors
/// What is wrong with it.
pub fn check_name(name: &str) -> Result<(), InvalidName> {
    let plain = |c: char| c.is_ascii_alphanumeric() || "._@-".contains(c);
    if name.is_empty() || name.len() > MAX_NAME || !name.chars().all(plain) {
        return Err(InvalidName(name.to_owned()));
    }
    Ok(())
}
