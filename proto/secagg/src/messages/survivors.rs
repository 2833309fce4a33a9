//! The survivor manifest, the nodes' acknowledgements of it, and the quorum certificate formed from them.

use super::Wire;
use super::commit::{read_signatures, write_signatures};
use super::statement::{Kind, SignedMessage, signed_message};
use crate::codec::{DecodeError, Limits, Reader, Writer};
use crate::digest::Digest;
use crate::identity::Signature;
use crate::ids::{NodeIndex, NodeSet};

/// A MAC on the survivor manifest under a pairwise key, with the index of the other node of the pair.
pub type AckTag = (NodeIndex, [u8; 16]);

/// The aggregator's list of the nodes whose vectors are in the sum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SurvivorManifest {
    /// The attempt's context hash.
    pub context: Digest,
    /// Hash of the set of nodes that were permitted to upload (P2 in `PROTOCOL.md`).
    pub granted_hash: Digest,
    /// The nodes whose complete vectors arrived (U in `PROTOCOL.md`).
    pub survivors: NodeSet,
    /// Root hashes (over the chunk hashes) of the survivors' masked vectors, in ascending order of node index.
    pub roots: Vec<Digest>,
    /// Signature of the aggregator.
    pub signature: Signature,
}

impl SurvivorManifest {
    /// Returns the digest by which acknowledgements and later messages refer to the manifest.
    #[must_use]
    pub fn digest(&self) -> Digest {
        self.statement()
    }

    fn write_body(&self, writer: &mut Writer) {
        writer.digest(&self.context);
        writer.digest(&self.granted_hash);
        self.survivors.write(writer);
        writer.count(self.roots.len());
        for root in &self.roots {
            writer.digest(root);
        }
    }
}

signed_message!(SurvivorManifest);

impl Wire for SurvivorManifest {
    const KIND: Kind = Kind::SurvivorManifest;

    fn write(&self, writer: &mut Writer) {
        self.write_body(writer);
        writer.raw(&self.signature);
    }

    fn read(reader: &mut Reader<'_>, limits: &Limits) -> Result<Self, DecodeError> {
        Ok(Self {
            context: reader.digest()?,
            granted_hash: reader.digest()?,
            survivors: NodeSet::read(reader, limits.members)?,
            roots: reader.list(limits.members, 32, Reader::digest)?,
            signature: reader.array()?,
        })
    }
}

/// A node's signature on one survivor manifest, and its MAC tags for its surviving peers.
///
/// The signature does not cover the tags, so that the signature alone can be shown to all nodes. The receiver of a tag
/// verifies it with the pairwise key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SurvivorAck {
    /// The attempt's context hash.
    pub context: Digest,
    /// Digest of the manifest.
    pub manifest: Digest,
    /// Signature of the node over the context hash and the digest of the survivor manifest.
    pub signature: Signature,
    /// One tag per surviving peer, in ascending order of the peer.
    pub tags: Vec<AckTag>,
}

impl SurvivorAck {
    fn write_body(&self, writer: &mut Writer) {
        writer.digest(&self.context);
        writer.digest(&self.manifest);
    }
}

signed_message!(SurvivorAck);

impl Wire for SurvivorAck {
    const KIND: Kind = Kind::SurvivorAck;

    fn write(&self, writer: &mut Writer) {
        self.write_body(writer);
        writer.raw(&self.signature);
        write_tags(writer, &self.tags);
    }

    fn read(reader: &mut Reader<'_>, limits: &Limits) -> Result<Self, DecodeError> {
        Ok(Self {
            context: reader.digest()?,
            manifest: reader.digest()?,
            signature: reader.array()?,
            tags: read_tags(reader, limits)?,
        })
    }
}

/// A quorum certificate on one survivor manifest: at least a quorum of signatures, with the signers' tags for the
/// receiving node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SurvivorQc {
    /// The attempt's context hash.
    pub context: Digest,
    /// Digest of the manifest.
    pub manifest: Digest,
    /// Signatures of the acknowledgements, in ascending order of the signer.
    pub signatures: Vec<(NodeIndex, Signature)>,
    /// The signers' tags for the receiving node, in ascending order of the signer. There is none from the receiver
    /// itself.
    pub tags: Vec<AckTag>,
}

impl SurvivorQc {
    /// Returns the statement that the signatures cover.
    #[must_use]
    pub fn statement(&self) -> Digest {
        let (context, manifest) = (self.context, self.manifest);
        SurvivorAck { context, manifest, signature: [0; 64], tags: Vec::new() }.statement()
    }
}

impl Wire for SurvivorQc {
    const KIND: Kind = Kind::SurvivorQc;

    fn write(&self, writer: &mut Writer) {
        writer.digest(&self.context);
        writer.digest(&self.manifest);
        write_signatures(writer, &self.signatures);
        write_tags(writer, &self.tags);
    }

    fn read(reader: &mut Reader<'_>, limits: &Limits) -> Result<Self, DecodeError> {
        Ok(Self {
            context: reader.digest()?,
            manifest: reader.digest()?,
            signatures: read_signatures(reader, limits)?,
            tags: read_tags(reader, limits)?,
        })
    }
}

fn write_tags(writer: &mut Writer, tags: &[AckTag]) {
    writer.count(tags.len());
    for (node, tag) in tags {
        writer.u16(node.0);
        writer.raw(tag);
    }
}

fn read_tags(reader: &mut Reader<'_>, limits: &Limits) -> Result<Vec<AckTag>, DecodeError> {
    reader.list(limits.members, 2 + 16, |reader| Ok((reader.node(limits)?, reader.array()?)))
}
