//! A job's status, as text and as JSON.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use tributary_coordinator::{MissingWeight, Progress};
use tributary_job::account::RowAccount;
use tributary_model_files::card::{Fairness, describe_weight_share};
use tributary_render::Section;
use tributary_store::{Job, JobState, Topic};
use tributary_value::calendar::format_utc;
use tributary_wire::reasons::{
    AgencyRefusal, EndReason, PauseReason, WaitReason, ignore_unknown, stored,
};

use crate::jobs::archived::ArchiveSummary;
use crate::jobs::job_names::hash_of;
use crate::jobs::recovery::Recovery;
use crate::jobs::{StoredJob, reasons};
use crate::text::sanitize_json;

/// Number of hex digits of a job's hash that are displayed, the same as on agencies' nodes.
const SHORT_HASH_DIGITS: usize = 12;

/// Maximum number of lost objects (models or sums) in the text form of a status.
const MAX_LOST_OBJECTS_SHOWN: usize = 3;

/// A job, as `job status --json` prints it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct JobStatus {
    /// The job's identifier.
    pub id: String,
    /// The manifest hash in hex, by which agencies identify the job; `None` before the job starts.
    #[serde(default)]
    pub hash: Option<String>,
    /// The name from the job file.
    pub name: String,
    /// The job's dataset.
    #[serde(default)]
    pub dataset: String,
    /// The job's project, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// The query or the job's purpose, as written by its author.
    #[serde(default)]
    pub purpose: String,
    /// The SQL of a query, if its submitter has sent it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub sql: String,
    /// Whether the job's purpose and results are kept from the user, because the job is another researcher's.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restricted: bool,
    /// The submission time, as in `2026-12-22T14:03:00Z`.
    #[serde(default)]
    pub submitted_at: String,
    /// The submitter's role and name, or `local` for the aggregator's own machine.
    pub submitter: String,
    /// `waiting`, `training`, `done` or `failed`.
    pub state: JobState,
    /// The failure or wait reason, for display only. Programs use `wait_reason` and `end_reason`.
    pub reason: String,
    /// The reason why the job is queued, once the scheduler has examined it.
    #[serde(default, deserialize_with = "ignore_unknown", skip_serializing_if = "Option::is_none")]
    pub wait_reason: Option<WaitReason>,
    /// The reason why a started job is not running a round.
    #[serde(default, deserialize_with = "ignore_unknown", skip_serializing_if = "Option::is_none")]
    pub pause_reason: Option<PauseReason>,
    /// The reason why the job ended, if it is done or has failed.
    #[serde(default, deserialize_with = "ignore_unknown", skip_serializing_if = "Option::is_none")]
    pub end_reason: Option<EndReason>,
    /// Number of rounds that the agencies have certified so far.
    pub round: u32,
    /// Total number of planned rounds, or 0 before the job has a manifest.
    pub rounds: u32,
    /// The attempt number of the current round, which starts at 0 and increases when the round is retried.
    pub attempt: u16,
    /// A human-readable description of the current protocol step.
    pub step: String,
    /// The agencies that have deferred the job, for example until a steward approves it.
    #[serde(default)]
    pub deferrals: Vec<AgencyRefusal>,
    /// Whether the job is stalled because the aggregator cannot read or write the job's stored data.
    #[serde(default)]
    pub stalled: bool,
    /// Agencies that the current step is waiting for.
    pub waiting_for: Vec<String>,
    /// Agencies that are not connected.
    pub missing: Vec<String>,
    /// The agencies whose weight the job lacks, if a user could let it go on without them.
    #[serde(default, deserialize_with = "ignore_unknown", skip_serializing_if = "Option::is_none")]
    pub missing_weight: Option<MissingWeight>,
    /// Those of the awaited agencies whose membership is revoked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revoked: Vec<String>,
    /// Agencies that are connected but currently do not participate in the job, each with the reason.
    pub sits_out: BTreeMap<String, String>,
    /// Agencies whose contributions are in the sum of the last certified round.
    pub survivors_last: Vec<String>,
    /// Agencies that were offered the job and have not responded yet.
    #[serde(default)]
    pub asked: Vec<String>,
    /// The jobs ahead of a waiting job, running jobs first. The list includes jobs that are waiting for a disconnected
    /// agency, although those jobs do not block this job.
    #[serde(default)]
    pub before: Vec<String>,
    /// Whether the job is on hold until a user resumes it.
    #[serde(default)]
    pub held: bool,
    /// When a time limit passed, if the job has been held since. It continues by itself; `pause_reason` and
    /// `waiting_for` state what it awaits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_since: Option<String>,
    /// The mean duration of the recent rounds. `None` until the process that runs the job has seen a round.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round_millis: Option<u64>,
    /// The agency for which the recent rounds have mostly waited, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slowest: Option<String>,
    /// Whether the rounds have waited for that agency's transfers more than for its computing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub slowest_is_link: bool,
    /// For each agency whose vector is missing from certified rounds, the number of those rounds.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub missed_rounds: BTreeMap<String, u32>,
    /// Whether the job is retired, which hides it from lists by default.
    #[serde(default)]
    pub retired: bool,
    /// When the job's log, sums and model were moved to an archive; `None` if the job is not archived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archived_at: Option<String>,
    /// The job's stored values (such as `sum of round 3`) whose data in the object store is missing or changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost_objects: Vec<String>,
    /// The job whose model this job continues.
    #[serde(default)]
    pub from_job: Option<String>,
    /// The model that a failed training job has kept, and the job that would finish it. Never present when the status is
    /// part of a job list.
    #[serde(default, deserialize_with = "ignore_unknown", skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,
    /// The fairness results; see [`Fairness`]. Present only for a finished job that compares groups, and never when the
    /// status is part of a job list.
    // The value is untyped JSON, so that additions by newer software cannot make the whole status unreadable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fairness: Option<Value>,
    /// What became of the agencies' rows. Present only for a finished training job that counted them, and never when the
    /// status is part of a job list.
    #[serde(default, deserialize_with = "ignore_unknown", skip_serializing_if = "Option::is_none")]
    #[serde(serialize_with = "RowAccount::serialize_with_summary")]
    pub row_account: Option<RowAccount>,
    /// Why a finished training job has no row account, or when its rows were counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub row_note: Option<String>,
    /// The warnings about rows that were left out or changed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub row_warnings: Vec<String>,
    /// The warning that a finished job's model is worse than the one that it started from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worse_than_start: Option<String>,
    /// The labels and the metric of the first of several tasks. Present only for a completed job, and never when the status is
    /// part of a job list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tasks: Vec<String>,
    /// For a job with several targets that has ended: the hash of its outputs, with which the plan of a later stage compares its
    /// own. It is never present when the status is part of a job list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outputs_hash: Option<String>,
    /// The mean share of the job's weight that took part in a round. Present only for a finished training job, and never when
    /// the status is part of a job list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mean_weight_share: Option<f64>,
    /// A hash that is equal for completed jobs for which the same agencies have stated the same versions. Their rows may
    /// differ. It is never present when the status is part of a job list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tables_hash: Option<String>,
    /// The job file. Present only together with `fairness`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub specification: Option<String>,
    /// How an ended job has held out records, if it has. It is never present in a job list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub split: Option<Split>,
    /// The version that an ended job's model has become. It is never present in a job list.
    #[serde(default, deserialize_with = "ignore_unknown", skip_serializing_if = "Option::is_none")]
    pub release: Option<ListedModel>,
}

/// A job's entry in the list of releases.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedModel {
    /// `NAME@VERSION`.
    pub model: String,
    /// The state, as one word for scripts.
    pub state: String,
    /// The state with its cause, for display.
    pub description: String,
    /// The main metric with its interval. Empty if the viewer may not see the job's results.
    pub quality: String,
}

/// What the plan of a later stage needs to know about a job's held-out records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Split {
    /// The job's `data.key_column`.
    pub key_column: Option<String>,
}

impl JobStatus {
    /// Builds the status from a stored job, without its queue position and project: see
    /// [`QueuePositions`](crate::jobs::queue::QueuePositions).
    pub fn from_job(job: &StoredJob) -> Self {
        Self::with_topic(job, job.topic())
    }

    /// Builds the status from a row whose topic (dataset and purpose) is known already.
    pub fn with_topic(job: &Job, topic: Topic) -> Self {
        let progress: Progress = serde_json::from_str(&job.progress).unwrap_or_default();
        let code = job.reason_code.as_deref();
        let held_since =
            progress.held_since.filter(|_| progress.is_held() && job.state == JobState::Training);
        let deferrals =
            progress.deferrals.unwrap_or_else(|| stored::parse_deferrals(&progress.step));
        let pause_reason = progress.pause.filter(|_| job.state == JobState::Training);
        let stalled =
            matches!(pause_reason, Some(PauseReason::Damaged | PauseReason::StoreUnavailable));
        let status = Self {
            id: job.id.clone(),
            hash: hash_of(job),
            name: job.name.clone(),
            dataset: topic.dataset,
            project: None,
            purpose: topic.purpose,
            sql: topic.sql,
            restricted: false,
            submitted_at: format_utc(job.submitted_at),
            submitter: job.submitter.clone(),
            state: job.state,
            reason: job.reason.clone(),
            wait_reason: reasons::decode(code),
            pause_reason,
            end_reason: reasons::decode(code),
            round: progress.round,
            rounds: progress.rounds,
            attempt: progress.attempt,
            step: progress.step,
            deferrals,
            stalled,
            waiting_for: progress.waiting_for,
            missing: progress.missing,
            missing_weight: progress.missing_weight.filter(|_| job.state == JobState::Training),
            revoked: Vec::new(),
            sits_out: progress.sits_out,
            survivors_last: progress.survivors_last,
            asked: progress.asked,
            before: Vec::new(),
            held: false,
            held_since: held_since.map(format_utc),
            round_millis: progress.round_millis,
            slowest: progress.slowest,
            slowest_is_link: progress.slowest_is_link,
            missed_rounds: progress.missed_rounds,
            retired: false,
            archived_at: ArchiveSummary::from_job(job)
                .ok()
                .flatten()
                .map(|summary| format_utc(summary.at)),
            lost_objects: Vec::new(),
            from_job: job.from_job.clone(),
            recovery: None,
            fairness: None,
            row_account: None,
            row_note: None,
            row_warnings: Vec::new(),
            worse_than_start: None,
            tasks: Vec::new(),
            outputs_hash: None,
            mean_weight_share: None,
            tables_hash: None,
            specification: None,
            split: None,
            release: None,
        };
        status.with_reason_of_state()
    }

    /// Keeps only the reason code that applies to the job's state. If older software stored no code, the code is
    /// inferred from the `reason` text.
    fn with_reason_of_state(self) -> Self {
        let (wait_reason, end_reason) = match self.state {
            JobState::Waiting => {
                (self.wait_reason.or_else(|| stored::parse_wait(&self.reason)), None)
            }
            JobState::Training => (None, None),
            JobState::Done => (None, Some(EndReason::Completed)),
            JobState::Failed => {
                (None, self.end_reason.or_else(|| Some(stored::parse_failure(&self.reason))))
            }
        };
        Self { wait_reason, end_reason, ..self }
    }

    /// Every text of the status that may name another job.
    pub(crate) fn texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let refusal = match &mut self.end_reason {
            Some(EndReason::Refused(refusal)) => Some(refusal),
            _ => None,
        };
        let refusals = self
            .deferrals
            .iter_mut()
            .chain(refusal)
            .map(|agency_refusal| &mut agency_refusal.reason.text);
        [&mut self.reason, &mut self.step]
            .into_iter()
            .chain(self.sits_out.values_mut())
            .chain(refusals)
    }

    /// Moves agencies whose nodes refuse to connect from `missing` to `sits_out`, because their absence is not a
    /// network failure.
    pub fn mark_refusing_agencies(&mut self, refusing_since: &BTreeMap<String, i64>) {
        for (agency, since) in refusing_since {
            if self.missing.contains(agency) {
                self.missing.retain(|missing| missing != agency);
                self.sits_out.insert(agency.clone(), describe_stale_ledger(*since));
            }
        }
    }

    /// Marks the job as stalled because the aggregator's storage is unavailable, and clears the stale lists of agencies
    /// that it was waiting for.
    pub fn mark_stalled(&mut self, why: &str) {
        // Keep the pause reason of a damaged job, because that job will not resume when the store recovers.
        if self.pause_reason == Some(PauseReason::Damaged) {
            return;
        }
        self.step = format!("stands still: {why}; the job resumes automatically");
        self.pause_reason = Some(PauseReason::StoreUnavailable);
        self.stalled = true;
        self.deferrals.clear();
        self.missing_weight = None;
        for agency_list in [&mut self.waiting_for, &mut self.missing, &mut self.asked] {
            agency_list.clear();
        }
        self.sits_out.clear();
    }

    /// Parses a status from a remote aggregator, replacing control characters with spaces.
    ///
    /// # Errors
    /// If `json` is not a valid job status.
    pub fn from_remote_json(json: &str) -> Result<Self, serde_json::Error> {
        let mut status: Value = serde_json::from_str(json)?;
        // A job file keeps its newlines, tabs and zero-width joiners and non-joiners.
        let [file, continuation_file] =
            ["/specification", "/recovery/continuation/job_file"].map(|path| {
                let text = status.pointer(path)?.as_str()?;
                Some(
                    text.replace(
                        |letter: char| letter.is_control() && !"\n\t".contains(letter),
                        " ",
                    ),
                )
            });
        sanitize_json(&mut status);
        let mut parsed =
            Self { specification: file, ..Self::deserialize(&status)? }.with_reason_of_state();
        if let Some(continuation) =
            parsed.recovery.as_mut().and_then(|kept| kept.continuation.as_mut())
        {
            continuation.job_file = continuation_file;
        }
        Ok(parsed)
    }

    /// Returns the hash prefix that data stewards see, or an empty string before the job starts.
    pub fn short_hash(&self) -> String {
        self.hash.iter().flat_map(|hash| hash.chars().take(SHORT_HASH_DIGITS)).collect()
    }

    /// Returns whether the job was cancelled. Its `state` is still `failed`, because older software has no cancelled
    /// state.
    pub fn is_cancelled(&self) -> bool {
        self.end_reason == Some(EndReason::Cancelled)
    }

    /// Returns whether the job is held, by a user or because a time limit has passed.
    pub fn is_held(&self) -> bool {
        self.held || self.held_since.is_some()
    }

    /// Returns the job's state as one word for display.
    pub fn state_word(&self) -> String {
        if self.is_cancelled() { "cancelled".to_owned() } else { self.state.to_string() }
    }

    /// Describes the state, the progress, and whether the job is held or retired.
    pub fn describe_state(&self) -> String {
        let mut description = self.state_word();
        if self.rounds > 0 {
            description += &format!(", round {} of {}", self.round, self.rounds);
        }
        for (is_set, suffix) in [(self.is_held(), ", on hold"), (self.retired, ", retired")] {
            description += if is_set { suffix } else { "" };
        }
        description
    }

    /// Formats the job's line in lists.
    pub fn to_line(&self) -> String {
        let mut out = format!("{}  {}  {}", self.id, self.name, self.state_word());
        if self.rounds > 0 {
            out += &format!("  round {} of {}", self.round, self.rounds);
        }
        for (is_set, suffix) in [(self.is_held(), "  held"), (self.retired, "  retired")] {
            out += if is_set { suffix } else { "" };
        }
        out
    }

    /// Builds the section on the job's status and participants.
    pub fn section(&self) -> Section {
        let mut facts = vec![
            ("warning", self.worse_than_start.clone().unwrap_or_default()),
            ("hash", self.short_hash()),
            ("dataset", self.dataset.clone()),
            ("project", self.project.clone().unwrap_or_default()),
            ("purpose", self.purpose.clone()),
            ("SQL", self.sql.clone()),
            ("submitted by", self.describe_submission()),
            ("continues", self.from_job.clone().unwrap_or_default()),
            ("reason", self.reason.clone()),
        ];
        facts.extend(self.summary().facts());
        facts.extend([
            ("jobs ahead", self.before.join(", ")),
            ("archived", self.archived_at.clone().unwrap_or_default()),
            ("lost objects", self.describe_lost_objects()),
        ]);
        if let Some(ListedModel { model, description, quality, .. }) = &self.release {
            facts.extend([
                ("release", format!("{model} is {description}")),
                ("quality", quality.clone()),
            ]);
        }
        if let Some(recovery) = &self.recovery {
            facts.push(("model", recovery.describe_model(&self.id)));
            facts.push(("remainder", recovery.describe_remainder(&self.id)));
        }
        if self.state == JobState::Training {
            let mut step = format!("{}, attempt {}", self.step, self.attempt);
            if self.pause_reason.is_none() && !self.waiting_for.is_empty() {
                step += &format!("; no reply yet from {}", self.waiting_for.join(", "));
            }
            facts.extend([("step", step), ("not connected", self.missing.join(", "))]);
            facts.extend(
                self.missing_weight.as_ref().map(|missing| ("weight", missing.to_string())),
            );
        }
        let sits_out = self.sits_out.iter();
        facts.extend(sits_out.map(|(agency, why)| ("inactive", format!("{agency}: {why}"))));
        facts.push(("survivors", self.survivors_last.join(", ")));
        facts.extend(self.mean_weight_share.map(|share| ("weight", describe_weight_share(share))));
        let rows = self.row_account.as_ref().map(RowAccount::summary);
        facts.extend(rows.into_iter().chain(self.row_note.clone()).map(|line| ("data", line)));
        facts.extend(self.tasks.iter().map(|line| ("task", line.clone())));
        let warnings = self.row_warnings.iter();
        facts.extend(warnings.map(|warning| ("warning", warning.clone())));
        facts.push(("fairness", self.describe_fairness()));
        Section::new("Status").with_subject(&self.to_line()).facts(facts)
    }

    /// Describes the submitter and the submission time.
    pub fn describe_submission(&self) -> String {
        match self.submitted_at.get(..16) {
            Some(minute) => format!("{} on {} UTC", self.submitter, minute.replace('T', " at ")),
            None => self.submitter.clone(),
        }
    }

    /// Lists the job's first few lost objects with the remedy. Returns an empty string if there are none.
    fn describe_lost_objects(&self) -> String {
        let (shown, others) =
            self.lost_objects.split_at(self.lost_objects.len().min(MAX_LOST_OBJECTS_SHOWN));
        let others =
            if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        if shown.is_empty() {
            return String::new();
        }
        format!(
            "{}{others}: ask an operator to run `tributary aggregator store check`",
            shown.join(", ")
        )
    }

    /// Summarises whether the model passed its fairness gate. Returns an empty string if the job has no fairness
    /// results.
    fn describe_fairness(&self) -> String {
        let Some(results) = &self.fairness else { return String::new() };
        format!(
            "{} (`tributary model fairness show {}`)",
            Fairness::summarise_json(results),
            self.id
        )
    }
}

/// Explains why a job is stalled, given the cause from [`Store::stalled_jobs`](tributary_store::Store::stalled_jobs).
pub(crate) fn describe_write_failure(cause: &str) -> String {
    format!("the aggregator cannot write its state, {cause}")
}

/// Explains that a node refuses to connect because its budget ledger is behind the agency's last known ledger entry.
pub fn describe_stale_ledger(since: i64) -> String {
    format!(
        "its node has refused to connect since {}, because its budget ledger is out of date; the agency must act \
         (`tributary node status`)",
        format_utc(since)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A status as sent by an aggregator of version 0.1.0.
    const LEGACY_STATUS_JSON: &str = r#"{"id":"toy-1","name":"toy","submitter":"local","state":"waiting",
        "reason":"waiting for agencies with dataset toy: nih","round":0,"rounds":0,"attempt":0,"step":"",
        "waiting_for":[],"missing":[],"sits_out":{},"survivors_last":[]}"#;

    #[test]
    fn older_status_parses_and_queue_position_is_shown() {
        let mut status: JobStatus = serde_json::from_str(LEGACY_STATUS_JSON).unwrap();
        assert_eq!(status.section().to_string().lines().next(), Some("toy-1  toy  waiting"));
        assert!(!status.section().to_string().contains("jobs ahead"));
        assert!(!status.section().to_string().contains("continues"));
        assert!(!status.section().to_string().contains("hash"));
        status.hash = Some("603fdff3de6a".to_owned() + &"0".repeat(52));
        assert!(status.section().to_string().contains("\n  hash          603fdff3de6a\n"));
        status.from_job = Some("toy-0".to_owned());
        status.held = true;
        status.before = vec!["a-1".to_owned(), "b-2".to_owned()];
        let text = status.section().to_string();
        assert!(text.starts_with("toy-1  toy  waiting  held\n"), "{text}");
        assert!(text.contains("jobs ahead    a-1, b-2"), "{text}");
        assert!(text.contains("continues     toy-0"), "{text}");
        // Excluded agencies are still reported after the job ends.
        status.state = JobState::Done;
        status.sits_out.insert("va".to_owned(), "excluded".to_owned());
        assert!(status.section().to_string().contains("inactive      va: excluded"));
    }

    #[test]
    fn cancelled_job_is_cancelled_in_text_and_failed_in_json() {
        let ended = |reason: &str| {
            let json = LEGACY_STATUS_JSON.replace(r#""waiting""#, r#""failed""#);
            JobStatus::from_remote_json(&json.replace("waiting for agencies", reason)).unwrap()
        };
        let cancelled = ended("cancelled by ada");
        assert_eq!(cancelled.to_line(), "toy-1  toy  cancelled");
        assert_eq!(serde_json::to_value(&cancelled).unwrap()["state"], "failed");
        assert_eq!(ended("no quorum").describe_state(), "failed");
    }

    #[test]
    fn remote_status_is_stripped_of_control_characters() {
        let status = LEGACY_STATUS_JSON
            .replace("toy: nih", r"toy: \u001b[2Jnih\u202e")
            .replace(r#""sits_out":{}"#, r#""sits_out":{"va\u0007":"late\r"}"#);
        let status = JobStatus::from_remote_json(&status).unwrap();
        assert_eq!(status.reason, "waiting for agencies with dataset toy:  [2Jnih ");
        assert_eq!(status.sits_out["va "], "late ");
        assert_eq!(JobStatus::from_remote_json(LEGACY_STATUS_JSON).unwrap().id, "toy-1");
        // The job file keeps its zero-width non-joiner (U+200C), because a value without it would name a different
        // fairness group. Only the escape character is replaced.
        let file = r#""specification":"a = \"\u0645\u200c\"\n\u001b","id""#;
        let status =
            JobStatus::from_remote_json(&LEGACY_STATUS_JSON.replacen("\"id\"", file, 1)).unwrap();
        assert_eq!(status.specification.unwrap(), "a = \"\u{645}\u{200c}\"\n ");
    }
}
