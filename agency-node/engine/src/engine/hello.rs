//! The beginning of a session: what a node says of itself, and when it can begin another without loss.

use tributary_job::manifest::MANIFEST_VERSION;
use tributary_wire::limits::{MAX_TRAINING_JOBS, MAX_WAITING_JOBS, MAX_WITHDRAWALS};
use tributary_wire::names::DatasetName;
use tributary_wire::session::{Dataset, FromNode, Hello, Resume};
use tributary_wire::{PROTOCOL_VERSION, Text};

use super::{ActiveJob, Engine};

impl Engine {
    /// Whether the session can be replaced now, with no attempt lost and none missed. That is so when a vector is masked
    /// and has not left: the aggregator waits for an upload. Between two rounds it is so only if no step of a job has come
    /// for a while (`is_calm`), because the next attempt is opened with the end of the last.
    pub fn may_reconnect(&self, is_calm: bool) -> bool {
        let mut busy = self.jobs.iter().filter(|job| job.is_under_way());
        match (busy.next(), busy.next()) {
            (None, _) => is_calm || self.jobs.first().is_none(),
            (Some(job), None) => job.awaits_turn() && self.jobs.can_resume(job),
            _ => false,
        }
    }

    /// The first frame of every session. The running attempt of an earlier session is dropped (the
    /// aggregator counted this node out when the session broke), unless its vector is masked: then
    /// the upload can go on where it was cut off.
    pub fn hello(&mut self, software_version: &str) -> FromNode {
        let lost = |job: &&ActiveJob| job.upload().is_none() || !self.jobs.can_resume(job);
        let lost: Vec<_> = self.jobs.iter().filter(lost).map(ActiveJob::hash).collect();
        for job in self.jobs.iter_mut().filter(|job| lost.contains(&job.hash())) {
            job.abandon_round();
        }
        // What waits is offered again.
        self.waiting.clear();
        self.told_studies.forget();
        self.told_limits.clear();
        let datasets = self.setup.datasets.iter().filter_map(|(name, source)| {
            self.check_withdrawn(name).ok()?;
            let (card, declared_records) = (self.card(name), source.declared_records);
            let name = DatasetName::new(name.as_str()).ok()?;
            Some(Dataset { name, declared_records, card })
        });
        let first = self.jobs.first();
        let is_other = |job: &&ActiveJob| Some(job.hash()) != first.map(ActiveJob::hash);
        let others = self.jobs.training.iter().filter(is_other);
        FromNode::Hello(Hello {
            protocol_version: PROTOCOL_VERSION,
            software_version: Text::clipped(software_version),
            datasets: datasets.collect(),
            resume: first.map(resume),
            manifest_version: MANIFEST_VERSION,
            process: self.process,
            withdrawals: self.withdrawals.iter().take(MAX_WITHDRAWALS).cloned().collect(),
            // The session adds it: the salt of its mark is no concern of the engine.
            book: None,
            training_jobs: self.takes_at_once(),
            other_jobs: others.map(resume).take(MAX_TRAINING_JOBS as usize - 1).collect(),
            // If any of these is over by now, this node has to hear of it, also from an aggregator that knows no other jobs:
            // each takes a place here.
            waiting_jobs: self
                .jobs
                .iter()
                .filter(is_other)
                .map(ActiveJob::hash)
                .chain(self.postponed.iter().map(|job| job.hash()))
                .chain(self.stuck.iter().map(|stuck| stuck.job))
                .chain(self.earlier.iter().copied())
                .take(MAX_WAITING_JOBS)
                .collect(),
        })
    }
}

/// Where this node stands in a job.
fn resume(job: &ActiveJob) -> Resume {
    Resume {
        job: job.hash(),
        next_round: job.state().completed,
        epoch: job.epoch_number(),
        upload: job.upload(),
    }
}
