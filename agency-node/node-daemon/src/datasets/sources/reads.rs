//! Counts the reads after which the daemon examines a dataset again, and keeps both from a database at once.
//! Nothing that reads for a job looks at the counts.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use crate::engine::DatasetProblem;

/// The counts of each dataset, which all clones share.
#[derive(Debug, Clone, Default)]
pub struct Reads(Arc<Mutex<BTreeMap<String, ReadCounts>>>);

/// What jobs and queries have done with a dataset since the daemon started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ReadCounts {
    /// The snapshots that were prepared for training jobs.
    pub(crate) snapshots: u64,
    /// The reads that failed because the source was unreadable.
    pub(crate) failures: u64,
}

/// Returns the lock by which the daemon's pass and its jobs take turns at the database that a file describes. A role may be
/// limited to one connection, and a job whose connection failed would be refused. Jobs share the lock.
pub(crate) fn database_turn(path: &Path) -> Arc<RwLock<()>> {
    static ALL: Mutex<BTreeMap<PathBuf, Arc<RwLock<()>>>> = Mutex::new(BTreeMap::new());
    ALL.lock().unwrap_or_else(PoisonError::into_inner).entry(path.to_owned()).or_default().clone()
}

impl Reads {
    pub(crate) fn counts(&self) -> BTreeMap<String, ReadCounts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn counter(&self, dataset: &str) -> Counter {
        Counter { reads: self.clone(), dataset: dataset.to_owned() }
    }
}

/// Counts the reads of one dataset, and passes their results on unchanged.
pub(super) struct Counter {
    reads: Reads,
    dataset: String,
}

impl Counter {
    pub(super) fn count<T>(&self, result: Result<T, DatasetProblem>) -> Result<T, DatasetProblem> {
        if let Err(DatasetProblem::Unreadable(_)) = result {
            self.change(|counts| counts.failures += 1);
        }
        result
    }

    pub(super) fn count_load<T>(
        &self,
        result: Result<T, DatasetProblem>,
    ) -> Result<T, DatasetProblem> {
        if result.is_ok() {
            self.change(|counts| counts.snapshots += 1);
        }
        self.count(result)
    }

    fn change(&self, change: impl FnOnce(&mut ReadCounts)) {
        let mut all = self.reads.0.lock().unwrap_or_else(PoisonError::into_inner);
        change(all.entry(self.dataset.clone()).or_default());
    }
}
