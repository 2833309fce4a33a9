//! The copy's signed file with the agency's decisions. This module authenticates the file, and does not interpret it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use serde::{Deserialize, Serialize};
use tributary_ledger::Head;
use tributary_secagg::{Digest, Identity, VerifyingKey, hash};

use super::{CopyError, LedgerCopy};
use crate::consent::Decision;

/// The file. Its lines are a signature in hex, and the [`CopiedDecisions`] as JSON.
pub const DECISIONS: &str = "decisions.signed";

/// Everything besides the budget ledger that limits what a node does.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Decisions {
    /// The rows of each copied table, as a JSON array of arrays.
    pub tables: BTreeMap<String, String>,
    /// The latest denial or revocation, by the hash of its job, study or project.
    pub refusals: BTreeMap<String, Decision>,
    /// The signatures of the approvals that still stand. Without their statements, they approve nothing.
    pub approvals: BTreeSet<String>,
    /// The text of the policy file.
    pub policy: Option<String>,
}

/// A node's decisions at one moment.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CopiedDecisions {
    /// The node's signing key, in hex.
    pub key: String,
    /// The head of the audit log. A database whose log contains it knows these decisions.
    pub audit: Head,
    /// The latest time that the node had observed, in RFC 3339 format.
    pub at: String,
    /// The system time, for comparison with the modification time of a policy file.
    pub written: SystemTime,
    /// The decisions.
    pub decisions: Decisions,
}

impl LedgerCopy {
    /// Returns the copied decisions, or `None` if there are none, as in a copy that release 0.5.0 wrote.
    ///
    /// # Errors
    /// Fails if the copy is unreachable, or the key that the file names has not signed it.
    pub async fn read_decisions(&self) -> Result<Option<CopiedDecisions>, CopyError> {
        let damaged = || self.damaged(format!("{DECISIONS} is truncated or altered"));
        self.read_file(DECISIONS).await?.map(|lines| verify(&lines).ok_or_else(damaged)).transpose()
    }

    /// Replaces the copied decisions.
    ///
    /// # Errors
    /// Fails if the copy cannot be written.
    pub async fn write_decisions(
        &self,
        copied: &CopiedDecisions,
        identity: &Identity,
    ) -> Result<(), CopyError> {
        let text =
            serde_json::to_string(copied).map_err(|error| self.damaged(error.to_string()))?;
        self.write_file(DECISIONS, &[hex::encode(identity.sign(&digest(&text).0)), text]).await
    }
}

fn verify(lines: &[String]) -> Option<CopiedDecisions> {
    let [signature, text] = lines else { return None };
    let copied: CopiedDecisions = serde_json::from_str(text).ok()?;
    let key = VerifyingKey::from_hex(&copied.key).ok()?;
    key.verify(&digest(text).0, &hex::decode(signature).ok()?).ok()?;
    Some(copied)
}

fn digest(text: &str) -> Digest {
    hash("tributary/copied-decisions/v1", &[text.as_bytes()])
}
