//! The second half of a key epoch's set-up: one encapsulation and one key confirmation for every ordered pair of peers,
//! and each node's acknowledgement that it has derived its pairwise keys.

use super::Wire;
use super::statement::{Kind, signed_message};
use crate::codec::{DecodeError, Limits, Reader, Writer};
use crate::digest::Digest;
use crate::identity::Signature;
use crate::ids::{NodeIndex, NodeSet};

/// Bytes of an ML-KEM-768 ciphertext (FIPS 203).
pub const KEM_CIPHERTEXT: usize = 1088;

/// An ML-KEM encapsulation that node `from` made for the public key of node `to`, with `from`'s confirmation that it
/// holds both the pair's X25519 secret and the encapsulated secret. The signature makes the ciphertext as authentic as
/// the signed hello messages from the first half of the set-up, so that breaking X25519 alone does not enable a
/// man-in-the-middle attack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KemParcel {
    /// The node that encapsulated.
    pub from: NodeIndex,
    /// The recipient.
    pub to: NodeIndex,
    /// ML-KEM-768 ciphertext.
    pub ciphertext: Box<[u8; KEM_CIPHERTEXT]>,
    /// Key confirmation under both shared secrets (X25519 and ML-KEM).
    pub confirmation: [u8; 32],
    /// Signature of `from` over the other fields and the epoch transcript.
    pub signature: Signature,
}

impl KemParcel {
    /// Returns the digest that is signed. It covers the epoch `transcript` and all fields except the signature.
    #[must_use]
    pub fn statement(&self, transcript: &Digest) -> Digest {
        let mut writer = Writer::new();
        self.write_body(&mut writer);
        super::statement::statement(Kind::KemParcel, transcript, &writer.finish())
    }

    fn write_body(&self, writer: &mut Writer) {
        writer.u16(self.from.0);
        writer.u16(self.to.0);
        writer.raw(self.ciphertext.as_ref());
        writer.raw(&self.confirmation);
    }

    fn write(&self, writer: &mut Writer) {
        self.write_body(writer);
        writer.raw(&self.signature);
    }

    fn read(reader: &mut Reader<'_>, limits: &Limits) -> Result<Self, DecodeError> {
        Ok(Self {
            from: reader.node(limits)?,
            to: reader.node(limits)?,
            ciphertext: Box::new(reader.array()?),
            confirmation: reader.array()?,
            signature: reader.array()?,
        })
    }
}

/// Declares a message type that holds a list of parcels. It is used once for each direction between node and
/// aggregator.
macro_rules! parcels {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct $name {
            /// Context of the epoch's set-up.
            pub context: Digest,
            /// The epoch transcript as the sender computed it: a hash of the members, their keys and the graph.
            pub transcript: Digest,
            /// One parcel per peer, in ascending order of the peers' node indices.
            pub parcels: Vec<KemParcel>,
        }

        impl Wire for $name {
            const KIND: Kind = Kind::$name;

            fn write(&self, writer: &mut Writer) {
                writer.digest(&self.context);
                writer.digest(&self.transcript);
                writer.count(self.parcels.len());
                for parcel in &self.parcels {
                    parcel.write(writer);
                }
            }

            fn read(reader: &mut Reader<'_>, limits: &Limits) -> Result<Self, DecodeError> {
                Ok(Self {
                    context: reader.digest()?,
                    transcript: reader.digest()?,
                    parcels: reader.list(limits.members, KEM_CIPHERTEXT, |reader| {
                        KemParcel::read(reader, limits)
                    })?,
                })
            }
        }
    };
}

parcels! {
    /// A node's parcels for all its peers in the epoch; every parcel is signed.
    EpochKem
}
parcels! {
    /// The parcels that the aggregator relays to one node from all its peers.
    EpochKems
}

/// A node's acknowledgement that it has derived its pairwise keys, with the peers whose key confirmation failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EpochDone {
    /// Context of the epoch's set-up.
    pub context: Digest,
    /// Transcript of the epoch.
    pub transcript: Digest,
    /// Peers whose encapsulation arrived but failed key confirmation.
    pub without: NodeSet,
    /// Signature of the node.
    pub signature: Signature,
}

impl EpochDone {
    fn write_body(&self, writer: &mut Writer) {
        writer.digest(&self.context);
        writer.digest(&self.transcript);
        self.without.write(writer);
    }
}

signed_message!(EpochDone);

impl Wire for EpochDone {
    const KIND: Kind = Kind::EpochDone;

    fn write(&self, writer: &mut Writer) {
        self.write_body(writer);
        writer.raw(&self.signature);
    }

    fn read(reader: &mut Reader<'_>, limits: &Limits) -> Result<Self, DecodeError> {
        Ok(Self {
            context: reader.digest()?,
            transcript: reader.digest()?,
            without: NodeSet::read(reader, limits.members)?,
            signature: reader.array()?,
        })
    }
}
