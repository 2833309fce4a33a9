//! The start of a session: the node's hello frame, and the conditions for reconnecting without losing an attempt.

use tributary_job::manifest::MANIFEST_VERSION;
use tributary_wire::limits::{MAX_TRAINING_JOBS, MAX_WAITING_JOBS, MAX_WITHDRAWALS};
use tributary_wire::names::DatasetName;
use tributary_wire::session::{Dataset, FromNode, Hello, Resume, UsedNumbers};
use tributary_wire::{Capabilities, PROTOCOL_VERSION, Text};

use super::{ActiveJob, Engine};
use crate::budget_ledger::BudgetLedger;

impl Engine {
    /// Returns whether the node can reconnect without losing or missing an attempt. Reconnecting is safe while a masked
    /// vector awaits upload, because the aggregator waits for that vector. Between rounds, reconnecting is safe only if
    /// no job message has arrived recently (`is_idle`), because each attempt opens as soon as the previous one ends.
    pub fn may_reconnect(&self, is_idle: bool) -> bool {
        let mut busy_jobs = self.jobs.iter().filter(|job| job.is_under_way());
        match (busy_jobs.next(), busy_jobs.next()) {
            (None, _) => is_idle || self.jobs.first().is_none(),
            (Some(job), None) => job.awaits_upload() && self.jobs.can_resume(job),
            _ => false,
        }
    }

    /// Returns the number of protocol messages and state chunks that have arrived, which shows whether a session has advanced a job.
    pub fn job_frames(&self) -> u64 {
        self.job_frames
    }

    /// Returns the jobs for which the node is receiving a sum or a state.
    pub fn downloading_jobs(&self) -> Vec<[u8; 32]> {
        self.jobs.iter().filter(|job| job.is_downloading()).map(ActiveJob::hash).collect()
    }

    /// Builds the first frame of a session. It names the attempts and transfers of the previous session, so that the
    /// aggregator can continue them.
    pub fn hello(&mut self, software_version: &str) -> FromNode {
        self.jobs.iter_mut().for_each(ActiveJob::interrupt);
        let has_training_job = !self.jobs.training.is_empty();
        if let Some(query) = self.jobs.query.as_mut().filter(|_| has_training_job) {
            // The frame has a field for a query's progress only if there is no training job.
            query.abandon_round();
        }
        // Job offers that this node has deferred can be dropped, because the aggregator offers their jobs again in the
        // new session.
        self.waiting.clear();
        let loading_job =
            self.offer_loads.carry_over().filter(|job| !self.earlier_requests.contains(job));
        self.study_replies.reset();
        self.published = Default::default();
        let datasets = self.setup.datasets.iter().filter_map(|(name, source)| {
            self.check_withdrawn(name).ok()?;
            let (card, declared_records) = (self.card_hash(name), source.declared_records);
            let name = DatasetName::new(name.as_str()).ok()?;
            Some(Dataset { name, declared_records, card })
        });
        // The field `resume` reports the most recently active job, and `other_jobs` the remaining training jobs.
        let first = self.jobs.first();
        let is_other = |job: &&ActiveJob| Some(job.hash()) != first.map(ActiveJob::hash);
        let others = self.jobs.training.iter().filter(is_other);
        let resume_point = |job: &ActiveJob| resume_point(job, &self.ledger);
        FromNode::Hello(Hello {
            protocol_version: PROTOCOL_VERSION,
            software_version: Text::clipped(software_version),
            datasets: datasets.collect(),
            resume: first.map(resume_point),
            manifest_version: MANIFEST_VERSION,
            capabilities: Capabilities::own(),
            process: self.process_id,
            withdrawals: self.withdrawals.iter().take(MAX_WITHDRAWALS).cloned().collect(),
            // The daemon's session code sets this field, because it manages the salt with which the budget ledger's
            // head is hashed.
            ledger: None,
            training_jobs: self.max_training_jobs(),
            other_jobs: others.map(resume_point).take(MAX_TRAINING_JOBS as usize - 1).collect(),
            // Each of these jobs occupies a job slot, so the node must learn whether the job has ended.
            waiting_jobs: self
                .jobs
                .iter()
                .filter(is_other)
                .map(ActiveJob::hash)
                .chain(self.postponed_queries.iter().map(|job| job.hash()))
                .chain(self.unresumable_jobs.iter().map(|stuck| stuck.job))
                .chain(self.restored_jobs())
                .chain(loading_job)
                .chain(self.earlier_requests.iter().copied())
                .take(MAX_WAITING_JOBS)
                .collect(),
        })
    }
}

/// Returns this node's progress in a job, as the hello frame reports it.
fn resume_point(job: &ActiveJob, ledger: &BudgetLedger) -> Resume {
    let round = job.state().completed;
    let after = |attempt: Option<u16>| attempt.map_or(0, |attempt| attempt.saturating_add(1));
    let last_spent = job.keys.ready.as_ref().and_then(|keys| keys.last_spent());
    let joined = last_spent.filter(|(spent, _)| *spent == round).map(|(_, attempt)| attempt);
    let charged = ledger.last_charged_attempt(&job.hash_hex(), round);
    let used = UsedNumbers {
        epoch: job.keys.answered.map_or(0, |(epoch, _)| epoch),
        next_attempt: after(joined.max(charged)),
        charged_attempts: after(charged),
    };
    Resume {
        job: job.hash(),
        next_round: round,
        epoch: job.epoch_number(),
        attempt: job.attempt_progress(),
        state: job.transfer.as_ref().map(|transfer| transfer.progress()),
        used,
        identifier: Some(Text::clipped(job.manifest().identifier())),
    }
}
