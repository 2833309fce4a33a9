//! The features that a frozen encoder computes from each text. They are stored in the order of the records, each with the
//! digest of its tokens, so that a later reading encodes only new texts. This module knows no model.
//!
//! An entry consists of the digest, the number of leading values that are not zero, those values, and an index and a value
//! for each further one that is not zero. All numbers have four bytes.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, OnceLock};

use super::{RowStore, StoredRows, unpack_floats};
use crate::dataset::Feature;
use crate::holdout::content_digest;
use crate::{DataError, Dataset};

/// The records that are handled between two calls of the encoder.
const ROWS_PER_STEP: usize = 128;

/// The most entries that are read to find a text. Without a limit, many unusable copies would take quadratic time.
const MAX_CANDIDATES: usize = 16;

type Digest = [u8; 16];

/// Maps rows of tokens to as many rows of features, each of which depends on its own tokens alone. It is also called without
/// rows, so that it can end the work with an error.
pub type Encode<'a, E> = &'a mut dyn FnMut(&[f32]) -> Result<Vec<f32>, E>;

/// The origin of a dataset's features. The counts are exact, so they must stay at the agency.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FeatureCounts {
    /// The texts that the encoder has computed.
    pub encoded: usize,
    /// The texts whose features were known.
    pub reused: usize,
}

/// The features that take the place of a dataset's tokens.
pub(in crate::dataset) struct FrozenFeatures {
    entries: Arc<dyn RowStore>,
    width: usize,
    pub(super) failure: OnceLock<io::Error>,
}

impl Dataset {
    /// Writes the features of all texts to the empty store `out`. Those that are in an `earlier` store of the same encoder are
    /// copied, and the others are encoded. Without an encoder they are left out, which gives a store without deleted texts.
    ///
    /// # Errors
    /// [`DataError::Storage`], or an error of `encode`. The rows that `out` has by then can serve as an earlier store.
    pub fn write_frozen_features<E: From<DataError>>(
        &self,
        earlier: &[Arc<dyn RowStore>],
        mut encode: Option<Encode<'_, E>>,
        out: &mut dyn RowStore,
    ) -> Result<FeatureCounts, E> {
        let mut counts = FeatureCounts::default();
        let Some(tokens) = &self.plain.stored else { return Ok(counts) };
        let index = Index::new(earlier, tokens, self.len());
        for start in (0..self.len()).step_by(ROWS_PER_STEP) {
            let (mut order, mut entries) = (Vec::new(), HashMap::new());
            let (mut unknown, mut inputs) = (Vec::new(), Vec::new());
            for row in start..self.len().min(start + ROWS_PER_STEP) {
                let digest = content_digest(&tokens.read_packed(row));
                order.push(digest);
                if let Some(entry) = index.find(&digest, out) {
                    entries.insert(digest, entry);
                } else if !unknown.contains(&digest) {
                    unknown.push(digest);
                    tokens.write(row, &mut inputs);
                }
            }
            self.check_storage()?;
            if let Some(encode) = &mut encode {
                let features = encode(&inputs)?;
                let width = features.len().checked_div(unknown.len()).unwrap_or(1);
                for (digest, features) in unknown.iter().zip(features.chunks(width)) {
                    entries.insert(*digest, pack(digest, features));
                }
                counts.encoded += unknown.len();
            }
            for entry in order.iter().filter_map(|digest| entries.get(digest)) {
                out.push(entry).map_err(DataError::from_store)?;
            }
        }
        out.finish().map_err(DataError::from_store)?;
        counts.reused = out.row_count() - counts.encoded;
        Ok(counts)
    }

    /// Makes [`Dataset::features`] return `width` features in place of each text's tokens. `entries` must come from
    /// [`Dataset::write_frozen_features`] with an encoder. The split still follows the tokens.
    pub fn use_frozen_features(&mut self, entries: Arc<dyn RowStore>, width: usize) {
        self.frozen = Some(FrozenFeatures { entries, width, failure: OnceLock::new() });
        if let Some(Feature::Plain(replaced)) = self.features.last_mut() {
            self.input_width = self.input_width - *replaced + width;
            *replaced = width;
        }
    }

    /// Returns the store that [`Dataset::use_frozen_features`] was given.
    pub fn frozen_features(&self) -> Option<Arc<dyn RowStore>> {
        self.frozen.as_ref().map(|frozen| frozen.entries.clone())
    }
}

impl FrozenFeatures {
    /// Returns a record's features, which are NaN after a failure.
    pub(in crate::dataset) fn read(&self, row: usize) -> Vec<f32> {
        let width = self.width;
        let unpack =
            |entry: Vec<u8>| unpack(&entry, width).ok_or(io::ErrorKind::InvalidData.into());
        self.entries.read(row).and_then(unpack).unwrap_or_else(|error| {
            _ = self.failure.set(error);
            vec![f32::NAN; width]
        })
    }
}

/// Finds entries by their digest. It takes eight bytes for each, a quarter of what a hash table would.
struct Index<'a> {
    earlier: &'a [Arc<dyn RowStore>],
    /// The start of each digest with its position, in ascending order. Positions run through the earlier stores, and then
    /// through the new one, where a text's later copies find it.
    positions: Vec<(u32, u32)>,
}

impl<'a> Index<'a> {
    fn new(earlier: &'a [Arc<dyn RowStore>], tokens: &StoredRows, rows: usize) -> Self {
        let earlier_rows: usize = earlier.iter().map(|store| store.row_count()).sum();
        let known = earlier.iter().flat_map(|store| {
            (0..store.row_count()).map(|row| prefix(&store.read(row).unwrap_or_default()))
        });
        let new = (0..rows).map(|row| prefix(&content_digest(&tokens.read_packed(row))));
        let mut positions = Vec::with_capacity(earlier_rows + rows);
        positions.extend(known.chain(new).zip(0..u32::MAX));
        positions.sort_unstable();
        Self { earlier, positions }
    }

    /// Passes over damaged entries, and those on which the encoder has failed, perhaps only for the moment.
    fn find(&self, digest: &Digest, new: &dyn RowStore) -> Option<Vec<u8>> {
        let wanted = prefix(digest);
        let first = self.positions.partition_point(|(start, _)| *start < wanted);
        let candidates = self.positions[first..].iter().take_while(|(start, _)| *start == wanted);
        let is_usable = |entry: &Vec<u8>| {
            let first_value = || unpack_floats(entry.strip_prefix(digest)?).nth(1);
            entry.starts_with(digest) && first_value().is_none_or(f32::is_finite)
        };
        candidates
            .take(MAX_CANDIDATES)
            .filter_map(|(_, at)| self.read(*at as usize, new))
            .find(is_usable)
    }

    fn read(&self, mut position: usize, new: &dyn RowStore) -> Option<Vec<u8>> {
        for store in self.earlier {
            if position < store.row_count() {
                return store.read(position).ok();
            }
            position -= store.row_count();
        }
        (position < new.row_count()).then(|| new.read(position).ok())?
    }
}

fn prefix(digest: &[u8]) -> u32 {
    digest.first_chunk().copied().map_or(0, u32::from_le_bytes)
}

fn pack(digest: &Digest, features: &[f32]) -> Vec<u8> {
    let leading = features.iter().take_while(|value| value.to_bits() != 0).count();
    let mut entry = digest.to_vec();
    entry.extend((leading as u32).to_le_bytes());
    for (index, value) in features.iter().enumerate().filter(|(_, value)| value.to_bits() != 0) {
        if index >= leading {
            entry.extend((index as u32).to_le_bytes());
        }
        entry.extend(value.to_le_bytes());
    }
    entry
}

fn unpack(entry: &[u8], width: usize) -> Option<Vec<f32>> {
    let (count, numbers) = entry.get(size_of::<Digest>()..)?.as_chunks().0.split_first()?;
    let (leading, pairs) = numbers.split_at_checked(u32::from_le_bytes(*count) as usize)?;
    let mut features = Vec::with_capacity(width);
    features.extend(unpack_floats(leading.as_flattened()));
    features.resize(width, 0.0);
    for [index, value] in pairs.as_chunks().0 {
        *features.get_mut(u32::from_le_bytes(*index) as usize)? = f32::from_le_bytes(*value);
    }
    Some(features)
}
