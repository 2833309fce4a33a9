//! Chunk hashes and root hashes of vectors, and validation of untrusted chunk streams.

use crate::digest::{Digest, Hasher, hash};
use crate::lanes::{Lanes, chunk_count, chunk_range, is_packed};
use crate::packing::LaneBits;

/// The role of a vector, for domain separation between the hashes of masked vectors and of sums.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VectorKind {
    /// A node's masked vector.
    Masked,
    /// The unmasked sum.
    Sum,
}

/// Length and lane width of the vectors of a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Shape {
    /// Number of lanes (elements) in a vector.
    pub length: usize,
    /// Width of each lane in bits.
    pub bits: LaneBits,
}

/// Computes the root hash of a whole vector: the hash over `kind`, the attempt's context hash `ctx`, the vector's
/// length and lane width, and the hashes of the vector's chunks of [`crate::CHUNK_LANES`] packed lanes.
#[must_use]
pub fn vector_root(kind: VectorKind, ctx: &Digest, bits: LaneBits, lanes: &Lanes) -> Digest {
    let chunks = 0..chunk_count(lanes.len());
    let hash = |index| chunk_hash(kind, ctx, index, &lanes.pack_chunk(bits, index));
    let hashes: Vec<Digest> = chunks.map(hash).collect();
    root_from_chunk_hashes(kind, ctx, Shape { length: lanes.len(), bits }, &hashes)
}

/// Checks the chunks of one vector, in order, and stores only their hashes.
pub(crate) struct ChunkStream {
    kind: VectorKind,
    ctx: Digest,
    shape: Shape,
    hashes: Vec<Digest>,
}

impl ChunkStream {
    pub(crate) fn new(kind: VectorKind, ctx: Digest, shape: Shape) -> Self {
        Self { kind, ctx, shape, hashes: Vec::new() }
    }

    /// Returns the index of the next expected chunk.
    pub(crate) fn next_chunk(&self) -> u32 {
        u32::try_from(self.hashes.len()).unwrap_or(u32::MAX)
    }

    /// Returns whether `bytes` equals the chunk that was accepted at `position`.
    pub(crate) fn matches_accepted(&self, position: usize, bytes: &[u8]) -> bool {
        self.hashes.get(position) == Some(&chunk_hash(self.kind, &self.ctx, position, bytes))
    }

    /// Validates a chunk and stores its hash. Returns `false` if the same chunk was already accepted at that position.
    ///
    /// # Errors
    /// A description of the sender's violation.
    pub(crate) fn accept(&mut self, index: u32, bytes: &[u8]) -> Result<bool, String> {
        let position = index as usize;
        let found = chunk_hash(self.kind, &self.ctx, position, bytes);
        if let Some(known) = self.hashes.get(position) {
            if *known == found {
                return Ok(false);
            }
            return Err(format!("sent two different versions of chunk {index}"));
        }
        if position != self.hashes.len() {
            return Err(format!(
                "sent chunk {index}, but chunk {} was expected",
                self.hashes.len()
            ));
        }
        let expected_count = chunk_range(self.shape.length, position).len();
        if expected_count == 0 {
            return Err(format!("sent more than the {} lanes of the vector", self.shape.length));
        }
        if !is_packed(self.shape.bits, expected_count, bytes) {
            return Err(format!(
                "sent {} bytes in chunk {index}; expected {} bytes for {expected_count} lanes of {} bits, with all \
                 padding bits zero",
                bytes.len(),
                self.shape.bits.packed_bytes(expected_count),
                self.shape.bits.bits()
            ));
        }
        self.hashes.push(found);
        Ok(true)
    }

    /// Returns the root of the complete vector.
    ///
    /// # Errors
    /// If chunks are missing; the message gives the numbers of received and expected chunks.
    pub(crate) fn root(&self) -> Result<Digest, String> {
        let expected_count = chunk_count(self.shape.length);
        if self.hashes.len() != expected_count {
            return Err(format!(
                "ended its vector after {} of {expected_count} chunks",
                self.hashes.len()
            ));
        }
        Ok(root_from_chunk_hashes(self.kind, &self.ctx, self.shape, &self.hashes))
    }
}

/// Hashes one packed chunk together with its index in the vector.
pub(crate) fn chunk_hash(kind: VectorKind, ctx: &Digest, index: usize, data: &[u8]) -> Digest {
    let mut hasher = Hasher::new("chunk");
    hasher.part(&[tag(kind)]);
    hasher.part(&ctx.0);
    hasher.part(&(index as u64).to_le_bytes());
    hasher.part(data);
    hasher.finish()
}

/// Root over the hashes of all chunks.
pub(crate) fn root_from_chunk_hashes(
    kind: VectorKind,
    ctx: &Digest,
    shape: Shape,
    hashes: &[Digest],
) -> Digest {
    let (tag, length) = ([tag(kind), shape.bits.bits()], (shape.length as u64).to_le_bytes());
    let mut parts: Vec<&[u8]> = vec![&tag, &ctx.0, &length];
    parts.extend(hashes.iter().map(|hash| hash.0.as_slice()));
    hash("vector root", &parts)
}

fn tag(kind: VectorKind) -> u8 {
    match kind {
        VectorKind::Masked => 1,
        VectorKind::Sum => 2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CHUNK_LANES;

    fn vector(bits: LaneBits, length: usize) -> Lanes {
        let words = (0..length).map(|i| (i as u32).wrapping_mul(2_654_435_761));
        let lanes: Lanes = if bits.is_narrow() {
            words.map(|word| word as u16).collect::<Vec<_>>().into()
        } else {
            words.collect::<Vec<_>>().into()
        };
        lanes.reduced(bits)
    }

    #[test]
    fn chunk_stream_ignores_duplicates_and_yields_the_vector_root() {
        let ctx = hash("c", &[]);
        for bits in [7, 16, 26, 32].map(|bits| LaneBits::new(bits).unwrap()) {
            for length in [1, CHUNK_LANES - 1, CHUNK_LANES, CHUNK_LANES + 1, 2 * CHUNK_LANES + 7] {
                let x = vector(bits, length);
                let shape = Shape { length, bits };
                let mut stream = ChunkStream::new(VectorKind::Sum, ctx, shape);
                for index in 0..chunk_count(length) {
                    let chunk = x.pack_chunk(bits, index);
                    assert!(!stream.matches_accepted(index, &chunk));
                    for is_new in [true, false] {
                        assert_eq!(stream.accept(index as u32, &chunk), Ok(is_new));
                    }
                    assert!(
                        stream.matches_accepted(index, &chunk)
                            && !stream.matches_accepted(index, &chunk[1..])
                    );
                }
                let root = stream.root().unwrap();
                assert_eq!(root, vector_root(VectorKind::Sum, &ctx, bits, &x));
                assert_ne!(root, vector_root(VectorKind::Masked, &ctx, bits, &x));
                assert_ne!(root, vector_root(VectorKind::Sum, &Digest::ZERO, bits, &x));
            }
        }
    }

    #[test]
    fn wrong_chunks_are_refused() {
        let bits = LaneBits::FULL;
        let shape = Shape { length: CHUNK_LANES + 2, bits };
        let new = || ChunkStream::new(VectorKind::Masked, Digest::ZERO, shape);
        let full = vector(bits, CHUNK_LANES).pack(bits);
        assert!(new().accept(1, &full).is_err());
        assert!(new().accept(0, &full[4..]).is_err());
        let mut stream = new();
        stream.accept(0, &full).unwrap();
        assert!(stream.accept(0, &full[4..]).is_err());
        // The last chunk must have exactly two lanes of 4 bytes each.
        assert!(stream.accept(1, &[0; 12]).is_err());
        stream.accept(1, &[0; 8]).unwrap();
        assert!(stream.accept(2, &[]).is_err());
        assert!(new().root().is_err());
    }
}
