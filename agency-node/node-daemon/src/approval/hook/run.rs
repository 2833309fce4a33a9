//! Runs the `on_request` hook: the program that the node's administrator configures to announce a request for approval.

use std::process::Command;
use std::time::Duration;

use tributary_daemon::detached;

/// A job or a study that waits for a data steward.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PendingRequest {
    /// The hash of the job or study, in hex.
    pub(super) job: String,
    /// The job's name, or `study-` followed by a prefix of the study's hash.
    pub(super) name: String,
    /// The dataset that it asks for.
    pub(super) dataset: String,
    /// `job`, `study` or `project` (an invitation to join a project). For a project, the other fields are filled in as
    /// for a study.
    pub(super) kind: &'static str,
    /// A study's title, which may contain any characters, or a job's identifier.
    pub(super) title: String,
}

/// Runs the program and waits for it to exit. The program is killed after `timeout`.
///
/// # Errors
/// Describes why the program could not start, failed or timed out.
pub(super) fn run(
    program: &str,
    arguments: &[String],
    pending: &PendingRequest,
    timeout: Duration,
) -> Result<(), String> {
    let mut command = Command::new(program);
    command.args(arguments).env("TRIBUTARY_JOB", &pending.job);
    command.env("TRIBUTARY_JOB_NAME", &pending.name).env("TRIBUTARY_DATASET", &pending.dataset);
    command.env("TRIBUTARY_KIND", pending.kind).env("TRIBUTARY_TITLE", &pending.title);
    detached::run_program(&mut command, None, timeout)
}
