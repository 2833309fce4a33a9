//! Deterministic train/holdout split, which depends only on the record itself or on its person.
//!
//! Each record gets a *split key*: a hash of its content and of the number of identical records before it. Records with
//! the smallest keys are held out. Adding a record can change only the keys of records that are identical to it, which
//! are interchangeable. Identical records are assigned independently and may land on different sides of the split, and
//! a person's records stay together. The split uses no secret, and privacy does not rely on its randomness.
//!
//! A record's content is the part that the job reads, so jobs with different columns, bounds or groups hold out
//! different records, and one job may train on another's holdout set. Only jobs that read the same content, or name the
//! same person column, share a split: a smaller holdout set is then a subset of a larger one. Budget ledgers never
//! assume that two jobs share a split.

use std::collections::HashMap;

use aws_lc_rs::digest::{SHA256, digest};

/// Target number of records whose digests are in memory at once.
const RECORDS_PER_PARTITION: usize = 1 << 22;

/// Returns the split keys of `count` privacy units. `content` appends a unit's content to a buffer.
pub(crate) fn split_keys(count: usize, content: impl Fn(usize, &mut Vec<u8>)) -> Vec<u32> {
    partitioned_split_keys(count.div_ceil(RECORDS_PER_PARTITION).clamp(1, 256), count, content)
}

/// Computes split keys in `parts` partitions (at most 256). Identical units fall into the same partition, so duplicate
/// counts can be dropped after each partition and memory does not grow with the table.
fn partitioned_split_keys(
    parts: usize,
    count: usize,
    content: impl Fn(usize, &mut Vec<u8>),
) -> Vec<u32> {
    let mut buffer = Vec::new();
    let mut unit_partitions: Vec<u8> = Vec::new();
    if parts > 1 {
        unit_partitions.reserve_exact(count);
        for unit in 0..count {
            buffer.clear();
            content(unit, &mut buffer);
            unit_partitions.push((ContentHash::digest(&buffer) as usize % parts) as u8);
        }
    }
    let mut keys = vec![0; count];
    for part in 0..parts {
        let mut generator = SplitKeyGenerator::default();
        for (unit, split_key) in keys.iter_mut().enumerate() {
            if unit_partitions.get(unit).is_none_or(|partition| usize::from(*partition) == part) {
                buffer.clear();
                content(unit, &mut buffer);
                *split_key = generator.next_key(&buffer);
            }
        }
    }
    keys
}

/// Assigns split keys, giving each duplicate a different one.
#[derive(Debug, Default)]
pub(crate) struct SplitKeyGenerator {
    /// Occurrences of each content so far. The digest must be collision resistant: after a collision, one record could
    /// change the key of a different record.
    seen: HashMap<[u8; 16], u32>,
}

impl SplitKeyGenerator {
    /// Returns the split key of the next record with this content. A key `k` represents the fraction `k / 2^32`.
    pub(crate) fn next_key(&mut self, content: &[u8]) -> u32 {
        let mut content_digest = [0; 16];
        content_digest.copy_from_slice(&digest(&SHA256, content).as_ref()[..16]);
        let duplicate_index = self.seen.entry(content_digest).or_default();
        let mut split_key = ContentHash::new();
        split_key.add(&content_digest);
        split_key.add(&duplicate_index.to_le_bytes());
        *duplicate_index += 1;
        split_key.finish()
    }
}

/// 64-bit FNV-1a (Fowler, Noll, Vo) with a final bit-mixing step, reduced to 32 bits. Jobs of manifest version 1 use it
/// directly as the split key, so identical records share a key.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ContentHash(u64);

impl ContentHash {
    /// Hashes `content` alone, so identical records get the same hash.
    pub(crate) fn digest(content: &[u8]) -> u32 {
        let mut split_key = Self::new();
        split_key.add(content);
        split_key.finish()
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

    #[test]
    fn duplicates_are_split_and_an_added_record_changes_no_other_key() {
        let keys = |contents: &[u8]| {
            let mut generator = SplitKeyGenerator::default();
            contents.iter().map(|content| generator.next_key(&[*content])).collect::<Vec<_>>()
        };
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
        let content = |unit: usize, out: &mut Vec<u8>| out.extend((unit % 97).to_le_bytes());
        let single_partition_keys = split_keys(1000, content);
        let mut generator = SplitKeyGenerator::default();
        let one_by_one = (0..1000_usize).map(|unit| generator.next_key(&(unit % 97).to_le_bytes()));
        assert!(single_partition_keys.iter().copied().eq(one_by_one));
        for parts in [2, 7, 256] {
            assert_eq!(
                partitioned_split_keys(parts, 1000, content),
                single_partition_keys,
                "{parts}"
            );
        }
        assert!(split_keys(0, content).is_empty());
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
