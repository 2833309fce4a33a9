//! Canonical encoding of signed data: a writer, a bounded reader, and size limits for untrusted input.
//!
//! Signatures, commitments and context hashes are computed over bytes, so a value must have exactly one encoding.
//! Protocol buffers do not guarantee this: field order, unknown fields and default values may differ between encoders.
//! This crate therefore encodes its own frames, and gRPC carries them as opaque `bytes`.
//!
//! Numbers are little-endian and of fixed width, lists begin with their count, and sets are bitmaps. The reader never
//! reads past its input, bounds allocations by the input size, and rejects trailing bytes.

use crate::CHUNK_LANES;
use crate::params::MAX_ROSTER;

/// Size limits for decoding. Larger input is rejected before it is parsed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Size of the roster; the bitmap of a node set must have one bit for each of these nodes.
    pub members: u16,
    /// Largest frame in bytes.
    pub max_frame: usize,
}

impl Limits {
    /// Returns the limits for a roster of `members` nodes. The largest frame is either a full chunk of vector elements
    /// (lanes) or a list with one entry of key material per member.
    #[must_use]
    pub fn for_members(members: u16) -> Self {
        const FRAME_OVERHEAD_BYTES: usize = 4096;
        const KEY_BYTES_PER_MEMBER: usize = 1536;
        let members = members.min(MAX_ROSTER);
        let lists = usize::from(members) * KEY_BYTES_PER_MEMBER;
        Self { members, max_frame: lists.max(CHUNK_LANES * 4) + FRAME_OVERHEAD_BYTES }
    }
}

/// An error in decoding a protocol message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The frame ends inside a field.
    #[error("the frame ends inside a field")]
    Truncated,
    /// There are bytes after the message.
    #[error("the frame has trailing bytes after the message (count: {0})")]
    Trailing(usize),
    /// The frame is larger than the limit.
    #[error("the frame has {length} bytes, but the limit is {limit}")]
    TooLarge {
        /// Declared or actual length of the input, in bytes.
        length: usize,
        /// Bytes allowed.
        limit: usize,
    },
    /// The sender speaks another protocol version.
    #[error(
        "the frame uses protocol version {found}, but this program uses version {expected}; upgrade the older side"
    )]
    Version {
        /// Version in the frame.
        found: u16,
        /// Version of this program.
        expected: u16,
    },
    /// The type number is not defined for this sender (node or aggregator).
    #[error("unknown message type {0}")]
    UnknownKind(u8),
    /// A field breaks a rule of the format.
    #[error("malformed message: {0}")]
    Malformed(&'static str),
}

/// Appends fields to a growing frame.
pub(crate) struct Writer(Vec<u8>);

impl Writer {
    pub(crate) fn new() -> Self {
        Self(Vec::new())
    }

    /// Preallocates `capacity` bytes, so that no reallocation leaves a copy of a frame's secrets.
    pub(crate) fn with_capacity(capacity: usize) -> Self {
        Self(Vec::with_capacity(capacity))
    }

    pub(crate) fn raw(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    pub(crate) fn u8(&mut self, value: u8) {
        self.0.push(value);
    }

    pub(crate) fn u16(&mut self, value: u16) {
        self.raw(&value.to_le_bytes());
    }

    pub(crate) fn u32(&mut self, value: u32) {
        self.raw(&value.to_le_bytes());
    }

    pub(crate) fn u64(&mut self, value: u64) {
        self.raw(&value.to_le_bytes());
    }

    /// Writes the number of entries of a list. No valid list is much longer than the roster, so 16 bits suffice. A
    /// count that does not fit is written as `u16::MAX`, which every reader rejects.
    pub(crate) fn count(&mut self, count: usize) {
        self.u16(u16::try_from(count).unwrap_or(u16::MAX));
    }

    /// Writes a length-prefixed byte string, such as the bit-packed elements (lanes) of a vector chunk.
    pub(crate) fn chunk(&mut self, data: &[u8]) {
        self.length(data.len());
        self.raw(data);
    }

    /// Writes the length prefix, in bytes, of a chunk's packed lanes.
    pub(crate) fn length(&mut self, bytes: usize) {
        self.u32(u32::try_from(bytes).unwrap_or(u32::MAX));
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        self.0
    }
}

/// Takes fields from the front of a frame.
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    pub(crate) fn raw(&mut self, length: usize) -> Result<&'a [u8], DecodeError> {
        let (head, rest) = self.rest.split_at_checked(length).ok_or(DecodeError::Truncated)?;
        self.rest = rest;
        Ok(head)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        let (head, rest) = self.rest.split_first_chunk::<N>().ok_or(DecodeError::Truncated)?;
        self.rest = rest;
        Ok(*head)
    }

    pub(crate) fn u8(&mut self) -> Result<u8, DecodeError> {
        self.array::<1>().map(|[byte]| byte)
    }

    pub(crate) fn u16(&mut self) -> Result<u16, DecodeError> {
        self.array().map(u16::from_le_bytes)
    }

    pub(crate) fn u32(&mut self) -> Result<u32, DecodeError> {
        self.array().map(u32::from_le_bytes)
    }

    pub(crate) fn u64(&mut self) -> Result<u64, DecodeError> {
        self.array().map(u64::from_le_bytes)
    }

    /// Reads a list of at most `limit` elements, each of at least `min_element_bytes` bytes. The count is checked
    /// against the remaining input before allocating.
    pub(crate) fn list<T>(
        &mut self,
        limit: u16,
        min_element_bytes: usize,
        mut element: impl FnMut(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let count = self.u16()?;
        if count > limit {
            return Err(DecodeError::Malformed(
                "a list has more entries than the roster has members",
            ));
        }
        let count = usize::from(count);
        if count.saturating_mul(min_element_bytes) > self.rest.len() {
            return Err(DecodeError::Truncated);
        }
        let mut list = Vec::with_capacity(count);
        for _ in 0..count {
            list.push(element(self)?);
        }
        Ok(list)
    }

    /// Reads the packed lanes of a chunk. The caller must check the number of bytes against the round's vector length
    /// and lane width.
    pub(crate) fn chunk(&mut self) -> Result<&'a [u8], DecodeError> {
        let length = self.u32()? as usize;
        if length > CHUNK_LANES * 4 {
            return Err(DecodeError::Malformed("a chunk has too many lanes"));
        }
        self.raw(length)
    }

    /// Reads a length-prefixed byte string of at most `max_bytes` bytes.
    pub(crate) fn blob(&mut self, max_bytes: usize) -> Result<Vec<u8>, DecodeError> {
        let length = self.u32()? as usize;
        if length > max_bytes {
            return Err(DecodeError::TooLarge { length, limit: max_bytes });
        }
        self.raw(length).map(<[u8]>::to_vec)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub(crate) fn finish(self) -> Result<(), DecodeError> {
        match self.rest.len() {
            0 => Ok(()),
            left => Err(DecodeError::Trailing(left)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_allocates_no_more_than_the_input_justifies() {
        // The list claims 255 entries, but only three bytes follow.
        let bytes = [0xff, 0x00, 1, 2, 3];
        let mut reader = Reader::new(&bytes);
        assert_eq!(reader.list(255, 1, Reader::u8), Err(DecodeError::Truncated));
        let mut reader = Reader::new(&bytes);
        assert!(matches!(reader.list(8, 1, Reader::u8), Err(DecodeError::Malformed(_))));
    }

    #[test]
    fn chunks_round_trip_and_are_bounded() {
        let mut writer = Writer::new();
        writer.chunk(&[1, 255, 7]);
        let bytes = writer.finish();
        let mut reader = Reader::new(&bytes);
        assert_eq!(reader.chunk(), Ok([1u8, 255, 7].as_slice()));
        assert_eq!(reader.finish(), Ok(()));
        let mut reader = Reader::new(&[0xff, 0xff, 0xff, 0xff, 0]);
        assert!(matches!(reader.chunk(), Err(DecodeError::Malformed(_))));
    }

    #[test]
    fn left_over_bytes_are_refused() {
        let mut reader = Reader::new(&[1, 2, 3]);
        assert_eq!(reader.u8(), Ok(1));
        assert_eq!(reader.finish(), Err(DecodeError::Trailing(2)));
    }
}
