//! Verifies a release against the aggregator's pinned key, the job's manifest and the last round's certificate. This
//! module does no I/O. Its errors may quote untrusted text.

use anyhow::{Context as _, bail, ensure};
use tributary_job::fairness::Verdict;
use tributary_job::{Job, ModelState};
use tributary_model_files::card::{self, ModelCard};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::export::decode_model;
use tributary_model_files::provenance::{self, MODEL, PRIVACY_STATEMENT};
use tributary_secagg::VerifyingKey;

use super::{Files, Receipt};

/// Checks that the files are a whole release of `job`, signed by a key that `aggregator` has certified. Returns the
/// files of a newer aggregator that this software cannot verify. They must not be stored, and so may be absent.
///
/// # Errors
/// With the first defect.
pub fn check_signed(
    files: &Files,
    job: &Job,
    aggregator: VerifyingKey,
) -> anyhow::Result<Vec<String>> {
    provenance::check_release_key(files, None, Some(aggregator)).map_err(anyhow::Error::msg)?;
    let report = provenance::check(files, &provenance::verify_release);
    let is_left_out = |name: &str| {
        !report.same_documents_version
            && !files.contains_key(name)
            && !provenance::is_standard_file(name)
    };
    if let Some(finding) = report.findings.iter().find(|finding| !is_left_out(&finding.file)) {
        bail!("{finding}");
    }
    ensure!(files.contains_key(PRIVACY_STATEMENT), "{PRIVACY_STATEMENT}: missing");
    let is_of_job =
        report.lineage.is_some_and(|lineage| lineage.job_hash == job.hash().to_string());
    ensure!(is_of_job, "it belongs to another job");
    Ok(report.unverified_files)
}

/// Checks that a release's model is the one in the certified `state`, and may be released. `rounds_here` is the number
/// of certified rounds that this node has seen.
///
/// # Errors
/// With the first defect.
pub fn check_certified(
    files: &Files,
    job: &Job,
    state: &ModelState,
    rounds_here: u32,
) -> anyhow::Result<Receipt> {
    let (spec, plan, rounds) = (job.spec(), job.plan(), state.completed);
    ensure!(
        rounds >= rounds_here,
        "it has the model after round {rounds}, but this node holds the certificate of round {rounds_here}"
    );
    let file = |name: &str| files.get(name).with_context(|| format!("{name}: missing"));
    let model = decode_model(file(MODEL)?, &plan.layout)?;
    let mut pairs = model.parameters.iter().zip(state.released_parameters());
    let is_certified = pairs.all(|(found, certified)| found.to_bits() == certified.to_bits());
    ensure!(is_certified, "{MODEL}: its parameters are not those that the agencies certified");
    let expected = ModelDescription::from_job(job, &state.normalisation);
    // Compare both descriptions as they are read from a file.
    let expected = ModelDescription::from_metadata(&expected.to_metadata()?)?;
    let is_described = ModelDescription::from_metadata(&model.metadata)? == expected;
    ensure!(is_described, "{MODEL}: its metadata describe another model than the job's");
    let card: ModelCard = serde_json::from_slice(file(card::JSON)?)?;
    ensure!(card.training.secure_rounds == rounds, "{}: states other rounds", card::JSON);
    let has_passed = job.fairness(state).is_some_and(|checked| checked.verdict == Verdict::Pass);
    let has_waiver = card.fairness.is_some_and(|fairness| fairness.waiver.is_some());
    ensure!(
        spec.fairness.is_none() || has_passed || has_waiver,
        "the model did not pass its job's fairness gate, and its card records no waiver"
    );
    Ok(Receipt { rounds, planned_rounds: plan.rounds, is_complete: plan.next(state).is_none() })
}
