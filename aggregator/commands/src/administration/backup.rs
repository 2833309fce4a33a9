//! The `tributary aggregator backup` command, which creates, verifies and restores backups of the aggregator's state
//! (its database and stored objects).
//!
//! An incremental backup holds only the changes since an earlier backup, which is called its base.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::Subcommand;
use tributary_control_plane::audit::{Actor, AuditEvent};
use tributary_control_plane::data_dir::DataDir;
use tributary_control_plane::data_dir::backup::{self, BackupFile};
use tributary_control_plane::data_dir::running::find_service;
use tributary_control_plane::identity::authorities::Authorities;
use tributary_control_plane::jobs::StoredJob;
use tributary_control_plane::jobs::status::JobStatus;
use tributary_control_plane::unix_now;
use tributary_daemon::data_dir::archive::Contents;
use tributary_daemon::data_dir::lock::Lock;
use tributary_daemon::data_dir::restore_marker::{
    RestoreMarker, has_database_files, set_database_aside,
};
use tributary_messages::warning;
use tributary_process::shell::quoted;
use tributary_store::{BackupIndex, JobState};

use super::format_count;
use crate::DataDirArg;

/// Back up the aggregator's state while the service runs, or restore a backup.
#[derive(Debug, Subcommand)]
pub enum Backup {
    /// Write the aggregator's state (database and stored objects), the configuration and the CA certificate into one
    /// file, with checksums. The service may keep running.
    Create {
        #[command(flatten)]
        dir: DataDirArg,
        /// The file to create; only its owner can read it.
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        /// Include the secret keys. Anyone with such a file can act as the aggregator, so protect it like the keys.
        #[arg(long)]
        with_keys: bool,
        /// Make an incremental backup of the changes since the backup FILE, or since the newest backup in DIR. If that
        /// backup is missing or cannot serve as a base, a full backup is made and the reason is printed.
        #[arg(long, value_name = "FILE|DIR")]
        base: Option<PathBuf>,
    },
    /// Verify the checksums of a backup and of the earlier backups that it builds on, and list the files needed to
    /// restore it.
    Verify {
        /// The backup.
        file: PathBuf,
    },
    /// Restore a backup into a directory without a database file, or into an empty PostgreSQL database. The service must
    /// be stopped.
    ///
    /// If a restore is interrupted, the directory stays unusable until you run the same command again.
    Restore {
        /// The backup file. If it is incremental, the command looks for the earlier backups in this file's folder, and
        /// then at their original paths.
        file: PathBuf,
        #[command(flatten)]
        dir: DataDirArg,
        /// Folder with `ca-key.pem`, `signing-key.hex` and, if the backed-up aggregator had them, `release-key.pem` and
        /// `ca-next-key.pem`. Required if the keys are neither in the backup nor in the data directory.
        #[arg(long, value_name = "DIR")]
        keys: Option<PathBuf>,
    },
}

impl Backup {
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Create { dir, out, with_keys, base } => {
                create(&dir.open()?, &out, base.as_deref(), with_keys).await
            }
            Self::Verify { file } => verify(&file),
            Self::Restore { file, dir, keys } => restore(&file, &dir, keys).await,
        }
    }
}

async fn create(
    dir: &DataDir,
    out: &Path,
    base: Option<&Path>,
    with_keys: bool,
) -> anyhow::Result<()> {
    let created = backup::create(dir, (out, base), with_keys, unix_now()).await?;
    let bytes: u64 = created.contents.files.values().map(|item| item.bytes).sum();
    println!("{}: {} files, {bytes} bytes", out.display(), created.contents.files.len());
    let base = created.base.map(|base| base.display().to_string());
    if let Some(base) = &base {
        println!("incremental: a restore also needs {base}, and any backups that it builds on");
    }
    if let Some(why) = created.why_full {
        println!("this is a full backup: {why}");
    }
    if !with_keys {
        println!(
            "the backup omits ca-key.pem and signing-key.hex: keep a copy of them in your secret store, and copy \
             ca-key.pem again whenever the certificate authority is rotated. Also copy release-key.pem once a release has \
             been signed"
        );
        if backup::was_made_during_rotation(&created.contents) {
            println!(
                "the certificate authority is being rotated: a restore also needs ca-next-key.pem"
            );
        }
    }
    warn_of_incomplete_jobs(&created.index);
    let incomplete = created.index.incomplete_jobs().map(|(job, _)| job.to_owned()).collect();
    let store = dir.store().await?;
    let audit_result = Actor::local(dir)?
        .log_event(&store, AuditEvent::BackupMade { keys: with_keys, base, incomplete })
        .await;
    store.close().await;
    audit_result.context("the backup is complete, but the audit log has no entry for it")
}

fn verify(file: &Path) -> anyhow::Result<()> {
    let chain = backup::verify(file)?;
    for file in &chain {
        println!("{}  {}", file.contents.date(), file.path.display());
    }
    println!("all hashes match; a restore needs the files above");
    if let Some((newest, bases)) = chain.split_last() {
        for base in bases.iter().filter(|base| !base.is_in_same_folder(newest)) {
            warning!(
                "backup_base_outside",
                "the base backup {} is outside the folder of {}. That folder alone cannot be restored: copy \
                 the base backup into it",
                base.path.display(),
                file.display()
            ).emit();
        }
    }
    if let Some(index) = chain.last().map(BackupFile::index).transpose()?.flatten() {
        warn_of_incomplete_jobs(&index);
    }
    Ok(())
}

fn warn_of_incomplete_jobs(index: &BackupIndex) {
    for (job, count) in index.incomplete_jobs() {
        let objects = format_count(count, "lost object");
        warning!(
            "backup_incomplete",
            "the backup lacks {objects} of job {job}; run `tributary aggregator store check`. \
             Keep the earlier backups: they may have the only copies"
        )
        .emit();
    }
}

/// The marker's text until the restored state may be on a database server.
const BEGUN: &str = "`backup restore` did not finish: run it again\n";
/// The marker's text from then on, followed by the backup's date. It is written only if that server held no state before.
const COPYING: &str = "`backup restore` did not finish, and has begun to fill the database server from the backup of ";

/// The lock file that keeps a second restore from taking a running one for interrupted.
const LOCK_FILE: &str = "restore.lock";

/// Puts the backup's files and state in place. The directory keeps its restore marker, unless the call fails and leaves
/// no restored state.
async fn put_in_place(
    file: &Path,
    dir: &DataDir,
    keys: Option<&Path>,
    interrupted: Option<&str>,
) -> anyhow::Result<Contents> {
    let (marker, database) = (RestoreMarker::in_dir(dir.path()), dir.database());
    if interrupted.is_none() && has_database_files(&database) {
        // This call refuses the directory. A marker would make its database unusable.
        return backup::restore(file, dir, keys).await;
    }
    ensure!(
        find_service(dir)?.is_none(),
        "`tributary aggregator serve` is running on {}: stop it first. Nothing was changed",
        dir.path().display()
    );
    if interrupted.is_none() {
        marker.write(BEGUN)?;
    } else if let Some(name) = set_database_aside(&database)? {
        println!("the database of the interrupted restore is now {}", name.display());
    }
    let copied_backup = interrupted.and_then(|text| text.strip_prefix(COPYING)).map(str::trim);
    let restored = async {
        let contents = backup::restore(file, dir, keys).await?;
        // Check that everything that `serve` needs can be loaded.
        dir.config()?;
        dir.identity()?;
        Authorities::load(dir)?;
        if dir.store_settings()?.database.is_none() {
            return Ok(contents);
        }
        if !has_server_state(dir).await {
            marker.write(&format!("{COPYING}{}\n", contents.date()))?;
        } else if let Some(date) = copied_backup {
            std::fs::remove_file(&database)?;
            ensure!(
                date == contents.date(),
                "the interrupted restore has filled the database server from the backup of {date}: name that backup, or \
                 empty the database first"
            );
            return Ok(contents);
        }
        backup::move_to_database_server(dir).await?;
        anyhow::Ok(contents)
    };
    let restored = restored.await;
    if restored.is_err() && !database.exists() && copied_backup.is_none() {
        marker.remove()?;
    }
    restored
}

/// Returns whether the database server holds this federation's state.
async fn has_server_state(dir: &DataDir) -> bool {
    let Ok(store) = dir.store().await else { return false };
    store.close().await;
    true
}

async fn restore(file: &Path, dir: &DataDirArg, keys: Option<PathBuf>) -> anyhow::Result<()> {
    let dir = DataDir::new_unchecked(&dir.data_dir);
    let (is_new_dir, lock_file) = (!dir.path().exists(), dir.path().join(LOCK_FILE));
    tributary_files::create_folder(dir.path())?;
    let _lock = Lock::acquire(&lock_file, 1, b"")
        .with_context(|| format!("lock file {}", lock_file.display()))?
        .with_context(|| {
            format!("another `backup restore` is running in {}: wait for it", dir.path().display())
        })?;
    let restored = restore_locked(file, &dir, keys.as_deref()).await;
    let _ = std::fs::remove_file(&lock_file);
    if restored.is_err() && is_new_dir {
        // This fails only if the directory is not empty, and then it has to stay.
        let _ = std::fs::remove_dir(dir.path());
    }
    restored
}

async fn restore_locked(file: &Path, dir: &DataDir, keys: Option<&Path>) -> anyhow::Result<()> {
    let marker = RestoreMarker::in_dir(dir.path());
    let interrupted = marker.read()?;
    let contents = put_in_place(file, dir, keys, interrupted.as_deref()).await?;
    let authorities = Authorities::load(dir)?;
    let store = dir.store().await?;
    let event = AuditEvent::BackupRestored { made_at: contents.made_at };
    Actor::local(dir)?.log_event(&store, event).await?;
    let agencies = store.agencies().await?;
    let (jobs, lost_objects) = (store.jobs().await?, store.lost_objects().await?);
    let invitations = store.open_invitations().await?;
    store.close().await;
    println!("{} has been restored to its state at the time of the backup", dir.path().display());
    println!(
        "  made by version {} at {}; the backup contains {} {} and {}",
        contents.software,
        contents.date(),
        agencies.len(),
        if agencies.len() == 1 { "agency" } else { "agencies" },
        format_count(jobs.len(), "job")
    );
    println!(
        "  members enrolled since the backup need a new token; repeat any revocations made since the backup"
    );
    let valid = invitations.into_iter().filter(|(_, expires_at)| *expires_at >= unix_now());
    let invited: Vec<String> = valid.map(|(member, _)| member).collect();
    if !invited.is_empty() {
        println!(
            "  the invitations of {} are valid again, even if they were used or replaced since the backup: \
             `tributary aggregator invite --again` replaces them",
            invited.join(", ")
        );
    }
    println!(
        "  `tributary aggregator audit verify FILE` lists the lost audit events; FILE is a newer copy of the audit log"
    );
    if authorities.next().is_some() {
        println!(
            "  the certificate authority is being rotated: see `tributary aggregator ca status`"
        );
    }
    super::store::describe_lost_objects(&lost_objects).for_each(|line| println!("  {line}"));
    for job in jobs.iter().filter(|job| job.state == JobState::Training) {
        let status = JobStatus::from_job(&StoredJob::new(job.clone()));
        println!(
            "  job {} was at round {} of {}: it continues from the newest certified round that its agencies hold",
            job.id, status.round, status.rounds
        );
    }
    println!(
        "  jobs that were submitted after the backup end at their agencies when the service starts. If you have a newer \
         backup, restore that one instead"
    );
    // Remove the marker last, so that no restore ends without its audit event and the advice above.
    marker.remove()?;
    println!("next: tributary aggregator serve --data-dir {}", quoted(dir.path()));
    Ok(())
}
