//! Delays the start of an attempt until the job's records are known to be current. The engine handles other frames meanwhile.

use tributary_secagg::RoundStart;
use tributary_wire::session::ReportCode;

use crate::engine::job::PendingStart;
use crate::engine::loading::Task;
use crate::engine::{ActiveJob, Engine, Now, Output, Recency};

impl Engine {
    pub(in crate::engine) fn handle_round_start(
        &mut self,
        now: &Now,
        hash: &[u8; 32],
        start: RoundStart,
        out: &mut Vec<Output>,
    ) {
        let Some(job) = self.jobs.get_mut(hash) else { return };
        if job.running.as_ref().is_some_and(|running| running.began_with(&start)) {
            return;
        }
        job.running = None;
        job.pending_start = Some(PendingStart { start, inspection: None });
        self.advance_round_start(now, hash, out);
    }

    /// Joins or declines a job's pending attempt, unless its source is still being inspected or read.
    pub(super) fn advance_round_start(
        &mut self,
        now: &Now,
        hash: &[u8; 32],
        out: &mut Vec<Output>,
    ) {
        if !self.poll_inspection(hash) {
            return;
        }
        self.refresh_table(now, hash, true, out);
        let is_ready = |job: &ActiveJob| job.pending_start.is_some() && !job.is_loading();
        if !self.jobs.get(hash).is_some_and(is_ready) || !self.may_proceed(now, hash, true, out) {
            return;
        }
        // The source may have been rewritten since the inspection.
        if self.jobs.get(hash).is_none_or(|job| self.is_table_outdated(job)) {
            return;
        }
        let Some(job) = self.jobs.get_mut(hash) else { return };
        let Some(PendingStart { start, .. }) = job.pending_start.take() else { return };
        if job.lacks_initial_state() {
            let text = "this node does not have the job's initial model";
            job.report_attempt_failure(
                (start.view.round, start.view.attempt),
                ReportCode::StateMissing,
                text,
                out,
            );
        } else {
            job.start_round(&self.setup, &self.ledger, start, out);
        }
    }

    /// Returns whether a job has a pending attempt for which its source has been inspected, or needs no inspection.
    fn poll_inspection(&mut self, hash: &[u8; 32]) -> bool {
        let Some(job) = self.jobs.get_mut(hash) else { return false };
        let (is_loading, follows_source) = (job.is_loading(), job.follows_source(&self.ledger));
        let Some(PendingStart { inspection, .. }) = &mut job.pending_start else { return false };
        if is_loading {
            *inspection = None;
            return false;
        }
        let source = self.setup.datasets.get(&job.job.spec().dataset).filter(|_| follows_source);
        let Some(inspect) = source.map(|source| source.inspect.clone()) else { return true };
        inspection
            .get_or_insert_with(|| Task::start(&self.setup.spawn, move || inspect(Recency::Round)));
        inspection.take_if(|task| task.has_ended()).and_then(Task::join).is_some()
    }
}
