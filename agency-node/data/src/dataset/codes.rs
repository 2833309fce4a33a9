//! Compact storage of small integers, using only as many bytes (1, 2 or 4) as the largest permitted value needs.
//!
//! A categorical column with a dozen values takes one byte per record instead of four. For three million records and
//! ten such columns, that is 30 MB instead of 120.

use crate::chunked::ChunkedRows;

/// A growable list of optional codes, each below a limit that is fixed in advance.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Codes {
    /// One row per code: the code plus one in little-endian bytes, or 0 if it is missing.
    bytes: ChunkedRows<u8>,
    /// Bytes of a code: 1, 2 or 4.
    width: usize,
    len: usize,
}

impl Codes {
    /// Creates an empty list for codes below `limit`.
    pub(super) fn new(limit: usize) -> Self {
        let width = match limit {
            0..=0xff => 1,
            0x100..=0xffff => 2,
            _ => 4,
        };
        Self { bytes: ChunkedRows::new(width), width, len: 0 }
    }

    /// Appends a code. `None` appends an entry that marks the code as missing.
    pub(super) fn push(&mut self, code: Option<u32>) {
        // 0 is reserved for a missing code.
        let stored = code.map_or(0, |code| code.wrapping_add(1));
        self.bytes.push(stored.to_le_bytes().into_iter().take(self.width));
        self.len += 1;
    }

    /// Returns the code at this index, or `None` if it is missing or the index is out of range.
    pub(super) fn get(&self, at: usize) -> Option<u32> {
        let bytes = if at < self.len { self.bytes.row(at) } else { &[] };
        bytes
            .iter()
            .rev()
            .fold(0u32, |stored, byte| (stored << 8) | u32::from(*byte))
            .checked_sub(1)
    }

    /// Returns the number of codes, including missing ones.
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Keeps the codes for which `is_retained` is true.
    pub(super) fn retain(&mut self, is_retained: impl Iterator<Item = bool>) {
        self.bytes.retain(is_retained);
        self.len = self.bytes.count() / self.width;
    }

    /// Releases unused capacity.
    pub(super) fn shrink(&mut self) {
        self.bytes.shrink();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_round_trip_at_every_width() {
        for (limit, bytes) in [(2, 1), (255, 1), (256, 2), (65_535, 2), (65_536, 4)] {
            let mut codes = Codes::new(limit);
            let last = limit as u32 - 1;
            [Some(0), None, Some(last)].into_iter().for_each(|code| codes.push(code));
            codes.shrink();
            assert_eq!([0, 1, 2, 3].map(|i| codes.get(i)), [Some(0), None, Some(last), None]);
            assert_eq!(codes.bytes.count(), 3 * bytes, "{limit}");
        }
    }

    #[test]
    fn codes_round_trip_across_chunk_boundaries() {
        /// The number of one-byte codes that fill one chunk.
        const CODES: usize = 1 << 18;
        let mut codes = Codes::new(200);
        let code = |at: usize| (!at.is_multiple_of(3)).then_some((at % 199) as u32);
        (0..2 * CODES + 5).for_each(|at| codes.push(code(at)));
        codes.shrink();
        assert_eq!((codes.len(), codes.bytes.chunk_count()), (2 * CODES + 5, 3));
        for at in [0, 1, CODES - 1, CODES, CODES + 1, 2 * CODES + 4] {
            assert_eq!(codes.get(at), code(at), "{at}");
        }
        assert_eq!(codes.get(2 * CODES + 5), None);
    }
}
