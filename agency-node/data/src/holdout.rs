//! Deterministic train/holdout split, which depends only on the record itself or on its person.
//!
//! Each record gets a *split key*: a hash of its content and of the number of identical records before it. Records with
//! the smallest keys are held out. Adding a record can therefore change only the keys of identical records, which are
//! interchangeable. Duplicates are split like other records, and a person's records stay together. The split uses no
//! secret, and privacy does not rely on its randomness.
//!
//! A record's content is the part that the job reads, so jobs with different columns, bounds or groups hold out
//! different records, and one job may train on another's holdout set. Only jobs that read the same content, or name the
//! same person column, agree: a smaller holdout set is then a subset of a larger one. Budget ledgers assume no
//! agreement between jobs.

use std::collections::HashMap;

use aws_lc_rs::digest::{SHA256, digest};

/// Target number of records whose digests are in memory at once.
const PART: usize = 1 << 22;

/// Returns the split keys of `count` privacy units. `content` appends a unit's content to a buffer.
pub(crate) fn places(count: usize, content: impl Fn(usize, &mut Vec<u8>)) -> Vec<u32> {
    places_in(count.div_ceil(PART).clamp(1, 256), count, content)
}

/// Computes split keys in `parts` partitions (at most 256). Identical units fall into the same partition, so duplicate
/// counts can be dropped after each one and memory does not grow with the table.
fn places_in(parts: usize, count: usize, content: impl Fn(usize, &mut Vec<u8>)) -> Vec<u32> {
    let mut buffer = Vec::new();
    let mut of_units: Vec<u8> = Vec::new();
    if parts > 1 {
        of_units.reserve_exact(count);
        for unit in 0..count {
            buffer.clear();
            content(unit, &mut buffer);
            of_units.push((ContentHash::of(&buffer) as usize % parts) as u8);
        }
    }
    let mut places = vec![0; count];
    for part in 0..parts {
        let mut draw = Draw::default();
        for (unit, place) in places.iter_mut().enumerate() {
            if of_units.get(unit).is_none_or(|own| usize::from(*own) == part) {
                buffer.clear();
                content(unit, &mut buffer);
                *place = draw.place(&buffer);
            }
        }
    }
    places
}

/// Assigns split keys, giving each duplicate a different one.
#[derive(Debug, Default)]
pub(crate) struct Draw {
    /// Occurrences of each content so far. The digest must be collision resistant: after a collision, one record could
    /// change the key of a different record.
    seen: HashMap<[u8; 16], u32>,
}

impl Draw {
    /// Returns the split key of the next record with this content, as a fraction of 2^32.
    pub(crate) fn place(&mut self, content: &[u8]) -> u32 {
        let mut key = [0; 16];
        key.copy_from_slice(&digest(&SHA256, content).as_ref()[..16]);
        let number = self.seen.entry(key).or_default();
        let mut place = ContentHash::new();
        place.add(&key);
        place.add(&number.to_le_bytes());
        *number += 1;
        place.finish()
    }
}

/// 64-bit FNV-1a (Fowler, Noll, Vo) with a final mix, as a fraction of 2^32. Jobs of manifest version 1 use it directly
/// as the split key, so identical records share a key.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ContentHash(u64);

impl ContentHash {
    /// Hashes `content`, without regard to duplicates.
    pub(crate) fn of(content: &[u8]) -> u32 {
        let mut place = Self::new();
        place.add(content);
        place.finish()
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
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((z ^ (z >> 31)) >> 32) as u32
    }
}

/// Returns whether a unit with this split key is held out when the holdout fraction is `share`.
pub(crate) fn is_held_out(place: u32, share: f64) -> bool {
    f64::from(place) < share * 4_294_967_296.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_records_are_shared_out_and_one_more_moves_no_other() {
        let places = |contents: &[u8]| {
            let mut draw = Draw::default();
            contents.iter().map(|content| draw.place(&[*content])).collect::<Vec<_>>()
        };
        let few = places(&[7; 10_000]);
        let held = few.iter().filter(|place| is_held_out(**place, 0.2)).count();
        assert!((1800..2200).contains(&held), "{held}");
        let mut contents: Vec<u8> = (0..200).map(|i| i % 3).collect();
        let mut before = places(&contents);
        contents.insert(50, 1);
        let mut after = places(&contents);
        before.sort_unstable();
        after.sort_unstable();
        let news = after.iter().filter(|place| before.binary_search(place).is_err()).count();
        assert_eq!((news, after.len()), (1, before.len() + 1));
    }

    #[test]
    fn places_do_not_depend_on_the_number_of_parts() {
        let content = |unit: usize, out: &mut Vec<u8>| out.extend((unit % 97).to_le_bytes());
        let whole = places(1000, content);
        let mut draw = Draw::default();
        let one_by_one = (0..1000_usize).map(|unit| draw.place(&(unit % 97).to_le_bytes()));
        assert!(whole.iter().copied().eq(one_by_one));
        for parts in [2, 7, 256] {
            assert_eq!(places_in(parts, 1000, content), whole, "{parts}");
        }
        assert!(places(0, content).is_empty());
    }

    #[test]
    fn the_share_is_about_what_was_asked_for_and_nested() {
        let places: Vec<u32> = (0..20_000_u32).map(|i| ContentHash::of(&i.to_le_bytes())).collect();
        for share in [0.0, 0.1, 0.2, 0.5] {
            let held = places.iter().filter(|p| is_held_out(**p, share)).count() as f64 / 20_000.0;
            assert!((held - share).abs() < 0.01, "{share} {held}");
        }
        assert!(places.iter().all(|p| !is_held_out(*p, 0.1) || is_held_out(*p, 0.2)));
    }
}
