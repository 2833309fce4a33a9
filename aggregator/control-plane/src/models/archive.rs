//! Moves the record, sums and model of a finished job into a folder of evidence, and back.
//!
//! The folder is what `aggregator job export` writes, plus `job.json`. It is verified as an auditor would verify it before
//! anything is removed. The model is not stored, because replaying the sums rebuilds it byte for byte.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use tributary_evidence::RunDir;
use tributary_evidence::replay::Replay;
use tributary_store::{CertifiedState, Commit, JobState, Store, StoreError};

use crate::audit::{Act, Actor};
use crate::jobs::archived::{ArchiveSummary, require_data};
use crate::jobs::status::JobStatus;
use crate::jobs::{StoredJob, job_names};
use crate::models::transfer::file_receiver::FileReceiver;
use crate::models::{export, lineage, predecessor};
use crate::unix_now;
use crate::view::View;

/// The job's status and its file, for people who look through an archive.
const DESCRIPTION: &str = "job.json";

/// A job that was archived.
#[derive(Debug)]
pub struct Archived {
    /// The folder of its evidence.
    pub folder: PathBuf,
    /// Why that evidence does not verify, if it was allowed not to.
    pub defect: Option<String>,
}

/// Writes a job's evidence into a folder of its name in `out`, verifies it, and removes the job's data from the state.
/// With `allow_incomplete`, lost sums are left out and evidence that does not verify is archived too.
///
/// # Errors
/// If the job is open, archived or needed by another job, or its evidence cannot be written or does not verify. Then the
/// state keeps it.
pub async fn archive(
    store: &Store,
    job: &StoredJob,
    out: &Path,
    allow_incomplete: bool,
    actor: &Actor,
) -> anyhow::Result<Archived> {
    check(job)?;
    let successors = store.successors(&job.id).await?.join(", ");
    ensure!(successors.is_empty(), "its model is the start of {successors}: archive that first");
    let folder = std::path::absolute(out.join(&job.id))?;
    tributary_files::create_folder(&folder)?;
    let record_length = store.record_length(&job.id).await?;
    let mut summary = ArchiveSummary {
        at: unix_now(),
        folder: folder.display().to_string(),
        head: None,
        rounds: 0,
        attendance: Default::default(),
    };
    let mut defect = None;
    if job.manifest.is_some() {
        let remedy = "`--allow-incomplete` archives what is left of it";
        write_evidence(store, job, &folder, allow_incomplete).await.map_err(|error| match error
            .downcast_ref()
        {
            Some(StoreError::BadObject { .. }) => anyhow::anyhow!("{error}; {remedy}"),
            _ => error,
        })?;
        match verify(store, job, &folder).await {
            Ok(replay) => summary.head = Some(replay.record.head),
            Err(error) if allow_incomplete => defect = Some(format!("{error:#}")),
            Err(error) => anyhow::bail!("its evidence does not verify: {error:#}; {remedy}"),
        }
        let attendance = lineage::attendance_to_archive(store, job).await;
        let (rounds, by_agency) = attendance.context("its lineage could not be kept")?;
        let runs = |(agency, own): (_, Vec<u32>)| (agency, ArchiveSummary::runs(&own));
        (summary.rounds, summary.attendance) = (rounds, by_agency.into_iter().map(runs).collect());
    }
    let status = JobStatus { specification: Some(job.specification.clone()), ..JobStatus::of(job) };
    fs::write(folder.join(DESCRIPTION), serde_json::to_vec_pretty(&status)?)
        .and_then(|()| sync_tree(&folder))
        .and_then(|()| tributary_files::sync_folder(out))
        .with_context(|| format!("writing {}", folder.display()))?;
    let json = serde_json::to_string(&summary)?;
    let is_removed = store.archive_job(&job.id, record_length, &json, summary.at).await?;
    ensure!(is_removed, "it changed while it was archived: try again");
    let head = summary.head.map(|head| format!("{}:{}", head.length, head.hash));
    let event = Act::JobArchived { job: job.id.clone(), folder: summary.folder, head };
    actor.note(store, event).await?;
    Ok(Archived { folder, defect })
}

/// Checks what can be known from a job's row about whether it can be archived.
///
/// # Errors
/// Why it cannot.
pub fn check(job: &StoredJob) -> anyhow::Result<()> {
    ensure!(job.archive.is_none(), "it is archived already");
    let is_over = matches!(job.state, JobState::Done | JobState::Failed);
    ensure!(is_over, "it is {}: wait for its end, or cancel it", job.state);
    let is_name = Path::new(&job.id).file_name().is_some_and(|name| name == job.id.as_str());
    ensure!(is_name, "its identifier cannot be the name of a folder");
    Ok(())
}

/// Brings an archived job back from its evidence, which is in `from` or else where it was written.
///
/// # Errors
/// If the job is not archived, or the evidence does not verify or is not what was archived. Then it stays archived.
pub async fn unarchive(
    store: &Store,
    job: &StoredJob,
    from: Option<&Path>,
    actor: &Actor,
) -> anyhow::Result<()> {
    let id = &job.id;
    let summary = ArchiveSummary::from_job(job)?;
    let summary = summary.with_context(|| format!("job {id} is not archived"))?;
    if let Some(earlier) = &job.from_job {
        let earlier = job_names::job(&View::whole(store), earlier).await?;
        require_data(&earlier).context("the job from whose model it goes on has to come first")?;
    }
    if let Some(manifest) = &job.manifest {
        let head = summary.head.context("its evidence was incomplete when it was archived")?;
        let folder = match from {
            Some(archive) if archive.join(id).is_dir() => archive.join(id),
            Some(folder) => folder.to_owned(),
            None => summary.folder.into(),
        };
        let run = RunDir::find(&folder).context("name the archive's folder with --from")?;
        let replay = replay(run.clone()).await?;
        ensure!(
            replay.job.text() == manifest && replay.record.head == head,
            "{} is not the evidence that was archived of job {id}",
            folder.display()
        );
        ensure!(store.begin_unarchive(id).await?, "job {id} is not archived");
        for round in replay.record.rounds.iter().map(|round| round.entry.round) {
            let sum = Some((round, run.read_sum(round)?));
            store.commit(id, &Commit { sum, ..Commit::default() }).await?;
        }
        let lines = tributary_files::read_text(&run.record())?;
        let record = (0..).zip(lines.lines().map(str::to_owned)).collect();
        let certified = final_state(&replay)?;
        store.commit(id, &Commit { record, certified, ..Commit::default() }).await?;
    }
    store.finish_unarchive(id).await?;
    Ok(actor.note(store, Act::JobUnarchived { job: id.clone() }).await?)
}

async fn write_evidence(
    store: &Store,
    job: &StoredJob,
    folder: &Path,
    skips_lost: bool,
) -> anyhow::Result<()> {
    let mut files = export::evidence(store, job).await?;
    if skips_lost {
        for id in [Some(&job.id), job.from_job.as_ref()].into_iter().flatten() {
            store.verify_objects(Some(id)).await?;
        }
        for lost in store.lost_objects().await? {
            match lost.round {
                Some(round) if lost.job == job.id => files.remove(&export::sum_path(round)),
                None if Some(&lost.job) == job.from_job.as_ref() => {
                    files.remove(&predecessor::path("state.bin"));
                }
                _ => {}
            }
        }
    }
    FileReceiver::new(files.stream()).evidence(folder).await
}

/// Replays the written evidence, and checks that it rebuilds the stored model unless that is lost.
async fn verify(store: &Store, job: &StoredJob, folder: &Path) -> anyhow::Result<Replay> {
    let replay = replay(RunDir::at(folder)).await?;
    match store.state(&job.id).await {
        Err(StoreError::BadObject { .. }) => {}
        stored => ensure!(stored? == final_state(&replay)?, "it does not lead to the stored model"),
    }
    Ok(replay)
}

async fn replay(run: RunDir) -> anyhow::Result<Replay> {
    Ok(tokio::task::spawn_blocking(move || Replay::of(&run)).await??)
}

/// The state after the last certified round, as the store keeps it.
fn final_state(replay: &Replay) -> anyhow::Result<Option<CertifiedState>> {
    let Some(last) = replay.record.rounds.last() else { return Ok(None) };
    let (round, certificate) = (last.entry.round, hex::decode(&last.entry.certificate)?);
    Ok(Some(CertifiedState { round, bytes: replay.state.encode(), certificate }))
}

/// Makes every file below a folder durable. The state's copy is deleted next.
fn sync_tree(folder: &Path) -> std::io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            sync_tree(&entry.path())?;
        } else {
            File::open(entry.path())?.sync_all()?;
        }
    }
    tributary_files::sync_folder(folder)
}
