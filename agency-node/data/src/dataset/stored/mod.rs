//! The large parts of records (tokens, pixels and frozen features), which are kept in a [`RowStore`] and read on demand.
//!
//! Each row is packed alone and without loss, so neither the store nor a record's neighbours change any result. This module
//! opens no file.

mod frozen;
mod store;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::OnceLock;

pub(super) use self::frozen::FrozenFeatures;
pub use self::frozen::{Encode, FeatureCounts};
pub use self::store::{MemoryRows, RowStore, StoreFactory};
use super::{DataError, Dataset};
use crate::PADDING;
use crate::source::exact_bytes;

/// The last byte of a packed row, which gives the size of its values.
const BYTES: u8 = 1;
const FLOATS: u8 = 4;

/// Rows of equal width, stored without their trailing padding.
pub(super) struct StoredRows {
    width: usize,
    store: Box<dyn RowStore>,
    /// Each record's index in the store, if some rows are no records.
    indices: Option<Vec<u32>>,
    failure: OnceLock<io::Error>,
}

impl Dataset {
    /// Checks that every row so far could be written and read. A row that could not was given as NaN.
    ///
    /// # Errors
    /// [`DataError::Storage`]. The caller must then discard whatever it has computed from this dataset.
    pub fn check_storage(&self) -> Result<(), DataError> {
        let arrays = self.arrays.iter().filter_map(|arrays| arrays.stored.as_ref());
        let inputs =
            self.plain.stored.iter().chain(&self.words).chain(arrays).map(|rows| &rows.failure);
        let mut failures = inputs.chain(self.frozen.iter().map(|frozen| &frozen.failure));
        failures.find_map(OnceLock::get).map_or(Ok(()), |error| Err(DataError::from_store(error)))
    }
}

impl StoredRows {
    pub(super) fn new(width: usize, store: Box<dyn RowStore>) -> Self {
        Self { width, store, indices: None, failure: OnceLock::new() }
    }

    pub(super) fn width(&self) -> usize {
        self.width
    }

    pub(super) fn push(&mut self, row: &[f32]) {
        let length = row.iter().rposition(|value| *value != PADDING).map_or(0, |last| last + 1);
        let (mut packed, size) = match exact_bytes(&row[..length]) {
            Some(bytes) => (bytes, BYTES),
            None => (row[..length].iter().flat_map(|value| value.to_le_bytes()).collect(), FLOATS),
        };
        packed.push(size);
        self.change(|store| store.push(&packed));
    }

    pub(super) fn finish(&mut self) {
        self.change(|store| store.finish());
    }

    /// Keeps the rows for which `is_retained` is true. It may be called once.
    pub(super) fn retain(&mut self, is_retained: &[bool]) {
        let indices = (0..is_retained.len() as u32).filter(|index| is_retained[*index as usize]);
        self.indices = Some(indices.collect());
    }

    /// Appends a record's `width` values to `out`.
    pub(super) fn write(&self, row: usize, out: &mut Vec<f32>) {
        let end = out.len() + self.width;
        match self.read_packed(row).split_last() {
            Some((&BYTES, bytes)) => out.extend(bytes.iter().copied().map(f32::from)),
            Some((_, bytes)) => out.extend(unpack_floats(bytes)),
            None => out.resize(end, f32::NAN),
        }
        out.resize(end, PADDING);
    }

    /// Returns nothing after a failure.
    fn read_packed(&self, row: usize) -> Vec<u8> {
        let index = self.indices.as_ref().map_or(row, |indices| indices[row] as usize);
        self.store.read(index).unwrap_or_else(|error| {
            _ = self.failure.set(error);
            Vec::new()
        })
    }

    fn change(&mut self, change: impl FnOnce(&mut dyn RowStore) -> io::Result<()>) {
        if self.failure.get().is_none()
            && let Err(error) = change(self.store.as_mut())
        {
            self.failure = error.into();
            // A full disk gets its space back at once, and not only when the table has been read.
            self.store = Box::new(MemoryRows::default());
        }
    }
}

fn unpack_floats(bytes: &[u8]) -> impl Iterator<Item = f32> {
    bytes.as_chunks().0.iter().copied().map(f32::from_le_bytes)
}
