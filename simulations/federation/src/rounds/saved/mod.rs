//! Saves a run's rounds to disk, so that an interrupted run can resume.
//!
//! The signed job log, the sums and the agencies' client state are saved. Everything else is derived from these and the
//! seed, so a resumed run is bit-identical to an uninterrupted one.

mod client_state;
mod files;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::Setup;
use crate::error::{SimulationError, make_folder};
use crate::result_key;
use crate::tables::digest::digest;
use crate::trainers;
use client_state::ClientStates;
use files::{KEY_FILE, Lengths, RestoredRun};

/// Minimum time between saves. Rounds that take less time are cheap to recompute.
const MIN_SAVE_INTERVAL: Duration = Duration::from_millis(250);

/// Minimum ratio of the time spent computing to the time spent saving.
const MIN_WORK_TO_SAVE_RATIO: u32 = 20;

/// The saved rounds of an interrupted run, and those that this run adds.
#[derive(Debug, Default)]
pub struct SavedRounds {
    /// `None` if saving is disabled.
    folder: Option<PathBuf>,
    /// Hash of all inputs of the rounds.
    key: String,
    /// Whether the interrupted run's inputs differ from this run's.
    inputs_changed: bool,
    restored: RestoredRun,
    /// The lengths of this run's files up to the last completely saved round.
    written: Lengths,
    /// The file lock that makes this process the folder's only writer. The operating system releases it when the
    /// process ends.
    lock: Option<File>,
    last_save: Option<Instant>,
    last_save_duration: Duration,
    /// [`MIN_SAVE_INTERVAL`] and [`MIN_WORK_TO_SAVE_RATIO`], stored in a field so that tests can lower them.
    save_thresholds: (Duration, u32),
}

/// The progress of a run so far.
#[derive(Debug)]
pub(super) struct RunSnapshot<'a> {
    /// Lines of the job log.
    pub record: &'a [String],
    /// Sums by round.
    pub sums: &'a BTreeMap<u32, Vec<u8>>,
    /// Duration of each round, in milliseconds.
    pub millis: &'a [f64],
    /// Each agency's client state.
    pub client_states: Vec<Option<&'a [f32]>>,
}

impl SavedRounds {
    /// Opens a run's saved rounds. The folder is created at the first save.
    ///
    /// # Errors
    /// If the tables or the folder cannot be read.
    pub fn open(folder: &Path, setup: &Setup<'_>) -> Result<Self, SimulationError> {
        let key = key(setup)?;
        let (folder_path, last) = (Some(folder.to_owned()), Some(Instant::now()));
        let save_thresholds = (MIN_SAVE_INTERVAL, MIN_WORK_TO_SAVE_RATIO);
        let mut saved =
            Self { folder: folder_path, key, last_save: last, save_thresholds, ..Self::default() };
        let Ok(stored_key) = fs::read_to_string(folder.join(KEY_FILE)) else { return Ok(saved) };
        saved.lock = files::try_lock_folder(folder)?;
        if saved.lock.is_none() {
            // Another process is already saving to this folder.
            return Ok(Self::default());
        }
        if stored_key == saved.key {
            saved.restored = RestoredRun::read(folder)?;
        } else {
            saved.inputs_changed = !stored_key.is_empty();
        }
        Ok(saved)
    }

    /// Like [`Self::open`], but neither restores nor saves rounds that depend on the `caller`'s Python code.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn open_for(
        folder: &Path,
        setup: &Setup<'_>,
        caller: &super::Caller,
    ) -> Result<Self, SimulationError> {
        if caller.takes_part_in(setup.job) {
            Ok(Self::default())
        } else {
            Self::open(folder, setup)
        }
    }

    /// Returns a message that states at which round the run resumes, or why it starts again from the first round.
    #[must_use]
    pub fn describe(&self, total: u32) -> Option<String> {
        match self.rounds() {
            _ if self.inputs_changed => Some(
                "the job, scenario or tables differ from those of the interrupted run: this run starts from the beginning"
                    .to_owned(),
            ),
            0 => None,
            done if done < total => Some(format!(
                "resuming from round {} of {total}, where a run was interrupted",
                done + 1
            )),
            _ => Some(format!("all {total} rounds were restored from an interrupted run")),
        }
    }

    /// Returns the number of restored rounds.
    #[must_use]
    pub fn rounds(&self) -> u32 {
        self.restored.rounds.len() as u32
    }

    /// Returns the total duration of the restored rounds, in seconds.
    #[must_use]
    pub fn seconds(&self) -> f64 {
        self.restored.rounds.iter().map(|(millis, _)| millis / 1000.0).sum()
    }

    /// Removes the saved rounds after the run's results have been written.
    pub fn remove_files(self) {
        if let (Some(folder), Some(_)) = (&self.folder, &self.lock) {
            // Ignore failures: leftover files only waste space.
            drop(fs::remove_dir_all(folder));
        }
    }

    /// Returns the duration in milliseconds and the sum of a restored round.
    pub(super) fn round(&self, round: u32) -> Option<&(f64, Vec<u8>)> {
        self.restored.rounds.get(round as usize)
    }

    /// Returns whether `log_lines` is a prefix of the interrupted run's job log. The hash chain makes comparing the last
    /// line sufficient.
    pub(super) fn matches_log(&self, log_lines: &[String]) -> bool {
        let at = log_lines.len().checked_sub(1);
        at.is_some_and(|at| self.restored.lines.get(at) == log_lines.last())
    }

    /// Resumes after the restored rounds, and returns the agencies' client state at that point.
    pub(super) fn resume(&mut self) -> ClientStates {
        self.written = self.restored.lengths;
        std::mem::take(&mut self.restored.client_states)
    }

    /// Discards the restored rounds because they are damaged.
    pub(super) fn discard(&mut self) {
        self.restored = RestoredRun::default();
    }

    /// Returns whether to save now. After the last round the cost of saving is ignored, because the evaluation that
    /// follows may take longer than training, and an interruption during that evaluation should lose no rounds.
    pub(super) fn is_due(&self, is_last_round: bool) -> bool {
        let elapsed = self.last_save.map(|last| last.elapsed()).unwrap_or_default();
        let (min_interval, work_to_save_ratio) = self.save_thresholds;
        let interval_elapsed = elapsed >= min_interval;
        let is_due = if is_last_round {
            interval_elapsed || self.written.lines > 0
        } else {
            interval_elapsed && elapsed >= self.last_save_duration * work_to_save_ratio
        };
        self.folder.is_some() && is_due
    }

    /// Saves the new rounds durably. The job log must end with a round entry.
    pub(super) fn save(&mut self, run: &RunSnapshot<'_>) -> Result<(), SimulationError> {
        let Some(folder) = self.folder.clone() else { return Ok(()) };
        let started = Instant::now();
        make_folder(&folder)?;
        if self.lock.is_none() {
            self.lock = files::try_lock_folder(&folder)?;
        }
        // If another process holds the folder's lock, disable saving for this run.
        let Some(lock) = &mut self.lock else {
            self.folder = None;
            return Ok(());
        };
        if self.written.lines == 0 {
            files::reset_folder(&folder, lock, &self.key).map_err(SimulationError::io(&folder))?;
        }
        self.written = self.written.append_rounds(&folder, run)?;
        (self.last_save_duration, self.last_save) = (started.elapsed(), Some(Instant::now()));
        Ok(())
    }
}

/// Hashes all inputs that can affect a run's results.
fn key(setup: &Setup<'_>) -> Result<String, SimulationError> {
    let Setup { job, data, declared, trainer, seed, conditions } = setup;
    let other_inputs =
        format!("{declared:?} {seed} {conditions:?} {}", trainers::compute_fingerprint());
    let tables = digest(data, &job.agencies)?;
    let parts = [&tables, trainer.name(), &other_inputs, result_key::KEY_VERSION];
    result_key::key("tributary/rounds/v1", job, &parts.map(str::as_bytes))
}

#[cfg(test)]
mod tests;
