//! The adaptation that this agency keeps of each release, in the folder `adaptations/HASH` of its data directory.
//!
//! An adaptation has no noise, so it is as confidential as the records, and no backup, exported release or message contains
//! it. It lies outside `releases`, because an operator may delete any folder there to receive a release again.

pub mod basis;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use tributary_files::{create_folder, if_exists, open_private, sync_folder};

use self::basis::Basis;
use super::{ReleaseStore, replace_folder};

const FOLDER: &str = "adaptations";
/// The extension of the folder into which a command writes an adaptation.
const INCOMING: &str = "incoming";
/// The extension of the empty file that this command locks meanwhile.
const LOCK: &str = "lock";

/// The folder of a node's adaptations.
#[derive(Debug, Clone)]
pub struct AdaptationStore(PathBuf);

/// An adaptation that is being written. Dropping it removes the files that are not in place.
#[derive(Debug)]
pub struct StagedAdaptation {
    incoming: PathBuf,
    kept: PathBuf,
    _lock: File,
}

impl ReleaseStore {
    /// Returns the adaptations of these releases.
    pub fn adaptations(&self) -> AdaptationStore {
        AdaptationStore(self.0.with_file_name(FOLDER))
    }

    /// Deletes the adaptations and comparisons that come from a withdrawn dataset, and what killed adaptations have left.
    /// Returns the hashes of the jobs whose adaptations were deleted.
    ///
    /// # Errors
    /// The first error of the file system. Everything else is still deleted.
    pub fn delete_derived_from(&self, withdrawn: &BTreeSet<String>) -> anyhow::Result<Vec<String>> {
        let deleted = self.adaptations().delete_derived_from(withdrawn);
        self.delete_comparisons_on(withdrawn).and(deleted)
    }
}

impl AdaptationStore {
    /// Returns the folder with the adaptation of the job with this hex hash, if there is one.
    pub fn find(&self, job: &str) -> Option<PathBuf> {
        Some(self.0.join(job)).filter(|folder| folder.is_dir())
    }

    /// Returns the hex hashes of the jobs that have an adaptation, finished or not.
    ///
    /// # Errors
    /// If the folder cannot be read.
    pub fn jobs(&self) -> anyhow::Result<BTreeSet<String>> {
        let reading = || format!("reading {}", self.0.display());
        let mut jobs = BTreeSet::new();
        for entry in if_exists(fs::read_dir(&self.0)).with_context(reading)?.into_iter().flatten() {
            let path = entry.with_context(reading)?.path();
            let job = path.file_stem().filter(|_| path.is_dir());
            jobs.extend(job.map(|job| job.to_string_lossy().into_owned()));
        }
        Ok(jobs)
    }

    /// Creates an empty folder for a job's next adaptation. It waits for any other command that is adapting the same model.
    ///
    /// # Errors
    /// From the file system.
    pub fn stage(&self, job: &str) -> anyhow::Result<StagedAdaptation> {
        create_folder(&self.0)?;
        let lock = self.open_lock(job)?;
        lock.lock().with_context(|| format!("locking a file in {}", self.0.display()))?;
        let kept = self.0.join(job);
        let incoming = kept.with_extension(INCOMING);
        remove_folder(&incoming)?;
        create_folder(&incoming)?;
        Ok(StagedAdaptation { incoming, kept, _lock: lock })
    }

    /// Deletes a job's adaptation, and returns whether it had one.
    ///
    /// # Errors
    /// From the file system.
    pub fn delete(&self, job: &str) -> anyhow::Result<bool> {
        self.delete_abandoned(job)?;
        remove_folder(&self.0.join(job))
    }

    fn delete_derived_from(&self, withdrawn: &BTreeSet<String>) -> anyhow::Result<Vec<String>> {
        let delete = |job: &str| {
            self.delete_abandoned(job)?;
            let Some(folder) = self.find(job) else { return Ok(false) };
            // A folder without a basis is what an interrupted deletion has left.
            let basis = Basis::read(&folder)?;
            if basis.is_some_and(|basis| basis.find_among(withdrawn).is_none()) {
                return Ok(false);
            }
            remove_folder(&folder)
        };
        let outcomes: Vec<anyhow::Result<Option<String>>> =
            self.jobs()?.into_iter().map(|job| Ok(delete(&job)?.then_some(job))).collect();
        outcomes.into_iter().filter_map(Result::transpose).collect()
    }

    /// Deletes the files of a command that was killed. One that is still running deletes its own.
    fn delete_abandoned(&self, job: &str) -> anyhow::Result<()> {
        let incoming = self.0.join(job).with_extension(INCOMING);
        if incoming.exists() {
            let lock = self.open_lock(job)?;
            if lock.try_lock().is_ok() {
                remove_folder(&incoming)?;
            }
        }
        Ok(())
    }

    fn open_lock(&self, job: &str) -> anyhow::Result<File> {
        let path = self.0.join(job).with_extension(LOCK);
        open_private(&path).with_context(|| format!("opening {}", path.display()))
    }
}

impl StagedAdaptation {
    /// Returns the folder that takes the files.
    pub fn folder(&self) -> &Path {
        &self.incoming
    }

    /// Puts the adaptation in place of any earlier one.
    ///
    /// # Errors
    /// From the file system.
    pub fn commit(self) -> anyhow::Result<()> {
        let writing = || format!("writing {}", self.kept.display());
        sync_folder(&self.incoming).with_context(writing)?;
        replace_folder(&self.incoming, &self.kept).with_context(writing)?;
        self.kept.parent().map_or(Ok(()), sync_folder).with_context(writing)
    }
}

impl Drop for StagedAdaptation {
    fn drop(&mut self) {
        // What remains counts as abandoned, and is deleted later.
        _ = remove_folder(&self.incoming);
    }
}

/// Returns whether the folder existed.
fn remove_folder(folder: &Path) -> anyhow::Result<bool> {
    let removed = if_exists(fs::remove_dir_all(folder));
    Ok(removed.with_context(|| format!("deleting {}", folder.display()))?.is_some())
}
