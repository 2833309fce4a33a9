//! Messages that end a round: the root hash of the sum, each node's signature on the resulting model state, and the
//! round certificate.

use super::Wire;
use super::commit::{read_signatures, write_signatures};
use super::statement::{Kind, SignedMessage, check_quorum, signed_message};
use crate::codec::{DecodeError, Limits, Reader, Writer};
use crate::digest::{Digest, hash};
use crate::fault::Fault;
use crate::identity::Signature;
use crate::ids::{NodeIndex, NodeSet};
use crate::roster::Roster;

/// The aggregator's notice that it has sent the whole sum. The sum stays provisional until a round certificate
/// ([`ResultQc`]) covers it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RoundResult {
    /// The attempt's context hash.
    pub context: Digest,
    /// Digest of the survivor manifest.
    pub manifest: Digest,
    /// Root hash of the sum's chunks.
    pub sum_root: Digest,
    /// Signature of the aggregator.
    pub signature: Signature,
}

impl RoundResult {
    fn write_body(&self, writer: &mut Writer) {
        writer.digest(&self.context);
        writer.digest(&self.manifest);
        writer.digest(&self.sum_root);
    }
}

signed_message!(RoundResult);

impl Wire for RoundResult {
    const KIND: Kind = Kind::RoundResult;

    fn write(&self, writer: &mut Writer) {
        self.write_body(writer);
        writer.raw(&self.signature);
    }

    fn read(reader: &mut Reader<'_>, _: &Limits) -> Result<Self, DecodeError> {
        Ok(Self {
            context: reader.digest()?,
            manifest: reader.digest()?,
            sum_root: reader.digest()?,
            signature: reader.array()?,
        })
    }
}

/// A node's signed statement of the state that it computed from the sum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResultAck {
    /// The attempt's context hash.
    pub context: Digest,
    /// Digest of the survivor manifest.
    pub manifest: Digest,
    /// Root hash of the sum's chunks.
    pub sum_root: Digest,
    /// Hash of the state after the round.
    pub state_hash: Digest,
    /// U, the nodes whose vectors are in the sum.
    pub survivors: NodeSet,
    /// Signature of the node.
    pub signature: Signature,
}

impl ResultAck {
    fn write_body(&self, writer: &mut Writer) {
        writer.digest(&self.context);
        writer.digest(&self.manifest);
        writer.digest(&self.sum_root);
        writer.digest(&self.state_hash);
        self.survivors.write(writer);
    }
}

signed_message!(ResultAck);

impl Wire for ResultAck {
    const KIND: Kind = Kind::ResultAck;

    fn write(&self, writer: &mut Writer) {
        self.write_body(writer);
        writer.raw(&self.signature);
    }

    fn read(reader: &mut Reader<'_>, limits: &Limits) -> Result<Self, DecodeError> {
        Ok(Self {
            context: reader.digest()?,
            manifest: reader.digest()?,
            sum_root: reader.digest()?,
            state_hash: reader.digest()?,
            survivors: NodeSet::read(reader, limits.members)?,
            signature: reader.array()?,
        })
    }
}

/// The round certificate (`Qc` stands for quorum certificate): signatures of a quorum of survivors on the same state.
/// The next round and any released model depend on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResultQc {
    /// The attempt's context hash.
    pub context: Digest,
    /// Digest of the survivor manifest.
    pub manifest_hash: Digest,
    /// Root hash of the sum's chunks.
    pub sum_root: Digest,
    /// Hash of the state after the round.
    pub state_hash: Digest,
    /// U, the nodes whose vectors are in the sum.
    pub survivors: NodeSet,
    /// Signatures of the [`ResultAck`]s, in ascending order of the signer.
    pub signatures: Vec<(NodeIndex, Signature)>,
}

impl ResultQc {
    /// Verifies that a quorum of distinct survivors on the roster signed exactly the values in this certificate.
    ///
    /// # Errors
    /// [`Fault::PeerMisbehaved`] with the certificate's defect. The fault blames the aggregator, because nodes receive
    /// certificates from the aggregator.
    pub fn verify(&self, roster: &Roster) -> Result<(), Fault> {
        let blame =
            |what: String| Fault::aggregator(format!("presented a bad result certificate: {what}"));
        if self.survivors.roster_size() != roster.size() {
            return Err(blame("its survivor set belongs to another roster".to_owned()));
        }
        if self.survivors.len() < usize::from(roster.thresholds.u_min) {
            return Err(blame(format!(
                "it names {} survivors, fewer than u_min = {}",
                self.survivors.len(),
                roster.thresholds.u_min
            )));
        }
        check_quorum(roster, &self.survivors, &self.statement(), &self.signatures)
            .map(drop)
            .map_err(blame)
    }

    /// Decodes the output of [`Self::encode`] and verifies it against the roster.
    ///
    /// # Errors
    /// As [`Self::verify`]. Bytes that cannot be decoded are also blamed on the aggregator.
    pub fn decode_verified(bytes: &[u8], roster: &Roster) -> Result<Self, Fault> {
        let read = Self::decode(bytes, &Limits::for_members(roster.size()));
        let certificate = read.map_err(|e| {
            Fault::aggregator(format!("presented a result certificate that cannot be read: {e}"))
        })?;
        certificate.verify(roster)?;
        Ok(certificate)
    }

    /// Digest of the statement that the nodes signed. It leaves the signatures out, so certificates with the same
    /// statement but different signers have the same digest.
    #[must_use]
    pub fn digest(&self) -> Digest {
        hash("result certificate", &[&self.statement().0])
    }

    /// The canonical bytes, without a frame, for a log or a file.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        self.write(&mut writer);
        writer.finish()
    }

    /// Reads what [`Self::encode`] writes.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are not exactly one encoded certificate.
    pub fn decode(bytes: &[u8], limits: &Limits) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let certificate = Self::read(&mut reader, limits)?;
        reader.finish()?;
        Ok(certificate)
    }

    fn statement(&self) -> Digest {
        ResultAck {
            context: self.context,
            manifest: self.manifest_hash,
            sum_root: self.sum_root,
            state_hash: self.state_hash,
            survivors: self.survivors.clone(),
            signature: [0; 64],
        }
        .statement()
    }
}

impl Wire for ResultQc {
    const KIND: Kind = Kind::ResultQc;

    fn write(&self, writer: &mut Writer) {
        writer.digest(&self.context);
        writer.digest(&self.manifest_hash);
        writer.digest(&self.sum_root);
        writer.digest(&self.state_hash);
        self.survivors.write(writer);
        write_signatures(writer, &self.signatures);
    }

    fn read(reader: &mut Reader<'_>, limits: &Limits) -> Result<Self, DecodeError> {
        Ok(Self {
            context: reader.digest()?,
            manifest_hash: reader.digest()?,
            sum_root: reader.digest()?,
            state_hash: reader.digest()?,
            survivors: NodeSet::read(reader, limits.members)?,
            signatures: read_signatures(reader, limits)?,
        })
    }
}
