//! Removes the features of deleted records from the sets that no job refreshes. It reads the dataset as the set's last job did,
//! needs no encoder, and sends nothing.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use tributary_data::Dataset;
use tributary_job::{Job, Placement};

use super::PreparedStore;
use super::feature_set::{Description, FeatureSet};
use crate::engine::{DatasetProblem, Preparation};

/// How long a version must have lasted. A sweep of a half-written export would discard features that are needed again.
const SETTLING_TIME: Duration = Duration::from_secs(10);

/// How long a set may stay outdated, as when its dataset is missing or keeps changing, before it is deleted as a whole.
const MAX_OUTDATED: Duration = Duration::from_secs(3600);

/// The delay after a sweep that has failed.
const RETRY_DELAY: Duration = Duration::from_secs(600);

/// How long a set is kept after a job has last prepared it.
const MAX_UNUSED: Duration = Duration::from_secs(30 * 24 * 3600);

/// The same for a database, which every sweep has to query in full.
const MAX_UNUSED_FOR_DATABASE: Duration = Duration::from_secs(24 * 3600);

/// What a sweep needs of a dataset.
pub(crate) trait SweptSource {
    /// Returns the current version, if the dataset is readable.
    fn version(&self) -> Option<String>;

    /// Returns how long a reading holds, if the version does not follow the rows.
    fn reread_interval(&self) -> Option<Duration>;

    /// Reads a job's records.
    fn read(&self, preparation: &Preparation) -> Result<Dataset, DatasetProblem>;
}

/// The sweeps of one dataset.
pub(crate) struct Sweep {
    store: PreparedStore,
    prefix: String,
    outdated: BTreeMap<PathBuf, Outdated>,
}

struct Outdated {
    since: SystemTime,
    /// The dataset's latest version, and when the set is compared with it.
    version: Option<String>,
    due_at: SystemTime,
}

impl Sweep {
    pub(crate) fn new(store: PreparedStore, dataset: &str) -> Self {
        Self { prefix: store.dataset_prefix(dataset), store, outdated: BTreeMap::new() }
    }

    /// Does what is due. It should be called every few seconds.
    pub(crate) fn run(&mut self, source: &impl SweptSource, now: SystemTime) {
        let age = |time| now.duration_since(time).unwrap_or_else(|early| early.duration());
        let max_unused = source
            .reread_interval()
            .map_or(MAX_UNUSED, |interval| MAX_UNUSED_FOR_DATABASE.saturating_add(interval));
        let mut earlier = std::mem::take(&mut self.outdated);
        for set in self.store.open_sets(&self.prefix) {
            let Some(description) =
                set.description().filter(|found| age(found.used_at) < max_unused)
            else {
                set.delete();
                continue;
            };
            let version = source.version();
            let is_old = source
                .reread_interval()
                .is_some_and(|interval| age(description.checked_at) >= interval);
            if version.is_some() && version == description.version && !is_old {
                continue;
            }
            let settled = now + SETTLING_TIME;
            let mut state = earlier.remove(&set.folder).unwrap_or(Outdated {
                since: now,
                version: None,
                due_at: settled,
            });
            if state.version != version {
                (state.version, state.due_at) = (version.clone(), settled);
            }
            let is_overdue = age(state.since) >= MAX_OUTDATED;
            if version.is_some() && (now >= state.due_at || is_overdue) {
                let Err(problem) =
                    rewrite(&set, Description { version, checked_at: now, ..description }, source)
                else {
                    continue;
                };
                tracing::warn!(
                    "prepared features cannot be compared with their dataset: {problem}"
                );
                state.due_at = now + RETRY_DELAY;
            }
            if is_overdue {
                set.delete();
            } else {
                self.outdated.insert(set.folder.clone(), state);
            }
        }
    }
}

fn rewrite(
    set: &FeatureSet,
    description: Description,
    source: &impl SweptSource,
) -> Result<(), DatasetProblem> {
    let job = Job::from_canonical(&description.manifest).map_err(|error| error.to_string())?;
    let mut data = job.data_spec();
    // Only the texts matter here, and the job may not be approved to read every target.
    data.unoffered_targets = data.optional_columns().map(str::to_owned).collect();
    let data = source.read(&Preparation {
        job,
        data,
        periods: description.periods.clone(),
        placement: Placement::Disk,
        reservations: Vec::new(),
        fits_memory: false,
        flags: Default::default(),
    })?;
    if source.version() != description.version {
        return Err(DatasetProblem::Unreadable(
            "the dataset was changed while it was read".to_owned(),
        ));
    }
    let earlier = set.open_files();
    set.replace(description, |out| data.write_frozen_features(&earlier, None, out).map(drop))
        .map(drop)
}
