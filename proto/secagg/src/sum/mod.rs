//! The sum, which is the only vector that the aggregator holds. From the first masked chunk until the unmasked sum has
//! been sent to the nodes, it occupies one buffer, laid out as consecutive `SumChunk` frames.

use std::fmt;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::{Bytes, BytesMut};

use crate::digest::Digest;
use crate::lanes::{Lanes, chunk_count, chunk_range};
use crate::mask::{self, MaskKey, Sign};
use crate::messages::{CHUNK_HEAD, ChunkData, SumChunk};
use crate::packing::LaneBits;
use crate::spool::Blob;
use crate::vector::{Shape, VectorKind, chunk_hash, root_from_chunk_hashes};
use crate::{CHUNK_LANES, packing, workers};

/// An unmasked sum in packed form. Clones share its bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct PackedSum {
    shape: Shape,
    frames: Bytes,
}

impl PackedSum {
    /// Packs `lanes` as if they were the unmasked sum of a round.
    #[must_use]
    pub fn from_lanes(bits: LaneBits, lanes: &Lanes) -> Self {
        let shape = Shape { length: lanes.len(), bits };
        let mut sum = Accumulator::new(shape, &SpareBuffer::default());
        (0..chunk_count(shape.length)).for_each(|i| sum.add(i, &lanes.pack_chunk(bits, i)));
        Self { shape, frames: sum.frames.freeze() }
    }

    /// Returns the number of lanes (vector elements) and their bit width.
    #[must_use]
    pub fn shape(&self) -> Shape {
        self.shape
    }

    /// Iterates over the lanes in chunks of [`CHUNK_LANES`].
    pub fn pieces(&self) -> impl Iterator<Item = Lanes> {
        (0..chunk_count(self.shape.length)).map(|index| self.piece(index))
    }

    /// Returns the lanes of one chunk.
    #[must_use]
    pub fn piece(&self, index: usize) -> Lanes {
        let mut piece = Lanes::zeros(self.shape.bits, chunk_range(self.shape.length, index).len());
        piece.add_packed(self.shape.bits, 0, &self.chunk(index));
        piece
    }

    /// Unpacks all lanes.
    #[must_use]
    pub fn unpack(&self) -> Lanes {
        let mut lanes = Lanes::zeros(self.shape.bits, self.shape.length);
        for index in 0..chunk_count(self.shape.length) {
            lanes.add_packed(self.shape.bits, index * CHUNK_LANES, &self.chunk(index));
        }
        lanes
    }

    /// Returns the same bytes as [`Lanes::pack`], without copying.
    #[must_use]
    pub fn packed(&self) -> Blob {
        let mut blob = Blob::default();
        (0..chunk_count(self.shape.length)).for_each(|index| blob.push_bytes(self.chunk(index)));
        blob
    }

    /// Returns the messages that carry the sum to the nodes.
    pub(crate) fn messages(&self, context: Digest) -> impl Iterator<Item = SumChunk> {
        (0u32..).zip(0..chunk_count(self.shape.length)).map(move |(index, position)| {
            let Range { start, end } = packed_range(self.shape, position);
            let data = ChunkData::from_frame(self.frames.slice(start - CHUNK_HEAD..end));
            SumChunk { context, index, data }
        })
    }

    fn chunk(&self, index: usize) -> Bytes {
        self.frames.slice(packed_range(self.shape, index))
    }
}

impl fmt::Debug for PackedSum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PackedSum({:?}, <redacted>)", self.shape)
    }
}

/// A sum of masked chunks.
pub(crate) struct Accumulator {
    shape: Shape,
    frames: BytesMut,
}

impl Accumulator {
    /// Creates a zero sum, reusing the spare buffer if possible.
    pub(crate) fn new(shape: Shape, spare: &SpareBuffer) -> Self {
        let bytes = packed_range(shape, chunk_count(shape.length).saturating_sub(1)).end;
        Self { shape, frames: spare.take(bytes).unwrap_or_else(|| BytesMut::zeroed(bytes)) }
    }

    /// Adds a chunk that has been validated for position `index`.
    pub(crate) fn add(&mut self, index: usize, packed: &[u8]) {
        let sum = self.frames.get_mut(packed_range(self.shape, index)).unwrap_or_default();
        packing::add_packed(self.shape.bits, packed, sum);
    }

    /// Undoes [`Self::add`].
    pub(crate) fn subtract(&mut self, index: usize, packed: &[u8]) {
        let mut words = vec![0u32; chunk_range(self.shape.length, index).len()];
        packing::add(self.shape.bits, packed, &mut words);
        words.iter_mut().for_each(|word| *word = word.wrapping_neg());
        self.add(index, &packing::pack(self.shape.bits, &words));
    }

    /// Applies `masks` and returns the unmasked sum with its root hash. Each chunk is unpacked, unmasked, repacked in
    /// place and hashed while it is in the CPU cache.
    pub(crate) fn unmask(
        mut self,
        ctx: &Digest,
        masks: &[(MaskKey, Sign)],
        threads: NonZeroUsize,
        spare: &SpareBuffer,
    ) -> (PackedSum, Digest) {
        let (shape, bits) = (self.shape, self.shape.bits);
        let frames = (0u32..).zip(self.frames.chunks_mut(stride(shape))).collect();
        let hashes = workers::map(threads, frames, |(chunk_index, frame): (u32, &mut [u8])| {
            let (head, packed) = frame.split_at_mut(CHUNK_HEAD);
            let range = chunk_range(shape.length, chunk_index as usize);
            let (first_lane, mut lanes) = (range.start as u64, Lanes::zeros(bits, range.len()));
            lanes.add_packed(bits, 0, packed);
            match &mut lanes {
                Lanes::Narrow(words) => {
                    mask::apply_all(masks, first_lane, words, NonZeroUsize::MIN)
                }
                Lanes::Wide(words) => mask::apply_all(masks, first_lane, words, NonZeroUsize::MIN),
            }
            packed.copy_from_slice(&lanes.pack(bits));
            head.copy_from_slice(&SumChunk::frame_header(ctx, chunk_index, packed.len()));
            chunk_hash(VectorKind::Sum, ctx, chunk_index as usize, packed)
        });
        let frames = self.frames.freeze();
        spare.keep(&frames);
        (PackedSum { shape, frames }, root_from_chunk_hashes(VectorKind::Sum, ctx, shape, &hashes))
    }
}

/// The buffer of the sum that has needed the most bytes so far. The next sum of the same size reuses the buffer, unless
/// the earlier sum's bytes are still referenced. If the buffer were freed, an allocator with per-thread arenas would
/// retain it and allocate as much again for the next thread.
#[derive(Clone, Default)]
pub(crate) struct SpareBuffer(Arc<Mutex<Bytes>>);

impl SpareBuffer {
    fn take(&self, bytes: usize) -> Option<BytesMut> {
        let mut buffer = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let fitting = (buffer.len() == bytes).then(|| std::mem::take(&mut *buffer))?;
        let mut memory = fitting.try_into_mut().ok()?;
        memory.fill(0);
        Some(memory)
    }

    fn keep(&self, frames: &Bytes) {
        let mut buffer = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if frames.len() >= buffer.len() {
            *buffer = frames.clone();
        }
    }
}

impl fmt::Debug for SpareBuffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SpareBuffer")
    }
}

/// Bytes from the start of one frame to the start of the next.
fn stride(shape: Shape) -> usize {
    CHUNK_HEAD + shape.bits.packed_bytes(CHUNK_LANES)
}

/// Returns the byte range of a chunk's packed elements within the frame buffer.
fn packed_range(shape: Shape, index: usize) -> Range<usize> {
    let start = index * stride(shape) + CHUNK_HEAD;
    start..start + shape.bits.packed_bytes(chunk_range(shape.length, index).len())
}

#[cfg(test)]
mod tests;
