//! The shares that unmask the sum. The two kinds have distinct types, so that they cannot be confused.

use std::fmt;

use super::Wire;
use super::statement::{Kind, signed_message};
use crate::codec::{DecodeError, Limits, Reader, Writer};
use crate::digest::Digest;
use crate::identity::Signature;
use crate::ids::NodeIndex;

/// A Shamir share of the seed of a survivor's self mask.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct RevealedSelfShare(pub [u8; 32]);

/// A Shamir share of a dropout's escrow seed, from which the aggregator recovers the dropout's pairwise masks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct RevealedEscrowShare(pub [u8; 32]);

impl fmt::Debug for RevealedSelfShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RevealedSelfShare(<redacted>)")
    }
}

impl fmt::Debug for RevealedEscrowShare {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RevealedEscrowShare(<redacted>)")
    }
}

/// The shares that a node reveals: of the self seed for every survivor, and of the escrow seed for every node that was
/// permitted to upload but did not finish. A node never reveals shares of both seeds of the same owner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnmaskShares {
    /// The attempt's context hash.
    pub context: Digest,
    /// One share per survivor, in ascending order of the node.
    pub self_shares: Vec<(NodeIndex, RevealedSelfShare)>,
    /// One share per node that was permitted to upload but dropped out, in ascending order of the node.
    pub escrow_shares: Vec<(NodeIndex, RevealedEscrowShare)>,
    /// Signature of the node that reveals the shares.
    pub signature: Signature,
}

impl UnmaskShares {
    /// Returns the share of a survivor's self seed. `self_shares` must be sorted.
    pub(crate) fn self_share(&self, owner: NodeIndex) -> Option<&[u8; 32]> {
        let at = self.self_shares.binary_search_by_key(&owner, |(node, _)| *node).ok()?;
        self.self_shares.get(at).map(|(_, share)| &share.0)
    }

    /// Returns the share of a dropout's escrow seed. `escrow_shares` must be sorted.
    pub(crate) fn escrow_share(&self, owner: NodeIndex) -> Option<&[u8; 32]> {
        let at = self.escrow_shares.binary_search_by_key(&owner, |(node, _)| *node).ok()?;
        self.escrow_shares.get(at).map(|(_, share)| &share.0)
    }

    fn write_body(&self, writer: &mut Writer) {
        writer.digest(&self.context);
        writer.count(self.self_shares.len());
        for (node, share) in &self.self_shares {
            writer.u16(node.0);
            writer.raw(&share.0);
        }
        writer.count(self.escrow_shares.len());
        for (node, share) in &self.escrow_shares {
            writer.u16(node.0);
            writer.raw(&share.0);
        }
    }
}

signed_message!(UnmaskShares);

impl Wire for UnmaskShares {
    const KIND: Kind = Kind::UnmaskShares;

    fn write(&self, writer: &mut Writer) {
        self.write_body(writer);
        writer.raw(&self.signature);
    }

    fn read(reader: &mut Reader<'_>, limits: &Limits) -> Result<Self, DecodeError> {
        const ENTRY_BYTES: usize = 2 + 32;
        Ok(Self {
            context: reader.digest()?,
            self_shares: reader.list(limits.members, ENTRY_BYTES, |reader| {
                Ok((reader.node(limits)?, RevealedSelfShare(reader.array()?)))
            })?,
            escrow_shares: reader.list(limits.members, ENTRY_BYTES, |reader| {
                Ok((reader.node(limits)?, RevealedEscrowShare(reader.array()?)))
            })?,
            signature: reader.array()?,
        })
    }
}
