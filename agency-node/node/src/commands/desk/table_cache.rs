//! Reads tables in the background, so that a large table does not delay a page.
//!
//! A result is reused only while the table's version and the question are unchanged. The results are exact facts about the
//! records: they stay in memory, and the pages decide who may see them.

use std::collections::BTreeMap;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::datasets::records::{Kind, Records};
use crate::datasets::version::VersionTracker;
use crate::state::storage::DatasetRow;

/// How long a page waits for all of its results.
pub(super) const WAIT: Duration = Duration::from_secs(2);

/// How long the result for a database or folder is reused. A version shows neither a database's rows nor a folder's links.
const LIFETIME: Duration = Duration::from_secs(60);

/// Maximum number of requests that wait for one dataset.
const MAX_WAITING: usize = 4;

/// A result, or the reason why the table cannot be read.
pub(super) type Outcome<T> = Result<Arc<T>, String>;

/// The latest result `T` for each dataset. The key `K` is everything besides the table on which it depends.
pub(super) struct TableCache<K, T>(Mutex<BTreeMap<String, Slot<K, T>>>);

type Slot<K, T> = Arc<Mutex<Option<Entry<K, T>>>>;

struct Entry<K, T> {
    version: String,
    key: K,
    finished: Instant,
    result: Arc<T>,
}

impl<K, T> Default for TableCache<K, T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: PartialEq + Send + 'static, T: Send + Sync + 'static> TableCache<K, T> {
    /// Requests the result of `read` for a dataset's current table. The channel stays empty if too many requests are waiting.
    pub(super) fn request(
        &self,
        row: &DatasetRow,
        salt: &[u8],
        key: K,
        read: impl FnOnce(&Records, &K) -> Result<T, String> + Send + 'static,
    ) -> Receiver<Outcome<T>> {
        let (sender, receiver) = channel();
        let mut slots = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let slot = slots.entry(row.name.clone()).or_default();
        if Arc::strong_count(slot) <= MAX_WAITING {
            let (slot, row) = (slot.clone(), row.clone());
            let tracker = VersionTracker::for_dataset(&row, salt);
            let work = move || {
                let mut entry = slot.lock().unwrap_or_else(PoisonError::into_inner);
                // The page may have stopped waiting, and then finds the entry when it is loaded again.
                _ = sender.send(refresh(&mut entry, &row, &tracker, key, read));
            };
            // If the thread cannot start, the page says that the result is not ready.
            _ = std::thread::Builder::new().name("table-check".into()).spawn(work);
        }
        receiver
    }
}

/// Returns the stored result if it is current, and otherwise computes and stores a new one.
fn refresh<K: PartialEq, T>(
    entry: &mut Option<Entry<K, T>>,
    row: &DatasetRow,
    tracker: &VersionTracker,
    key: K,
    read: impl FnOnce(&Records, &K) -> Result<T, String>,
) -> Outcome<T> {
    let version = tracker.current()?;
    let expires = Kind::parse(&row.source.kind)? == Kind::Postgres
        || std::path::Path::new(&row.path).is_dir();
    let is_current = |entry: &&Entry<K, T>| {
        (&entry.version, &entry.key) == (&version, &key)
            && (!expires || entry.finished.elapsed() < LIFETIME)
    };
    if let Some(entry) = entry.as_ref().filter(is_current) {
        return Ok(entry.result.clone());
    }
    let result = Arc::new(read(&row.records()?, &key)?);
    if tracker.current()? != version {
        return Err("the file changed while it was read; load this page again".to_owned());
    }
    *entry = Some(Entry { version, key, finished: Instant::now(), result: result.clone() });
    Ok(result)
}
