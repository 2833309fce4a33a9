//! Moves a finished job's data from the store to an evidence folder, and restores it from there.
//!
//! The folder holds the output of `tributary job export`, plus `job.json`. Before anything is removed from the store,
//! the folder is verified with the checks that an auditor would run. The folder gets no model file, because replaying
//! the sums rebuilds it byte for byte. A copy of the last certified model state is added to the folder only if the
//! evidence fails verification.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use tributary_daemon::data_dir::archive::StagingFolder;
use tributary_evidence::replay::Replay;
use tributary_evidence::{EvidenceError, JOB_LOG_FILE, RunDir};
use tributary_ledger::Head;
use tributary_model_files::tensor_file;
use tributary_store::{CertifiedState, Commit, JobState, Store, StoreError};

use crate::audit::{Actor, AuditEvent};
use crate::jobs::archived::{ArchiveSummary, check_not_archived};
use crate::jobs::status::JobStatus;
use crate::jobs::{StoredJob, job_names};
use crate::models::transfer::file_receiver::FileReceiver;
use crate::models::{export, lineage, predecessor};
use crate::unix_now;
use crate::view::View;

/// The file with the job's status and specification, for people who look through an archive.
const DESCRIPTION_FILE: &str = "job.json";

/// The folder that holds a job's last certified model state if that state cannot be rebuilt from the evidence.
const LAST_STATE_FOLDER: &str = "last-state";

/// A job that was archived.
#[derive(Debug)]
pub struct ArchivedJob {
    /// The folder of its evidence.
    pub folder: PathBuf,
    /// The reason why the evidence fails verification. Set only if incomplete evidence was allowed.
    pub defect: Option<String>,
}

/// Writes a job's evidence into a subfolder of `out` named after the job, verifies it, and removes the job's data from
/// the store. With `allow_incomplete`, round sums that the store has lost are omitted and evidence that fails
/// verification is archived too.
///
/// # Errors
/// The job is unfinished, already archived or needed by another job; its evidence cannot be written or fails
/// verification; or `out` already holds more complete evidence of the job. The job's data then stays in the store.
pub async fn archive(
    store: &Store,
    job: &StoredJob,
    out: &Path,
    allow_incomplete: bool,
    actor: &Actor,
) -> anyhow::Result<ArchivedJob> {
    check_archivable(job)?;
    let successors = store.successors(&job.id).await?.join(", ");
    ensure!(
        successors.is_empty(),
        "its model is the starting point of {successors}: archive the later jobs first"
    );
    let hash = job_names::hash_of(job);
    for other in View::unrestricted(store).jobs().await? {
        let has_ended = matches!(other.state, JobState::Done | JobState::Failed);
        let compares_it = !has_ended
            && other.spec().is_ok_and(|spec| {
                spec.compared_with.as_ref().is_some_and(|own| Some(&own.job) == hash.as_ref())
            });
        ensure!(
            !compares_it,
            "job {} evaluates its model: archive it after that job has ended",
            other.id
        );
    }
    let folder = std::path::absolute(out.join(&job.id))?;
    tributary_files::create_folder(&folder)?;
    let job_log_length = store.job_log_length(&job.id).await?;
    check_archived_job_log(store, job, &folder).await?;
    let mut summary = ArchiveSummary {
        at: unix_now(),
        folder: folder.display().to_string(),
        head: None,
        rounds: 0,
        attendance: Default::default(),
    };
    let mut defect = None;
    if job.manifest.is_some() {
        match place_evidence(store, job, &folder, allow_incomplete).await? {
            Ok(head) => summary.head = Some(head),
            Err(why) => defect = Some(why),
        }
        let attendance = lineage::attendance_to_archive(store, job).await;
        let (rounds, by_agency) =
            attendance.context("cannot determine the rounds in which each agency took part")?;
        let to_ranges = |(agency, agency_rounds): (_, Vec<u32>)| {
            (agency, ArchiveSummary::compress_to_ranges(&agency_rounds))
        };
        (summary.rounds, summary.attendance) =
            (rounds, by_agency.into_iter().map(to_ranges).collect());
    }
    let status =
        JobStatus { specification: Some(job.specification.clone()), ..JobStatus::from_job(job) };
    fs::write(folder.join(DESCRIPTION_FILE), serde_json::to_vec_pretty(&status)?)
        .and_then(|()| sync_tree(&folder))
        .and_then(|()| tributary_files::sync_folder(out))
        .with_context(|| format!("writing {}", folder.display()))?;
    // Uploads of the model must still be recognised when it has left the store.
    Box::pin(super::tensors::load_fingerprint(store, job)).await?;
    let json = serde_json::to_string(&summary)?;
    let is_removed = store.archive_job(&job.id, job_log_length, &json, summary.at).await?;
    ensure!(is_removed, "the job changed while it was being archived: try again");
    let head = summary.head.map(|head| format!("{}:{}", head.length, head.hash));
    let event = AuditEvent::JobArchived { job: job.id.clone(), folder: summary.folder, head };
    actor.log_event(store, event).await?;
    store.clear_archived(&job.id).await?;
    Ok(ArchivedJob { folder, defect })
}

/// Writes a job's verified evidence into a subfolder of `out`, durably, and returns that subfolder.
pub(super) async fn save_evidence(
    store: &Store,
    job: &StoredJob,
    out: &Path,
) -> anyhow::Result<PathBuf> {
    let folder = std::path::absolute(out.join(&job.id))?;
    tributary_files::create_folder(&folder)?;
    check_archived_job_log(store, job, &folder).await?;
    place_evidence(store, job, &folder, false).await?.map_err(anyhow::Error::msg)?;
    sync_tree(&folder)
        .and_then(|()| tributary_files::sync_folder(out))
        .with_context(|| format!("writing {}", folder.display()))?;
    Ok(folder)
}

/// Checks the conditions for archiving that depend only on the job's database row.
///
/// # Errors
/// With the reason why the job cannot be archived.
pub fn check_archivable(job: &StoredJob) -> anyhow::Result<()> {
    ensure!(job.archive.is_none(), "the job is already archived");
    let is_finished = matches!(job.state, JobState::Done | JobState::Failed);
    ensure!(is_finished, "the job is {}: wait for it to end, or cancel it", job.state);
    let is_valid_folder_name =
        Path::new(&job.id).file_name().is_some_and(|name| name == job.id.as_str());
    ensure!(is_valid_folder_name, "the job ID is not a valid folder name");
    Ok(())
}

/// Restores an archived job from its evidence. The evidence is read from `from` if that is given, and otherwise from
/// the folder to which the job was archived.
///
/// # Errors
/// If the job is not archived, or the evidence does not verify or is not what was archived. An archived job then stays
/// archived.
pub async fn unarchive(
    store: &Store,
    job: &StoredJob,
    from: Option<&Path>,
    actor: &Actor,
) -> anyhow::Result<()> {
    let id = &job.id;
    let summary = ArchiveSummary::from_job(job)?;
    let summary = summary.with_context(|| format!("job {id} is not archived"))?;
    if let Some(parent_job) = &job.from_job {
        let parent_job = job_names::find_by_id(&View::unrestricted(store), parent_job).await?;
        check_not_archived(&parent_job)
            .context("the job whose model this one continues must be restored first")?;
    }
    let term =
        store.clear_archived(id).await?.with_context(|| format!("job {id} is not archived"))?;
    if let Some(manifest) = &job.manifest {
        let head =
            summary.head.context("the job's evidence was incomplete when it was archived")?;
        let folder = match from {
            Some(archive) if archive.join(id).is_dir() => archive.join(id),
            Some(folder) => folder.to_owned(),
            None => summary.folder.into(),
        };
        let evidence_dir =
            RunDir::find(&folder).context("specify the archive folder with --from")?;
        let replay = replay(evidence_dir.clone()).await?;
        ensure!(
            replay.job.text() == manifest && replay.job_log.head == head,
            "{} is not the archived evidence of job {id}",
            folder.display()
        );
        if replay.job.spec().model.tensor_file().is_some() {
            let tensors = evidence_dir.read_tensors()?;
            tensor_file::check(&replay.job.spec().model, &tensors)?;
            store.put_tensors(id, &tensors).await?;
        }
        let lost = replay.job_log.recoveries.iter().flat_map(|lost| lost.rounds());
        let kept: Vec<u32> = lost.filter(|round| evidence_dir.sum(*round).exists()).collect();
        for round in replay.job_log.rounds.iter().map(|round| round.entry.round).chain(kept) {
            let sum = Some((round, evidence_dir.read_sum(round)?));
            store.commit(id, &Commit { sum, ..Commit::default() }).await?;
        }
        let lines = tributary_files::read_text(&evidence_dir.job_log_path())?;
        let job_log = (0..).zip(lines.lines().map(str::to_owned)).collect();
        let certified = final_state(&replay)?;
        store.commit(id, &Commit { log_entries: job_log, certified, ..Commit::default() }).await?;
    }
    ensure!(
        store.finish_unarchive(id, term).await?,
        "another command has cleared job {id} meanwhile: try again"
    );
    Ok(actor.log_event(store, AuditEvent::JobUnarchived { job: id.clone() }).await?)
}

/// Refuses a folder whose job log has entries that the store lacks, as after the restore of an older backup.
async fn check_archived_job_log(
    store: &Store,
    job: &StoredJob,
    folder: &Path,
) -> anyhow::Result<()> {
    let path = folder.join(JOB_LOG_FILE);
    let archived_log = tributary_files::if_exists(fs::read(&path));
    let Some(archived_log) = archived_log.with_context(|| format!("reading {}", path.display()))?
    else {
        return Ok(());
    };
    let job_log = store.job_log(&job.id).await?.join("\n") + "\n";
    ensure!(
        job_log.as_bytes().starts_with(&archived_log),
        "{} has entries that the aggregator's job log lacks, as after the restore of an older backup: keep that \
         folder, and choose a different folder with --out",
        path.display()
    );
    Ok(())
}

/// Writes and verifies the evidence in a staging subfolder of `folder`, and then moves the files into `folder`. Returns
/// the head of the job log, or, if verification fails and `allow_incomplete` is set, the reason as the inner error.
async fn place_evidence(
    store: &Store,
    job: &StoredJob,
    folder: &Path,
    allow_incomplete: bool,
) -> anyhow::Result<Result<Head, String>> {
    let remedy = "`job archive --allow-incomplete` archives the remaining evidence";
    let staging = StagingFolder::create_beside(&folder.join("evidence"))?;
    let staged = staging.path();
    if let Err(error) = write_evidence(store, job, staged, allow_incomplete).await {
        return Err(match error.downcast_ref() {
            Some(StoreError::BadObject { .. }) => anyhow::anyhow!("{error}; {remedy}"),
            _ => error,
        });
    }
    for round in store.pruned_rounds(&job.id).await? {
        let path = export::sum_path(round);
        tributary_files::create_folder(&staged.join("sums"))?;
        let copied = tributary_files::if_exists(fs::copy(folder.join(&path), staged.join(&path)));
        ensure!(
            copied.with_context(|| format!("copying {path}"))?.is_some() || allow_incomplete,
            "its sums were pruned: give --out the folder that `tributary job prune` wrote; {remedy}"
        );
    }
    let outcome = split_defect(verify(store, job, staged).await)?;
    if let Err(defect) = &outcome {
        ensure!(allow_incomplete, "its evidence does not verify: {defect}; {remedy}");
        ensure!(
            split_defect(replay(RunDir::new(folder)).await)?.is_err(),
            "{} has complete evidence of the job, which incomplete evidence must not replace: keep that folder, and \
             choose a different folder with --out",
            folder.display()
        );
        save_last_state(store, job, &staged.join(LAST_STATE_FOLDER)).await?;
    }
    move_tree(staged, folder).with_context(|| format!("writing {}", folder.display()))?;
    Ok(outcome.map(|replay| replay.job_log.head))
}

/// Classifies an error. A permanent defect in the job's data becomes the inner error, and a temporary read failure,
/// which a retry may fix, stays the outer error.
fn split_defect<T>(result: anyhow::Result<T>) -> anyhow::Result<Result<T, String>> {
    let error = match result {
        Ok(value) => return Ok(Ok(value)),
        Err(error) => error,
    };
    let is_defect = match (error.downcast_ref::<StoreError>(), error.downcast_ref()) {
        (Some(StoreError::BadObject { .. }), _) => true,
        (Some(error), _) => !error.failure_cause().is_temporary(),
        (_, Some(EvidenceError::Io { source, .. })) => source.kind() == ErrorKind::NotFound,
        _ => !error.is::<tokio::task::JoinError>(),
    };
    if is_defect { Ok(Err(format!("{error:#}"))) } else { Err(error) }
}

/// Copies the last certified model state and its round certificate into a folder, unless the store has no intact copy
/// of them.
async fn save_last_state(store: &Store, job: &StoredJob, folder: &Path) -> anyhow::Result<()> {
    let Ok(Some(state)) = split_defect(store.state(&job.id).await.map_err(Into::into))? else {
        return Ok(());
    };
    fs::create_dir(folder)
        .and_then(|()| fs::write(folder.join("state.bin"), state.bytes))
        .and_then(|()| fs::write(folder.join("certificate.bin"), state.certificate))
        .with_context(|| format!("writing {}", folder.display()))
}

async fn write_evidence(
    store: &Store,
    job: &StoredJob,
    folder: &Path,
    skips_lost: bool,
) -> anyhow::Result<()> {
    let mut files = export::remaining_evidence(store, job).await?;
    for round in store.pruned_rounds(&job.id).await? {
        files.remove(&export::sum_path(round));
    }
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
    FileReceiver::new(files.stream()).save_evidence(folder).await
}

/// Replays the written evidence, and checks that it rebuilds the stored model. The comparison is skipped if the stored
/// model is lost.
async fn verify(store: &Store, job: &StoredJob, folder: &Path) -> anyhow::Result<Replay> {
    let replay = replay(RunDir::new(folder)).await?;
    match store.state(&job.id).await {
        Err(StoreError::BadObject { .. }) => {}
        stored => {
            ensure!(
                stored? == final_state(&replay)?,
                "replaying the sums does not reproduce the stored model"
            )
        }
    }
    Ok(replay)
}

async fn replay(evidence_dir: RunDir) -> anyhow::Result<Replay> {
    Ok(tokio::task::spawn_blocking(move || Replay::verify(&evidence_dir)).await??)
}

/// The state after the last certified round, as the store keeps it.
fn final_state(replay: &Replay) -> anyhow::Result<Option<CertifiedState>> {
    let Some(certificate) = replay.job_log.last_certificate() else { return Ok(None) };
    let (round, certificate) =
        (replay.state.completed.saturating_sub(1), hex::decode(certificate)?);
    Ok(Some(CertifiedState { round, bytes: replay.state.encode(), certificate }))
}

/// Moves every file below `from` to the same path below `to`. Other files in `to` are kept, such as previously archived
/// sums that the store has since lost.
fn move_tree(from: &Path, to: &Path) -> std::io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)?.collect::<Result<Vec<_>, _>>()? {
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            move_tree(&entry.path(), &target)?;
        } else {
            fs::rename(entry.path(), target)?;
        }
    }
    Ok(())
}

/// Flushes every file below a folder to disk, because the store's copy is deleted next.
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

#[cfg(test)]
mod tests {
    use tributary_store::FailureCause;

    use super::*;

    #[test]
    fn temporary_read_failure_is_not_an_evidence_defect() {
        let is_defect = |error: anyhow::Error| split_defect::<()>(Err(error)).is_ok();
        let io = |kind: ErrorKind| EvidenceError::Io { path: "sums".into(), source: kind.into() };
        assert!(is_defect(io(ErrorKind::NotFound).into()));
        assert!(is_defect(StoreError::Corrupt("job.state").into()));
        assert!(!is_defect(io(ErrorKind::TimedOut).into()));
        assert!(!is_defect(
            StoreError::Objects {
                place: "a bucket".into(),
                cause: FailureCause::Unreachable,
                problem: String::new()
            }
            .into()
        ));
    }
}
