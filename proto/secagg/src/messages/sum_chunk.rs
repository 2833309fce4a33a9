//! The message that carries a chunk of the sum to the nodes.

use std::ops::Deref;

use bytes::Bytes;

use super::statement::Kind;
use super::{CHUNK_HEAD, Wire};
use crate::codec::{DecodeError, Limits, Reader, Writer};
use crate::digest::Digest;

/// A chunk of the sum. The bytes are reference-counted, so that sending one sum to many nodes does not copy it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SumChunk {
    /// The attempt's context hash.
    pub context: Digest,
    /// Number of the chunk, counted from zero.
    pub index: u32,
    /// [`crate::CHUNK_LANES`] bit-packed lanes (vector elements), fewer only in the last chunk.
    pub data: ChunkData,
}

impl Wire for SumChunk {
    const KIND: Kind = Kind::SumChunk;

    fn write(&self, writer: &mut Writer) {
        writer.digest(&self.context);
        writer.u32(self.index);
        writer.chunk(&self.data);
    }

    fn read(reader: &mut Reader<'_>, _: &Limits) -> Result<Self, DecodeError> {
        let (context, index) = (reader.digest()?, reader.u32()?);
        Ok(Self { context, index, data: reader.chunk()?.into() })
    }
}

impl SumChunk {
    /// Returns the frame header for `bytes` bytes of packed lanes.
    pub(crate) fn frame_header(context: &Digest, index: u32, bytes: usize) -> Vec<u8> {
        let mut writer = super::start_frame(Self::KIND);
        writer.digest(context);
        writer.u32(index);
        writer.length(bytes);
        writer.finish()
    }

    /// Returns the underlying buffer if it already holds this message's complete frame.
    pub(super) fn prebuilt_frame(&self) -> Option<Bytes> {
        let ChunkData { bytes, start } = &self.data;
        let head = Self::frame_header(&self.context, self.index, self.data.len());
        (bytes.get(..*start) == Some(head.as_slice())).then(|| bytes.clone())
    }
}

/// Packed lanes, which may share the buffer of their frame.
#[derive(Clone)]
pub struct ChunkData {
    bytes: Bytes,
    /// The offset in `bytes` at which the lanes begin.
    start: usize,
}

impl ChunkData {
    /// Wraps a complete chunk frame without copying it. The lanes start after the frame header.
    pub(crate) fn from_frame(frame: Bytes) -> Self {
        Self { bytes: frame, start: CHUNK_HEAD }
    }
}

impl Deref for ChunkData {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.bytes.get(self.start..).unwrap_or_default()
    }
}

impl From<Vec<u8>> for ChunkData {
    fn from(lanes: Vec<u8>) -> Self {
        Self { bytes: lanes.into(), start: 0 }
    }
}

impl From<&[u8]> for ChunkData {
    fn from(lanes: &[u8]) -> Self {
        lanes.to_vec().into()
    }
}

impl PartialEq for ChunkData {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for ChunkData {}

impl std::fmt::Debug for ChunkData {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        (**self).fmt(f)
    }
}
