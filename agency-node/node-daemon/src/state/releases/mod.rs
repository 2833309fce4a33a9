//! The signed releases that this agency holds, as files in its data directory.
//!
//! Each job has a folder `releases/HASH` with its manifest and the state of its delivery. The subfolder `release`
//! appears in one step, after it has been verified, and contains the signed files that this software can verify.
//! `releases/list.json` is the signed list of releases. Backups omit all of this, because a node collects again what it lacks.

pub mod adaptations;
pub mod comparisons;
mod marks;
pub mod verify;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde::{Deserialize, Serialize};
use tributary_files::{create_folder, if_exists, save, sync_folder};
use tributary_job::{Job, JobHash, Manifest};
use tributary_model_files::card::{self, ModelCard};

const FOLDER: &str = "releases";
const LIST: &str = "list.json";
const MANIFEST: &str = "manifest.json";
const DELIVERY: &str = "delivery.json";
const RELEASE: &str = "release";
/// An empty file, whose presence says that the agency has acted on the release's recall.
const RECALL_HANDLED: &str = "recall-handled";
/// The start of the name of a folder that is being written.
const INCOMING: &str = ".incoming";

/// The contents of a release's files, by name.
pub type Files = BTreeMap<String, Vec<u8>>;

/// The state of a release's delivery.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "kebab-case")]
pub enum Delivery {
    /// The daemon has not had an answer yet.
    #[default]
    Awaited,
    /// The release may still arrive, and the daemon keeps asking.
    Delayed {
        /// The reason, which may be the aggregator's text.
        why: String,
    },
    /// The aggregator has no release for this agency, or sent one that failed verification.
    Unavailable {
        /// The reason, which may be the aggregator's text.
        why: String,
    },
    /// The release is stored.
    Received(Receipt),
    /// The node's operator has deleted the release, and the daemon does not collect it again.
    Deleted,
}

/// What the certified state says about a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// The number of certified rounds.
    pub rounds: u32,
    /// The number of planned rounds.
    pub planned_rounds: u32,
    /// Whether the job reached its planned end, which may be an early stop. Otherwise it was cancelled or failed.
    pub is_complete: bool,
}

/// The folder of a node's releases.
#[derive(Debug, Clone)]
pub struct ReleaseStore(PathBuf);

/// A release that is on the disk but not in place. Dropping it removes the files.
#[derive(Debug)]
pub struct StagedRelease {
    files: tempfile::TempDir,
    job_folder: PathBuf,
}

impl ReleaseStore {
    /// Returns the store of this data directory.
    pub fn in_dir(data_dir: &Path) -> Self {
        Self(data_dir.join(FOLDER))
    }

    /// Returns the path of the signed list of releases.
    pub fn list_path(&self) -> PathBuf {
        self.0.join(LIST)
    }

    /// Replaces the signed list of releases.
    ///
    /// # Errors
    /// From the file system.
    pub fn save_list(&self, signed: &[u8]) -> anyhow::Result<()> {
        create_folder(&self.0)?;
        Ok(save(&self.list_path(), signed, false)?)
    }

    /// Returns the card of a job's release, if the agency holds it.
    pub fn card(&self, job: &str) -> Option<ModelCard> {
        serde_json::from_slice(&fs::read(self.release(job)?.join(card::JSON)).ok()?).ok()
    }

    /// Returns the folder with everything about the job with this hex hash.
    pub fn job_folder(&self, job: &str) -> PathBuf {
        self.0.join(job)
    }

    /// Returns the folder with the verified release of a job, if the agency holds it.
    pub fn release(&self, job: &str) -> Option<PathBuf> {
        Some(self.job_folder(job).join(RELEASE)).filter(|folder| folder.is_dir())
    }

    /// Returns the folder of a release on which any approved job may build. A project's model is excluded, because every
    /// job can read what has been installed as a base.
    pub fn release_for_base(&self, job: &str) -> Option<PathBuf> {
        let manifest = fs::read_to_string(self.job_folder(job).join(MANIFEST)).ok()?;
        let is_in_project = Manifest::from_canonical(&manifest).ok()?.spec.project.is_some();
        self.release(job).filter(|_| !is_in_project)
    }

    /// Returns the state of a job's delivery.
    pub fn delivery(&self, job: &str) -> Delivery {
        let text = fs::read(self.job_folder(job).join(DELIVERY)).unwrap_or_default();
        match serde_json::from_slice(&text).unwrap_or_default() {
            // The receipt is written before the release is put in place.
            Delivery::Received(_) if self.release(job).is_none() => Delivery::Awaited,
            delivery => delivery,
        }
    }

    /// Records the state of a job's delivery.
    ///
    /// # Errors
    /// From the file system.
    pub fn record(&self, job: &str, delivery: &Delivery) -> anyhow::Result<()> {
        let folder = self.job_folder(job);
        create_folder(&folder)?;
        Ok(save(&folder.join(DELIVERY), &serde_json::to_vec(delivery)?, false)?)
    }

    /// Writes a verified release to the disk. The names in `files` must be plain file names.
    ///
    /// # Errors
    /// From the file system.
    pub fn stage(
        &self,
        job: &Job,
        files: &Files,
        receipt: Receipt,
    ) -> anyhow::Result<StagedRelease> {
        let hash = job.hash().to_string();
        let job_folder = self.job_folder(&hash);
        let writing = || format!("writing into {}", job_folder.display());
        create_folder(&job_folder)?;
        // Remove what a killed daemon has left.
        for entry in fs::read_dir(&job_folder).with_context(writing)?.flatten() {
            if entry.file_name().to_string_lossy().starts_with(INCOMING) {
                fs::remove_dir_all(entry.path()).with_context(writing)?;
            }
        }
        let staged = tempfile::Builder::new().prefix(INCOMING).tempdir_in(&job_folder);
        let staged = staged.with_context(writing)?;
        for (name, content) in files {
            save(&staged.path().join(name), content, true)?;
        }
        save(&job_folder.join(MANIFEST), job.text().as_bytes(), false)?;
        self.record(&hash, &Delivery::Received(receipt))?;
        Ok(StagedRelease { files: staged, job_folder })
    }

    /// Deletes a job's release with its adaptation and comparisons, and records that the daemon must not collect it again.
    ///
    /// # Errors
    /// From the file system.
    pub fn delete(&self, job: &str) -> anyhow::Result<()> {
        self.record(job, &Delivery::Deleted)?;
        self.adaptations().delete(job)?;
        self.delete_comparisons(job)?;
        let folder = self.job_folder(job).join(RELEASE);
        if_exists(fs::remove_dir_all(&folder))
            .with_context(|| format!("deleting {}", folder.display()))?;
        Ok(())
    }

    /// Records that the agency has acted on the recall of a job's model.
    pub fn mark_recall_handled(&self, job: &str) -> anyhow::Result<()> {
        let folder = self.job_folder(job);
        create_folder(&folder)?;
        Ok(save(&folder.join(RECALL_HANDLED), &[], false)?)
    }

    pub(crate) fn is_recall_handled(&self, job: &str) -> bool {
        self.job_folder(job).join(RECALL_HANDLED).exists()
    }

    /// Returns the hash and the manifest of every job whose release has arrived, in the order of their hashes.
    ///
    /// # Errors
    /// If the folder cannot be read.
    pub fn manifests(&self) -> anyhow::Result<Vec<(String, String)>> {
        let reading = || format!("reading {}", self.0.display());
        let mut manifests = Vec::new();
        for entry in if_exists(fs::read_dir(&self.0)).with_context(reading)?.into_iter().flatten() {
            let folder = entry.with_context(reading)?.path();
            let Ok(manifest) = fs::read_to_string(folder.join(MANIFEST)) else { continue };
            let hash = JobHash::from_canonical(manifest.as_bytes()).to_string();
            if folder.ends_with(&hash) {
                manifests.push((hash, manifest));
            }
        }
        manifests.sort();
        Ok(manifests)
    }
}

impl StagedRelease {
    /// Puts the release in place.
    ///
    /// # Errors
    /// From the file system.
    pub fn commit(self) -> anyhow::Result<()> {
        let folder = self.job_folder.join(RELEASE);
        let writing = || format!("writing {}", folder.display());
        replace_folder(self.files.path(), &folder).with_context(writing)?;
        if_exists(fs::remove_file(self.job_folder.join(marks::STAND_IN))).with_context(writing)?;
        sync_folder(&self.job_folder).with_context(writing)
    }
}

impl std::fmt::Display for Delivery {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Awaited => f.write_str("the daemon collects the release once the job has ended"),
            Self::Delayed { why } => write!(f, "the daemon keeps asking for the release: {why}"),
            Self::Unavailable { why } => f.write_str(why),
            Self::Received(Receipt { is_complete: true, .. }) => {
                f.write_str("the signed release of the finished job")
            }
            Self::Received(Receipt { rounds, planned_rounds, .. }) => write!(
                f,
                "the signed release of an unfinished job, which ended after round {rounds} of {planned_rounds}"
            ),
            Self::Deleted => {
                f.write_str("the release was deleted with `tributary node model forget`")
            }
        }
    }
}

/// Puts the folder `new` in the place of `old`, which need not exist. The old files may be left at `new`.
fn replace_folder(new: &Path, old: &Path) -> std::io::Result<()> {
    // With an exchange, a command never finds the folder missing. It fails without an old folder, and on NFS.
    if renameat_with(CWD, new, CWD, old, RenameFlags::EXCHANGE).is_err() {
        if_exists(fs::remove_dir_all(old))?;
        fs::rename(new, old)?;
    }
    Ok(())
}

/// Reads the files of a stored release.
///
/// # Errors
/// From the file system.
pub fn read_files(folder: &Path) -> anyhow::Result<Files> {
    let reading = || format!("reading {}", folder.display());
    let mut files = Files::new();
    for entry in fs::read_dir(folder).with_context(reading)? {
        let entry = entry.with_context(reading)?;
        let content = fs::read(entry.path()).with_context(reading)?;
        files.insert(entry.file_name().to_string_lossy().into_owned(), content);
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{Federation, JOB};

    #[test]
    fn a_replaced_release_leaves_none_of_its_files() {
        let dir = tempfile::tempdir().unwrap();
        let store = ReleaseStore::in_dir(dir.path());
        let job = Federation::new(JOB).job;
        let folder = store.job_folder(&job.hash().to_string());
        for name in ["first", "second"] {
            let files = Files::from([(name.to_owned(), vec![1])]);
            let receipt = Receipt { rounds: 4, planned_rounds: 4, is_complete: true };
            store.stage(&job, &files, receipt).unwrap().commit().unwrap();
            assert_eq!(read_files(&folder.join(RELEASE)).unwrap(), files);
            assert_eq!(fs::read_dir(&folder).unwrap().count(), [MANIFEST, DELIVERY, RELEASE].len());
        }
    }

    #[test]
    fn a_projects_release_is_no_base_for_other_jobs() {
        let dir = tempfile::tempdir().unwrap();
        let store = ReleaseStore::in_dir(dir.path());
        for (first_line, is_base) in [("", true), ("project = \"cardio\"", false)] {
            let job = Federation::new(&format!("{first_line}\n{JOB}")).job;
            let receipt = Receipt { rounds: 4, planned_rounds: 4, is_complete: true };
            store.stage(&job, &Files::new(), receipt).unwrap().commit().unwrap();
            let hash = job.hash().to_string();
            assert!(store.release(&hash).is_some());
            assert_eq!(store.release_for_base(&hash).is_some(), is_base);
        }
    }
}
