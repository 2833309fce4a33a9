//! Finds an earlier job with the same query. A query job's name is derived from the query and its agencies, so the
//! search is by name.

use tributary_job::Manifest;
use tributary_store::JobState;

use super::{Inquiry, LEAST_AGENCIES, Missing, Refused};
use crate::jobs::status::JobStatus;

/// An earlier job with the same query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Remembered {
    /// Its identifier.
    pub job: String,
    /// The agencies that it asks.
    pub agencies: Vec<String>,
    /// The refusals that led to this set of agencies.
    pub refused: Vec<Refused>,
    /// Whether it is done.
    pub is_done: bool,
}

/// Searches `jobs`, given oldest first, for a finished or active job with the same query. It tries all eligible
/// agencies and then the connected ones, each also without agencies that refused earlier.
pub fn remembered(inquiry: &Inquiry, jobs: &[JobStatus]) -> Option<Remembered> {
    let everybody = inquiry.agencies.iter().map(|agency| agency.name.clone()).collect();
    [everybody, inquiry.there()].into_iter().find_map(|agencies| of(inquiry, agencies, jobs))
}

fn of(inquiry: &Inquiry, mut agencies: Vec<String>, jobs: &[JobStatus]) -> Option<Remembered> {
    let mut refused = Vec::new();
    while agencies.len() >= LEAST_AGENCIES {
        let name = inquiry.job(&agencies).ok()?.name;
        // The newest first.
        let same: Vec<&JobStatus> = jobs.iter().rev().filter(|job| job.name == name).collect();
        // The answer of an archived job cannot be read here any more.
        let done = same.iter().find(|job| job.state == JobState::Done && job.archived_at.is_none());
        if let Some(job) = done.or_else(|| same.iter().find(|job| goes_on(job))) {
            let (job, is_done) = (job.id.clone(), job.state == JobState::Done);
            return Some(Remembered { job, agencies, refused, is_done });
        }
        let refusal = Refused::of(same.first()?).filter(|r| !r.is_about_study())?;
        agencies.retain(|agency| *agency != refusal.agency);
        refused.push(refusal);
    }
    None
}

/// Whether a manifest belongs to the job with this identifier. Its nonce must be the identifier, and a query's name
/// must match its content and agencies.
pub fn is_of(manifest: &Manifest, job: &str) -> bool {
    let spec = &manifest.spec;
    manifest.nonce == job && job.starts_with(&spec.name) && !spec.has_name_of_another_question()
}

/// Whether a job can be expected to produce an answer.
fn goes_on(job: &JobStatus) -> bool {
    match job.state {
        JobState::Waiting => Missing::of(job).is_none() && !job.held,
        state => state == JobState::Training,
    }
}
