//! The mask kernel for VAES with AVX-512: each instruction processes four AES blocks, and eight registers hold a whole
//! group of 32 blocks.
#![expect(unsafe_code, reason = "loads and stores of vectors go through pointers")]

use core::arch::x86_64::*;
use core::hint::black_box;

use super::group::{BLOCKS, Group};
use super::lane::Lane;
use super::schedule::RoundKeys;

/// Adds the keystream to `groups`, or subtracts it if `MINUS`. A group is 32 AES blocks, and `first` is the keystream
/// offset in groups.
#[target_feature(enable = "vaes,avx512f,avx512bw")]
pub(super) fn apply<L: Lane, const MINUS: bool>(
    keys: &RoundKeys,
    first: u64,
    groups: &mut [Group],
) {
    for (group, group_index) in groups.iter_mut().zip(first..) {
        // Reload the round keys for each group. Otherwise the compiler would keep copies on the stack, which are never
        // wiped.
        let [whitening, rounds @ .., last] = &black_box(keys).0;
        // The counter is big-endian, so its least significant byte becomes the highest byte of the 64-bit word. `<< 56`
        // below puts the block's index within the group into that byte.
        let counter = group_index.wrapping_mul(BLOCKS as u64).swap_bytes().cast_signed();
        let base = _mm512_set_epi64(counter, 0, counter, 0, counter, 0, counter, 0);
        let base = _mm512_xor_si512(base, broadcast_key(whitening));
        let mut state = [base; 8];
        // Avoid a closure here: it would inherit this function's target features, which prevents inlining into a
        // generic helper that lacks them.
        let mut blocks = _mm512_set_epi64(3 << 56, 0, 2 << 56, 0, 1 << 56, 0, 0, 0);
        let four = _mm512_set_epi64(4 << 56, 0, 4 << 56, 0, 4 << 56, 0, 4 << 56, 0);
        for state in &mut state {
            *state = _mm512_xor_si512(*state, blocks);
            blocks = _mm512_add_epi64(blocks, four);
        }
        for round in rounds {
            let key = broadcast_key(round);
            for state in &mut state {
                *state = _mm512_aesenc_epi128(*state, key);
            }
        }
        let key = broadcast_key(last);
        for (lanes, state) in group.as_chunks_mut::<64>().0.iter_mut().zip(&state) {
            let stream = _mm512_aesenclast_epi128(*state, key);
            store(lanes, add_or_subtract::<L, MINUS>(load(lanes), stream));
        }
    }
}

#[inline]
#[target_feature(enable = "avx512f,avx512bw")]
fn add_or_subtract<L: Lane, const MINUS: bool>(lanes: __m512i, stream: __m512i) -> __m512i {
    match (L::BYTES, MINUS) {
        (2, false) => _mm512_add_epi16(lanes, stream),
        (2, true) => _mm512_sub_epi16(lanes, stream),
        (_, false) => _mm512_add_epi32(lanes, stream),
        (_, true) => _mm512_sub_epi32(lanes, stream),
    }
}

/// Copies a round key into all four 128-bit quarters of a register.
#[inline]
#[target_feature(enable = "avx512f")]
fn broadcast_key(key: &[u8; 16]) -> __m512i {
    // SAFETY: the reference covers the 16 bytes; no alignment is required.
    _mm512_broadcast_i32x4(unsafe { _mm_loadu_si128(key.as_ptr().cast()) })
}

#[inline]
#[target_feature(enable = "avx512f")]
fn load(bytes: &[u8; 64]) -> __m512i {
    // SAFETY: the reference covers the 64 bytes; no alignment is required.
    unsafe { _mm512_loadu_si512(bytes.as_ptr().cast()) }
}

#[inline]
#[target_feature(enable = "avx512f")]
fn store(bytes: &mut [u8; 64], vector: __m512i) {
    // SAFETY: the reference covers the 64 bytes; no alignment is required.
    unsafe { _mm512_storeu_si512(bytes.as_mut_ptr().cast(), vector) }
}
