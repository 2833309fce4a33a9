//! Quantises a node's real-valued sum S to integers, or, for releases without noise, directly to lanes (the modular
//! integers of secure aggregation).
//!
//! This module is independent of noise and masks. The steps are a 1-Lipschitz clamp, then stochastic rounding; the
//! sensitivity that [`Release`](crate::Release) derives relies on both. Nothing branches on a value:
//! the loop is made of additions, comparisons and selections that the compiler can vectorise on any
//! 64-bit processor, without a call to a rounding function; the instruction set is detected at run time.
//!
//! # The rounding
//!
//! With x = `scale * S` after the clamp, the result is `ceil(x - U)`, U uniform on the multiples of 2^-52 in [0, 1),
//! computed without any operation that could round: adding and subtracting 1.5 * 2^52 gives the integer nearest to x
//! (Hacker's Delight, 2nd edition, section 17-4), the remainder r in [-1/2, 1/2] is exact, and so are the comparisons
//! of U and U - 1 with it. In distribution this is `floor(x + U')`, U' = 1 - U.
//!
//! U's upper 16 bits are drawn for every coordinate; its lower 36 bits are drawn once for a tile of [`TILE`]
//! coordinates. So every U is uniform and the rounding unbiased to 2^-52, at a cost of two random bytes per coordinate.
//! Two coordinates of a tile are dependent only through the shared bits, which move a probability by less than 2^-16:
//! the covariance of their roundings is at most 2^-34. Privacy requires only that U does not depend on the data: the
//! result always differs from x by less than 1, and with the same U the results for x and y differ by less than |x -
//! y| + 1, whatever U is and even if an adversary knew U.

use aes::Aes256;
use ctr::Ctr128BE;
use ctr::cipher::{KeyIvInit as _, StreamCipher as _};
use pulp::Arch;
use rand_core::{CryptoRng, RngCore};
use zeroize::Zeroizing;

use crate::rng::SecretRng;

/// `scale * S` per coordinate, clamped to plus or minus `clamp` and rounded stochastically to an integer. The input S
/// is `d` values of type f64 or f32, and the output is `d` integers in `[-clamp, clamp]`.
///
/// Unbiased (to 2^-52) inside the clamp. Two inputs that differ by x in a coordinate, rounded with
/// the same randomness, differ by less than `|scale * x| + 1` there, whatever the randomness is (up
/// to the rounding of the product `scale * S` itself, which [`Release`](crate::Release) allows for).
/// The rounding error of an f32 sum must be included in the release's `float_error`.
///
/// A coordinate that is not finite becomes exactly 0. A negative clamp counts as 0 and one above 2^50
/// as 2^50. How much randomness is drawn depends on d only.
pub fn quantise<T, R>(sum: &[T], scale: f64, clamp: i64, rng: &mut R) -> Vec<i64>
where
    T: Copy + Into<f64>,
    R: RngCore + CryptoRng + ?Sized,
{
    let mut values = Vec::new();
    quantise_tiles(sum, scale, clamp, rng, &mut values, |v| v);
    values
}

/// Computes [`quantise`] in the memory of `sum`, which for a model's gradient is twice the model's size.
pub fn quantise_in_place(
    mut sum: Vec<f64>,
    scale: f64,
    clamp: i64,
    rng: &mut SecretRng,
) -> Vec<i64> {
    let mut rounder = TileRounder::new(scale, clamp, rng);
    let mut tile = [0.0; TILE];
    for values in sum.chunks_mut(TILE) {
        let tile = &mut tile[..values.len()];
        tile.copy_from_slice(values);
        // Each f64 only stores an integer's bits, because a numeric conversion back would cost more than the rounding.
        rounder.round(tile, rng, values, |integer| f64::from_bits(integer as u64));
    }
    // Collecting values of the same size reuses the allocation.
    sum.into_iter().map(|integer| integer.to_bits() as i64).collect()
}

/// Computes [`to_lanes`](crate::to_lanes) of [`quantise`] in one pass, for releases without noise. `lanes` is
/// overwritten and resized to the length of `sum`. Reusing it between rounds avoids allocation, which for millions of
/// coordinates takes longer than the arithmetic.
pub fn quantise_into_lanes<T, R>(
    sum: &[T],
    scale: f64,
    clamp: i64,
    rng: &mut R,
    lanes: &mut Vec<u32>,
) where
    T: Copy + Into<f64>,
    R: RngCore + CryptoRng + ?Sized,
{
    quantise_tiles(sum, scale, clamp, rng, lanes, |v| v as u32);
}

/// As [`quantise_into_lanes`], for releases whose sums have at most 16 bits:
/// [`to_narrow_lanes`](crate::to_narrow_lanes) of [`quantise`].
pub fn quantise_into_narrow_lanes<T, R>(
    sum: &[T],
    scale: f64,
    clamp: i64,
    rng: &mut R,
    lanes: &mut Vec<u16>,
) where
    T: Copy + Into<f64>,
    R: RngCore + CryptoRng + ?Sized,
{
    quantise_tiles(sum, scale, clamp, rng, lanes, |v| v as u16);
}

/// Number of coordinates in a tile. They share the lower bits of U, and their random bytes are drawn at once.
const TILE: usize = 2048;

/// Number of low bits of U that all coordinates of a tile share. The upper 16 bits are drawn per coordinate.
const SHARED_BITS: u32 = 36;

/// Beyond 2^51 the addition of [`ROUNDING_OFFSET`] would no longer round to the nearest integer.
const MAX_CLAMP: i64 = 1 << 50;

/// 1.5 * 2^52. All f64 values within 2^51 of it are integers, so adding it rounds to the nearest integer.
const ROUNDING_OFFSET: f64 = 6_755_399_441_055_744.0;

/// Replaces `out` with the scaled, clamped and stochastically rounded `sum`. `out` grows one tile at a time, so that
/// each tile is still in the CPU cache when it is filled.
fn quantise_tiles<T, L, R>(
    sum: &[T],
    scale: f64,
    clamp: i64,
    rng: &mut R,
    out: &mut Vec<L>,
    convert: impl Fn(i64) -> L,
) where
    T: Copy + Into<f64>,
    L: Copy + Default,
    R: RngCore + CryptoRng + ?Sized,
{
    let mut rounder = TileRounder::new(scale, clamp, rng);
    out.clear();
    out.reserve_exact(sum.len());
    for sum in sum.chunks(TILE) {
        let start = out.len();
        out.resize(start + sum.len(), L::default());
        rounder.round(sum, rng, &mut out[start..], &convert);
    }
}

/// Rounds the tiles of one vector, from first to last.
struct TileRounder {
    scale: f64,
    bound: f64,
    stream: Ctr128BE<Aes256>,
    upper_bits: [[u8; 2]; TILE],
    arch: Arch,
}

impl TileRounder {
    fn new<R: RngCore + CryptoRng + ?Sized>(scale: f64, clamp: i64, rng: &mut R) -> Self {
        let (bound, stream) = (clamp.clamp(0, MAX_CLAMP) as f64, new_keystream(rng));
        Self { scale, bound, stream, upper_bits: [[0; 2]; TILE], arch: Arch::new() }
    }

    /// Writes the next tile, scaled, clamped and rounded, to `out`.
    fn round<T: Copy + Into<f64>, L, R: RngCore + CryptoRng + ?Sized>(
        &mut self,
        tile: &[T],
        rng: &mut R,
        out: &mut [L],
        convert: impl Fn(i64) -> L,
    ) {
        let shared = rng.next_u64() >> (64 - SHARED_BITS);
        self.upper_bits.fill([0; 2]);
        fill_keystream(&mut self.stream, self.upper_bits.as_flattened_mut());
        let (scale, bound, upper_bits) = (self.scale, self.bound, &self.upper_bits);
        // The closure is compiled once for each instruction set. All versions perform the same operations, so their
        // results are bit-identical.
        self.arch.dispatch(
            #[inline(always)]
            move || {
                for ((out, value), upper_bits) in out.iter_mut().zip(tile).zip(upper_bits) {
                    let uniform =
                        (u64::from(u16::from_le_bytes(*upper_bits)) << SHARED_BITS) | shared;
                    *out = convert(round_one((*value).into(), scale, bound, uniform));
                }
            },
        );
    }
}

/// Creates the source of U's bits: AES-256-CTR with a fresh key from `rng` for each vector, so that no key is used for
/// two streams. AES-256-CTR is several times faster than ChaCha20.
fn new_keystream<R: RngCore + CryptoRng + ?Sized>(rng: &mut R) -> Ctr128BE<Aes256> {
    let mut key = Zeroizing::new([0_u8; 32]);
    rng.fill_bytes(&mut *key);
    keystream_from_key(&key)
}

// `keystream_from_key` and `fill_keystream` are not generic, so that they are compiled and optimised here instead of
// in each calling crate.

fn keystream_from_key(key: &[u8; 32]) -> Ctr128BE<Aes256> {
    Ctr128BE::new(key.into(), &[0; 16].into())
}

fn fill_keystream(stream: &mut Ctr128BE<Aes256>, bytes: &mut [u8]) {
    stream.apply_keystream(bytes);
}

/// `ceil(x - U)`, U = `uniform` * 2^-52 (`uniform` below 2^52), x the clamped product. `bound` is an integer, so that
/// the result stays within `[-bound, bound]`.
#[inline(always)]
fn round_one(value: f64, scale: f64, bound: f64, uniform: u64) -> i64 {
    let scaled = scale * value;
    // Unlike `min` and `max`, these conditionals compile to one instruction each. NaN is replaced below.
    let below = if scaled < bound { scaled } else { bound };
    let clamped = if below > -bound { below } else { -bound };
    let usable = (value.abs() <= f64::MAX) & !scaled.is_nan();
    let x = if usable { clamped } else { 0.0 };
    let shifted = x + ROUNDING_OFFSET;
    let remainder = x - (shifted - ROUNDING_OFFSET);
    let nearest = shifted.to_bits().wrapping_sub(ROUNDING_OFFSET.to_bits()) as i64;
    let one_plus_uniform = f64::from_bits(1.0_f64.to_bits() | uniform);
    // At most one comparison holds: U < r needs r > 0, and U - 1 >= r needs r < 0.
    nearest + i64::from(one_plus_uniform - 1.0 < remainder)
        - i64::from(one_plus_uniform - 2.0 >= remainder)
}

#[cfg(test)]
mod tests;
