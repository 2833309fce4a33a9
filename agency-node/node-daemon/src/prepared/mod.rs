//! The store of prepared records, which keeps a job's tokens, pixels and frozen features on disk.
//!
//! Tokens and pixels are in unnamed files that end with their snapshot. Only features, which take long to compute, outlast
//! it. The store is as sensitive as the datasets, holds nothing that cannot be computed again, and its actual size decides
//! nothing: limits apply to what jobs have reserved. This module knows no registration and no budget.

mod feature_set;
mod features;
mod leftovers;
mod reserve;
mod row_file;
mod sweep;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};

use tributary_daemon::data_dir::file_modes::create_private_dir;
use tributary_data::dataset::RowStore;
use tributary_job::{JobHash, Placement};

use self::feature_set::FeatureSet;
pub(crate) use self::features::prepare_features;
pub use self::leftovers::delete_leftovers;
use self::row_file::RowFile;
pub(crate) use self::sweep::{Sweep, SweptSource};
use crate::config::Config;
use crate::engine::{DatasetProblem, Preparation};

/// The start of the name of every set.
const SET_NAME: &str = "features";

/// A node's folder of prepared records.
#[derive(Debug, Clone)]
pub struct PreparedStore {
    folder: PathBuf,
    limit_bytes: u64,
    /// The start of the names of this node's sets. Other nodes may share the folder.
    prefix: String,
    /// What features depend on besides the job.
    machine: String,
}

impl PreparedStore {
    /// Returns the store of the node in `data_dir`, if it has one.
    pub fn new(data_dir: &Path, config: &Config) -> Option<Self> {
        let prepared = config.prepared.as_ref()?;
        Some(Self {
            folder: data_dir.join(&prepared.folder),
            limit_bytes: prepared.limit_mib.saturating_mul(1 << 20),
            prefix: node_prefix(&config.agency, &config.aggregator_key),
            machine: format!(
                "{} {:?} {:?}",
                env!("CARGO_PKG_VERSION"),
                config.device,
                config.precision
            ),
        })
    }

    /// Creates an unnamed file for tokens or pixels.
    pub(crate) fn create_rows(&self) -> io::Result<Box<dyn RowStore>> {
        create_folder(&self.folder)?;
        Ok(Box::new(RowFile::create_unnamed(&self.folder)?))
    }

    /// Deletes a dataset's features at once.
    pub fn delete_dataset(&self, dataset: &str) {
        self.list(&self.dataset_prefix(dataset))
            .for_each(|folder| feature_set::delete_folder(&folder));
    }

    /// Deletes the features of all other datasets.
    pub(crate) fn retain_datasets<'a>(&self, datasets: impl Iterator<Item = &'a str>) {
        let prefixes: Vec<_> = datasets.map(|dataset| self.dataset_prefix(dataset)).collect();
        for folder in self.list(&self.prefix) {
            if !prefixes.iter().any(|prefix| has_prefix(&folder, prefix)) {
                feature_set::delete_folder(&folder);
            }
        }
    }

    /// Deletes the features of ended jobs, beginning with the oldest, until the rest fit beside the `reservations`.
    pub(crate) fn make_room(&self, reservations: &[(JobHash, u64)]) {
        let mut total = reservations.iter().map(|(_, bytes)| *bytes).fold(0, u64::saturating_add);
        let sets = self.open_sets(&self.prefix);
        let mut sets: Vec<_> = sets.filter_map(|set| Some((set.description()?, set))).collect();
        sets.sort_by_key(|(description, _)| std::cmp::Reverse(description.used_at));
        for (description, set) in sets {
            let owner = JobHash::from_canonical(description.manifest.as_bytes());
            if reservations.iter().all(|(job, _)| *job != owner) {
                total = total.saturating_add(description.reserved_bytes);
                if total > self.limit_bytes {
                    set.delete();
                }
            }
        }
    }

    fn dataset_prefix(&self, dataset: &str) -> String {
        extend_name(&self.prefix, dataset)
    }

    /// Locks the sets whose names have this prefix, one by one, and skips those in use.
    fn open_sets(&self, prefix: &str) -> impl Iterator<Item = FeatureSet> {
        self.list(prefix).filter_map(FeatureSet::try_open)
    }

    fn list(&self, prefix: &str) -> impl Iterator<Item = PathBuf> {
        list_sets(&self.folder, prefix)
    }
}

/// Runs a step of a preparation with the store if the job is placed on disk, and otherwise without it. If the store fails, as
/// on a full disk, a job that fits into memory goes there, so that no other party notices.
pub(crate) fn place<T>(
    store: Option<&PreparedStore>,
    preparation: &Preparation,
    mut step: impl FnMut(Option<&PreparedStore>) -> Result<T, DatasetProblem>,
) -> Result<T, DatasetProblem> {
    let Some(store) = store.filter(|_| preparation.placement == Placement::Disk) else {
        return step(None);
    };
    match step(Some(store)) {
        Err(DatasetProblem::Unprepared(problem)) => {
            let folder = store.folder.display();
            let problem = format!(
                "{problem}. Check {folder} and its free space, or change prepared.folder in node.toml"
            );
            if !preparation.fits_memory {
                return Err(DatasetProblem::Unprepared(problem));
            }
            tracing::warn!("the job keeps its records in memory, because {problem}");
            step(None)
        }
        result => result,
    }
}

fn node_prefix(agency: &str, aggregator_key: &str) -> String {
    extend_name(SET_NAME, &format!("{agency} {aggregator_key}"))
}

fn list_sets(folder: &Path, prefix: &str) -> impl Iterator<Item = PathBuf> {
    let entries = folder.read_dir().into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).filter(move |path| has_prefix(path, prefix))
}

/// Appends 128 bits of a hash of `part`, so that no submitter can construct two jobs with one name.
fn extend_name(name: &str, part: &str) -> String {
    let hash = tributary_secagg::hash("tributary/prepared-name/v1", &[part.as_bytes()]).to_string();
    format!("{name}-{hash:.32}")
}

fn has_prefix(path: &Path, prefix: &str) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(prefix))
}

fn create_folder(folder: &Path) -> io::Result<()> {
    create_private_dir(folder).map_err(|error| io::Error::other(format!("{error:#}")))
}
