//! Makes jobs reserve privacy budget in the same order at all nodes. An older job preempts a younger one that has not
//! started, if it needs the younger job's budget or slot.
//!
//! The aggregator sets the order with the rank in each offer: "older" means a lower rank. Without a common order, two
//! jobs that agencies accept in opposite orders would deadlock. Preemption by the older job is the wound-wait rule
//! (Rosenkrantz, Stearns and Lewis 1978). The aggregator gains nothing by sending a false rank, since it can end any
//! job anyway.

use tributary_wire::session::RefusalCode;

use super::capacity::public_job_name;
use super::deferral::Deferral;
use crate::audit::Event;
use crate::engine::permission::JOB_ENTRY_BYTES;
use crate::engine::{ActiveJob, Engine, Now, Output, StateChange, reply};
use crate::policy::Refusal;

/// A job's rank and hash. Lower values take precedence.
pub(super) type Precedence = (u64, [u8; 32]);

impl Engine {
    /// Returns the accepted jobs that a job of this precedence may preempt, the oldest first.
    ///
    /// A job cannot be preempted once this node has answered one of its key agreements: forgetting the job would also
    /// forget which key epochs were answered, and each may be answered only once.
    pub(super) fn younger_jobs(&self, precedence: Option<Precedence>) -> Vec<[u8; 32]> {
        let Some(precedence) = precedence else { return Vec::new() };
        let has_not_begun = |job: &&ActiveJob| {
            job.keys.answered.is_none()
                && job.keys.ready.is_none()
                && job.certificate.is_none()
                && self.ledger.is_unused(&job.hash_hex())
        };
        let others = self.jobs.training.iter().filter(has_not_begun);
        let others = others.filter_map(|job| Some((job.rank?, job.hash())));
        let mut younger: Vec<Precedence> = others.filter(|other| *other > precedence).collect();
        younger.sort_unstable();
        younger.into_iter().map(|(_, hash)| hash).collect()
    }

    /// Runs a check as if these jobs had been preempted.
    pub(super) fn without_jobs<T>(
        &mut self,
        jobs: &[[u8; 32]],
        check: impl FnOnce(&Self) -> T,
    ) -> T {
        let hashes: Vec<String> = jobs.iter().map(hex::encode).collect();
        let reservations = self.ledger.suspend_reservations(&hashes);
        let mut removed = Vec::new();
        for job in jobs {
            let index = self.jobs.training.iter().position(|active| active.hash() == *job);
            removed.extend(index.map(|index| (index, self.jobs.training.remove(index))));
        }
        let outcome = check(self);
        for (index, job) in removed.into_iter().rev() {
            self.jobs.training.insert(index, job);
        }
        self.ledger.restore_reservations(reservations);
        outcome
    }

    /// Checks an offer as if all younger jobs were preempted. If it passes, returns the check's result and the jobs
    /// that must be preempted. Each younger job is considered in turn, starting with the oldest, and is spared if the
    /// check still passes.
    pub(super) fn check_with_precedence<T>(
        &mut self,
        precedence: Option<Precedence>,
        check: impl Fn(&Self) -> Result<T, Deferral>,
    ) -> Result<(T, Vec<[u8; 32]>), Deferral> {
        let mut preempted = self.younger_jobs(precedence);
        let mut admission = self.without_jobs(&preempted, &check)?;
        for job in preempted.clone() {
            let fewer: Vec<_> = preempted.iter().copied().filter(|other| *other != job).collect();
            if let Ok(admission_with_fewer) = self.without_jobs(&fewer, &check) {
                (admission, preempted) = (admission_with_fewer, fewer);
            }
        }
        Ok((admission, preempted))
    }

    /// Frees these jobs' budget reservations and slots, so that the job `older` can use them. The aggregator is told
    /// that this node is busy, and offers the preempted jobs again later; their approvals stay valid. Held jobs that
    /// have begun are unloaded, if `older` needs their room.
    pub(super) fn preempt_jobs(
        &mut self,
        now: &Now,
        jobs: &[[u8; 32]],
        older: &tributary_job::Job,
        out: &mut Vec<Output>,
    ) {
        for hash in jobs {
            let Some(job) = self.jobs.get(hash) else { continue };
            let (job_hash, name) = (job.hash_hex(), job.manifest().spec.name.clone());
            let bytes = job.job.text().len() + JOB_ENTRY_BYTES;
            let entry = match self.ledger.free_reservation(&job_hash, &now.0, &self.setup.identity)
            {
                Ok(entry) => entry,
                Err(error) => {
                    out.push(Output::Note(error.to_string()));
                    continue;
                }
            };
            // Count the preempted job against the hourly limit on disk use, so that an aggregator cannot fill the disk
            // by repeatedly changing the jobs' ranks.
            self.offer_limiter.record_uncharged_job(now, bytes);
            self.jobs.remove(hash);
            let why = format!("preempted by the older job {}", older.spec().name);
            out.push(Output::Note(format!("job {name} is deferred: {why}")));
            out.push(Output::Persist(StateChange::Preempted { entry, job: job_hash.clone() }));
            let code = RefusalCode::Busy.to_string();
            out.push(Output::Audit(Event::JobPaused { job: job_hash, code, why }));
            let busy = Refusal::new(
                RefusalCode::Busy,
                format!("occupied by job {}", public_job_name(older)),
            );
            out.push(reply(*hash, Deferral::from(busy).to_job_decision()));
        }
        self.make_room_for(older, out);
    }
}
