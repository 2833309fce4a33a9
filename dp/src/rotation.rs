//! The randomised Hadamard rotation used by compact encoding, which sends fewer bits per coordinate. Random signs and a
//! Walsh-Hadamard transform spread a vector evenly over its coordinates and preserve its L2 norm.
//!
//! The rotation is derived from a key that is not secret, so all parties apply the same one and it can be inverted on
//! the published sum. The rotation uses only `+ - *` and one square root in a fixed order, so results are bit-identical
//! on all platforms.

use aes::Aes256;
use ctr::Ctr128BE;
use ctr::cipher::{KeyIvInit as _, StreamCipher as _};

/// Base-2 logarithm of the maximum block size. 2^20 coordinates take eight megabytes, so a block still fits in the CPU
/// cache during the widest butterfly stages.
const MAX_LOG_BLOCK: u32 = 20;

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
        let starts: Vec<usize> = self.block_starts().collect();
        for (index, start) in starts.into_iter().enumerate().rev() {
            let Some(block) = vector.get_mut(start..start + Self::block_size(self.len)) else {
                return;
            };
            hadamard(block);
            self.flip_signs(index, block);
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

/// Applies the butterfly stages that pair coordinates at the distances `first`, `2 * first`, `4 * first` and so on.
fn butterfly_stages(values: &mut [f64], first: usize) {
    let mut half = first;
    while half < values.len() {
        for pair in values.chunks_exact_mut(half * 2) {
            let (low, high) = pair.split_at_mut(half);
            for (a, b) in low.iter_mut().zip(high) {
                (*a, *b) = (*a + *b, *a - *b);
            }
        }
        half *= 2;
    }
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

    #[test]
    fn tiled_transform_matches_untiled() {
        let n = 4 * TILE_SIZE;
        let v: Vec<f64> = (0..n).map(|i| ((i * 7919) % 101) as f64).collect();
        let (mut a, mut b) = (v.clone(), v);
        hadamard(&mut a);
        butterfly_stages(&mut b, 1);
        let factor = 1.0 / (n as f64).sqrt();
        b.iter_mut().for_each(|x| *x *= factor);
        assert_eq!(a, b);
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
