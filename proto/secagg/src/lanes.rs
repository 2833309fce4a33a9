//! Vectors of *lanes* (integers modulo `2^b`), and their packed encoding.
//!
//! In memory a lane is a machine word: 16 bits wide if `b <= 16`, else 32. On the wire it takes `b` bits. Since `2^b`
//! divides the word's modulus, arithmetic may wrap: only the lowest `b` bits are significant, and packing keeps exactly
//! those.

use std::fmt;
use std::ops::Range;

use zeroize::{DefaultIsZeroes, Zeroize};

use crate::CHUNK_LANES;
use crate::packing::{self, LaneBits};

/// A vector of lanes. `Debug` omits the values, because they may be a node's unmasked vector.
#[derive(Clone, PartialEq, Eq)]
pub enum Lanes {
    /// 16-bit words, for up to 16 bits per lane.
    Narrow(Vec<u16>),
    /// 32-bit words, for 17 to 32 bits per lane.
    Wide(Vec<u32>),
}

impl Lanes {
    /// Creates `length` zero lanes with the word size that `bits` requires.
    #[must_use]
    pub fn zeros(bits: LaneBits, length: usize) -> Self {
        if bits.is_narrow() { Self::Narrow(vec![0; length]) } else { Self::Wide(vec![0; length]) }
    }

    /// Number of lanes.
    #[must_use]
    pub fn len(&self) -> usize {
        match self {
            Self::Narrow(words) => words.len(),
            Self::Wide(words) => words.len(),
        }
    }

    /// Whether there is no lane.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns whether the word size is the one that `bits` requires.
    #[must_use]
    pub fn fits(&self, bits: LaneBits) -> bool {
        matches!(self, Self::Narrow(_)) == bits.is_narrow()
    }

    /// Reduces every lane modulo `2^bits`.
    #[must_use]
    pub fn reduced(mut self, bits: LaneBits) -> Self {
        match &mut self {
            Self::Narrow(words) if bits.bits() < 16 => {
                let mask = (1u16 << bits.bits()) - 1;
                words.iter_mut().for_each(|word| *word &= mask);
            }
            Self::Wide(words) if bits.bits() < 32 => {
                let mask = (1u32 << bits.bits()) - 1;
                words.iter_mut().for_each(|word| *word &= mask);
            }
            _ => {}
        }
        self
    }

    /// The packed bytes of the whole vector, little-endian, `bits` bits per lane.
    #[must_use]
    pub fn pack(&self, bits: LaneBits) -> Vec<u8> {
        self.pack_range(bits, 0..self.len())
    }

    /// Decodes the output of [`Self::pack`]. Returns `None` if the bytes do not hold exactly `length` lanes, or if a
    /// padding bit is set.
    #[must_use]
    pub fn unpack(bits: LaneBits, length: usize, bytes: &[u8]) -> Option<Self> {
        if !is_packed(bits, length, bytes) {
            return None;
        }
        let mut lanes = Self::zeros(bits, length);
        lanes.add_packed(bits, 0, bytes);
        Some(lanes)
    }

    /// Packs chunk `index`, which has up to [`CHUNK_LANES`] lanes. Returns no bytes if the vector has no such chunk.
    pub(crate) fn pack_chunk(&self, bits: LaneBits, index: usize) -> Vec<u8> {
        self.pack_range(bits, chunk_range(self.len(), index))
    }

    /// Adds packed lanes to this vector, starting at lane `first`. Lanes past the end are ignored.
    pub(crate) fn add_packed(&mut self, bits: LaneBits, first: usize, bytes: &[u8]) {
        match self {
            Self::Narrow(words) => {
                packing::add(bits, bytes, words.get_mut(first..).unwrap_or_default());
            }
            Self::Wide(words) => {
                packing::add(bits, bytes, words.get_mut(first..).unwrap_or_default());
            }
        }
    }

    fn pack_range(&self, bits: LaneBits, range: Range<usize>) -> Vec<u8> {
        match self {
            Self::Narrow(words) => packing::pack(bits, words.get(range).unwrap_or_default()),
            Self::Wide(words) => packing::pack(bits, words.get(range).unwrap_or_default()),
        }
    }
}

impl From<Vec<u16>> for Lanes {
    fn from(words: Vec<u16>) -> Self {
        Self::Narrow(words)
    }
}

impl From<Vec<u32>> for Lanes {
    fn from(words: Vec<u32>) -> Self {
        Self::Wide(words)
    }
}

impl Zeroize for Lanes {
    fn zeroize(&mut self) {
        // Wipes the words as a slice, because `Vec::zeroize` would wipe them one at a time.
        fn wipe<W: DefaultIsZeroes>(words: &mut Vec<W>) {
            words.as_mut_slice().zeroize();
            words.spare_capacity_mut().zeroize();
            words.clear();
        }
        match self {
            Self::Narrow(words) => wipe(words),
            Self::Wide(words) => wipe(words),
        }
    }
}

impl fmt::Debug for Lanes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = if matches!(self, Self::Narrow(_)) { 16 } else { 32 };
        write!(f, "Lanes({} of {width} bits, <redacted>)", self.len())
    }
}

/// Returns the number of chunks in a vector of `length` lanes.
pub(crate) fn chunk_count(length: usize) -> usize {
    length.div_ceil(CHUNK_LANES)
}

/// Returns the lane indices of chunk `index` in a vector of `length` lanes.
pub(crate) fn chunk_range(length: usize, index: usize) -> Range<usize> {
    let first = index.saturating_mul(CHUNK_LANES).min(length);
    first..(first + CHUNK_LANES).min(length)
}

/// Returns whether `bytes` is a canonical encoding of `lanes` lanes.
pub(crate) fn is_packed(bits: LaneBits, lanes: usize, bytes: &[u8]) -> bool {
    let bits_in_last_byte = lanes * usize::from(bits.bits()) % 8;
    bytes.len() == bits.packed_bytes(lanes)
        && (bits_in_last_byte == 0
            || bytes.last().is_none_or(|last| last >> bits_in_last_byte == 0))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(128))]
        #[test]
        fn packing_keeps_the_lowest_bits(bits in 1u8..=32, words in proptest::collection::vec(any::<u32>(), 0..300)) {
            let bits = LaneBits::new(bits).unwrap();
            let lanes: Lanes = if bits.is_narrow() {
                words.iter().map(|word| *word as u16).collect::<Vec<_>>().into()
            } else {
                words.clone().into()
            };
            let packed = lanes.pack(bits);
            prop_assert_eq!(packed.len(), bits.packed_bytes(words.len()));
            let back = Lanes::unpack(bits, words.len(), &packed).unwrap();
            prop_assert_eq!(back, lanes.reduced(bits));
        }

        #[test]
        fn packed_addition_is_addition_modulo(bits in 1u8..=32, pairs in proptest::collection::vec(any::<(u32, u32)>(), 1..200)) {
            let bits = LaneBits::new(bits).unwrap();
            let lanes_from = |pick: fn(&(u32, u32)) -> u32| -> Lanes {
                let words = pairs.iter().map(pick);
                if bits.is_narrow() { words.map(|word| word as u16).collect::<Vec<_>>().into() }
                else { words.collect::<Vec<_>>().into() }
            };
            let (mut a, b) = (lanes_from(|pair| pair.0), lanes_from(|pair| pair.1));
            let sum = lanes_from(|pair| pair.0.wrapping_add(pair.1));
            let mut packed = a.pack(bits);
            packing::add_packed(bits, &b.pack(bits), &mut packed);
            prop_assert_eq!(packed, sum.pack(bits));
            a.add_packed(bits, 0, &b.pack(bits));
            prop_assert_eq!(a.reduced(bits), sum.reduced(bits));
        }
    }

    #[test]
    fn the_longest_carries_stay_in_their_lanes() {
        for bits in (1..=32).filter_map(LaneBits::new) {
            // 131 lanes are two full blocks of 64 and a remainder.
            let packed = |word: u32| packing::pack(bits, &[word; 131]);
            for (a, b) in [(u32::MAX, 1), (u32::MAX, u32::MAX), (u32::MAX, 0)] {
                let mut sum = packed(a);
                packing::add_packed(bits, &packed(b), &mut sum);
                assert_eq!(sum, packed(a.wrapping_add(b)), "{bits:?}");
            }
        }
    }

    #[test]
    fn unpack_accepts_only_the_canonical_encoding() {
        let bits = LaneBits::new(3).unwrap();
        let packed = Lanes::from(vec![1u16, 2, 7]).pack(bits);
        assert_eq!(packed, [0b1101_0001, 0b1]);
        assert!(Lanes::unpack(bits, 3, &packed).is_some());
        assert!(Lanes::unpack(bits, 3, &packed[..1]).is_none());
        assert!(Lanes::unpack(bits, 3, &[packed[0], 0b11]).is_none(), "a padding bit is set");
        assert!(LaneBits::new(0).is_none() && LaneBits::new(33).is_none());
        assert_eq!(format!("{:?}", Lanes::from(vec![5u32])), "Lanes(1 of 32 bits, <redacted>)");
    }

    #[test]
    fn chunks_cover_the_vector_once() {
        for length in [0, 1, CHUNK_LANES, CHUNK_LANES + 1, 3 * CHUNK_LANES - 1] {
            let covered: usize =
                (0..chunk_count(length)).map(|index| chunk_range(length, index).len()).sum();
            assert_eq!(covered, length);
            assert!(chunk_range(length, chunk_count(length)).is_empty());
        }
    }
}
