//! The AES-NI mask kernel: one block per instruction, eight blocks in flight.
#![expect(unsafe_code, reason = "loads and stores of vectors go through pointers")]

use core::arch::x86_64::*;
use core::hint::black_box;

use super::group::{BLOCKS, Group};
use super::lane::Lane;
use super::schedule::{RoundKeys, Schedule};

/// Expands `key` to the AES round keys. The VAES kernels use this function too.
#[target_feature(enable = "aes")]
pub(super) fn expand(key: &[u8; 32]) -> Schedule {
    Schedule::expand(key, |word| {
        // All four columns of the AES state hold the same word, so `ShiftRows` has no effect, and the last round under
        // a zero key reduces to the S-box.
        let columns = _mm_set1_epi32(word.cast_signed());
        _mm_cvtsi128_si32(_mm_aesenclast_si128(columns, _mm_setzero_si128())).cast_unsigned()
    })
}

/// Adds the keystream to `groups`, or subtracts it if `MINUS`. A group is 32 AES blocks, and `first` is the keystream
/// offset in groups.
#[target_feature(enable = "aes")]
pub(super) fn apply<L: Lane, const MINUS: bool>(
    keys: &RoundKeys,
    first: u64,
    groups: &mut [Group],
) {
    let batches = groups.as_flattened_mut().as_chunks_mut::<16>().0.as_chunks_mut::<8>().0;
    for (batch, batch_index) in batches.iter_mut().zip(first.wrapping_mul(BLOCKS as u64 / 8)..) {
        // Reload the round keys for each batch. Otherwise the compiler would keep copies on the stack, which are never
        // wiped.
        let [whitening, rounds @ .., last] = &black_box(keys).0;
        // The counter is big-endian, so its least significant byte becomes the highest byte of the 64-bit word.
        // `block << 56` below puts the block's index within the batch into that byte.
        let counter = batch_index.wrapping_mul(8).swap_bytes().cast_signed();
        let base = _mm_xor_si128(_mm_set_epi64x(counter, 0), load(whitening));
        let mut state = [base; 8];
        for (block, state) in (0..).zip(&mut state) {
            *state = _mm_xor_si128(*state, _mm_set_epi64x(block << 56, 0));
        }
        for round in rounds {
            let key = load(round);
            for state in &mut state {
                *state = _mm_aesenc_si128(*state, key);
            }
        }
        let key = load(last);
        for (lanes, state) in batch.iter_mut().zip(state) {
            let stream = _mm_aesenclast_si128(state, key);
            store(lanes, add_or_subtract::<L, MINUS>(load(lanes), stream));
        }
    }
}

#[inline]
#[target_feature(enable = "sse2")]
fn add_or_subtract<L: Lane, const MINUS: bool>(lanes: __m128i, stream: __m128i) -> __m128i {
    match (L::BYTES, MINUS) {
        (2, false) => _mm_add_epi16(lanes, stream),
        (2, true) => _mm_sub_epi16(lanes, stream),
        (_, false) => _mm_add_epi32(lanes, stream),
        (_, true) => _mm_sub_epi32(lanes, stream),
    }
}

#[inline]
#[target_feature(enable = "sse2")]
fn load(bytes: &[u8; 16]) -> __m128i {
    // SAFETY: the reference covers the 16 bytes; no alignment is required.
    unsafe { _mm_loadu_si128(bytes.as_ptr().cast()) }
}

#[inline]
#[target_feature(enable = "sse2")]
fn store(bytes: &mut [u8; 16], vector: __m128i) {
    // SAFETY: the reference covers the 16 bytes; no alignment is required.
    unsafe { _mm_storeu_si128(bytes.as_mut_ptr().cast(), vector) }
}
