//! Messages of the upload phase: the list of nodes that may upload (the grant), the request to one node to start
//! uploading (its turn), and the masked vector.

use super::Wire;
use super::statement::{Kind, signed_message};
use crate::codec::{DecodeError, Limits, Reader, Writer};
use crate::digest::Digest;
use crate::identity::Signature;
use crate::ids::NodeSet;

/// The aggregator's list of the nodes that may upload. Each applies pairwise masks with its peers in this list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UploadGrant {
    /// The attempt's context hash.
    pub context: Digest,
    /// The nodes whose vectors are ready (P2 in `PROTOCOL.md`).
    pub granted: NodeSet,
    /// Signature of the aggregator.
    pub signature: Signature,
}

impl UploadGrant {
    fn write_body(&self, writer: &mut Writer) {
        writer.digest(&self.context);
        self.granted.write(writer);
    }
}

signed_message!(UploadGrant);

impl Wire for UploadGrant {
    const KIND: Kind = Kind::UploadGrant;

    fn write(&self, writer: &mut Writer) {
        self.write_body(writer);
        writer.raw(&self.signature);
    }

    fn read(reader: &mut Reader<'_>, limits: &Limits) -> Result<Self, DecodeError> {
        Ok(Self {
            context: reader.digest()?,
            granted: NodeSet::read(reader, limits.members)?,
            signature: reader.array()?,
        })
    }
}

/// A request to one node to start or resume its upload. Only a few nodes upload at a time, so the aggregator's storage
/// for unfinished vectors does not grow with the cohort. The message is only for flow control and is not signed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UploadTurn {
    /// The attempt's context hash.
    pub context: Digest,
    /// Zero-based index of the first chunk that the aggregator has not received.
    pub first_chunk: u32,
}

impl Wire for UploadTurn {
    const KIND: Kind = Kind::UploadTurn;

    fn write(&self, writer: &mut Writer) {
        writer.digest(&self.context);
        writer.u32(self.first_chunk);
    }

    fn read(reader: &mut Reader<'_>, _: &Limits) -> Result<Self, DecodeError> {
        Ok(Self { context: reader.digest()?, first_chunk: reader.u32()? })
    }
}

/// A chunk of the masked vector. It carries no signature of its own: the root in
/// [`MaskedDone`] covers it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MaskedChunk {
    /// The attempt's context hash.
    pub context: Digest,
    /// Number of the chunk, counted from zero.
    pub index: u32,
    /// [`crate::CHUNK_LANES`] bit-packed lanes (vector elements), fewer only in the last chunk.
    pub data: Vec<u8>,
}

impl Wire for MaskedChunk {
    const KIND: Kind = Kind::MaskedChunk;

    fn write(&self, writer: &mut Writer) {
        Self::write_head(writer, &self.context, self.index, self.data.len());
        writer.raw(&self.data);
    }

    fn read(reader: &mut Reader<'_>, _: &Limits) -> Result<Self, DecodeError> {
        Ok(Self { context: reader.digest()?, index: reader.u32()?, data: reader.chunk()?.to_vec() })
    }
}

impl MaskedChunk {
    /// Returns the frame header for `bytes` bytes of packed lanes.
    pub(crate) fn frame_header(context: &Digest, index: u32, bytes: usize) -> Vec<u8> {
        let mut writer = super::start_frame(Self::KIND);
        Self::write_head(&mut writer, context, index, bytes);
        writer.finish()
    }

    fn write_head(writer: &mut Writer, context: &Digest, index: u32, bytes: usize) {
        writer.digest(context);
        writer.u32(index);
        writer.length(bytes);
    }
}

/// A node's signed notice that it has sent every chunk of its masked vector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MaskedDone {
    /// The attempt's context hash.
    pub context: Digest,
    /// Hash of the granted set (P2 in `PROTOCOL.md`), for which the pairwise masks were applied.
    pub granted_hash: Digest,
    /// Root hash of the masked vector's chunks.
    pub root: Digest,
    /// Signature of the node.
    pub signature: Signature,
}

impl MaskedDone {
    fn write_body(&self, writer: &mut Writer) {
        writer.digest(&self.context);
        writer.digest(&self.granted_hash);
        writer.digest(&self.root);
    }
}

signed_message!(MaskedDone);

impl Wire for MaskedDone {
    const KIND: Kind = Kind::MaskedDone;

    fn write(&self, writer: &mut Writer) {
        self.write_body(writer);
        writer.raw(&self.signature);
    }

    fn read(reader: &mut Reader<'_>, _: &Limits) -> Result<Self, DecodeError> {
        Ok(Self {
            context: reader.digest()?,
            granted_hash: reader.digest()?,
            root: reader.digest()?,
            signature: reader.array()?,
        })
    }
}
