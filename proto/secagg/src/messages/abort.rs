//! The end of an attempt without a result, with a reason from a fixed list.

use std::fmt;

use super::Wire;
use super::statement::{Kind, signed_message};
use crate::codec::{DecodeError, Limits, Reader, Writer};
use crate::digest::Digest;
use crate::identity::Signature;
use crate::ids::NodeSet;

/// The reason why an attempt was aborted. Reasons are a fixed enumeration with public counts, so they cannot leak data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum AbortReason {
    /// Too few nodes are members of the key epoch (the rounds that share one key agreement).
    TooFewInEpoch = 1,
    /// Too few nodes sent commitments to their mask seeds for the attempt.
    TooFewCommits = 2,
    /// Too few nodes were ready to upload.
    TooFewReady = 3,
    /// Too few complete uploads arrived.
    TooFewUploads = 4,
    /// Too few survivors acknowledged the survivor manifest.
    TooFewAcks = 5,
    /// Too few survivors sent the secret shares that unmask the sum.
    TooFewShares = 6,
    /// A reconstructed seed does not match its owner's commitment.
    BadSharing = 7,
    /// Too few survivors computed the same new model state.
    TooFewAttestations = 8,
    /// The aggregator did not compute the new model state in time.
    NoState = 9,
    /// The receiving node did not respond before the phase closed; the round continues without it.
    NotIncluded = 10,
    /// The receiving node broke the protocol.
    Evicted = 11,
    /// The operator of the aggregator ended the attempt.
    Cancelled = 12,
    /// A local error occurred at the aggregator.
    Internal = 13,
    /// The epoch restarted too often because nodes did not reveal their coins (random contributions to the
    /// communication graph).
    CoinNotOpened = 14,
}

impl AbortReason {
    const ALL: [Self; 14] = [
        Self::TooFewInEpoch,
        Self::TooFewCommits,
        Self::TooFewReady,
        Self::TooFewUploads,
        Self::TooFewAcks,
        Self::TooFewShares,
        Self::BadSharing,
        Self::TooFewAttestations,
        Self::NoState,
        Self::NotIncluded,
        Self::Evicted,
        Self::Cancelled,
        Self::Internal,
        Self::CoinNotOpened,
    ];

    fn text(self) -> &'static str {
        match self {
            Self::TooFewInEpoch => "too few nodes are in the epoch",
            Self::TooFewCommits => "too few nodes committed",
            Self::TooFewReady => "too few nodes were ready to upload",
            Self::TooFewUploads => "too few complete uploads arrived",
            Self::TooFewAcks => "too few survivors acknowledged the list of survivors",
            Self::TooFewShares => "too few survivors sent their shares",
            Self::BadSharing => "a reconstructed seed does not match its owner's commitment",
            Self::TooFewAttestations => "too few survivors computed the same state",
            Self::NoState => "the aggregator did not compute the new state in time",
            Self::NotIncluded => "this node responded too late, so the round continues without it",
            Self::Evicted => "this node broke the protocol",
            Self::Cancelled => "the operator of the aggregator ended the attempt",
            Self::Internal => "the aggregator had an internal error",
            Self::CoinNotOpened => {
                "nodes repeatedly failed to reveal their randomness for the communication graph"
            }
        }
    }
}

/// The aggregator's message that the attempt has ended without a result for the receiving node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Abort {
    /// The attempt's context hash.
    pub context: Digest,
    /// The reason for the abort.
    pub reason: AbortReason,
    /// The actual count for a `TooFew*` reason, otherwise 0.
    pub have: u16,
    /// The required count for a `TooFew*` reason, otherwise 0.
    pub need: u16,
    /// The nodes that are to blame, if any are.
    pub blamed: NodeSet,
    /// Signature of the aggregator.
    pub signature: Signature,
}

impl Abort {
    fn write_body(&self, writer: &mut Writer) {
        writer.digest(&self.context);
        writer.u8(self.reason as u8);
        writer.u16(self.have);
        writer.u16(self.need);
        self.blamed.write(writer);
    }
}

impl fmt::Display for Abort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.reason.text())?;
        if self.need > 0 {
            write!(f, " (got {}, need at least {})", self.have, self.need)?;
        }
        if !self.blamed.is_empty() {
            write!(f, "; caused by node {}", self.blamed)?;
        }
        Ok(())
    }
}

signed_message!(Abort);

impl Wire for Abort {
    const KIND: Kind = Kind::Abort;

    fn write(&self, writer: &mut Writer) {
        self.write_body(writer);
        writer.raw(&self.signature);
    }

    fn read(reader: &mut Reader<'_>, limits: &Limits) -> Result<Self, DecodeError> {
        let context = reader.digest()?;
        let number = reader.u8()?;
        let reason = AbortReason::ALL
            .into_iter()
            .find(|reason| *reason as u8 == number)
            .ok_or(DecodeError::Malformed("unknown abort reason"))?;
        Ok(Self {
            context,
            reason,
            have: reader.u16()?,
            need: reader.u16()?,
            blamed: NodeSet::read(reader, limits.members)?,
            signature: reader.array()?,
        })
    }
}
