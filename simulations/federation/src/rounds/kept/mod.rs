//! The rounds of a run that is going on, on disk: started again after an interruption, it goes on from there.
//!
//! What is kept is what evidence has, the signed record and the sums, and what agencies keep for themselves. Everything else
//! follows from these and the seed, so that a run that went on has the bits of one that never stopped.

mod files;
mod own;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::Setup;
use crate::error::{SimulationError, make_folder};
use crate::result_key;
use crate::tables::digest::digest;
use crate::trainers;
use files::{Found, KEY, Lengths};
use own::OwnStates;

/// What is computed within this time is not worth keeping.
const LEAST: Duration = Duration::from_millis(250);

/// Keeping takes one part of so many of a run's time, at most.
const SHARE: u32 = 20;

/// The rounds that an interrupted run has left, and those that this one adds.
#[derive(Debug, Default)]
pub struct KeptRounds {
    /// None where nothing is kept.
    folder: Option<PathBuf>,
    /// Hash of all that the rounds depend on.
    key: String,
    /// An interrupted run was another one.
    changed: bool,
    found: Found,
    /// What is on disk and belongs to this run.
    written: Lengths,
    /// Whoever writes here holds it. The system lets go of it when the process ends, however that ends.
    lock: Option<File>,
    last: Option<Instant>,
    cost: Duration,
    /// [`LEAST`] and [`SHARE`].
    pace: (Duration, u32),
}

/// A run as far as it is.
#[derive(Debug)]
pub(super) struct SoFar<'a> {
    /// Lines of the record.
    pub record: &'a [String],
    /// Sums by round.
    pub sums: &'a BTreeMap<u32, Vec<u8>>,
    /// What each round took.
    pub millis: &'a [f64],
    /// What each agency keeps for itself.
    pub own: Vec<Option<&'a [f32]>>,
}

impl KeptRounds {
    /// Those of a run in a folder of their own, which is made once there is something to keep.
    ///
    /// # Errors
    /// If the tables or the folder cannot be read.
    pub fn open(folder: &Path, setup: &Setup<'_>) -> Result<Self, SimulationError> {
        let key = key(setup)?;
        let (folder_path, last) = (Some(folder.to_owned()), Some(Instant::now()));
        let pace = (LEAST, SHARE);
        let mut kept = Self { folder: folder_path, key, last, pace, ..Self::default() };
        let Ok(found) = fs::read_to_string(folder.join(KEY)) else { return Ok(kept) };
        kept.lock = files::claim(folder)?;
        if kept.lock.is_none() {
            // Somebody else is at the same, and keeps it.
            return Ok(Self::default());
        }
        match found == kept.key {
            true => kept.found = Found::read(folder)?,
            false => kept.changed = !found.is_empty(),
        }
        Ok(kept)
    }

    /// What whoever started the run should know: from where it goes on, or why it does not.
    #[must_use]
    pub fn in_words(&self, of: u32) -> Option<String> {
        match self.rounds() {
            _ if self.changed => Some(
                "job, scenario or tables are others than those of the run that was interrupted here: this one begins anew"
                    .to_owned(),
            ),
            0 => None,
            done if done < of => Some(format!(
                "going on from round {} of {of}, where a run was interrupted",
                done + 1
            )),
            _ => Some(format!("all {of} rounds are there from a run that was interrupted")),
        }
    }

    /// Rounds that an interrupted run has left.
    #[must_use]
    pub fn rounds(&self) -> u32 {
        self.found.rounds.len() as u32
    }

    /// Seconds that these have taken.
    #[must_use]
    pub fn seconds(&self) -> f64 {
        self.found.rounds.iter().map(|(millis, _)| millis / 1000.0).sum()
    }

    /// The run has come to its end, and its results are written.
    pub fn end(self) {
        if let (Some(folder), Some(_)) = (&self.folder, &self.lock) {
            // What stays takes room, and nothing else.
            drop(fs::remove_dir_all(folder));
        }
    }

    /// What one of the rounds that were found took, and its sum.
    pub(super) fn round(&self, round: u32) -> Option<&(f64, Vec<u8>)> {
        self.found.rounds.get(round as usize)
    }

    /// Whether a record that has come so far is that of the interrupted run: its last line has the hash of all before.
    pub(super) fn agrees(&self, record: &[String]) -> bool {
        let at = record.len().checked_sub(1);
        at.is_some_and(|at| self.found.lines.get(at) == record.last())
    }

    /// This run goes on after the rounds that were found. Returns what agencies had kept for themselves then.
    pub(super) fn take_up(&mut self) -> OwnStates {
        self.written = self.found.lengths;
        std::mem::take(&mut self.found.own)
    }

    /// What was found is damaged.
    pub(super) fn forget(&mut self) {
        self.found = Found::default();
    }

    /// Whether it is time to keep what was computed. After the last round it is, whatever it costs: measuring may take longer
    /// than training.
    pub(super) fn is_due(&self, ends: bool) -> bool {
        let since = self.last.map(|last| last.elapsed()).unwrap_or_default();
        let (least, share) = self.pace;
        let is_long = since >= least;
        let is_due = match ends {
            true => is_long || self.written.lines > 0,
            false => is_long && since >= self.cost * share,
        };
        self.folder.is_some() && is_due
    }

    /// Makes durable what is not yet. The last line of the record is that of a round.
    pub(super) fn keep(&mut self, run: &SoFar<'_>) -> Result<(), SimulationError> {
        let Some(folder) = self.folder.clone() else { return Ok(()) };
        let started = Instant::now();
        make_folder(&folder)?;
        if self.lock.is_none() {
            self.lock = files::claim(&folder)?;
        }
        let Some(lock) = &mut self.lock else {
            self.folder = None;
            return Ok(());
        };
        if self.written.lines == 0 {
            files::begin(&folder, lock, &self.key).map_err(SimulationError::io(&folder))?;
        }
        self.written = self.written.extend(&folder, run)?;
        (self.cost, self.last) = (started.elapsed(), Some(Instant::now()));
        Ok(())
    }
}

/// Hash of all that the bits of a run depend on.
fn key(setup: &Setup<'_>) -> Result<String, SimulationError> {
    let Setup { job, data, declared, trainer, seed, conditions } = setup;
    let others = format!("{declared:?} {seed} {conditions:?} {}", trainers::computed_with());
    let tables = digest(data, &job.agencies)?;
    let parts = [&tables, trainer.name(), &others, result_key::KEY_VERSION];
    result_key::key("tributary/rounds/v1", job, &parts.map(str::as_bytes))
}

#[cfg(test)]
mod tests;
