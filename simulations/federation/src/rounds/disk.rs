//! A virtual node's durable storage, which is the only state that survives a crash.
//!
//! It is an in-memory substitute for a real node's database.

use tributary_engine::engine::{Secret, StateChange, StoredJob};
use tributary_job::EncodedState;
use tributary_ledger::Entry;

/// Durable state of one virtual node.
#[derive(Debug, Default)]
pub struct Disk {
    ledger: Vec<Entry>,
    job: Option<Job>,
    /// The most recently finished job, if this agency has personalised tensors from it.
    finished_job: Option<Job>,
}

#[derive(Debug)]
struct Job {
    hash: String,
    manifest: String,
    epoch_secret: Option<Secret>,
    /// The initial state of a job that continues from another job's model, until the first round is certified.
    start_state: Option<EncodedState>,
    /// The encoded model state and its round certificate.
    state: Option<(EncodedState, Vec<u8>)>,
    /// The number of the last key epoch that the node responded to, and how often that epoch's key agreement had been
    /// restarted.
    answered_epoch: Option<(u32, u8)>,
    client_state: Option<Secret>,
}

impl Disk {
    /// Stores a state change, as the node daemon's database does.
    pub fn persist(&mut self, change: StateChange) {
        match change {
            StateChange::Ledger(entry) => self.ledger.push(entry),
            StateChange::Accepted { entry, job, manifest } => {
                self.ledger.extend(entry);
                let new = Job {
                    hash: job,
                    manifest,
                    epoch_secret: None,
                    start_state: None,
                    state: None,
                    answered_epoch: None,
                    client_state: None,
                };
                self.job = Some(new);
            }
            StateChange::Preempted { entry, job } => {
                self.ledger.push(entry);
                _ = self.job.take_if(|stored| stored.hash == job);
            }
            StateChange::Epoch { job, secret } => {
                if let Some(stored) = self.job_mut(&job) {
                    stored.epoch_secret = Some(secret);
                }
            }
            StateChange::EpochAnswered { job, number } => {
                if let Some(stored) = self.job_mut(&job) {
                    stored.answered_epoch = Some(number);
                }
            }
            StateChange::State { job, state, certificate, client_state } => {
                if let Some(stored) = self.job_mut(&job) {
                    stored.start_state = None;
                    stored.state = Some((state, certificate));
                    stored.client_state = client_state.or(stored.client_state.take());
                }
            }
            StateChange::Start { job, state } => {
                if let Some(stored) = self.job_mut(&job) {
                    stored.start_state = Some(state);
                }
            }
            StateChange::ClientState { job, client_state } => {
                if let Some(stored) = self.job_mut(&job) {
                    stored.client_state = Some(client_state);
                }
            }
            // The simulated aggregator neither equivocates nor loses data.
            StateChange::Checkpoint { .. } | StateChange::EvaluationSum { .. } => {}
            StateChange::Ended { entry, job, keeps_tensors: keeps, .. } => {
                self.ledger.extend(entry);
                if let Some(ended) = self.job.take_if(|stored| stored.hash == job) {
                    self.finished_job = keeps.then_some(ended);
                }
            }
            // A simulation has no approvals and no pinned keys.
            StateChange::Requested { .. }
            | StateChange::RequestClosed { .. }
            | StateChange::FirstStandingSet { .. }
            | StateChange::Pinned(_)
            | StateChange::StudyOffered { .. }
            | StateChange::StudyEnded { .. } => {}
        }
    }

    /// Returns the entries of the budget ledger.
    pub fn ledger(&self) -> &[Entry] {
        &self.ledger
    }

    /// The job in progress.
    pub fn job(&self) -> Option<StoredJob> {
        self.job.as_ref().map(Job::stored)
    }

    /// Returns the stored job from which this agency's personalised model is built, even after the job has ended.
    pub fn model(&self) -> Option<StoredJob> {
        self.finished_job.as_ref().or(self.job.as_ref()).map(Job::stored)
    }

    fn job_mut(&mut self, hash: &str) -> Option<&mut Job> {
        self.job.as_mut().filter(|job| job.hash == hash)
    }
}

impl Job {
    fn stored(&self) -> StoredJob {
        StoredJob {
            manifest: self.manifest.clone(),
            epoch: self.epoch_secret.as_ref().map(|secret| secret.0.to_vec()),
            start: self.start_state.as_ref().map(EncodedState::to_vec),
            state: self
                .state
                .as_ref()
                .map(|(state, certificate)| (state.to_vec(), certificate.clone())),
            answered: self.answered_epoch,
            client_state: self.client_state.as_ref().map(|client_state| client_state.0.to_vec()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_stores_state_only_for_the_current_job() {
        let mut disk = Disk::default();
        let state = |job: &str, bytes: u8| StateChange::State {
            job: job.into(),
            state: vec![bytes].into(),
            certificate: vec![0],
            client_state: None,
        };
        let ended = |job: &str, keeps| StateChange::Ended {
            entry: None,
            job: job.into(),
            outcome: String::new(),
            keeps_tensors: keeps,
        };
        disk.persist(state("a", 9));
        assert!(disk.job().is_none());
        disk.persist(StateChange::Accepted { entry: None, job: "a".into(), manifest: "{}".into() });
        disk.persist(state("a", 1));
        disk.persist(state("b", 2));
        let stored = disk.job().unwrap();
        assert_eq!((stored.manifest.as_str(), stored.state), ("{}", Some((vec![1], vec![0]))));
        disk.persist(ended("b", true));
        assert!(disk.job().is_some());
        disk.persist(ended("a", false));
        assert!(disk.job().is_none() && disk.model().is_none());
        disk.persist(StateChange::Accepted { entry: None, job: "c".into(), manifest: "{}".into() });
        disk.persist(ended("c", true));
        assert!(disk.job().is_none() && disk.model().is_some());
    }
}
