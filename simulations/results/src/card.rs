//! Builds the model card of a replayed run, and verifies a stored card against the rebuilt one.
//!
//! The card is computed only from verified evidence. A stored card is never trusted.

use std::path::Path;

use serde_json::Value;
use tributary_evidence::replay::Replay;
use tributary_federation::error::{SimulationError, read_text};
use tributary_federation::evidence::RunDir;
use tributary_job::source::SignedSource;
use tributary_model_files::card::{self, ModelCard, first_difference};

use crate::lineage;

/// Builds the model card of a run.
///
/// # Errors
/// If privacy accounting fails.
pub fn build(replayed: &Replay) -> Result<ModelCard, SimulationError> {
    build_with(replayed, &[])
}

/// As [`build`], but allows for the records that agencies withheld, as the run's source statements say.
///
/// # Errors
/// If privacy accounting fails, or a source statement is invalid or missing.
pub fn build_from_run(run: &RunDir, replayed: &Replay) -> Result<ModelCard, SimulationError> {
    build_with(replayed, &tributary_evidence::sources(run, replayed)?)
}

fn build_with(replayed: &Replay, sources: &[SignedSource]) -> Result<ModelCard, SimulationError> {
    let card = ModelCard::with_sources(&replayed.job, &replayed.state, replayed.sums(), sources);
    let mut card = card.map_err(|e| SimulationError::evidence("model card", e))?;
    card.warning =
        replayed.job.manifest().is_simulated().then(|| card.simulation_warning().to_owned());
    let strategy = replayed.job.spec().training.strategy.as_ref();
    if let Some((warning, strategy)) = card.warning.as_mut().zip(strategy) {
        *warning +=
            &format!(" The Python strategy {:?} replaced parts of the training.", strategy.name);
    }
    // A simulation without masks or noise may take sums over subsets of the agencies (a sampled cohort, or the groups
    // into which a defence divides them). The evidence does not record the minimum size of these subsets, so the card
    // claims no minimum.
    if replayed.job_log.unmasked && replayed.job.plan().privacy.is_none() {
        card.silos.min_survivors = 0;
    }
    let (rounds, by_agency) =
        (replayed.job_log.certified_rounds(), replayed.job_log.rounds_by_agency());
    let rounds_with = |agency: &str| by_agency.get(agency).copied().unwrap_or(0);
    card.row_warnings.extend(missing_targets_warning(replayed));
    let mut card = card.with_participation(&replayed.job, rounds, rounds_with);
    // An agency that a simulation has not sampled has missed nothing. The run's summary counts the dropouts.
    let (log, agencies) = (&replayed.job_log, replayed.job.manifest().roster.len());
    if log.unmasked && log.rounds.iter().any(|round| round.entry.cohort.len() < agencies) {
        card.silos.missed_rounds.clear();
    }
    Ok(card)
}

/// Returns the warning about the targets whose agencies were missing from a run's rounds, if there are any.
pub(crate) fn missing_targets_warning(replayed: &Replay) -> Option<String> {
    let (manifest, log) = (replayed.job.manifest(), &replayed.job_log);
    card::missing_targets_warning(manifest, log.certified_rounds(), |any| log.rounds_with_any(any))
}

/// Verifies a stored card against the run. If the card's Markdown page is present, verifies that it matches the card.
/// Returns the card.
///
/// # Errors
/// [`SimulationError::Evidence`] with the first mismatch.
pub fn check(path: &Path, run: &RunDir, replayed: &Replay) -> Result<ModelCard, SimulationError> {
    let stated = check_figures(path, run, replayed)?;
    if !terms_match(&stated, run, replayed)? {
        let problem = "differs from the evidence on the terms, markings or withdrawals of its data";
        return Err(SimulationError::evidence(path.display().to_string(), problem));
    }
    let page = path.with_file_name(card::MARKDOWN);
    if !page.is_file() || read_text(&page)? == stated.to_string() {
        return Ok(stated);
    }
    let problem = format!("does not match {FILE}, which is valid: export the model again");
    Err(SimulationError::evidence(page.display().to_string(), problem))
}

/// Returns whether a card's terms of use, data markings and dataset withdrawals match the agencies' statements. For a
/// model that continues another job, the run's evidence does not cover all datasets, so this function returns true, and
/// the lineage in the model's signed release is checked instead.
fn terms_match(
    stated: &ModelCard,
    run: &RunDir,
    replayed: &Replay,
) -> Result<bool, SimulationError> {
    let Some(origin) = &stated.origin else { return Ok(true) };
    if replayed.job.manifest().start.is_some() {
        return Ok(true);
    }
    let derived = stated.clone().with_lineage(&lineage::build(run, replayed, None)?).origin;
    Ok(derived.is_none_or(|own| origin.agrees_with(&own, &replayed.job)))
}

/// Verifies the metrics and other recomputable fields of a stored card against the run, and returns the card.
///
/// # Errors
/// As [`check`].
pub fn check_figures(
    path: &Path,
    run: &RunDir,
    replayed: &Replay,
) -> Result<ModelCard, SimulationError> {
    let refuse = |problem: String| SimulationError::evidence(path.display().to_string(), problem);
    let stated = serde_json::from_str::<Value>(&read_text(path)?);
    let stated = stated.map_err(|e| refuse(format!("not a model card: {e}")))?;
    // A waiver of the fairness gate and the number of earlier jobs with a gate are known only to the aggregator and
    // cannot be recomputed, so take them from the stored card.
    let stated_fairness =
        stated.get("fairness").and_then(|value| serde_json::from_value(value.clone()).ok());
    let mut derived = build(replayed)?;
    // The stored card of an older job may have no warning of withheld records.
    let stated_warnings = stated.get("row_warnings").and_then(Value::as_array).map_or(0, Vec::len);
    if replayed.job.version().warns_of_withheld_records()
        || stated_warnings > derived.row_warnings.len()
    {
        derived = build_from_run(run, replayed)?;
    }
    derived = derived.with_stated_fairness(stated_fairness);
    if !replayed.job.version().requires_calibration_metrics() && stated.get("calibration").is_none()
    {
        derived.calibration = None;
    }
    let derived = serde_json::to_value(derived);
    let mut derived = derived.map_err(|e| refuse(e.to_string()))?;
    // Terms and withdrawals are verified separately, against the lineage.
    if let (Some(origin), Some(fields)) = (stated.get("origin"), derived.as_object_mut()) {
        fields.insert("origin".to_owned(), origin.clone());
    }
    if let Some(field_path) = first_difference(&stated, &derived, "") {
        return Err(refuse(format!("{field_path} does not match the evidence")));
    }
    serde_json::from_value(stated).map_err(|e| refuse(e.to_string()))
}

/// Returns whether the JSON text `stated` matches the released model's held-out metrics, as the aggregator writes them
/// into the model file.
pub fn quality_matches(stated: &str, replayed: &Replay) -> bool {
    let (job, plan) = (&replayed.job, replayed.job.plan());
    let evaluation = plan.model_selection(&replayed.state).evaluation;
    let sum = evaluation.and_then(|evaluation| replayed.sums().nth(evaluation as usize));
    let roster_size = usize::from(plan.thresholds.n);
    let quality = sum.and_then(|(_, sum)| job.quality(sum, roster_size));
    let derived = serde_json::to_value(quality).unwrap_or_default();
    serde_json::from_str::<Value>(stated)
        .is_ok_and(|stated| first_difference(&stated, &derived, "").is_none())
}

/// File name of the JSON card.
pub const FILE: &str = card::JSON;
