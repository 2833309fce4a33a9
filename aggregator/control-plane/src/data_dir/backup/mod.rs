//! Backups of the aggregator: the database, the configuration, the CA certificate and, on request, the secret keys.
//!
//! A backup holds the state (all database rows and stored objects) as one SQLite file, whichever database and object
//! store are in use. The file is a consistent snapshot, even while the service runs. An incremental backup holds only
//! the changes since an earlier backup, its base. This module must stay independent of the database schema.

pub mod branches;
mod chain;

use std::path::{Path, PathBuf};

use anyhow::Context;
use tributary_daemon::data_dir::archive::{self, BackupPart, Contents, RestoreRule, StagingFolder};
use tributary_model_files::provenance::sha256;
use tributary_store::{BackupIndex, Store};

pub use self::chain::BackupFile;

use self::chain::{BASE, CHANGES, INDEX, STATE};
use crate::data_dir::DataDir;

/// File names of the new certificate authority's certificate and key during a rotation.
const NEXT_AUTHORITY: &str = "ca-next.pem";
const NEXT_KEY: &str = "ca-next-key.pem";

/// The result of creating a backup.
#[derive(Debug)]
pub struct CreatedBackup {
    /// The files in the backup.
    pub contents: Contents,
    /// A summary of the aggregator's state that results from restoring this backup.
    pub index: BackupIndex,
    /// The path of the base backup, if this one is incremental.
    pub base: Option<PathBuf>,
    /// The reason why the backup is a full one although a base was given.
    pub why_full: Option<String>,
}

/// Whether a backup was made while the certificate authority was being replaced.
pub fn was_made_during_rotation(contents: &Contents) -> bool {
    contents.files.contains_key(NEXT_AUTHORITY)
}

/// Lists a backup's files in restore order. The authority's key is last, because its presence marks the data directory
/// as fully initialised.
fn parts(dir: &DataDir, is_rotating: bool) -> Vec<BackupPart> {
    // `rule` determines what a restore does if the file already exists in the directory.
    let part = |name, rule, secret| BackupPart { name, path: dir.path().join(name), rule, secret };
    let mut parts = vec![
        part(STATE, RestoreRule::MustBeAbsent, false),
        // An existing configuration takes precedence over the one in the backup.
        part(crate::config::FILE, RestoreRule::KeepExisting, false),
        part(crate::data_dir::codebooks::FILE, RestoreRule::KeepExisting, false),
        part("ca.pem", RestoreRule::MustMatch, false),
        // The release key is created for the first signed model release, so a key that is already in the directory has
        // been used to sign a release and must be kept.
        part("release-key.pem", RestoreRule::KeepExisting, true),
        part("signing-key.hex", RestoreRule::MustMatch, true),
    ];
    if is_rotating {
        parts.extend([
            part(NEXT_AUTHORITY, RestoreRule::MustMatch, false),
            part(NEXT_KEY, RestoreRule::MustMatch, true),
        ]);
    }
    parts.push(part("ca-key.pem", RestoreRule::MustMatch, true));
    parts
}

/// Makes a backup of a data directory; the service may run meanwhile. If `base` (an earlier backup or a folder of
/// backups) is given and usable, the backup is incremental.
///
/// # Errors
/// If `out` exists already, or reading or writing fails. No partial backup is left behind.
pub async fn create(
    dir: &DataDir,
    (out, base): (&Path, Option<&Path>),
    with_keys: bool,
    now: i64,
) -> anyhow::Result<CreatedBackup> {
    let staging = StagingFolder::create_beside(out)?;
    let (base, mut why_full) = match base.map(chain::choose_base).transpose()? {
        Some(Ok(base)) => (Some(base), None),
        Some(Err(why)) => (None, Some(why)),
        None => (None, None),
    };
    let snapshot_path = staging.path().join(STATE);
    let store = dir.store().await?;
    let index = store.snapshot_since(&snapshot_path, base.as_ref().map(|(_, index)| index)).await;
    store.close().await;
    let uses_external_storage = store.is_shared() || store.objects_location().is_some();
    let disk_hint = if uses_external_storage { "" } else { "; is the disk full?" };
    let index = index
        .with_context(|| format!("copying the state to {}{disk_hint}", staging.path().display()))?;

    let is_rotating = [NEXT_AUTHORITY, NEXT_KEY].iter().all(|name| dir.path().join(name).exists());
    let mut parts = parts(dir, is_rotating);
    let mut metadata_files = vec![(INDEX, serde_json::to_vec(&index)?)];
    let base = match base {
        Some((base, _)) if index.is_incremental() => {
            parts.iter_mut().filter(|part| part.name == STATE).for_each(|part| part.name = CHANGES);
            metadata_files.push((BASE, serde_json::to_vec(&base)?));
            Some(base.path().to_owned())
        }
        Some((base, _)) => {
            let base = base.path().display();
            why_full = Some(format!(
                "{base} predates an upgrade, or the current state does not descend from that backup"
            ));
            None
        }
        None => None,
    };
    for (name, json) in metadata_files {
        let path = staging.path().join(name);
        std::fs::write(&path, json).with_context(|| format!("writing {}", path.display()))?;
        parts.push(BackupPart { name, path, rule: RestoreRule::MustMatch, secret: false });
    }
    let contents = staging.finish(out, &parts, &snapshot_path, (with_keys, now))?;
    Ok(CreatedBackup { contents, index, base, why_full })
}

/// Checks every hash of a backup and of its bases. Returns these backups, the full one first.
///
/// # Errors
/// If one is missing or damaged.
pub fn verify(file: &Path) -> anyhow::Result<Vec<BackupFile>> {
    BackupFile::open(file)?.verified_chain()
}

/// Restores a backup into a directory that has no database. `keys` is a folder with the secret keys, needed if the
/// backup omits them. Keys that are already in `dir` are kept.
///
/// # Errors
/// If the backup or one of its bases is damaged, or the directory has conflicting files. Nothing is changed in either
/// case.
pub async fn restore(file: &Path, dir: &DataDir, keys: Option<&Path>) -> anyhow::Result<Contents> {
    let backup = BackupFile::open(file)?;
    let parts = parts_to_restore(dir, &backup.contents);
    let chain = backup.chain()?;
    // A full backup needs no merge. If the directory has a database, skip the slow merge too: `archive::restore`
    // refuses that directory.
    if chain.len() == 1 || dir.database().exists() {
        return Ok(archive::restore(file, dir.path(), &parts, keys)?);
    }
    let is_new = !dir.path().exists();
    tributary_files::create_folder(dir.path())?;
    let restored = async {
        let scratch = StagingFolder::create_beside(&dir.database())?;
        let state = chain::merge(&chain, scratch.path()).await?;
        Ok(archive::restore_with_state(file, dir.path(), &parts, keys, Some(&state))?)
    };
    let restored: anyhow::Result<_> = restored.await;
    if restored.is_err() && is_new {
        // This fails only if the directory is not empty, and then it has to stay.
        let _ = std::fs::remove_dir(dir.path());
    }
    restored
}

/// Lists the files to restore. If the backup was made during a CA rotation that has since finished, the directory's
/// current certificate authority is kept.
fn parts_to_restore(dir: &DataDir, contents: &Contents) -> Vec<BackupPart> {
    let current_ca_hash = std::fs::read(dir.path().join("ca.pem")).ok().map(|pem| sha256(&pem));
    let next_ca_hash = contents.files.get(NEXT_AUTHORITY).map(|item| &item.sha256);
    if next_ca_hash.is_none() || next_ca_hash != current_ca_hash.as_ref() || !dir.ca_key().exists()
    {
        return parts(dir, next_ca_hash.is_some());
    }
    let mut parts = parts(dir, false);
    parts.retain(|part| !["ca.pem", "ca-key.pem"].contains(&part.name));
    parts
}

/// Moves the restored SQLite file into PostgreSQL, if `database` is set under `[store]`. The file is deleted even after
/// a failure, so that the restore can be repeated.
///
/// # Errors
/// If the PostgreSQL database is not empty, or as [`DataDir::copy_state`].
pub async fn move_to_database_server(dir: &DataDir) -> anyhow::Result<()> {
    let settings = dir.store_settings()?;
    if settings.database.is_none() {
        return Ok(());
    }
    let restored = Store::open(&dir.database()).await?;
    let copied = dir.copy_state(&restored, &settings).await;
    restored.close().await;
    for file in ["aggregator.db", "aggregator.db-wal", "aggregator.db-shm"] {
        let file = dir.path().join(file);
        if file.exists() {
            std::fs::remove_file(&file).with_context(|| format!("deleting {}", file.display()))?;
        }
    }
    let settings = dir.config_file();
    copied.map(drop).with_context(|| {
        format!("restoring to the location set by [store] in {}", settings.display())
    })
}

#[cfg(test)]
mod tests;
