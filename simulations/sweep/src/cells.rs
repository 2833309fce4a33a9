//! Runs a sweep's cells (the points of its settings grid), sequentially or in parallel, and caches each result on disk
//! so that an interrupted sweep can resume.
//!
//! A result is stored with its key, a hash of all its inputs. This module is independent of tables and metrics.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use serde::Serialize;
use serde::de::DeserializeOwned;
use tributary_coordinator::RoundEntry;
use tributary_job::{ModelState, Plan};
use tributary_model_files::provenance::sha256;

use tributary_evidence::replay::{Replay, replay};
use tributary_federation::error::{SimulationError, make_folder, replace_file, to_json_bytes};
use tributary_federation::parallel;
use tributary_federation::rounds::{self, Caller, SavedRounds, Setup};
use tributary_model_assessment::personal;

/// The folder in which a result is archived when a result with the same name and a different key replaces it.
const ARCHIVE_FOLDER: &str = "earlier";

/// Extension of the folder with a cell's saved rounds.
const ROUNDS_EXTENSION: &str = "rounds";

/// Receives short progress messages.
pub type ProgressCallback<'a> = &'a (dyn Fn(&str) + Sync);

/// The progress of a sweep.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CellsDone {
    /// Cells with a result, including cached ones.
    pub done: usize,
    /// Total number of cells.
    pub total: usize,
    /// Estimated remaining time; unknown until this run has finished a cell.
    pub remaining: Option<Duration>,
}

/// A folder with one JSON result file per cell. Several processes may use the cache concurrently.
#[derive(Debug)]
pub struct ResultCache(PathBuf);

/// The outcome of a finished federation.
#[derive(Debug)]
pub struct TrainedFederation {
    /// What a strategy's method `evaluate` has returned.
    pub strategy_scores: rounds::AgencyScores,
    /// The run as recomputed and verified from its evidence (manifest, job log and sums).
    pub replay: Replay,
    /// Each agency's personalised model; empty if all tensors are shared.
    pub personalised: BTreeMap<String, Vec<f32>>,
    /// Epsilon of the plan; `None` without privacy.
    pub epsilon: Option<f64>,
    /// Wall-clock milliseconds of each round.
    pub round_millis: Vec<f64>,
    /// Warnings about gradients and updates that were skipped or cut.
    pub warnings: Vec<String>,
}

impl ResultCache {
    /// Opens the cache in the `cells` subfolder of a results folder.
    pub fn new(out: &Path) -> Result<Self, SimulationError> {
        let folder = out.join("cells");
        make_folder(&folder)?;
        Ok(Self(folder))
    }

    /// Loads cached cells and trains the others, up to `jobs` cells in parallel. A failed cell does not stop the rest.
    /// Returns the results in cell order, and an error that summarises any failures.
    ///
    /// `cells` holds each cell's name and key. `is_reusable` and `train` receive a cell's index; a cached result that
    /// is not reusable is replaced. `on_cells_done` is called after each finished cell.
    pub fn run<T: Serialize + DeserializeOwned + Send>(
        &self,
        cells: &[(&str, String)],
        jobs: NonZeroUsize,
        (on_status, on_cells_done): (ProgressCallback<'_>, &(dyn Fn(CellsDone) + Sync)),
        is_reusable: impl Fn(usize, &T) -> bool,
        train: impl Fn(usize, ProgressCallback<'_>) -> Result<T, SimulationError> + Sync,
    ) -> (Vec<T>, Option<SimulationError>) {
        let find_cached = |(index, (name, key)): (usize, &(&str, String))| {
            Some((index, self.find(name, key).filter(|result| is_reusable(index, result))?))
        };
        let mut results: BTreeMap<usize, T> =
            cells.iter().enumerate().filter_map(find_cached).collect();
        let outstanding: Vec<usize> =
            (0..cells.len()).filter(|index| !results.contains_key(index)).collect();
        let (cached_count, to_train, started) = (results.len(), outstanding.len(), Instant::now());
        let trained = AtomicUsize::new(0);
        let report_done = |done: usize| {
            trained.store(done, Ordering::Relaxed);
            let remaining = estimate_remaining(done, to_train, started);
            on_cells_done(CellsDone { done: cached_count + done, total: cells.len(), remaining });
        };
        report_done(0);
        let work = |index: usize| {
            let (name, key) = &cells[index];
            let report = |text: &str| {
                let done = trained.load(Ordering::Relaxed);
                on_status(&format!("{text}{}", progress_suffix(done, to_train, started)));
            };
            report(name);
            let failure_marker = self.failure_marker_path(name);
            // Remove an earlier run's failure marker.
            drop(fs::remove_file(&failure_marker));
            let result = train(index, &report)
                .and_then(|cell_result| self.store(name, key, &cell_result).map(|()| cell_result));
            if result.is_err() {
                // If the marker cannot be written either, the sweep's other tasks on a compute cluster treat the cell
                // as pending.
                drop(replace_file(&failure_marker, key.as_bytes()));
            }
            (index, result)
        };
        let mut failed = BTreeMap::new();
        for (index, result) in parallel::map(jobs, outstanding, work, report_done) {
            match result {
                Ok(result) => drop(results.insert(index, result)),
                Err(error) => drop(failed.insert(index, error)),
            }
        }
        let failure = failed.first_key_value().map(|(index, error)| {
            let (failed, total) = (failed.len(), cells.len());
            let first = cells[*index].0;
            SimulationError::Settings(format!("{failed} of {total} cells failed; {first}: {error}"))
        });
        (results.into_values().collect(), failure)
    }

    /// Whether the latest attempt to train this cell failed, in this or another process.
    pub fn has_failed(&self, name: &str, key: &str) -> bool {
        fs::read(self.failure_marker_path(name)).is_ok_and(|found| found == key.as_bytes())
    }

    /// Removes the leftovers of killed runs for the named cells. Call this only once all of these cells are finished.
    pub fn remove_leftovers(&self, names: &[&str]) {
        let entries = fs::read_dir(&self.0).into_iter().flatten().flatten();
        for path in entries.map(|entry| entry.path()) {
            let [stem, kind] =
                [path.file_stem(), path.extension()].map(|part| part.and_then(OsStr::to_str));
            let stem = stem.unwrap_or_default();
            // Another sweep may share this folder, so remove only temporary folders of the named cells. Such a
            // folder's name is the cell's name followed by six random characters.
            let belongs_to_cell = || {
                names.iter().any(|name| stem.strip_prefix(name).is_some_and(|rest| rest.len() == 6))
            };
            // Ignore errors: another task may have removed it first.
            match kind {
                Some("run") if belongs_to_cell() => drop(fs::remove_dir_all(&path)),
                Some(ROUNDS_EXTENSION) if names.contains(&stem) => drop(fs::remove_dir_all(&path)),
                Some("part") if stem.starts_with(".tmp") => drop(fs::remove_file(&path)),
                _ => {}
            }
        }
    }

    /// Returns the cached result with this name and key, restoring it from the archive if necessary.
    pub fn find<T: DeserializeOwned>(&self, name: &str, key: &str) -> Option<T> {
        let read = |path: PathBuf| fs::read(path).ok().filter(|text| key_of(text) == key);
        let text = read(self.path(name)).or_else(|| {
            // The archive is indexed by key alone, and several baselines can share a key, so also check the name
            // stored in the result. Version 0.1.0 stored some names without their seed.
            let seeded = name.rsplit_once('-').filter(|(_, seed)| seed.parse::<u32>().is_ok());
            let names = [name, seeded.map_or(name, |(kind, _)| kind)];
            let belongs_to_cell = |text: &Vec<u8>| {
                field(text, "name").is_none_or(|stored_name| names.contains(&&*stored_name))
            };
            let text = read(self.archive_path(key)).filter(belongs_to_cell)?;
            self.put(name, key, &text).ok()?;
            Some(text)
        })?;
        serde_json::from_slice(&text).ok()
    }

    /// Stores a result, which must have its key in a field named `key`.
    pub fn store(
        &self,
        name: &str,
        key: &str,
        result: &impl Serialize,
    ) -> Result<(), SimulationError> {
        self.put(name, key, &to_json_bytes(result)?)
    }

    /// Writes a result. An existing result with the same name and another key is first archived under that other key.
    fn put(&self, name: &str, key: &str, text: &[u8]) -> Result<(), SimulationError> {
        let path = self.path(name);
        if let Ok(other) = fs::read(&path)
            && key_of(&other) != key
        {
            make_folder(&self.0.join(ARCHIVE_FOLDER))?;
            replace_file(&self.archive_path(&key_of(&other)), &other)?;
        }
        replace_file(&path, text)
    }

    /// Runs a federation and replays its evidence from a temporary folder. Rounds are saved, so an interrupted sweep
    /// resumes within a cell. `observe` receives each certified round, and `visit` each replayed state.
    pub fn train(
        &self,
        name: &str,
        (setup, caller): (&Setup<'_>, &Caller),
        observe: &mut dyn FnMut(&RoundEntry),
        visit: impl FnMut(&Plan, &ModelState) -> Result<(), SimulationError>,
    ) -> Result<TrainedFederation, SimulationError> {
        let mut saved = SavedRounds::open_for(
            &self.0.join(format!("{name}.{ROUNDS_EXTENSION}")),
            setup,
            caller,
        )?;
        let caller = Caller { run: Some(name.to_owned()), ..caller.clone() };
        let outcome = rounds::run_resumable(
            setup,
            (&mut saved, &caller),
            observe,
            &mut |_| {},
            &mut |_, _| {},
        )?;
        // Use a unique name, because a compute cluster's task that was presumed lost may still be training the same
        // cell.
        let folder = tempfile::Builder::new().prefix(name).suffix(".run").tempdir_in(&self.0);
        let folder = folder.map_err(SimulationError::io(&self.0))?;
        let evidence = outcome.evidence.write(folder.path())?;
        let replay = replay(&evidence, visit)?;
        let personalised_models = personal::load_models(&evidence, &replay)?;
        folder.close().map_err(SimulationError::io(&self.0))?;
        saved.remove_files();
        let epsilon = replay.job.plan().epsilon().map_err(SimulationError::federation)?;
        let epsilon = epsilon.map(|e| e.epsilon);
        Ok(TrainedFederation {
            replay,
            personalised: personalised_models,
            epsilon,
            warnings: outcome.warnings(),
            round_millis: outcome.round_millis,
            strategy_scores: outcome.strategy_scores,
        })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.join(format!("{name}.json"))
    }

    /// Returns the path of a cell's failure marker, a file that contains the cell's key.
    fn failure_marker_path(&self, name: &str) -> PathBuf {
        self.0.join(format!("{name}.failed"))
    }

    fn archive_path(&self, key: &str) -> PathBuf {
        self.0.join(ARCHIVE_FOLDER).join(format!("{key}.json"))
    }
}

/// Returns the key stored in a result file's `text`, or the SHA-256 of `text` if it has no valid key.
fn key_of(text: &[u8]) -> String {
    // The key is used as a file name, so accept only hex digits.
    let key = field(text, "key").filter(|key| key.bytes().all(|byte| byte.is_ascii_hexdigit()));
    key.unwrap_or_else(|| sha256(text))
}

/// Returns a top-level string field of a JSON document.
fn field(text: &[u8], name: &str) -> Option<String> {
    Some(serde_json::from_slice::<serde_json::Value>(text).ok()?.get(name)?.as_str()?.to_owned())
}

/// Estimates the remaining time from the mean duration of the finished cells.
fn estimate_remaining(done: usize, count: usize, started: Instant) -> Option<Duration> {
    let mean_duration = started.elapsed().checked_div(u32::try_from(done).ok()?)?;
    mean_duration.checked_mul(u32::try_from(count - done).ok()?)
}

/// Formats the progress and remaining time as a suffix for status messages.
fn progress_suffix(done: usize, count: usize, started: Instant) -> String {
    let remaining =
        match estimate_remaining(done, count, started).map(|remaining| remaining.as_secs_f64()) {
            _ if count < 2 => return String::new(),
            None => return format!(" ({count} cells to train)"),
            Some(remaining @ ..90.0) => format!("{remaining:.0} s"),
            Some(remaining @ ..5400.0) => format!("{:.0} min", remaining / 60.0),
            Some(remaining) => format!("{:.1} h", remaining / 3600.0),
        };
    format!(" ({done} of {count} cells done, about {remaining} left)")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn result_with_the_same_name_and_another_key_is_archived() {
        let dir = tempfile::tempdir().unwrap();
        let cache = ResultCache::new(dir.path()).unwrap();
        let result = |key: &str| json!({ "key": key, "rounds": 3 });
        for key in ["aa", "bb"] {
            cache.store("toy-0", key, &result(key)).unwrap();
        }
        for key in ["aa", "bb", "aa"] {
            assert_eq!(cache.find("toy-0", key), Some(result(key)));
            let text = fs::read_to_string(dir.path().join("cells/toy-0.json")).unwrap();
            assert!(
                text.contains(key),
                "the cell's file must hold the most recently requested result"
            );
        }
        assert_eq!(cache.find::<Value>("toy-0", "cc"), None);
        fs::write(dir.path().join("cells/toy-1.json"), "my notes").unwrap();
        cache.store("toy-1", "aa", &result("aa")).unwrap();
        let notes = cache.archive_path(&sha256(b"my notes"));
        assert_eq!(fs::read_to_string(notes).unwrap(), "my notes");
    }

    #[test]
    fn archived_result_must_match_both_key_and_name() {
        let dir = tempfile::tempdir().unwrap();
        let cache = ResultCache::new(dir.path()).unwrap();
        for (key, name) in [("aa", "pooled"), ("aa", "alone"), ("bb", "pooled"), ("bb", "alone")] {
            cache.store(name, key, &json!({ "key": key, "name": name })).unwrap();
        }
        // The archive has one file per key, so the result of `alone` has overwritten that of `pooled`.
        assert_eq!(cache.find::<Value>("pooled", "aa"), None);
        assert!(cache.find::<Value>("alone", "aa").is_some());
        // A stored name without the seed suffix `-0` also matches.
        for key in ["cc", "dd"] {
            cache.store("federated-0", key, &json!({ "key": key, "name": "federated" })).unwrap();
        }
        assert!(cache.find::<Value>("federated-0", "cc").is_some());
    }

    #[test]
    fn remove_leftovers_affects_only_the_named_cells() {
        let dir = tempfile::tempdir().unwrap();
        let cache = ResultCache::new(dir.path()).unwrap();
        let folders = ["toy-0aB3dE6.run", "toy-10aB3dE6.run", "plate.run"];
        folders.iter().for_each(|name| fs::create_dir(cache.0.join(name)).unwrap());
        cache.remove_leftovers(&["toy-0", "toy-1"]);
        assert_eq!(folders.map(|name| cache.0.join(name).exists()), [false, true, true]);
    }
}
