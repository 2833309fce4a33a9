//! Starts and interleaves jobs. [`CapacityTracker`] decides which jobs fit within the resource limits, and [`Turns`]
//! decides the order in which jobs that share agencies run. This module sends those decisions to the job tasks.

use tributary_control_plane::jobs::resource_estimate::ResourceEstimate;
use tributary_coordinator::TurnReadiness;
use tributary_job::{Job, JobSpec};
use tributary_wire::reasons::WaitReason;

use super::Hub;
use super::capacity::{CapacityTracker, ResourceDemand};
use super::waiting::Wait;
use crate::blocking;
use crate::runner::messages::{Command, StartMode};
use crate::turns::{ScheduledJob, Step};

impl Hub {
    /// Recomputes the schedule. Called after each tick, and when a job changes state or ends.
    pub(super) fn schedule(&mut self) {
        if self.draining {
            return;
        }
        let admitted = self.admit();
        let running_entries = self.jobs.iter().map(|job| {
            let view = job.view();
            ScheduledJob {
                // Readiness is unknown until the job's task has handled the latest scheduling command.
                readiness: job.is_fresh(&view).then_some(view.readiness),
                is_offered: view.is_offered,
                last_attempt_millis: view.last_attempt_millis,
                ..ready_entry(&job.id, &job.spec)
            }
        });
        let admitted_entries = admitted.iter().filter_map(|id| Some((id, self.waiting.get(id)?)));
        let admitted_entries =
            admitted_entries.map(|(id, job)| ready_entry(id, job.gathering.spec()));
        let scheduled_jobs: Vec<ScheduledJob> = running_entries.chain(admitted_entries).collect();
        let now = self.started.elapsed().as_millis() as u64;
        for (id, step) in self.turns.decide(now, self.timeouts, &scheduled_jobs) {
            match (self.jobs.iter_mut().find(|job| job.id == id), step) {
                (Some(job), Step::Proceed) => job.send(Command::Proceed),
                (Some(job), Step::Yield) => job.send(Command::Yield),
                (None, Step::Proceed) => self.start_waiting_job(id),
                (None, Step::Blocked(reason)) => self.set_capacity_wait(&id, &reason),
                (Some(_), Step::Blocked(_)) | (None, Step::Yield) => {}
            }
        }
    }

    /// Returns the waiting jobs whose agencies are ready and that fit within the resource limits, in the order of their
    /// admission. Among queries, those that an operator prioritised come first, then those of the submitter whose
    /// latest query started longest ago.
    fn admit(&mut self) -> Vec<String> {
        let waiting = &self.waiting;
        self.queue
            .retain(|job| waiting.get(&job.id).is_some_and(|job| job.ready_manifest.is_some()));
        if self.queue.is_empty() {
            return Vec::new();
        }
        self.estimate_memory();
        let waiting = &self.waiting;
        let mut queue = self.queue.clone();
        let is_query =
            |id: &str| waiting.get(id).is_some_and(|job| job.gathering.spec().is_query());
        self.query_order.sort(&mut queue, |job| is_query(&job.id));
        let mut capacity_tracker = CapacityTracker::new(self.limits);
        for job in &self.jobs {
            let view = job.view();
            let demand = resource_demand(&job.id, &job.spec, view.memory.or(job.memory_estimate));
            // A held job needs nothing of this machine. Nodes give its slots to other jobs.
            if !view.is_held {
                capacity_tracker.reserve(demand);
            }
        }
        let training_slots = |agency: &str| {
            self.sessions
                .get(agency)
                .map_or(1, |session| session.hello.training_jobs.max(1) as usize)
        };
        let (mut admitted, mut reasons) = (Vec::new(), Vec::new());
        for (id, job) in queue.iter().filter_map(|job| waiting.get_key_value(&job.id)) {
            match capacity_tracker
                .admit(resource_demand(id, job.gathering.spec(), job.memory), training_slots)
            {
                Ok(()) => admitted.push(id.clone()),
                Err(reason) => reasons.push((id.clone(), reason)),
            }
        }
        reasons.iter().for_each(|(id, reason)| self.set_capacity_wait(id, reason));
        admitted
    }

    /// Estimates the memory of a job that would train concurrently with another. Handles one job per call, because
    /// deriving a plan can block the hub's frame routing for a second.
    fn estimate_memory(&mut self) {
        let mut no_training_job_yet = self.jobs.iter().all(|job| job.spec.is_query());
        for queued in &self.queue {
            let Some(job) = self.waiting.get_mut(&queued.id) else { continue };
            let Some(manifest) = job.ready_manifest.as_ref().filter(|ready| !ready.spec.is_query())
            else {
                continue;
            };
            if std::mem::take(&mut no_training_job_yet) || job.memory.is_some() {
                continue;
            }
            let uploads = self.capacity.uploads;
            let estimate =
                |job: Job| ResourceEstimate::from_plan(job.plan(), &job.spec().training, uploads);
            // A job without a valid plan fails as soon as it starts, so its estimate is 0.
            job.memory =
                Some(blocking(|| Job::new(manifest.clone())).map_or(0, |job| estimate(job).memory));
            return;
        }
    }

    fn set_capacity_wait(&mut self, id: &str, reason: &str) {
        if let Some(job) = self.waiting.get_mut(id) {
            let text = format!("all agencies are ready; {reason}");
            job.reason = Some(Wait { reason: WaitReason::NoCapacity, text });
        }
    }

    fn start_waiting_job(&mut self, id: String) {
        let Some(queued) = self.queue.iter().find(|queued| queued.id == id).cloned() else {
            return;
        };
        let Some(job) = self.waiting.remove(&id) else { return };
        let Some(manifest) = job.ready_manifest else { return };
        if manifest.spec.is_query() {
            self.query_order.record_start(&queued.submitter);
        }
        let spec = manifest.spec.clone();
        let start_mode = StartMode::Begin { manifest: Box::new(manifest), from_job: job.from_job };
        self.spawn_job(&queued, spec, job.memory, start_mode);
    }
}

/// Returns the scheduler entry of a job that is ready to start.
fn ready_entry<'a>(id: &'a str, spec: &'a JobSpec) -> ScheduledJob<'a> {
    ScheduledJob {
        id,
        agencies: &spec.agencies,
        is_query: spec.is_query(),
        readiness: Some(TurnReadiness::Ready),
        is_offered: true,
        last_attempt_millis: 0,
    }
}

fn resource_demand<'a>(id: &'a str, spec: &'a JobSpec, memory: Option<u64>) -> ResourceDemand<'a> {
    ResourceDemand { id, agencies: &spec.agencies, is_query: spec.is_query(), memory }
}
