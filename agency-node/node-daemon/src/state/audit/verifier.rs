//! Incremental verification of the audit log, for a web page of the desk that is loaded repeatedly.
//!
//! A modified line can only be detected by reading it, so all lines are hashed in batches every time. Each line is
//! parsed and its signature verified only once, unless the hash of the already verified lines changes.

use aws_lc_rs::digest::{Context, SHA256};
use tributary_secagg::VerifyingKey;

use crate::state::audit::{self, VerifiedAuditLog};
use crate::state::storage::Storage;

/// Number of lines in memory at a time. Tests use a small value to exercise several batches.
const BATCH_LINES: u32 = if cfg!(test) { 3 } else { 1000 };

/// The result of the last successful verification.
#[derive(Debug, Default)]
pub struct AuditVerifier {
    verified: VerifiedAuditLog,
    /// SHA-256 of the verifying key and the verified lines.
    digest: Vec<u8>,
    /// The number of signatures verified so far.
    pub signatures: u64,
}

impl AuditVerifier {
    /// Like [`audit::verify_log`], for all current lines of the log.
    ///
    /// # Errors
    /// As [`audit::verify_log`]. Also fails if the database cannot be read.
    pub async fn update(
        &mut self,
        storage: &Storage,
        key: &VerifyingKey,
    ) -> anyhow::Result<VerifiedAuditLog> {
        while !self.verify_new_lines(storage, key).await? {
            self.verified = VerifiedAuditLog::default();
        }
        Ok(self.verified.clone())
    }

    /// Verifies the new lines. Returns `false` if the log no longer starts with the previously verified lines, which
    /// cannot happen if no line has been verified yet.
    async fn verify_new_lines(
        &mut self,
        storage: &Storage,
        key: &VerifyingKey,
    ) -> anyhow::Result<bool> {
        let (mut verified, mut hash) = (self.verified.clone(), Context::new(&SHA256));
        hash.update(&key.0);
        let (mut verified_lines_left, mut next_sequence) = (verified.head.length, Some(i64::MIN));
        while let Some(first) = next_sequence {
            let batch = storage.audit_range(first, BATCH_LINES).await?;
            next_sequence = batch.last().and_then(|(number, _)| number.checked_add(1));
            let mut new_lines = Vec::new();
            for (_, line) in batch {
                hash.update(&(line.len() as u64).to_le_bytes());
                hash.update(line.as_bytes());
                match verified_lines_left {
                    0 => new_lines.push(line),
                    // At the last verified line, the running hash must equal `self.digest` from the previous
                    // verification.
                    1 if hash.clone().finish().as_ref() != self.digest => return Ok(false),
                    _ => verified_lines_left -= 1,
                }
            }
            self.signatures += new_lines.len() as u64;
            verified = audit::verify_log_after(verified, &new_lines, key, None)?;
        }
        if verified_lines_left == 0 {
            (self.verified, self.digest) = (verified, hash.finish().as_ref().to_vec());
        }
        Ok(verified_lines_left == 0)
    }
}
