//! The hub's side of the jobs' tasks: starting one, telling it who is there, and what follows when it ends.

use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, Id};
use tributary_job::JobSpec;

use super::{Hub, ended_jobs, is_temporary};
use crate::runner;
use crate::runner::messages::{Command, Context, Exit, Link, Opening, Report, View};

/// A job that has a task.
pub(super) struct Begun {
    pub(super) id: String,
    pub(super) spec: JobSpec,
    /// Bytes that it was expected to take, if anybody asked before it began.
    pub(super) estimate: Option<u64>,
    /// Unbounded, so that the hub never waits for a job. Frames are limited by session, and ticks to one.
    commands: mpsc::UnboundedSender<Command>,
    view: watch::Receiver<View>,
    task: AbortHandle,
    /// Commands so far, the opening among them; and which of them were the newest about its turn, and the newest tick.
    told: u64,
    told_turn: u64,
    told_tick: u64,
}

impl Begun {
    pub(super) fn view(&self) -> View {
        *self.view.borrow()
    }

    pub(super) fn has(&self, agency: &str) -> bool {
        self.spec.agencies.iter().any(|named| named == agency)
    }

    fn shares_with(&self, other: &Self) -> bool {
        other.spec.agencies.iter().any(|agency| self.has(agency))
    }

    pub(super) fn tell(&mut self, command: Command) {
        self.told += 1;
        if command.is_about_turn() {
            self.told_turn = self.told;
        }
        // A task that has ended is about to say so.
        let _ = self.commands.send(command);
    }

    /// Lets time pass, unless the task has yet to hear of the last tick.
    pub(super) fn tick(&mut self, is_open: bool) {
        if self.view().handled >= self.told_tick {
            self.tell(Command::Tick { is_open });
            self.told_tick = self.told;
        }
    }

    /// Whether a view comes from after the last word about its turn.
    pub(super) fn is_fresh(&self, view: &View) -> bool {
        view.handled >= self.told_turn
    }

    pub(super) fn may_be_in_attempt(&self) -> bool {
        let view = self.view();
        view.in_attempt || !self.is_fresh(&view)
    }

    #[cfg(test)]
    pub(super) fn is_idle(&self) -> bool {
        self.view().handled == self.told
    }
}

impl Hub {
    /// Gives a job a task, and tells it who is there.
    pub(super) fn start(&mut self, id: String, spec: JobSpec, estimate: Option<u64>, how: Opening) {
        let ((commands, heard), (shown, view)) =
            (mpsc::unbounded_channel(), watch::channel(View::OPENING));
        let context = Context {
            writer: self.writer_of(&id),
            timeouts: self.timeouts,
            capacity: self.capacity,
            reports: self.reports.0.clone(),
        };
        let task = self.tasks.spawn(runner::run(id.clone(), how, context, heard, shown));
        let (agencies, (told, told_turn, told_tick)) = (spec.agencies.clone(), (1, 1, 0));
        let job = Begun { id, spec, estimate, commands, view, task, told, told_turn, told_tick };
        self.jobs.push(job);
        for agency in agencies {
            self.introduce(self.jobs.len() - 1, &agency);
        }
    }

    /// Tells a job of an agency's session, if it has one and is in the job.
    pub(super) fn introduce(&mut self, job: usize, agency: &str) {
        let job = self.jobs.get_mut(job).filter(|job| job.has(agency));
        let (Some(job), Some(session)) = (job, self.sessions.get(agency)) else { return };
        let link = Link {
            agency: agency.to_owned(),
            session: session.id,
            hello: session.hello.clone(),
            frames: session.frames.downgrade(),
            before_offer: self.studies.offers_for(&job.spec, agency),
        };
        job.tell(Command::Connected(Box::new(link)));
    }

    pub(super) fn tell_jobs_of(&mut self, agency: &str, command: impl Fn() -> Command) {
        self.jobs.iter_mut().filter(|job| job.has(agency)).for_each(|job| job.tell(command()));
    }

    /// Has these jobs ask again whoever was busy.
    pub(super) fn ask_busy(&mut self, is_meant: impl Fn(&Begun) -> bool) {
        for place in 0..self.jobs.len() {
            let (older, job) = (&self.jobs[..place], &self.jobs[place]);
            if job.view().is_offered && is_meant(job) {
                let trains = |job: &Begun| !job.spec.is_question();
                let is_behind =
                    trains(job) && older.iter().any(|o| trains(o) && o.shares_with(job));
                self.jobs[place].tell(Command::AskBusy { is_behind });
            }
        }
    }

    pub(super) fn on_report(&mut self, report: Report) {
        match report {
            Report::Changed => self.schedule(),
            Report::Broken { agency, session, why } => self.break_off(&agency, session, why),
        }
    }

    /// A task has ended. A job that is not over is taken up again with a later tick.
    ///
    /// # Errors
    /// The task's.
    pub(super) fn on_exit(
        &mut self,
        (task, exit): (Id, anyhow::Result<Exit>),
    ) -> anyhow::Result<()> {
        let Some(place) = self.jobs.iter().position(|job| job.task.id() == task) else {
            return Ok(());
        };
        let job = self.jobs.remove(place);
        let hash = job.view().hash;
        self.metrics.job_gone(&job.id);
        hash.into_iter().for_each(|hash| self.begun.add(hash, &job.id));
        if let (Ok(Exit::Over(heard)), Some(hash)) = (&exit, hash) {
            // Who came while it was ending.
            let sessions = job.spec.agencies.iter().filter_map(|name| self.sessions.get(name));
            for session in sessions.filter(|session| !heard.contains(&session.id)) {
                let _ = session.frames.try_send(ended_jobs::end_of(hash));
            }
        }
        if hash.is_some() && !matches!(exit, Ok(Exit::Over(_))) {
            self.left.insert(job.id.clone());
        }
        // Whoever was busy with it is free.
        self.ask_busy(|other| other.shares_with(&job));
        self.schedule();
        match exit {
            // If this process ended for it, so would the next one that takes it.
            Err(error) if hash.is_none() && self.sharing.is_some() && !is_temporary(&error) => {
                tracing::error!(job = %job.id, "the job waits, and others go on: {error:#}");
                self.stuck.insert(job.id);
                Ok(())
            }
            exit => exit.map(drop),
        }
    }
}
