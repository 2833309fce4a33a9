//! An in-memory cache of the output of a network's frozen layers for each record.
//!
//! A cached value depends only on one record and the public frozen weights, so it may outlive a round. Each record's
//! output is computed separately and cannot depend on another record. Outputs for which the cache has no room are
//! recomputed on every use.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tch::{Device, Tensor};
use tributary_data::language::masking::fingerprint;
use tributary_training::cache::{CacheStatus, RecordCache};

use crate::private::PerSampleError;

type Store = RecordCache<[u8; 32], Vec<Tensor>>;

/// One network's handle to a shared cache of activations, keyed by the record's fingerprint.
#[derive(Debug)]
pub struct FrozenCache {
    store: Arc<Store>,
    /// Whether records that miss the cache are added to it.
    is_writable: AtomicBool,
}

impl FrozenCache {
    /// Opens the cache that all trainers with this `name` share. The name must identify everything besides the record
    /// that the values depend on. The cache is freed when its last handle is dropped.
    pub(crate) fn shared(name: String) -> Self {
        static STORES: Mutex<BTreeMap<String, Weak<Store>>> = Mutex::new(BTreeMap::new());
        let mut stores = STORES.lock().unwrap_or_else(PoisonError::into_inner);
        stores.retain(|_, store| store.strong_count() > 0);
        let store = stores.get(&name).and_then(Weak::upgrade).unwrap_or_default();
        stores.insert(name, Arc::downgrade(&store));
        Self { store, is_writable: AtomicBool::new(true) }
    }

    /// The counters of the shared cache.
    pub(crate) fn status(&self) -> CacheStatus {
        self.store.status()
    }

    /// Sets whether this network adds records to the cache.
    pub(crate) fn allow_writes(&self, allowed: bool) {
        self.is_writable.store(allowed, Ordering::Relaxed);
    }

    /// Returns a record's cached tensors, or computes them with `make`. They are in main memory, so that the use of a
    /// GPU's memory does not depend on the records.
    ///
    /// # Errors
    /// Fails if `make` or libtorch fails.
    pub(crate) fn fetch_or_compute(
        &self,
        record: &[f32],
        make: impl FnOnce() -> Result<Vec<Tensor>, PerSampleError>,
    ) -> Result<Vec<Tensor>, PerSampleError> {
        let copy = |values: &Vec<Tensor>| values.iter().map(Tensor::shallow_clone).collect();
        let key = fingerprint(record);
        if let Some(values) = self.store.get(&key, copy) {
            return Ok(values);
        }
        let values = make()?.iter().map(deep_copy).collect::<Result<Vec<_>, _>>()?;
        if self.is_writable.load(Ordering::Relaxed) {
            let size = |value: &Tensor| value.numel() * value.kind().elt_size_in_bytes();
            let bytes = values.iter().map(size).sum::<usize>() + size_of_val(&key);
            self.store.insert(key, copy(&values), bytes);
        }
        Ok(values)
    }
}

/// Copies a tensor to main memory. A view would keep its whole parent alive.
fn deep_copy(value: &Tensor) -> Result<Tensor, PerSampleError> {
    let mut copy = Tensor::f_zeros(value.size(), (value.kind(), Device::Cpu))?;
    copy.f_copy_(value)?;
    Ok(copy)
}

#[cfg(test)]
pub(crate) mod tests {
    use tributary_training::{Batch, Rows, Trainer};

    /// Checks the cache guarantees that a node relies on: a read-only cache does not grow, and neither training nor
    /// prediction recomputes a cached record. No other test may share the cache of `trainer`.
    pub(crate) fn check_fill(
        trainer: &mut dyn Trainer,
        parameters: &[f32],
        values: &[f32],
        width: usize,
    ) {
        let rows = Rows::new(values, width).unwrap();
        let labels = vec![1.0; rows.len()];
        let batch = Batch::new(rows, &labels).unwrap();
        let status = |trainer: &mut dyn Trainer| trainer.cache_status().unwrap().unwrap();
        trainer.allow_cache_writes(false);
        let uncached = trainer.clipped_gradient_sum(parameters, &batch, 1.0).unwrap();
        assert!(status(trainer).misses >= rows.len() as u64);
        assert_eq!(status(trainer).entries, 0);
        trainer.allow_cache_writes(true);
        trainer.clipped_gradient_sum(parameters, &batch, 1.0).unwrap();
        trainer.allow_cache_writes(false);
        let filled = status(trainer);
        // A trainer may add one entry for the row with which it pads a microbatch.
        assert!((rows.len()..=rows.len() + 1).contains(&(filled.entries as usize)), "{filled:?}");
        assert_eq!(trainer.clipped_gradient_sum(parameters, &batch, 1.0).unwrap(), uncached);
        trainer.predict(parameters, rows).unwrap();
        assert_eq!(status(trainer), filled);
    }
}
