//! Fits a drafted job to `--hours`, for real agencies that have the scenario's tables.

use tributary_drafting::Decision;
use tributary_drafting::hours::TimedDraft;
use tributary_federation::error::{SimulationError, write_file};
use tributary_scenario_loader::scenario::Scenario;
use tributary_settings::edit::{self, Setting};

/// Rewrites the scenario's job file, whose text is `draft`. The settings `stated` are kept.
pub(super) fn fit_job(
    scenario: &Scenario,
    draft: &str,
    stated: &[Setting],
    hours: f64,
) -> Result<Decision, SimulationError> {
    let job = scenario.written.outline_for_reading();
    let folder = tempfile::tempdir().map_err(|error| {
        problem(format!("cannot create a temporary folder for the agencies' tables: {error}"))
    })?;
    let data = scenario.data_with_notes(folder.path(), &mut |_| ())?;
    let tables = data
        .load(&job.agencies, &job.data)
        .map_err(|error| scenario.explain_error(error, &job.data))?;
    let timed = TimedDraft {
        job: &scenario.written.to_toml().map_err(problem)?,
        stated,
        declared: &tables.declared_records(job.privacy.mode),
        tables: &tables.measure(&job),
    };
    let fit = timed.fit(hours).map_err(problem)?;
    let fitted = edit::apply(draft, &fit.settings, &[]).map_err(problem)?;
    write_file(&scenario.job_path, fitted.as_bytes())?;
    Ok(fit.decision)
}

fn problem(error: impl std::fmt::Display) -> SimulationError {
    SimulationError::Settings(error.to_string())
}
