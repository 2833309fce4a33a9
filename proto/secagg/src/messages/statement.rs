//! Signed statements and the verification of quorum certificates.

use std::fmt;

use crate::PROTOCOL_VERSION;
use crate::digest::{Digest, hash};
use crate::identity::{Identity, Signature, VerifyingKey};
use crate::ids::{NodeIndex, NodeSet};
use crate::roster::Roster;

/// Type number of a message or of a signed statement inside a message. The number is written in the frame header and
/// covered by the signature. The comment on each message's variant starts with the message's sender.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Kind {
    /// Node: epoch keys.
    EpochHello = 0x01,
    /// Node: key encapsulations (KEM ciphertexts) for its peers.
    EpochKem = 0x02,
    /// Node: commitments and shares.
    RoundCommit = 0x03,
    /// Node: it is ready to upload its vector.
    Ready = 0x04,
    /// Node: chunk of the masked vector.
    MaskedChunk = 0x05,
    /// Node: all chunks of its masked vector have been sent.
    MaskedDone = 0x06,
    /// Node: signature on the survivor manifest.
    SurvivorAck = 0x07,
    /// Node: the shares that unmask the sum.
    UnmaskShares = 0x08,
    /// Node: signature on the new model state.
    ResultAck = 0x09,
    /// Node: its random contribution (coin) to the communication graph.
    EpochReveal = 0x0a,
    /// Node: key agreement complete.
    EpochDone = 0x0b,
    /// Node: rejection of some peers' secret shares.
    Complaint = 0x0c,
    /// Aggregator: an epoch begins.
    EpochStart = 0x40,
    /// Aggregator: the nodes' `EpochHello` messages.
    EpochHellos = 0x41,
    /// Aggregator: encapsulations for one node.
    EpochKems = 0x42,
    /// Aggregator: start of an attempt.
    RoundStart = 0x43,
    /// Aggregator: shares for one node.
    ShareRelay = 0x44,
    /// Aggregator: the nodes that may upload, which apply pairwise masks with each other.
    UploadGrant = 0x45,
    /// Aggregator: survivors.
    SurvivorManifest = 0x46,
    /// Aggregator: quorum certificate on the survivor manifest.
    SurvivorQc = 0x47,
    /// Aggregator: chunk of the sum.
    SumChunk = 0x48,
    /// Aggregator: all chunks of the sum have been sent.
    RoundResult = 0x49,
    /// Aggregator: quorum certificate on the new model state (the round certificate).
    ResultQc = 0x4a,
    /// Aggregator: the attempt ends without a result.
    Abort = 0x4b,
    /// Aggregator: the coins, and the keys of a node's peers.
    EpochPeers = 0x4c,
    /// Aggregator: a node's turn to upload.
    UploadTurn = 0x4d,
    /// Statement inside `EpochKem`: one encapsulation.
    KemParcel = 0x81,
    /// Statement inside `RoundCommit` that confirms the node's context hash (QC1 in `PROTOCOL.md`).
    ContextQuorum = 0x83,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// A message that its sender signs.
pub trait SignedMessage: Sized {
    /// The type number that the signature covers.
    const SIGNED_KIND: Kind;

    /// The context hash that the signature covers.
    fn signed_context(&self) -> Digest;

    /// The exact bytes of the body that the signature covers.
    fn body(&self) -> Vec<u8>;

    /// Returns the signature without verifying it.
    fn signature(&self) -> &Signature;

    /// Sets the signature.
    fn set_signature(&mut self, signature: Signature);

    /// `H("signature", version, type, ctx, H(body))`: the bytes that are signed.
    fn statement(&self) -> Digest {
        statement(Self::SIGNED_KIND, &self.signed_context(), &self.body())
    }

    /// The message with `identity`'s signature.
    #[must_use]
    fn signed_by(mut self, identity: &Identity) -> Self {
        self.set_signature(identity.sign(&self.statement().0));
        self
    }

    /// Whether the signature is that of `key`.
    #[must_use]
    fn is_signed_by(&self, key: &VerifyingKey) -> bool {
        key.verify(&self.statement().0, self.signature()).is_ok()
    }
}

pub(super) fn statement(kind: Kind, ctx: &Digest, body: &[u8]) -> Digest {
    let body = hash("body", &[body]);
    let version = PROTOCOL_VERSION.to_le_bytes();
    hash("signature", &[&version, &[kind as u8], &ctx.0, &body.0])
}

/// Returns the statement by which a node confirms its context (QC1). It prevents the aggregator from running one
/// attempt under two different contexts.
#[must_use]
pub fn quorum_statement(ctx: &Digest) -> Digest {
    statement(Kind::ContextQuorum, ctx, &[])
}

/// Verifies a quorum certificate: the signers' node indices are strictly ascending and all in `eligible`, the number of
/// signers equals the quorum size, and every signature is valid.
///
/// # Errors
/// A description of the defect, for blaming the party that presented the certificate.
pub(crate) fn check_quorum(
    roster: &Roster,
    eligible: &NodeSet,
    statement: &Digest,
    signatures: &[(NodeIndex, Signature)],
) -> Result<NodeSet, String> {
    let quorum = usize::from(roster.thresholds.quorum);
    if signatures.len() > quorum {
        return Err(format!("{} signatures exceed the quorum size of {quorum}", signatures.len()));
    }
    let signers = named_signers(roster, eligible, signatures)?;
    verify_quorum(roster, &NodeSet::new(roster.size()), statement, signatures)?;
    Ok(signers)
}

/// Returns the claimed signers, after checking that they are strictly ascending and all in `eligible`. Signatures are
/// not verified.
pub(crate) fn named_signers(
    roster: &Roster,
    eligible: &NodeSet,
    signatures: &[(NodeIndex, Signature)],
) -> Result<NodeSet, String> {
    let mut signers = NodeSet::new(roster.size());
    let mut last = None;
    for (signer, _) in signatures {
        if last.is_some_and(|last| last >= *signer) {
            return Err(format!("signer {signer} is counted twice or out of order"));
        }
        last = Some(*signer);
        if !eligible.contains(*signer) {
            return Err(format!("signer {signer} is not eligible"));
        }
        signers.insert(*signer);
    }
    Ok(signers)
}

/// Verifies as many signatures as a quorum requires, skipping the signers in `without`.
pub(crate) fn verify_quorum(
    roster: &Roster,
    without: &NodeSet,
    statement: &Digest,
    signatures: &[(NodeIndex, Signature)],
) -> Result<(), String> {
    let quorum = usize::from(roster.thresholds.quorum);
    let counted = signatures.iter().filter(|(signer, _)| !without.contains(*signer));
    let mut valid = 0;
    for (signer, signature) in counted.take(quorum) {
        let key = roster.member(*signer);
        if key.is_none_or(|key| key.verify(&statement.0, signature).is_err()) {
            return Err(format!("the signature of node {signer} is forged"));
        }
        valid += 1;
    }
    if valid < quorum {
        return Err(format!("{valid} signatures are below the quorum of {quorum}"));
    }
    Ok(())
}

/// Implements [`SignedMessage`] for a struct with `context` and `signature`
/// fields and an inherent `fn write_body(&self, &mut Writer)`.
macro_rules! signed_message {
    ($name:ident) => {
        impl crate::messages::SignedPart for $name {
            fn signed_part(&self) -> Option<(crate::digest::Digest, crate::identity::Signature)> {
                use crate::messages::statement::SignedMessage as _;
                Some((self.statement(), self.signature))
            }
        }

        impl crate::messages::statement::SignedMessage for $name {
            const SIGNED_KIND: crate::messages::statement::Kind =
                crate::messages::statement::Kind::$name;

            fn signed_context(&self) -> crate::digest::Digest {
                self.context
            }

            fn body(&self) -> Vec<u8> {
                let mut writer = crate::codec::Writer::new();
                self.write_body(&mut writer);
                writer.finish()
            }

            fn signature(&self) -> &crate::identity::Signature {
                &self.signature
            }

            fn set_signature(&mut self, signature: crate::identity::Signature) {
                self.signature = signature;
            }
        }
    };
}
pub(super) use signed_message;
