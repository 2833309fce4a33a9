//! Turns everything for which jobs wait on the node's operator into open problems. The matches are exhaustive, so that a new
//! reason for waiting cannot be left out of the list.

use super::problem::{EDITED_KEY, Effect, Fix, INVALID_POLICY, Problem};
use crate::engine::{BlockedJob, Obstacle};
use crate::state::daemon_status::{DaemonStatus, Stoppage};

/// Adds the daemon's waits to `problems`. If one of those is the cause of a wait, it names the job instead.
pub(super) fn add(problems: &mut Vec<Problem>, status: &DaemonStatus) {
    problems.extend(find_stoppage(status));
    for job in &status.blocked_jobs {
        match problems.iter_mut().find(|problem| is_cause(problem, job)) {
            Some(cause) if cause.message.contains(&job.name) => {}
            Some(cause) => {
                let message = cause.message.trim_end_matches('.');
                cause.message = format!("{message}. Job {} waits", job.name);
            }
            None => problems.push(to_problem(job)),
        }
    }
}

/// Returns the problem that keeps the whole node from working, if there is one.
pub(crate) fn find_stoppage(status: &DaemonStatus) -> Option<Problem> {
    let (code, remedy) = match status.stoppage? {
        Stoppage::Disk => {
            ("unwritable_disk", "Make room in the data directory, or let the node write to it")
        }
        Stoppage::LedgerCopy => (
            "failed_ledger_copy",
            "Make the copy reachable again, or replace it with `tributary node budget copy`",
        ),
        Stoppage::Policy => (INVALID_POLICY, "Correct the policy file"),
        Stoppage::Halt => (
            "halted_node",
            "Stop the other copy of this node, and add its spending with `tributary node budget absorb`",
        ),
        Stoppage::Session => (
            "refused_session",
            "Remove that cause, with the central team if it lies at the aggregator",
        ),
    };
    let message = format!("no job can run at this node: {}", status.problem.as_deref()?);
    let problem = Problem::new(code, "", Effect::Waiting, message, remedy.to_owned());
    Some(Problem { dataset: None, ..problem.with_fix(Fix::Node("status".to_owned())) })
}

fn is_cause(problem: &Problem, job: &BlockedJob) -> bool {
    let is_of_dataset = problem.dataset == job.dataset;
    match job.obstacle {
        Obstacle::Table => is_of_dataset && problem.effect == Effect::Unreadable,
        Obstacle::Key => is_of_dataset && problem.code == EDITED_KEY,
        Obstacle::InvalidPolicy => problem.code == INVALID_POLICY,
        _ => false,
    }
}

fn to_problem(job: &BlockedJob) -> Problem {
    let BlockedJob { hash, name, dataset, obstacle, cause } = job;
    let abandon = format!("stop the daemon and run `tributary node job abandon {hash:.12}`");
    let (code, remedy) = match obstacle {
        Obstacle::Table | Obstacle::Load => {
            ("failed_load", format!("Remove that cause. To give up a job that has begun, {abandon}"))
        }
        Obstacle::Store => (
            "failed_store",
            "Make room in the folder of prepared records, or raise max_memory_mib in the policy until the job fits into memory"
                .to_owned(),
        ),
        Obstacle::FirstPeriods => (
            "failed_period_list",
            "Make room in the data directory, or restore a backup if the node's database is damaged".to_owned(),
        ),
        Obstacle::Trainer => (
            "failed_trainer",
            "Install or repair the trainer, which `tributary node doctor` tests".to_owned(),
        ),
        Obstacle::Memory => (
            "insufficient_memory",
            format!("Free memory on the trainer's device, or {abandon}"),
        ),
        Obstacle::Model => {
            ("missing_model_files", format!("Run `tributary node model fetch {hash:.12}`"))
        }
        Obstacle::Download => {
            ("missing_model_files", "Remove the cause of the failed download".to_owned())
        }
        Obstacle::InvalidPolicy => (INVALID_POLICY, "Correct the policy file".to_owned()),
        Obstacle::StricterPolicy => {
            ("stricter_policy", format!("Let the policy allow the job again, or {abandon}"))
        }
        Obstacle::UnpinnedKey => (
            "unpinned_agency",
            "Compare the agency's fingerprint, and pin its key with `tributary node peers pin`".to_owned(),
        ),
        Obstacle::Key => (EDITED_KEY, format!("Restore the earlier statement or a backup, or {abandon}")),
        Obstacle::StoredJob => (
            "unresumable_job",
            format!("Remove that cause and restart the daemon, or {abandon}. Until then, the node accepts no training job"),
        ),
        Obstacle::Rounds => (
            "failing_rounds",
            format!("Remove that cause, such as a lack of memory, or {abandon}"),
        ),
    };
    let message = format!("job {name} waits: {cause}");
    let dataset = dataset.clone().filter(|_| *obstacle != Obstacle::InvalidPolicy);
    Problem { dataset, ..Problem::new(code, "", Effect::Waiting, message, remedy) }
}
