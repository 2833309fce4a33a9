//! The cache key of a stored result: a hash of all its inputs.

use tributary_job::{JobSpec, json};

use crate::error::SimulationError;

/// Hash of a job and of everything else that a result depends on.
pub fn key(domain: &str, job: &JobSpec, others: &[&[u8]]) -> Result<String, SimulationError> {
    let job = json::job_to_string(job).map_err(SimulationError::settings)?;
    let parts: Vec<&[u8]> = [job.as_bytes()].into_iter().chain(others.iter().copied()).collect();
    Ok(hex::encode(tributary_secagg::hash(domain, &parts).0))
}
