//! Keeps the table of a job in progress current, so that a record which the agency has deleted is not used again.
//!
//! Between attempts, the node reads the table again if it has been rewritten, if it is a database whose reread interval
//! has passed, or if it is not in memory. The job's approval must cover the version. None of this may depend on the rows:
//! a file with the same bytes is read again too, and the rows of a database are never compared with earlier ones.
//!
//! A file may be replaced during the read, and a network drive or database may be temporarily unavailable. The job then
//! pauses. A version that failed is retried with exponential backoff, because a reading can be costly.

use time::Duration;
use tributary_job::Placement;

use super::ApprovalCheck;
use crate::audit::Event;
use crate::budget_ledger::BudgetLedger;
use crate::consent::VersionError;
use crate::engine::admission::deferral::{Deferral, Obstacle, UnreadableVersion};
use crate::engine::loading::JobInput;
use crate::engine::{ActiveJob, Engine, Now, Output, SourceVersion};

/// The delay after the first failure. Each further failure doubles the delay.
const FIRST_RETRY_DELAY: Duration = Duration::minutes(1);

/// Maximum retry delay.
const MAX_RETRY_DELAY: Duration = Duration::hours(1);

impl Engine {
    /// Returns a deferral if the job needs a table that cannot be read.
    pub(super) fn unreadable_table(&self, job: &ActiveJob) -> Option<Deferral> {
        if let Some(unreadable) = &job.obstacles.unreadable {
            return Some(unreadable.deferral.clone());
        }
        let dataset = &Some(job.job.spec()).filter(|_| job.follows_source(&self.ledger))?.dataset;
        let problem = self
            .dataset_version(dataset)?
            .err()
            .filter(|problem| *problem != VersionError::Pending)?;
        Some(Deferral::unreadable(format!("the dataset {dataset} cannot be read now: {problem}")))
    }

    /// Returns whether the dataset that a job follows has been replaced or removed since it was loaded.
    pub(super) fn is_table_outdated(&self, job: &ActiveJob) -> bool {
        let spec = job.job.spec();
        let version = || self.source_version(&spec.dataset).and_then(Result::ok);
        job.follows_source(&self.ledger)
            && version().is_none_or(|version| !job.has_read(&version, &self.ledger))
    }

    /// Starts to reload a job's table if that is due, and adopts the result of a load that has ended.
    pub(super) fn refresh_table(
        &mut self,
        now: &Now,
        hash: &[u8; 32],
        is_round_start: bool,
        out: &mut Vec<Output>,
    ) {
        if let Some(version) = self.version_to_load(now, hash, is_round_start) {
            self.start_reload(now, hash, version, out);
        }
        self.finish_reload(now, hash, out);
    }

    /// Starts the load of a job after a restart. If a training job's table cannot be loaded yet, the job waits for it.
    pub(in crate::engine) fn load_restored(&self, job: &mut ActiveJob) -> Result<(), Deferral> {
        let (is_query, limit) = (job.job.spec().is_query(), self.setup.policy.max_memory_mib);
        // The store may have become too small for records that do not fit into memory.
        if !is_query && self.setup.memory_mib(&job.job, job.placement) > limit {
            return Ok(());
        }
        // A query's columns were checked against the dataset card when it was accepted, and are checked again before
        // each of its rounds.
        let planned =
            self.plan_load((job.job.clone(), job.periods.clone()), job.placement, Vec::new())?;
        let load = planned.start(&self.setup, JobInput::Unloaded);
        if !is_query && !load.has_ended() {
            job.input = JobInput::Loading(load, None);
        } else if let Err(problem) = job.adopt_load(&self.setup, load) {
            if is_query && !problem.is_unreadable() {
                return Err(problem);
            }
            job.record_load_failure(None, problem);
        }
        Ok(())
    }

    fn start_reload(
        &mut self,
        now: &Now,
        hash: &[u8; 32],
        version: SourceVersion,
        out: &mut Vec<Output>,
    ) {
        let Some(job) = self.jobs.get(hash) else { return };
        if !self.may_load(now, job, &version.content) {
            self.jobs.get_mut(hash).into_iter().for_each(ActiveJob::drop_stored_records);
            return;
        }
        let hidden_columns = self.hidden_columns(&job.manifest().spec).map_err(Deferral::from);
        let planned = hidden_columns.and_then(|hidden| {
            self.plan_load((job.job.clone(), job.periods.clone()), job.placement, hidden)
        });
        let planned = match planned {
            Ok(planned) => planned,
            Err(problem) => {
                return self.pause_after_failed_load(now, hash, (Some(version), problem), out);
            }
        };
        if !job.is_loaded() {
            let job = job.job.clone();
            self.make_room_for(&job, out);
        }
        let Some(job) = self.jobs.get_mut(hash) else { return };
        let previous = std::mem::replace(&mut job.input, JobInput::Unloaded);
        job.input = JobInput::Loading(planned.start(&self.setup, previous), Some(version));
        // The notice is sent even if the load has already ended.
        if let Some(notice) = self.setup.preparation_notice(&job.job)
            && job.obstacles.unreadable.is_none()
        {
            self.pause_or_end_job(now, hash, &notice, out);
        }
    }

    fn pause_after_failed_load(
        &mut self,
        now: &Now,
        hash: &[u8; 32],
        (version, problem): (Option<SourceVersion>, Deferral),
        out: &mut Vec<Output>,
    ) {
        let Some(job) = self.jobs.get_mut(hash) else { return };
        let deferral = job.record_load_failure(version, problem);
        if job.obstacles.paused.is_some() {
            out.push(Output::Note(deferral.local.clone()));
        }
        self.pause_or_end_job(now, hash, &deferral, out);
    }

    /// If a job's load has ended, adopts its result and tells the aggregator if the job's status has changed.
    fn finish_reload(&mut self, now: &Now, hash: &[u8; 32], out: &mut Vec<Output>) {
        let Some(job) = self.jobs.get_mut(hash) else { return };
        let (load, version) = match std::mem::replace(&mut job.input, JobInput::Unloaded) {
            JobInput::Loading(load, version) if load.has_ended() => (load, version),
            input => {
                job.input = input;
                return;
            }
        };
        let (dataset, was) =
            (job.manifest().spec.dataset.clone(), job.dataset_version.content.clone());
        if let Err(problem) = job.adopt_load(&self.setup, load) {
            return self.pause_after_failed_load(now, hash, (version, problem), out);
        }
        (job.obstacles.unreadable, job.read_at) = (None, None);
        let is = job.dataset_version.content.clone();
        out.push(Output::Note(format!("the dataset {dataset} was reloaded: version {is}")));
        if !was.is_empty() && was != is {
            out.push(Output::Audit(Event::DatasetChanged { dataset, was, is }));
        }
        // The approval must cover the version that was read. A needless reply would show when the table was rewritten.
        let is_asked = std::mem::take(&mut job.is_answer_due);
        self.answer_for_job(now, hash, is_asked, out);
    }

    /// Returns the dataset's current version if the job should read it now.
    fn version_to_load(
        &mut self,
        now: &Now,
        hash: &[u8; 32],
        is_round_start: bool,
    ) -> Option<SourceVersion> {
        let is_in_hours = self.outside_hours(now).is_none();
        let job = self.jobs.get_mut(hash).filter(|job| !job.is_loading())?;
        // Intervals start at the first check after a read, because the read may take longer than the interval.
        let age = now.time().map(|time| time - *job.read_at.get_or_insert(time));
        let has_failed = job.obstacles.unreadable.is_some();
        let is_stopped = has_failed || job.obstacles.paused.is_some();
        let is_query = job.job.spec().is_query();
        // An attempt's charge names the table that its vector was computed from.
        if job.running.is_some() || (is_query && !is_stopped && !is_round_start) {
            return None;
        }
        let source = self.setup.datasets.get(&job.job.spec().dataset)?;
        let version = (source.version)();
        if matches!(version, Err(VersionError::Unreadable(_))) {
            job.drop_stored_records();
        }
        let version = version.ok()?;
        let is_due = if job.has_records() {
            let is_scheduled = source.is_database && !is_query;
            let is_old = age.is_some_and(|age| age >= self.setup.reread_interval);
            // A round without noise can be repeated only with the same vector.
            let may_repeat = job.cost.is_none()
                && self.ledger.is_round_charged(&job.hash_hex(), job.state.completed);
            !job.has_read(&version, &self.ledger)
                || (is_scheduled && is_old && is_in_hours && !may_repeat)
        } else {
            has_failed || job.is_loaded() || (is_round_start && is_in_hours)
        };
        if !is_due {
            job.obstacles.unreadable = None;
            return None;
        }
        let failure = job.obstacles.unreadable.as_mut();
        let failure = failure.filter(|failure| failure.version.as_ref() == Some(&version));
        let is_early = failure.is_some_and(|failure| {
            now.time().is_none_or(|time| {
                time < *failure.retry_at.get_or_insert(time + failure.retry_delay)
            })
        });
        (!is_early).then_some(version)
    }

    /// Returns whether the policy, the job's approval and the node's capacity allow loading this version.
    fn may_load(&self, now: &Now, job: &ActiveJob, version: &str) -> bool {
        let cost = job.cost.as_ref();
        let check =
            ApprovalCheck { job: &job.job, epsilon: job.epsilon, cost, loaded_version: None };
        let is_approved =
            self.check_approval(now, &check).is_ok_and(|basis| match basis.approved_version() {
                Some((_, approved)) => approved == version,
                None => job.follows_source(&self.ledger) || !job.has_records(),
            });
        is_approved && job.obstacles.policy_violation.is_none() && self.lacks_slot(job).is_none()
    }
}

impl ActiveJob {
    /// Whether the job's input is from this version. A rewrite with the same contents counts as another version, except for
    /// a job that must keep its rows, whose second reading might differ from the first.
    fn has_read(&self, version: &SourceVersion, ledger: &BudgetLedger) -> bool {
        if !self.follows_source(ledger) {
            version.content == self.dataset_version.content
        } else {
            *version == self.dataset_version
        }
    }

    /// Drops an outdated snapshot on disk, where deleted records must not stay while the job waits, perhaps for weeks.
    fn drop_stored_records(&mut self) {
        if self.placement == Placement::Disk {
            self.input.drop_records(self.placement);
        }
    }

    /// Whether the job reads a changed dataset again. A query that has been charged keeps what it has read, unless its approval
    /// names another version.
    pub(super) fn follows_source(&self, ledger: &BudgetLedger) -> bool {
        !self.job.spec().is_query() || !ledger.is_round_charged(&self.hash_hex(), 0)
    }

    /// Schedules the retry of a failed load, and returns the reason for pausing. The job was accepted before, so the
    /// failure is never a final refusal.
    pub(in crate::engine) fn record_load_failure(
        &mut self,
        version: Option<SourceVersion>,
        problem: Deferral,
    ) -> Deferral {
        let earlier = self.obstacles.unreadable.take().filter(|earlier| earlier.version == version);
        if earlier.is_none() {
            // The new message must replace an earlier reason for pausing, even if the public parts are equal.
            self.obstacles.paused = None;
        }
        let retry_delay = earlier.map_or(FIRST_RETRY_DELAY, |earlier| {
            MAX_RETRY_DELAY.min(earlier.retry_delay + earlier.retry_delay)
        });
        let local = format!(
            "the job cannot be loaded on the dataset {}: {problem}. The node retries automatically, at intervals that \
             grow from a minute to an hour, and at once if a file of the dataset changes",
            self.manifest().spec.dataset
        );
        let deferral = match problem.obstacle {
            // The node downloads files only for offers.
            Some(Obstacle::Download) => Deferral::for_operator(Obstacle::Model, local),
            _ if problem.is_temporary() => Deferral { local, ..problem },
            obstacle => Deferral::for_operator(obstacle.unwrap_or(Obstacle::Load), local),
        };
        self.obstacles.unreadable = Some(UnreadableVersion {
            version,
            deferral: deferral.clone(),
            retry_delay,
            retry_at: None,
        });
        deferral
    }
}
