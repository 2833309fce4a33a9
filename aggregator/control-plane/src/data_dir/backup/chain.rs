//! Chains of backups. An incremental backup names its base, which is a full backup or another incremental one.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use serde::{Deserialize, Serialize};
use tributary_daemon::data_dir::archive::{self, Contents};
use tributary_store::BackupIndex;

/// The database of a full backup.
pub(super) const STATE: &str = "aggregator.db";
/// The database of an incremental backup. The distinct file name prevents older software from restoring it as a
/// complete database.
pub(super) const CHANGES: &str = "changes.db";
/// The name of the file in a backup that holds its [`BackupIndex`]. That file's hash identifies the backup.
pub(super) const INDEX: &str = "index.json";
/// The [`BaseReference`] of an incremental backup.
pub(super) const BASE: &str = "base.json";

/// Maximum number of backups in one chain. Once a chain has this length, the next backup is a full one. This bounds the
/// duration of a restore and the number of files that a restore needs intact.
const MAX_CHAIN_LENGTH: usize = 500;

/// The base of an incremental backup.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct BaseReference {
    /// The absolute path that the base had when the incremental backup was made.
    path: PathBuf,
    /// The SHA-256 of the base's index, in hex.
    index_sha256: String,
}

/// A backup file. Only its list of contents has been read.
#[derive(Debug)]
pub struct BackupFile {
    /// The file's path.
    pub path: PathBuf,
    /// The files in the backup.
    pub contents: Contents,
    base: Option<BaseReference>,
}

impl BackupFile {
    pub(super) fn open(path: &Path) -> anyhow::Result<Self> {
        let (contents, base) = archive::read_file(path, BASE)?;
        let base = base.map(|json| serde_json::from_slice(&json)).transpose();
        let base = base.with_context(|| format!("{BASE} of backup {}", path.display()))?;
        Ok(Self { path: path.to_owned(), contents, base })
    }

    /// Reads the backup's index. Returns `None` if the file was written by a version that predates incremental backups.
    ///
    /// # Errors
    /// If the backup file or its index is damaged.
    pub fn index(&self) -> anyhow::Result<Option<BackupIndex>> {
        let index = archive::read_file(&self.path, INDEX)?.1;
        let index = index.map(|json| serde_json::from_slice(&json)).transpose();
        index.with_context(|| format!("{INDEX} of backup {}", self.path.display()))
    }

    /// Returns the backups needed to restore this backup, ordered from the full backup to this one.
    pub(super) fn chain(self) -> anyhow::Result<Vec<Self>> {
        let mut chain = vec![self];
        while let Some(base) = chain.last().map(Self::find_base).transpose()?.flatten() {
            ensure!(
                chain.len() < MAX_CHAIN_LENGTH,
                "the chain of incremental backups is too long at {}",
                base.path.display()
            );
            chain.push(base);
        }
        chain.reverse();
        Ok(chain)
    }

    /// Returns whether both files are in the same folder, comparing canonical paths.
    pub fn is_in_same_folder(&self, other: &Self) -> bool {
        let folder = |file: &Self| fs::canonicalize(file.path.with_file_name(".")).ok();
        folder(self) == folder(other)
    }

    /// As [`Self::chain`], and checks every hash of every file.
    pub(super) fn verified_chain(self) -> anyhow::Result<Vec<Self>> {
        let chain = self.chain()?;
        for file in &chain {
            archive::verify(&file.path)?;
        }
        Ok(chain)
    }

    fn index_sha256(&self) -> Option<&String> {
        self.contents.files.get(INDEX).map(|item| &item.sha256)
    }

    /// Finds this backup's base: by name in the same folder, then by index hash among that folder's files, then at its
    /// original path. Returns `None` for a full backup.
    fn find_base(&self) -> anyhow::Result<Option<Self>> {
        let Some(base) = &self.base else { return Ok(None) };
        let name = base.path.file_name().unwrap_or_default();
        let is_base = |file: &Self| file.index_sha256() == Some(&base.index_sha256);
        let folder = self.path.with_file_name(".");
        let open_base = |path: &Path| Self::open(path).ok().filter(is_base);
        let found = open_base(&self.path.with_file_name(name))
            .or_else(|| backups_in(&folder).ok()?.find(is_base))
            .or_else(|| open_base(&base.path));
        match found {
            Some(found) => Ok(Some(found)),
            None => bail!(
                "{} is an incremental backup, and its base {} is missing or damaged: put an intact copy of the base \
                 into the same folder as the incremental backup",
                self.path.display(),
                name.display()
            ),
        }
    }
}

/// Selects the base for a new backup: the file `path`, or the newest backup in the folder `path`. The inner error is
/// the reason why a full backup is needed instead. The whole chain is verified, because a backup with a damaged base
/// could not be restored.
///
/// # Errors
/// If the path is neither a folder nor a backup.
pub(super) fn choose_base(
    path: &Path,
) -> anyhow::Result<Result<(BaseReference, BackupIndex), String>> {
    let file = if path.is_dir() {
        let modified = |file: &BackupFile| fs::metadata(&file.path).and_then(|m| m.modified()).ok();
        let backups = backups_in(path)?.filter(|file| file.index_sha256().is_some());
        match backups.max_by_key(|file| (file.contents.made_at, modified(file))) {
            Some(newest) => newest,
            None => return Ok(Err(format!("{} has no backup to build on", path.display()))),
        }
    } else {
        BackupFile::open(path)?
    };
    let index = match file.index() {
        Ok(index) => index,
        Err(error) => return Ok(Err(format!("{error:#}"))),
    };
    let (Some(index_sha256), Some(index)) = (file.index_sha256().cloned(), index) else {
        return Ok(Err(format!("{} was made by an older version", path.display())));
    };
    let reference = BaseReference { path: std::path::absolute(&file.path)?, index_sha256 };
    Ok(match file.verified_chain() {
        Ok(chain) if chain.len() < MAX_CHAIN_LENGTH => Ok((reference, index)),
        Ok(_) => {
            Err(format!("the incremental backup chain has reached {MAX_CHAIN_LENGTH} backups"))
        }
        Err(error) => Err(format!("{error:#}")),
    })
}

impl BaseReference {
    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

/// Merges a chain into one database in the folder `scratch`, and returns the database's path. Every hash is checked.
pub(super) async fn merge(chain: &[BackupFile], scratch: &Path) -> anyhow::Result<PathBuf> {
    let (state, changes) = (scratch.join(STATE), scratch.join(CHANGES));
    let (full, incremental) = chain.split_first().context("there is no backup")?;
    archive::unpack_file(&full.path, STATE, &state)?;
    for file in incremental {
        let error_context = || format!("applying {}", file.path.display());
        archive::unpack_file(&file.path, CHANGES, &changes)?;
        let index = file.index()?.with_context(error_context)?;
        index.merge(&state, &changes).await.with_context(error_context)?;
        fs::remove_file(&changes).with_context(error_context)?;
    }
    fs::File::open(&state)?.sync_all().with_context(|| format!("writing {}", state.display()))?;
    Ok(state)
}

/// The readable backups among the files of a folder.
fn backups_in(folder: &Path) -> anyhow::Result<impl Iterator<Item = BackupFile> + use<>> {
    let entries = fs::read_dir(folder).with_context(|| format!("reading {}", folder.display()))?;
    let files = entries.filter_map(|entry| Some(entry.ok()?.path())).filter(|path| path.is_file());
    Ok(files.filter_map(|path| BackupFile::open(&path).ok()))
}
