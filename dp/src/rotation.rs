//! The randomised Hadamard rotation used by compact encoding, which sends fewer bits per coordinate. Random signs and a
//! Walsh-Hadamard transform spread a vector evenly over its coordinates and preserve its L2 norm.
//!
//! The rotation is derived from a key that is not secret, so all parties apply the same one and it can be inverted on
//! the published sum. The rotation uses only `+ - *` and one square root in a fixed order, so results are bit-identical
//! on all platforms.

use std::ops::Range;

use aes::Aes256;
use ctr::Ctr128BE;
use ctr::cipher::{KeyIvInit as _, StreamCipher as _};

/// Base-2 logarithm of the maximum block size. 2^20 coordinates take eight megabytes, so a block still fits in the CPU
/// cache during the widest butterfly stages.
const MAX_LOG_BLOCK: u32 = 20;

/// Bound on how much floating-point error in the rotation adds to the L2 change that one privacy unit causes, relative
/// to the clip norm. The rotation applies at most two Hadamard transforms. A transform has at most 20 levels of
/// additions and one scaling. Each of these has an error of at most u = 2^-53 relative to the vector's L2 norm, so 24 u
/// per transform is a safe bound. Each of the sums over two neighbouring datasets thus errs by at most `2 * 24 u` of
/// its norm, which is at most 2^26 clip norms. The total is 96 * 2^26 u = 7.2e-7, which leaves room for
/// two roundings in scaling the count of adaptive clipping.
pub(crate) const ROTATION_ERROR: f64 = 1e-6;

/// Adding and subtracting this number rounds an `f64` below 2^51 to the nearest integer, without a branch.
const ROUNDING_OFFSET: f64 = (3_u64 << 51) as f64;

/// A rotation of vectors of one length.
///
/// The vector is cut into blocks of 2^k coordinates, where `k = min(floor(log2(len)), 20)`. If there is a remainder, an
/// overlapping final block covers the end of the vector and is rotated after the others, so nothing is padded. Each
/// block is multiplied by `H S / sqrt(2^k)`, where H is the Hadamard matrix and the diagonal matrix S holds the block's
/// own random signs (Ailon and Chazelle 2009, "The fast Johnson-Lindenstrauss transform"): an orthogonal matrix.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rotation {
    len: usize,
    key: [u8; 32],
}

impl Rotation {
    /// Creates a rotation for vectors of `len` coordinates. The signs are derived from `key`, which is public.
    pub fn new(len: usize, key: [u8; 32]) -> Self {
        Self { len, key }
    }

    /// Returns the number of coordinates per block.
    pub fn block_size(dimension: usize) -> usize {
        match dimension.checked_ilog2() {
            None => 0,
            Some(log) => 1 << log.min(MAX_LOG_BLOCK),
        }
    }

    /// Rotates the first `len` coordinates of a vector and leaves the others unchanged.
    pub fn forward(&self, vector: &mut [f64]) {
        for (index, start) in self.block_starts().enumerate() {
            let Some(block) = vector.get_mut(start..start + Self::block_size(self.len)) else {
                return;
            };
            self.flip_signs(index, block);
            hadamard(block);
        }
    }

    /// Undoes [`Rotation::forward`], up to the rounding of f64.
    pub fn inverse(&self, vector: &mut [f64]) {
        self.invert_blocks(0, vector);
    }

    /// Returns the consecutive ranges of coordinates that can be restored separately. Each has at most two blocks.
    pub fn segments(&self) -> impl DoubleEndedIterator<Item = Range<usize>> + Clone + use<> {
        let (len, block) = (self.len, Self::block_size(self.len).max(1));
        let count = len / block;
        (0..count).map(move |i| i * block..if i + 1 < count { (i + 1) * block } else { len })
    }

    /// Restores one of the [segments](Self::segments) of a sum in compact encoding: multiplies its `steps` by `step`, undoes
    /// the rotation, and rounds to integers. The result is what wide encoding would have given, up to the rounding.
    pub fn restore(&self, first: usize, steps: Vec<i64>, step: i64) -> Vec<i64> {
        // Both conversions reuse the vector's memory.
        let mut values: Vec<f64> = steps.into_iter().map(|steps| steps as f64).collect();
        self.invert_blocks(first, &mut values);
        values.into_iter().map(|value| nearest_integer(value * step as f64)).collect()
    }

    /// Inverts the blocks that lie within `values`, which start at the coordinate `first`.
    fn invert_blocks(&self, first: usize, values: &mut [f64]) {
        let starts: Vec<usize> = self.block_starts().collect();
        for (index, start) in starts.into_iter().enumerate().rev() {
            let Some(offset) = start.checked_sub(first) else { return };
            if let Some(block) = values.get_mut(offset..offset + Self::block_size(self.len)) {
                hadamard(block);
                self.flip_signs(index, block);
            }
        }
    }

    /// Returns the blocks' offsets in the order in which they are rotated.
    fn block_starts(&self) -> impl Iterator<Item = usize> + use<> {
        let block = Self::block_size(self.len).max(1);
        let full_blocks = self.len / block;
        let overlapping_start = (!self.len.is_multiple_of(block)).then(|| self.len - block);
        (0..full_blocks).map(move |i| i * block).chain(overlapping_start)
    }

    /// Applies a block's random signs, which are AES-256-CTR keystream bits. Each block of coordinates has its own
    /// counter range.
    fn flip_signs(&self, index: usize, block: &mut [f64]) {
        let mut initial_counter = [0; 16];
        initial_counter[..8].copy_from_slice(&(index as u64).to_be_bytes());
        let mut stream = Ctr128BE::<Aes256>::new((&self.key).into(), &initial_counter.into());
        let mut bits = [0_u8; 1024];
        for values in block.chunks_mut(bits.len() * 8) {
            bits.fill(0);
            stream.apply_keystream(&mut bits);
            for (byte, byte_values) in bits.iter().zip(values.chunks_mut(8)) {
                for (bit, value) in byte_values.iter_mut().enumerate() {
                    let sign = u64::from(byte >> bit & 1) << 63;
                    *value = f64::from_bits(value.to_bits() ^ sign);
                }
            }
        }
    }
}

/// Rounds a number whose magnitude is below 2^51.
pub(crate) fn nearest_integer(value: f64) -> i64 {
    ((value + ROUNDING_OFFSET).to_bits() as i64).wrapping_sub(ROUNDING_OFFSET.to_bits() as i64)
}

/// Number of coordinates per tile. All butterfly stages that fit within a tile run on one tile at a time, so that they
/// take one pass through the caches.
const TILE_SIZE: usize = 1 << 12;

/// Applies the Walsh-Hadamard transform in place, divided by the square root of the length (a power of two).
fn hadamard(block: &mut [f64]) {
    let n = block.len();
    for tile in block.chunks_mut(TILE_SIZE) {
        butterfly_stages(tile, 1);
    }
    if n > TILE_SIZE {
        butterfly_stages(block, TILE_SIZE);
    }
    let factor = 1.0 / (n as f64).sqrt();
    block.iter_mut().for_each(|v| *v *= factor);
}

/// Applies the butterfly stages that pair coordinates at the distances `first`, `2 * first`, `4 * first` and so on. Two stages
/// share a pass through memory, which changes no addition.
fn butterfly_stages(values: &mut [f64], first: usize) {
    let mut half = first;
    // A loop over single values could not be vectorised.
    if half == 1 && values.len() >= 4 {
        values.as_chunks_mut().0.iter_mut().for_each(|four| *four = two_stages(*four));
        half = 4;
    }
    while 4 * half <= values.len() {
        for group in values.chunks_exact_mut(4 * half) {
            let (low, high) = group.split_at_mut(2 * half);
            let ((a, b), (c, d)) = (low.split_at_mut(half), high.split_at_mut(half));
            for (((a, b), c), d) in a.iter_mut().zip(b).zip(c).zip(d) {
                [*a, *b, *c, *d] = two_stages([*a, *b, *c, *d]);
            }
        }
        half *= 4;
    }
    if half < values.len() {
        let (low, high) = values.split_at_mut(half);
        for (a, b) in low.iter_mut().zip(high) {
            (*a, *b) = (*a + *b, *a - *b);
        }
    }
}

fn two_stages([a, b, c, d]: [f64; 4]) -> [f64; 4] {
    let (a, b, c, d) = (a + b, a - b, c + d, c - d);
    [a + c, b + d, a - c, b - d]
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn norm(v: &[f64]) -> f64 {
        v.iter().map(|x| x * x).sum::<f64>().sqrt()
    }

    #[test]
    fn hadamard_of_length_two_matches_definition() {
        let mut v = [3.0, 1.0];
        hadamard(&mut v);
        let root = 2.0_f64.sqrt();
        assert!((v[0] - 4.0 / root).abs() < 1e-15 && (v[1] - 2.0 / root).abs() < 1e-15);
    }

    /// Stored jobs are verified with this transform, so its bits must stay those of the textbook order.
    #[test]
    fn transform_has_the_bits_of_one_stage_after_another() {
        for n in (0..16).map(|log| 1_usize << log) {
            let mut found: Vec<f64> = (0..n).map(|i| ((i * 7919) % 101) as f64 / 7.0).collect();
            let mut expected = found.clone();
            hadamard(&mut found);
            for half in (0..n.ilog2()).map(|stage| 1 << stage) {
                for low in (0..n).filter(|at| at & half == 0) {
                    let (a, b) = (expected[low], expected[low + half]);
                    (expected[low], expected[low + half]) = (a + b, a - b);
                }
            }
            expected.iter_mut().for_each(|x| *x *= 1.0 / (n as f64).sqrt());
            assert!(found == expected, "{n}");
        }
    }

    #[test]
    fn segments_are_restored_separately() {
        let block = 1 << MAX_LOG_BLOCK;
        for len in [1, 5000, 2 * block, 2 * block + 77] {
            let rotation = Rotation::new(len, [3; 32]);
            let steps: Vec<i64> = (0..len as i64).map(|i| i * 7919 % 401 - 200).collect();
            let mut whole: Vec<f64> = steps.iter().map(|steps| *steps as f64).collect();
            rotation.inverse(&mut whole);
            let restore =
                |range: Range<usize>| rotation.restore(range.start, steps[range].to_vec(), 9);
            let expected = whole.iter().map(|value| (value * 9.0).round_ties_even() as i64);
            assert!(rotation.segments().flat_map(restore).eq(expected), "{len}");
        }
    }

    /// A vector concentrated in one coordinate, the worst case for clamping, is spread as evenly as randomness allows.
    #[test]
    fn one_coordinate_is_spread() {
        for len in [1 << 10, 1500, 3 << 10] {
            for position in [0, len / 2, len - 1] {
                let mut v = vec![0.0; len];
                v[position] = 1.0;
                Rotation::new(len, [7; 32]).forward(&mut v);
                let largest = v.iter().fold(0.0_f64, |m, x| m.max(x.abs()));
                let uniform_magnitude = 1.0 / (Rotation::block_size(len) as f64).sqrt();
                assert!(
                    largest < 6.0 * uniform_magnitude,
                    "{len} {position}: {largest} {uniform_magnitude}"
                );
            }
        }
    }

    #[test]
    fn signs_are_independent_across_blocks_and_keys() {
        let mut v = vec![1.0; 4096 * 3];
        Rotation { len: 4096 * 3, key: [1; 32] }.flip_signs(0, &mut v[..4096]);
        Rotation { len: 4096 * 3, key: [1; 32] }.flip_signs(1, &mut v[4096..8192]);
        Rotation { len: 4096 * 3, key: [2; 32] }.flip_signs(0, &mut v[8192..]);
        let (a, rest) = v.split_at(4096);
        let (b, c) = rest.split_at(4096);
        for (x, y) in [(a, b), (a, c), (b, c)] {
            let dot: f64 = x.iter().zip(y).map(|(x, y)| x * y).sum();
            // The dot product of 4096 independent signs has a standard deviation of 64.
            assert!(dot.abs() < 6.0 * 64.0, "{dot}");
        }
    }

    proptest! {
        #[test]
        fn rotation_preserves_norms_and_is_invertible(
            len in 0..5000_usize, key: [u8; 32], seed in 1..1000_u64,
        ) {
            let value = |i: usize| ((i as u64 * seed * 2_654_435_761) % 1009) as f64 - 504.0;
            let v: Vec<f64> = (0..len + 3).map(value).collect();
            let rotation = Rotation::new(len, key);
            let mut rotated = v.clone();
            rotation.forward(&mut rotated);
            prop_assert_eq!(&rotated[len..], &v[len..]);
            prop_assert!((norm(&rotated) - norm(&v)).abs() <= 1e-12 * norm(&v));
            rotation.inverse(&mut rotated);
            let largest = rotated.iter().zip(&v).fold(0.0_f64, |m, (a, b)| m.max((a - b).abs()));
            prop_assert!(largest < 1e-9, "{largest}");
        }
    }
}
