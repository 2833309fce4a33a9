//! Exports a job's evidence and model as files. Every model export is recorded with its recipient.

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use tributary_evidence::{MANIFEST, SOURCES, WITHDRAWALS, roster, statement};
use tributary_job::evaluation::Quality;
use tributary_job::{ModelState, canonical_json};
use tributary_model_files::description::KEY_MISSING_TARGETS;
use tributary_model_files::reading::ReadingRules;
use tributary_model_files::tensor_file;
use tributary_model_files::{ModelCard, ModelDescription};
use tributary_store::{CertifiedState, Job, LargeValue, Store};

use crate::identity::roster::memberships;
use crate::jobs::archived::check_not_archived;
use crate::models::fairness::gate;
use crate::models::published_sums::{
    evaluation_sums, fairness_sums, load_row_counts, regression_state, state_without_parameters,
};
use crate::models::transfer::file_receiver::MODEL;
use crate::models::transfer::file_sender::FileSender;
use crate::models::{lineage, predecessor};
use crate::unix_now;

/// Collects a job's evidence: `manifest.json`, `rounds.jsonl`, `sums/NNNN.bin`, `roster.json` and
/// `privacy-statement.json`. Where applicable, it adds
/// `sources.jsonl` (the source statements), `withdrawals.jsonl` (the agencies' withdrawals of the job's dataset) and
/// `start/` (the model state of the job that this one continues).
///
/// # Errors
/// If the job has no manifest yet or is archived or pruned, or from the store.
pub async fn evidence(store: &Store, job: &Job) -> anyhow::Result<FileSender> {
    ensure!(
        store.pruned_rounds(&job.id).await?.is_empty(),
        "the sums of job {} were pruned: ask an operator for the evidence that `tributary job prune` wrote, or export \
         the model with `tributary model export`",
        job.id
    );
    remaining_evidence(store, job).await
}

/// Collects the [`evidence`], with an empty file for each pruned sum.
pub(super) async fn remaining_evidence(store: &Store, job: &Job) -> anyhow::Result<FileSender> {
    check_not_archived(job)?;
    let mut files = FileSender::new(store.clone());
    files.add(MANIFEST, manifest_text(job)?.to_owned());
    let mut job_log = store.job_log(&job.id).await?.join("\n");
    job_log.push('\n');
    files.add("rounds.jsonl", job_log);
    // Read the source statements after the job log, so that they cover every agency in the log: an agency sends its
    // statement before it takes part.
    let sources = json_lines(&lineage::sources::load_statements(store, &job.id).await?)?;
    let withdrawals =
        json_lines(&lineage::sources::load_withdrawals(store, manifest_text(job)?).await?)?;
    for (name, lines) in [(SOURCES, sources), (WITHDRAWALS, withdrawals)] {
        if !lines.is_empty() {
            files.add(name, lines);
        }
    }
    // The other files are exported even if this software cannot interpret the manifest.
    if let Ok(planned_job) = tributary_job::Job::from_canonical(manifest_text(job)?) {
        let memberships = memberships(store, planned_job.manifest()).await?;
        files.add(roster::FILE, serde_json::to_string_pretty(&memberships)? + "\n");
        match privacy_statement(planned_job).await {
            Ok(text) => files.add(statement::FILE, text),
            Err(error) => {
                tracing::warn!(job = job.id, "the evidence has no privacy statement: {error:#}")
            }
        }
    }
    if let Some(parent_job) = &job.from_job {
        for (path, content) in predecessor::documents(store, parent_job).await? {
            files.add(path, content);
        }
        files.add_stored(predecessor::path("state.bin"), parent_job, LargeValue::State).await?;
    }
    // The job's own state holds the compared model, so the evidence outlasts the job that trained it.
    let manifest = tributary_job::Manifest::from_canonical(manifest_text(job)?);
    if manifest.is_ok_and(|manifest| manifest.spec.compared_with.is_some()) {
        let path = predecessor::path(tributary_evidence::COMPARED_STATE);
        files.add_stored(path, &job.id, LargeValue::State).await?;
    }
    files.add_stored(tensor_file::FILE.to_owned(), &job.id, LargeValue::Tensors).await?;
    // Read the sums after the job log, so that every logged round has its sum.
    for round in store.summed_rounds(&job.id).await? {
        files.add_stored(sum_path(round), &job.id, LargeValue::Sum(round)).await?;
    }
    Ok(files)
}

/// Returns the text of a job's privacy statement.
async fn privacy_statement(job: tributary_job::Job) -> anyhow::Result<String> {
    let statement = tokio::task::spawn_blocking(move || statement::build(&job)).await??;
    Ok(serde_json::to_string_pretty(&statement)? + "\n")
}

/// The path of a round's sum in the evidence.
pub(super) fn sum_path(round: u32) -> String {
    format!("sums/{round:04}.bin")
}

/// Exports a job's model, model card and privacy statement to `member`. Also returns the number of certified rounds.
///
/// # Errors
/// As [`trained_model`].
pub async fn model(store: &Store, job: &Job, member: &str) -> anyhow::Result<(u32, FileSender)> {
    let TrainedModel { rounds, model, frozen, card, privacy_statement, .. } =
        trained_model(store, job).await?;
    // The recipient must learn the terms of use and markings of the model's datasets. A model without a round has no datasets.
    let card =
        if rounds > 0 { card.with_lineage(&lineage::load_cached(store, job).await?) } else { card };
    let mut files = FileSender::new(store.clone());
    // `Bytes` is reference-counted, so hashing a large model on another thread does not copy it.
    let model = Bytes::from(model);
    let bytes_to_hash = model.clone();
    let hash = move || tributary_model_files::provenance::sha256(&bytes_to_hash);
    let sha256 = tokio::task::spawn_blocking(hash).await?;
    record_export(store, job, &sha256, member).await?;
    files.add(MODEL, model);
    if let Some(frozen) = frozen {
        files.add(tensor_file::FILE, frozen);
    }
    files.add(statement::FILE, privacy_statement);
    for (name, text) in card.files()? {
        files.add(name, text);
    }
    Ok((rounds, files))
}

/// Records that `member` received the model file whose hash, in hex, is `sha256`.
///
/// # Errors
/// From the store.
pub async fn record_export(
    store: &Store,
    job: &Job,
    sha256: &str,
    member: &str,
) -> anyhow::Result<()> {
    let mut export = tributary_store::ModelExport {
        job: job.id.clone(),
        sha256: [0; 32],
        member: member.to_owned(),
        at: unix_now(),
    };
    hex::decode_to_slice(sha256, &mut export.sha256)?;
    Ok(store.put_export(&export).await?)
}

/// A job's model in its exported form.
pub struct TrainedModel {
    /// Certified rounds so far.
    pub rounds: u32,
    /// The description in the model file's metadata.
    pub description: ModelDescription,
    /// The model, as the bytes of its file.
    pub model: Vec<u8>,
    /// The job's tensor file, if the model needs its frozen tensors.
    pub frozen: Option<Vec<u8>>,
    /// The model card.
    pub card: ModelCard,
    /// The text of the privacy statement, to which the card refers.
    pub privacy_statement: String,
}

/// Builds a job's model file and model card from the newest certified state, or from the parameters with the best
/// evaluation if the job sets `keep = "best"`. Personalised tensors, which stay at the agencies, are not included.
///
/// # Errors
/// If there is no model, the job has not ended, or the model is recalled, or failed its fairness gate and has no waiver.
pub async fn trained_model(store: &Store, job: &Job) -> anyhow::Result<TrainedModel> {
    let planned_job = finished_training_job(job)?;
    super::releases::check_not_recalled(store, Some(&planned_job), None).await?;
    let fairness_results = gate::check_exportable(store, &job.id, &planned_job).await?;
    let plan = planned_job.plan();
    let Some(CertifiedState { bytes, certificate, .. }) = store.state(&job.id).await? else {
        bail!("job {} has no certified round yet", job.id);
    };
    let mut state = plan.read_state(&bytes)?;
    // Free the encoded state, the optimiser's moments and the control variate early: each is as large as the model,
    // and none is exported.
    drop(bytes);
    (state.momentum, state.second_moment, state.control) = (Vec::new(), None, None);
    let description = ModelDescription::from_job(&planned_job, &state.normalisation);
    let mut metadata = description.to_metadata_of(&planned_job, &state)?;
    let sources = lineage::sources::load_statements(store, &job.id).await?;
    let rules = ReadingRules::from_sources(&planned_job, state.completed, &sources);
    metadata.extend(rules.as_ref().map(ReadingRules::to_entry));
    let sums = evaluation_sums(store, &job.id, plan).await?;
    let card = build_card(store, job, &planned_job, &state, &sums)
        .await?
        .with_stated_fairness(fairness_results);
    if let Some(quality) = held_out_quality(&sums, &state, &planned_job)
        && card.quality.is_some()
    {
        metadata.insert("tributary.held_out".into(), serde_json::to_string(&quality)?);
    }
    let missing = lineage::missing_targets_warning(store, &job.id, planned_job.manifest()).await?;
    metadata.extend(missing.map(|warning| (KEY_MISSING_TARGETS.to_owned(), warning)));
    metadata.insert("tributary.training_rounds".into(), card.training.rounds.to_string());
    metadata.insert("tributary.choice".into(), card.training.choice.clone());
    metadata.insert("tributary.rounds".into(), state.completed.to_string());
    metadata.insert("tributary.certificate".into(), hex::encode(&certificate));
    let model = tributary_model_files::export::encode_model(
        &plan.layout,
        state.released_parameters(),
        &metadata,
    )?;
    let privacy_statement = privacy_statement(planned_job).await?;
    let frozen =
        if description.model.carries_base() { store.tensors(&job.id).await? } else { None };
    Ok(TrainedModel {
        rounds: state.completed,
        description,
        model,
        frozen,
        card,
        privacy_statement,
    })
}

/// Builds the model card of [`trained_model`] without loading the model, which may be gigabytes.
///
/// # Errors
/// As [`trained_model`].
pub async fn card(store: &Store, job: &Job) -> anyhow::Result<ModelCard> {
    let planned_job = finished_training_job(job)?;
    let fairness_results = gate::check_exportable(store, &job.id, &planned_job).await?;
    let Some(last_round) = lineage::last_round(store, &job.id).await? else {
        bail!("job {} has no certified round yet", job.id);
    };
    let sums = evaluation_sums(store, &job.id, planned_job.plan()).await?;
    let group_sums = fairness_sums(store, &job.id, planned_job.plan()).await?;
    let mut state =
        state_without_parameters(planned_job.plan(), last_round + 1, &sums, &group_sums);
    load_row_counts(store, &job.id, planned_job.plan(), &mut state).await?;
    if let Some(certified) = regression_state(store, &job.id, &planned_job).await? {
        (state.normalisation, state.kept_sums) = (certified.normalisation, certified.kept_sums);
        state.compared = certified.compared;
    }
    Ok(build_card(store, job, &planned_job, &state, &sums)
        .await?
        .with_stated_fairness(fairness_results))
}

/// Parses the manifest of an unarchived training job that is done or has failed, and rejects any other job.
fn finished_training_job(job: &Job) -> anyhow::Result<tributary_job::Job> {
    use tributary_store::JobState::{Done, Failed};
    check_not_archived(job)?;
    ensure!(
        matches!(job.state, Done | Failed),
        "job {} is {}: its model can be exported once the job has ended. Wait for that, or end it with `tributary \
         job cancel` to export its newest certified model",
        job.id,
        job.state
    );
    let planned_job = tributary_job::Job::from_canonical(manifest_text(job)?)?;
    let is_query = planned_job.spec().query.is_some();
    ensure!(!is_query, "job {} is a query: it has an answer and no model", job.id);
    Ok(planned_job)
}

async fn build_card(
    store: &Store,
    job: &Job,
    planned_job: &tributary_job::Job,
    state: &ModelState,
    sums: &[(u32, Vec<u8>)],
) -> anyhow::Result<ModelCard> {
    let sums = sums.iter().map(|(round, sum)| (*round, &sum[..]));
    let sources = lineage::sources::load_statements(store, &job.id).await?;
    let mut card = ModelCard::with_sources(planned_job, state, sums, &sources)?;
    // The cards of older jobs do not need the job log.
    if planned_job.version().states_weight_share() {
        card = lineage::add_participation(store, &job.id, planned_job, card).await?;
        let missing = lineage::missing_targets_warning(store, &job.id, planned_job.manifest());
        card.row_warnings.extend(missing.await?);
    }
    // Every display of a card must show a withdrawal. Exports and releases add the lineage in any case.
    Ok(match lineage::load_if_withdrawn(store, job).await? {
        Some(lineage) => card.with_lineage(&lineage),
        None => card,
    })
}

/// Returns the held-out metrics of the exported parameters, if they were evaluated.
fn held_out_quality(
    sums: &[(u32, Vec<u8>)],
    state: &ModelState,
    job: &tributary_job::Job,
) -> Option<Quality> {
    let plan = job.plan();
    let (_, sum) = sums.get(plan.model_selection(state).evaluation? as usize)?;
    // Assume that every agency of the roster added noise, which gives conservative confidence intervals.
    job.quality(sum, usize::from(plan.thresholds.n))
}

fn manifest_text(job: &Job) -> anyhow::Result<&str> {
    job.manifest.as_deref().with_context(|| format!("job {} has not begun: {}", job.id, job.reason))
}

fn json_lines(items: &[impl serde::Serialize]) -> anyhow::Result<String> {
    items.iter().map(|item| Ok(canonical_json(item)? + "\n")).collect()
}

#[cfg(test)]
mod tests;
