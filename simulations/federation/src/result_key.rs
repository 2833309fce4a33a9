//! The cache key of a stored result: a hash of all its inputs.

use tributary_job::{JobSpec, json};

use crate::error::SimulationError;

/// The version in the keys of cached results and simulation checkpoints.
///
/// It is independent of the software version, so stored results survive an upgrade. Change it when the same job gives other
/// results, as it does under a new manifest version.
pub const KEY_VERSION: &str = "0.10.0";

/// Hash of a job and of everything else that a result depends on (`others`). `domain` is the hash's domain separation
/// label.
pub fn key(domain: &str, job: &JobSpec, others: &[&[u8]]) -> Result<String, SimulationError> {
    let job = json::job_to_string(job).map_err(SimulationError::settings)?;
    let parts: Vec<&[u8]> = [job.as_bytes()].into_iter().chain(others.iter().copied()).collect();
    Ok(hex::encode(tributary_secagg::hash(domain, &parts).0))
}
