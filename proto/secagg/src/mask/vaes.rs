//! The mask kernel for VAES with AVX2: two blocks per instruction, sixteen blocks in flight.
#![expect(unsafe_code, reason = "loads and stores of vectors go through pointers")]

use core::arch::x86_64::*;
use core::hint::black_box;

use super::group::{BLOCKS, Group};
use super::lane::Lane;
use super::schedule::RoundKeys;

/// Adds the keystream to `groups`, or subtracts it if `MINUS`. A group is 32 AES blocks, and `first` is the keystream
/// offset in groups.
#[target_feature(enable = "vaes,avx2")]
pub(super) fn apply<L: Lane, const MINUS: bool>(
    keys: &RoundKeys,
    first: u64,
    groups: &mut [Group],
) {
    // A batch is 16 AES blocks, held in eight registers of 32 bytes.
    let batches = groups.as_flattened_mut().as_chunks_mut::<32>().0.as_chunks_mut::<8>().0;
    for (batch, batch_index) in batches.iter_mut().zip(first.wrapping_mul(BLOCKS as u64 / 16)..) {
        // Reload the round keys for each batch. Otherwise the compiler would keep copies on the stack, which are never
        // wiped.
        let [whitening, rounds @ .., last] = &black_box(keys).0;
        // The counter is big-endian, so its least significant byte is the top byte of the 64-bit word. `<< 56` below
        // puts each block's index within the batch into that byte.
        let counter = batch_index.wrapping_mul(16).swap_bytes().cast_signed();
        let base = _mm256_set_epi64x(counter, 0, counter, 0);
        let base = _mm256_xor_si256(base, broadcast_key(whitening));
        let mut state = [base; 8];
        for (pair, state) in (0..).zip(&mut state) {
            let step = _mm256_set_epi64x((2 * pair + 1) << 56, 0, (2 * pair) << 56, 0);
            *state = _mm256_xor_si256(*state, step);
        }
        for round in rounds {
            let key = broadcast_key(round);
            for state in &mut state {
                *state = _mm256_aesenc_epi128(*state, key);
            }
        }
        let key = broadcast_key(last);
        for (lanes, state) in batch.iter_mut().zip(state) {
            let stream = _mm256_aesenclast_epi128(state, key);
            store(lanes, add_or_subtract::<L, MINUS>(load(lanes), stream));
        }
    }
}

#[inline]
#[target_feature(enable = "avx2")]
fn add_or_subtract<L: Lane, const MINUS: bool>(lanes: __m256i, stream: __m256i) -> __m256i {
    match (L::BYTES, MINUS) {
        (2, false) => _mm256_add_epi16(lanes, stream),
        (2, true) => _mm256_sub_epi16(lanes, stream),
        (_, false) => _mm256_add_epi32(lanes, stream),
        (_, true) => _mm256_sub_epi32(lanes, stream),
    }
}

/// Copies a round key into both 128-bit halves of a register.
#[inline]
#[target_feature(enable = "avx2")]
fn broadcast_key(key: &[u8; 16]) -> __m256i {
    // SAFETY: the reference covers the 16 bytes; no alignment is required.
    _mm256_broadcastsi128_si256(unsafe { _mm_loadu_si128(key.as_ptr().cast()) })
}

#[inline]
#[target_feature(enable = "avx2")]
fn load(bytes: &[u8; 32]) -> __m256i {
    // SAFETY: the reference covers the 32 bytes; no alignment is required.
    unsafe { _mm256_loadu_si256(bytes.as_ptr().cast()) }
}

#[inline]
#[target_feature(enable = "avx2")]
fn store(bytes: &mut [u8; 32], vector: __m256i) {
    // SAFETY: the reference covers the 32 bytes; no alignment is required.
    unsafe { _mm256_storeu_si256(bytes.as_mut_ptr().cast(), vector) }
}
