//! Packing of words to `b` bits per lane (vector element), and unpacking. The width is a const parameter of the inner
//! loop, so shifts and bit masks are known at compile time. 32 lanes fill exactly `b` 32-bit words.

use std::iter::repeat;

use zeroize::Zeroizing;

/// Lanes that are packed together: 32 lanes of `b` bits fill `b` 32-bit words.
const GROUP_LANES: usize = 32;

/// The width of a lane in bits, 1 to 32. A round's vector arithmetic is modulo `2^bits`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LaneBits(u8);

impl LaneBits {
    /// All 32 bits of a word.
    pub const FULL: Self = Self(32);

    /// Creates a lane width; `None` outside 1 to 32.
    #[must_use]
    pub const fn new(bits: u8) -> Option<Self> {
        if bits >= 1 && bits <= 32 { Some(Self(bits)) } else { None }
    }

    /// The number of bits.
    #[must_use]
    pub const fn bits(self) -> u8 {
        self.0
    }

    /// Whether lanes are stored in 16-bit words.
    #[must_use]
    pub const fn is_narrow(self) -> bool {
        self.0 <= 16
    }

    /// Returns the packed size in bytes of the given number of lanes.
    #[must_use]
    pub const fn packed_bytes(self, lanes: usize) -> usize {
        (lanes * self.0 as usize).div_ceil(8)
    }
}

/// A machine word that holds one lane.
pub(crate) trait Word: Copy {
    fn to_u32(self) -> u32;
    fn plus(self, value: u32) -> Self;
}

impl Word for u16 {
    fn to_u32(self) -> u32 {
        u32::from(self)
    }

    #[expect(clippy::cast_possible_truncation, reason = "the lane modulus divides 2^16")]
    fn plus(self, value: u32) -> Self {
        self.wrapping_add(value as u16)
    }
}

impl Word for u32 {
    fn to_u32(self) -> u32 {
        self
    }

    fn plus(self, value: u32) -> Self {
        self.wrapping_add(value)
    }
}

/// Calls a two-argument function, passing the run-time lane width `$bits` as its const generic parameter.
macro_rules! for_width {
    ($bits:expr, $function:ident, $word:ty, $first:expr, $second:expr; $($width:literal)*) => {
        match $bits.bits() {
            $($width => $function::<$width, $word>($first, $second),)*
            _ => $function::<32, $word>($first, $second),
        }
    };
}

/// Packs `words` in little-endian order. Unused bits of the last byte are zero.
pub(crate) fn pack<W: Word>(bits: LaneBits, words: &[W]) -> Vec<u8> {
    pack_with_prefix(&[], bits, words)
}

/// Like [`pack`], with `head` as a prefix.
pub(crate) fn pack_with_prefix<W: Word>(head: &[u8], bits: LaneBits, words: &[W]) -> Vec<u8> {
    // Allocates whole groups. The padding of the last group is truncated below.
    let groups = words.len().div_ceil(GROUP_LANES);
    let mut out = vec![0u8; head.len() + groups * usize::from(bits.bits()) * 4];
    let (front, packed) = out.split_at_mut(head.len());
    front.copy_from_slice(head);
    for_width!(bits, pack_width, W, words, packed;
        1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31);
    out.truncate(head.len() + bits.packed_bytes(words.len()));
    out
}

/// Adds the packed lanes in `bytes` to the unpacked lanes in `words`, element by element, stopping at the end of the
/// shorter input.
pub(crate) fn add<W: Word>(bits: LaneBits, bytes: &[u8], words: &mut [W]) {
    for_width!(bits, add_width, W, bytes, words;
        1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31);
}

/// Adds the packed lanes in `bytes` to the equally long `sum`, 64 bits at a time and without unpacking. The highest bit
/// of each lane is handled separately, so that no carry crosses into the next lane (Hacker's Delight, 2nd edition,
/// section 2-18).
pub(crate) fn add_packed(bits: LaneBits, bytes: &[u8], sum: &mut [u8]) {
    // 64 lanes fill `bits` 64-bit words, so the positions of the lanes' highest bits repeat with that period.
    let bits = usize::from(bits.bits());
    let mut high_bit_masks = vec![0u64; bits];
    for bit in (1..=64).map(|lanes| lanes * bits - 1) {
        if let Some(word) = high_bit_masks.get_mut(bit / 64) {
            *word |= 1 << (bit % 64);
        }
    }
    let (blocks, rest) = bytes.split_at(bytes.len() - bytes.len() % (8 * bits));
    let Some((sums, rest_of_sum)) = sum.split_at_mut_checked(blocks.len()) else { return };
    for (block, sum) in blocks.chunks_exact(8 * bits).zip(sums.chunks_exact_mut(8 * bits)) {
        add_block(&high_bit_masks, block, sum);
    }
    // The remainder is padded with zeros to a full block.
    let padded = |bytes: &[u8]| bytes.iter().copied().chain(repeat(0)).take(8 * bits).collect();
    let (last, mut last_sum): (Vec<u8>, Vec<u8>) = (padded(rest), padded(rest_of_sum));
    add_block(&high_bit_masks, &last, &mut last_sum);
    rest_of_sum.iter_mut().zip(last_sum).for_each(|(byte, value)| *byte = value);
}

/// Adds a block of 64 lanes. A carry between two words stays within the lane that spans them.
#[inline(always)]
fn add_block(high_bit_masks: &[u64], block: &[u8], sum: &mut [u8]) {
    let mut carry = false;
    for ((word, sum), high) in
        block.as_chunks().0.iter().zip(sum.as_chunks_mut().0).zip(high_bit_masks)
    {
        let (a, b) = (u64::from_le_bytes(*word), u64::from_le_bytes(*sum));
        let (low, overflowed) = (a & !high).overflowing_add(b & !high);
        *sum = (low.wrapping_add(u64::from(carry)) ^ ((a ^ b) & high)).to_le_bytes();
        carry = overflowed;
    }
}

fn pack_width<const BITS: usize, W: Word>(words: &[W], out: &mut [u8]) {
    let (groups, rest) = words.as_chunks::<GROUP_LANES>();
    let mut targets = out.chunks_exact_mut(BITS * 4);
    for (group, target) in groups.iter().zip(targets.by_ref()) {
        pack_group::<BITS, W>(group, target);
    }
    if !rest.is_empty()
        && let Some(target) = targets.next()
    {
        let mut last = Zeroizing::new([0u32; GROUP_LANES]);
        for (slot, word) in last.iter_mut().zip(rest) {
            *slot = word.to_u32();
        }
        pack_group::<BITS, u32>(&last, target);
    }
}

/// Packs 32 lanes into `BITS` 32-bit words. The loop is unrolled, so that indices and shifts are compile-time constants
/// and values stay in registers.
#[inline]
fn pack_group<const BITS: usize, W: Word>(group: &[W; GROUP_LANES], out: &mut [u8]) {
    let words = out.as_chunks_mut::<4>().0;
    let Some((words, _)) = words.split_first_chunk_mut::<BITS>() else { return };
    let mut buffer = 0u64;
    macro_rules! lanes {
        ($($position:literal)*) => {$({
            let (at, shift) = ($position * BITS / 32, $position * BITS % 32);
            buffer |= (u64::from(group[$position].to_u32()) & mask::<BITS>()) << shift;
            if shift + BITS >= 32 {
                #[expect(clippy::cast_possible_truncation, reason = "the high bits stay in the buffer")]
                let low = buffer as u32;
                // The index is below `BITS`, because 32 lanes fill `BITS` words.
                #[expect(clippy::indexing_slicing, reason = "at most 31 * BITS / 32")]
                let target = &mut words[at];
                *target = low.to_le_bytes();
                buffer >>= 32;
            }
        })*};
    }
    lanes!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31);
    debug_assert_eq!(buffer, 0, "32 lanes must fill a whole number of words");
}

fn add_width<const BITS: usize, W: Word>(bytes: &[u8], words: &mut [W]) {
    let full_groups = words.len() / GROUP_LANES;
    let (bytes, last) = bytes.split_at(bytes.len().min(full_groups * BITS * 4));
    let (targets, tail_words) = words.as_chunks_mut::<GROUP_LANES>();
    for (group, bytes) in targets.iter_mut().zip(bytes.chunks_exact(BITS * 4)) {
        add_group::<BITS, W>(bytes, group);
    }
    // The remaining lanes form a partial group, which is padded with zeros.
    if !tail_words.is_empty() {
        let (mut padded, mut lanes) = ([0u8; GROUP_LANES * 4], [0u32; GROUP_LANES]);
        padded.iter_mut().zip(last).for_each(|(slot, byte)| *slot = *byte);
        add_group::<BITS, u32>(&padded, &mut lanes);
        tail_words.iter_mut().zip(lanes).for_each(|(word, lane)| *word = word.plus(lane));
    }
}

/// Unpacks the first `BITS` 32-bit words of `bytes` and adds their 32 lanes to `group`. The loop is unrolled as in
/// [`pack_group`].
#[inline]
fn add_group<const BITS: usize, W: Word>(bytes: &[u8], group: &mut [W; GROUP_LANES]) {
    let Some(words) = bytes.as_chunks::<4>().0.first_chunk::<BITS>() else { return };
    let word = |at: usize| u64::from(words.get(at).map_or(0, |word| u32::from_le_bytes(*word)));
    macro_rules! lanes {
        ($($position:literal)*) => {$({
            let (at, shift) = ($position * BITS / 32, $position * BITS % 32);
            #[expect(clippy::cast_possible_truncation, reason = "masked to at most 32 bits")]
            let lane = (((word(at) | word(at + 1) << 32) >> shift) & mask::<BITS>()) as u32;
            group[$position] = group[$position].plus(lane);
        })*};
    }
    lanes!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31);
}

const fn mask<const BITS: usize>() -> u64 {
    (1 << BITS) - 1
}
