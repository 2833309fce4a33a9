//! The summary that the state keeps of a job whose log, sums and model were archived.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tributary_ledger::Head;
use tributary_store::{Job, StoreError};
use tributary_value::calendar::format_utc_date;

use crate::error::OperationError;

/// The data needed to recognise the archived evidence and to report the agencies whose data trained the model.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveSummary {
    /// When the job was archived, Unix seconds.
    pub at: i64,
    /// The folder into which its evidence was written.
    pub folder: String,
    /// The head of the job log; `None` if the job never started or its evidence did not verify.
    pub head: Option<Head>,
    /// The certified rounds behind its model or answer.
    pub rounds: u32,
    /// For each agency, the inclusive ranges of consecutive rounds in which it took part.
    pub attendance: BTreeMap<String, Vec<(u32, u32)>>,
}

impl ArchiveSummary {
    /// The summary of a job; `None` unless it is archived.
    ///
    /// # Errors
    /// If the stored text is damaged.
    pub fn from_job(job: &Job) -> Result<Option<Self>, StoreError> {
        let summary = job.archive.as_deref().map(serde_json::from_str).transpose();
        summary.map_err(|_| StoreError::Corrupt("job.archive"))
    }

    /// Turns ascending round numbers into runs, as [`Self::attendance`] has them.
    pub fn runs(rounds: &[u32]) -> Vec<(u32, u32)> {
        let runs = rounds.chunk_by(|round, next| round.checked_add(1) == Some(*next));
        runs.filter_map(|run| Some((*run.first()?, *run.last()?))).collect()
    }

    /// The rounds in which each agency took part.
    pub fn rounds_by_agency(&self) -> BTreeMap<String, Vec<u32>> {
        let rounds = |runs: &[(u32, u32)]| runs.iter().flat_map(|&(a, b)| a..=b).collect();
        self.attendance.iter().map(|(agency, runs)| (agency.clone(), rounds(runs))).collect()
    }
}

/// Refuses a job whose log, sums and model are in an archive.
///
/// # Errors
/// [`OperationError::Refused`] with the way to get them back.
pub fn require_data(job: &Job) -> Result<(), OperationError> {
    let Some(summary) = ArchiveSummary::from_job(job)? else { return Ok(()) };
    Err(OperationError::Refused(format!(
        "job {id} was archived on {}: an operator has its evidence, and can restore it with `aggregator job \
         unarchive {id}`",
        format_utc_date(summary.at),
        id = job.id
    )))
}
