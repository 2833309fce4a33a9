//! Verifies a signed release against evidence by recomputing its model, model card and lineage, and the lineage of each
//! earlier job that trained the model.

use std::collections::BTreeSet;
use std::path::Path;

use tributary_evidence::replay::Replay;
use tributary_evidence::{agencies_without_statement, roster, sources};
use tributary_federation::error::SimulationError;
use tributary_federation::evidence::RunDir;
use tributary_model_files::card::first_difference;
use tributary_model_files::provenance::{LINEAGE, Lineage, MODEL};
use tributary_secagg::VerifyingKey;

use super::{Request, Verdict};
use crate::{card, lineage, statement, verify};

/// Verifies a release with the lineage `stated` against the evidence, and reports the jobs without evidence. Returns
/// the aggregator's key from the manifest of the release's own job.
///
/// # Errors
/// If a file cannot be read, or a folder in `request.evidence` contains no evidence.
pub fn check(
    request: &Request<'_>,
    stated: &Lineage,
    verdict: &mut Verdict,
) -> Result<Option<VerifyingKey>, SimulationError> {
    let (mut aggregator, mut verified_jobs) = (None, BTreeSet::new());
    // Replay one run at a time, to limit memory use: each run's final state is larger than the model.
    for run in request.evidence {
        let run = RunDir::find(run)?;
        let shown = run.root().display();
        let replayed = Replay::verify(&run).map_err(SimulationError::from);
        let Some(replayed) = verdict.record_refusal(replayed)? else { continue };
        let hash = replayed.job.hash().to_string();
        let Some((job, predecessors)) =
            stated.jobs_with_predecessors().find(|(job, _)| job.job_hash == hash)
        else {
            let text =
                format!("{LINEAGE}: belongs to another job, not that of the evidence in {shown}");
            verdict.findings.push(text);
            continue;
        };
        // A simulation that adds unmasked vectors produces no round certificates.
        if replayed.job_log.unmasked {
            let problem =
                "comes from a simulation in which no agency has signed anything: it proves nothing";
            verdict.findings.push(format!("the evidence of job {} {problem}", job.job));
            continue;
        }
        let keys =
            roster::check(&run, &replayed.job, request.roster).map_err(SimulationError::from);
        if let Some(text) = verdict.record_refusal(keys)? {
            verdict.record_check("roster", text);
        }
        let mut recomputed_parts = format!("the lineage of job {}", job.job);
        if hash == stated.job_hash {
            aggregator = Some(replayed.job.roster().aggregator);
            recomputed_parts = "model, card and lineage".to_owned();
            check_model_and_card(request.dir, &run, &replayed, verdict)?;
        }
        recompute((job, predecessors), &run, &replayed, verdict)?;
        verdict.record_check("evidence", format!("{shown}: {recomputed_parts} recomputed"));
        verified_jobs.insert(hash);
    }
    for job in stated.jobs().filter(|job| !verified_jobs.contains(&job.job_hash)) {
        if request.roster.is_some() && job.job_hash == stated.job_hash {
            let problem = "cannot be checked without valid evidence of job";
            verdict.findings.push(format!("roster: {problem} {}", job.job));
        }
        let text = "its part of the lineage is vouched for only by the release's signer";
        verdict.record_check("evidence", format!("none given for job {}: {text}", job.job));
    }
    Ok(aggregator)
}

fn check_model_and_card(
    dir: &Path,
    run: &RunDir,
    replayed: &Replay,
    verdict: &mut Verdict,
) -> Result<(), SimulationError> {
    let (model, card_path) = (dir.join(MODEL), dir.join(card::FILE));
    if model.is_file() {
        verdict.record_refusal(verify::check_model(&model, run, replayed))?;
    }
    if card_path.is_file() {
        verdict.record_refusal(card::check_figures(&card_path, run, replayed))?;
    }
    let statement_path = dir.join(statement::FILE);
    if statement_path.is_file() {
        verdict.record_refusal(statement::check(&statement_path, replayed))?;
    }
    Ok(())
}

/// Recomputes one job's lineage, assuming that the release states the lineages of earlier jobs correctly.
fn recompute(
    (stated, predecessors): (&Lineage, &[Lineage]),
    run: &RunDir,
    replayed: &Replay,
    verdict: &mut Verdict,
) -> Result<(), SimulationError> {
    let from = predecessors.split_first().map(|(from, earlier)| {
        let earlier = earlier.to_vec();
        Lineage { earlier, ..from.clone() }
    });
    let Some(derived) = verdict.record_refusal(lineage::build(run, replayed, from))? else {
        return Ok(());
    };
    let mut derived = derived.into_released();
    derived.earlier.clone_from(&stated.earlier);
    for dataset in &mut derived.datasets {
        let stated_in_release = stated
            .datasets
            .iter()
            .find(|stated_in_release| stated_in_release.agency == dataset.agency);
        let stated_in_release =
            stated_in_release.and_then(|stated_in_release| stated_in_release.withdrawn.clone());
        if let Some(day) = dataset
            .withdrawn
            .as_ref()
            .filter(|_| dataset.rounds > 0 && dataset.withdrawn > stated_in_release)
        {
            verdict.findings.push(format!(
                "{LINEAGE}: does not say that data in the model were withdrawn on {day}: the release predates the \
                 withdrawal or hides it. Ask the aggregator for a new release"
            ));
        }
        // Accept the withdrawal date that the release states, because the dataset may have been withdrawn after the
        // evidence was exported.
        dataset.withdrawn = stated_in_release;
    }
    let json = |lineage: &Lineage| serde_json::to_value(lineage).unwrap_or_default();
    if let Some(field_path) = first_difference(&json(stated), &json(&derived), "") {
        let text =
            format!("{LINEAGE}: {field_path} of job {} does not match the evidence", stated.job);
        verdict.findings.push(text);
    }
    let agencies_without_source = agencies_without_statement(replayed, &sources(run, replayed)?);
    if !agencies_without_source.is_empty() {
        let text = "their nodes predate source statements, or the evidence omits them; an omitted statement is in its \
            agency's audit log";
        verdict.record_check(
            "sources",
            format!("missing for {}: {text}", agencies_without_source.join(", ")),
        );
    }
    Ok(())
}
