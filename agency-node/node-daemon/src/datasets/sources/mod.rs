//! Turns registered datasets into the engine's sources, each with its watch and its share of the store of prepared records.

mod budgets;
mod reader;
mod reads;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tributary_data::Assets;
use tributary_training::remote::protect_records;

pub use self::budgets::Budgets;
use self::reader::Reader;
pub use self::reads::Reads;
pub(crate) use self::reads::{ReadCounts, database_turn};
use super::records::Kind;
use super::split_origin;
use crate::config::{Config, default_folder_check_seconds};
use crate::consent::VersionError;
use crate::engine::DatasetSource;
use crate::prepared::{PreparedStore, Sweep, prepare_features};
use crate::state::storage::DatasetRow;

/// The time between two checks whether a dataset's prepared features are current.
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);

/// The settings that all of a node's sources share.
#[derive(Debug, Clone)]
pub struct Sources {
    data_dir: PathBuf,
    assets: Assets,
    pub(crate) store: Option<PreparedStore>,
    /// How often jobs have read each source, and how often that failed.
    pub reads: Reads,
    /// The budgets of all registered tables, by which a link to the table of another budget is refused.
    pub budgets: Budgets,
    folder_interval: Duration,
    reread_interval: Duration,
}

impl Sources {
    pub(crate) fn new(data_dir: &Path, assets: Assets) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
            assets,
            store: None,
            reads: Reads::default(),
            budgets: Budgets::default(),
            folder_interval: Duration::from_secs(default_folder_check_seconds()),
            reread_interval: Duration::MAX,
        }
    }

    /// Adds the store and the intervals of `node.toml`. Only the daemon writes to the store.
    pub(crate) fn for_daemon(self, config: &Config) -> Self {
        Self {
            store: PreparedStore::new(&self.data_dir, config),
            folder_interval: Duration::from_secs(config.folder_check_seconds),
            reread_interval: Duration::from_secs(config.database_reread_seconds),
            ..self
        }
    }

    /// Returns the sources of these datasets. `salt` keys their versions and the held-out split.
    pub fn open(&self, datasets: &[DatasetRow], salt: &[u8]) -> BTreeMap<String, DatasetSource> {
        datasets.iter().map(|row| (row.name.clone(), self.open_one(row, salt))).collect()
    }

    fn open_one(&self, row: &DatasetRow, salt: &[u8]) -> DatasetSource {
        protect_records(Path::new(&row.path));
        let reader = Arc::new(Reader::new(self.clone(), row, salt));
        if let Some(store) = &self.store {
            start_sweeping(Sweep::new(store.clone(), &row.name), &reader);
        }
        let [loads, features, sums, analyses, versions, inspections] =
            std::array::from_fn(|_| reader.clone());
        let (store, registration, secret) = (self.store.clone(), row.clone(), salt.to_owned());
        let [load_counter, sum_counter, analysis_counter] =
            std::array::from_fn(|_| self.reads.counter(&row.name));
        let data_dir = self.data_dir.clone();
        if let Some(key) = row.source.person.as_ref().or(row.source.key.as_ref()) {
            split_origin::remember(&data_dir, row, salt, key);
        }
        DatasetSource {
            declared_records: row.declared_records,
            is_database: is_database(row),
            load: Arc::new(move |preparation| load_counter.count_load(loads.load(preparation))),
            prepare_features: Some(Arc::new(move |preparation, request| {
                let read = request.version;
                let is_outdated = || match features.watch.version() {
                    Ok(version) => version != *read,
                    Err(problem) => problem != VersionError::Pending,
                };
                prepare_features(store.as_ref(), preparation, request, &is_outdated)
            })),
            compute_sums: Arc::new(move |spec, hidden, grid, rng, periods| {
                sum_counter.count(sums.compute_sums(spec, hidden, grid, rng, periods))
            }),
            read_analysis: Arc::new(move |spec, hidden, rng, periods| {
                analysis_counter.count(analyses.read_analysis(spec, hidden, rng, periods))
            }),
            version: Arc::new(move || versions.watch.version()),
            inspect: Arc::new(move |recency| inspections.watch.inspect(recency)),
            split_origin: Arc::new(move |key| {
                split_origin::remember(&data_dir, &registration, &secret, key);
                split_origin::find(&data_dir, &registration, &secret, key)
            }),
        }
    }
}

fn is_database(row: &DatasetRow) -> bool {
    Kind::parse(&row.source.kind) == Ok(Kind::Postgres)
}

/// Sweeps for as long as the reader exists. A job's load goes first, because it does the same work, unless it waits for the
/// policy's hours.
fn start_sweeping(mut sweep: Sweep, reader: &Arc<Reader>) {
    let reader = Arc::downgrade(reader);
    let work = move || loop {
        std::thread::sleep(SWEEP_INTERVAL);
        let Some(reader) = reader.upgrade() else { return };
        if !reader.is_loading() {
            sweep.run(&*reader, SystemTime::now());
        }
    };
    if let Err(error) = std::thread::Builder::new().name("sweep-prepared".into()).spawn(work) {
        tracing::error!(
            "the features of deleted records are not removed until the node is restarted: {error}"
        );
    }
}
