//! Derives a query's release (the parameters of its privacy mechanism) from the job and plan that real agencies would
//! use.

use tributary_dp::Release;
use tributary_job::query::QuerySpec;
use tributary_job::{JobSpec, Plan};
use tributary_sql::DELTA;

use crate::error::SimulationError;

/// Assumed rows per agency if the tables have not been read.
const ASSUMED_ROWS: u64 = 1_000_000;

/// Returns the release of a query. `rows` holds each agency's row count, and is empty if the tables have not been read.
pub(super) fn release(
    spec: &QuerySpec,
    agencies: usize,
    rows: &[u64],
) -> Result<Release, SimulationError> {
    let (job, declared) = simulated_job(spec, agencies, rows)?;
    let plan = Plan::expected(&job, &declared, false).map_err(SimulationError::settings)?;
    let release = plan.main().release().cloned();
    release.ok_or_else(|| SimulationError::settings("a query without noise has no release"))
}

/// Sets the smallest noise multiplier with which the query costs `epsilon`.
pub(super) fn calibrate(
    spec: &mut QuerySpec,
    agencies: usize,
    rows: &[u64],
    epsilon: f64,
) -> Result<(), SimulationError> {
    let (job, declared) = simulated_job(spec, agencies, rows)?;
    spec.noise_multiplier =
        Plan::noise_for_epsilon(&job, &declared, epsilon).map_err(SimulationError::settings)?;
    Ok(())
}

/// Returns the job that would query `agencies` real agencies, and their declared row counts.
pub(super) fn simulated_job(
    spec: &QuerySpec,
    agencies: usize,
    rows: &[u64],
) -> Result<(JobSpec, Vec<u64>), SimulationError> {
    let settings_error = SimulationError::Settings;
    if agencies < 3 {
        let no_noise_option = if spec.analysis.is_some() { "--epsilon none" } else { "--noise 0" };
        return Err(settings_error(format!(
            "too few agencies ({agencies}): in a sum over fewer than three, an agency that colludes with the \
             aggregator would see another agency's contribution. {no_noise_option} gives the exact answer, with no \
             privacy protection"
        )));
    }
    // Use generated names: the plan does not depend on names, and folder names may be invalid in a job.
    let names: Vec<String> = (0..agencies).map(|agency| format!("agency{agency}")).collect();
    let declared = |agency: usize| rows.get(agency).map_or(ASSUMED_ROWS, |rows| (*rows).max(1));
    let declared: Vec<u64> = (0..agencies).map(declared).collect();
    let job = JobSpec::from_query(spec.clone(), "table", &names, DELTA);
    Ok((job.map_err(SimulationError::settings)?, declared))
}
