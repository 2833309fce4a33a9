//! Reconstructs a job's sequence of dataset versions and approvals from the audit log.
//!
//! This module uses no files or database. `audit verify` checks the log's integrity.

use std::collections::BTreeSet;

use anyhow::ensure;
use serde::Serialize;
use tributary_job::source::{SignedSource, SourceStatement};
use tributary_ledger::Entry;

use crate::state::audit::{Event, event};

/// This agency's participation in a job, as recorded in its audit log.
#[derive(Debug, Serialize)]
pub(super) struct RecordedJob {
    /// The job's hash, in hex.
    pub(super) job: String,
    pub(super) name: String,
    pub(super) dataset: String,
    /// Privacy mode.
    pub(super) mode: String,
    /// The planned epsilon. Absent in mode `none`.
    pub(super) epsilon: Option<f64>,
    /// The job's periods, in chronological order.
    pub(super) parts: Vec<JobPeriod>,
    /// When and how the job ended at this node.
    pub(super) ended: Option<JobEnding>,
}

/// A period in which a job used the same dataset version, dataset card and approval.
#[derive(Debug, Serialize)]
pub(super) struct JobPeriod {
    /// Start time, in RFC 3339 format.
    pub(super) from: String,
    /// End time, in RFC 3339 format. Absent while the period continues.
    pub(super) to: Option<String>,
    /// The version of the contents, which only this agency knows.
    pub(super) dataset_version: String,
    /// The basis on which the job was approved.
    pub(super) grounds: String,
    /// The source statement, in which the agency signed the registration, card and approval that it used. Absent in
    /// logs of earlier software versions.
    pub(super) statement: Option<SourceStatement>,
    /// The number of distinct rounds in which at least one attempt was charged to the privacy budget.
    pub(super) rounds_charged: usize,
    pub(super) attempts_charged: u32,
    /// The time at which the log first records that `dataset_version` was replaced by another version.
    pub(super) changed: Option<String>,
    #[serde(skip)]
    rounds: BTreeSet<u32>,
}

/// The end of a job.
#[derive(Debug, Serialize)]
pub(super) struct JobEnding {
    pub(super) at: String,
    pub(super) outcome: String,
}

/// Finds the unique accepted job with this hash prefix in lines of the audit log.
pub(super) fn find(lines: &[String], prefix: &str) -> anyhow::Result<Option<RecordedJob>> {
    let mut found: Option<RecordedJob> = None;
    for line in lines {
        let entry: Entry = serde_json::from_str(line)?;
        // Skip event kinds that only newer software versions know.
        let Ok(event) = Event::from_body(&entry.body) else { continue };
        if let Event::JobAccepted { job, .. } = &event
            && job.hash.starts_with(prefix)
            && found.as_ref().is_none_or(|known| known.job != job.hash)
        {
            ensure!(
                found.is_none(),
                "more than one job begins with {prefix:?}: give more of the hash"
            );
            found = Some(RecordedJob::from_event(job));
        }
        if let Some(job) = &mut found {
            job.apply_event(entry.at, event);
        }
    }
    Ok(found)
}

impl RecordedJob {
    fn from_event(job: &event::Job) -> Self {
        Self {
            job: job.hash.clone(),
            name: job.name.clone(),
            dataset: job.dataset.clone(),
            mode: job.mode.clone(),
            epsilon: job.epsilon,
            parts: Vec::new(),
            ended: None,
        }
    }

    fn apply_event(&mut self, at: String, event: Event) {
        match event {
            Event::JobAccepted { job, grounds, dataset_version, source }
                if job.hash == self.job =>
            {
                self.start_period(
                    at,
                    grounds,
                    dataset_version,
                    source.as_ref().and_then(parse_statement),
                );
            }
            Event::JobResumed { job, grounds, dataset_version, source } if job == self.job => {
                let stated = source.as_ref().and_then(parse_statement);
                // Up to release 0.7.0, the statement names the contents.
                let legacy = || stated.as_ref().map(|stated| stated.table_version().to_owned());
                if let Some(version) = dataset_version.or_else(legacy) {
                    let statement = stated.or_else(|| self.parts.last()?.statement.clone());
                    self.start_period(at, grounds, version, statement);
                }
            }
            Event::Release { job, round, .. } if job == self.job => {
                if let Some(period) = self.parts.last_mut() {
                    period.rounds.insert(round);
                    period.rounds_charged = period.rounds.len();
                    period.attempts_charged += 1;
                }
            }
            Event::JobEnded { job, outcome } if job == self.job => {
                if let Some(period) = self.parts.last_mut() {
                    period.to = Some(at.clone());
                }
                self.ended = Some(JobEnding { at, outcome });
            }
            Event::DatasetChanged { dataset, was, .. }
            | Event::DatasetMapped { dataset, was, .. }
                if dataset == self.dataset =>
            {
                let parts = self.parts.iter_mut().filter(|period| period.dataset_version == was);
                parts.for_each(|period| _ = period.changed.get_or_insert_with(|| at.clone()));
            }
            _ => {}
        }
    }

    /// Starts a new period, unless its dataset version and source statement equal those of the current period, as after
    /// a node restart.
    fn start_period(
        &mut self,
        from: String,
        grounds: String,
        dataset_version: String,
        statement: Option<SourceStatement>,
    ) {
        if let Some(last) = self.parts.last_mut() {
            if last.dataset_version == dataset_version && last.statement == statement {
                return;
            }
            last.to = Some(from.clone());
        }
        self.parts.push(JobPeriod {
            from,
            to: None,
            dataset_version,
            grounds,
            statement,
            rounds_charged: 0,
            attempts_charged: 0,
            changed: None,
            rounds: BTreeSet::new(),
        });
    }
}

/// Parses a source statement without verifying its signature, because the audit log that contains the statement is
/// signed with the same key.
fn parse_statement(source: &SignedSource) -> Option<SourceStatement> {
    serde_json::from_str(&source.statement).ok()
}
