//! The `on_request` hook: a program that the node's administrator configures to run when a job or study needs a data
//! steward, for example to send mail or open a ticket.
//!
//! The program is started directly, never through a shell. Names and titles are untrusted and are passed in environment
//! variables. Calls run one at a time in the background, so they never delay a round.
//!
//! A request is marked as notified in the database once the program succeeds. A call that failed or was interrupted by
//! shutdown is repeated, so delivery is at least once.

mod retries;
mod run;

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tributary_catalogue::Study;
use tributary_daemon::detached;
use tributary_job::Manifest;
use tributary_wire::session::{FromNode, JobDecision, RefusalCode, RefusalDetail, StudyAnswer};

use self::retries::{HookAction, RetrySchedule};
use self::run::{PendingRequest, run};
use crate::engine::{Output, StateChange};
use crate::state::storage::{Storage, StorageError};

/// Maximum running time of the program.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Delay before retrying after a database error.
const DATABASE_RETRY_DELAY: Duration = Duration::from_secs(10);

/// Returns the hex hashes of the jobs and studies in these outputs of the node's engine, each with whether it needs a
/// steward's approval. That need ends if a new policy approves the request automatically, or if a new dataset card's
/// terms of use forbid the study's purpose.
pub fn approval_needs(outputs: &[Output]) -> Vec<(String, bool)> {
    let needs_steward = |answer: &JobDecision| match answer {
        // A steward cannot decide while the dataset is unreadable or the base model is missing.
        JobDecision::Refused { code: RefusalCode::NotApproved, detail, .. } => {
            !detail.is_some_and(RefusalDetail::replaces_code)
        }
        _ => false,
    };
    let awaits_approval = |job: &str| {
        outputs.iter().any(|output| match output {
            Output::Send(FromNode::JobReply(reply)) => {
                needs_steward(&reply.answer) && hex::encode(reply.job) == job
            }
            _ => false,
        })
    };
    let approval_need = |output: &Output| match output {
        Output::Persist(StateChange::Requested { job, .. }) if awaits_approval(job) => {
            Some((job.clone(), true))
        }
        Output::Send(FromNode::JobReply(reply)) if reply.answer == JobDecision::Accepted => {
            Some((hex::encode(reply.job), false))
        }
        Output::Send(FromNode::StudyReply(reply)) => {
            Some((hex::encode(reply.study), reply.answer == StudyAnswer::Waits))
        }
        _ => None,
    };
    outputs.iter().filter_map(approval_need).collect()
}

/// Handle of the task that runs the program for each request that is not yet marked as notified. Dropping it stops the
/// task.
#[derive(Debug, Default)]
pub struct Hook {
    worker: Option<(Arc<Notify>, JoinHandle<()>)>,
}

impl Hook {
    /// Starts the task for a program and its arguments, beginning with requests that are still pending from an earlier
    /// run of the daemon. An empty command disables the hook.
    pub fn new(command: &[String], storage: &Storage) -> Self {
        let Some((program, arguments)) = command.split_first() else { return Self::default() };
        let wake = Arc::new(Notify::new());
        let worker = HookWorker {
            program: program.clone(),
            arguments: arguments.to_vec(),
            storage: storage.clone(),
            retries: RetrySchedule::default(),
        };
        Self { worker: Some((wake.clone(), tokio::spawn(worker.run_loop(wake)))) }
    }

    /// Wakes the task because there is a new request. Does not block.
    pub fn notify(&self) {
        if let Some((wake, _)) = &self.worker {
            wake.notify_one();
        }
    }
}

impl Drop for Hook {
    fn drop(&mut self) {
        if let Some((_, worker)) = &self.worker {
            worker.abort();
        }
    }
}

/// The state of the task that runs the program.
struct HookWorker {
    program: String,
    arguments: Vec<String>,
    storage: Storage,
    retries: RetrySchedule,
}

impl HookWorker {
    async fn run_loop(mut self, wake: Arc<Notify>) {
        loop {
            match self.next_action().await {
                HookAction::Call(pending) => self.call(pending).await,
                HookAction::Wait(pause) => tokio::select! {
                    () = wake.notified() => {}
                    () = tokio::time::sleep(pause) => {}
                },
            }
        }
    }

    /// Returns the next action. After a database error the lookup is retried, because requests may still be pending.
    async fn next_action(&mut self) -> HookAction {
        match self.pending_requests().await {
            Ok(waiting) => self.retries.next_action(waiting, Instant::now()),
            Err(error) => {
                tracing::warn!(retry_in = ?DATABASE_RETRY_DELAY, "on_request: {error}");
                HookAction::Wait(DATABASE_RETRY_DELAY)
            }
        }
    }

    /// Returns the jobs and studies for which the program has not yet succeeded.
    async fn pending_requests(&self) -> Result<Vec<PendingRequest>, StorageError> {
        let job = |(job, manifest): (String, String)| {
            let manifest = Manifest::from_canonical(&manifest).ok()?;
            let (kind, title) = ("job", manifest.identifier().to_owned());
            let spec = manifest.spec;
            Some(PendingRequest { job, name: spec.name, dataset: spec.dataset, kind, title })
        };
        let study = |(job, text): (String, String)| {
            let study = Study::from_canonical(&text).ok()?;
            let (kind, Study { dataset, title, .. }) = (study.noun(), study);
            // Build the study's name only from characters that are valid in a job name, because hook scripts that
            // predate studies may rely on that.
            let name = format!("study-{}", job.get(..12).unwrap_or(&job));
            Some(PendingRequest { job, name, dataset, kind, title })
        };
        let jobs = self.storage.jobs_not_notified().await?.into_iter().filter_map(job);
        let studies = self.storage.studies_not_notified().await?.into_iter().filter_map(study);
        Ok(jobs.chain(studies).collect())
    }

    async fn call(&mut self, pending: PendingRequest) {
        let (job, name, program) =
            (pending.job.clone(), pending.name.clone(), self.program.clone());
        let Err(why) = self.run(pending).await else {
            match self.storage.mark_notified(&job).await {
                Ok(()) => tracing::info!(job = %name, "on_request: {program} was run"),
                Err(error) => {
                    tracing::warn!(
                        job = %name,
                        "on_request: {program} was run, and will run once more when the node is restarted: {error}"
                    );
                    self.retries.give_up(&job);
                }
            }
            return;
        };
        match self.retries.record_failure(&job, Instant::now()) {
            Some(pause) => {
                tracing::warn!(job = %name, retry_in = ?pause, "on_request: {program}: {why}");
            }
            None => tracing::error!(
                job = %name,
                "on_request: {program}: {why}. This request's notification is not tried again until the node is \
                 restarted: make sure that a steward checks `tributary node study list`"
            ),
        }
    }

    /// Runs the program once any earlier call has ended. That call may belong to a previous [`Hook`], because the hook
    /// is created again after a disk outage.
    async fn run(&self, pending: PendingRequest) -> Result<(), String> {
        let (program, arguments) = (self.program.clone(), self.arguments.clone());
        detached::run_on_thread("on_request", move || run(&program, &arguments, &pending, TIMEOUT))
            .await
    }
}

#[cfg(test)]
mod tests;
