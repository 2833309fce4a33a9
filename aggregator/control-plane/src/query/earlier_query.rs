//! Finds an earlier job with the same query. A query job's name is derived from the query and its agencies, so the
//! search is by name.

use tributary_job::Manifest;
use tributary_store::JobState;

use super::{MissingAgencies, PreparedQuery, QueryRefusal};
use crate::jobs::status::JobStatus;
use crate::planning::selection::MIN_AGENCIES;

/// An earlier job with the same query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EarlierQuery {
    /// The job's identifier.
    pub job: String,
    /// The agencies that the job queries.
    pub agencies: Vec<String>,
    /// The refusals that agencies gave to earlier jobs with this query. Each refusing agency is left out of `agencies`.
    pub refused: Vec<QueryRefusal>,
    /// Whether the job has finished successfully.
    pub is_done: bool,
}

/// Searches `jobs`, given oldest first, for a finished or active job with the same query, whose answer the user may have.
/// It looks first for a job over all eligible agencies, and then for one over only the connected agencies. If an agency refused such a
/// job, it also looks for a job without that agency.
pub fn find_earlier_query(prepared: &PreparedQuery, jobs: &[JobStatus]) -> Option<EarlierQuery> {
    [prepared.eligible_agencies(), prepared.connected_agencies()]
        .into_iter()
        .find_map(|agencies| find_for_agencies(prepared, agencies, jobs))
}

fn find_for_agencies(
    prepared: &PreparedQuery,
    mut agencies: Vec<String>,
    jobs: &[JobStatus],
) -> Option<EarlierQuery> {
    let mut refused = Vec::new();
    while agencies.len() >= MIN_AGENCIES {
        let name = prepared.job(&agencies).ok()?.name;
        // The newest first.
        let same_name: Vec<&JobStatus> =
            jobs.iter().rev().filter(|job| job.name == name && !job.restricted).collect();
        // The answer of an archived job can no longer be read from the aggregator's store.
        let is_done = |job: &JobStatus| job.state == JobState::Done && job.archived_at.is_none();
        if let Some(job) = same_name.iter().find(|job| is_done(job) || is_progressing(job)) {
            let (job, is_done) = (job.id.clone(), job.state == JobState::Done);
            return Some(EarlierQuery { job, agencies, refused, is_done });
        }
        let refusal = QueryRefusal::from_status(same_name.first()?)
            .filter(|refusal| !refusal.is_about_study() && !refusal.is_about_keys())?;
        // A job that only shares the name may have been refused by an agency that is not in `agencies`. The search then
        // ends.
        agencies.remove(agencies.iter().position(|agency| *agency == refusal.agency)?);
        refused.push(refusal);
    }
    None
}

/// Whether a manifest belongs to the job with this identifier. The manifest's nonce must equal the identifier, and a
/// query job's name must be the one derived from its query and agencies.
pub fn is_manifest_of(manifest: &Manifest, job: &str) -> bool {
    let spec = &manifest.spec;
    manifest.nonce == job && job.starts_with(&spec.name) && !spec.has_name_of_another_query()
}

/// Whether a job can be expected to produce an answer.
fn is_progressing(job: &JobStatus) -> bool {
    match job.state {
        JobState::Waiting => MissingAgencies::from_status(job).is_none() && !job.held,
        state => state == JobState::Training,
    }
}
