//! A size-limited cache of the output of a network's frozen layers for each record.
//!
//! A value depends only on one record and the public base model, so the cache changes no result. The cache's contents
//! do affect a round's duration, which could reveal which records were sampled. A node therefore fills the cache in
//! table order, and disables writes to the cache while it processes a round's secret sample. Simulations never disable
//! writes.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde::{Deserialize, Serialize};
pub use tributary_job::plan::memory::MAX_CACHE_BYTES;

/// Counters of a trainer's cache. They depend on the records and must not leave the agency.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheStatus {
    /// Number of cached records. The number falls only if the cache was lost, as when a trainer program restarts.
    pub entries: u64,
    /// The number of times that a record's value was computed because the cache did not hold it.
    pub misses: u64,
    /// The number of times that a record's value was not stored because it would exceed the cache's size limit.
    pub rejected: u64,
}

/// A cache of one value per record. Entries are never evicted.
#[derive(Debug)]
pub struct RecordCache<K, V> {
    max_bytes: usize,
    store: Mutex<Store<K, V>>,
}

#[derive(Debug)]
struct Store<K, V> {
    values: HashMap<K, V>,
    bytes: usize,
    status: CacheStatus,
}

impl<K, V> Default for RecordCache<K, V> {
    /// A cache of at most [`MAX_CACHE_BYTES`].
    fn default() -> Self {
        Self::new(MAX_CACHE_BYTES as usize)
    }
}

impl<K, V> RecordCache<K, V> {
    /// An empty cache whose entries take at most `max_bytes`.
    pub fn new(max_bytes: usize) -> Self {
        let store = Store { values: HashMap::new(), bytes: 0, status: CacheStatus::default() };
        Self { max_bytes, store: Mutex::new(store) }
    }

    /// Returns the cache's counters.
    pub fn status(&self) -> CacheStatus {
        self.lock().status
    }

    fn lock(&self) -> MutexGuard<'_, Store<K, V>> {
        self.store.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<K: Eq + Hash, V> RecordCache<K, V> {
    /// Applies `copy` to a record's cached value. If the record is not cached, counts a miss and returns `None`. The
    /// caller then computes the value without holding the cache's lock, so that other threads can read meanwhile.
    pub fn get<T>(&self, key: &K, copy: impl FnOnce(&V) -> T) -> Option<T> {
        let mut store = self.lock();
        let found = store.values.get(key).map(copy);
        store.status.misses += u64::from(found.is_none());
        found
    }

    /// Stores a value if there is room. `bytes` is the combined size of the key and the value.
    pub fn insert(&self, key: K, value: V, bytes: usize) {
        let mut store = self.lock();
        // Two threads may have computed the value of the same record.
        if store.values.contains_key(&key) {
            return;
        }
        if bytes > self.max_bytes - store.bytes {
            store.status.rejected += 1;
            return;
        }
        store.values.insert(key, value);
        store.bytes += bytes;
        store.status.entries += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_cache_keeps_its_entries_and_counts_what_it_rejects() {
        let cache = RecordCache::new(25);
        for key in [1, 1, 2, 3] {
            cache.insert(key, key * 100, 10);
        }
        assert_eq!([1, 2, 3].map(|key| cache.get(&key, |v| *v)), [Some(100), Some(200), None]);
        assert_eq!(cache.status(), CacheStatus { entries: 2, misses: 1, rejected: 1 });
    }
}
