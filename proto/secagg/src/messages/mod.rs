//! Protocol messages and their frames.
//!
//! A frame is `version (16 bits) || type (8 bits) || body`. In a signed message the signature follows the body, and any
//! MAC tags follow the signature, which does not cover them. A signature covers
//! `H("signature", version, type, ctx, H(body))`. `H` is the protocol's hash function, and `ctx` the message's context
//! hash. All fields of the message types are `pub`, because a message is untrusted data until a state machine has
//! validated it.

mod abort;
mod commit;
mod epoch;
mod epoch_start;
mod kem;
mod result;
mod statement;
mod sum_chunk;
mod survivors;
mod unmask;
mod upload;

pub use abort::{Abort, AbortReason};
pub(crate) use commit::SEALED_SHARES;
pub use commit::{CommitEntry, Complaint, Ready, RoundCommit, RoundStart, ShareParcel, ShareRelay};
pub use epoch::{
    EpochHello, EpochHellos, EpochPeers, EpochReveal, HelloEntry, KEM_KEY_BYTES, PublicKeys,
    coin_commitment, joint_coin, transcript,
};
pub use epoch_start::{EpochStart, MAX_EPOCHS, MAX_RESTARTS};
pub use kem::{EpochDone, EpochKem, EpochKems, KEM_CIPHERTEXT, KemParcel};
pub use result::{ResultAck, ResultQc, RoundResult};
pub use statement::{Kind, SignedMessage, quorum_statement};
pub(crate) use statement::{check_quorum, named_signers, verify_quorum};
pub use sum_chunk::{ChunkData, SumChunk};
pub use survivors::{AckTag, SurvivorAck, SurvivorManifest, SurvivorQc};
pub use unmask::{RevealedEscrowShare, RevealedSelfShare, UnmaskShares};
pub use upload::{MaskedChunk, MaskedDone, UploadGrant, UploadTurn};

use crate::PROTOCOL_VERSION;
use crate::codec::{DecodeError, Limits, Reader, Writer};
use crate::digest::Digest;

/// Access to a message's signed statement and signature. By default a message has none.
pub(crate) trait SignedPart {
    fn signed_part(&self) -> Option<(Digest, crate::Signature)> {
        None
    }
}

impl SignedPart for EpochHello {}
impl SignedPart for EpochReveal {}
impl SignedPart for EpochKem {}
impl SignedPart for MaskedChunk {}
impl SignedPart for EpochHellos {}
impl SignedPart for EpochPeers {}
impl SignedPart for EpochKems {}
impl SignedPart for SurvivorQc {}
impl SignedPart for SumChunk {}
impl SignedPart for ResultQc {}
impl SignedPart for UploadTurn {}

/// The binary encoding of a message type.
pub(crate) trait Wire: Sized {
    /// The type number in the frame.
    const KIND: Kind;
    /// Writes the fields that follow the type number.
    fn write(&self, writer: &mut Writer);
    /// Reads what [`Self::write`] writes.
    fn read(reader: &mut Reader<'_>, limits: &Limits) -> Result<Self, DecodeError>;
}

/// Declares the message enum of one direction with its framing.
macro_rules! direction {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum $name {
            $($(#[$variant_doc])* $variant($variant),)*
        }

        impl $name {
            /// The canonical frame.
            #[must_use]
            pub fn encode(&self) -> Vec<u8> {
                match self {
                    $(Self::$variant(message) => frame(message),)*
                }
            }

            /// Reads one frame, which must be canonical and complete.
            ///
            /// # Errors
            /// [`DecodeError`] if the bytes are anything other than exactly one message of this direction within
            /// `limits`.
            pub fn decode(bytes: &[u8], limits: &Limits) -> Result<Self, DecodeError> {
                let mut reader = Reader::new(bytes);
                let kind = read_frame_header(&mut reader, bytes.len(), limits)?;
                let message = match kind {
                    $(kind if kind == <$variant as Wire>::KIND as u8 => {
                        Self::$variant(<$variant as Wire>::read(&mut reader, limits)?)
                    })*
                    other => return Err(DecodeError::UnknownKind(other)),
                };
                reader.finish()?;
                Ok(message)
            }

            /// The type of the message.
            #[must_use]
            pub fn kind(&self) -> Kind {
                match self {
                    $(Self::$variant(_) => <$variant as Wire>::KIND,)*
                }
            }

            /// Returns the message's context hash.
            #[must_use]
            pub fn context(&self) -> Digest {
                match self {
                    $(Self::$variant(message) => message.context,)*
                }
            }

            /// Returns the digest that was signed and the signature, if this kind of message is signed as a whole.
            #[must_use]
            pub fn signed_statement(&self) -> Option<(Digest, crate::Signature)> {
                match self {
                    $(Self::$variant(message) => message.signed_part(),)*
                }
            }
        }

        $(impl From<$variant> for $name {
            fn from(message: $variant) -> Self {
                Self::$variant(message)
            }
        })*
    };
}

direction! {
    /// A message from a node to the aggregator.
    NodeMessage {
        /// The node's key-agreement public keys for a key epoch.
        EpochHello,
        /// The node's coin: its random contribution to the epoch's communication graph.
        EpochReveal,
        /// ML-KEM encapsulations and key confirmations for every peer.
        EpochKem,
        /// Key agreement is complete, except with the listed peers.
        EpochDone,
        /// The node's seed commitments and encrypted secret shares for one attempt.
        RoundCommit,
        /// The node rejects the secret shares that some peers sent it.
        Complaint,
        /// The node's vector is ready for masking.
        Ready,
        /// A chunk of the masked vector.
        MaskedChunk,
        /// All chunks of the masked vector have been sent.
        MaskedDone,
        /// The node's signature on the survivor manifest.
        SurvivorAck,
        /// Shares that unmask the sum over the survivors.
        UnmaskShares,
        /// The signed hash of the model state that the node computed from the sum.
        ResultAck,
    }
}

direction! {
    /// A message from the aggregator to a node.
    ServerMessage {
        /// A key epoch begins.
        EpochStart,
        /// The hello messages of all nodes, which fix the epoch's membership.
        EpochHellos,
        /// All nodes' random contributions (coins) to the communication graph, and the public keys of the receiver's
        /// peers.
        EpochPeers,
        /// The encapsulations for one node.
        EpochKems,
        /// An attempt of a round begins.
        RoundStart,
        /// The encrypted secret shares that the receiver's peers addressed to it, and a quorum's signatures on the
        /// attempt's context hash.
        ShareRelay,
        /// The nodes that are permitted to upload. Each applies pairwise masks with its peers in this list.
        UploadGrant,
        /// It is the node's turn to upload.
        UploadTurn,
        /// The nodes whose vectors are in the sum.
        SurvivorManifest,
        /// The quorum certificate (QC) on the survivor manifest.
        SurvivorQc,
        /// A chunk of the sum.
        SumChunk,
        /// All chunks of the sum have been sent.
        RoundResult,
        /// The round certificate: a quorum computed the same state from the sum.
        ResultQc,
        /// Ends the attempt for this node, with a reason.
        Abort,
    }
}

impl ServerMessage {
    /// Returns the same frame as [`Self::encode`], without copying if the message is a `SumChunk` whose buffer already
    /// holds the frame.
    #[must_use]
    pub fn frame(&self) -> bytes::Bytes {
        let prebuilt = if let Self::SumChunk(chunk) = self { chunk.prebuilt_frame() } else { None };
        prebuilt.unwrap_or_else(|| self.encode().into())
    }
}

/// Size in bytes of a chunk frame's header: version, type, context, chunk index and length.
pub(crate) const CHUNK_HEAD: usize = 2 + 1 + 32 + 4 + 4;

fn frame<M: Wire>(message: &M) -> Vec<u8> {
    let mut writer = start_frame(M::KIND);
    message.write(&mut writer);
    writer.finish()
}

/// Starts a frame with its version and type.
fn start_frame(kind: Kind) -> Writer {
    let mut writer = Writer::new();
    writer.u16(PROTOCOL_VERSION);
    writer.u8(kind as u8);
    writer
}

fn read_frame_header(
    reader: &mut Reader<'_>,
    length: usize,
    limits: &Limits,
) -> Result<u8, DecodeError> {
    if length > limits.max_frame {
        return Err(DecodeError::TooLarge { length, limit: limits.max_frame });
    }
    let found = reader.u16()?;
    if found != PROTOCOL_VERSION {
        return Err(DecodeError::Version { found, expected: PROTOCOL_VERSION });
    }
    reader.u8()
}

impl Writer {
    pub(crate) fn digest(&mut self, digest: &Digest) {
        self.raw(&digest.0);
    }
}

impl Reader<'_> {
    pub(crate) fn digest(&mut self) -> Result<Digest, DecodeError> {
        self.array().map(Digest)
    }

    /// Reads a node index and checks that it is within the roster.
    pub(crate) fn node(&mut self, limits: &Limits) -> Result<crate::NodeIndex, DecodeError> {
        let index = self.u16()?;
        if index >= limits.members {
            return Err(DecodeError::Malformed("a node index lies outside the roster"));
        }
        Ok(crate::NodeIndex(index))
    }
}
