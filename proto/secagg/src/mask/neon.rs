//! The mask kernel for the ARMv8 cryptographic extension: one block per instruction, eight blocks in flight.
#![expect(unsafe_code, reason = "loads and stores of vectors go through pointers")]

use core::arch::aarch64::*;
use core::hint::black_box;

use super::group::{BLOCKS, Group};
use super::lane::Lane;
use super::schedule::{RoundKeys, Schedule};

/// Round keys of `key`.
#[target_feature(enable = "neon,aes")]
pub(super) fn expand(key: &[u8; 32]) -> Schedule {
    Schedule::expand(key, |word| {
        // All four columns hold the same word, so `ShiftRows` has no effect, and the instruction under a zero key
        // reduces to the S-box.
        let columns = vreinterpretq_u8_u32(vdupq_n_u32(word));
        vgetq_lane_u32::<0>(vreinterpretq_u32_u8(vaeseq_u8(columns, vdupq_n_u8(0))))
    })
}

/// Adds the keystream to `groups`, or subtracts it if `MINUS`. A group is 32 AES blocks, and `first` is the offset into
/// the keystream, in units of one group.
#[target_feature(enable = "neon,aes")]
pub(super) fn apply<L: Lane, const MINUS: bool>(
    keys: &RoundKeys,
    first: u64,
    groups: &mut [Group],
) {
    let batches = groups.as_flattened_mut().as_chunks_mut::<16>().0.as_chunks_mut::<8>().0;
    for (batch, batch_index) in batches.iter_mut().zip(first.wrapping_mul(BLOCKS as u64 / 8)..) {
        // Reload the round keys for each batch. Otherwise the compiler would keep copies on the stack, which are never
        // wiped.
        let [rounds @ .., second_last, last] = &black_box(keys).0;
        // The counter is big-endian, so its last byte is the most significant byte of the byte-swapped `u64`, which
        // `<< 56` addresses below.
        let counter = batch_index.wrapping_mul(8).swap_bytes();
        let mut state = [vdupq_n_u8(0); 8];
        for (block, state) in (0..).zip(&mut state) {
            // The low bits of the batch's counter are zero, so OR adds the block index.
            let low = vdup_n_u64(counter | block << 56);
            *state = vreinterpretq_u8_u64(vcombine_u64(vdup_n_u64(0), low));
        }
        // The `AESE` instruction adds the round key before the S-box, rather than after `MixColumns`.
        for round in rounds {
            let key = load(round);
            for state in &mut state {
                *state = vaesmcq_u8(vaeseq_u8(*state, key));
            }
        }
        let (second_last, last) = (load(second_last), load(last));
        for (lanes, state) in batch.iter_mut().zip(state) {
            let stream = veorq_u8(vaeseq_u8(state, second_last), last);
            store(lanes, add_or_subtract::<L, MINUS>(load(lanes), stream));
        }
    }
}

#[inline]
#[target_feature(enable = "neon")]
fn add_or_subtract<L: Lane, const MINUS: bool>(
    lanes: uint8x16_t,
    stream: uint8x16_t,
) -> uint8x16_t {
    if L::BYTES == 2 {
        let (lanes, stream) = (vreinterpretq_u16_u8(lanes), vreinterpretq_u16_u8(stream));
        let sum = if MINUS { vsubq_u16(lanes, stream) } else { vaddq_u16(lanes, stream) };
        vreinterpretq_u8_u16(sum)
    } else {
        let (lanes, stream) = (vreinterpretq_u32_u8(lanes), vreinterpretq_u32_u8(stream));
        let sum = if MINUS { vsubq_u32(lanes, stream) } else { vaddq_u32(lanes, stream) };
        vreinterpretq_u8_u32(sum)
    }
}

#[inline]
#[target_feature(enable = "neon")]
fn load(bytes: &[u8; 16]) -> uint8x16_t {
    // SAFETY: the reference covers the 16 bytes; no alignment is required.
    unsafe { vld1q_u8(bytes.as_ptr()) }
}

#[inline]
#[target_feature(enable = "neon")]
fn store(bytes: &mut [u8; 16], vector: uint8x16_t) {
    // SAFETY: the reference covers the 16 bytes; no alignment is required.
    unsafe { vst1q_u8(bytes.as_mut_ptr(), vector) }
}
