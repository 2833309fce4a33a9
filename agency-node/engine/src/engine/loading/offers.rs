//! The loads of admitted offers, which the node accepts once their input is ready.
//!
//! One training job and one query load at a time, because the policy's limits count a job only from its acceptance.

use std::sync::atomic::Ordering;

use tributary_job::{Job, Placement, RunnableJob};

use super::{JobInput, Load, check_runnable, with_tensors};
use crate::engine::admission::deferral::Deferral;
use crate::engine::{ActiveJob, Engine};

/// The loads of offers.
#[derive(Default)]
pub(in crate::engine) struct OfferLoads {
    training: Option<Load>,
    query: Option<Load>,
    /// The training job whose load has outlived a session, until it is offered again or ends.
    carried_over: Option<[u8; 32]>,
}

impl OfferLoads {
    /// Whether a job must wait for its own load to end, or for another job to make way.
    pub(in crate::engine) fn blocks(&self, job: &Job) -> bool {
        let load = if job.spec().is_query() { &self.query } else { &self.training };
        load.as_ref().is_some_and(|load| {
            !load.has_ended() || (load.job_hash() != job.hash().0 && !load.is_cancelled())
        })
    }

    /// Returns the training job whose model is loaded, and whose records are being prepared.
    pub(in crate::engine) fn preparing_job(&self) -> Option<&Job> {
        let load = self.training.as_ref().filter(|load| !load.has_ended())?;
        load.reader.0.has_trainer.load(Ordering::Relaxed).then(|| &load.preparation().job)
    }

    /// Lets the load of a training job continue into a new session, and returns that job.
    pub(in crate::engine) fn carry_over(&mut self) -> Option<[u8; 32]> {
        self.carried_over =
            self.training.as_ref().filter(|load| !load.is_cancelled()).map(Load::job_hash);
        self.carried_over
    }

    /// Notes that the aggregator has offered or ended a job in this session.
    pub(in crate::engine) fn mark_mentioned(&mut self, job: &[u8; 32]) {
        self.carried_over.take_if(|carried| carried == job);
    }

    fn slot(&mut self, job: &Job) -> &mut Option<Load> {
        if job.spec().is_query() { &mut self.query } else { &mut self.training }
    }

    pub(in crate::engine) fn training(&self) -> Option<&Load> {
        self.training.as_ref()
    }
}

impl Load {
    fn job_hash(&self) -> [u8; 32] {
        self.preparation().job.hash().0
    }

    fn is_cancelled(&self) -> bool {
        self.preparation().flags.is_cancelled.load(Ordering::Relaxed)
    }
}

impl Engine {
    /// Starts the load of an admitted offer if necessary. Returns the job once that has ended.
    pub(in crate::engine) fn poll_load(
        &mut self,
        job: &RunnableJob,
        placement: Placement,
    ) -> Result<Option<ActiveJob>, Deferral> {
        if self.offer_loads.blocks(job) {
            return Ok(None);
        }
        let (hidden_columns, periods) =
            (self.hidden_columns(job.spec())?, self.period_filter(job)?);
        // The card or the open periods may have changed during the load.
        let is_current = |load: &Load| {
            let read = (
                &load.reader.0.hidden_columns,
                &load.preparation().periods,
                load.preparation().placement,
            );
            !load.is_cancelled() && read == (&hidden_columns, &periods, placement)
        };
        let load = match self.offer_loads.slot(job).take().filter(is_current) {
            Some(load) => load,
            None => {
                let job = (with_tensors(&self.setup, job.clone())?, periods.clone());
                self.plan_load(job, placement, hidden_columns)?
                    .start(&self.setup, JobInput::Unloaded)
            }
        };
        if !load.has_ended() {
            *self.offer_loads.slot(job) = Some(load);
            return Ok(None);
        }
        let job = check_runnable(load.preparation().job.clone())?;
        let (input, version) = load.join();
        ActiveJob::new(&self.setup, (job, periods), placement, (input, version?)).map(Some)
    }

    /// Cancels the load of a job that has ended, or that now waits for a person, which may take days.
    pub(in crate::engine) fn cancel_unwanted_loads(&mut self) {
        let waiting = || self.waiting.iter().filter(|offer| offer.keeps_load());
        let OfferLoads { training, query, carried_over } = &mut self.offer_loads;
        let spared = carried_over.filter(|_| waiting().all(|offer| offer.is_query()));
        for slot in [training, query] {
            let Some(load) = slot else { continue };
            let job = load.job_hash();
            if spared != Some(job) && waiting().all(|offer| offer.hash != job) {
                load.preparation().flags.is_cancelled.store(true, Ordering::Relaxed);
                // A load holds its memory until it has ended.
                slot.take_if(|load| load.has_ended());
            }
        }
    }
}
