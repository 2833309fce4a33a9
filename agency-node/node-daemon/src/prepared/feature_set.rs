//! The stored features of one reading of a dataset with one encoder: a folder with a description and numbered files.
//!
//! Each preparation writes a new file, and deletes the others when it is complete. A deleted record therefore leaves no trace
//! in a file, and the file of an interrupted preparation still serves the next one.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};
use tributary_data::DataError;
use tributary_data::dataset::RowStore;
use tributary_data::periods::PeriodFilter;

use super::row_file::RowFile;
use crate::engine::DatasetProblem;

const DESCRIPTION_FILE: &str = "description.json";
const LOCK_FILE: &str = "lock";

/// How the names begin that NFS and FUSE give to a deleted file for as long as it is open.
const LINGERING_FILES: [&str; 2] = [".nfs", ".fuse_hidden"];

/// The files that repeated interruptions may leave: the last complete one, and the longest attempt since.
const MAX_FILES: usize = 2;

/// What is needed to keep a set current without a job.
#[derive(Serialize, Deserialize)]
pub(super) struct Description {
    /// The manifest of the last job that used the set.
    pub(super) manifest: String,
    pub(super) periods: Option<PeriodFilter>,
    pub(super) reserved_bytes: u64,
    pub(super) used_at: SystemTime,
    /// The version of the dataset that has all the set's texts. It is `None` while a preparation is incomplete.
    pub(super) version: Option<String>,
    /// When the set was last compared with the dataset.
    pub(super) checked_at: SystemTime,
}

impl Description {
    /// Reads the description of the set in a folder, which needs no lock.
    pub(super) fn read(folder: &Path) -> Option<Self> {
        serde_json::from_slice(&std::fs::read(folder.join(DESCRIPTION_FILE)).ok()?).ok()
    }
}

/// A set that no other thread or process is changing.
pub(super) struct FeatureSet {
    pub(super) folder: PathBuf,
    lock: File,
}

impl FeatureSet {
    /// Creates a set if necessary, and waits for its lock.
    pub(super) fn create(folder: PathBuf) -> io::Result<Self> {
        super::create_folder(&folder)?;
        let lock = tributary_files::open_private(&folder.join(LOCK_FILE))?;
        lock.lock()?;
        Ok(Self { folder, lock })
    }

    /// Returns `None` if the set is in use or gone.
    pub(super) fn try_open(folder: PathBuf) -> Option<Self> {
        let lock = tributary_files::open_private(&folder.join(LOCK_FILE)).ok()?;
        lock.try_lock().ok()?;
        Some(Self { folder, lock })
    }

    pub(super) fn description(&self) -> Option<Description> {
        Description::read(&self.folder)
    }

    /// Opens the set's files, and deletes those that are damaged or surplus.
    pub(super) fn open_files(&self) -> Vec<Arc<dyn RowStore>> {
        let open = |number| (RowFile::open(&self.file(number)).ok(), number);
        let mut files: Vec<_> = self.numbers().into_iter().map(open).collect();
        files.sort_by_key(|(file, _)| std::cmp::Reverse(file.as_ref().map(RowFile::row_count)));
        let mut kept: Vec<Arc<dyn RowStore>> = Vec::new();
        for (file, number) in files {
            match file.filter(|_| kept.len() < MAX_FILES) {
                Some(file) => kept.push(Arc::new(file)),
                // A file that remains is deleted with the others.
                None => _ = std::fs::remove_file(self.file(number)),
            }
        }
        kept
    }

    /// Replaces the set's files by one that `write` fills.
    pub(super) fn replace(
        &self,
        mut description: Description,
        write: impl FnOnce(&mut dyn RowStore) -> Result<(), DatasetProblem>,
    ) -> Result<RowFile, DatasetProblem> {
        let version = description.version.take();
        self.describe(&description).map_err(DataError::from_store)?;
        let path = self.file(self.numbers().into_iter().max().unwrap_or(0).saturating_add(1));
        let mut file = RowFile::create(&path).map_err(DataError::from_store)?;
        if let Err(problem) = write(&mut file) {
            // The rows so far are kept if the disk allows it.
            _ = file.finish();
            return Err(problem);
        }
        self.delete_all_but(&path).map_err(DataError::from_store)?;
        self.describe(&Description { version, ..description }).map_err(DataError::from_store)?;
        Ok(file)
    }

    pub(super) fn delete(self) {
        let folder = self.folder.clone();
        let emptied = delete_files(&folder, |path| path.ends_with(LOCK_FILE));
        // On NFS, a folder cannot be removed while one of its files is open.
        drop(self);
        let removed = emptied.and_then(|()| {
            tributary_files::if_exists(std::fs::remove_file(folder.join(LOCK_FILE)))?;
            remove_emptied(&folder)
        });
        log_failure(&folder, removed);
    }

    fn describe(&self, description: &Description) -> io::Result<()> {
        let text = serde_json::to_vec(description)?;
        tributary_files::replace(
            &self.folder.join(DESCRIPTION_FILE),
            &text,
            Some(tributary_files::PRIVATE),
        )
    }

    /// Also deletes the journals of interrupted preparations.
    fn delete_all_but(&self, kept: &Path) -> io::Result<()> {
        delete_files(&self.folder, |path| {
            path == kept || path.ends_with(DESCRIPTION_FILE) || path.ends_with(LOCK_FILE)
        })
    }

    fn numbers(&self) -> Vec<u64> {
        let entries = self.folder.read_dir().into_iter().flatten().flatten();
        entries
            .filter_map(|entry| entry.file_name().to_str()?.strip_suffix(".db")?.parse().ok())
            .collect()
    }

    fn file(&self, number: u64) -> PathBuf {
        self.folder.join(format!("{number}.db"))
    }
}

impl Drop for FeatureSet {
    fn drop(&mut self) {
        // A trainer program that is being started shares the descriptor for a moment, so closing it may not release the lock.
        _ = self.lock.unlock();
    }
}

/// Deletes a set, even if it is in use.
pub(super) fn delete_folder(folder: &Path) {
    log_failure(folder, delete_files(folder, |_| false).and_then(|()| remove_emptied(folder)));
}

/// Deletes a folder's files, except the kept ones. One failure does not spare the others.
fn delete_files(folder: &Path, is_kept: impl Fn(&Path) -> bool) -> io::Result<()> {
    // The deletion of an open file may add an entry.
    let entries = folder.read_dir()?.collect::<io::Result<Vec<_>>>()?;
    let mut result = Ok(());
    for path in entries.iter().map(|entry| entry.path()).filter(|path| !is_kept(path)) {
        let removed = tributary_files::if_exists(std::fs::remove_file(&path));
        if !LINGERING_FILES.iter().any(|prefix| super::has_prefix(&path, prefix)) {
            result = result.and(removed.map(drop));
        }
    }
    result
}

/// Removes a folder, unless deleted files linger in it or a new preparation has begun there. A later sweep tries again.
fn remove_emptied(folder: &Path) -> io::Result<()> {
    match std::fs::remove_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => Ok(()),
        result => result,
    }
}

fn log_failure(folder: &Path, deletion: io::Result<()>) {
    if let Err(error) = tributary_files::if_exists(deletion) {
        tracing::error!("the prepared records in {} cannot be deleted: {error}", folder.display());
    }
}
