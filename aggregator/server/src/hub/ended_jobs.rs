//! Notifies nodes of jobs that ended while they were disconnected, including jobs that still await approval at the
//! node.

use std::collections::{BTreeSet, HashMap};

use tokio::sync::mpsc;
use tributary_job::JobHash;
use tributary_secagg::{Limits, MAX_ROSTER, ResultQc, ServerMessage};
use tributary_store::{Job, JobState, Store, StoreError};
use tributary_wire::Text;
use tributary_wire::session::{Hello, JobEnd, JobOutcome, Resume, Secagg, ToNode};

use super::Hub;

/// Why a job that the store does not know ends.
const LOST_JOB: &str = "the aggregator has lost this job, because it was restored from a backup that is older than the job";

const ENDED: &str = "this job has already ended at the aggregator";

/// Builds the end-of-job frame for a node that missed the original.
pub(super) fn job_end_frame(job: [u8; 32]) -> ToNode {
    let text = Text::clipped(ENDED);
    ToNode::JobEnd(JobEnd { job, outcome: JobOutcome::Stopped, text, certificate: None })
}

/// Cache of started jobs by hash, loaded when a node first names a job that is not running. Hundreds of nodes may do so
/// after a restart, and reading all jobs from the store for each node would delay rounds.
#[derive(Debug, Default)]
pub(super) struct StartedJobs {
    /// Job identifiers by job hash; `None` until the cache is loaded.
    known: Option<HashMap<[u8; 32], String>>,
    /// Jobs that another process may have started since the cache was loaded.
    unread: BTreeSet<String>,
}

impl StartedJobs {
    /// Adds a started job.
    pub(super) fn insert(&mut self, hash: [u8; 32], id: &str) {
        if let Some(known) = &mut self.known {
            known.insert(hash, id.to_owned());
        }
    }

    /// Adds a job that may have started and whose hash is not loaded yet.
    pub(super) fn add_unread(&mut self, id: &str) {
        if self.known.is_some() {
            self.unread.insert(id.to_owned());
        }
    }

    /// Clears the cache, because another process may have started and ended jobs that the cache does not contain.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    async fn find(&mut self, store: &Store, hash: &[u8; 32]) -> Result<Option<&str>, StoreError> {
        let hashed = |job: Job| Some((JobHash::from_canonical(job.manifest?.as_bytes()).0, job.id));
        let known = match self.known.take() {
            Some(known) => known,
            None => store.jobs().await?.into_iter().filter_map(hashed).collect(),
        };
        let known = self.known.insert(known);
        while let Some(id) = self.unread.first().filter(|_| !known.contains_key(hash)) {
            known.extend(store.job(id).await?.and_then(hashed));
            self.unread.pop_first();
        }
        Ok(known.get(hash).map(String::as_str))
    }
}

impl Hub {
    /// Returns the state of the job with this hash, or `None` if the store does not have it.
    pub(super) async fn job_state_by_hash(
        &mut self,
        hash: &[u8; 32],
    ) -> Result<Option<JobState>, StoreError> {
        let Some(id) = self.started_jobs.find(&self.store, hash).await? else { return Ok(None) };
        Ok(self.store.job_state(id).await?.map(|(state, _)| state))
    }

    /// Releases a node from jobs that have ended, so that it can join other jobs. A job that the store does not know
    /// was submitted after the backup from which the aggregator was restored, and cannot continue.
    pub(super) async fn release_from_ended_jobs(
        &mut self,
        agency: &str,
        hello: &Hello,
        frames: &mpsc::Sender<ToNode>,
    ) -> anyhow::Result<()> {
        for resume in hello.resume.iter().chain(&hello.other_jobs) {
            if self.jobs.iter().any(|job| job.view().hash == Some(resume.job)) {
                continue;
            }
            match self.job_state_by_hash(&resume.job).await? {
                Some(state @ (JobState::Done | JobState::Failed)) => {
                    let last = self.frames_of_last_round(resume, state).await?;
                    let last = last.unwrap_or_else(|| vec![job_end_frame(resume.job)]);
                    last.into_iter().for_each(|frame| _ = frames.try_send(frame));
                }
                Some(_) => {}
                None if is_lost(&self.store, resume.identifier.as_ref()).await? => {
                    tracing::warn!(%agency, job = %hex::encode(resume.job), "{LOST_JOB}");
                    let (job, text) = (resume.job, Text::clipped(LOST_JOB));
                    let end = JobEnd { job, outcome: JobOutcome::Stopped, text, certificate: None };
                    _ = frames.try_send(ToNode::JobEnd(end));
                }
                None if resume.identifier.is_some() => {}
                None => tracing::error!(
                    %agency, job = %hex::encode(resume.job),
                    "the agency is in a job that is unknown to this aggregator. If an older backup was restored, \
                     restore the newest aggregator.db instead; if that file is lost, the agency ends the job with \
                     `tributary node job abandon`"
                ),
            }
        }
        Ok(())
    }

    /// Returns the certificate and the end of an ended job, if the node's connection broke just before they arrived.
    async fn frames_of_last_round(
        &mut self,
        resume: &Resume,
        state: JobState,
    ) -> Result<Option<Vec<ToNode>>, StoreError> {
        let Some(attempt) = resume.attempt.filter(|attempt| attempt.awaits_certificate) else {
            return Ok(None);
        };
        let Some(id) = self.started_jobs.find(&self.store, &resume.job).await? else {
            return Ok(None);
        };
        let certificate = self.store.state_certificate(id).await?;
        // The node verifies the certificate's signatures.
        let decoded = certificate
            .as_ref()
            .and_then(|bytes| ResultQc::decode(bytes, &Limits::for_members(MAX_ROSTER)).ok());
        Ok(decoded.filter(|decoded| decoded.context.0 == attempt.context).map(|decoded| {
            let (job, text) = (resume.job, Text::clipped(ENDED));
            let outcome =
                if state == JobState::Done { JobOutcome::Completed } else { JobOutcome::Stopped };
            let frame = Secagg { job, frame: ServerMessage::from(decoded).frame() };
            vec![ToNode::Secagg(frame), ToNode::JobEnd(JobEnd { job, outcome, text, certificate })]
        }))
    }

    /// Notifies a node of the end of jobs that still await approval at that node. A job that is not in the store does
    /// not count as ended, because the aggregator may have been restored from an older backup.
    pub(super) async fn notify_ended_waiting_jobs(
        &mut self,
        hello: &Hello,
        frames: &mpsc::Sender<ToNode>,
    ) -> anyhow::Result<()> {
        let runs = |hash: &[u8; 32]| self.jobs.iter().any(|job| job.view().hash == Some(*hash));
        let waiting: BTreeSet<_> =
            hello.waiting_jobs.iter().filter(|job| !runs(job)).copied().collect();
        for job in waiting {
            if let Some(JobState::Done | JobState::Failed) = self.job_state_by_hash(&job).await? {
                let _ = frames.try_send(job_end_frame(job));
            }
        }
        Ok(())
    }
}

/// Whether a job whose hash is unknown can never run. A job that was still queued in the backup can, because it gets
/// the same manifest again. Older nodes report no identifier.
async fn is_lost(store: &Store, identifier: Option<&Text>) -> Result<bool, StoreError> {
    let Some(identifier) = identifier else { return Ok(false) };
    let job = store.job(&identifier.to_string()).await?;
    Ok(job.is_none_or(|job| matches!(job.state, JobState::Done | JobState::Failed)))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use tributary_coordinator::{Capacity, Timeouts};
    use tributary_secagg::Identity;
    use tributary_store::Commit;
    use tributary_wire::PROTOCOL_VERSION;

    #[tokio::test]
    async fn node_is_notified_only_of_waiting_jobs_that_ended() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        let states =
            [("failed", JobState::Failed), ("done", JobState::Done), ("runs", JobState::Training)];
        for (id, state) in states {
            store.submit(id, "toy", "", "local", 1, None).await.unwrap();
            let (state, manifest) = (Some((state, String::new())), Some(format!("{{{id}}}")));
            let commit = Commit { state, manifest, ..Commit::default() };
            store.commit(id, &commit).await.unwrap();
        }
        let identity = Arc::new(Identity::generate().unwrap());
        let timeouts =
            Timeouts { gather: 1, step: 1, train: 1, resume: 1, rejoin: 1, max_computing: None };
        let mut hub = Hub::new(store, identity, timeouts, Capacity::default());
        let hash = |id: &str| JobHash::from_canonical(format!("{{{id}}}").as_bytes()).0;
        for (waiting, ended) in [
            (&["failed", "runs", "unknown"][..], &["failed"][..]),
            (&["done"], &["done"]),
            (&["runs"], &[]),
            (&[], &[]),
        ] {
            let hello = Hello {
                protocol_version: PROTOCOL_VERSION,
                software_version: Text::clipped("test"),
                datasets: Vec::new(),
                resume: None,
                manifest_version: 0,
                process: None,
                waiting_jobs: waiting.iter().map(|id| hash(id)).collect(),
                training_jobs: 1,
                other_jobs: Vec::new(),
                withdrawals: Vec::new(),
                ledger: None,
                capabilities: Default::default(),
            };
            let (frames, mut sent) = mpsc::channel(9);
            hub.notify_ended_waiting_jobs(&hello, &frames).await.unwrap();
            for id in ended {
                assert_eq!(sent.try_recv().unwrap(), job_end_frame(hash(id)), "{waiting:?}");
            }
            assert!(sent.try_recv().is_err(), "{waiting:?}");
        }
        // An unknown job hash from a node must not cause all jobs to be read again.
        hub.store.close().await;
        // Any read from the closed store would fail.
        assert_eq!(hub.job_state_by_hash(&hash("unknown")).await.unwrap(), None);
        hub.started_jobs.insert(hash("next"), "next");
        assert!(
            hub.job_state_by_hash(&hash("next")).await.is_err(),
            "a cached job must be looked up in the (closed) store"
        );
    }
}
