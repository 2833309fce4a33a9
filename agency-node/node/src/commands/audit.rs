//! The `tributary node audit` commands for the node's audit log.

use std::path::PathBuf;

use anyhow::ensure;
use clap::Subcommand;
use tributary_daemon::audit_check::{AuditLogCheck, LocalAuditLog};
use tributary_messages::warning;

use super::DataDirArg;
use crate::commands::support::context;
use crate::data_dir::DataDir;
use crate::state::audit::{self, VerifiedAuditLog};

/// Export, verify or recover the node's audit log.
#[derive(Debug, Subcommand)]
pub enum Audit {
    /// Print the hash-chained audit log as JSON lines, for an auditor or for safekeeping.
    Export(DataDirArg),
    /// Verify the audit log's hash chain and signatures, and that it is not truncated.
    Verify {
        /// The data directory. It may be omitted when an export is verified with --key.
        #[arg(
            long,
            env = "TRIBUTARY_NODE_DIR",
            value_name = "DIR",
            required_unless_present = "key"
        )]
        data_dir: Option<PathBuf>,
        /// Verify this export instead of the node's own log.
        #[arg(value_name = "AUDIT.jsonl")]
        file: Option<PathBuf>,
        /// The agency's public signing key in hex, for an auditor who has no data directory.
        #[arg(long, value_name = "HEX", requires = "file")]
        key: Option<String>,
        /// Also check that the log contains this head, which an earlier run of this command printed. A head is the
        /// log's number of entries and the hash of its last entry at that time.
        #[arg(long, value_name = "LENGTH:HASH")]
        head: Option<String>,
    },
    /// Record a gap in an audit log whose latest entries are permanently lost, so that events can be appended again.
    /// The daemon must be stopped.
    Recover {
        #[command(flatten)]
        dir: DataDirArg,
        /// The reason for the loss.
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
}

impl Audit {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Export(dir) => {
                let storage = dir.open()?.storage_unchecked().await?;
                if let Err(error) = storage.check_audit().await {
                    warning!("audit_log", "{error}").emit();
                }
                storage.audit_lines().await?.iter().for_each(|line| println!("{line}"));
                Ok(())
            }
            Self::Verify { data_dir, file, key, head } => {
                let local_log = match (&data_dir, &key) {
                    (Some(dir), None) => {
                        let dir = DataDir::open(dir)?;
                        let storage = dir.storage_unchecked().await?;
                        if file.is_none() {
                            storage.check_audit().await?;
                        }
                        let key = dir.identity()?.verifying_key();
                        Some(LocalAuditLog { key, lines: storage.audit_lines().await? })
                    }
                    _ => None,
                };
                let log_name = file.as_ref().map(|file| file.display().to_string());
                let log_name = log_name.unwrap_or_else(|| "the audit log".to_owned());
                AuditLogCheck { file, key, head }.run(
                    local_log,
                    (&log_name, "node"),
                    |lines, key, expected_head| {
                        let VerifiedAuditLog { head, gaps } =
                            audit::verify_log(lines, key, expected_head)?;
                        let remark = match gaps {
                            0 => String::new(),
                            _ => format!(
                                "number of gaps (runs of lost entries) in the log: {gaps}; see its record-gap events\n"
                            ),
                        };
                        Ok((head, remark))
                    },
                )
            }
            Self::Recover { dir, reason } => {
                ensure!(!reason.trim().is_empty(), "--reason: describe what happened");
                let dir = dir.open()?;
                let _lock = dir.lock("audit recover")?;
                let storage = dir.storage_unchecked().await?;
                let at = context::now(&storage).await?.0;
                let lost = storage.record_gap(&at, &reason, &audit::describe_account()).await?;
                println!(
                    "events can be appended to the audit log again; a gap was recorded for the lost entries, which \
                     ended at head {}:{}",
                    lost.length, lost.hash
                );
                Ok(())
            }
        }
    }
}
