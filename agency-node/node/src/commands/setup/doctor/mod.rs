//! `tributary node doctor`: everything that still prevents work at this node, each with the command that fixes it.
//!
//! It changes nothing but the stored list of open problems. After a failed check, only the checks that depend on it are skipped.

mod admission;
mod federation;
mod ledger;
mod models;
mod requests;
mod rules;
mod tables;
mod weak_policy;

use std::path::Path;

use tributary_daemon::data_dir::restore_marker::RestoreMarker;
use tributary_daemon::doctor::{DoctorOptions, Report};
use tributary_process::shell::quoted;
use tributary_wire::summary::JobProgress;

use crate::commands::DataDirArg;
use crate::commands::settings::check;
use crate::commands::status::daemon::Daemon;
use crate::commands::support::context;
use crate::config::Config;
use crate::data_dir::DataDir;
use crate::policy::Policy;
use crate::problems::{Inputs, OpenProblems};
use crate::state::daemon_status::DaemonStatus;

/// The checks whose notes `setup` shows, because they follow from its answers.
pub(super) const SETUP_NOTES: [&str; 4] =
    [admission::STEWARD_NEEDED, ledger::LEDGER_COPY, models::MODEL_FAMILY, models::TRAINER];

// The options of `doctor`.
#[derive(Debug, clap::Args)]
pub(crate) struct Doctor {
    #[command(flatten)]
    dir: DataDirArg,
    #[command(flatten)]
    options: DoctorOptions,
}

/// Which checks are made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    All,
    /// Skips the check of the daemon, that of single sign-on, and those of trainers that no dataset needs.
    BeforeStart,
}

/// A node under examination.
struct NodeDiagnostics<'a> {
    dir: &'a DataDir,
    config: &'a Config,
    /// `None` if the policy file is missing or invalid.
    policy: Option<&'a Policy>,
}

impl Doctor {
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        self.options.run(async || examine(&self.dir.data_dir, Scope::All).await).await
    }
}

pub(crate) async fn examine(path: &Path, scope: Scope) -> Report {
    let mut report = Report::default();
    if !report.check_access(path, &command(path, "doctor")) {
        return report;
    }
    if let Err(error) = RestoreMarker::in_dir(path).check() {
        report.problem("restore", error, command(path, "backup restore BACKUP OPTIONS"));
        return report;
    }
    let Ok(dir) = DataDir::open(path) else {
        let message = format!("{} is not an enrolled node", path.display());
        report.problem("enrolment", message, command(path, "setup INVITATION"));
        return report;
    };
    let config = match dir.config() {
        Ok(config) => config,
        Err(error) => {
            report.problem("settings", error, edit_command(&dir.config_file()));
            return report;
        }
    };
    let policy = dir.policy(&config).inspect_err(|error| {
        let file = path.join(&config.policy);
        let fix =
            if file.exists() { edit_command(&file) } else { command(path, "setup --no-serve") };
        report.problem("policy", error, fix);
    });
    let node = NodeDiagnostics { dir: &dir, config: &config, policy: policy.as_ref().ok() };
    if let Err(error) = dir.identity() {
        report.signing_key_problem(error, &dir.signing_key_file());
    } else if let Err(error) = node.check_state(&mut report).await {
        node.report_state_error(&mut report, &error);
    }
    node.check_models(&mut report, scope).await;
    if scope == Scope::All {
        node.check_machine(&mut report).await;
        node.check_daemon(&mut report);
    }
    report
}

/// Formats an `agency-node` command line for this data directory.
fn command(data_dir: &Path, arguments: &str) -> String {
    format!("tributary node {arguments} --data-dir {}", quoted(data_dir))
}

fn edit_command(file: &Path) -> String {
    format!("${{EDITOR:-vi}} {}", quoted(file))
}

impl NodeDiagnostics<'_> {
    fn command(&self, arguments: &str) -> String {
        command(self.dir.path(), arguments)
    }

    fn edit_policy(&self) -> String {
        edit_command(&self.dir.path().join(&self.config.policy))
    }

    /// The checks that need the signing key and the database.
    async fn check_state(&self, report: &mut Report) -> anyhow::Result<()> {
        let storage = self.dir.storage_unchecked().await?;
        // A running daemon checked the budget ledger and the audit log when it started, and may be writing them now.
        if matches!(Daemon::probe(self.dir)?, Daemon::Down(_)) {
            self.check_heads(report, &storage).await?;
        }
        self.check_halt(report, &storage).await?;
        self.check_copy(report, &storage).await?;
        if let (_, Some(problem)) = context::read_clock(&storage).await? {
            // Suggest time synchronisation as the fix: `clock accept` would revive expired approvals if the system
            // clock is wrong now. The text of `problem` explains when to use `clock accept`.
            report.problem("clock", problem, federation::SET_CLOCK);
        }
        let (inputs, consent) = (Inputs::load(&storage).await?, storage.consent().await?);
        self.report_problems(report, &inputs, &OpenProblems::refresh(&inputs, &storage).await?);
        self.check_datasets(report, &storage, &inputs.ledger, &consent).await?;
        self.check_operations(report);
        self.compare_with_presets(report, &consent);
        let trusted = self.check_federation(report, &consent).await;
        self.check_admission(report, &storage, trusted).await
    }

    async fn check_machine(&self, report: &mut Report) {
        for warning in check::file_mode_warnings(self.dir, self.config).unwrap_or_default() {
            report.note("file-mode", warning);
        }
        for problem in crate::commands::desk::service::check(self.dir, self.config).await {
            report.problem("desk", problem, edit_command(&self.dir.config_file()));
        }
    }

    /// Reports the jobs that stand still. One that needs this agency's steward or operator is a problem.
    fn check_jobs(&self, report: &mut Report, jobs: &[JobProgress]) {
        for JobProgress { id, summary, .. } in jobs.iter().filter(|job| job.summary.stands_still) {
            let message = format!("job {id} stands still at {}", summary.describe());
            let finding = if summary.needs(&self.config.agency) {
                report.problem("job", message, self.command("status"))
            } else {
                report.note("job", message)
            };
            finding.with_subject(id);
        }
    }

    fn check_daemon(&self, report: &mut Report) {
        match Daemon::probe(self.dir) {
            Ok(Daemon::Running(DaemonStatus { connected: true, jobs, .. })) => {
                self.check_jobs(report, &jobs);
            }
            Ok(daemon @ Daemon::Down(_)) => {
                report.problem("daemon", daemon.summary(), self.command("serve"));
            }
            // An open problem has the cause.
            Ok(_) if report.problems.iter().any(|problem| problem.check == "session") => {}
            Ok(daemon) => {
                report.problem("session", daemon.summary(), self.command("status"));
            }
            Err(error) => {
                report.problem("daemon", error, self.command("check-config"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn fix_for_a_clock_rollback_is_ntp_not_clock_accept() {
        let (_root, dir) = crate::fixtures::enrolled_data_dir();
        dir.storage().await.unwrap().record_time("2999-01-01T00:00:00Z").await.unwrap();
        let report = examine(dir.path(), Scope::BeforeStart).await;
        let clock = report.problems.iter().find(|problem| problem.check == "clock").unwrap();
        assert_eq!(clock.fix.as_deref(), Some("sudo timedatectl set-ntp true"));
    }
}
