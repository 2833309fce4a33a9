//! Incremental verification of the audit log, for a page that is loaded repeatedly.
//!
//! A modified line can only be detected by reading it, so all lines are hashed in batches every time. They are parsed
//! and their signatures verified only once, as long as that hash is unchanged.

use aws_lc_rs::digest::{Context, SHA256};
use tributary_secagg::VerifyingKey;

use crate::state::audit::{self, VerifiedAuditLog};
use crate::state::storage::Storage;

/// Number of lines in memory at a time. Tests use a small value to exercise several batches.
const BATCH_LINES: u32 = if cfg!(test) { 3 } else { 1000 };

/// The result of the last verification.
#[derive(Debug, Default)]
pub struct AuditVerifier {
    checked: VerifiedAuditLog,
    /// SHA-256 of the key and the verified lines.
    digest: Vec<u8>,
    /// Signatures that were verified so far.
    pub signatures: u64,
}

impl AuditVerifier {
    /// Like [`audit::verify_log`], for all current lines of the log.
    ///
    /// # Errors
    /// As [`audit::verify_log`], and from the database.
    pub async fn update(
        &mut self,
        storage: &Storage,
        key: &VerifyingKey,
    ) -> anyhow::Result<VerifiedAuditLog> {
        while !self.verify_new_lines(storage, key).await? {
            self.checked = VerifiedAuditLog::default();
        }
        Ok(self.checked.clone())
    }

    /// Verifies the new lines. Returns `false` if the log no longer starts with the verified ones, which cannot happen
    /// if there are none.
    async fn verify_new_lines(
        &mut self,
        storage: &Storage,
        key: &VerifyingKey,
    ) -> anyhow::Result<bool> {
        let (mut checked, mut hash) = (self.checked.clone(), Context::new(&SHA256));
        hash.update(&key.0);
        let (mut verified_lines_left, mut next) = (checked.head.length, Some(i64::MIN));
        while let Some(first) = next {
            let batch = storage.audit_range(first, BATCH_LINES).await?;
            next = batch.last().and_then(|(number, _)| number.checked_add(1));
            let mut new = Vec::new();
            for (_, line) in batch {
                hash.update(&(line.len() as u64).to_le_bytes());
                hash.update(line.as_bytes());
                match verified_lines_left {
                    0 => new.push(line),
                    1 if hash.clone().finish().as_ref() != self.digest => return Ok(false),
                    _ => verified_lines_left -= 1,
                }
            }
            self.signatures += new.len() as u64;
            checked = audit::verify_log_after(checked, &new, key, None)?;
        }
        if verified_lines_left == 0 {
            (self.checked, self.digest) = (checked, hash.finish().as_ref().to_vec());
        }
        Ok(verified_lines_left == 0)
    }
}
