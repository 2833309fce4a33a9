//! The keys of the split into training and held-out records. Units with the smallest keys are held out.
//!
//! The split key of a unit with an identity, which is its person or its key column, depends on nothing else.
//!
//! Otherwise it depends on the unit and on the number of its copies that precede it. Copies must be equal in everything that a
//! round can read: an added copy then renumbers only units that no sum can tell apart. The sensitivity relies on this
//! alone. The secret keeps other parties from knowing or choosing who is held out.
//!
//! Jobs that read other columns hold out other records, so budget ledgers never assume that two jobs share a split.

mod spellings;

use std::collections::HashMap;

use aws_lc_rs::digest::{Context, SHA256, digest};

pub(crate) use self::spellings::{IdentityHash, Spellings};
use crate::source::Row;

/// Target number of records whose digests are in memory at once.
const RECORDS_PER_PARTITION: usize = 3 << 19;

/// The key of a secret split.
pub(crate) struct SplitSecret(Context);

impl SplitSecret {
    /// Derives the key from a node's secret.
    pub(crate) fn new(secret: &[u8]) -> Self {
        let mut keyed = Context::new(&SHA256);
        keyed.update(digest(&SHA256, &[b"tributary/split/v1", secret].concat()).as_ref());
        Self(keyed)
    }

    /// Returns the key of all simulations, so that they can evaluate each other's models.
    pub(crate) fn for_simulation() -> Self {
        Self::new(&[])
    }

    /// Returns the split key of a unit's copy with this number. Truncation makes the keyed hash safe from length
    /// extension.
    pub(crate) fn key(&self, unit: &[u8], copy: u32) -> u32 {
        let mut hash = self.0.clone();
        hash.update(&copy.to_le_bytes());
        hash.update(unit);
        hash.finish().as_ref().first_chunk().copied().map_or(0, u32::from_le_bytes)
    }
}

/// Returns the split key of a unit's copy with this number, in a public split.
pub(crate) fn public_key(content_digest: &[u8; 16], copy: u32) -> u32 {
    let mut key = ContentHash::new();
    key.add(content_digest);
    key.add(&copy.to_le_bytes());
    key.finish()
}

/// Returns a collision-resistant digest. After a collision, one record could change the key of a different record.
pub(crate) fn content_digest(content: &[u8]) -> [u8; 16] {
    digest(&SHA256, content).as_ref().first_chunk().copied().unwrap_or_default()
}

/// Returns the split keys of `count` privacy units. `describe` appends a unit's content to a buffer, and returns what
/// else distinguishes the unit. `key` receives the unit, the digest of its content, and its number among its copies.
pub(crate) fn split_keys<T: Eq + std::hash::Hash>(
    count: usize,
    describe: impl Fn(usize, &mut Vec<u8>) -> T,
    key: impl Fn(usize, &[u8; 16], u32) -> u32,
) -> Vec<u32> {
    partitioned_split_keys(
        count.div_ceil(RECORDS_PER_PARTITION).clamp(1, 256),
        count,
        describe,
        key,
    )
}

/// Computes split keys in `parts` partitions (at most 256). Copies fall into the same partition, so their counts can be
/// dropped after each partition and memory does not grow with the table.
fn partitioned_split_keys<T: Eq + std::hash::Hash>(
    parts: usize,
    count: usize,
    describe: impl Fn(usize, &mut Vec<u8>) -> T,
    key: impl Fn(usize, &[u8; 16], u32) -> u32,
) -> Vec<u32> {
    let mut buffer = Vec::new();
    let mut unit_partitions: Vec<u8> = Vec::new();
    if parts > 1 {
        unit_partitions.reserve_exact(count);
        for unit in 0..count {
            buffer.clear();
            describe(unit, &mut buffer);
            unit_partitions.push((ContentHash::digest(&buffer) as usize % parts) as u8);
        }
    }
    let mut keys = vec![0; count];
    for part in 0..parts {
        let mut seen = HashMap::new();
        for (unit, split_key) in keys.iter_mut().enumerate() {
            if unit_partitions.get(unit).is_none_or(|partition| usize::from(*partition) == part) {
                buffer.clear();
                let traits = describe(unit, &mut buffer);
                let content = content_digest(&buffer);
                let copies = seen.entry((content, traits)).or_default();
                *split_key = key(unit, &content, *copies);
                *copies += 1;
            }
        }
    }
    keys
}

/// 64-bit FNV-1a (Fowler, Noll, Vo) with a final bit-mixing step, reduced to 32 bits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ContentHash(u64);

impl ContentHash {
    /// Hashes `content` alone, so identical records get the same hash.
    pub(crate) fn digest(content: &[u8]) -> u32 {
        let mut split_key = Self::new();
        split_key.add(content);
        split_key.finish()
    }

    /// Hashes the selected cells of a row, before any tokenisation or truncation.
    pub(crate) fn digest_row(row: &Row) -> u32 {
        let (mut hash, mut scratch) = (Self::new(), Vec::new());
        for at in 0..row.len() {
            let list = row.list_text(at);
            let cell = list.as_deref().unwrap_or_else(|| row.cell(at).text(&mut scratch));
            hash.add(&(cell.len() as u64).to_le_bytes());
            hash.add(cell);
        }
        hash.finish()
    }

    fn new() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }

    fn add(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }

    fn finish(self) -> u32 {
        // The SplitMix64 finaliser.
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) >> 32) as u32
    }
}

/// Returns whether a unit with this split key is held out when the holdout fraction is `share`.
pub(crate) fn is_held_out(split_key: u32, share: f64) -> bool {
    // A split key `k` represents the fraction `k / 2^32`.
    f64::from(split_key) < share * 4_294_967_296.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys_in(parts: usize, contents: &[u8]) -> Vec<u32> {
        let describe = |unit: usize, out: &mut Vec<u8>| out.push(contents[unit]);
        partitioned_split_keys(parts, contents.len(), describe, |_, content, copy| {
            public_key(content, copy)
        })
    }

    #[test]
    fn duplicates_are_split_and_an_added_record_changes_no_other_key() {
        let keys = |contents: &[u8]| keys_in(1, contents);
        let duplicate_keys = keys(&[7; 10_000]);
        let held_out =
            duplicate_keys.iter().filter(|split_key| is_held_out(**split_key, 0.2)).count();
        assert!((1800..2200).contains(&held_out), "{held_out}");
        let mut contents: Vec<u8> = (0..200).map(|i| i % 3).collect();
        let mut before = keys(&contents);
        contents.insert(50, 1);
        let mut after = keys(&contents);
        before.sort_unstable();
        after.sort_unstable();
        let new_keys =
            after.iter().filter(|split_key| before.binary_search(split_key).is_err()).count();
        assert_eq!((new_keys, after.len()), (1, before.len() + 1));
    }

    #[test]
    fn split_keys_are_independent_of_partition_count() {
        let contents: Vec<u8> = (0..97).cycle().take(1000).collect();
        for parts in [2, 7, 256] {
            assert_eq!(keys_in(parts, &contents), keys_in(1, &contents), "{parts}");
        }
        assert!(keys_in(1, &[]).is_empty());
    }

    #[test]
    fn holdout_sets_have_the_requested_size_and_are_nested() {
        let keys: Vec<u32> =
            (0..20_000_u32).map(|i| ContentHash::digest(&i.to_le_bytes())).collect();
        for share in [0.0, 0.1, 0.2, 0.5] {
            let held_out =
                keys.iter().filter(|p| is_held_out(**p, share)).count() as f64 / 20_000.0;
            assert!((held_out - share).abs() < 0.01, "{share} {held_out}");
        }
        assert!(keys.iter().all(|p| !is_held_out(*p, 0.1) || is_held_out(*p, 0.2)));
    }
}
