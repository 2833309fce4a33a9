//! The hub's management of job tasks: starting them, attaching sessions, and handling their exit.

mod set_aside;

use std::sync::Arc;

use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, Id, JoinError};
use tributary_coordinator::precedence::{self, Claim};
use tributary_job::JobSpec;
use tributary_store::QueuedJob;
use tributary_store::access::revoked_members::is_detached;

pub(super) use self::set_aside::{SetAside, is_store_unavailable};
use super::Hub;
use crate::runner;
use crate::runner::messages::{Command, Context, Exit, Link, Report, StartMode, View};

/// A job for which a Tokio task is running.
pub(super) struct RunningJob {
    pub(super) id: String,
    pub(super) spec: JobSpec,
    /// The job's estimated memory use in bytes, if the hub needed an estimate to decide whether the job may start.
    pub(super) memory_estimate: Option<u64>,
    /// The task's command channel. It is unbounded so that the hub never waits for a job. Flow control limits the
    /// queued frames of each session, and at most one tick is queued.
    commands: mpsc::UnboundedSender<Command>,
    /// The latest status that the job's task has reported to the hub.
    view: watch::Receiver<View>,
    task: AbortHandle,
    /// Whether the task has been told that a user holds the job.
    is_hold_requested: bool,
    /// Whether the job has been held because its submitter has lost access.
    pub(super) has_lost_submitter: bool,
    /// Number of commands sent, counting startup as one. The next two fields hold the sequence numbers of the latest
    /// scheduling command (see [`Command::affects_turn`]) and the latest tick.
    commands_sent: u64,
    last_turn_command: u64,
    last_tick_command: u64,
}

impl RunningJob {
    pub(super) fn view(&self) -> View {
        self.view.borrow().clone()
    }

    pub(super) fn has_agency(&self, agency: &str) -> bool {
        self.spec.agencies.iter().any(|named| named == agency)
    }

    fn shares_agency_with(&self, other: &Self) -> bool {
        other.spec.agencies.iter().any(|agency| self.has_agency(agency))
    }

    pub(super) fn send(&mut self, command: Command) {
        self.commands_sent += 1;
        if command.affects_turn() {
            self.last_turn_command = self.commands_sent;
        }
        // Sending fails only if the task has ended, which `on_exit` handles.
        let _ = self.commands.send(command);
    }

    /// Sends a tick, unless the previous one is still unhandled. `is_open` is whether the database lists the job as
    /// unfinished.
    pub(super) fn tick(&mut self, is_open: bool) {
        if self.view().commands_handled >= self.last_tick_command {
            self.send(Command::Tick { is_open });
            self.last_tick_command = self.commands_sent;
        }
    }

    /// Tells the task when a user has held or resumed the job.
    pub(super) fn set_held(&mut self, queued: &QueuedJob) {
        let is_held = queued.held;
        self.has_lost_submitter |= is_held && is_detached(&queued.submitter);
        if std::mem::replace(&mut self.is_hold_requested, is_held) != is_held {
            self.send(Command::SetHeld(is_held));
        }
    }

    /// Returns whether `view` reflects the latest scheduling command.
    pub(super) fn is_fresh(&self, view: &View) -> bool {
        view.commands_handled >= self.last_turn_command
    }

    pub(super) fn may_be_in_attempt(&self) -> bool {
        let view = self.view();
        view.in_attempt || !self.is_fresh(&view)
    }

    #[cfg(test)]
    pub(super) fn is_idle(&self) -> bool {
        self.view().commands_handled == self.commands_sent
    }
}

impl Hub {
    /// Spawns a job's task and attaches the sessions of its agencies.
    pub(super) fn spawn_job(
        &mut self,
        queued: &QueuedJob,
        spec: JobSpec,
        memory_estimate: Option<u64>,
        start_mode: StartMode,
    ) {
        let id = queued.id.clone();
        let ((commands, command_receiver), (view_sender, view)) =
            (mpsc::unbounded_channel(), watch::channel(View::INITIAL));
        let context = Context {
            writer: self.job_writer(&id),
            timeouts: self.timeouts,
            capacity: self.capacity,
            rank: precedence::rank(queued.position, queued.submitted_at),
            reports: self.reports.0.clone(),
        };
        let task = self.tasks.spawn(runner::run(
            id.clone(),
            start_mode,
            context,
            command_receiver,
            view_sender,
        ));
        let (agencies, (commands_sent, last_turn_command, last_tick_command)) =
            (spec.agencies.clone(), (1, 1, 0));
        let mut job = RunningJob {
            id,
            spec,
            memory_estimate,
            commands,
            view,
            task,
            is_hold_requested: false,
            has_lost_submitter: false,
            commands_sent,
            last_turn_command,
            last_tick_command,
        };
        job.set_held(queued);
        self.jobs.push(job);
        for agency in agencies {
            self.attach_session(self.jobs.len() - 1, &agency);
        }
    }

    /// Attaches an agency's session to the job at index `job` of `self.jobs`, if the agency is connected and takes part
    /// in that job.
    pub(super) fn attach_session(&mut self, job: usize, agency: &str) {
        let job = self.jobs.get_mut(job).filter(|job| job.has_agency(agency));
        let (Some(job), Some(session)) = (job, self.sessions.get(agency)) else { return };
        if self
            .forgotten_withdrawals
            .get(agency)
            .is_some_and(|names| names.contains(&job.spec.dataset))
        {
            return;
        }
        let link = Link {
            agency: agency.to_owned(),
            session: session.id,
            hello: session.hello.clone(),
            frames: session.frames.downgrade(),
            study_offers: self.studies.offers_for(&job.spec, agency),
        };
        job.send(Command::Connected(Box::new(link)));
    }

    pub(super) fn send_to_agency_jobs(&mut self, agency: &str, command: impl Fn() -> Command) {
        self.jobs
            .iter_mut()
            .filter(|job| job.has_agency(agency))
            .for_each(|job| job.send(command()));
    }

    /// Makes the selected jobs send their offer again to the agencies that answered it with `busy`.
    pub(super) fn retry_busy_agencies(&mut self, is_selected: impl Fn(&RunningJob) -> bool) {
        let claims = self.claims();
        for job in self.jobs.iter_mut().filter(|job| is_selected(job)) {
            let view = job.view();
            if view.is_offered || !job.spec.is_query() {
                let waits_for_another_job =
                    |claim: Arc<Claim>| claims.iter().any(|(_, other)| claim.waits_for(other));
                job.send(Command::RetryBusy {
                    is_behind: view.claim.is_some_and(waits_for_another_job),
                });
            }
        }
    }

    /// Returns each training job's identifier and claim: the agencies at which it holds reservations or waits for them.
    /// A job that is set aside after a failure keeps its reservations.
    fn claims(&self) -> Vec<(String, Arc<Claim>)> {
        let running = self.jobs.iter().filter_map(|job| Some((job.id.clone(), job.view().claim?)));
        let mut claims: Vec<_> = running.collect();
        for (id, failed) in &self.set_aside {
            if claims.iter().all(|(other, _)| other != id) {
                claims.extend(failed.claim.clone().map(|claim| (id.clone(), claim)));
            }
        }
        claims
    }

    pub(super) fn on_report(&mut self, report: Report) {
        match report {
            Report::Changed => self.schedule(),
            Report::AbortSession { agency, session, why } => {
                self.abort_session(&agency, session, why)
            }
        }
    }

    /// Handles a task's exit. An unfinished job resumes on a later tick, with backoff if the task failed.
    ///
    /// # Errors
    /// Fails if the service is shutting down and the task failed because the store was unavailable.
    pub(super) fn on_exit(
        &mut self,
        join_result: Result<(Id, anyhow::Result<Exit>), JoinError>,
    ) -> anyhow::Result<()> {
        let (task, exit) =
            join_result.unwrap_or_else(|panicked| (panicked.id(), Err(panicked.into())));
        let Some(index) = self.jobs.iter().position(|job| job.task.id() == task) else {
            return Ok(());
        };
        let job = self.jobs.remove(index);
        let hash = job.view().hash;
        self.metrics.remove_job(&job.id);
        hash.into_iter().for_each(|hash| self.started_jobs.insert(hash, &job.id));
        if let (Ok(Exit::Ended(notified_sessions)), Some(hash)) = (&exit, hash) {
            self.jobs_awaiting_end.remove(&job.id);
            // Notify agencies that connected while the job was ending.
            for agency in &job.spec.agencies {
                if self
                    .sessions
                    .get(agency)
                    .is_some_and(|session| !notified_sessions.contains(&session.id))
                {
                    self.send_end(agency, hash);
                }
            }
        }
        if hash.is_some() && !matches!(exit, Ok(Exit::Ended(_))) {
            self.interrupted_jobs.insert(job.id.clone());
            self.jobs_awaiting_end.insert(job.id.clone());
        }
        let has_failed = exit.is_err();
        match exit {
            Err(error) if *self.writer.stop.borrow() && is_store_unavailable(&error) => {
                return Err(error);
            }
            Err(error) => self.set_aside(&job.id, Some(&job.spec), &error),
            // The job failed during startup, before its task created the `Runner` that normally updates the metrics.
            Ok(Exit::Ended(_)) if hash.is_none() && !job.spec.is_query() => {
                self.metrics.job_ended(false);
            }
            Ok(_) => {}
        }
        // The job's agencies are free again, unless the task failed and will be retried.
        self.retry_busy_agencies(|other| !has_failed && other.shares_agency_with(&job));
        self.schedule();
        Ok(())
    }
}
