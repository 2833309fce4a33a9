//! The steps of `tributary node backup restore`: the checks that change nothing, the files, the budget ledger, the
//! audit event.
//!
//! A marker file keeps the directory unusable from the first file to the audit event, so nothing is charged in between.
//! It records the ledger's head file as the restore found it, which lets a repeated restore begin again from there.

use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, ensure};
use tributary_daemon::data_dir::archive::{self, Contents};
use tributary_daemon::data_dir::restore_marker::{
    RestoreMarker, has_database_files, set_database_aside,
};
use tributary_files::{if_exists, with_suffix};
use tributary_ledger::Head;
use tributary_process::shell::quoted;

use super::backup_files;
use super::reconcile::{LaterEntries, reconcile, remove_empty_wal};
use crate::commands::budget::copy::{BucketArgs, is_same_place};
use crate::commands::budget::recover::remove_database;
use crate::config;
use crate::data_dir::DataDir;
use crate::state::audit;
use crate::state::ledger_copy::{CopyProblem, LedgerCopy, LedgerCopyConfig};
use crate::state::ledger_head::{LedgerHeadError, LedgerHeadFile};
use crate::state::lock::DirLock;
use crate::state::storage::StorageError;

/// The marker's first line if the directory had the ledger's head file when the restore began. That head follows it.
pub(super) const MARKER: &str = "`backup restore` did not finish: run it again\n";
/// The marker's text otherwise. The restore then writes a head file, which a repeated restore must not trust.
pub(super) const MARKER_WITHOUT_HEAD: &str =
    "`backup restore` began without book.head and did not finish\n";

/// The policy file in a backup.
const POLICY: &str = "policy.toml";

/// How to account for charges made after the backup.
#[derive(Debug, Default, clap::Args)]
pub struct LaterCharges {
    /// The folder or bucket to which the node copied its budget ledger. Charges made after the backup are restored from
    /// that copy. Without this option, --book or --write-off, the command uses the copy that node.toml names. It reads
    /// node.toml from the data directory or, if there is none, from the backup.
    #[arg(long, value_name = "LOCATION", conflicts_with_all = ["book", "write_off"])]
    pub(super) ledger_copy: Option<String>,
    #[command(flatten)]
    pub(super) bucket: BucketArgs,
    /// The newest export of the budget ledger (`tributary node budget export`), which you keep outside this machine.
    /// Ledger entries that are in the export but not in the backup are restored too. `-` reads standard input.
    #[arg(long, value_name = "BOOK.jsonl", conflicts_with = "write_off")]
    pub(super) book: Option<PathBuf>,
    /// Treat every privacy budget as fully spent. Use this if you have no copy, and no export of the budget ledger that was made
    /// after this node's last job.
    #[arg(long)]
    pub(super) write_off: bool,
}

pub(super) async fn restore(
    file: &Path,
    path: &Path,
    keys: Option<&Path>,
    later_charges: &LaterCharges,
) -> anyhow::Result<()> {
    let is_new_dir = !path.exists();
    tributary_files::create_folder(path)?;
    let lock = DirLock::take(path, "backup restore")?;
    let restored = restore_locked(file, path, keys, later_charges).await;
    if restored.is_err() && is_new_dir {
        lock.remove_with_empty_directory(path);
    }
    restored
}

async fn restore_locked(
    file: &Path,
    path: &Path,
    keys: Option<&Path>,
    later_charges: &LaterCharges,
) -> anyhow::Result<()> {
    let (dir, marker) = (DataDir::new_unchecked(path), RestoreMarker::in_dir(path));
    let interrupted = marker.read()?;
    let head = match interrupted.as_deref().map(|text| text.strip_prefix(MARKER)) {
        // Earlier versions did not record the head.
        None | Some(Some("")) => LedgerHeadFile::in_dir(path).read()?,
        Some(recorded) => recorded.and_then(|head| Head::parse(head.trim())),
    };
    let later = later_charges.locate(file, &dir, head.as_ref()).await?;
    let [audit_head, saved_audit_head] = audit_head_files(path);
    if interrupted.is_some() {
        if let Some(name) = set_database_aside(&dir.database())? {
            println!("the database of the interrupted restore is now {}", name.display());
        }
        reset_head_files(path, head.as_ref())?;
    } else if has_database_files(&dir.database()) {
        // This call refuses the directory. A marker would make its database unusable.
        archive::restore(file, path, &backup_files(path), keys)?;
    } else {
        copy_if_exists(&audit_head, &saved_audit_head)?;
    }
    marker.write(&match &head {
        Some(Head { length, hash }) => format!("{MARKER}{length}:{hash}\n"),
        None => MARKER_WITHOUT_HEAD.to_owned(),
    })?;
    let finish = || {
        marker.remove()?;
        if_exists(std::fs::remove_file(&saved_audit_head))
    };
    let restored = async {
        let had_policy = path.join(POLICY).exists() && interrupted.is_none();
        let contents = archive::restore(file, path, &backup_files(path), keys)?;
        if !had_policy {
            backdate_policy(file, path, &contents)?;
        }
        let reconciled = reconcile(&dir, head.is_some(), &later, interrupted.is_some()).await;
        anyhow::Ok((contents, reconciled.context("the budget ledger was not brought up to date")?))
    };
    let (contents, missing_entries) = match restored.await {
        Ok(restored) => restored,
        Err(error) => {
            // The database may stay only if the head file shows that it is outdated. The node then cannot start, and
            // `budget recover` finishes the work.
            let keeps_database = head.is_some()
                && !matches!(later, LaterEntries::Copy(..))
                && is_behind_head_file(&dir).await;
            if !keeps_database {
                remove_database(&dir);
                reset_head_files(path, head.as_ref())?;
            }
            if keeps_database || !has_database_files(&dir.database()) {
                finish()?;
            }
            return Err(error);
        }
    };
    print_summary(path, &contents);
    finish()?;
    if let Some(missing_entries) = missing_entries {
        println!("the node cannot start yet: {missing_entries}");
        return Ok(());
    }
    if dir.credentials(&dir.config()?).is_err() {
        println!("next: tributary node renew --data-dir {} --token-file TOKEN", quoted(path));
    }
    println!("next: tributary node serve --data-dir {}", quoted(path));
    Ok(())
}

impl LaterCharges {
    /// Finds the source of the charges since the backup. A copy is read and checked against `head`, the head file.
    async fn locate(
        &self,
        backup: &Path,
        dir: &DataDir,
        head: Option<&Head>,
    ) -> anyhow::Result<LaterEntries> {
        if let Some(file) = &self.book {
            return Ok(LaterEntries::Export(file.clone()));
        } else if self.write_off {
            return Ok(LaterEntries::WriteOff);
        }
        let configured = configured_copy(backup, dir)?;
        let named = self.ledger_copy.as_ref();
        let named =
            named.map(|named| self.bucket.settings(named, configured.as_ref())).transpose()?;
        let Some(settings) = named.or(configured.clone()) else {
            ensure!(
                head.is_some(),
                "a backup does not record the privacy budget spent after it was made, and book.head, which would show \
                 that spending, is not in {}. Name the ledger's copy with --ledger-copy, or its newest export with \
                 --book; if there is neither from after the last job, --write-off counts every budget as spent. Nothing \
                 was changed",
                dir.path().display()
            );
            return Ok(LaterEntries::Unknown);
        };
        let former = configured.filter(|configured| !is_same_place(configured, &settings));
        let copy = LedgerCopy::new(settings, dir.path());
        let checked = async {
            let copied = copy.read_all().await?;
            ensure!(!copied.header.is_closed, copy.error(CopyProblem::Closed));
            let mut newest = head.map_or(0, |head| head.length);
            if let Some(former) = former
                && let Ok(other) = LedgerCopy::new(former, dir.path()).read_newest().await
                && other.header.key == copied.header.key
            {
                newest = newest.max(other.header.head.length);
            }
            let (location, length) = (&copy.settings().location, copied.header.head.length);
            ensure!(
                length >= newest,
                "the copy of the budget ledger in {location} is outdated: it has {length} entries, and the ledger once had \
                 {newest}"
            );
            Ok(copied)
        };
        let copied = checked.await.map_err(|error| {
            anyhow::anyhow!(
                "{error}. Name the newest copy with --ledger-copy, or an export from after the last job with --book; if \
                 there is neither, --write-off counts every budget as spent. Nothing was changed"
            )
        })?;
        Ok(LaterEntries::Copy(Box::new(copy), copied))
    }
}

/// Gives a policy from the backup the backup's date, so that a later policy in the ledger's copy replaces it.
fn backdate_policy(backup: &Path, path: &Path, contents: &Contents) -> anyhow::Result<()> {
    let policy = path.join(POLICY);
    let text = if_exists(std::fs::read(&policy))?;
    if text.is_some() && archive::read_file(backup, POLICY)?.1 == text {
        let made = UNIX_EPOCH.checked_add(Duration::from_secs(contents.made_at.unsigned_abs()));
        std::fs::File::open(&policy)?.set_modified(made.unwrap_or(UNIX_EPOCH))?;
    }
    Ok(())
}

/// Returns whether the directory is complete except for ledger entries whose absence its head file reveals.
async fn is_behind_head_file(dir: &DataDir) -> bool {
    if ![dir.database(), dir.config_file(), dir.signing_key_file()].iter().all(|file| file.exists())
    {
        return false;
    }
    let Ok(storage) = dir.open_or_create_database().await else { return false };
    let checked = storage.check_ledger_head().await;
    storage.close().await;
    remove_empty_wal(&dir.database());
    matches!(checked, Err(StorageError::LedgerHead(LedgerHeadError::Behind { .. })))
}

/// Returns the copy that the restored node's settings will name.
fn configured_copy(backup: &Path, dir: &DataDir) -> anyhow::Result<Option<LedgerCopyConfig>> {
    if dir.config_file().exists() {
        return Ok(dir.ledger_copy()?.map(|copy| copy.settings().clone()));
    }
    let text = archive::read_file(backup, config::FILE)?.1.unwrap_or_default();
    let settings = LedgerCopyConfig::from_node_settings(&String::from_utf8_lossy(&text));
    settings.map_err(anyhow::Error::msg).context("node.toml in the backup")
}

/// Returns the paths of the audit log's head file, and of its copy from the beginning of the restore.
fn audit_head_files(path: &Path) -> [PathBuf; 2] {
    let file = path.join(audit::head::FILE);
    let saved = with_suffix(&file, ".before-restore");
    [file, saved]
}

fn copy_if_exists(from: &Path, to: &Path) -> anyhow::Result<()> {
    match if_exists(std::fs::read(from))? {
        Some(bytes) => tributary_files::save(to, &bytes, false)?,
        None => _ = if_exists(std::fs::remove_file(to))?,
    }
    Ok(())
}

/// Returns both head files to the state in which the restore found them. A ledger's head file that differs is kept under
/// another name.
fn reset_head_files(path: &Path, head: Option<&Head>) -> anyhow::Result<()> {
    let [audit_head, saved_audit_head] = audit_head_files(path);
    copy_if_exists(&saved_audit_head, &audit_head)?;
    let file = LedgerHeadFile::in_dir(path);
    if file.read().is_ok_and(|found| found.as_ref() == head) {
        return Ok(());
    }
    if_exists(std::fs::rename(file.path(), with_suffix(file.path(), ".interrupted")))?;
    Ok(head.map_or(Ok(()), |head| file.set(head))?)
}

fn print_summary(path: &Path, contents: &Contents) {
    println!("{} was restored from the backup", path.display());
    println!("  backup made by version {} at {}", contents.software, contents.date());
    println!(
        "  repeat any registrations, key pins and approvals made after the backup (`dataset`, `peers`, \
         `steward`, `study`)"
    );
}
