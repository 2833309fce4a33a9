//! The results folder of a run, which the run locks for its duration.
//!
//! Files are written to a staging folder and moved into place when complete. An earlier run's files are removed once
//! the next run's tables are staged. The user's own files (those that Tributary did not write, or that were modified
//! afterwards) are never deleted, and only [`RunFolder::replace`] overwrites them.

mod written_files;

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};

use tributary_data::Assets;
use tributary_federation::error::{SimulationError, make_folder, write_file};
use tributary_federation::evidence::ASSETS_RECORD;
use tributary_federation::tables::data::DataDir;

use crate::finish;
pub use tributary_federation::evidence::recorded_assets as assets;
pub use written_files::{Contents, WrittenFiles};
use written_files::{Hashes, hashes};

/// The internal subfolder of a results folder, which holds the lists of written files and the staging folder.
const FOLDER: &str = ".simulate";

/// Subfolder for the tables that a run generates.
const DATA: &str = "data";

/// Folder of the evidence.
pub const EVIDENCE: &str = "run";

/// A locked results folder.
#[derive(Debug)]
pub struct RunFolder {
    root: PathBuf,
    written: WrittenFiles,
    /// The operating system releases the lock when the process ends, even by a crash.
    _lock: File,
}

impl RunFolder {
    /// Opens and locks a results folder, creating it if needed.
    ///
    /// # Errors
    /// If another run is writing into it, or a file operation fails.
    pub fn open(root: &Path) -> Result<Self, SimulationError> {
        let written = WrittenFiles::open("run", root)?;
        // The file that lists the written files also serves as the lock file.
        let list = written.list();
        let lock = File::options().create(true).append(true).open(list);
        let lock = lock.map_err(SimulationError::io(list))?;
        // On file systems without locks, the user must avoid concurrent runs.
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            let problem = "another run is writing into this folder: wait for it to end, or name another --out";
            return Err(SimulationError::results(root, problem));
        }
        let folder = Self { root: root.to_owned(), written, _lock: lock };
        // Remove the staged files of a killed run.
        folder.remove_staging_dir();
        Ok(folder)
    }

    /// Returns the staging folder.
    pub fn staging_dir(&self) -> PathBuf {
        self.root.join(FOLDER).join("new")
    }

    /// Returns the folder that holds the completed rounds until the results are written, so that an interrupted run can
    /// resume.
    #[must_use]
    pub fn saved_rounds_dir(&self) -> PathBuf {
        self.root.join(FOLDER).join("rounds")
    }

    /// Checks before training that the results will not overwrite any of the user's files.
    ///
    /// # Errors
    /// If a result would overwrite a user's file. The message names the first such file.
    pub fn check(&self) -> Result<(), SimulationError> {
        let mut names = files(&self.root, &self.root.join(EVIDENCE))?;
        names.extend(finish::FILES.map(str::to_owned));
        self.written.check(&names)
    }

    /// Removes an earlier run's results and tables, moves the `staged` tables into place, and returns the tables' new
    /// location. `inputs` are the files that this run reads, which are never removed.
    ///
    /// # Errors
    /// If a table would replace a user's file or an input. Nothing is removed in that case.
    pub fn begin(&self, staged: DataDir, inputs: &[PathBuf]) -> Result<DataDir, SimulationError> {
        let absolute = |path: &Path| path.canonicalize().ok();
        let inputs: Vec<_> = inputs.iter().filter_map(|path| absolute(path)).collect();
        let reads_data_folder_in_place = absolute(staged.root()) == absolute(&self.root.join(DATA));
        let is_input = |name: &String| {
            (reads_data_folder_in_place && Path::new(name).starts_with(DATA))
                || absolute(&self.root.join(name)).is_some_and(|path| inputs.contains(&path))
        };
        let staged_files = self.staged_hashes()?;
        let conflicts = self.conflicting_files(&staged_files)?;
        if let Some(name) = conflicts.keys().find(|name| is_input(name)) {
            let problem = "is a table that this run reads and would replace: name another --out";
            let path = self.root.join(name);
            return Err(SimulationError::Results { path, problem: problem.to_owned() });
        }
        self.written.check_files(conflicts)?;
        // Remove in reverse alphabetical order, so that `summary.json`, which marks complete results, is removed before
        // the other results.
        for name in self.written.unmodified()?.iter().rev().filter(|name| !is_input(name)) {
            self.remove(name)?;
        }
        self.written.clear()?;
        self.move_into_place(staged_files, &Hashes::new())?;
        let location =
            staged.root().strip_prefix(self.staging_dir()).map(|location| self.root.join(location));
        Ok(match location {
            Ok(location) => staged.with_root(location),
            Err(_) => staged,
        })
    }

    /// Moves all staged files into place.
    ///
    /// # Errors
    /// If one would replace a user's file. Nothing is moved in that case.
    pub fn publish(&self) -> Result<(), SimulationError> {
        let staged_files = self.staged_hashes()?;
        let conflicts = self.conflicting_files(&staged_files)?;
        self.written.check_files(conflicts.clone())?;
        self.move_into_place(staged_files, &conflicts)
    }

    /// Like [`Self::publish`], but overwrites an existing file even if it is the user's.
    ///
    /// # Errors
    /// If a file operation fails.
    pub fn replace(&self) -> Result<(), SimulationError> {
        let staged_files = self.staged_hashes()?;
        let conflicts = self.conflicting_files(&staged_files)?;
        self.move_into_place(staged_files, &conflicts)
    }

    /// Adds a file that was written without staging to the list of written files.
    ///
    /// # Errors
    /// If a file operation fails.
    pub fn register_file(&self, name: &str) -> Result<(), SimulationError> {
        self.written.add(&hashes(&self.root, [&name.to_owned()])?)
    }

    /// Records the location of the run's tokenizer and base model, for later predictions.
    ///
    /// # Errors
    /// If a file operation fails.
    pub fn record_assets(&self, assets: &Assets) -> Result<(), SimulationError> {
        let assets_file = self.root.join(ASSETS_RECORD);
        match assets.folder().and_then(|folder| folder.canonicalize().ok()) {
            Some(folder) => write_file(&assets_file, folder.as_os_str().as_encoded_bytes()),
            None => {
                // The file may not exist.
                drop(fs::remove_file(assets_file));
                Ok(())
            }
        }
    }

    fn staged_hashes(&self) -> Result<Hashes, SimulationError> {
        let staging = self.staging_dir();
        let mut names = files(&staging, &staging)?;
        // The user's own README stays, and is no reason to refuse the results.
        names.retain(|name| {
            name != tributary_model_files::readme::FILE || self.written.check([name]).is_ok()
        });
        hashes(&staging, &names)
    }

    /// Returns each existing file that has the same name as a staged file but different contents.
    fn conflicting_files(&self, staged_files: &Hashes) -> Result<Hashes, SimulationError> {
        let mut existing = hashes(&self.root, staged_files.keys())?;
        existing.retain(|name, hash| staged_files.get(name) != Some(hash));
        Ok(existing)
    }

    /// Moves new files into place, overwriting `conflicts`. Any other staged file whose destination exists is skipped,
    /// because the two are identical.
    fn move_into_place(
        &self,
        mut staged_files: Hashes,
        conflicts: &Hashes,
    ) -> Result<(), SimulationError> {
        staged_files
            .retain(|name, _| conflicts.contains_key(name) || !self.root.join(name).exists());
        self.written.add(&staged_files)?;
        // The names are sorted, so `summary.json`, which marks complete results, is moved last.
        for name in staged_files.keys() {
            let (from, to) = (self.staging_dir().join(name), self.root.join(name));
            make_folder(to.parent().unwrap_or(&self.root))?;
            // Fall back to copying, because a subfolder may be a link to another file system.
            let moved = fs::rename(&from, &to).or_else(|_| fs::copy(&from, &to).map(drop));
            moved.map_err(SimulationError::io(&to))?;
        }
        Ok(())
    }

    /// Removes a file, and any parent folders that become empty.
    fn remove(&self, name: &str) -> Result<(), SimulationError> {
        let path = self.root.join(name);
        fs::remove_file(&path).map_err(SimulationError::io(&path))?;
        for folder in path.ancestors().skip(1).take_while(|folder| **folder != self.root) {
            if fs::remove_dir(folder).is_err() {
                break;
            }
        }
        Ok(())
    }

    fn remove_staging_dir(&self) {
        // The folder may not exist.
        drop(fs::remove_dir_all(self.staging_dir()));
    }
}

impl Drop for RunFolder {
    fn drop(&mut self) {
        self.remove_staging_dir();
    }
}

/// Lists every file at or under `below`, by its path relative to `root`.
fn files(root: &Path, below: &Path) -> Result<Vec<String>, SimulationError> {
    if !below.is_dir() {
        let name = below.strip_prefix(root).unwrap_or(below).to_string_lossy().into_owned();
        return Ok(if below.exists() { vec![name] } else { Vec::new() });
    }
    let mut found = Vec::new();
    for entry in fs::read_dir(below).map_err(SimulationError::io(below))? {
        found.extend(files(root, &entry.map_err(SimulationError::io(below))?.path())?);
    }
    Ok(found)
}

#[cfg(test)]
mod tests;
