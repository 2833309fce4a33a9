//! The approval statement that a data steward signs. It names the job, dataset version, agency and expiry time.
//!
//! The statement is canonical JSON. Its hash is signed with an Ed25519 key file, or is the challenge of a passkey
//! assertion. A different job, dataset, version or agency requires a new statement.

use serde::{Deserialize, Serialize};
use time::format_description::well_known::Rfc3339;
use time::{Duration, OffsetDateTime};
use tributary_catalogue::Study;
use tributary_ledger::canonical_json;
use tributary_secagg::{Digest, Identity, VerifyingKey};

use super::passkey::{Passkey, PasskeyError, SignedData};

/// Version of the format.
const VERSION: u32 = 1;

/// Maximum size of a statement, in bytes.
const MAX_STATEMENT_BYTES: usize = 1 << 16;

/// A data steward's statement that approves one job, study or project.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Approval {
    /// Version of the format.
    pub version: u32,
    /// The agency that holds the data.
    pub agency: String,
    /// The hex hash of the approved job, study or project.
    pub job: String,
    /// The dataset.
    pub dataset: String,
    /// The node's version identifier for the dataset.
    pub dataset_version: String,
    /// The steward.
    pub steward: String,
    /// Time of signing, in RFC 3339 format.
    pub issued: String,
    /// Expiry time, in RFC 3339 format.
    pub expires: String,
    /// For a study, whether its jobs may supply custom neural networks that no steward has seen.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub own_networks: bool,
    /// For a job, whether its agencies become the dataset's [standing set](super::standing).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standing_set: bool,
    /// For a job, the hidden columns that this approval permits the job to read: those of the job's columns that the
    /// dataset card hid at signing time. Columns hidden later are not covered. `None` if the signing software did not
    /// record the hidden columns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hidden: Option<Vec<String>>,
    /// For a passkey, random bytes in hex that prevent the replay of an earlier assertion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nonce: Option<String>,
}

/// A statement with its signature, as it is stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignedApproval {
    /// Canonical JSON of the statement.
    pub statement: String,
    /// The signature, in hex, made with the steward's key file or passkey.
    pub signature: String,
    /// The data that a passkey signed. `None` for a key file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub passkey: Option<SignedData>,
}

/// Why an approval is not valid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StatementError {
    /// The text is not a well-formed statement of the supported format version.
    #[error("the approval cannot be read: {0}")]
    Malformed(String),
    /// The signature is by a different key, or the statement was modified.
    #[error("the approval is not signed by the registered key of {steward}")]
    Signature {
        /// The steward named in the statement.
        steward: String,
    },
    /// The passkey's assertion is invalid.
    #[error("the approval is not confirmed by the registered passkey of {steward}: {problem}")]
    Passkey {
        /// The steward named in the statement.
        steward: String,
        /// The check that has failed.
        problem: PasskeyError,
    },
}

impl Approval {
    /// Creates a statement in the current format version.
    pub fn new(
        (agency, job): (&str, &str),
        (dataset, dataset_version): (&str, &str),
        steward: &str,
        (issued, expires): (&str, &str),
    ) -> Self {
        Self {
            version: VERSION,
            agency: agency.to_owned(),
            job: job.to_owned(),
            dataset: dataset.to_owned(),
            dataset_version: dataset_version.to_owned(),
            steward: steward.to_owned(),
            issued: issued.to_owned(),
            expires: expires.to_owned(),
            own_networks: false,
            standing_set: false,
            hidden: None,
            nonce: None,
        }
    }

    /// Signs the statement.
    ///
    /// # Errors
    /// Fails if the statement cannot be serialised as JSON.
    pub fn sign(&self, key: &Identity) -> Result<SignedApproval, StatementError> {
        let statement = self.to_canonical()?;
        let signature = hex::encode(key.sign(&digest(&statement).0));
        Ok(SignedApproval { statement, signature, passkey: None })
    }

    /// Returns the statement's hash, which is the WebAuthn challenge that a passkey signs.
    ///
    /// # Errors
    /// Fails if the statement cannot be serialised as JSON.
    pub fn challenge(&self) -> Result<[u8; 32], StatementError> {
        Ok(digest(&self.to_canonical()?).0)
    }

    /// Attaches a passkey's assertion to the statement, without verifying it.
    ///
    /// # Errors
    /// Fails if the statement cannot be serialised as JSON.
    pub fn with_assertion(
        &self,
        data: SignedData,
        signature: String,
    ) -> Result<SignedApproval, StatementError> {
        Ok(SignedApproval { statement: self.to_canonical()?, signature, passkey: Some(data) })
    }

    fn to_canonical(&self) -> Result<String, StatementError> {
        canonical_json(self).map_err(|e| StatementError::Malformed(e.to_string()))
    }
}

impl SignedApproval {
    /// Parses the statement without verifying the signature.
    ///
    /// # Errors
    /// Fails if the statement is too long, malformed, of another format version or not in canonical form.
    pub fn read(&self) -> Result<Approval, StatementError> {
        let malformed = |e: &dyn std::fmt::Display| StatementError::Malformed(e.to_string());
        if self.statement.len() > MAX_STATEMENT_BYTES {
            return Err(malformed(&"the text is too long"));
        }
        let approval: Approval =
            serde_json::from_str(&self.statement).map_err(|e| malformed(&e))?;
        if approval.version != VERSION {
            return Err(malformed(&format!(
                "unsupported format version {}, expected {VERSION}",
                approval.version
            )));
        }
        if canonical_json(&approval).map_err(|e| malformed(&e))? != self.statement {
            return Err(malformed(&"the text is not in canonical form"));
        }
        Ok(approval)
    }

    /// Verifies the Ed25519 signature and returns the statement.
    ///
    /// # Errors
    /// Fails if the statement is malformed or was not signed by `key`.
    pub fn verify(&self, key: &VerifyingKey) -> Result<Approval, StatementError> {
        let approval = self.read()?;
        let signature_error = || StatementError::Signature { steward: approval.steward.clone() };
        if self.passkey.is_some() {
            return Err(signature_error());
        }
        let signature = hex::decode(&self.signature).map_err(|_| signature_error())?;
        key.verify(&digest(&self.statement).0, &signature).map_err(|_| signature_error())?;
        Ok(approval)
    }

    /// Verifies the passkey's assertion and returns the statement.
    ///
    /// # Errors
    /// Fails if the statement is malformed or the assertion is invalid.
    pub fn verify_passkey(&self, passkey: &Passkey) -> Result<Approval, StatementError> {
        let approval = self.read()?;
        let data = self.passkey.as_ref().ok_or(PasskeyError::Malformed);
        match data
            .and_then(|data| passkey.verify(&digest(&self.statement).0, data, &self.signature))
        {
            Ok(()) => Ok(approval),
            Err(problem) => Err(StatementError::Passkey { steward: approval.steward, problem }),
        }
    }
}

fn digest(statement: &str) -> Digest {
    tributary_secagg::hash("tributary/approval/v1", &[statement.as_bytes()])
}

/// Parses an RFC 3339 timestamp.
pub fn parse_time(text: &str) -> Option<OffsetDateTime> {
    OffsetDateTime::parse(text, &Rfc3339).ok()
}

/// The moment at which a study's last day is over, in UTC.
pub fn study_end(study: &Study) -> Option<OffsetDateTime> {
    parse_time(&format!("{}T00:00:00Z", study.until))?.checked_add(Duration::DAY)
}
