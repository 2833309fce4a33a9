//! Decides which of a person's rows are used, in queries, analyses and training.
//!
//! Each function receives only that person's identifier or rows, and numbers that depend on no record. Adding a person
//! therefore changes no other person's sample. The readers store the rows; this module is independent of them.

use tributary_job::spec::MAX_RECORDS_PER_PERSON;

use crate::holdout::ContentHash;

/// The most records of one person that a trainer can clip together.
pub(crate) const MAX_ROWS: usize = MAX_RECORDS_PER_PERSON as usize;

/// Returns the rank of a person's row in a query or an analysis, which uses the rows with the lowest ranks. `seed` is a
/// keyed hash of the identifier, and `ordinal` counts only that person's rows.
#[inline]
pub(crate) fn rank(seed: u64, ordinal: u64) -> u64 {
    splitmix(seed, ordinal)
}

/// Returns the position in a training job's full sample of `limit` rows that a person's row number `count` takes, if any
/// (reservoir sampling: Vitter 1985, algorithm R).
pub(crate) fn replaced_position(identifier: &[u8], count: u32, limit: u32) -> Option<u32> {
    Some(pseudorandom(identifier, count) % count).filter(|position| *position < limit)
}

/// Like [`move_sample_to_front`], with a sample that is the same in every round.
pub(crate) fn move_fixed_sample_to_front(rows: &mut [u32], seed: u32) {
    let mut draws = 0..;
    move_sample_to_front(rows, MAX_ROWS, || {
        pseudorandom(&seed.to_le_bytes(), draws.next().unwrap_or(0)).into()
    });
}

/// Moves a uniform sample of `size` rows to the front, in ascending order (a partial Fisher-Yates shuffle).
pub(crate) fn move_sample_to_front(rows: &mut [u32], size: usize, mut random: impl FnMut() -> u64) {
    let size = size.min(rows.len());
    for at in 0..size {
        rows.swap(at, at + (random() % (rows.len() - at) as u64) as usize);
    }
    rows[..size].sort_unstable();
}

/// Returns the number at `index` of the pseudorandom sequence of `seed`. A sample that is drawn with it is the same
/// whenever the table is read. Privacy does not rely on its randomness.
fn pseudorandom(seed: &[u8], index: u32) -> u32 {
    ContentHash::digest(&[&index.to_le_bytes(), seed].concat())
}

/// Mixes two numbers into a pseudorandom one with the steps of splitmix64.
#[inline]
pub(crate) fn splitmix(seed: u64, number: u64) -> u64 {
    let z = (seed ^ number).wrapping_add(0x9e37_79b9_7f4a_7c15);
    let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
