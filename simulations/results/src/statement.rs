//! The privacy statement of a run, based on the budget that its agencies reserved.
//!
//! The job log is written by the aggregator, which is not trusted and could omit attempts. The statement's privacy
//! claims therefore use the maximum number of attempts that the plan lets nodes charge. The job log must not show more
//! attempts than that; the logged attempts are reported in the run's `Summary`, not in the statement.

use std::path::Path;

use tributary_dp::{Identification, PrivacyStatement, Simulation};
use tributary_job::spec::BoundsFrom;

use tributary_evidence::charges::Charges;
use tributary_evidence::replay::Replay;
use tributary_federation::error::{SimulationError, read_text};

/// Name of the statement in a results folder.
pub const FILE: &str = "privacy-statement.json";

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
    let refuse = |e: tributary_dp::DpError| SimulationError::evidence("privacy statement", e);
    let about = Identification {
        unit: plan.main().unit,
        job_hash: Some(job.hash().to_string()),
        book_hash: None,
        audit_lower_bound: None,
    };
    let statement = match &plan.privacy {
        Some(reserved) => {
            for (kind, attempts) in Charges::from_log(job_log, plan).by_kind() {
                if attempts > reserved.release(kind.name()).map_or(0, |planned| planned.count) {
                    let kind = kind.name();
                    let text = format!(
                        "the job log shows {attempts} {kind} attempts, more than the plan reserves"
                    );
                    return Err(SimulationError::evidence("record", text));
                }
            }
            PrivacyStatement::for_job_in(job.wording(), reserved, about).map_err(refuse)?
        }
        None => PrivacyStatement::for_plain_job_in(job.wording(), about),
    };
    let statement = match (job.manifest().is_simulated(), job_log.unmasked) {
        (false, _) => statement,
        (true, false) => statement.simulated(Simulation::Masked),
        (true, true) => statement.simulated(Simulation::Unmasked),
    };
    Ok(match job.spec().data.bounds_from {
        BoundsFrom::Public => statement,
        BoundsFrom::Table => statement.with_table_bounds(),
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
