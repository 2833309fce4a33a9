//! The signed releases that this agency holds, as files in its data directory.
//!
//! Each job has a folder `releases/HASH` with its manifest. Its subfolder `release` appears in one step, after it has
//! been verified, and contains exactly the signed files. Backups omit all of this, because a node fetches again what it
//! lacks. This module verifies nothing.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use tributary_files::if_exists;
use tributary_job::JobHash;

const FOLDER: &str = "releases";
const MANIFEST: &str = "manifest.json";
const RELEASE: &str = "release";

/// The folder of a node's releases.
#[derive(Debug, Clone)]
pub struct ReleaseStore(PathBuf);

impl ReleaseStore {
    /// Returns the store of this data directory.
    pub fn in_dir(data_dir: &Path) -> Self {
        Self(data_dir.join(FOLDER))
    }

    /// Returns the folder with the verified release of the job with this hex hash, if the agency holds it.
    pub fn release(&self, job: &str) -> Option<PathBuf> {
        Some(self.0.join(job).join(RELEASE)).filter(|folder| folder.is_dir())
    }

    /// Returns the hash and the manifest of every job in the store, in the order of their hashes.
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
