//! The checks of `doctor` that concern the node's state: its database, the budget ledger with its head file and its copy,
//! and the audit log.

use std::path::Path;

use tributary_daemon::data_dir::restore_marker::restore_command;
use tributary_daemon::doctor::Report;
use tributary_process::shell::quoted;

use super::NodeDiagnostics;
use crate::state::disk;
use crate::state::ledger_copy::{CopyError, CopyProblem, SERVICE_FOLDER};
use crate::state::ledger_head::LedgerHeadError;
use crate::state::storage::{Storage, StorageError};

/// The name of the check of the ledger's copy.
pub(super) const LEDGER_COPY: &str = "ledger-copy";

impl NodeDiagnostics<'_> {
    /// Reports a database that cannot be opened or read.
    pub(super) fn report_state_error(&self, report: &mut Report, error: &anyhow::Error) {
        let path = self.dir.path();
        // Restoring a backup may roll back the budget ledger, so do not suggest it if the disk is only full or read-only.
        if let Some(problem) = disk::problem(path) {
            report.problem("disk", problem, format!("df -h {}", quoted(path)));
            return;
        }
        let source = if self.config.ledger_copy.is_some() { "" } else { " --book NEWEST-EXPORT" };
        let restore = self.command(&format!("backup restore BACKUP{source}"));
        report.problem("state", error, restore_command(&self.dir.database(), &restore));
    }

    /// Compares the budget ledger and the audit log with their head files.
    pub(super) async fn check_heads(
        &self,
        report: &mut Report,
        storage: &Storage,
    ) -> anyhow::Result<()> {
        if let Err(error) = storage.check_ledger_head().await {
            let accept = self.command("budget recover --accept-head LENGTH:HASH");
            let fix = match &error {
                StorageError::LedgerHead(LedgerHeadError::Behind { .. })
                    if storage.copy().is_some() =>
                {
                    self.command("budget recover --ledger-copy")
                }
                StorageError::LedgerHead(LedgerHeadError::Behind { .. }) => {
                    self.command("budget recover --export NEWEST-EXPORT")
                }
                StorageError::LedgerHead(LedgerHeadError::Missing { .. }) => accept,
                StorageError::LedgerHead(
                    LedgerHeadError::Forked { path, .. } | LedgerHeadError::Malformed { path },
                ) => {
                    format!("mv {0} {0}.old && {accept}", quoted(path))
                }
                _ => return Err(error.into()),
            };
            // `budget-book` is the fixed name of the budget ledger's check.
            report.problem("budget-book", error, fix);
        }
        if let Err(error) = storage.check_audit().await {
            report.problem("audit", error, self.command("audit recover --reason REASON"));
        }
        Ok(())
    }

    /// Reports a node that refuses to connect because another copy of it may have spent budget.
    pub(super) async fn check_halt(
        &self,
        report: &mut Report,
        storage: &Storage,
    ) -> anyhow::Result<()> {
        if let Some(why) = storage.halt().await?.and_then(|halt| halt.why) {
            report.problem("halt", why, self.command("budget absorb OTHER-EXPORT"));
        }
        Ok(())
    }

    /// Reads the ledger's whole copy, and checks that the node can continue it.
    pub(super) async fn check_copy(
        &self,
        report: &mut Report,
        storage: &Storage,
    ) -> anyhow::Result<()> {
        let Some(copy) = storage.copy() else {
            let message = format!(
                "the budget ledger is not copied to a second disk or a bucket, so losing this disk would cost \
                the whole remaining budget. The systemd service can write a copy to {SERVICE_FOLDER}"
            );
            report.note(LEDGER_COPY, message).with_fix(self.command("budget copy FOLDER"));
            return Ok(());
        };
        let checked = async {
            storage.check_copy(copy, &copy.read_all().await?.header).await?;
            storage.copied_decisions(copy).await.map(drop)
        };
        let error = match checked.await {
            Err(StorageError::Copy(error)) => Some(error),
            Err(error) => return Err(error.into()),
            Ok(()) if copy.settings().is_bucket() => None,
            Ok(()) => disk::problem(Path::new(&copy.settings().location))
                .map(|why| copy.error(CopyProblem::Unreachable(why))),
        };
        if let Some(error) = error {
            let commands: Vec<String> =
                error.remedy().iter().map(|command| self.command(command)).collect();
            let consequence = match error {
                CopyError {
                    problem: CopyProblem::Unreachable(_) | CopyProblem::Absent, ..
                } => {
                    ". The node answers nothing until the copy is back, and then resumes automatically. Only a copy that \
                     is permanently lost needs replacing"
                }
                _ => "",
            };
            report.problem(LEDGER_COPY, format!("{error}{consequence}"), commands.join(" && "));
        }
        Ok(())
    }
}
