//! The release that real agencies would make of a question: from the same job and its plan.

use tributary_dp::Release;
use tributary_job::query::QuerySpec;
use tributary_job::{JobSpec, Plan};
use tributary_sql::DELTA;

use crate::error::SimulationError;

/// Rows of an agency where nothing has been read.
const ASSUMED_ROWS: u64 = 1_000_000;

/// Of so many agencies, with the rows of each, or none if nothing has been read.
pub(super) fn release(
    spec: &QuerySpec,
    agencies: usize,
    rows: &[u64],
) -> Result<Release, SimulationError> {
    let (job, declared) = simulated_job(spec, agencies, rows)?;
    let plan = Plan::expected(&job, &declared, false).map_err(SimulationError::settings)?;
    let release = plan.main().release().cloned();
    release.ok_or_else(|| SimulationError::settings("a question without noise has no release"))
}

/// Returns the job that would ask so many real agencies, and the rows that they would declare.
pub(super) fn simulated_job(
    spec: &QuerySpec,
    agencies: usize,
    rows: &[u64],
) -> Result<(JobSpec, Vec<u64>), SimulationError> {
    let settings = SimulationError::Settings;
    if agencies < 3 {
        let exact = if spec.analysis.is_some() { "--epsilon none" } else { "--noise 0" };
        return Err(settings(format!(
            "{agencies} agencies: in a sum over fewer than three, one that works with the aggregator would see another's \
             part. {exact} answers exactly, and protects nothing"
        )));
    }
    // No number depends on names, and folders and files may have any.
    let names: Vec<String> = (0..agencies).map(|agency| format!("agency{agency}")).collect();
    let declared = |agency: usize| rows.get(agency).map_or(ASSUMED_ROWS, |rows| (*rows).max(1));
    let declared: Vec<u64> = (0..agencies).map(declared).collect();
    let job = JobSpec::question(spec.clone(), "table", &names, DELTA);
    Ok((job.map_err(SimulationError::settings)?, declared))
}
