//! A job's evidence and its model, as files. Every model that leaves is noted, with whoever gets it.

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use tributary_evidence::{MANIFEST, SOURCES, WITHDRAWALS};
use tributary_job::evaluation::Quality;
use tributary_job::{ModelState, canonical_json};
use tributary_model_files::description::KEY_FROM_JOB;
use tributary_model_files::{ModelCard, ModelDescription};
use tributary_store::{CertifiedState, Job, LargeValue, Store};

use crate::jobs::archived::require_data;
use crate::models::fairness::gate;
use crate::models::published_sums::{evaluation_sums, fairness_sums, outline};
use crate::models::transfer::file_receiver::MODEL;
use crate::models::transfer::file_sender::FileSender;
use crate::models::{lineage, predecessor};
use crate::unix_now;

/// A job's evidence: `manifest.json`, `rounds.jsonl` and `sums/NNNN.bin`; `sources.jsonl`, if agencies said what they
/// take part with, and `withdrawals.jsonl`, if they have withdrawn it since; and in `start/` the state that the job goes
/// on from, if it is another job's.
///
/// # Errors
/// If the job has no manifest yet or is archived, or from the store.
pub async fn evidence(store: &Store, job: &Job) -> anyhow::Result<FileSender> {
    require_data(job)?;
    let mut files = FileSender::new(store.clone());
    files.add(MANIFEST, manifest_text(job)?.to_owned());
    let mut record = store.record(&job.id).await?.join("\n");
    record.push('\n');
    files.add("rounds.jsonl", record);
    // After the record, in which nobody takes part who has not spoken before.
    let sources = json_lines(&lineage::sources::said(store, &job.id).await?)?;
    let withdrawals = json_lines(&lineage::sources::withdrawn(store, manifest_text(job)?).await?)?;
    for (name, lines) in [(SOURCES, sources), (WITHDRAWALS, withdrawals)] {
        if !lines.is_empty() {
            files.add(name, lines);
        }
    }
    if let Some(other) = &job.from_job {
        for (path, content) in predecessor::documents(store, other).await? {
            files.add(path, content);
        }
        files.add_stored(predecessor::path("state.bin"), other, LargeValue::State).await?;
    }
    // After the record, which names no round that is not there.
    for round in store.summed_rounds(&job.id).await? {
        files.add_stored(sum_path(round), &job.id, LargeValue::Sum(round)).await?;
    }
    Ok(files)
}

/// The path of a round's sum in the evidence.
pub(super) fn sum_path(round: u32) -> String {
    format!("sums/{round:04}.bin")
}

/// A job's model with its card for this member, and how many rounds the job has seen.
///
/// # Errors
/// As [`trained_model`].
pub async fn model(store: &Store, job: &Job, member: &str) -> anyhow::Result<(u32, FileSender)> {
    let TrainedModel { rounds, model, card, .. } = trained_model(store, job).await?;
    let mut files = FileSender::new(store.clone());
    // Bytes are shared: hashing a model of gigabytes elsewhere takes no copy of it.
    let model = Bytes::from(model);
    let hashed = model.clone();
    let hash = move || tributary_model_files::provenance::sha256(&hashed);
    let sha256 = tokio::task::spawn_blocking(hash).await?;
    note_export(store, job, &sha256, member).await?;
    files.add(MODEL, model);
    for (name, text) in card.files()? {
        files.add(name, text);
    }
    Ok((rounds, files))
}

/// Notes to whom a model file with this SHA-256 (hex) is given.
///
/// # Errors
/// From the store.
pub async fn note_export(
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

/// What a job has trained, as it is exported.
pub struct TrainedModel {
    /// Certified rounds so far.
    pub rounds: u32,
    /// What the model's file says about itself.
    pub description: ModelDescription,
    /// The model, as the bytes of its file.
    pub model: Vec<u8>,
    /// Its card.
    pub card: ModelCard,
}

/// The model of the newest certified state (of the best evaluation, where the job keeps that one) and its
/// card. Tensors that stay at the agencies are not in it.
///
/// # Errors
/// If there is none, the job is not over yet, or its model did not pass its gate and nobody has let it out.
pub async fn trained_model(store: &Store, job: &Job) -> anyhow::Result<TrainedModel> {
    let planned = trained(job)?;
    let groups = gate::check_leaves(store, &job.id, &planned).await?;
    let (spec, plan) = (planned.spec(), planned.plan());
    let Some(CertifiedState { bytes, certificate, .. }) = store.state(&job.id).await? else {
        bail!("job {} has no certified round yet", job.id);
    };
    let mut state = plan.read_state(&bytes)?;
    // Each as large as the model, and of no use here.
    drop(bytes);
    (state.momentum, state.second_moment, state.control) = (Vec::new(), None, None);
    let description = ModelDescription {
        job: Some(planned.hash().to_string()),
        data: spec.data.without_groups(),
        model: spec.model.clone(),
        normalisation: state.normalisation.clone(),
        personal: plan.personal_names(),
        agency: None,
    };
    let mut metadata = description.to_metadata()?;
    let sums = evaluation_sums(store, &job.id, plan).await?;
    if let Some(quality) = held_out(&sums, &state, &planned) {
        metadata.insert("tributary.held_out".into(), serde_json::to_string(&quality)?);
    }
    let card = card_of(store, job, &planned, &state, &sums).await?.with_stated(groups);
    metadata.insert("tributary.training_rounds".into(), card.training.rounds.to_string());
    metadata.insert("tributary.choice".into(), card.training.choice.clone());
    metadata.insert("tributary.rounds".into(), state.completed.to_string());
    if let Some(start) = &planned.manifest().start {
        metadata.insert(KEY_FROM_JOB.into(), start.job.clone());
    }
    metadata.insert("tributary.certificate".into(), hex::encode(&certificate));
    let model =
        tributary_model_files::export::encode_model(&plan.layout, state.released(), &metadata)?;
    Ok(TrainedModel { rounds: state.completed, description, model, card })
}

/// The card of what [`trained_model`] gives out. The model is not read for it: it may have gigabytes.
///
/// # Errors
/// As [`trained_model`].
pub async fn card(store: &Store, job: &Job) -> anyhow::Result<ModelCard> {
    let planned = trained(job)?;
    let groups = gate::check_leaves(store, &job.id, &planned).await?;
    let Some(last) = lineage::last_round(store, &job.id).await? else {
        bail!("job {} has no certified round yet", job.id);
    };
    let sums = evaluation_sums(store, &job.id, planned.plan()).await?;
    let checks = fairness_sums(store, &job.id, planned.plan()).await?;
    let state = outline(planned.plan(), last + 1, &sums, &checks);
    Ok(card_of(store, job, &planned, &state, &sums).await?.with_stated(groups))
}

/// A job whose model may leave.
fn trained(job: &Job) -> anyhow::Result<tributary_job::Job> {
    use tributary_store::JobState::{Done, Failed};
    require_data(job)?;
    ensure!(
        matches!(job.state, Done | Failed),
        "job {} is {}: its model leaves when the job is over. Wait for its end, or end it with `aggregator job cancel`: \
         then its newest certified model can leave",
        job.id,
        job.state
    );
    let planned = tributary_job::Job::from_canonical(manifest_text(job)?)?;
    let asks = planned.spec().query.is_some();
    ensure!(!asks, "job {} asks a question: it has an answer and no model", job.id);
    Ok(planned)
}

async fn card_of(
    store: &Store,
    job: &Job,
    planned: &tributary_job::Job,
    state: &ModelState,
    sums: &[(u32, Vec<u8>)],
) -> anyhow::Result<ModelCard> {
    let sums = sums.iter().map(|(round, sum)| (*round, &sum[..]));
    let card = ModelCard::of(planned, state, sums)?;
    // Every later card says so. Others have no part that older software would not know.
    Ok(match lineage::withdrawn(store, job).await? {
        Some(lineage) => card.with_lineage(&lineage),
        None => card,
    })
}

/// What the evaluation of the exported parameters says, if there was one.
fn held_out(
    sums: &[(u32, Vec<u8>)],
    state: &ModelState,
    job: &tributary_job::Job,
) -> Option<Quality> {
    let plan = job.plan();
    let (_, sum) = sums.get(plan.choice(state).evaluation? as usize)?;
    // The noise of the whole roster: an interval that is rather too wide.
    job.quality(sum, usize::from(plan.thresholds.n))
}

fn manifest_text(job: &Job) -> anyhow::Result<&str> {
    job.manifest.as_deref().with_context(|| format!("job {} has not begun: {}", job.id, job.reason))
}

fn json_lines(all: &[impl serde::Serialize]) -> anyhow::Result<String> {
    all.iter().map(|one| Ok(canonical_json(one)? + "\n")).collect()
}

#[cfg(test)]
mod tests;
