//! The privacy statement of a run, and its comparison with the evidence.
//!
//! The job log must not show more attempts than the statement counts; the logged attempts are reported in the run's
//! `Summary`, not in the statement.

use std::path::Path;

use tributary_dp::{PrivacyStatement, Simulation};
use tributary_evidence::charges::Charges;
use tributary_evidence::replay::Replay;
use tributary_evidence::statement;
pub use tributary_evidence::statement::FILE;
use tributary_federation::error::{SimulationError, read_text};

/// The suffix with which earlier versions of Tributary marked the software version in a simulation's privacy statement.
/// It is stored and read back: never reword it.
const SIMULATED: &str =
    " (SIMULATION: noise from a public seed; nothing this run put out is protected)";

/// Builds the privacy statement of a run.
///
/// # Errors
/// If privacy accounting fails, or the job log shows more attempts than the plan reserves.
pub fn build(Replay { job, job_log, .. }: &Replay) -> Result<PrivacyStatement, SimulationError> {
    let plan = job.plan();
    if let Some(reserved) = &plan.privacy {
        for (kind, attempts) in Charges::from_log(job_log, plan).by_kind() {
            if attempts > reserved.release(kind.name()).map_or(0, |planned| planned.count) {
                let kind = kind.name();
                let text = format!(
                    "the job log shows {attempts} {kind} attempts, more than the plan reserves"
                );
                return Err(SimulationError::evidence("record", text));
            }
        }
    }
    let statement =
        statement::build(job).map_err(|e| SimulationError::evidence("privacy statement", e))?;
    // A module without steps trains as a strategy does, under the same assumption.
    let runs_own_code =
        job.spec().training.strategy.is_some() || job.spec().model.python_module().is_some();
    Ok(match (job.manifest().is_simulated(), job_log.unmasked) {
        (false, _) => statement,
        (true, false) => statement.simulated(Simulation::Masked),
        (true, true) if runs_own_code => statement.simulated(Simulation::Strategy),
        (true, true) => statement.simulated(Simulation::Unmasked),
    })
}

/// Parses a privacy statement without verifying its claims.
///
/// # Errors
/// If the file cannot be read, or is not a privacy statement.
pub fn read(path: &Path) -> Result<PrivacyStatement, SimulationError> {
    let refuse = |e: serde_json::Error| {
        let problem = format!("not a privacy statement: {e}");
        SimulationError::evidence(path.display().to_string(), problem)
    };
    serde_json::from_str(&read_text(path)?).map_err(refuse)
}

/// Verifies a stored statement: recomputes every claim, and checks that it covers this run and all its attempts.
///
/// # Errors
/// If a claim is incorrect. The message names the first incorrect claim.
pub fn check(path: &Path, replayed: &Replay) -> Result<PrivacyStatement, SimulationError> {
    let refuse = |problem: String| SimulationError::evidence(path.display().to_string(), problem);
    let stated = read(path)?;
    stated.verify().map_err(|e| refuse(e.to_string()))?;
    let derived = build(replayed)?;
    let has_legacy_simulation_mark =
        stated.simulation.is_none() && stated.software.ends_with(SIMULATED);
    if derived.simulation != stated.simulation
        && !(derived.simulation.is_some() && has_legacy_simulation_mark)
    {
        return Err(refuse(
            "the privacy statement differs from the evidence on whether, or how, the run was simulated".into(),
        ));
    }
    if stated.bounds_from_table != derived.bounds_from_table {
        return Err(refuse(
            "the privacy statement differs from the job on whether bounds were read from a table"
                .into(),
        ));
    }
    if stated.about.job_hash != derived.about.job_hash {
        return Err(refuse("the privacy statement belongs to another job".into()));
    }
    if stated.about.unit != derived.about.unit || stated.mode != derived.mode {
        return Err(refuse(
            "the statement's privacy mode or privacy unit differs from the job's".into(),
        ));
    }
    if stated.claims.is_some() {
        let (claimed, reserved_job) = (stated.job(), derived.job());
        let (claimed, reserved_job) = (
            claimed.map_err(|e| refuse(e.to_string()))?,
            reserved_job.map_err(|e| refuse(e.to_string()))?,
        );
        if claimed.main.count != reserved_job.main.count {
            return Err(refuse(format!(
                "the privacy statement counts {} {} releases, but the plan reserves {}",
                claimed.main.count, reserved_job.main.kind, reserved_job.main.count
            )));
        }
        if claimed != reserved_job {
            return Err(refuse("the privacy statement's parameters do not match the job".into()));
        }
    }
    if stated.wording() != derived.wording() {
        return Err(refuse(
            "the privacy statement's format does not match the job's manifest version".into(),
        ));
    }
    Ok(stated)
}
