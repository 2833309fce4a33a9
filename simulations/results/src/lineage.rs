//! The lineage of the model that a run produced, built from a replay of the run's evidence.
//!
//! If the run continued an earlier job's model, that part of the lineage is verified against the earlier job's
//! evidence.

use tributary_evidence::{sources, withdrawals};
use tributary_model_files::provenance::Lineage;
use tributary_value::calendar::format_utc_date;

use tributary_evidence::replay::Replay;
use tributary_federation::error::SimulationError;
use tributary_federation::evidence::RunDir;

/// Builds the lineage of a run. `parent` is the lineage of the job whose model it continued, if any.
///
/// # Errors
/// [`SimulationError::Evidence`] if a source statement is invalid or missing, or `parent` is not the lineage of the job
/// that the run continued.
pub fn build(
    run: &RunDir,
    replayed: &Replay,
    parent: Option<Lineage>,
) -> Result<Lineage, SimulationError> {
    let contributing_rounds = Lineage::contributing_rounds(&replayed.job, &replayed.state);
    let rounds = replayed.job_log.rounds.iter().map(|round| &round.entry);
    let mut rounds: Vec<_> = rounds.map(|entry| (entry.round, entry.survivors.clone())).collect();
    // As at the aggregator, a round that a restore has lost counts for every agency that it may include.
    for lost in &replayed.job_log.recoveries {
        rounds.extend(lost.rounds().map(|round| (round, lost.agencies.clone())));
    }
    rounds.sort_by_key(|(round, _)| *round);
    let sources = sources(run, replayed)?;
    let withdrawn = withdrawals(run, &replayed.job)?.into_iter();
    let withdrawn =
        withdrawn.map(|withdrawal| (withdrawal.agency, format_utc_date(withdrawal.at))).collect();
    Lineage::from_rounds(&replayed.job, contributing_rounds, &rounds, &sources, &withdrawn, parent)
        .map_err(|problem| SimulationError::evidence("lineage", problem))
}
