//! Command-line verification of a daemon's audit log or an export of it. This module does not interpret entries.

use std::path::PathBuf;

use anyhow::{Context as _, bail, ensure};
use tributary_ledger::Head;
use tributary_secagg::VerifyingKey;

/// Options that select the log to verify and the values to verify it against.
#[derive(Debug, Default)]
pub struct AuditLogCheck {
    /// An exported file to verify instead of the log in the data directory.
    pub file: Option<PathBuf>,
    /// The public key of the log's signer, in hex, which is required if no data directory is given. It takes precedence
    /// over the data directory's key.
    pub key: Option<String>,
    /// A head (the log's length and last hash, as `LENGTH:HASH`) that an earlier verification printed.
    pub head: Option<String>,
}

/// An audit log read from a data directory.
#[derive(Debug)]
pub struct LocalAuditLog {
    /// The public key of the signer.
    pub key: VerifyingKey,
    /// The entries, one per line.
    pub lines: Vec<String>,
}

impl AuditLogCheck {
    /// Verifies the log and prints the result. In messages, `log_name` names the log and `daemon_name` the daemon.
    /// `check` verifies the lines and returns their head and any additional text to print.
    ///
    /// # Errors
    /// If the options are invalid or verification fails.
    pub fn run(
        self,
        local_log: Option<LocalAuditLog>,
        (log_name, daemon_name): (&str, &str),
        check: impl FnOnce(&[String], &VerifyingKey, Option<&Head>) -> anyhow::Result<(Head, String)>,
    ) -> anyhow::Result<()> {
        let saved_head = self
            .head
            .map(|text| Head::parse(&text).context("--head must have the form LENGTH:HASH"));
        let saved_head = saved_head.transpose()?;
        let key = match (&self.key, &local_log) {
            (Some(key), _) => VerifyingKey::from_hex(key).context("--key must be 64 hex digits")?,
            (None, Some(local_log)) => local_log.key,
            (None, None) => bail!("give --data-dir, or a file and --key"),
        };
        let exported = self.file.as_ref().map(|file| {
            let text = std::fs::read_to_string(file);
            let text = text.with_context(|| format!("reading {}", file.display()))?;
            anyhow::Ok(text.lines().map(str::to_owned).collect::<Vec<_>>())
        });
        let exported = exported.transpose()?;
        let local_lines = local_log.as_ref().map(|local_log| local_log.lines.as_slice());
        let lines =
            exported.as_deref().or(local_lines).context("give --data-dir, or a file and --key")?;
        let (head, remark) = check(lines, &key, saved_head.as_ref())?;
        println!(
            "{log_name} is valid: {} entries, head {}:{}",
            head.length, head.length, head.hash
        );
        print!("{remark}");
        if let (Some(exported), Some(local_lines)) = (&exported, local_lines) {
            ensure!(
                local_lines.starts_with(exported),
                "the file is not a prefix of this {daemon_name}'s audit log"
            );
            println!(
                "the file is a prefix of this {daemon_name}'s audit log, which has {} entries",
                local_lines.len()
            );
        }
        if saved_head.is_none() {
            println!(
                "store the head on another machine; a later run with --head detects a truncated or rewritten log"
            );
        }
        Ok(())
    }
}
