//! Keeps the daemon's status file up to date, for the `status` and `health` commands: the daemon's connection state, and the
//! reason why it is idle.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use tributary_job::MAX_WAITING_QUERIES;
use tributary_wire::limits::MAX_TRAINING_JOBS;
use tributary_wire::session::{
    FromNode, JobDecision, JobReply, RefusalCode, RefusalDetail, ToNode,
};
use tributary_wire::summary::JobProgress;

use crate::clock::timestamp;
use crate::engine::{BlockedJob, Engine, Obstacle, Output};
use crate::state::audit::Event;
use crate::state::daemon_status::{DaemonStatus, FILE, Stoppage};

/// The idle reason of a node that has no job.
pub const NOTHING_TO_DO: &str = "the aggregator has offered no job that runs here";

/// Keeps the file up to date.
#[derive(Debug)]
pub struct StatusFile {
    path: PathBuf,
    state: Mutex<State>,
}

/// A paused job's hash with the reason.
type PausedJob = ([u8; 32], String);

#[derive(Debug, Default)]
struct State {
    status: DaemonStatus,
    /// The paused training jobs and queries, newest last.
    paused: Vec<PausedJob>,
    /// The paused jobs of the previous session, kept because the engine gives each reason only once.
    previously_paused: Vec<PausedJob>,
    /// The aggregator's reason for leaving this node idle.
    idle: Option<String>,
    /// The running or failed download of a pretrained model.
    download: Option<String>,
    /// Why the last download for a job has failed, by a key that begins with the job's hash.
    failed_downloads: BTreeMap<String, String>,
    /// The last reason for waiting. It outlasts the rounds of queries, so that each of them does not log it again.
    logged: Option<String>,
}

impl StatusFile {
    /// Creates the file for a daemon that has just started.
    pub fn new(data_dir: &Path) -> Self {
        let now = timestamp();
        let status = DaemonStatus { started: now.clone(), since: now, ..DaemonStatus::default() };
        let status_file = Self { path: data_dir.join(FILE), state: Mutex::default() };
        status_file.change(|state| state.status = status);
        status_file
    }

    /// Records an open session. If `offline` was not called since the previous session opened, `since` keeps its value,
    /// so both sessions appear as one.
    pub fn connected(&self) {
        self.change(|state| {
            if !state.status.connected {
                state.status.since = timestamp();
            }
            (state.status.connected, state.status.problem) = (true, None);
            state.status.stoppage = None;
            if !state.paused.is_empty() {
                state.previously_paused = std::mem::take(&mut state.paused);
            }
            (state.idle, state.logged) = (None, None);
        });
    }

    /// Records the reason why there is no session, and its kind if the operator has to act.
    pub fn offline(&self, reason: &str, stoppage: Option<Stoppage>) {
        self.change(|state| {
            if state.status.connected {
                state.status.since = timestamp();
            }
            (state.status.connected, state.status.waits) = (false, None);
            (state.status.problem, state.status.stoppage) = (Some(reason.to_owned()), stoppage);
            state.status.starting_jobs.clear();
        });
    }

    /// Records that the node works again, although it has no session yet.
    pub fn end_stoppage(&self) {
        self.change(|state| state.status.stoppage = None);
    }

    /// Returns the status, even if the file could not be written.
    pub fn status(&self) -> DaemonStatus {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).status.clone()
    }

    /// Records the problem with the policy file, if any.
    pub fn policy(&self, problem: Option<&str>) {
        self.change(|state| state.status.policy = problem.map(str::to_owned));
    }

    /// Records the aggregator's summaries of the jobs.
    pub fn jobs(&self, jobs: Vec<JobProgress>) {
        self.change(|state| state.status.jobs = jobs);
    }

    /// Records the state of the download of a pretrained model, which replaces other reasons for waiting.
    pub fn download(&self, status: Option<String>, failures: BTreeMap<String, String>) {
        self.change(|state| (state.download, state.failed_downloads) = (status, failures));
    }

    /// Updates the idle reason from a frame of the aggregator.
    pub fn record_frame(&self, frame: &ToNode) {
        let idle = match frame {
            ToNode::Idle { text } => Some(text.to_string()),
            ToNode::Secagg(_) | ToNode::JobOffer(_) | ToNode::JobEnd(_) => None,
            _ => return,
        };
        self.change(|state| state.idle = idle);
    }

    /// Updates the paused jobs from the engine's outputs.
    pub fn record_outputs(&self, outputs: &[Output]) {
        let mut why = None;
        for output in outputs {
            match output {
                Output::Audit(
                    Event::JobPaused { why: reason, .. } | Event::RequestOpened { why: reason, .. },
                ) => why = Some(reason.clone()),
                Output::Audit(Event::JobEnded { job, .. }) => self.change(|state| {
                    state.paused.retain(|(paused_job, _)| hex::encode(paused_job) != *job);
                }),
                Output::Send(FromNode::JobReply(reply)) => {
                    let why = why.take();
                    self.change(|state| state.record_reply(reply, why));
                }
                _ => {}
            }
        }
    }

    /// Updates the reason for waiting from the engine's state.
    pub fn observe_engine(&self, engine: &Engine) {
        self.change(|state| {
            let starting = engine.starting_jobs().map(|job| job.manifest().identifier().to_owned());
            state.status.starting_jobs = starting.collect();
            let paused = state.paused.last().map(|(_, why)| why);
            let known_reason = state.download.as_ref().or(paused).or(state.idle.as_ref());
            let most_advanced_job =
                engine.training_jobs().iter().max_by_key(|job| job.state().completed);
            let (idle_reason, should_log) = match (known_reason, most_advanced_job) {
                _ if !state.status.connected => (None, false),
                // The reason for a paused job or an idle node was logged when it was received.
                (Some(why), _) => (Some(why.clone()), false),
                (None, None) if !state.status.starting_jobs.is_empty() => (None, false),
                (None, None) => (Some(NOTHING_TO_DO.to_owned()), true),
                (None, Some(job)) if job.state().completed == 0 && !engine.in_attempt() => {
                    let name = &job.manifest().spec.name;
                    let text = "is accepted here; it begins when the other agencies have answered";
                    (Some(format!("job {name} {text}")), true)
                }
                (None, Some(_)) => (None, false),
            };
            if should_log && idle_reason != state.logged {
                tracing::info!("waiting: {}", idle_reason.as_deref().unwrap_or_default());
            }
            let has_begun = most_advanced_job.is_some_and(|job| job.state().completed > 0);
            if idle_reason.is_some() || has_begun {
                state.logged.clone_from(&idle_reason);
            }
            state.status.waits = idle_reason;
            let blocked = engine.blocked_jobs().into_iter();
            state.status.blocked_jobs =
                blocked.filter_map(|job| state.check_download(job)).collect();
        });
    }

    /// Applies a change to the in-memory `State`, and rewrites the file if its `DaemonStatus` has changed.
    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let before = state.status.clone();
        change(&mut state);
        if state.status == before {
            return;
        }
        let text = serde_json::to_vec(&state.status).unwrap_or_default();
        let save = || tributary_files::save(&self.path, &text, true);
        if save().is_err() {
            // A stale status would mislead. On a full disk, removing it also frees space for the new one.
            let _ = std::fs::remove_file(&self.path);
            let _ = save();
        }
    }
}

impl State {
    /// Returns `None` for a job that waits only for a download that has not failed.
    fn check_download(&self, job: BlockedJob) -> Option<BlockedJob> {
        if job.obstacle != Obstacle::Download {
            return Some(job);
        }
        let (_, cause) =
            self.failed_downloads.iter().find(|(key, _)| key.starts_with(&job.hash))?;
        Some(BlockedJob { cause: cause.clone(), ..job })
    }

    /// Lists a job as paused if the node's reply defers it. `why` is the reason from the preceding audit event, if any.
    fn record_reply(&mut self, reply: &JobReply, why: Option<String>) {
        let previous_reason = take_reason(&mut self.paused, reply.job);
        let previous_reason =
            previous_reason.or_else(|| take_reason(&mut self.previously_paused, reply.job));
        let JobDecision::Refused { code, detail, .. } = &reply.answer else { return };
        if !matches!(code, RefusalCode::NotApproved | RefusalCode::OutsideHours) {
            return;
        }
        let why = match (why, previous_reason) {
            // Omit the code `not-approved`, which would wrongly suggest that the job waits for a data steward's
            // approval.
            (Some(why), _) if detail.is_some_and(RefusalDetail::replaces_code) => why,
            (Some(why), _) => format!("{code}: {why}"),
            (None, Some(previous_reason)) => previous_reason,
            (None, None) => code.to_string(),
        };
        self.paused.push((reply.job, why));
        if self.paused.len() > MAX_WAITING_QUERIES + MAX_TRAINING_JOBS as usize {
            self.paused.remove(0);
        }
    }
}

/// Removes and returns the reason why a job is paused.
fn take_reason(jobs: &mut Vec<PausedJob>, job: [u8; 32]) -> Option<String> {
    let at = jobs.iter().position(|(known, _)| *known == job)?;
    Some(jobs.remove(at).1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{Federation, JOB};
    use tributary_wire::Text;

    /// Returns the node's reply to the job with the hash `[7; 32]`: a refusal with `code`, or an acceptance if `code`
    /// is `None`.
    fn reply(code: Option<RefusalCode>) -> Output {
        reply_of([7; 32], code)
    }

    fn reply_of(job: [u8; 32], code: Option<RefusalCode>) -> Output {
        let text = Text::clipped("");
        let answer = code.map_or(JobDecision::Accepted, |code| JobDecision::Refused {
            code,
            detail: None,
            text,
        });
        Output::Send(FromNode::JobReply(JobReply { job, answer, source: None }))
    }

    #[test]
    fn status_file_records_connection_state_and_idle_reason() {
        let dir = tempfile::tempdir().unwrap();
        let status = || DaemonStatus::read(dir.path()).unwrap();
        let status_file = StatusFile::new(dir.path());
        assert!(!status().connected && !status().started.is_empty() && status().problem.is_none());
        status_file.offline("connection refused", None);
        assert_eq!(status().problem.as_deref(), Some("connection refused"));
        let federation = Federation::new(JOB);
        let engine = &federation.engines[0];
        status_file.observe_engine(engine);
        assert_eq!(status().waits, None, "a disconnected node has no separate idle reason");
        status_file.connected();
        status_file.observe_engine(engine);
        assert!(status().connected && status().problem.is_none());
        assert!(status().waits.unwrap().contains("has offered no job"));

        let (job, why) = (hex::encode([7; 32]), "waits for jane".to_owned());
        let opened = Output::Audit(Event::RequestOpened { job: job.clone(), why });
        status_file.record_outputs(&[opened, reply(Some(RefusalCode::NotApproved))]);
        status_file.observe_engine(engine);
        assert_eq!(status().waits.as_deref(), Some("not-approved: waits for jane"));
        // The engine does not repeat the detailed reason in the next session, so the status file keeps it.
        status_file.connected();
        status_file.record_outputs(&[reply(Some(RefusalCode::NotApproved))]);
        status_file.observe_engine(engine);
        assert_eq!(status().waits.as_deref(), Some("not-approved: waits for jane"));
        status_file.record_outputs(&[reply(None)]);
        status_file.observe_engine(engine);
        assert!(status().waits.unwrap().contains("has offered no job"));

        // With two deferred jobs, the newer job's reason is shown until that job ends.
        status_file.record_outputs(&[reply(Some(RefusalCode::OutsideHours))]);
        let query_reply = reply_of([8; 32], Some(RefusalCode::NotApproved));
        let ended =
            Output::Audit(Event::JobEnded { job: hex::encode([8; 32]), outcome: String::new() });
        for (output, expected) in [(query_reply, "not-approved"), (ended, "outside-hours")] {
            status_file.record_outputs(&[output]);
            status_file.observe_engine(engine);
            assert_eq!(status().waits.as_deref(), Some(expected));
        }
        status_file.record_outputs(&[reply(None)]);
        status_file.record_frame(&ToNode::Idle { text: Text::clipped("others are ahead") });
        status_file.observe_engine(engine);
        assert_eq!(status().waits.as_deref(), Some("others are ahead"));
        status_file.policy(Some("gone"));
        assert_eq!(status().policy.as_deref(), Some("gone"));
    }

    #[test]
    fn unreadable_dataset_is_not_reported_as_awaiting_approval() {
        let dir = tempfile::tempdir().unwrap();
        let status_file = StatusFile::new(dir.path());
        status_file.connected();
        let (job, code) = (hex::encode([7; 32]), RefusalCode::NotApproved);
        let why = "the dataset d cannot be read now: /srv/d.csv: no such file".to_owned();
        let paused = Event::JobPaused { job, code: code.to_string(), why: why.clone() };
        let detail = Some(RefusalDetail::DatasetUnreadable);
        let answer = JobDecision::Refused { code, detail, text: Text::clipped("any wording") };
        let reply_frame = FromNode::JobReply(JobReply { job: [7; 32], answer, source: None });
        status_file.record_outputs(&[Output::Audit(paused), Output::Send(reply_frame)]);
        status_file.observe_engine(&Federation::new(JOB).engines[0]);
        assert_eq!(DaemonStatus::read(dir.path()).unwrap().waits, Some(why));
    }

    #[test]
    fn a_download_blocks_a_job_only_once_it_has_failed() {
        let job = BlockedJob {
            hash: "ab".repeat(32),
            name: "toy".into(),
            dataset: None,
            obstacle: Obstacle::Download,
            cause: "the node downloads it".into(),
        };
        let mut state = State::default();
        assert_eq!(state.check_download(job.clone()), None);
        state.failed_downloads.insert(format!("{} (its tensors)", job.hash), "no route".into());
        assert_eq!(state.check_download(job).unwrap().cause, "no route");
    }

    #[test]
    fn unwritable_file_gives_no_status_and_unknown_fields_are_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let status_file = StatusFile::new(&dir.path().join("gone"));
        status_file.connected();
        assert_eq!(DaemonStatus::read(&dir.path().join("gone")), None);
        std::fs::write(dir.path().join(FILE), "{\"connected\": true, \"newer\": 1}").unwrap();
        assert!(DaemonStatus::read(dir.path()).unwrap().connected);
    }
}
